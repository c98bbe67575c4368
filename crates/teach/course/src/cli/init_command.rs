//! `course init`: creates a starter directory.

use super::course_dir::{COURSE_FILE, CourseDirArg, STARTER_COURSE_DIR, quote_path, unknown_name_error};
use super::student_submission::MANIFEST_FILE;
use crate::course::starter::{Starter, StarterLanguage};
use crate::course::{Course, TomlError};
use clap::Args;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_report::atomic_file::write_atomic;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

/// The subdirectory of a course that holds [`STARTER_FILE`].
const STARTER_DIR: &str = "starter";
/// The name of the file that specifies the starter directory.
const STARTER_FILE: &str = "starter.toml";

/// The text of each file in a starter directory, by relative path.
type StarterFiles = BTreeMap<PathBuf, String>;

/// Arguments of `course init`.
#[derive(Args)]
pub(crate) struct InitArgs {
    /// Directory to create. If it exists, none of its files is overwritten.
    #[arg(default_value = "starter")]
    dir: PathBuf,
    /// Language of the program. The built-in course has python, javascript, go and java.
    #[arg(long, value_name = "NAME", default_value = "python")]
    lang: String,
    #[command(flatten)]
    course_dir: CourseDirArg,
}

impl InitArgs {
    /// Writes the starter directory, and prints the commands that grade it.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let course = self.course_dir.read()?;
        let starter = self.read_starter()?;
        let unknown = || unknown_name_error("language", &self.lang, starter.languages.keys().map(String::as_str));
        let language = starter.languages.get(&self.lang).ok_or_else(unknown)?;

        let files = self.collect_files(&course, &starter, language)?;
        self.write_files(files)?;

        let dir = quote_path(&self.dir);
        let build = language
            .build
            .as_ref()
            .map_or(String::new(), |build| format!("  (cd {dir} && {build})\n"));
        let copied_course = CourseDirArg {
            course: Some(self.dir.join(STARTER_COURSE_DIR)),
        };
        let sandbox = if cfg!(target_os = "linux") { "" } else { " --no-sandbox" };
        let grade = copied_course.format_command(&format!("grade {dir}{sandbox} --step {}", course.steps[0].name));
        terminal.print_note(&format!(
            "Created {dir}.\nIts README.md has the assignments and the messages. To grade the first step:\n\
             {build}  {grade}"
        ));
        Ok(CommandStatus::Expected)
    }

    fn read_starter(&self) -> Result<Starter, CliError> {
        let name = Path::new(STARTER_DIR).join(STARTER_FILE);
        let text = self.course_dir.read_text(&name)?;
        let path = self.course_dir.path().join(name);
        toml::from_str(&text)
            .map_err(|error| CliError::input(format!("{}: {}", path.display(), TomlError::new(&text, &error))))
    }

    /// Writes all files, or none if one of them exists.
    fn write_files(&self, files: StarterFiles) -> Result<(), CliError> {
        for name in files.keys() {
            let path = self.dir.join(name);
            if path.symlink_metadata().is_ok() {
                return Err(CliError::Usage(format!(
                    "{} already exists; choose another directory",
                    path.display()
                )));
            }
        }

        for (name, text) in files {
            write_atomic(&self.dir.join(name), text)?;
        }
        Ok(())
    }

    /// Returns the contents of the starter directory, by relative path. Of the course directory, only the manifest and
    /// the scenarios are included, so that no solution is.
    fn collect_files(
        &self,
        course: &Course,
        starter: &Starter,
        language: &StarterLanguage,
    ) -> Result<StarterFiles, CliError> {
        let read = |path: &Path| self.course_dir.read_text(Path::new(STARTER_DIR).join(path));
        let readme = starter.format_readme(course, &read(&starter.introduction)?, &read(&starter.reference)?);
        let mut files = BTreeMap::from([
            ("README.md".into(), readme),
            (MANIFEST_FILE.into(), language.format_manifest()),
        ]);
        for path in &language.files {
            files.insert(path.file_name().unwrap_or_default().into(), read(path)?);
        }

        for name in course.scenario_paths().chain([COURSE_FILE]) {
            let is_inside_course = Path::new(name)
                .components()
                .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
            if !is_inside_course {
                return Err(CliError::input(format!(
                    "cannot copy the scenario {name}; move it into the course directory"
                )));
            }

            let text = self.course_dir.read_text(name)?;
            files.insert(Path::new(STARTER_COURSE_DIR).join(name), text);
        }
        Ok(files)
    }
}

//! Student submissions: directories with a `nodes.toml` that specifies how to start a node.

use super::grade_state::{GradeState, GradingProblem};
use crate::course::{Course, CourseStep, TomlError, built_in};
use schism_commands::CliError;
use schism_commands::recording_files::RECORDINGS_DIR;
use schism_node_protocol::{NodeProtocol, program_system};
use schism_run::System;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_scenario::text_input;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use toml::Spanned;

/// The name of the manifest file in a submission.
pub(crate) const MANIFEST_FILE: &str = "nodes.toml";
/// The maximum size of a manifest, in bytes.
const MAX_MANIFEST_BYTES: u64 = 64 << 10;

/// The contents of `nodes.toml`: the command lines that start a node.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubmissionManifest {
    /// The default command line, for steps without an entry in `steps`.
    node: Option<String>,
    /// Command lines by step name.
    #[serde(default)]
    steps: BTreeMap<Spanned<String>, String>,
    /// The text of the file, for locating a mistake.
    #[serde(skip)]
    text: String,
}

impl SubmissionManifest {
    /// Rejects a misspelt step, which would silently be graded with the default command.
    fn check_step_names(&self, course: &Course) -> Result<(), GradingProblem> {
        // A course may consist of some of the built-in steps, for example those that are due.
        let built_in = built_in::course();
        let is_known = |name: &str| course.steps.iter().chain(&built_in.steps).any(|step| step.name == name);
        let Some(name) = self.steps.keys().find(|name| !is_known(name.get_ref())) else {
            return Ok(());
        };

        let line = self.text[..name.span().start].matches('\n').count() + 1;
        let name = name.get_ref();
        let help = allowed_names_help(name, course.steps.iter().map(|step| step.name.as_str()).collect());
        let message = format!("{MANIFEST_FILE}: line {line}: unknown step `{name}`; {help}");
        Err(GradingProblem::new(GradeState::Unreadable, message))
    }
}

/// A student's submission directory.
pub(crate) struct Submission {
    /// The name of the student's directory.
    pub student: String,
    /// The path of the student's directory, in the form in which the user gave it.
    pub given_path: PathBuf,
    /// The absolute path of the student's directory.
    pub root: PathBuf,
    /// The absolute path of the directory with the manifest: `root` or one of its subdirectories.
    pub dir: PathBuf,
    manifest: Result<SubmissionManifest, GradingProblem>,
}

impl Submission {
    /// Returns the system whose nodes are the student's program for `step` of `course`.
    pub(crate) fn system_for(&self, course: &Course, step: &CourseStep) -> Result<System, GradingProblem> {
        let manifest = self.manifest.as_ref().map_err(Clone::clone)?;
        let name = &step.name;
        let Some(command) = manifest.steps.get(name.as_str()).or(manifest.node.as_ref()) else {
            let message = format!("{MANIFEST_FILE} names no program for the step `{name}`");
            return Err(GradingProblem::new(GradeState::NotHandedIn, message));
        };
        manifest.check_step_names(course)?;

        program_system::from_command(command, step.service, NodeProtocol::Lockstep).map_err(|error| {
            GradingProblem::new(
                GradeState::Unreadable,
                format!("{MANIFEST_FILE}, step `{name}`: {error}"),
            )
        })
    }

    /// Returns the manifest and the paths that its command lines may refer to.
    pub(crate) fn files(&self) -> impl Iterator<Item = PathBuf> {
        let commands = self
            .manifest
            .iter()
            .flat_map(|manifest| manifest.steps.values().chain(&manifest.node));
        let words = commands
            .filter_map(|command| schism_report::split_command(command))
            .flatten();
        words.chain([MANIFEST_FILE.to_owned()]).map(|name| self.dir.join(name))
    }
}

/// Returns `dir` itself if it is a single submission, and otherwise its subdirectories, sorted by name.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub(crate) fn find_submissions(dir: &Path) -> Result<Vec<Submission>, CliError> {
    let single = find_single_submission(dir)?;
    let subdirs = list_subdirs(&single.root);
    if has_manifest(&single.root) || subdirs.iter().all(|subdir| find_manifest_dirs(subdir).is_empty()) {
        return Ok(vec![single]);
    }

    let read = |root: PathBuf| read_submission(dir.join(root.file_name().unwrap_or_default()), root);
    Ok(subdirs.into_iter().map(read).collect())
}

/// Returns `dir` as the directory of one student.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub(crate) fn find_single_submission(dir: &Path) -> Result<Submission, CliError> {
    let root = std::fs::read_dir(dir).and_then(|_| dir.canonicalize());
    let root = root.map_err(|error| CliError::input(format!("cannot read {}: {error}", dir.display())))?;
    Ok(read_submission(dir.to_owned(), root))
}

/// Returns the subdirectories of `dir`, sorted by name and including symbolic links, so that these can be reported.
/// Omits hidden directories, the metadata that macOS adds to archives, and the directory of the grader's own reports.
fn list_subdirs(dir: &Path) -> Vec<PathBuf> {
    let is_ignored = |path: &Path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let has_reports = Path::new(RECORDINGS_DIR).starts_with(&*name) && !has_manifest(path);
        name.starts_with('.') || name == "__MACOSX" || has_reports
    };

    let Ok(entries) = std::fs::read_dir(dir) else {
        return Vec::new();
    };
    let paths = entries.flatten().map(|entry| entry.path());
    let mut subdirs: Vec<PathBuf> = paths.filter(|path| path.is_dir() && !is_ignored(path)).collect();
    subdirs.sort();
    subdirs
}

fn has_manifest(dir: &Path) -> bool {
    dir.join(MANIFEST_FILE).symlink_metadata().is_ok()
}

/// Returns `root` if it has a manifest, and otherwise its subdirectories that have one.
fn find_manifest_dirs(root: &Path) -> Vec<PathBuf> {
    if has_manifest(root) {
        return vec![root.to_owned()];
    }

    list_subdirs(root)
        .into_iter()
        .filter(|subdir| has_manifest(subdir))
        .collect()
}

/// Reads the submission in `root`. Its manifest may be in a subdirectory, but there must be only one.
fn read_submission(given_path: PathBuf, root: PathBuf) -> Submission {
    let name = |dir: &PathBuf| {
        dir.file_name()
            .map_or_else(|| "/".to_owned(), |name| name.to_string_lossy().into_owned())
    };
    let candidates = find_manifest_dirs(&root);
    let dir = candidates.first().unwrap_or(&root).clone();

    let manifest = if root.is_symlink() || dir.is_symlink() {
        let message = "the directory is a symbolic link, which may point to another student's submission";
        Err(GradingProblem::new(GradeState::Link, message))
    } else if let [first, second, ..] = &candidates[..] {
        let first = name(first);
        let second = name(second);
        let message = format!("both `{first}` and `{second}` contain a {MANIFEST_FILE}; submit only one of them");
        Err(GradingProblem::new(GradeState::Ambiguous, message))
    } else {
        read_manifest(&dir.join(MANIFEST_FILE))
    };

    Submission {
        student: name(&root),
        given_path,
        root,
        dir,
        manifest,
    }
}

/// Checks that the manifest at `path` exists, and is a regular file.
fn check_manifest_type(path: &Path) -> Result<(), GradingProblem> {
    let Ok(metadata) = path.symlink_metadata() else {
        let message = format!(
            "{MANIFEST_FILE} not found in the directory or one level below it; it must specify how to start a \
             node, for example node = \"python3 main.py\""
        );
        return Err(GradingProblem::new(GradeState::Missing, message));
    };
    if metadata.is_symlink() {
        let message = format!("{MANIFEST_FILE} is a symbolic link, which may point to another student's submission");
        return Err(GradingProblem::new(GradeState::Link, message));
    }
    if !metadata.is_file() {
        let message = format!("{MANIFEST_FILE} is not a regular file");
        return Err(GradingProblem::new(GradeState::Unreadable, message));
    }
    Ok(())
}

fn read_manifest(path: &Path) -> Result<SubmissionManifest, GradingProblem> {
    check_manifest_type(path)?;

    let unreadable = |reason: String| GradingProblem::new(GradeState::Unreadable, format!("{MANIFEST_FILE}: {reason}"));
    let text = text_input::read_file(path, MAX_MANIFEST_BYTES).map_err(|error| {
        if error.kind() != ErrorKind::FileTooLarge {
            return unreadable(error.to_string());
        }
        let message = format!(
            "{MANIFEST_FILE} is larger than {} KiB; it should contain only command lines",
            MAX_MANIFEST_BYTES >> 10
        );
        GradingProblem::new(GradeState::TooLarge, message)
    })?;

    let manifest = toml::from_str(&text).map_err(|error| unreadable(TomlError::new(&text, &error).to_string()))?;
    Ok(SubmissionManifest { text, ..manifest })
}

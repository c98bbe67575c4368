//! The paths at which programs see themselves and their project, wherever these are on the machine.
//!
//! A path can end up in a message, as in the response to Redis's `INFO`, or in the explanation of a violation.

use std::io::Read;
use std::path::{Component, Path, PathBuf};

/// The directory that holds the fixed paths.
pub(crate) const FIXED_ROOT: &str = "/dev/host";
/// The ancestor of [`PROJECT_DIR`] below which all files belong to the project.
pub(crate) const PROJECT_TREE: &str = "/dev/host/_";
/// The path at which programs see the [project directory](crate::Command::project_dir). Each `_` has links to the
/// entries of a real ancestor, so that paths with `..` work.
pub const PROJECT_DIR: &str = "/dev/host/_/_/_/_/project";
/// The directories that follow the program's own in `$PATH`.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The paths that one command sees.
pub(crate) struct FixedPaths {
    /// The real path of [`PROJECT_DIR`].
    pub project_dir: Option<PathBuf>,
    /// The symbolic links to create, each with its target.
    pub links: Vec<(PathBuf, PathBuf)>,
}

impl FixedPaths {
    /// Returns the fixed path of a file in the project directory.
    pub(crate) fn in_project(&self, real: &Path) -> Option<PathBuf> {
        let relative = real.strip_prefix(self.project_dir.as_ref()?).ok()?;
        let is_inside = !relative.components().any(|part| part == Component::ParentDir);
        is_inside.then(|| {
            Path::new(PROJECT_DIR)
                .components()
                .chain(relative.components())
                .collect()
        })
    }

    /// Adds a link to `target`, and returns its path.
    pub(crate) fn link(&mut self, name: &str, target: &Path) -> PathBuf {
        let path = Path::new(FIXED_ROOT).join(name);
        self.links.push((path.clone(), target.to_owned()));
        path
    }

    /// Returns the path by which to start `program`, which is the host's program number `index`, and its `$PATH`.
    pub(crate) fn locate(&mut self, program: &Path, args: &[String], index: usize) -> (PathBuf, String) {
        let (dir, name) = (
            program.parent().unwrap_or(program),
            program.file_name().unwrap_or_default(),
        );
        let with_path = |program: PathBuf, dir: &Path| (program, format!("{}:{SYSTEM_PATH}", dir.display()));
        let in_own_dir = |program: PathBuf| with_path(program.clone(), program.parent().unwrap_or(&program));
        if let Some(program) = self.in_project(program) {
            return in_own_dir(program);
        }
        // Scripts often compute other paths from their own, in ways that a link would break.
        if is_script(program) {
            return in_own_dir(program.to_owned());
        }
        let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
        // Python finds its library and its virtual environment by removing components from its path.
        if let Some(prefix) = dir
            .parent()
            .filter(|_| dir.ends_with("bin") && name.to_string_lossy().starts_with("python"))
        {
            return in_own_dir(self.link(&format!("{index}/prefix"), prefix).join("bin").join(name));
        }
        // The scripts in a system directory must keep their real paths too, so its link in `$PATH` leads elsewhere.
        let is_system_dir = SYSTEM_PATH.split(':').any(|system| dir == Path::new(system));
        let first_in_path = if is_system_dir {
            wrapped_program_dir(args)
        } else {
            Some(dir.clone())
        };
        let link = self.link(
            &format!("{index}/path"),
            first_in_path.as_deref().unwrap_or(Path::new("/dev/null")),
        );
        with_path(self.link(&format!("{index}/bin"), &dir).join(name), &link)
    }
}

/// Returns the directory of the first program that the `args` of a wrapper such as `env` or `sh` name, and that only the
/// caller's `$PATH` contains.
fn wrapped_program_dir(args: &[String]) -> Option<PathBuf> {
    let words = args
        .iter()
        .flat_map(|arg| arg.split([' ', '\n', '(', ';']))
        .filter(|word| !word.contains('/'));
    let mut found =
        words.filter(|word| which::which_in_global(word, Some(SYSTEM_PATH)).is_ok_and(|mut all| all.next().is_none()));
    found.find_map(|word| Some(std::path::absolute(which::which(word).ok()?).ok()?.parent()?.to_owned()))
}

pub(crate) fn is_script(program: &Path) -> bool {
    let mut magic = [0; 2];
    std::fs::File::open(program)
        .and_then(|mut file| file.read_exact(&mut magic))
        .is_ok()
        && magic == *b"#!"
}

/// Returns the real path of a file that a program sees at `path`, given the real project directory.
pub(crate) fn real_path(path: &Path, project_dir: Option<&Path>) -> PathBuf {
    project_dir
        .zip(path.strip_prefix(PROJECT_DIR).ok())
        .map_or_else(|| path.to_owned(), |(dir, file)| dir.join(file))
}

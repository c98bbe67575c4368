//! The paths at which programs see themselves and their project, wherever these are on the machine.
//!
//! A path can end up in a message, as in the response to Redis's `INFO`, or in the explanation of a violation.

use schism_trace::rng;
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

/// Where a program sees itself.
pub(crate) struct ProgramLocation {
    /// The path by which to start the program.
    pub program: PathBuf,
    first_in_path: PathBuf,
}

impl ProgramLocation {
    fn in_own_dir(program: PathBuf) -> ProgramLocation {
        let first_in_path = program.parent().unwrap_or(&program).to_owned();
        ProgramLocation { program, first_in_path }
    }

    /// Returns the value of `$PATH`.
    pub(crate) fn search_path(&self) -> String {
        format!("{}:{SYSTEM_PATH}", self.first_in_path.display())
    }
}

/// The paths that one command sees.
#[derive(Default)]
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
        if relative.components().any(|part| part == Component::ParentDir) {
            return None;
        }
        let components = Path::new(PROJECT_DIR).components().chain(relative.components());
        Some(components.collect())
    }

    /// Replaces an argument that names a file of the project with the fixed path of that file.
    pub(crate) fn translate_argument(&self, arg: &str) -> String {
        let path = Path::new(arg);
        match self.in_project(path) {
            Some(fixed) if path.is_file() => fixed.display().to_string(),
            _ => arg.to_owned(),
        }
    }

    /// Adds a link to `target`, and returns its path.
    pub(crate) fn link(&mut self, name: &str, target: &Path) -> PathBuf {
        let path = Path::new(FIXED_ROOT).join(name);
        self.links.push((path.clone(), target.to_owned()));
        path
    }

    /// Returns a path of at most `max_bytes` for the file at `path`, through a link to the highest possible ancestor.
    /// Returns `path` if the name of the file is itself too long.
    pub(crate) fn shorten(&mut self, path: &Path, max_bytes: usize) -> PathBuf {
        let name = format!("{:016x}", rng::hash_bytes(0, path.as_os_str().as_encoded_bytes()));
        let link = Path::new(FIXED_ROOT).join(&name);

        let mut ancestor = PathBuf::new();
        let mut remainder = path.components();
        for component in path.parent().unwrap_or(path) {
            ancestor.push(component);
            remainder.next();
            if link.join(&remainder).as_os_str().len() <= max_bytes {
                return self.link(&name, &ancestor).join(remainder);
            }
        }
        path.to_owned()
    }

    /// Chooses where `program`, which is the host's program number `index`, sees itself, and adds the links for that.
    pub(crate) fn locate(&mut self, program: &Path, args: &[String], index: usize) -> ProgramLocation {
        if let Some(program) = self.in_project(program) {
            return ProgramLocation::in_own_dir(program);
        }
        // Scripts often compute other paths from their own, in ways that a link would break.
        if is_script(program) {
            return ProgramLocation::in_own_dir(program.to_owned());
        }

        let name = program.file_name().unwrap_or_default();
        let dir = program.parent().unwrap_or(program);
        let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());

        // Python finds its library and its virtual environment by removing components from its path.
        let is_python = dir.ends_with("bin") && name.to_string_lossy().starts_with("python");
        if is_python && let Some(prefix) = dir.parent() {
            let fixed_prefix = self.link(&format!("{index}/prefix"), prefix);
            return ProgramLocation::in_own_dir(fixed_prefix.join("bin").join(name));
        }

        let first_in_path = self.link(&format!("{index}/path"), &Self::first_searched_dir(&dir, args));
        let fixed_dir = self.link(&format!("{index}/bin"), &dir);
        ProgramLocation {
            program: fixed_dir.join(name),
            first_in_path,
        }
    }

    /// Returns the real directory behind the first entry of `$PATH`, which is normally the program's own.
    fn first_searched_dir(program_dir: &Path, args: &[String]) -> PathBuf {
        let is_system_dir = SYSTEM_PATH.split(':').any(|system| program_dir == Path::new(system));
        if !is_system_dir {
            return program_dir.to_owned();
        }

        // A link to a system directory would change the paths of its scripts. Lead instead to the program that a
        // wrapper such as `env` runs, or nowhere.
        wrapped_program_dir(args).unwrap_or_else(|| "/dev/null".into())
    }
}

/// Returns the directory of the first program that the `args` of a wrapper such as `env` or `sh` name, and that only the
/// caller's `$PATH` contains.
fn wrapped_program_dir(args: &[String]) -> Option<PathBuf> {
    let words = args
        .iter()
        .flat_map(|arg| arg.split([' ', '\n', '(', ';']))
        .filter(|word| !word.contains('/'));
    words
        .filter(|word| is_absent_from_system_path(word))
        .find_map(program_dir)
}

fn is_absent_from_system_path(name: &str) -> bool {
    which::which_in_global(name, Some(SYSTEM_PATH)).is_ok_and(|mut found| found.next().is_none())
}

/// Returns the directory of the caller's `$PATH` that contains the program `name`.
fn program_dir(name: &str) -> Option<PathBuf> {
    let found = which::which(name).ok()?;
    let absolute = std::path::absolute(found).ok()?;
    absolute.parent().map(Path::to_owned)
}

pub(crate) fn is_script(program: &Path) -> bool {
    let mut magic = [0; 2];
    let read = std::fs::File::open(program).and_then(|mut file| file.read_exact(&mut magic));
    read.is_ok() && magic == *b"#!"
}

/// Returns the real path of a file that a program sees at `path`, given the real project directory.
pub(crate) fn real_path(path: &Path, project_dir: Option<&Path>) -> PathBuf {
    match (project_dir, path.strip_prefix(PROJECT_DIR)) {
        (Some(dir), Ok(relative)) => dir.join(relative),
        _ => path.to_owned(),
    }
}

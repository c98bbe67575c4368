//! The description of a program to run.

use crate::fixed_paths::{FixedPaths, is_script, real_path};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The default path of a host's data directory, as its programs see it. It is also their default working directory.
///
/// The directory outlives crashes, and the scenario's disk faults apply to it. Programs can write only to this directory
/// and to [`TEMP_DIR`] and `/run`.
pub const DATA_DIR: &str = "/dev/shm/data";
/// The directory for temporary files, `$TMPDIR`. Each host has its own, in memory, so disk faults do not affect it.
pub const TEMP_DIR: &str = "/tmp";
/// The directory for the PID files, locks and sockets of daemons. It is private like [`TEMP_DIR`].
pub const RUN_DIR: &str = "/run";

/// The environment variable that names the file to which the Antithesis SDKs write their assertions.
pub const ASSERTIONS_VARIABLE: &str = "ANTITHESIS_SDK_LOCAL_OUTPUT";
/// That file, on a simulated host.
pub(crate) const ASSERTIONS_FILE: &str = "/dev/shm/.assertions";

/// A program to run on a simulated host, with its arguments and environment.
///
/// The program does not inherit the environment, because a run must depend only on its seed. It gets `HOME`, `TMPDIR`,
/// `TZ=UTC`, `ANTITHESIS_SDK_LOCAL_OUTPUT`, a `PATH` of its own directory and the system's, and `GOMAXPROCS=1`,
/// because Go's scheduler spins if it has several processors.
#[derive(Debug, Clone)]
#[must_use]
pub struct Command {
    pub(crate) program: PathBuf,
    pub(crate) args: Vec<String>,
    env: BTreeMap<String, String>,
    current_dir: Option<PathBuf>,
    pub(crate) data_dir: PathBuf,
    pub(crate) project_dir: Option<PathBuf>,
    home_dir: Option<PathBuf>,
    files: BTreeMap<String, String>,
    pub(crate) is_piped: bool,
    pub(crate) syncs_writes: bool,
}

/// A command whose program has been found.
pub(crate) struct ResolvedCommand<'a> {
    /// The arguments, starting with the absolute path of the program.
    pub args: Vec<String>,
    /// The environment, as `NAME=value`.
    pub env: Vec<String>,
    pub current_dir: PathBuf,
    pub data_dir: &'a Path,
    pub paths: FixedPaths,
    /// The real paths of the scripts and other files that the command line names.
    pub named_files: Vec<PathBuf>,
    pub files: &'a BTreeMap<String, String>,
}

impl Command {
    /// Creates a command. A name without a slash is searched for in the caller's `PATH`, and a relative path is
    /// relative to the caller's working directory. If `python` or `python3` belongs to a version manager, the
    /// interpreter that it selects runs instead.
    pub fn new(program: impl Into<PathBuf>) -> Command {
        Command {
            program: program.into(),
            args: Vec::new(),
            env: BTreeMap::new(),
            current_dir: None,
            data_dir: DATA_DIR.into(),
            project_dir: None,
            home_dir: None,
            files: BTreeMap::new(),
            is_piped: false,
            syncs_writes: false,
        }
    }

    /// Appends arguments.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<String>>) -> Command {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Command {
        self.env.insert(name.into(), value.into());
        self
    }

    /// Sets the working directory, which must be an absolute path. The default is the data directory.
    pub fn current_dir(mut self, dir: impl Into<PathBuf>) -> Command {
        self.current_dir = Some(dir.into());
        self
    }

    /// Makes the data directory appear at the absolute `path` instead of [`DATA_DIR`]. The path need not exist on the
    /// machine, whose files there are hidden. All programs of a host must have the same path.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Command {
        self.data_dir = path.into();
        self
    }

    /// Makes the program see `dir` as [`PROJECT_DIR`](crate::PROJECT_DIR), and counts the files in it as the system under
    /// test. The program, the working directory and arguments that name such a file are translated. All programs of a
    /// host must have the same project directory, which must be an absolute path.
    pub fn project_dir(mut self, dir: impl Into<PathBuf>) -> Command {
        self.project_dir = Some(dir.into());
        self
    }

    /// Makes `HOME` a fixed path that leads to the user's home directory, in which packages may be installed.
    pub fn with_user_home(self) -> Command {
        Command {
            home_dir: std::env::var_os("HOME").map(PathBuf::from),
            ..self
        }
    }

    /// Creates a durable file before the program starts, unless it exists. `name` is relative to the data directory, or
    /// a path in [`TEMP_DIR`]. A file in the data directory is created only once for each disk, so a program may
    /// delete it. Its mode is 644.
    pub fn file(mut self, name: impl Into<String>, contents: impl Into<String>) -> Command {
        self.files.insert(name.into(), contents.into());
        self
    }

    /// Connects standard input and output to [`Child::stdin`](crate::Child::stdin) and
    /// [`Child::stdout`](crate::Child::stdout). Otherwise, the input is empty, and the output is kept with standard
    /// error.
    pub fn piped(mut self) -> Command {
        self.is_piped = true;
        self
    }

    /// Makes the program and its descendants open the files of the data directory with `O_DSYNC`.
    #[doc(hidden)]
    pub fn syncing_writes(mut self) -> Command {
        self.syncs_writes = true;
        self
    }

    /// Completes the command, given the absolute path of its program and its number among the host's programs.
    pub(crate) fn resolve(&self, program: &Path, index: usize) -> ResolvedCommand<'_> {
        let mut paths = FixedPaths {
            project_dir: self.project_dir.clone(),
            links: Vec::new(),
        };
        let named_files = self.named_files(program);
        let location = paths.locate(program, &self.args, index);

        let mut args = vec![location.program.display().to_string()];
        args.extend(self.args.iter().map(|arg| paths.translate_argument(arg)));

        let home = match &self.home_dir {
            Some(dir) => paths.link("home", dir),
            None => self.data_dir.clone(),
        };
        let current_dir = match &self.current_dir {
            Some(dir) => paths.in_project(dir).unwrap_or_else(|| dir.clone()),
            None => self.data_dir.clone(),
        };

        ResolvedCommand {
            args,
            env: self.environment(&home.to_string_lossy(), &location.search_path()),
            current_dir,
            data_dir: &self.data_dir,
            paths,
            named_files,
            files: &self.files,
        }
    }

    /// Returns the real paths of the files that the arguments name, and of `program` if it is a script.
    fn named_files(&self, program: &Path) -> Vec<PathBuf> {
        let current_dir = self.current_dir.as_ref().unwrap_or(&self.data_dir);
        let mut candidates: Vec<PathBuf> = self
            .args
            .iter()
            .map(|arg| real_path(&current_dir.join(arg), self.project_dir.as_deref()))
            .collect();
        if is_script(program) {
            candidates.push(program.to_owned());
        }

        let files = candidates.iter().filter(|path| path.is_file());
        files.filter_map(|path| path.canonicalize().ok()).collect()
    }

    /// Returns the variables of the command and the defaults, as `NAME=value`.
    fn environment(&self, home: &str, search_path: &str) -> Vec<String> {
        let mut env = BTreeMap::from([
            (ASSERTIONS_VARIABLE, ASSERTIONS_FILE),
            ("GOMAXPROCS", "1"),
            ("HOME", home),
            ("PATH", search_path),
            ("TMPDIR", TEMP_DIR),
            ("TZ", "UTC"),
        ]);
        env.extend(self.env.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        env.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }
}

//! The description of a program to run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The path of a host's data directory, as its programs see it. It is also their default working directory.
///
/// The directory outlives crashes, and the scenario's disk faults apply to it. Programs can write only to this directory
/// and to `$TMPDIR`.
pub const DATA_DIR: &str = "/dev/shm/data";
/// The directory for temporary files, `$TMPDIR`. It is in memory, so disk faults do not affect it.
pub const TEMP_DIR: &str = "/dev/shm/tmp";

/// The file to which the Antithesis SDKs write their assertions.
pub(crate) const ASSERTIONS_FILE: &str = "/dev/shm/.assertions";

/// The directories that follow the program's own in `$PATH`.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A program to run on a simulated host, with its arguments and environment.
///
/// The program does not inherit the environment, because a run must depend only on its seed. It gets `HOME`, `TMPDIR`,
/// `TZ=UTC`, `ANTITHESIS_SDK_LOCAL_OUTPUT`, a `PATH` of its own directory and the system's, and `GOMAXPROCS=1`,
/// because Go's scheduler spins if it has several processors.
#[derive(Debug, Clone)]
#[must_use]
pub struct Command {
    pub(crate) program: PathBuf,
    args: Vec<String>,
    env: BTreeMap<String, String>,
    current_dir: PathBuf,
    files: BTreeMap<String, String>,
    pub(crate) is_piped: bool,
}

/// A command whose program has been found.
pub(crate) struct ResolvedCommand<'a> {
    /// The arguments, starting with the absolute path of the program.
    pub args: Vec<String>,
    /// The environment, as `NAME=value`.
    pub env: Vec<String>,
    pub current_dir: &'a Path,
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
            current_dir: DATA_DIR.into(),
            files: BTreeMap::new(),
            is_piped: false,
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

    /// Sets the working directory, which must be an absolute path. The default is [`DATA_DIR`].
    pub fn current_dir(mut self, dir: impl Into<PathBuf>) -> Command {
        self.current_dir = dir.into();
        self
    }

    /// Creates a durable file before the program starts, unless it exists. `name` is relative to [`DATA_DIR`], or a path
    /// in [`TEMP_DIR`]. A file in the data directory is created only once for each disk, so a program may delete it.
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

    /// Completes the command, given the absolute path of its program.
    pub(crate) fn resolve(&self, program: &Path) -> ResolvedCommand<'_> {
        let path = format!("{}:{SYSTEM_PATH}", program.parent().unwrap_or(program).display());
        let mut env = BTreeMap::from([
            ("ANTITHESIS_SDK_LOCAL_OUTPUT", ASSERTIONS_FILE),
            ("GOMAXPROCS", "1"),
            ("HOME", DATA_DIR),
            ("PATH", &path),
            ("TMPDIR", TEMP_DIR),
            ("TZ", "UTC"),
        ]);
        env.extend(self.env.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        ResolvedCommand {
            args: [program.display().to_string()].into_iter().chain(self.args.clone()).collect(),
            env: env.iter().map(|(name, value)| format!("{name}={value}")).collect(),
            current_dir: &self.current_dir,
            files: &self.files,
        }
    }
}

//! Program names for use in hints and reproduction commands.

use std::fmt;
use std::path::Path;
use std::sync::LazyLock;

/// One of the testbed's binaries.
///
/// The `Display` implementation prints the command that starts the binary. If cargo started this process inside a
/// checkout, that is a cargo command such as `cargo classroom`. Otherwise, it is the name of the installed binary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Program(&'static str);

impl Program {
    /// The main command-line tool.
    pub const SCHISM: Program = Program("schism");
    /// The binary for lessons and the playground.
    pub const CLASSROOM: Program = Program("schism-classroom");
    /// The binary for other Raft engines, injected bugs and fuzzing.
    pub const EXPERIMENTS: Program = Program("schism-experiments");
    /// The binary for nodes written in any language, and for the course.
    pub const NODES: Program = Program("schism-nodes");
    /// The binary that tests third-party stores and real processes.
    pub const REAL: Program = Program("schism-real");

    /// Returns the running program, as identified by `argv[0]`.
    pub fn current() -> Program {
        static NAME: LazyLock<Option<String>> =
            LazyLock::new(|| Some(Path::new(&std::env::args_os().next()?).file_stem()?.to_str()?.to_owned()));
        NAME.as_deref().map_or(Program::SCHISM, Program)
    }

    /// Returns the name of the binary, for commands that are run outside the checkout.
    pub fn name(self) -> &'static str {
        self.0
    }

    /// Returns the command line that runs the program with `arguments`, which must already be shell-quoted.
    pub fn command_line(self, arguments: &str) -> String {
        // The alias `cargo real` includes the subcommand.
        if self == Program::REAL && is_in_checkout() && arguments.split(' ').next() == Some("real") {
            return format!("cargo {arguments}");
        }
        format!("{self} {arguments}").trim_end().to_owned()
    }

    /// Returns the command that installs the program. Returns `None` if no installation is needed, because the program
    /// is the one running or because cargo builds it on demand.
    pub fn install_command(self) -> Option<String> {
        let package = if self == Program::SCHISM { "schism-cli" } else { self.0 };
        // Every binary needs this flag, and a published crate cannot set it.
        (self != Program::current() && !is_in_checkout())
            .then(|| format!("RUSTFLAGS=--cfg=tokio_unstable cargo install {package}"))
    }

    /// Returns installation instructions to append to a message, or an empty string if there is no
    /// [`install_command`](Program::install_command).
    pub fn install_hint(self) -> String {
        self.install_command().map_or(String::new(), |install| format!("\nTo install `{self}`:\n  {install}"))
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match *self {
            _ if !is_in_checkout() => self.0,
            Program::SCHISM => "cargo run --",
            Program::CLASSROOM => "cargo classroom",
            Program::EXPERIMENTS => "cargo experiments",
            Program::NODES => "cargo nodes",
            Program::REAL => "cargo stores",
            _ => self.0,
        })
    }
}

/// Returns `true` if cargo started this process in a directory where the repository's cargo aliases are defined.
fn is_in_checkout() -> bool {
    static FOUND: LazyLock<bool> = LazyLock::new(|| {
        let has_aliases = |directory: &Path| {
            let config = std::fs::read_to_string(directory.join(".cargo/config.toml"));
            config.is_ok_and(|config| config.contains(Program::CLASSROOM.0))
        };
        std::env::var_os("CARGO").is_some()
            && std::env::current_dir().is_ok_and(|here| here.ancestors().any(has_aliases))
    });
    *FOUND
}

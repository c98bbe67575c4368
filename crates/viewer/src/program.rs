//! How hints and reproduction commands name the programs of the testbed.

use std::fmt;
use std::path::Path;
use std::sync::LazyLock;

/// A program of the testbed. It displays as the words that start it here: a cargo command such as `cargo classroom` if cargo
/// started this process inside a checkout, and otherwise the name of the installed binary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Program(&'static str);

impl Program {
    /// The basic commands.
    pub const SCHISM: Program = Program("schism");
    /// Lessons and the playground.
    pub const CLASSROOM: Program = Program("schism-classroom");
    /// Other engines, planted bugs and searches.
    pub const EXPERIMENTS: Program = Program("schism-experiments");
    /// Nodes in any language, and the course.
    pub const NODES: Program = Program("schism-nodes");
    /// Real processes.
    pub const REAL: Program = Program("schism-real");

    /// The program that is running, by the name under which it was started.
    pub fn current() -> Program {
        static NAME: LazyLock<Option<String>> =
            LazyLock::new(|| Some(Path::new(&std::env::args_os().next()?).file_stem()?.to_str()?.to_owned()));
        NAME.as_deref().map_or(Program::SCHISM, Program)
    }

    /// The name of the binary, for a command that is run elsewhere.
    pub fn name(self) -> &'static str {
        self.0
    }

    /// The command line that runs the program with `arguments`, which must be quoted already.
    pub fn command(self, arguments: &str) -> String {
        // The alias `cargo real` includes the subcommand.
        if self == Program::REAL && is_in_checkout() && arguments.split(' ').next() == Some("real") {
            return format!("cargo {arguments}");
        }
        format!("{self} {arguments}").trim_end().to_owned()
    }

    /// The command that installs the program; `None` if it is running, or if cargo builds it on demand.
    pub fn install_command(self) -> Option<String> {
        let package = if self == Program::SCHISM { "schism-cli" } else { self.0 };
        // No program compiles without the flag, and a packaged crate cannot carry it.
        (self != Program::current() && !is_in_checkout())
            .then(|| format!("RUSTFLAGS=--cfg=tokio_unstable cargo install {package}"))
    }

    /// Lines to append to a message that names the program: its [`install_command`](Program::install_command), if it has one.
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
            Program::REAL => "cargo run --package schism-real --",
            _ => self.0,
        })
    }
}

/// Whether cargo started this process in a directory in which the aliases of the repository are defined.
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

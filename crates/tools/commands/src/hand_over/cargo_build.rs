//! Builds another executable from a process that cargo has built, and reuses what cargo compiled for that process.

use crate::exit_status::CliError;
use crate::warn::warn;
use std::env::consts::EXE_SUFFIX;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The prefixes of the variables that describe a package to the program that cargo runs. If cargo inherited them, it
/// would rerun every build script that depends on one.
const PACKAGE_VARIABLES: [&str; 4] = ["CARGO_BIN_", "CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];

/// An executable that is built on first use.
#[derive(Debug, Clone, Copy)]
pub enum Executable {
    /// The playground for the two stores.
    Playground,
    /// `schism`, with all subcommands and systems.
    Complete,
    /// `serve` and `kv`, which run the stores on real machines.
    Server,
}

impl Executable {
    /// Builds the executable, with the profile and in the target directory of the running one, and returns its path.
    /// Prints nothing if the executable is up to date, and otherwise shows cargo's progress on stderr. If the running one is
    /// installed, this instead looks next to it.
    ///
    /// # Errors
    /// Returns an error if the running executable is not in a target directory, or if the build fails.
    pub fn build(self) -> Result<PathBuf, CliError> {
        let (package, install_dir) = match self {
            Executable::Playground => ("schism-playground", "crates/cli"),
            Executable::Complete => ("schism-cli", "crates/cli"),
            Executable::Server => ("schism-server", "crates/server"),
        };

        // `cargo install` puts all executables into one directory.
        if let Ok(running) = std::env::current_exe()
            && profile_dir(&running).is_none()
        {
            let installed = running.with_file_name(format!("{package}{EXE_SUFFIX}"));
            if installed.exists() {
                return Ok(installed);
            }
        }

        cargo_command(package, install_dir)
            .and_then(run_cargo)
            .map_err(|error| CliError::Harness(format!("cannot build schism: {error}")))
    }
}

/// Adds the options that make cargo create the directory of its profile in `dir`.
fn add_target_options(cargo: &mut Command, dir: &Path) {
    let triple = env!("SCHISM_TARGET");
    match dir.parent() {
        Some(target_dir) if dir.ends_with(triple) => cargo.args(["--target", triple, "--target-dir"]).arg(target_dir),
        _ => cargo.arg("--target-dir").arg(dir),
    };
}

/// Returns the directory of the profile with which cargo has built `executable`, or `None` if it is somewhere else.
fn profile_dir(executable: &Path) -> Option<&Path> {
    executable.ancestors().find(|dir| dir.join(".cargo-lock").exists())
}

/// Returns the command that builds `package` with the profile, target and directory of the running executable. If there are
/// none, the error says to install `install_dir`.
fn cargo_command(package: &str, install_dir: &str) -> io::Result<Command> {
    // The directory of a profile is TARGET_DIR/PROFILE, or TARGET_DIR/TRIPLE/PROFILE after `--target`.
    let running = std::env::current_exe()?;
    let profile_dir = profile_dir(&running);
    let parent_dir = profile_dir.and_then(Path::parent);
    let dir_name = profile_dir.and_then(Path::file_name);
    let (Some(parent_dir), Some(dir_name)) = (parent_dir, dir_name) else {
        let remedy = format!("install schism with `cargo install --locked --path {install_dir}`");
        return Err(io::Error::other(format!(
            "{} is not in cargo's target directory; {remedy}",
            running.display()
        )));
    };
    let profile = if dir_name == "debug" { "dev".as_ref() } else { dir_name };

    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--package", package]);
    cargo.args(["--message-format", "json-render-diagnostics"]);
    cargo.arg("--profile").arg(profile);
    add_target_options(&mut cargo, parent_dir);

    // Cargo finds the workspace and its configuration through the working directory.
    cargo.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.."));

    for (variable, _) in std::env::vars_os() {
        let name = variable.to_string_lossy();
        if PACKAGE_VARIABLES.iter().any(|prefix| name.starts_with(prefix)) {
            cargo.env_remove(variable);
        }
    }
    Ok(cargo)
}

/// Withholds cargo's progress until it compiles something, so that an up-to-date build prints nothing.
#[derive(Default)]
struct Progress {
    is_compiling: bool,
    withheld: String,
}

impl Progress {
    fn add_line(&mut self, line: &str) {
        if !self.is_compiling && line.contains("Compiling") {
            self.is_compiling = true;
            warn("note: this command needs more of schism, which is compiled on first use");
        }

        self.withheld += &format!("{line}\n");
        if self.is_compiling {
            let _ = io::stderr().write_all(self.withheld.as_bytes());
            self.withheld.clear();
        }
    }
}

/// Runs cargo and returns the executable that it reports.
fn run_cargo(mut cargo: Command) -> io::Result<PathBuf> {
    let (output, writer) = io::pipe()?;
    let mut child = cargo
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    // The command holds the pipe open.
    drop(cargo);

    let mut executable = None;
    let mut progress = Progress::default();
    for line in BufReader::new(output).lines() {
        let line = line?;
        // Both streams share the pipe: JSON lines are build messages, and all others are progress or diagnostics.
        let Ok(message) = serde_json::from_str::<serde_json::Map<_, _>>(&line) else {
            progress.add_line(&line);
            continue;
        };
        if let Some(path) = message.get("executable").and_then(|path| path.as_str()) {
            executable = Some(PathBuf::from(path));
        }
    }

    let status = child.wait()?;
    match executable {
        Some(executable) if status.success() => Ok(executable),
        _ => Err(io::Error::other(
            format!("cargo failed ({status})\n{}", progress.withheld).trim_end(),
        )),
    }
}

//! Stores recordings, identifies the build that made them, and formats the commands that reproduce them.

use super::exit::CliError;
use super::terminal::Terminal;
use schism::report::recording::{self, RecordedTrace};
use schism::rng;
use schism::run::{CompletedRun, Simulator};
use schism::scenario::{ExplicitRun, Scenario};
use schism_viewer::Program;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The default directory for recordings.
pub const RECORDINGS_DIR: &str = "target/schism";
/// The directory of regression recordings. It is part of the source tree, so only `--save` writes to it, and never in
/// CI.
const REGRESSIONS_DIR: &str = "sims/regressions";

/// Returns an ID for this executable: its version and a hash of its contents.
pub(crate) fn build_id() -> &'static str {
    static BUILD: OnceLock<String> = OnceLock::new();
    BUILD.get_or_init(|| {
        let bytes = std::env::current_exe().and_then(std::fs::read).unwrap_or_default();
        format!("{}-{:016x}", env!("CARGO_PKG_VERSION"), rng::hash_bytes(0, &bytes))
    })
}

/// Writes a recording and its trace to the default directory, and returns the recording's path.
pub(crate) fn save_to_default_dir(run: &CompletedRun) -> Result<PathBuf, CliError> {
    let path = Path::new(RECORDINGS_DIR).join(recording::file_name(&run.to_recording(), ""));
    write(run, &path)?;
    Ok(path)
}

/// Writes a recording to `path`, and its trace next to it.
pub(crate) fn write(run: &CompletedRun, path: &Path) -> Result<(), CliError> {
    recording::save_run(run, path)?;
    Ok(recording::save_trace(&run.trace, build_id(), &recording::trace_path(path))?)
}

/// Writes a recording and its trace to the regressions directory, which the tests replay.
pub(crate) fn save_regression(run: &CompletedRun, label: &str) -> Result<PathBuf, CliError> {
    reject_in_ci("--save", "; use --out FILE")?;
    let path = Path::new(REGRESSIONS_DIR).join(recording::file_name(&run.to_recording(), label));
    write(run, &path)?;
    Ok(path)
}

/// Returns an error if `CI` is set, for a `flag` that writes to the source tree. `hint` is appended to the message.
pub(crate) fn reject_in_ci(flag: &str, hint: &str) -> Result<(), CliError> {
    match std::env::var_os("CI") {
        Some(_) => {
            Err(CliError::Usage(format!("{flag} writes to the source tree, which is not allowed when CI is set{hint}")))
        }
        None => Ok(()),
    }
}

/// Returns the recorded run in a scenario. `file` is used in the error message.
pub(crate) fn recorded_run<'a>(scenario: &'a Scenario, file: &str) -> Result<&'a ExplicitRun, CliError> {
    let help = "`run` records failing runs, or any run with --out";
    scenario.explicit.as_ref().ok_or_else(|| CliError::input(format!("{file} is not a recording; {help}")))
}

/// Loads the trace stored next to a recording. Returns `None` if there is none, and an error if it is invalid.
pub(crate) fn load_trace_for(file: &Path) -> Result<Option<RecordedTrace>, CliError> {
    let path = recording::trace_path(file);
    if !path.exists() {
        return Ok(None);
    }
    let help = "remove the file; it is only used to find the first differing event";
    recording::load_trace(&path)
        .map(Some)
        .map_err(|error| CliError::input(format!("{}: {error}; {help}", path.display())))
}

/// Writes an HTML report and prints its path.
///
/// # Errors
/// Returns an error if the file or the terminal cannot be written.
pub fn write_html_report(html: &str, path: &Path, terminal: &mut Terminal) -> Result<(), CliError> {
    recording::save_html(html, path)?;
    terminal.remark(&format!("report: {}", path.display()))
}

/// Returns a shell-quoted scenario argument for use on other machines. An absolute path is reduced to its file name.
pub fn portable_scenario_arg(scenario: &str) -> String {
    let path = Path::new(scenario);
    let name = path.file_name().filter(|_| path.is_absolute()).and_then(|name| name.to_str());
    shell_quote(name.unwrap_or(scenario))
}

/// Returns the shell command that runs one seed. `scenario` must already be quoted.
pub(crate) fn run_command(scenario: &str, system: &str, seed: u64, simulator: Simulator) -> String {
    format!("{} run {scenario} --system {} --seed {seed} --sim {simulator}", Program::current(), shell_quote(system))
}

/// Returns the shell command that replays a recording.
pub fn replay_command(path: &Path) -> String {
    format!("{} replay {}", Program::current(), shell_quote(&path.display().to_string()))
}

/// Returns the shell command that shrinks a recording.
pub(crate) fn shrink_command(path: &Path) -> String {
    format!("{} shrink {}", Program::current(), shell_quote(&path.display().to_string()))
}

/// Quotes `word` for the shell, if necessary.
pub fn shell_quote(word: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:\\=@+,".contains(&byte);
    if !word.is_empty() && word.bytes().all(plain) {
        return word.to_string();
    }
    if cfg!(windows) { format!("\"{word}\"") } else { format!("'{}'", word.replace('\'', "'\\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_only_when_necessary() {
        assert_eq!(shell_quote("sims/a-b.toml"), "sims/a-b.toml");
        if !cfg!(windows) {
            assert_eq!(shell_quote("my file's"), "'my file'\\''s'");
            assert_eq!(shell_quote(""), "''");
        }
    }
}

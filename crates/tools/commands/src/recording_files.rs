//! Saves and loads recordings, identifies the build that made them, and formats the commands that reproduce them.

use super::exit_status::CliError;
use schism_report::atomic_file::write_atomic;
use schism_report::recording_file::{self, RecordedTrace};
use schism_report::{command_name, shell_quote};
use schism_run::CompletedRun;
use schism_scenario::recorded_inputs::hash_executable;
use schism_scenario::system_names::starts_programs;
use schism_sim::sim::SimulatorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The default directory for recordings.
pub const RECORDINGS_DIR: &str = "target/schism";
/// The directory of regression recordings. The directory is part of the source tree, so it is only written to with
/// `--save`, and never in CI.
const REGRESSIONS_DIR: &str = "sims/regressions";

/// Returns an ID for this executable: its version and a hash of its contents.
pub(crate) fn build_id() -> &'static str {
    static BUILD: OnceLock<String> = OnceLock::new();
    BUILD.get_or_init(|| {
        let hash = hash_executable().map_or(0, |hash| hash.0 as u64);
        format!("{}-{hash:016x}", env!("CARGO_PKG_VERSION"))
    })
}

/// Returns the path of a file in the default directory. The separator is `/` on every platform, so that a printed command
/// also works on other machines.
pub(crate) fn default_path(file_name: &str) -> PathBuf {
    format!("{RECORDINGS_DIR}/{file_name}").into()
}

/// Writes a recording and its trace to the default directory, and returns the recording's path.
pub(crate) fn save_to_default_dir(run: &CompletedRun) -> Result<PathBuf, CliError> {
    let path = default_path(&recording_file::recording_file_name(&run.to_recording(), ""));
    save_with_trace(run, &path)?;
    Ok(path)
}

/// Writes a recording to `path`, and its trace next to it. The user has not named the second file, so it is replaced
/// only if it is a trace.
pub(crate) fn save_with_trace(run: &CompletedRun, path: &Path) -> Result<(), CliError> {
    let trace_path = recording_file::trace_path(path);
    if recording_file::holds_other_data(&trace_path) {
        return Err(CliError::input(format!(
            "{} is not a trace of schism; move or remove it",
            trace_path.display()
        )));
    }

    recording_file::save_run(run, path)?;
    write_atomic(&trace_path, recording_file::encode_trace(&run.trace, build_id()))?;
    Ok(())
}

/// Writes a recording and its trace to the regressions directory, which the tests replay.
pub(crate) fn save_regression(run: &CompletedRun, label: &str) -> Result<PathBuf, CliError> {
    reject_in_ci("--save", "; use --out FILE")?;
    let path = Path::new(REGRESSIONS_DIR).join(recording_file::recording_file_name(&run.to_recording(), label));
    save_with_trace(run, &path)?;
    Ok(path)
}

/// Rejects `flag`, an option that writes to the source tree, if the `CI` environment variable is set. `hint` is
/// appended to the message of the resulting usage error.
pub(crate) fn reject_in_ci(flag: &str, hint: &str) -> Result<(), CliError> {
    match std::env::var_os("CI") {
        Some(_) => Err(CliError::Usage(format!(
            "{flag} writes to the source tree, which is not allowed when CI is set{hint}"
        ))),
        None => Ok(()),
    }
}

/// Loads the trace stored next to the recording `file`. Returns `None` if there is no trace, and an error if the trace
/// is invalid.
pub(crate) fn load_trace_for(file: &Path) -> Result<Option<RecordedTrace>, CliError> {
    let path = recording_file::trace_path(file);
    if !path.exists() {
        return Ok(None);
    }

    let help = "remove the file; it is only used to find the first differing event";
    recording_file::load_trace(&path)
        .map(Some)
        .map_err(|error| CliError::input(format!("{}: {error}; {help}", path.display())))
}

/// Returns a shell-quoted scenario argument for use on other machines. An absolute path is reduced to its file name.
pub fn portable_scenario_arg(scenario: &str) -> String {
    let path = Path::new(scenario);
    match path.file_name().and_then(|name| name.to_str()) {
        Some(name) if path.is_absolute() => shell_quote(name),
        _ => shell_quote(scenario),
    }
}

/// Returns the shell command that runs one seed. `scenario` must already be shell-quoted.
pub(crate) fn format_run_command(scenario: &str, system: &str, seed: u64, simulator: SimulatorKind) -> String {
    format!(
        "{} run {scenario} --system {} --seed {seed} --sim {simulator}",
        command_name(),
        shell_quote(system)
    )
}

/// Returns the shell command that replays a recording of `system`.
pub(crate) fn format_replay_command(path: &Path, system: &str) -> String {
    format!(
        "{} replay {}{}",
        command_name(),
        shell_quote(&path.display().to_string()),
        system_option(system)
    )
}

/// Returns the shell command that shrinks a recording of `system`.
pub(crate) fn format_shrink_command(path: &Path, system: &str) -> String {
    format!(
        "{} shrink {}{}",
        command_name(),
        shell_quote(&path.display().to_string()),
        system_option(system)
    )
}

/// Returns the option, with a leading space, that a recording needs if its system starts programs. It is empty otherwise.
pub(crate) fn system_option(system: &str) -> String {
    if starts_programs(system) {
        format!(" --system {}", shell_quote(system))
    } else {
        String::new()
    }
}

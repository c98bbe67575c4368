//! The output and files that `run` and `replay` produce for a single run.

use super::determinism::DeterminismCheck;
use super::exit::{CliError, CommandStatus};
use super::recordings;
use super::terminal::Terminal;
use super::write_errors::{UNWRITABLE_DIR_HINT, WriteErrors};
use crate::report::timeline;
use clap::Args;
use schism::report::html::render_html_report;
use schism::report::recording;
use schism::run::{CompletedRun, Verdict};
use std::path::PathBuf;

/// The output options for a single run.
#[derive(Args, Clone, Default, PartialEq)]
pub(crate) struct RunOutputArgs {
    /// Also print a timeline of the run.
    #[arg(long)]
    timeline: bool,
    /// Repeat the run after other seeds, on another thread and in a fresh process. If a digest differs, print the first
    /// differing event and exit with 70.
    #[arg(long)]
    check_determinism: bool,
    /// Write a recording of the run to this file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write a recording of the run to sims/regressions/.
    #[arg(long)]
    save: bool,
    /// Do not record a failing run in target/schism/.
    #[arg(long)]
    no_record: bool,
    /// Write the event trace to this file, in the format that replay reads.
    #[arg(long, value_name = "FILE")]
    trace_out: Option<PathBuf>,
    /// Write the run as a self-contained HTML report.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// The results of printing a run that affect the exit code.
pub(crate) struct OutputStatus {
    is_identical: bool,
    write_errors: WriteErrors,
}

impl OutputStatus {
    /// Returns the final exit status, given the status of the verdict.
    pub(crate) fn status(&self, verdict_status: CommandStatus) -> CommandStatus {
        if self.is_identical { self.write_errors.status(verdict_status) } else { CommandStatus::Harness }
    }
}

impl RunOutputArgs {
    /// Prints a run and writes the requested files. `determinism` holds the run's parameters, and `command` reproduces
    /// it. A failing run is recorded unless `is_recorded` is set.
    pub(crate) fn show(
        &self,
        run: &CompletedRun,
        determinism: &DeterminismCheck,
        (command, is_recorded): (&str, bool),
        terminal: &mut Terminal,
    ) -> Result<OutputStatus, CliError> {
        // A write error is reported in addition to the verdict, never instead of it.
        let mut write_errors = WriteErrors::default();
        if let Some(path) = &self.trace_out {
            let written = recording::save_trace(&run.trace, recordings::build_id(), path);
            write_errors.warn_on_error(written.map_err(CliError::from), "choose another file with --trace-out")?;
        }
        let is_identical = !self.check_determinism || determinism.check(run, terminal)?;
        if !terminal.json {
            terminal.report(&run.outcome)?;
        }
        if self.timeline && !terminal.json {
            terminal.print(&format!("\n{}", timeline::timeline(std::slice::from_ref(run), terminal.style)))?;
        }
        let mut is_recorded = is_recorded || self.no_record || run.outcome.verdict != Verdict::Violation;
        if let Some(path) = &self.out {
            let written = recording::save_run(run, path).map_err(CliError::from);
            if write_errors.warn_on_error(written, "choose another file with --out")?.is_some() {
                terminal.remark(&format!("recorded: {}", recordings::replay_command(path)))?;
                is_recorded = true;
            }
        }
        if self.save {
            let saved = recordings::save_regression(run, "");
            if let Some(path) = write_errors.warn_on_error(saved, "use --out FILE instead")? {
                terminal.remark(&format!("saved: {}", recordings::replay_command(&path)))?;
            }
        }
        // Fall back to the default directory if the requested file could not be written.
        if !is_recorded
            && let Some(path) = write_errors.warn_on_error(recordings::save_to_default_dir(run), UNWRITABLE_DIR_HINT)?
        {
            terminal.remark(&format!("reproduce: {}", recordings::replay_command(&path)))?;
            terminal.remark(&format!("minimize: {}", recordings::shrink_command(&path)))?;
        }
        if let Some(path) = &self.html {
            let page = render_html_report(std::slice::from_ref(run), None, command);
            write_errors.warn_on_error(
                recordings::write_html_report(&page, path, terminal),
                "choose another file with --html",
            )?;
        }
        // Print this last, so that the files exist when a script reads the line.
        if terminal.json {
            terminal.report(&run.outcome)?;
        }
        Ok(OutputStatus { is_identical, write_errors })
    }
}

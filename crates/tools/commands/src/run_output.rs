//! The output and files that `run` and `replay` produce for a single run.

use super::determinism_check::DeterminismCheck;
use super::exit_status::{CliError, CommandStatus};
use super::output_file_errors::{DeferredWriteErrors, UNWRITABLE_DIR_HINT};
use super::overwrite_guard::ensure_no_overwrite;
use super::recording_files;
use super::terminal::Terminal;
use crate::report::{FailureReport, RunReport, log_text, text_timeline};
use clap::Args;
use schism_checks::Verdict;
use schism_report::event_log::event_log;
use schism_report::html::render_html_report;
use schism_report::recording_file;
use schism_run::CompletedRun;
use schism_trace::HostId;
use std::path::{Path, PathBuf};

/// The output options for a single run.
#[derive(Args, Clone, Default, PartialEq)]
pub(crate) struct RunOutputArgs {
    /// In the replay of a violation, also print the other violations and the metrics.
    #[arg(long, short)]
    verbose: bool,
    /// Also print a timeline of the run.
    #[arg(long)]
    timeline: bool,
    /// First print a log in simulated time: faults, the output of programs, every attempt, and the violations.
    #[arg(long)]
    log: bool,
    /// Select one node, such as n2, for --log and for --at.
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Check determinism by repeating the run: after other seeds, on another thread, in a fresh process, and from its
    /// recording. If a digest differs, print the first differing event and exit with code 70.
    #[arg(long)]
    check_determinism: bool,
    /// Write a recording of the run to this file, and its trace next to it.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write a recording of the run to sims/regressions/.
    #[arg(long)]
    save: bool,
    /// Do not record a failing run in target/schism/.
    #[arg(long)]
    no_record: bool,
    /// Write the run as a self-contained HTML report.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// The way in which a run can be repeated.
pub(crate) struct Reproduction {
    /// The shell command that reproduces the run.
    pub command: String,
    /// Whether a recording of the run already exists.
    pub is_recorded: bool,
}

/// The results of writing a run's output that affect the exit code.
pub(crate) struct OutputStatus {
    is_deterministic: bool,
    write_errors: DeferredWriteErrors,
}

impl OutputStatus {
    /// Returns the final exit status, given the status that the verdict alone would produce.
    pub(crate) fn status(&self, verdict_status: CommandStatus) -> CommandStatus {
        if self.is_deterministic {
            self.write_errors.final_status(verdict_status)
        } else {
            CommandStatus::Harness
        }
    }
}

impl RunOutputArgs {
    /// Returns whether an HTML report is written.
    pub(crate) fn writes_html(&self) -> bool {
        self.html.is_some()
    }

    /// Returns an error if an output would overwrite one of `inputs` or another output.
    pub(crate) fn ensure_no_overwrite(&self, inputs: Vec<PathBuf>) -> Result<(), CliError> {
        let trace = self.recording_trace_path();
        ensure_no_overwrite(
            inputs,
            &[
                ("--out", &self.out),
                ("the trace of --out", &trace),
                ("--html", &self.html),
            ],
        )
    }

    /// Returns the path of the trace that accompanies `--out`, unless the recording is not a regular file.
    fn recording_trace_path(&self) -> Option<PathBuf> {
        let out = self.out.as_ref().filter(|out| out.is_file() || !out.exists())?;
        Some(recording_file::trace_path(out))
    }

    /// Returns the node that `--node` names.
    pub(crate) fn selected_node(&self, nodes: usize) -> Result<Option<HostId>, CliError> {
        let Some(name) = &self.node else { return Ok(None) };
        match (1..=nodes as u16).map(HostId).find(|node| node.to_string() == *name) {
            Some(node) => Ok(Some(node)),
            None => Err(CliError::Usage(format!(
                "unknown node `{name}`; expected n1 to n{nodes}"
            ))),
        }
    }

    /// Prints the log. If `node` is given, omits the entries of other hosts.
    fn print_log(run: &CompletedRun, node: Option<HostId>, terminal: &mut Terminal) {
        let mut entries = event_log(run);
        if let Some(node) = node {
            entries.retain(|entry| entry.host.is_none_or(|host| host == node));
        }

        let log: String = entries
            .iter()
            .map(|entry| log_text::format_entry(entry, terminal.style))
            .collect();
        terminal.print_note(&log);
    }

    /// Prints a run and writes the requested files.
    pub(crate) fn write_output(
        &self,
        run: &CompletedRun,
        determinism: &DeterminismCheck,
        reproduction: &Reproduction,
        terminal: &mut Terminal,
    ) -> Result<OutputStatus, CliError> {
        let node = self.selected_node(run.trace.nodes)?;
        let is_deterministic = if self.check_determinism {
            determinism.check(run, terminal)?
        } else {
            true
        };

        if self.log {
            Self::print_log(run, node, terminal);
        }
        if !terminal.json {
            self.print_text(run, reproduction, terminal);
        }

        // A write error is reported in addition to the verdict, never instead of it.
        let mut write_errors = DeferredWriteErrors::default();
        self.write_recordings(run, reproduction, &mut write_errors, terminal)?;
        if let Some(path) = &self.html {
            let page = render_html_report(std::slice::from_ref(run), None, &reproduction.command);
            write_errors.write_html(&page, path, terminal)?;
        }

        // Print the JSON outcome last, so that the files exist by the time a script reads it.
        if terminal.json {
            terminal.print_report(&RunReport(run));
        }
        Ok(OutputStatus {
            is_deterministic,
            write_errors,
        })
    }

    fn print_text(&self, run: &CompletedRun, reproduction: &Reproduction, terminal: &mut Terminal) {
        // A failure is replayed to see why it fails, and the metrics would push that off the screen.
        if reproduction.is_recorded && run.outcome.verdict == Verdict::Violation && !self.verbose {
            terminal.print_report(&FailureReport(run));
        } else {
            terminal.print_report(&RunReport(run));
        }

        if self.timeline {
            let timeline = text_timeline::render_timeline(std::slice::from_ref(run), terminal.style);
            terminal.print(&format!("\n{timeline}"));
        }
    }

    /// Writes the recordings for `--out` and `--save`. A violation that has no recording is saved in any case, unless
    /// `--no-record` is given.
    fn write_recordings(
        &self,
        run: &CompletedRun,
        reproduction: &Reproduction,
        write_errors: &mut DeferredWriteErrors,
        terminal: &mut Terminal,
    ) -> Result<(), CliError> {
        let system = &run.outcome.system;
        let replay_command = |path: &Path| recording_files::format_replay_command(path, system);
        let mut is_recorded = reproduction.is_recorded;

        if let Some(path) = &self.out {
            let written = match self.recording_trace_path() {
                Some(_) => recording_files::save_with_trace(run, path),
                None => recording_file::save_run(run, path).map_err(CliError::from),
            };
            let written = write_errors.warn_on_error(written, "choose another file with --out")?;
            if written.is_some() {
                terminal.print_note(&format!("recorded: {}", replay_command(path)));
                is_recorded = true;
            }
        }

        if self.save {
            let saved = recording_files::save_regression(run, "");
            if let Some(path) = write_errors.warn_on_error(saved, "use --out FILE instead")? {
                terminal.print_note(&format!("saved: {}", replay_command(&path)));
            }
        }

        // This is also the fallback if the file of `--out` could not be written.
        if run.outcome.verdict == Verdict::Violation && !is_recorded && !self.no_record {
            let saved = recording_files::save_to_default_dir(run);
            if let Some(path) = write_errors.warn_on_error(saved, UNWRITABLE_DIR_HINT)? {
                let shrink_command = recording_files::format_shrink_command(&path, system);
                terminal.print_note(&format!("reproduce: {}", replay_command(&path)));
                terminal.print_note(&format!("minimize: {shrink_command}"));
            }
        }
        Ok(())
    }
}

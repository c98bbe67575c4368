//! What `run` and `replay` show and write of a single run.

use super::determinism::Again;
use super::exit::{Exit, Failure};
use super::recordings;
use super::terminal::Terminal;
use super::unwritten::{ELSEWHERE, Unwritten};
use crate::report::timeline;
use clap::Args;
use schism::report::page::page;
use schism::report::recording;
use schism::run::{Run, Verdict};
use std::path::PathBuf;

/// What to show and write.
#[derive(Args, Clone, Default, PartialEq)]
pub(crate) struct Show {
    /// Show the run as a picture as well.
    #[arg(long)]
    timeline: bool,
    /// Run it again after other seeds, on another thread and in a fresh process; exit 70 unless every
    /// digest is the same, and name the first event that differs.
    #[arg(long)]
    check_determinism: bool,
    /// Write the run in explicit form to this file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write the run in explicit form into sims/regressions/.
    #[arg(long)]
    save: bool,
    /// Do not write a failing run to target/schism/.
    #[arg(long)]
    no_record: bool,
    /// Write the events to this file, in the form that replay reads.
    #[arg(long, value_name = "FILE")]
    trace_out: Option<PathBuf>,
    /// Write the run as a page to look into: one HTML file that needs no server.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// What the exit code depends on besides the verdict.
pub(crate) struct Shown {
    is_identical: bool,
    unwritten: Unwritten,
}

impl Shown {
    /// The exit code, given that of what was found.
    pub(crate) fn exit(&self, found: Exit) -> Exit {
        if self.is_identical { self.unwritten.exit(found) } else { Exit::Harness }
    }
}

impl Show {
    /// Prints a run and writes what was asked for. `again` says how it was made, `command` makes it again, and a failing run is
    /// recorded unless `is_recorded` already.
    pub(crate) fn show(
        &self,
        run: &Run,
        again: &Again,
        (command, is_recorded): (&str, bool),
        terminal: &mut Terminal,
    ) -> Result<Shown, Failure> {
        // A file that cannot be written is reported, and never in place of the verdict.
        let mut unwritten = Unwritten::default();
        if let Some(path) = &self.trace_out {
            let written = recording::save_trace(&run.trace, recordings::build(), path);
            unwritten.attempt(written.map_err(Failure::from), "name another file with --trace-out")?;
        }
        let is_identical = !self.check_determinism || again.check(run, terminal)?;
        if !terminal.json {
            terminal.report(&run.outcome)?;
        }
        if self.timeline && !terminal.json {
            terminal.print(&format!("\n{}", timeline::timeline(std::slice::from_ref(run), terminal.style)))?;
        }
        let mut is_recorded = is_recorded || self.no_record || run.outcome.verdict != Verdict::Violation;
        if let Some(path) = &self.out {
            let written = recording::save(run, path).map_err(Failure::from);
            if unwritten.attempt(written, "name another file with --out")?.is_some() {
                terminal.remark(&format!("recorded: {}", recordings::replay_command(path)))?;
                is_recorded = true;
            }
        }
        if self.save {
            let saved = recordings::save_regression(run, "");
            if let Some(path) = unwritten.attempt(saved, "name a file with --out instead")? {
                terminal.remark(&format!("saved: {}", recordings::replay_command(&path)))?;
            }
        }
        // If the named file cannot be written, the default one is better than none.
        if !is_recorded && let Some(path) = unwritten.attempt(recordings::keep(run), ELSEWHERE)? {
            terminal.remark(&format!("again: {}", recordings::replay_command(&path)))?;
            terminal.remark(&format!("smaller: {}", recordings::shrink_command(&path)))?;
        }
        if let Some(path) = &self.html {
            let page = page(std::slice::from_ref(run), None, command);
            unwritten.attempt(recordings::write_page(&page, path, terminal), "name another file with --html")?;
        }
        // Last, so that a script which reads this line can open the files.
        if terminal.json {
            terminal.report(&run.outcome)?;
        }
        Ok(Shown { is_identical, unwritten })
    }
}

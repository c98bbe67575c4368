//! `schism sweep merge`: summarizes the logs of an interrupted or sharded sweep.

use super::ci_reports::CiReportArgs;
use super::exit_status::{CliError, CommandStatus};
use super::help::example;
use super::output_file_errors::DeferredWriteErrors;
use super::seed_results::SeedResults;
use super::terminal::Terminal;
use super::warn::warn;
use crate::report::{Report, RunReport};
use crate::sweep_results::ExpectedVerdict;
use crate::sweep_results::log::{ParsedLog, SeedEntry};
use crate::sweep_results::merge::LogMerger;
use clap::{Args, Subcommand};
use schism_report::atomic_file::write_atomic;
use schism_report::json_lines;
use schism_scenario::text_input::utf8_stream;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The subcommands of `schism sweep`.
#[derive(Subcommand)]
pub(crate) enum SweepSubcommand {
    Merge(MergeArgs),
}

/// Merge the logs of a sharded or interrupted sweep, summarize them, and report missing seeds. Files may be given in
/// any order, and duplicate entries are ignored.
#[derive(Args)]
#[command(after_help = example("sweep merge a.jsonl b.jsonl --out all.jsonl"))]
pub(crate) struct MergeArgs {
    /// Logs of one sweep, written by `schism sweep --out` or by this command.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Write the merged log to this file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Verdict expected of every seed; determines the exit code.
    #[arg(long, value_enum, default_value_t = ExpectedVerdict::Pass)]
    expect: ExpectedVerdict,
    #[command(flatten)]
    reports: CiReportArgs,
}

impl MergeArgs {
    /// Merges the logs and prints their summary.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        self.reports.ensure_no_overwrite(&self.files, &self.out)?;
        self.merge(terminal)
            .inspect_err(|error| self.reports.write_error(error))
    }

    fn merge(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let mut merge = LogMerger::default();
        let mut unreadable_lines = 0;
        for path in &self.files {
            unreadable_lines += read_log(path, &mut merge)?;
        }
        merge.log.headers = merge.headers();

        // In an unbounded sweep, an unreadable line may be the only evidence that a seed is missing.
        let missing_seeds = count_missing_seeds(&merge).max(unreadable_lines);
        let status = self.report(&merge.log, missing_seeds, terminal)?;
        for (shard, seeds) in merge.missing_shards() {
            warn(&format!("missing: shard {shard}, seeds {seeds:?}"));
        }

        if let Some(path) = &self.out {
            write_atomic(path, format_merged_log(&merge))?;
        }
        Ok(status)
    }

    /// Prints the seeds with unexpected results, then the summary.
    fn report(&self, log: &ParsedLog, missing_seeds: u64, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let Some(header) = log.headers.first() else {
            return Err(CliError::input("no log"));
        };
        let mut results = SeedResults::new(header, self.expect, log);
        results.failures.sort_by_key(|failure| failure.report.seed);

        // Both lists are sorted by seed. In JSON, every outcome is printed, followed by the failures of its seed.
        let mut failures = results.failures.iter().peekable();
        for (seed, entry) in &log.entries {
            if terminal.json
                && let SeedEntry::Outcome(outcome) = entry
            {
                terminal.line(&json_lines::to_json_line(RunReport::KIND, &**outcome));
            }
            while let Some(failure) = failures.next_if(|failure| failure.report.seed == *seed) {
                terminal.print_report(failure);
            }
        }

        let unknown_wall_time = Duration::ZERO;
        results.summary.finish(unknown_wall_time, missing_seeds);
        let mut write_errors = DeferredWriteErrors::default();
        terminal.print_report(&results.summary);
        self.reports.write(&results, &mut write_errors, terminal)?;
        Ok(write_errors.final_status(results.summary.status()))
    }
}

fn format_merged_log(merge: &LogMerger) -> String {
    let mut text = String::new();
    let mut add_line = |line: &str| {
        text.push_str(line);
        text.push('\n');
    };

    for header in &merge.log.headers {
        add_line(&json_lines::to_json_line("log", header));
    }
    let has_inputs = merge.log.inputs.all_files().next().is_some();
    if has_inputs {
        add_line(&json_lines::to_json_line("inputs", &merge.log.inputs));
    }
    for line in merge.lines() {
        add_line(line);
    }
    text
}

/// Counts the seeds that are missing from the merged logs, and those of the shards that have no log.
fn count_missing_seeds(merge: &LogMerger) -> u64 {
    let missing_shards = merge.missing_shards();
    // In an unbounded sweep, the number of seeds in a missing shard is unknown, so the shard counts as one seed.
    let is_unbounded = merge.log.headers.iter().all(|header| header.is_unbounded);
    let seeds_in_missing_shards = if is_unbounded {
        missing_shards.len() as u64
    } else {
        missing_shards
            .iter()
            .map(|(_, seeds)| seeds.end - seeds.start)
            .fold(0, u64::saturating_add)
    };
    merge.log.missing_seed_count().saturating_add(seeds_in_missing_shards)
}

/// Reads one log into `merge` and warns about damaged lines. Returns the number of unreadable lines.
fn read_log(path: &Path, merge: &mut LogMerger) -> Result<u64, CliError> {
    let name = path.display();
    let invalid = |error: &dyn std::fmt::Display| CliError::input(format!("{name}: {error}"));
    let file = File::open(path).map_err(|error| invalid(&error))?;
    merge
        .read(BufReader::new(utf8_stream(file)))
        .map_err(|error| invalid(&error))?;

    // Reset both records of damage, so that they describe one file at a time.
    let is_truncated = std::mem::take(&mut merge.log.is_truncated);
    if is_truncated {
        warn(&format!(
            "{name}: ignoring the truncated last line; the sweep may have been killed while writing"
        ));
    }

    let unreadable_lines = std::mem::take(&mut merge.log.unparsable_lines);
    if unreadable_lines > 0 {
        warn(&format!(
            "{name}: ignoring {unreadable_lines} unreadable line(s); the disk may have been full"
        ));
    }
    Ok(unreadable_lines)
}

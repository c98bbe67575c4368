//! `schism bugs`: lists the injected bugs and measures their detection.

use crate::bug_detection::seeds_to_detection::{DetectionConfig, measure_detection};
use crate::bug_detection::{BugResult, ControlResults, DETECTION_SCENARIO, DetectionReport, report_format};
use clap::Args;
use schism::check::CheckName;
use schism::rng::seed_range::SeedRange;
use schism::run::{RunOptions, Verdict, run};
use schism::scenario::{self, Scenario};
use schism::shrink::{InProcessOracle, ScenarioSize, ShrinkLimits, shrink};
use schism_commands::report::{Report, TextBuilder};
use schism_commands::{CliError, CommandStatus, JobsArg, MAX_SECONDS, Terminal, unknown_name_message};
use schism_core::report::atomic_file::write_atomic;
use schism_core::sweep::{SeedResult, SweepConfig, sweep};
use schism_engines::systems::injected_bugs::{Bug, BugInfo};
use schism_kv::RAFT;
use schism_viewer::command_name;
use serde::{Serialize, Serializer};
use serde_json::json;
use std::path::Path;
use std::time::Duration;

/// The file updated by `--write`, relative to the repository root.
const REPORT_PATH: &str = "docs/results/injected-bugs.md";
/// The budget for shrinking one failure, in simulated seconds.
const SHRINK_BUDGET_S: u64 = 3000;

/// Arguments of `schism bugs`.
#[derive(Args)]
pub struct BugsArgs {
    /// Comma-separated list of bugs [default: the bugs that were used to tune the nemesis and checks].
    #[arg(value_name = "NAME", value_parser = parse_bug, value_delimiter = ',')]
    names: Vec<Bug>,
    /// Select only the bugs on which the nemesis and checks were not tuned.
    #[arg(long, conflicts_with = "names")]
    held_out: bool,
    /// Measure the seeds needed to detect each bug, instead of listing the bugs.
    #[arg(long)]
    measure: bool,
    /// Number of starting seeds to try for each bug.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    starts: u64,
    /// Maximum number of seeds to run from each starting seed.
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u64).range(1..))]
    budget: u64,
    /// Number of seeds to run without an injected bug, to check for false alarms.
    #[arg(long, default_value_t = 300)]
    clean: u64,
    #[command(flatten)]
    jobs: JobsArg,
    /// Wall-clock limit per seed, in seconds.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS))]
    seed_timeout: u64,
    /// Update docs/results/injected-bugs.md in the current checkout.
    #[arg(long, conflicts_with_all = ["names", "held_out"], requires = "measure")]
    write: bool,
}

impl BugsArgs {
    /// Lists the bugs or, with `--measure`, measures their detection and prints the report.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let bugs: Vec<Bug> = match (self.names.is_empty(), self.held_out) {
            (false, _) => self.names.clone(),
            (_, true) => Bug::HELD_OUT.to_vec(),
            (true, false) if self.measure => Bug::tuning_set().collect(),
            (true, false) => Bug::ALL.to_vec(),
        };
        if !self.measure {
            return list_bugs(&bugs, terminal);
        }
        if self.write && !Path::new(REPORT_PATH).is_file() {
            return Err(CliError::Usage(format!(
                "cannot find {REPORT_PATH}; use --write only from the repository root"
            )));
        }
        let scenario = scenario::load(DETECTION_SCENARIO).map_err(CliError::from)?.prefer_fast();
        let pool = SweepConfig { jobs: self.jobs.count(), seed_timeout: Duration::from_secs(self.seed_timeout) };
        let config = DetectionConfig { trials: self.starts, max_seeds: self.budget, pool };
        if !terminal.json {
            terminal.line(&report_format::format_header())?;
        }
        let mut entries = Vec::new();
        for bug in bugs {
            let bar = terminal.progress_bar(self.budget.saturating_mul(self.starts), bug.name());
            let stats = measure_detection(&scenario, bug, &config, &RunOptions::default(), || bar.inc(1));
            bar.finish_and_clear();
            let first = stats.first_seed.zip(stats.primary_check);
            let shrunk = first.and_then(|(seed, check)| shrink_failure(&scenario, bug, seed, check, pool.jobs));
            let entry = BugResult { bug, detection: stats, shrunk };
            terminal.print_report(&entry)?;
            entries.push(entry);
            if terminal.has_write_error() {
                // The output can no longer be written. Stop and report the partial table as inconclusive.
                return Ok(CommandStatus::Inconclusive);
            }
        }
        let control = self.run_control(&scenario, &pool, terminal);
        let report = DetectionReport { entries, control, budget: self.budget };
        terminal.print_report(&report)?;
        if self.write {
            let BugsArgs { starts, budget, clean: control, .. } = self;
            let command =
                format!("cargo run -- bugs --measure --starts {starts} --budget {budget} --clean {control} --write");
            write_atomic(Path::new(REPORT_PATH), report_format::format_markdown(&report, &command))?;
        }
        Ok(match (report.control.false_alarms, report.detected_count() == report.entries.len()) {
            (1.., _) => CommandStatus::Violation,
            (0, false) => CommandStatus::Inconclusive,
            (0, true) => CommandStatus::Expected,
        })
    }

    fn run_control(&self, scenario: &Scenario, pool: &SweepConfig, terminal: &Terminal) -> ControlResults {
        let mut results = ControlResults::default();
        let bar = terminal.progress_bar(self.clean, "raft without a bug");
        let scenario = scenario.clone();
        let job = move |seed| run(&scenario, RAFT, seed, &RunOptions::default()).map(|run| run.outcome.verdict);
        if self.clean > 0 {
            sweep(SeedRange::with_count(self.clean), pool, job, |_, result| {
                bar.inc(1);
                results.seeds += 1;
                match result {
                    SeedResult::Completed(Ok(Verdict::Pass)) => {}
                    SeedResult::Completed(Ok(Verdict::Inconclusive)) => results.inconclusive += 1,
                    SeedResult::Completed(Ok(Verdict::Violation) | Err(_))
                    | SeedResult::Panicked(_)
                    | SeedResult::Hung => {
                        results.false_alarms += 1;
                    }
                }
            });
        }
        bar.finish_and_clear();
        results
    }
}

/// Shrinks a failing seed and returns its size before and after.
fn shrink_failure(
    scenario: &Scenario,
    bug: Bug,
    seed: u64,
    check: CheckName,
    jobs: usize,
) -> Option<(ScenarioSize, ScenarioSize)> {
    let system = bug.system();
    let recorded = run(scenario, system, seed, &RunOptions::default()).ok()?.to_recording();
    let oracle = InProcessOracle { system, options: RunOptions::default() };
    let limits = ShrinkLimits { jobs, simulated_ms: SHRINK_BUDGET_S * 1000 };
    let shrunk = shrink(&recorded, check.name(), &oracle, &limits).ok()?;
    Some((shrunk.before, shrunk.after))
}

impl Serialize for BugResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (info, stats, after) = (self.bug.info(), &self.detection, self.shrunk.map(|(_, after)| after));
        let line = json!({
            "name": info.name, "system": info.base.system().name(), "layer": info.layer.name(),
            "found": stats.is_detected(), "seeds_to_detection": stats.median_seeds(), "starts": stats.trials.len(),
            "detections": stats.detection_count(),
            "seeds": stats.total_seeds, "first_seed": stats.first_seed,
            "check": stats.primary_check, "checks": Vec::from_iter(stats.checks.keys()),
            "faults_needed": after.map(|size| size.faults), "message_faults_needed": after.map(|size| size.message_faults),
            "panics": stats.panics, "hangs": stats.hangs, "baseline_failures": stats.baseline_failures,
        });
        line.serialize(serializer)
    }
}

impl Report for BugResult {
    const KIND: &str = "bug";

    fn write_text(&self, text: &mut TextBuilder) {
        text.line(report_format::format_row(self));
    }
}

impl Serialize for DetectionReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ControlResults { seeds, false_alarms, inconclusive } = self.control;
        let line = json!({
            "bugs": self.entries.len(), "found": self.detected_count(), "found_in_half": self.detected_in_half_count(),
            "budget": self.budget, "median_faults": self.median_faults(),
            "clean_seeds": seeds, "false_alarms": false_alarms, "inconclusive": inconclusive,
        });
        line.serialize(serializer)
    }
}

impl Report for DetectionReport {
    const KIND: &str = "bugs";

    fn write_text(&self, text: &mut TextBuilder) {
        text.paragraph(None, report_format::format_summary(self));
    }
}

/// An injected bug, as listed by `schism bugs`.
#[derive(Serialize)]
struct BugListEntry {
    name: &'static str,
    system: &'static str,
    layer: &'static str,
    behaviour: &'static str,
    seen_in: &'static str,
    url: &'static str,
    #[serde(skip)]
    column: usize,
}

impl Report for BugListEntry {
    const KIND: &str = "bug_info";

    fn write_text(&self, text: &mut TextBuilder) {
        text.row(self.column, self.name, format!("{} Seen in {}.", self.behaviour, self.seen_in));
    }
}

fn list_bugs(bugs: &[Bug], terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
    let column = bugs.iter().map(|bug| bug.name().len()).max().unwrap_or(0) + 2;
    for bug in bugs {
        let BugInfo { name, base, layer, description, reference: (seen_in, url), .. } = bug.info();
        let (system, layer) = (base.system().name(), layer.name());
        terminal.print_report(&BugListEntry { name, system, layer, behaviour: description, seen_in, url, column })?;
    }
    if !terminal.json {
        let program = command_name();
        terminal.line(&format!(
            "\nTo search for one bug:\n  {program} sweep every-fault --system NAME\nTo measure the detection of \
             all bugs:\n  {program} bugs --measure"
        ))?;
    }
    Ok(CommandStatus::Expected)
}

fn parse_bug(text: &str) -> Result<Bug, String> {
    Bug::from_name(text)
        .ok_or_else(|| unknown_name_message("bug", text, Bug::ALL.iter().map(|bug| bug.name()).collect()))
}

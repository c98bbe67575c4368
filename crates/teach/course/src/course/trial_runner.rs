//! Runs a program under the seeds of a trial, and replaces seeds whose runs are inconclusive.

#![allow(clippy::disallowed_methods, reason = "the grader supervises its runs in real time")]

use super::SEED_BITS;
use super::diagnosis::{Diagnosis, FailureReason};
use super::limits::Limits;
use super::varied_settings::VariedSettings;
use schism_checks::history::History;
use schism_checks::raft::check_reported;
use schism_node_protocol::program_system::instantiate_with_journal;
use schism_node_protocol::{EventJournal, NodeService};
use schism_report::html::render_html_report;
use schism_run::{
    CompletedRun, ErrorClass, RunError, RunHooks, RunOptions, System, execute_target_with_hooks, generate,
};
use schism_scenario::{RunSpec, Scenario};
use schism_search::tally::{Assessment, SearchKind, SeedTally, TallyRule};
use schism_search::{CaseSource, Search, SearchControl};
use schism_sim::sim::SimProgress;
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// The maximum size of an HTML report, in bytes. The program controls the size through its messages.
const MAX_REPORT_BYTES: usize = 64 << 20;

/// A run that did not pass.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FailedRun {
    /// The seed of the run.
    pub seed: u64,
    /// The explanation of the failure.
    pub diagnosis: Diagnosis,
    /// The HTML report of the run, if there is one.
    pub html: Option<String>,
}

/// The result of one seed set of a trial. Seeds run in order until the first failure.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SeedSetResult {
    /// The number of the set's seeds that were run, excluding replacements.
    pub run: usize,
    /// The number of replacements that were drawn for inconclusive seeds.
    pub redrawn: u64,
    /// The last run, if it did not pass.
    pub failed: Option<FailedRun>,
}

/// The diagnosis of a seed that did not pass.
pub(crate) struct DiagnosedRun {
    pub diagnosis: Diagnosis,
    /// The run, unless it timed out.
    pub run: Option<CompletedRun>,
}

/// A runner of one program in one scenario.
pub(crate) struct TrialRunner<'a> {
    /// The trial's scenario.
    pub scenario: Scenario,
    /// The program.
    pub system: System,
    /// The service that it implements.
    pub service: NodeService,
    /// The settings that differ between seeds.
    pub vary: VariedSettings,
    /// The trial's limits.
    pub limits: Limits,
    /// The wall-clock time that one run may take.
    pub timeout: Duration,
    /// The number of concurrent runs, which does not affect any result.
    pub jobs: usize,
    /// The command that reports show, up to the seed. If `None`, no reports are rendered.
    pub debug_command: Option<String>,
    /// The function to call after each run.
    pub on_run: &'a (dyn Fn() + Sync),
}

impl CaseSource for TrialRunner<'_> {
    /// `None` for a run that has passed.
    type Run = Option<DiagnosedRun>;

    fn run(&self, seed: u64, is_needed: &(dyn Fn() -> bool + Sync)) -> Result<Option<DiagnosedRun>, RunError> {
        self.diagnose(seed, is_needed)
    }

    fn assess<'a>(&self, run: &'a Option<DiagnosedRun>) -> Assessment<'a> {
        let Some(DiagnosedRun { diagnosis, .. }) = run else {
            return Assessment::Passed;
        };
        match diagnosis.reason {
            FailureReason::Inconclusive(cause) => Assessment::Inconclusive(cause, diagnosis.message.clone()),
            _ => Assessment::Failed(diagnosis.message.clone()),
        }
    }
}

impl TrialRunner<'_> {
    /// Runs the seeds, starting them in order. Stops at the first failure, because the seed set can then no longer earn
    /// points.
    ///
    /// # Errors
    /// Returns an error if the scenario cannot be run.
    pub(crate) fn run_seeds(&self, seeds: &[u64]) -> Result<SeedSetResult, RunError> {
        let mut tally = SeedTally::new(TallyRule::new(SearchKind::Trial {
            seeds: seeds.len() as u64,
            seed_bits: SEED_BITS,
        }));

        let mut failed = Ok(None);
        let mut replacements = 0;
        Search::new(self, self.jobs).run(seeds.iter().copied(), &mut tally, |_, case| match case.result {
            Ok(None) => {
                replacements = 0;
                SearchControl::Continue
            }
            Ok(Some(_)) if case.report.replaced_by.is_some() => {
                replacements += 1;
                SearchControl::Continue
            }
            Ok(Some(diagnosed)) => {
                failed = Ok(Some(self.failed_run(case.report.seed, diagnosed, replacements)));
                SearchControl::Stop
            }
            Err(error) => {
                failed = Err(error);
                SearchControl::Stop
            }
        });

        let failed = failed?;
        assert!(failed.is_some() || tally.has_enough_conclusive());
        Ok(SeedSetResult {
            run: tally.requested_seeds() as usize,
            redrawn: tally.replaced,
            failed,
        })
    }

    /// Describes the failure of a seed that comes after so many `replacements`. Only one that concerns the algorithm can
    /// have a report.
    fn failed_run(&self, seed: u64, diagnosed: DiagnosedRun, replacements: u64) -> FailedRun {
        let DiagnosedRun { mut diagnosis, run } = diagnosed;
        if replacements > 0 && matches!(diagnosis.reason, FailureReason::Inconclusive(_)) {
            diagnosis.message += &format!("; the {replacements} seeds tried before this one were inconclusive too");
        }

        let html = match run {
            Some(run) if diagnosis.reason.concerns_algorithm() => self.render_report(&run),
            _ => None,
        };
        FailedRun { seed, diagnosis, html }
    }

    /// Runs one seed. Returns `None` if it passes.
    pub(super) fn diagnose(&self, seed: u64, is_needed: &dyn Fn() -> bool) -> Result<Option<DiagnosedRun>, RunError> {
        let mut spec = generate(self.scenario.clone(), self.system, seed)?;
        self.vary.apply(&mut spec);

        match self.execute(&spec, is_needed) {
            Ok((run, diagnosis)) => Ok(diagnosis.map(|diagnosis| DiagnosedRun {
                diagnosis,
                run: Some(run),
            })),
            Err(error) => match Diagnosis::from_timeout(&error) {
                Some(diagnosis) => Ok(Some(DiagnosedRun { diagnosis, run: None })),
                None => Err(error),
            },
        }
    }

    /// Runs `spec` until it ends, breaks a Raft rule, exceeds a limit or is no longer needed. Returns the run, with a
    /// diagnosis unless it has passed.
    pub(super) fn execute(
        &self,
        spec: &RunSpec,
        is_needed: &dyn Fn() -> bool,
    ) -> Result<(CompletedRun, Option<Diagnosis>), RunError> {
        let started = Instant::now();
        let should_continue = || started.elapsed() < self.timeout && is_needed();

        let limits = self.limits.clone();
        let is_store = self.service == NodeService::LinKv;
        let report_options = spec.report_options();
        let has_failed = move |progress: &SimProgress<'_>, history: &History, _| {
            let trace = &progress.trace();
            let bytes = progress.sim_state.network().bytes_between_nodes();
            if limits.find_excess(trace, bytes).is_some() {
                return true;
            }

            let store_history = is_store.then_some(history);
            let raft_violation = check_reported(trace, store_history, report_options);
            raft_violation.is_some()
        };

        let options = RunOptions::default().with_message_descriptions(self.debug_command.is_some());
        let hooks = RunHooks {
            should_continue: Some(&should_continue),
            end_condition: Some(Box::new(has_failed)),
            ..RunHooks::default()
        };
        let journal = EventJournal::default();
        let target = instantiate_with_journal(self.system, &spec.settings, &journal);
        let result = execute_target_with_hooks(spec, &target, &options, hooks);
        (self.on_run)();

        let run = result.map_err(|error| match error.class {
            // The simulator has one class for a program that hangs and a machine that cannot start a process.
            ErrorClass::UnusableSystem if !journal.has_timeout() => {
                RunError::new(ErrorClass::MissingRequirement, error.message)
            }
            _ => error,
        })?;
        let diagnosis = Diagnosis::from_run(&run, &journal, &self.limits);
        Ok((run, diagnosis))
    }

    /// Renders the HTML report of `run`, unless none is wanted or it is too large.
    pub(super) fn render_report(&self, run: &CompletedRun) -> Option<String> {
        let command = format!("{} {}", self.debug_command.as_ref()?, run.outcome.seed);
        let html = render_html_report(std::slice::from_ref(run), None, &command);
        (html.len() <= MAX_REPORT_BYTES).then_some(html)
    }
}

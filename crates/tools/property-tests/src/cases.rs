//! The cases of a property test, and their results.

use crate::failure::{FailingCase, Failure, check_determinism};
use crate::scenario_builder::Schedule;
use crate::tested_system::TestedSystem;
use schism_checks::Verdict;
use schism_run::{RunError, RunOutcome};
use schism_search::CaseSource;
use schism_search::runner::RunSummary;
use schism_search::tally::{Assessment, SearchKind, SeedClass, SeedReport, SeedTally, TallyRule};

/// The runs of a system under a list of schedules. The seed of a case is its index.
pub(crate) struct ScheduleCases<'a> {
    pub system: &'a dyn TestedSystem,
    pub schedules: &'a [Schedule],
    /// The property.
    pub holds: &'a (dyn Fn(&RunOutcome) -> bool + Sync),
}

impl CaseSource for ScheduleCases<'_> {
    type Run = RunSummary;

    fn run(&self, index: u64, _is_needed: &(dyn Fn() -> bool + Sync)) -> Result<RunSummary, RunError> {
        run_case(self.system, &self.schedules[index as usize], index)
    }

    fn assess<'a>(&self, run: &'a RunSummary) -> Assessment<'a> {
        Assessment::from_expectation(&run.outcome, (self.holds)(&run.outcome))
    }
}

/// Runs the case with this `index` in its test. The first is also checked for determinism.
pub(crate) fn run_case(system: &dyn TestedSystem, schedule: &Schedule, index: u64) -> Result<RunSummary, RunError> {
    let run = system.run(schedule)?;
    if index == 0 {
        check_determinism(system, schedule)?;
    }
    Ok(run)
}

/// The results of the cases up to the first that fails.
pub(crate) struct CaseResults {
    pub tally: SeedTally,
    /// The first case that has failed or has no verdict.
    pub failing: Option<FailingCase>,
    last_inconclusive: Option<SeedReport>,
}

impl AsMut<SeedTally> for CaseResults {
    fn as_mut(&mut self) -> &mut SeedTally {
        &mut self.tally
    }
}

impl CaseResults {
    pub(crate) fn new(kind: SearchKind) -> CaseResults {
        let rule = TallyRule {
            aborts_are_violations: true,
            ..TallyRule::new(kind)
        };
        CaseResults {
            tally: SeedTally::new(rule),
            failing: None,
            last_inconclusive: None,
        }
    }

    /// Adds a case for which the tally has returned `report`.
    pub(crate) fn add(&mut self, schedule: &Schedule, report: SeedReport, result: &Result<RunSummary, RunError>) {
        assert!(self.failing.is_none(), "no case counts after a failure");
        match report.class {
            SeedClass::Expected => {}
            SeedClass::Inconclusive => self.last_inconclusive = Some(report),
            _ => {
                self.failing = Some(FailingCase {
                    number: self.tally.seeds,
                    schedule: schedule.clone(),
                    result: match result {
                        Ok(run) => Ok(run.outcome.to_recorded_verdict()),
                        Err(error) => Err(error.clone()),
                    },
                });
            }
        }
    }

    /// Checks that cases without a failure amount to a pass.
    pub(crate) fn check_conclusive(&self) -> Result<(), Failure> {
        if self.tally.verdict() == Verdict::Pass {
            return Ok(());
        }

        Err(Failure::Inconclusive {
            tried: self.tally.seeds,
            conclusive: self.tally.conclusive(),
            example: self.last_inconclusive.clone().map(Box::new),
        })
    }
}

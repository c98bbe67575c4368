//! Shrinking: the same violation from fewer faults, operations and hosts.

pub use schism_scenario::shrink::*;

use crate::run::{Options, Run, System, Verdict, run};
use crate::scenario::Scenario;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs candidates in this process; a panic is caught and counts as the failure `panic`.
#[derive(Debug, Clone, Copy)]
pub struct RunOracle {
    /// The system to run.
    pub system: System,
    /// What the checks may cost.
    pub options: Options,
}

impl Oracle for RunOracle {
    fn run(&self, candidate: &Scenario) -> Trial {
        let seed = candidate.explicit.as_ref().map_or(0, |explicit| explicit.seed);
        attempt(candidate, || run(candidate, self.system, seed, &self.options), Trial::from)
    }
}

/// What comes of running a candidate, which may panic or be refused; `done` tells what a finished run shows.
fn attempt<R, E: Display>(
    candidate: &Scenario,
    run: impl FnOnce() -> Result<R, E>,
    done: impl FnOnce(R) -> Trial,
) -> Trial {
    // A run leaves no state that a later one could see, so a panic cannot break later runs.
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(Ok(run)) => done(run),
        Ok(Err(error)) => Trial { verdict: format!("is refused: {error}"), ..Trial::default() },
        Err(_) => Trial {
            failed: vec![Failed::named(PANIC, "")],
            verdict: "panics".into(),
            simulated_ms: candidate.timing.duration_ms,
            ..Trial::default()
        },
    }
}

impl From<Run> for Trial {
    fn from(run: Run) -> Trial {
        let (recording, outcome) = (run.recording(), run.outcome);
        let failed = Failed::all(&outcome.violations);
        let verdict = match outcome.verdict {
            Verdict::Pass => "passes".to_owned(),
            Verdict::Violation => names(&failed),
            Verdict::Inconclusive => format!("inconclusive: {}", outcome.inconclusive.join("; ")),
        };
        let certificates = || outcome.violations.iter().map(|violation| &violation.certificate);
        Trial {
            verdict,
            at_ns: certificates().filter_map(|certificate| certificate.at_ns).min(),
            simulated_ms: (outcome.simulated_s * 1000.0) as u64,
            explicit: Some(recording),
            failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::load;

    #[test]
    fn a_run_that_is_refused_shows_nothing_and_one_that_panics_a_failure_that_costs_its_time() {
        let chaos = load("chaos").unwrap();
        let refused = attempt(&chaos, || Err("no such node"), |trial| trial);
        assert_eq!(refused, Trial { verdict: "is refused: no such node".into(), ..Trial::default() });
        let panicked = attempt::<_, String>(&chaos, || panic!("as it should"), |trial| trial);
        assert_eq!((names(&panicked.failed), &*panicked.verdict), (PANIC.to_owned(), "panics"));
        assert_eq!(panicked.simulated_ms, chaos.timing.duration_ms);
    }
}

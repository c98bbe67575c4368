//! Trying a program with the seeds of a trial.

use schism::check::CheckName;
use schism::run::{Options, ReasonKind, Run, RunError, System, Verdict, run_while};
use schism::scenario::Scenario;
use schism::sim::SimulationError;
use serde::{Deserialize, Serialize};

/// Why a run did not pass. All but the last two are functions of program and seed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reason {
    /// A check failed.
    Check(CheckName),
    /// Nothing failed, but too little happened: not enough was acknowledged, or by one leader only.
    Inconclusive,
    /// A node answered the same events otherwise when it was asked again.
    Unrepeatable,
    /// A process did not answer an event in the time that it is given.
    NoAnswer,
    /// The run took longer than it may.
    TooSlow,
}

impl Reason {
    /// The names of those that are no checks.
    pub(crate) const OTHERS: &'static [&'static str] = &["inconclusive", "unrepeatable", "no_answer", "too_slow"];

    /// The name in files: a check's, or one of [`Reason::OTHERS`].
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Reason::Check(check) => check.name(),
            Reason::Inconclusive => "inconclusive",
            Reason::Unrepeatable => "unrepeatable",
            Reason::NoAnswer => "no_answer",
            Reason::TooSlow => "too_slow",
        }
    }

    /// Whether it says something about this machine, too, so that more seeds would only take more time.
    pub(crate) fn is_about_time(&self) -> bool {
        matches!(self, Reason::NoAnswer | Reason::TooSlow)
    }
}

/// A run that did not pass.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Failed {
    /// Its seed.
    pub seed: u64,
    /// Why.
    pub reason: Reason,
    /// The same in a sentence, with nodes, operations and times.
    pub sentence: String,
}

/// What the seeds of one part of a trial showed. They are run in order, up to the first that fails.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Tried {
    /// How many were run.
    pub run: usize,
    /// The last of these, if it did not pass.
    pub failed: Option<Failed>,
}

/// Runs a program under one seed, and returns why it did not pass. `is_wanted` is asked now and then whether there is time left.
///
/// # Errors
/// When the scenario cannot be run at all.
pub(crate) fn try_seed(
    scenario: &Scenario,
    system: System,
    seed: u64,
    is_wanted: &dyn Fn() -> bool,
) -> Result<Option<Failed>, RunError> {
    let failed = |reason, sentence| Some(Failed { seed, reason, sentence });
    match run_while(scenario, system, seed, &Options::default(), is_wanted) {
        Ok(run) => Ok(why(&run).and_then(|(reason, sentence)| failed(reason, sentence))),
        Err(RunError::Broken(why)) => Ok(failed(Reason::NoAnswer, why)),
        Err(RunError::Simulation(SimulationError::Stopped)) => {
            Ok(failed(Reason::TooSlow, "it took longer than a run may".to_owned()))
        }
        Err(error) => Err(error),
    }
}

/// Why a run did not pass: the first check that failed, or what it lacked.
fn why(run: &Run) -> Option<(Reason, String)> {
    match run.outcome.verdict {
        Verdict::Pass => None,
        Verdict::Violation => {
            // A program that crashes fails other checks by that.
            let panic = run.outcome.violations.iter().find(|violation| violation.check == CheckName::Panic);
            let first = panic.or(run.outcome.violations.first())?;
            Some((Reason::Check(first.check), first.certificate.sentence.clone()))
        }
        Verdict::Inconclusive => {
            let differs = run.reasons.iter().find(|reason| reason.what == ReasonKind::Repetition);
            let reason = if differs.is_some() { Reason::Unrepeatable } else { Reason::Inconclusive };
            Some((reason, differs.or(run.reasons.first())?.why.clone()))
        }
    }
}

//! The `--random-sequences` option.

use super::exit_status::CliError;
use clap::Args;
use schism_core::fault::pattern::FaultPattern;
use schism_core::scenario::{Nemesis, Scenario};

/// The `--random-sequences` option.
#[derive(Args, Clone, Copy)]
pub(crate) struct RandomSequencesArg {
    /// Add random sequences of faults, of the kinds that the scenario's nemesis allows.
    #[arg(long)]
    pub random_sequences: bool,
}

impl RandomSequencesArg {
    /// Returns the option with a leading space, or an empty string if it is not set.
    pub(crate) fn as_option(self) -> &'static str {
        if self.random_sequences { " --random-sequences" } else { "" }
    }

    /// Adds the sequences if they were requested. They use the scenario's own kinds of fault and ranges, because a
    /// system may not tolerate others.
    pub(crate) fn apply(self, mut scenario: Scenario) -> Result<Scenario, CliError> {
        if !self.random_sequences {
            return Ok(scenario);
        }
        if scenario.explicit.is_some() {
            let remedy = "use the scenario from which it was recorded";
            return Err(CliError::Usage(format!(
                "cannot add faults to {}: it is a recording; {remedy}",
                scenario.name
            )));
        }
        let (start_ms, until_ms) = (scenario.workload.start_ms, scenario.timing.duration_ms);
        let without_faults = Nemesis { faults: 0, start_ms, until_ms, min_ms: 1, max_ms: 1, ..Nemesis::default() };
        scenario.nemesis.get_or_insert(without_faults).patterns.push(FaultPattern::RandomSequence);
        Ok(scenario)
    }
}

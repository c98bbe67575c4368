//! The options that change the faults of a scenario.

use super::exit_status::CliError;
use clap::Args;
use schism_faults::enumeration::ScheduleBound;
use schism_faults::nemesis::Nemesis;
use schism_faults::pattern::FaultPattern;
use schism_scenario::{RunInput, Scenario, ScenarioDriver, find_built_in};

/// The `--random-sequences` and `--enumerate` options.
#[derive(Args, Clone)]
pub(crate) struct FaultArgs {
    /// Add random sequences of faults, of the kinds that the scenario's nemesis allows.
    #[arg(long)]
    pub random_sequences: bool,
    /// Replace the scenario's sites and faults with every schedule within a bound, one for each seed. BOUND is a list
    /// of nodes=N, phases=N, length=N, links=partitions|undirected|directed, restarts, until=EVENT and symmetric.
    #[arg(long, value_name = "BOUND")]
    pub enumerate: Option<ScheduleBound>,
}

impl FaultArgs {
    /// Returns the options that are set, each with a leading space.
    pub(crate) fn to_options(&self) -> String {
        let mut options = String::new();
        if let Some(bound) = &self.enumerate {
            options += &format!(" --enumerate {bound}");
        }
        if self.random_sequences {
            options += " --random-sequences";
        }
        options
    }

    /// Applies the options. Sequences use the scenario's own kinds of fault and ranges, because a system may not
    /// tolerate others.
    pub(crate) fn apply(&self, input: RunInput) -> Result<RunInput, CliError> {
        if !self.random_sequences && self.enumerate.is_none() {
            return Ok(input);
        }
        let RunInput::Scenario(mut scenario) = input else {
            let name = &input.settings().name;
            let remedy = "use the scenario from which it was recorded";
            return Err(CliError::Usage(format!(
                "cannot add faults to {name}: it is a recording; {remedy}"
            )));
        };

        if let Some(bound) = &self.enumerate {
            ensure_nothing_is_dropped(&scenario)?;
            scenario.enumerate = Some(bound.clone());
        }
        if !self.random_sequences {
            return Ok(RunInput::Scenario(scenario));
        }
        if scenario.enumerate.is_some() {
            return Err(CliError::Usage(
                "cannot add faults to an enumeration; omit --random-sequences".into(),
            ));
        }

        // Patterns belong to a nemesis. A scenario without one gets a nemesis that generates nothing else.
        let without_faults = Nemesis {
            faults: 0,
            start_ms: scenario.workload.start_ms,
            until_ms: scenario.settings.timing.duration_ms,
            min_ms: 1,
            max_ms: 1,
            ..Nemesis::default()
        };
        let nemesis = scenario.nemesis.get_or_insert(without_faults);
        nemesis.patterns.push(FaultPattern::RandomSequence);
        Ok(RunInput::Scenario(scenario))
    }
}

/// Returns an error if the user's `scenario` asks for more than faults, and an enumeration would not test it.
fn ensure_nothing_is_dropped(scenario: &Scenario) -> Result<(), CliError> {
    let name = &scenario.settings.name;
    // An edited copy may keep the name.
    if find_built_in(name).as_ref() == Some(scenario) {
        return Ok(());
    }

    match scenario.dropped_fields(ScenarioDriver::EnumerateOption).first() {
        Some(field) => Err(CliError::input(format!(
            "cannot enumerate {name}: an enumeration would not test its `{field}`; remove that field"
        ))),
        None => Ok(()),
    }
}

//! The seed of a single run.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use schism::rng::seeds::{SEED, parse_seed};
use schism::scenario::Scenario;

/// The name of the argument.
const NAME: &str = "seed";

/// The seed of a single run.
#[derive(Clone, Copy)]
pub struct OneSeed {
    /// The seed: from the command line, the environment, or 0.
    pub seed: u64,
    is_typed: bool,
}

impl OneSeed {
    /// As if it had been typed.
    pub fn typed(seed: u64) -> OneSeed {
        OneSeed { seed, is_typed: true }
    }

    /// The seed that was typed.
    pub fn named(self) -> Option<u64> {
        self.is_typed.then_some(self.seed)
    }

    /// The seed that was typed, or that of the recorded run in the scenario's file. A variable of the environment, which stands
    /// for all commands, does not turn a recorded run into another one.
    pub fn or_that_of(self, scenario: &Scenario) -> u64 {
        self.or_recorded(scenario.explicit.as_ref().map(|explicit| explicit.seed))
    }

    /// The same, given the recorded seed, if there is one.
    pub(crate) fn or_recorded(self, recorded: Option<u64>) -> u64 {
        self.named().or(recorded).unwrap_or(self.seed)
    }
}

// The derived parser does not say where a value comes from.
impl Args for OneSeed {
    fn augment_args(command: Command) -> Command {
        let help = "The seed; of a recorded run, its own unless this names another";
        let seed = Arg::new(NAME).long(NAME).value_name("SEED").help(help);
        command.arg(seed.env(SEED).value_parser(parse_seed).default_value("0"))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for OneSeed {
    fn from_arg_matches(matches: &ArgMatches) -> Result<OneSeed, clap::Error> {
        let seed = *matches.get_one(NAME).expect("it has a default");
        Ok(OneSeed { seed, is_typed: matches.value_source(NAME) == Some(ValueSource::CommandLine) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

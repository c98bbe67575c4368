//! The `--seed` option.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use schism_scenario::RunInput;
use schism_trace::rng::seed_range::{SEED_ENV_VAR, parse_seed};

/// The name of the argument.
const NAME: &str = "seed";

/// The `--seed` option of a single run.
#[derive(Clone, Copy)]
pub struct SeedArg {
    /// The seed from the command line or the environment, or 0 by default.
    pub seed: u64,
    is_explicit: bool,
}

impl SeedArg {
    /// Returns the seed if it was given on the command line.
    pub fn explicit(self) -> Option<u64> {
        self.is_explicit.then_some(self.seed)
    }

    /// Returns the seed to use. In order of precedence, this is the seed given on the command line, the seed recorded
    /// in the scenario, the seed in the environment variable, or 0. The environment variable applies to all commands,
    /// so it must not override a recording.
    pub fn resolve(self, input: &RunInput) -> u64 {
        self.explicit()
            .or(input.recording().map(|recording| recording.spec.seed))
            .unwrap_or(self.seed)
    }
}

// Implemented manually because clap's derive does not expose the source of a value.
impl Args for SeedArg {
    fn augment_args(command: Command) -> Command {
        let help = "Seed of the run; a recording uses its own seed unless this option is given";
        let seed = Arg::new(NAME).long(NAME).value_name("SEED").help(help);
        command.arg(seed.env(SEED_ENV_VAR).value_parser(parse_seed).default_value("0"))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SeedArg {
    fn from_arg_matches(matches: &ArgMatches) -> Result<SeedArg, clap::Error> {
        let seed = *matches.get_one(NAME).expect("the seed should have a default");
        Ok(SeedArg {
            seed,
            is_explicit: matches.value_source(NAME) == Some(ValueSource::CommandLine),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

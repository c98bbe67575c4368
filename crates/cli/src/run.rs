//! `schism run`: one system under one seed.

use super::determinism::Again;
use super::exit::{Exit, Failure};
use super::recordings::{portable, run_command};
use super::replay::{Other, replay};
use super::show::Show;
use super::terminal::Terminal;
use super::{OneSeed, ScenarioArgs, SimArg, Which};
use clap::Args;
use schism::run::run;

/// Arguments of `schism run`.
#[derive(Args)]
pub(crate) struct RunOne {
    #[command(flatten)]
    subject: ScenarioArgs,
    #[command(flatten)]
    which: Which,
    #[command(flatten)]
    seed: OneSeed,
    #[command(flatten)]
    sim: SimArg,
    #[command(flatten)]
    show: Show,
}

impl RunOne {
    /// Runs, prints, records. A file with a recorded run is replayed, because whoever names it wants to see that run.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let (ScenarioArgs { scenario: argument, .. }, options) = (&self.subject, self.subject.options());
        let scenario = self.subject.load()?;
        if scenario.explicit.is_some() {
            let other = Other { which: self.which, seed: self.seed.named(), sim: self.sim };
            return replay(argument, &other, &options, &self.show, terminal);
        }
        let (system, seed) = (self.which.or_that_of(&scenario)?, self.seed.seed);
        let scenario = self.sim.apply(scenario, &[system])?;
        let done = run(&scenario, system, seed, &options)?;
        let again = Again { scenario: &scenario, system, seed, options: &options };
        let command = run_command(&portable(argument), system.name(), seed, scenario.simulator());
        let shown = self.show.show(&done, &again, (&command, false), terminal)?;
        Ok(shown.exit(done.outcome.verdict.into()))
    }
}

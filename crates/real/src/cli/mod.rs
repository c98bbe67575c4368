//! What this crate adds to the command line.

mod fidelity;
mod outages;
mod power;
mod real;

use crate::{Loss, Real, SystemUnderTest, conductor, own};
use clap::Subcommand;
use schism::run::Options;
use schism::scenario::Scenario;
use schism_cli::{Exit, Failure, More, Terminal};

/// The commands of this crate.
#[derive(Subcommand)]
pub enum Commands {
    /// Run a scenario on real processes: other people's stores, on a real kernel, in real time.
    Real(real::RealArgs),
    /// Hold a run on real processes; started by `real` itself.
    #[command(hide = true, name = conductor::ROLE)]
    Conductor,
    /// Be a node of one of our own systems; started by `real` itself.
    #[command(hide = true, name = own::ROLE)]
    Node,
}

impl More for Commands {
    fn run(self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match self {
            Commands::Real(real) => return real.run(terminal),
            Commands::Conductor => conductor::serve()?,
            Commands::Node => own::serve()?,
        }
        Ok(Exit::Expected)
    }
}

/// The subject or the system of this name.
fn named(name: &str) -> Result<SystemUnderTest, Failure> {
    SystemUnderTest::named(name).map_err(Failure::input)
}

/// Makes a run, which takes as long as the scenario lasts.
fn make(
    options: &Options,
    scenario: &Scenario,
    what: &SystemUnderTest,
    seed: u64,
    loss: Loss,
    terminal: &Terminal,
) -> Result<Real, Failure> {
    let bar =
        terminal.progress(None, &format!("{}: {} s in real time", what.name(), scenario.timing.duration_ms / 1000));
    bar.enable_steady_tick(std::time::Duration::from_millis(500));
    let made = crate::run(scenario, what, seed, loss, options);
    bar.finish_and_clear();
    made.map_err(|error| Failure::Harness(error.to_string()))
}

//! `run(scenario, system, seed) -> outcome`, a pure function; and comparing systems under one schedule.

// * `plan`: what the generators of a scenario make of a seed.
// * `judge`: every check, and the verdict.
// * `vacuity`: why a run is inconclusive.
// * `fault_spans`: when each fault was active. `majorities`: which majorities faults left connected.
// * `figures`: what is counted.
// * `outages`: for how long nobody could write, by fault.
// * `situations`: which situations worth testing occurred. `answers`: those that show in what clients were answered.
// * `compare`: the same schedule and script for several systems.
// * `system`: the systems by name.
// * `life`, `operations`: what requests were doing at each instant, and the operations of a run as such.
// * `repeat`: the same run under other circumstances.

mod answers;
#[doc(hidden)]
pub mod compare;
mod fault_spans;
mod figures;
#[doc(hidden)]
pub mod judge;
#[doc(hidden)]
pub mod life;
mod majorities;
#[doc(hidden)]
pub mod operations;
mod outages;
mod outcome;
#[doc(hidden)]
pub mod plan;
#[doc(hidden)]
pub mod repeat;
mod situations;
mod subject;
#[doc(hidden)]
pub mod system;
#[doc(hidden)]
pub mod vacuity;

#[doc(inline)]
pub use compare::{Comparison, Difference, compare, compare_while};
pub use outcome::{Availability, Counters, Liveness, Outage, Outcome, Run, Served, Verdict};
#[doc(hidden)]
pub use plan::{Plan, deployment, plan};
pub use subject::Options;
#[doc(hidden)]
pub use subject::{Judge, Judged, Subject};
#[doc(inline)]
pub use system::{System, SystemError};
#[doc(inline)]
pub use vacuity::{Reason, ReasonKind};

pub use crate::sim::Simulator;

use crate::clients::{Clients, People};
use crate::scenario::Scenario;
use crate::sim::{SimulationError, simulate_while};
use std::rc::Rc;

/// Why a run has no outcome: an error of the harness or of the scenario, never of the system under test.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The simulation could not be carried out.
    #[error(transparent)]
    Simulation(#[from] SimulationError),
    /// A system's own processes could not go on, for a reason that no seed decides.
    #[error("{0}")]
    Broken(String),
}

/// Runs a scenario with one system and one seed, and checks the run.
///
/// # Errors
/// When the schedule does not fit the topology, or the build is not deterministic.
///
/// # Panics
/// If the system under test panics.
pub fn run(scenario: &Scenario, system: System, seed: u64, options: &Options) -> Result<Run, RunError> {
    run_while(scenario, system, seed, options, &|| true)
}

/// As [`run`], as long as `is_wanted` says so: it is asked before each step of the simulator.
///
/// # Errors
/// As [`run`]; and when the run is not wanted any more.
///
/// # Panics
/// As [`run`].
pub fn run_while(
    scenario: &Scenario,
    system: System,
    seed: u64,
    options: &Options,
    is_wanted: &dyn Fn() -> bool,
) -> Result<Run, RunError> {
    run_system(scenario, system, seed, options, is_wanted, None)
}

/// As [`run`], of a scenario that is a sale, with people as its customers. The run has the script and the faults that they made.
///
/// # Errors
/// As [`run`].
///
/// # Panics
/// As [`run`].
pub fn run_with_people(
    scenario: &Scenario,
    system: System,
    seed: u64,
    options: &Options,
    people: Rc<dyn People>,
) -> Result<Run, RunError> {
    run_system(scenario, system, seed, options, &|| true, Some(people))
}

fn run_system(
    scenario: &Scenario,
    system: System,
    seed: u64,
    options: &Options,
    is_wanted: &dyn Fn() -> bool,
    people: Option<Rc<dyn People>>,
) -> Result<Run, RunError> {
    let scenario = &scenario.drawn(seed);
    let plan = plan(scenario, seed);
    let subject = system.subject(scenario, &deployment(scenario, &plan));
    run_plan(scenario, plan, &subject, options, is_wanted, people)
}

/// What [`run`] runs: a system in a scenario, deployed as a seed has it. For one run of [`run_subject`].
pub fn subject(scenario: &Scenario, system: System, seed: u64) -> Subject {
    let scenario = &scenario.drawn(seed);
    system.subject(scenario, &deployment(scenario, &plan(scenario, seed)))
}

/// As [`run`], with a subject that the caller supplies.
///
/// # Errors
/// As [`run`].
///
/// # Panics
/// As [`run`].
pub fn run_subject(scenario: &Scenario, subject: &Subject, seed: u64, options: &Options) -> Result<Run, RunError> {
    let scenario = &scenario.drawn(seed);
    run_plan(scenario, plan(scenario, seed), subject, options, &|| true, None)
}

fn run_plan(
    scenario: &Scenario,
    mut plan: Plan,
    subject: &Subject,
    options: &Options,
    is_wanted: &dyn Fn() -> bool,
    people: Option<Rc<dyn People>>,
) -> Result<Run, RunError> {
    if !subject.cluster.runs_on_turmoil() {
        plan.world.simulator = Simulator::Fast;
    }
    let is_played = people.is_some();
    let clients = Rc::new(Clients::new(&plan.world, &plan.load, subject.cluster.clone(), people));
    let cluster = &subject.cluster;
    let goes_on = || is_wanted() && cluster.broken().is_none();
    let simulated = simulate_while(&plan.world, &clients, &goes_on);
    let came = clients.came();
    drop(clients);
    if is_played {
        plan.load.script = came;
    }
    let unbroken = || cluster.broken().map_or(Ok(()), |why| Err(RunError::Broken(why)));
    unbroken()?;
    let (mut evidence, history) = simulated?;
    plan.world.schedule = std::mem::take(&mut evidence.schedule);
    let run = judge::judge(scenario, subject, plan, evidence, history, options);
    unbroken()?;
    Ok(run)
}

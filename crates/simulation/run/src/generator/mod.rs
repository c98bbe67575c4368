//! Creates the generator of a scenario for a system.

mod measurement;

use crate::execute::execute_catching_panics;
use crate::progress::{Activity, describe_run};
use crate::systems::{Cluster, PromisedAvailability};
use crate::{RunError, RunOptions, System};
use schism_scenario::{DeclaredSystem, Generator, Measurement, RunInput, RunSpec};
use schism_sim::host::lock;
use schism_trace::time::DurationExt;
use std::cell::OnceCell;
use std::cmp::Reverse;
use std::sync::Mutex;
use std::time::Duration;

/// The longest failover of a system that uses the timeouts of the scenario, in election timeouts.
const USUAL_FAILOVER_ELECTIONS: u64 = 4;

/// Returns what a generator needs to know about the system of which `cluster` is an instance.
pub fn declared_system(cluster: &dyn Cluster) -> DeclaredSystem {
    let properties = cluster.properties();
    DeclaredSystem {
        assumptions: cluster.assumptions(),
        hosts: cluster.hosts(),
        election_ms: properties.election_timeout.map(Duration::whole_millis),
        promises_failover: properties.availability == PromisedAvailability::WithMajority,
        has_disks: properties.capabilities.disks,
        decides_by_node_id: cluster.decides_by_node_id(),
    }
}

/// Creates the generator for many seeds. `cluster` is an instance of the system, and `measure` executes any measurements.
///
/// # Errors
/// Returns an error if the system does not support the scenario, or cannot be measured.
pub fn create_generator(
    input: RunInput,
    cluster: &dyn Cluster,
    measure: &dyn Fn(&RunSpec) -> Result<Measurement, RunError>,
) -> Result<Generator, RunError> {
    create_with_progress(input, declared_system(cluster), None, measure)
}

/// Calls [`Generator::new`], and reports which measurement it is waiting for.
fn create_with_progress(
    input: RunInput,
    system: DeclaredSystem,
    only_seed: Option<u64>,
    measure: &dyn Fn(&RunSpec) -> Result<Measurement, RunError>,
) -> Result<Generator, RunError> {
    let activity = OnceCell::new();
    Generator::new(input, system, only_seed, &|spec| {
        let activity = activity.get_or_init(|| Activity::begin("measuring the system".to_owned()));
        activity.set_step(format!("waiting for {}", describe_run(spec.seed)));
        measure(spec).or_else(failed_measurement)
    })
}

/// Returns the run of one seed. Any measurements are executed in this process, and are reused by later calls.
///
/// # Errors
/// Returns an error if the scenario is invalid, or if [`create_generator`] would.
pub fn generate(input: impl Into<RunInput>, system: System, seed: u64) -> Result<RunSpec, RunError> {
    generate_for_all(&input.into(), &[system], seed)
}

/// Like [`generate`], for a run that each of `systems` will execute. It has no generated fault that one of them
/// excludes, and an adaptive scenario is scaled to the one with the longest failover. Their order does not matter.
///
/// # Errors
/// Returns an error if [`generate`] would for any of them.
///
/// # Panics
/// Panics if `systems` is empty.
pub fn generate_for_all(input: &RunInput, systems: &[System], seed: u64) -> Result<RunSpec, RunError> {
    // A factory may assume valid settings.
    input.settings().validate()?;

    let declare = |system: &System| declared_system(&*system.instantiate(input.settings()).cluster);
    let declarations: Vec<DeclaredSystem> = systems.iter().map(declare).collect();
    let excluded_by_any: Vec<_> = declarations
        .iter()
        .flat_map(|declared| declared.assumptions.excluded_faults.clone())
        .collect();

    // Generate a run for each system, and return that of the system with the highest precedence.
    let mut runs = Vec::new();
    for (system, mut declared) in systems.iter().zip(declarations) {
        declared.assumptions.excluded_faults.clone_from(&excluded_by_any);
        let min_nodes = declared.hosts.min_nodes();
        let generator = create_with_progress(input.clone(), declared, Some(seed), &|spec| measure_once(*system, spec))?;

        let precedence = Precedence::new(*system, min_nodes, &generator, input);
        runs.push((precedence, generator.generate(seed)?));
    }

    let highest = runs.into_iter().max_by(|(left, _), (right, _)| left.cmp(right));
    let (_, spec) = highest.expect("there should be a system");
    Ok(spec)
}

/// The order of systems, of which the greatest determines the run that all of them execute.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Precedence {
    /// The smallest cluster that has all stateless nodes of the system.
    min_nodes: u16,
    /// The time of a failover, if it is unusually long.
    slow_failover_ms: Option<u64>,
    /// The position among the registered systems.
    registration: Reverse<Option<usize>>,
    system: System,
}

impl Precedence {
    fn new(system: System, min_nodes: u16, generator: &Generator, input: &RunInput) -> Precedence {
        // Small differences do not count, so that the usual systems get the run of the default one.
        let usual_ms = USUAL_FAILOVER_ELECTIONS * input.settings().timing.election_max_ms;
        let failover_ms = generator.profile().and_then(|profile| profile.failover_ms);

        Precedence {
            min_nodes,
            slow_failover_ms: failover_ms.filter(|ms| *ms > usual_ms),
            registration: Reverse(System::all().iter().position(|registered| *registered == system)),
            system,
        }
    }
}

/// Converts a panic or a hang into a violation, in a run that has served no request. Returns any other error.
fn failed_measurement(error: RunError) -> Result<Measurement, RunError> {
    Ok(Measurement {
        violation: Some(error.into_failure()?.explanation),
        ..Measurement::default()
    })
}

/// Executes a measurement, unless this process already has.
fn measure_once(system: System, spec: &RunSpec) -> Result<Measurement, RunError> {
    struct Entry {
        system: System,
        spec: RunSpec,
        result: Result<Measurement, RunError>,
    }
    static CACHE: Mutex<Vec<Entry>> = Mutex::new(Vec::new());

    // Other threads wait for the measurement instead of repeating it.
    let mut cache = lock(&CACHE);
    if let Some(entry) = cache.iter().find(|entry| entry.system == system && entry.spec == *spec) {
        return entry.result.clone();
    }

    let run = execute_catching_panics(spec, system, &RunOptions::default());
    let result = run.map(|run| Measurement::from(&run));
    cache.push(Entry {
        system,
        spec: spec.clone(),
        result: result.clone(),
    });
    result
}

//! Tests that a seed gives the same run on the wall clock as in the simulator.

use schism_faults::kinds::FaultKindId;
use schism_run::System;
use schism_scenario::load;
use schism_wall_clock::cli::store_runs::{generate, resolve_system};

#[test]
fn swarm_gives_the_run_that_the_simulator_executes() {
    let mut scenario = load("small-cluster").unwrap();
    scenario.swarm.as_mut().unwrap().nodes = [5, 5];
    let nemesis = scenario.nemesis.as_mut().unwrap();
    nemesis.kinds = vec![FaultKindId::Partition, FaultKindId::Pause];
    nemesis.patterns.clear();

    let stores = [resolve_system("etcd").unwrap()];
    schism_system_file::register_systems();
    let system = System::from_trusted_name("etcd").unwrap();

    for seed in 0..3 {
        let simulated = schism_run::generate(scenario.clone(), system, seed).unwrap();
        assert_eq!(simulated.settings.topology().node_count, 5);
        assert_eq!(generate(scenario.clone().into(), &stores, seed).unwrap(), [simulated]);
    }
}

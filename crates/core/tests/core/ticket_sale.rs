//! Tests that a ticket sale with interactive customers replays identically from its recording.

use crate::fixtures::replay;
use schism_core::clients::InteractiveCustomers;
use schism_core::fault::kinds::{Crash, Partition, Pause};
use schism_core::fault::schedule::{FaultKind, Target};
use schism_core::history::Operation;
use schism_core::host::sim_state::SimState;
use schism_core::kv::{Key, Response};
use schism_core::rng;
use schism_core::run::{CompletedRun, RunHooks, RunOptions, System, execute_with_hooks};
use schism_core::scenario::find_built_in;
use schism_kv::{DUAL_PRIMARY, RAFT};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A simulated class, derived from a seed. For ten seconds the students buy seats, sometimes simultaneously, while the
/// teacher injects faults.
struct SimulatedClass {
    seed: u64,
    active_faults: RefCell<BTreeMap<usize, u32>>,
    receipts: RefCell<Vec<(u32, Key)>>,
}

const UNTIL_MS: u64 = 10_000;

/// Returns the teacher's faults, each with its start and end time in milliseconds.
fn teacher_faults() -> [(u64, u64, FaultKind); 3] {
    let site = |name: &str| vec![Target::from(name)];
    [
        (
            2000,
            7000,
            Partition {
                groups: vec![site("east"), site("west")],
            }
            .into(),
        ),
        // Never repaired explicitly; the fault ends with the workload.
        (3000, UNTIL_MS, Crash { target: "n2".into() }.into()),
        (8000, 8300, Pause { target: "n1".into() }.into()),
    ]
}

impl InteractiveCustomers for SimulatedClass {
    fn poll_purchases(&self, now: Duration, sim_state: &SimState) -> Vec<(u32, Key)> {
        let now_ms = now.as_millis() as u64;
        for (index, (from, until, fault)) in teacher_faults().into_iter().enumerate() {
            let mut active_faults = self.active_faults.borrow_mut();
            if (from..until).contains(&now_ms) {
                active_faults
                    .entry(index)
                    .or_insert_with(|| sim_state.inject_fault(fault).expect("the fault should be valid"));
            } else if let Some(fault) = active_faults.remove(&index) {
                sim_state.end_fault(fault);
            }
        }
        let random = rng::hash(self.seed, &[now_ms]);
        let buys = |slot: u64| (random >> (slot * 8) & 0xff < 3).then_some(((random >> slot) % 6) as u32);
        (0..4)
            .filter_map(buys)
            .map(|client| (client, Key((now_ms / 500) as u32)))
            .collect()
    }

    fn on_purchase_completed(&self, operation: &Operation) {
        if operation.outcome() == Some(Response::Swapped) {
            self.receipts.borrow_mut().push((operation.client, operation.key()));
        }
    }
}

fn run_with_class(system: System, seed: u64) -> (CompletedRun, Rc<SimulatedClass>) {
    let mut scenario = find_built_in("seat-14c").expect("the scenario should be built in");
    (
        scenario.faults,
        scenario.workload.keys,
        scenario.settings.timing.duration_ms,
    ) = (Vec::new(), 20, UNTIL_MS);
    let class = Rc::new(SimulatedClass {
        seed,
        active_faults: RefCell::default(),
        receipts: RefCell::default(),
    });
    let hooks = RunHooks {
        customers: Some(class.clone()),
        ..RunHooks::default()
    };

    let spec = scenario.generate(seed).unwrap();
    let run = execute_with_hooks(&spec, system, &RunOptions::default(), hooks).expect("the run should complete");
    (run, class)
}

#[test]
fn interactive_run_replays_identically() {
    for system in [DUAL_PRIMARY, RAFT] {
        for seed in 0..10 {
            let (live, class) = run_with_class(system, seed);
            assert!(
                live.plan.load.script.len() > 50,
                "too few purchases: {}",
                live.plan.load.script.len()
            );
            assert_eq!(live.plan.faults().len(), 3);
            let replayed = replay(&live, system);
            assert_eq!(replayed.outcome.digest, live.outcome.digest, "{system} {seed}");
            // The responses that the customers received match the history.
            let sold = |run: &CompletedRun| {
                let sold = run
                    .history
                    .operations
                    .iter()
                    .filter(|op| op.outcome() == Some(Response::Swapped));
                sold.map(|op| (op.client, op.key()))
                    .collect::<std::collections::BTreeSet<_>>()
            };
            assert_eq!(sold(&replayed), class.receipts.borrow().iter().copied().collect());
        }
    }
}

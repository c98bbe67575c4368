//! Tests that a ticket sale with interactive customers replays identically from its recording.

use crate::fixtures::replay;
use schism_checks::history::Operation;
use schism_faults::kinds::{Crash, Partition, Pause};
use schism_faults::schedule::{FaultKind, Target};
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_run::clients::InteractiveCustomers;
use schism_run::{CompletedRun, RunHooks, RunOptions, System, execute_with_hooks};
use schism_scenario::find_built_in;
use schism_sim::host::sim_state::SimState;
use schism_trace::kv::{Key, Response};
use schism_trace::rng;
use schism_trace::time::ScenarioTime;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A simulated class, derived from a seed. For ten seconds the students buy seats, sometimes simultaneously, while the
/// teacher injects faults.
struct SimulatedClass {
    seed: u64,
    active_faults: RefCell<BTreeMap<usize, u32>>,
    receipts: RefCell<Vec<(u32, Key)>>,
}

const UNTIL_MS: u64 = 10_000;
const STUDENTS: u64 = 6;
/// The time for which each seat is on sale.
const SEAT_INTERVAL_MS: u64 = 500;

/// A fault that the teacher injects.
struct TeacherFault {
    period_ms: std::ops::Range<u64>,
    kind: FaultKind,
}

fn teacher_faults() -> [TeacherFault; 3] {
    let groups = vec![vec![Target::from("east")], vec![Target::from("west")]];
    [
        TeacherFault {
            period_ms: 2000..7000,
            kind: Partition { groups }.into(),
        },
        // Never repaired explicitly; the fault ends with the workload.
        TeacherFault {
            period_ms: 3000..UNTIL_MS,
            kind: Crash { target: "n2".into() }.into(),
        },
        TeacherFault {
            period_ms: 8000..8300,
            kind: Pause { target: "n1".into() }.into(),
        },
    ]
}

impl SimulatedClass {
    /// Starts the teacher's faults whose period has begun, and ends those whose period is over.
    fn update_faults(&self, now_ms: u64, sim_state: &SimState) {
        for (index, fault) in teacher_faults().into_iter().enumerate() {
            let mut active_faults = self.active_faults.borrow_mut();
            if fault.period_ms.contains(&now_ms) {
                active_faults
                    .entry(index)
                    .or_insert_with(|| sim_state.inject_fault(fault.kind).expect("the fault should be valid"));
            } else if let Some(fault) = active_faults.remove(&index) {
                sim_state.end_fault(fault);
            }
        }
    }
}

impl InteractiveCustomers for SimulatedClass {
    fn poll_purchases(&self, now: ScenarioTime, sim_state: &SimState) -> Vec<(u32, Key)> {
        let now_ms = now.as_millis();
        self.update_faults(now_ms, sim_state);

        // Each of four random bytes causes a purchase of the current seat, with a probability of 3 in 256.
        let random = rng::hash(self.seed, &[now_ms]);
        let seat = Key((now_ms / SEAT_INTERVAL_MS) as u32);
        let mut purchases = Vec::new();
        for (slot, byte) in random.to_le_bytes().into_iter().take(4).enumerate() {
            if byte < 3 {
                let client = ((random >> slot) % STUDENTS) as u32;
                purchases.push((client, seat));
            }
        }
        purchases
    }

    fn on_purchase_completed(&self, operation: &Operation) {
        if operation.outcome() == Some(Response::Swapped) {
            self.receipts.borrow_mut().push((operation.client, operation.key()));
        }
    }
}

fn run_with_class(system: System, seed: u64) -> (CompletedRun, Rc<SimulatedClass>) {
    let mut scenario = find_built_in("seat-14c").expect("the scenario should be built in");
    scenario.faults.clear();
    scenario.workload.script.clear();
    scenario.workload.keys = 20;
    scenario.settings.timing.duration_ms = UNTIL_MS;
    // As in the class game, customers repeat their requests.
    scenario.settings.timing.attempt_timeout_ms = 400;
    scenario.settings.timing.operation_timeout_ms = 2500;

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

/// Returns the client and the seat of each successful purchase.
fn sold_seats(run: &CompletedRun) -> BTreeSet<(u32, Key)> {
    let operations = run.history.operations.iter();
    let sales = operations.filter(|op| op.outcome() == Some(Response::Swapped));
    sales.map(|op| (op.client, op.key())).collect()
}

#[test]
fn interactive_run_replays_identically() {
    for system in [DUAL_PRIMARY, RAFT] {
        for seed in 0..10 {
            let (live, class) = run_with_class(system, seed);
            let purchases = live.plan.load.script.len();
            assert!(purchases > 50, "too few purchases: {purchases}");
            assert_eq!(live.plan.faults().len(), teacher_faults().len());

            let replayed = replay(&live, system);
            assert_eq!(replayed.outcome.digest, live.outcome.digest, "{system} {seed}");

            // The responses that the customers received match the history.
            assert_eq!(sold_seats(&replayed), class.receipts.borrow().iter().copied().collect());
        }
    }
}

//! Outcomes for the unit tests, which run no simulation.

use schism_checks::{Certificate, CheckName, Verdict, Violation};
use schism_run::{LivenessResult, PropertyStatus, PropertyTable, RunCounters, RunOutcome};
use schism_sim::sim::SimulatorKind;
use schism_trace::{HostId, digest};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the outcome of a run with `seed` that has passed.
pub(crate) fn passing_outcome(seed: u64) -> RunOutcome {
    let held = PropertyStatus::Held {
        count: 40,
        unit: "acknowledged write".into(),
    };
    RunOutcome {
        scenario: "split-brain".into(),
        system: "raft".into(),
        system_version: None,
        seed,
        sim: Some(SimulatorKind::Fast),
        verdict: Verdict::Pass,
        properties: PropertyTable(BTreeMap::from([(CheckName::SplitBrain, held)])),
        model: CheckName::Linearizability,
        violations: Vec::new(),
        inconclusive: Vec::new(),
        unmet_requirements: Vec::new(),
        overloaded: false,
        ended_early: false,
        exits: Vec::new(),
        unsupported_calls: BTreeSet::new(),
        hardware_randomness: false,
        liveness: LivenessResult::Ok,
        converged: Some(true),
        digest: digest::compute(&"run"),
        schedule_digest: digest::compute(&"schedule"),
        script_digest: digest::compute(&"script"),
        acked: 90,
        failed: 3,
        unknown: 7,
        lost_acked_writes: 0,
        conflicting_acks: 0,
        linearizable: Some(true),
        leader_changes: 1,
        leader_overlap_s: 0.0,
        two_writers_s: 0.0,
        acks_by_node: BTreeMap::from([(HostId(1), 90)]),
        availability: Vec::new(),
        recovered_ms: Some(50),
        outages: Vec::new(),
        simulated_s: 26.5,
        tick_ms: 1,
        nodes: 5,
        hosts: 7,
        counters: RunCounters::default(),
        server_messages: None,
        fault_kinds: BTreeSet::new(),
        untested_faults: BTreeMap::new(),
        untested_features: BTreeMap::new(),
        coverage: BTreeMap::new(),
        sometimes: BTreeMap::new(),
        commands: BTreeMap::new(),
        search_goals: BTreeMap::new(),
    }
}

/// Returns an outcome that violates only `split_brain`.
pub(crate) fn split_brain_outcome() -> RunOutcome {
    let check = CheckName::SplitBrain;
    let status = PropertyStatus::Violated {
        certificate: Certificate::default(),
    };
    RunOutcome {
        verdict: Verdict::Violation,
        properties: PropertyTable(BTreeMap::from([(check, status)])),
        violations: vec![Violation {
            check,
            certificate: Certificate::default(),
        }],
        acked: 120,
        conflicting_acks: 2,
        leader_changes: 0,
        ..passing_outcome(7)
    }
}

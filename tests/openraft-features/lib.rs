//! Tests that schism compiles in a dependency graph that enables openraft features which change its types.

use openraft::{CommittedLeaderId, LeaderId, OptionalSend, RaftTypeConfig, TokioRuntime};
use schism::run::{RunOptions, System, Verdict, run};
use schism::scenario;
use std::rc::Rc;

/// Data that is not `Send`, which openraft accepts only with `singlethreaded`.
#[derive(Debug, Clone)]
struct NotSend(#[expect(dead_code, reason = "the field only makes the type `!Send`")] Rc<u32>);

openraft::declare_raft_types!(
    /// With `generic-snapshot-data`, a snapshot need not be readable like a file.
    pub AppTypeConfig:
        D = String,
        R = String,
        SnapshotData = Vec<String>,
        AsyncRuntime = TokioRuntime,
);

#[test]
fn openraft_features_are_enabled() {
    fn assert_optional_send<T: OptionalSend>(_: &T) {}
    assert_optional_send(&NotSend(Rc::new(1)));
    // With `single-term-leader`, a term has only one leader, so log IDs need not name the leader.
    let _ = LeaderId::<u64> { term: 3, voted_for: Some(1) };
    assert_eq!(CommittedLeaderId::<u64>::new(3, 1), CommittedLeaderId::new(3, 2));
    let _: Option<<AppTypeConfig as RaftTypeConfig>::SnapshotData> = None;
}

#[test]
fn openraft_systems_are_absent_and_others_run() {
    let scenario = scenario::load("split-brain").unwrap();
    let error = "raft".parse::<System>().expect_err("raft should be unavailable without the openraft feature");
    assert!(error.to_string().starts_with("unknown system `raft`; expected one of dual-primary"), "{error}");
    let dual_primary = run(&scenario, System::DUAL_PRIMARY, 7, &RunOptions::default()).unwrap();
    assert_eq!(dual_primary.outcome.verdict, Verdict::Violation);
}

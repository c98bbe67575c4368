//! End-to-end tests of the store on each consensus library.

use schism_core::check::CheckName;
use schism_core::run::System;
use schism_core::run::{CompletedRun, RunOptions, Verdict, run};
use schism_core::scenario::{CoveragePoint, Scenario, load};
use schism_core::trace::{EventKind, HostId, MessageKind, Role};
use schism_engines::systems;
use schism_kv::RAFT;
use std::collections::BTreeMap;

const ENGINES: [System; 2] = [systems::RAFT_RS, systems::OMNIPAXOS];

fn run_scenario(scenario: &str, system: System, seed: u64) -> CompletedRun {
    run(
        &load(scenario).expect("the scenario should be embedded"),
        system,
        seed,
        &RunOptions::default(),
    )
    .expect("the run should be valid")
}

#[test]
fn partitions_and_crashes_lose_no_writes_and_runs_replay() {
    for system in ENGINES {
        for scenario in ["split-brain", "power-loss"] {
            let outcome = run_scenario(scenario, system, 3).outcome;
            assert_eq!(
                outcome.verdict,
                Verdict::Pass,
                "{scenario} under {system}: {:?}",
                outcome.violations
            );
            assert!(
                outcome.acked > 0 && outcome.converged == Some(true),
                "{scenario} under {system}"
            );
        }
        let [first, second] = [(); 2].map(|()| run_scenario("failover", system, 5).outcome);
        assert_eq!(
            (first.verdict, first.digest),
            (Verdict::Pass, second.digest),
            "{system}: {:?}",
            first.violations
        );
        assert!(first.acked > 0 && first.converged == Some(true), "{system}");
    }
}

fn has_event(run: &CompletedRun, predicate: fn(&EventKind) -> bool) -> bool {
    run.trace.events.iter().any(|event| predicate(&event.kind))
}

#[track_caller]
fn assert_raft_checks_apply(run: &CompletedRun) {
    assert_eq!(run.outcome.failed_checks(), []);
    assert_eq!(run.outcome.properties.has_held(CheckName::LogMatching), Some(true));
    assert!(has_event(run, |kind| matches!(
        kind,
        EventKind::Vote { committed: true, .. }
    )));
    assert!(has_event(run, |kind| matches!(
        kind,
        EventKind::Role { role: Role::Leader, .. }
    )));
    assert!(has_event(
        run,
        |kind| matches!(kind, EventKind::Append { at, .. } if at.leader.0 > 0)
    ));
    assert!(has_event(run, |kind| matches!(kind, EventKind::Commit { .. })));
    assert!(has_event(run, |kind| matches!(kind, EventKind::Members { .. })));
    assert!(has_event(run, |kind| matches!(
        kind,
        EventKind::SnapshotBuilt { payload: Some(_), .. }
    )));
}

#[test]
fn raft_rs_records_every_event_needed_by_raft_checks() {
    let run = run_scenario("chaos", systems::RAFT_RS, 1);
    assert_raft_checks_apply(&run);
    assert!(has_event(&run, |kind| matches!(
        kind,
        EventKind::Send {
            class: MessageKind::Heartbeat,
            ..
        }
    )));
    let lacks_leader = |kind: &EventKind| matches!(kind, EventKind::Append { at, .. } if at.leader.0 == 0);
    assert!(!has_event(&run, lacks_leader), "entries should record their leader");
}

/// The schedule of this seed includes a membership change.
#[test]
fn openraft_records_every_event_needed_by_raft_checks() {
    let run = run_scenario("every-fault", RAFT, 2);
    assert_raft_checks_apply(&run);
    assert!(has_event(&run, |kind| matches!(kind, EventKind::Purge { .. })));
    assert!(has_event(&run, |kind| matches!(
        kind,
        EventKind::SnapshotInstalled { .. }
    )));
    assert!(has_event(
        &run,
        |kind| matches!(kind, EventKind::Members { joint, .. } if !joint.is_empty())
    ));
    assert!(
        run.outcome.coverage.contains_key(&CoveragePoint::MembersChanged),
        "{:?}",
        run.outcome.coverage
    );
}

#[test]
fn raft_log_checks_are_inapplicable_to_omnipaxos() {
    let run = run_scenario("failover", systems::OMNIPAXOS, 1);
    assert_eq!(
        run.outcome.properties.0[&CheckName::LogMatching].name(),
        "not_applicable"
    );
    assert_eq!(run.outcome.properties.has_held(CheckName::Linearizability), Some(true));
    assert!(has_event(&run, |kind| matches!(kind, EventKind::ApplyEntry { .. })));
    assert!(has_event(&run, |kind| matches!(kind, EventKind::Vote { .. })));
}

#[test]
fn reads_without_read_index_are_detected() {
    let checks = |system, seed| run_scenario("clock-drift", system, seed).outcome.failed_checks();
    systems::register_systems();
    let buggy = "bug:raft-rs-read-without-read-index".parse().unwrap();
    let seed = (0..20).find(|seed| !checks(buggy, *seed).is_empty());
    let seed = seed.expect("a leader with a slow clock should serve a stale read within twenty seeds");
    assert_eq!(checks(systems::RAFT_RS, seed), []);
}

#[test]
fn raft_paper_passes_under_faults_and_votes_once_per_term() {
    let run = run_scenario("power-loss", systems::RAFT_PAPER, 3);
    assert_eq!(
        run.outcome.verdict,
        Verdict::Pass,
        "{:?} {:?}",
        run.outcome.violations,
        run.outcome.inconclusive
    );
    let mut votes = BTreeMap::new();
    for event in &run.trace.events {
        if let EventKind::Vote { term, candidate, .. } = event.kind
            && candidate != HostId::WORLD
        {
            assert_eq!(
                *votes.entry((event.host, term)).or_insert(candidate),
                candidate,
                "{event:?}"
            );
        }
    }
    assert!(
        votes.keys().any(|(_, term)| *term > 1),
        "there should have been a second election"
    );
    assert!(has_event(&run, |kind| matches!(
        kind,
        EventKind::ElectionTimer { after_ns: Some(_) }
    )));
    assert!(has_event(&run, |kind| matches!(
        kind,
        EventKind::Progress { match_index: 1.., .. }
    )));
}

#[test]
fn message_fields_are_recorded_on_request_and_leave_the_digest_unchanged() {
    let scenario = load("raft-basics").unwrap();
    for system in [RAFT, systems::RAFT_RS, systems::RAFT_PAPER] {
        let [plain, described] = [false, true].map(|is_on| {
            run(
                &scenario,
                system,
                0,
                &RunOptions::default().with_message_descriptions(is_on),
            )
            .unwrap()
        });
        assert!(plain.trace.message_fields.is_empty());
        assert_eq!(plain.outcome.digest, described.outcome.digest);
        for (kind, field) in [
            (MessageKind::Vote, "last_log_term"),
            (MessageKind::VoteReply, "vote_granted"),
            (MessageKind::AppendEntries, "prev_log_index"),
            (MessageKind::AppendEntriesReply, "success"),
        ] {
            let fields = described.trace.events.iter().find_map(|event| match event.kind {
                EventKind::Send { class, payload, .. } if class == kind => described.trace.message_fields.get(&payload),
                _ => None,
            });
            let fields: serde_json::Value = serde_json::from_str(fields.unwrap()).unwrap();
            assert!(fields.get(field).is_some(), "{system}, {kind}: {fields}");
        }
    }
}

#[test]
fn election_faults_start_an_election_or_are_reported_as_ineffective() {
    let (timeout, transfer) = ("election_timeout", "leadership_transfer");
    let run_with = |system, kind: &str, faults: &str| {
        let text = format!(
            r#"version = 1
            name = "timeout"
            title = "A timer expires"
            sim = "fast"
            sites = [{{ name = "here", nodes = 3, clients = 2 }}]
            timing = {{ duration_ms = 4000 }}
            workload = {{ operations = 30, start_ms = 500, keys = 1 }}
            faults = [{{ fault = "{kind}", at_ms = 2000, {faults} }}]"#
        );
        run(
            &Scenario::parse("timeout", &text).unwrap(),
            system,
            0,
            &RunOptions::default(),
        )
        .unwrap()
    };
    for system in [RAFT, systems::RAFT_RS, systems::RAFT_PAPER] {
        let outcome = run_with(system, transfer, r#"target = "@follower""#).outcome;
        assert_eq!(
            (outcome.verdict, outcome.leader_changes),
            (Verdict::Pass, 1),
            "{system}"
        );
        let run = run_with(system, timeout, r#"target = "n2""#);
        assert_eq!(
            run.outcome.verdict,
            Verdict::Pass,
            "{system}: {:?}",
            run.outcome.inconclusive
        );
        let mut at_n2 = run.trace.events.iter().filter(|event| event.host == HostId(2));
        let campaign = at_n2.find(|event| {
            matches!(
                event.kind,
                EventKind::Role {
                    role: Role::Candidate,
                    ..
                }
            )
        });
        assert_eq!(campaign.map(|event| event.t_ns / 100_000_000), Some(20), "{system}");
    }
    let crashed = r#"target = "n2" }, { fault = "crash", target = "n2", at_ms = 1500, for_ms = 1000"#;
    for (system, kind, faults, reason) in [
        (RAFT, transfer, r#"target = "@leader""#, "it is already the leader"),
        (systems::OMNIPAXOS, transfer, r#"target = "n2""#, "a way to request one"),
        (
            systems::RAFT_PAPER,
            timeout,
            r#"target = "@leader""#,
            "a leader has no election timer",
        ),
        (systems::RAFT_PAPER, timeout, crashed, "the node is down"),
        (
            systems::OMNIPAXOS,
            timeout,
            r#"target = "n2""#,
            "access to its election timer",
        ),
    ] {
        let reasons = run_with(system, kind, faults).outcome.inconclusive;
        assert!(
            reasons.iter().any(|found| found.contains(reason)),
            "{reason}: {reasons:?}"
        );
    }
}

/// A node rejoins while the latest snapshot predates its membership, and no further entries are written.
#[test]
fn joining_raft_rs_node_receives_snapshot_that_includes_it() {
    let run = run_scenario("every-fault", systems::RAFT_RS, 111);
    assert_eq!(run.outcome.failed_checks(), []);
    assert!(
        run.outcome.coverage.contains_key(&CoveragePoint::MembersChanged),
        "{:?}",
        run.outcome.coverage
    );
}

/// A scenario that removes members while their leader is isolated.
const REMOVED_MEMBERS_SCENARIO: &str = r#"
version = 1
name = "removed"
title = "Members are removed while their leader is isolated"
[[sites]]
name = "here"
nodes = 5
clients = 2
[latency]
local_ms = 5
wan_ms = 10
[timing]
tick_ms = 5
duration_ms = 8000
heartbeat_ms = 100
election_min_ms = 300
election_max_ms = 600
attempt_timeout_ms = 500
operation_timeout_ms = 2000
[workload]
operations = 200
start_ms = 0
keys = 3
[messages]
jitter_ms = 3
[[faults]]
fault = "membership"
at_ms = 1000
for_ms = 2000
voters = ["n1","n2","n3"]
[[faults]]
fault = "isolate"
target = "@leader"
at_ms = 1015
for_ms = 1500
"#;

/// With this seed, both the leader and one of its followers are removed, and that follower never learns of another
/// leader.
#[test]
fn removed_node_does_not_redirect_to_removed_leader() {
    let scenario = Scenario::parse("removed.toml", REMOVED_MEMBERS_SCENARIO).unwrap();
    let outcome = run(&scenario, systems::RAFT_RS, 6, &RunOptions::default())
        .unwrap()
        .outcome;
    assert_eq!(outcome.failed_checks(), []);
    assert!(
        outcome.coverage.contains_key(&CoveragePoint::MembersChanged),
        "{:?}",
        outcome.coverage
    );
}

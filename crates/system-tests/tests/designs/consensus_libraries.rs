//! End-to-end tests of the store on each consensus library.

use crate::runs::{assert_passes, new_role, run_seed};
use schism_checks::CheckName;
use schism_kv::RAFT;
use schism_run::{CompletedRun, RunOptions, System, run};
use schism_scenario::{CoveragePoint, Scenario, load};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, MessageKind, Role};
use std::collections::BTreeMap;

fn run_scenario(scenario: &str, system: System, seed: u64) -> CompletedRun {
    let scenario = load(scenario).expect("the scenario should be embedded");
    run_seed(&scenario, system, seed)
}

#[test]
fn partitions_and_crashes_lose_no_writes_and_runs_replay() {
    for scenario in ["split-brain", "power-loss"] {
        let outcome = run_scenario(scenario, schism_designs::RAFT_RS, 3).outcome;
        assert_passes(&outcome);
        assert!(outcome.acked > 0, "{scenario}");
        assert_eq!(outcome.converged, Some(true), "{scenario}");
    }

    let first = run_scenario("failover", schism_designs::RAFT_RS, 5).outcome;
    let second = run_scenario("failover", schism_designs::RAFT_RS, 5).outcome;
    assert_passes(&first);
    assert_eq!(first.digest, second.digest);
    assert!(first.acked > 0);
    assert_eq!(first.converged, Some(true));
}

#[test]
fn isolated_node_of_raft_rs_raises_its_term_only_without_pre_vote() {
    let last_term = |pre_vote| {
        let mut scenario = load("split-brain").unwrap();
        scenario.settings.pre_vote = pre_vote;
        let events = run_seed(&scenario, schism_designs::RAFT_RS, 3).trace.events;
        let terms = events.iter().filter_map(|event| match event.kind {
            EventKind::Vote { term, .. } => Some(term),
            _ => None,
        });
        terms.max().unwrap()
    };

    assert!(last_term(Some(false)) > last_term(None) + 2);
}

/// Asserts that the trace of a run has an event whose kind matches a pattern.
macro_rules! assert_has_event {
    ($run:expr, $pattern:pat $(if $guard:expr)?) => {
        let has_event = $run.trace.events.iter().any(|event| matches!(event.kind, $pattern $(if $guard)?));
        assert!(has_event, "no event matches `{}`", stringify!($pattern $(if $guard)?));
    };
}

#[track_caller]
fn assert_members_changed(run: &CompletedRun) {
    let coverage = &run.outcome.coverage;
    assert!(coverage.contains_key(&CoveragePoint::MembersChanged), "{coverage:?}");
}

#[track_caller]
fn assert_raft_checks_apply(run: &CompletedRun) {
    assert_eq!(run.outcome.failed_checks(), []);
    assert_eq!(run.outcome.properties.has_held(CheckName::LogMatching), Some(true));

    assert_has_event!(run, EventKind::Vote { committed: true, .. });
    assert_has_event!(run, EventKind::Role { role: Role::Leader, .. });
    assert_has_event!(run, EventKind::Append { at, .. } if at.leader.0 > 0);
    assert_has_event!(run, EventKind::Commit { .. });
    assert_has_event!(run, EventKind::Members { .. });
    assert_has_event!(run, EventKind::SnapshotBuilt { payload: Some(_), .. });
}

#[test]
fn raft_rs_records_every_event_needed_by_raft_checks() {
    let run = run_scenario("chaos", schism_designs::RAFT_RS, 1);

    assert_raft_checks_apply(&run);
    assert_has_event!(
        run,
        EventKind::Send {
            class: MessageKind::Heartbeat,
            ..
        }
    );

    for event in &run.trace.events {
        if let EventKind::Append { at, .. } = event.kind {
            assert_ne!(at.leader, HostId(0), "entries should record their leader");
        }
    }
}

/// The schedule of this seed includes a membership change.
#[test]
fn openraft_records_every_event_needed_by_raft_checks() {
    let run = run_scenario("every-fault", RAFT, 2);

    assert_raft_checks_apply(&run);
    assert_has_event!(run, EventKind::Purge { .. });
    assert_has_event!(run, EventKind::SnapshotInstalled { .. });
    assert_has_event!(run, EventKind::Members { joint, .. } if !joint.is_empty());
    assert_members_changed(&run);
}

/// With this seed, a leader that did not confirm its reads would serve a stale one.
#[test]
fn raft_rs_leader_with_a_slow_clock_serves_no_stale_read() {
    let outcome = run_scenario("clock-drift", schism_designs::RAFT_RS, 0).outcome;
    assert_eq!(outcome.failed_checks(), []);
}

#[test]
fn raft_paper_passes_under_faults_and_votes_once_per_term() {
    const NO_CANDIDATE: HostId = HostId::WORLD;

    let seed = 3;
    let run = run_scenario("power-loss", schism_designs::RAFT_PAPER, seed);
    assert_passes(&run.outcome);

    let mut votes = BTreeMap::new();
    for event in &run.trace.events {
        if let EventKind::Vote { term, candidate, .. } = event.kind
            && candidate != NO_CANDIDATE
        {
            let first_vote = *votes.entry((event.host, term)).or_insert(candidate);
            assert_eq!(first_vote, candidate, "{event:?}");
        }
    }
    assert!(
        votes.keys().any(|(_, term)| *term > 1),
        "there should have been a second election"
    );

    assert_has_event!(run, EventKind::ElectionTimer { after: Some(_) });
    assert_has_event!(run, EventKind::Progress { match_index: 1.., .. });
}

/// Returns the fields of the first message of `kind` that has any.
fn first_message_fields(run: &CompletedRun, kind: MessageKind) -> serde_json::Value {
    let fields = run.trace.events.iter().find_map(|event| match event.kind {
        EventKind::Send { class, payload, .. } if class == kind => run.trace.message_fields.get(&payload),
        _ => None,
    });
    serde_json::from_str(fields.unwrap()).unwrap()
}

#[test]
fn message_fields_are_recorded_on_request_and_leave_the_digest_unchanged() {
    let scenario = load("raft-basics").unwrap();
    let plain_options = RunOptions::default().with_message_descriptions(false);
    let describing_options = RunOptions::default().with_message_descriptions(true);
    let seed = 0;

    for system in [RAFT, schism_designs::RAFT_RS, schism_designs::RAFT_PAPER] {
        let plain = run(&scenario, system, seed, &plain_options).unwrap();
        let described = run(&scenario, system, seed, &describing_options).unwrap();
        assert!(plain.trace.message_fields.is_empty());
        assert_eq!(plain.outcome.digest, described.outcome.digest);

        for (kind, field) in [
            (MessageKind::Vote, "last_log_term"),
            (MessageKind::VoteReply, "vote_granted"),
            (MessageKind::AppendEntries, "prev_log_index"),
            (MessageKind::AppendEntriesReply, "success"),
        ] {
            let fields = first_message_fields(&described, kind);
            assert!(fields.get(field).is_some(), "{system}, {kind}: {fields}");
        }
    }
}

const TIMEOUT_AT_N2: &str = r#"{ fault = "election_timeout", at_ms = 2000, target = "n2" }"#;

/// Runs three nodes for four seconds. `faults` is a list of inline TOML tables.
fn run_with_faults(system: System, faults: &str) -> CompletedRun {
    let text = format!(
        r#"version = 1
            name = "timeout"
            title = "A timer expires"
            sim = "fast"
            sites = [{{ name = "here", nodes = 3, clients = 2 }}]
            timing = {{ duration_ms = 4000 }}
            workload = {{ operations = 30, start_ms = 500, keys = 1 }}
            faults = [{faults}]"#
    );
    run_seed(&Scenario::parse("timeout", &text).unwrap(), system, 0)
}

fn transfer_to(target: &str) -> String {
    format!(r#"{{ fault = "leadership_transfer", at_ms = 2000, target = "{target}" }}"#)
}

#[test]
fn leadership_transfer_changes_the_leader() {
    for system in [RAFT, schism_designs::RAFT_RS, schism_designs::RAFT_PAPER] {
        let outcome = run_with_faults(system, &transfer_to("@follower")).outcome;
        assert_passes(&outcome);
        assert_eq!(outcome.leader_changes, 1, "{system}");
    }
}

#[test]
fn election_timeout_starts_an_election() {
    for system in [RAFT, schism_designs::RAFT_RS, schism_designs::RAFT_PAPER] {
        let run = run_with_faults(system, TIMEOUT_AT_N2);
        assert_passes(&run.outcome);

        let mut at_n2 = run.trace.events.iter().filter(|event| event.host == HostId(2));
        let campaign = at_n2.find(|event| new_role(event.kind) == Some(Role::Candidate));
        let campaign_time = campaign.expect("n2 should start an election").time;
        let soon_after_timeout = ScenarioTime::from_millis(2000)..ScenarioTime::from_millis(2100);
        assert!(soon_after_timeout.contains(&campaign_time), "{system}");
    }
}

#[test]
fn ineffective_election_faults_are_reported() {
    let assert_inconclusive = |system, faults: &str, reason: &str| {
        let reasons = run_with_faults(system, faults).outcome.inconclusive;
        assert!(
            reasons.iter().any(|found| found.contains(reason)),
            "{reason}: {reasons:?}"
        );
    };

    assert_inconclusive(RAFT, &transfer_to("@leader"), "it is already the leader");
    assert_inconclusive(schism_designs::LEASE, &transfer_to("n2"), "a way to request one");
    assert_inconclusive(schism_designs::LEASE, TIMEOUT_AT_N2, "access to its election timer");

    let timeout_at_leader = r#"{ fault = "election_timeout", at_ms = 2000, target = "@leader" }"#;
    assert_inconclusive(
        schism_designs::RAFT_PAPER,
        timeout_at_leader,
        "a leader has no election timer",
    );

    let crash = r#"{ fault = "crash", target = "n2", at_ms = 1500, for_ms = 1000 }"#;
    let timeout_during_crash = format!("{TIMEOUT_AT_N2}, {crash}");
    assert_inconclusive(schism_designs::RAFT_PAPER, &timeout_during_crash, "the node is down");
}

/// A node rejoins while the latest snapshot predates its membership, and no further entries are written.
#[test]
fn joining_raft_rs_node_receives_snapshot_that_includes_it() {
    let run = run_scenario("every-fault", schism_designs::RAFT_RS, 111);
    assert_eq!(run.outcome.failed_checks(), []);
    assert_members_changed(&run);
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
    let run = run_seed(&scenario, schism_designs::RAFT_RS, 6);

    assert_eq!(run.outcome.failed_checks(), []);
    assert_members_changed(&run);
}

//! Tests of how overlapping faults combine to affect messages and disks.

use crate::fixtures::replay;
use schism_checks::Verdict;
use schism_designs::PRIMARY_BACKUP_ASYNC;
use schism_faults::kinds::{DiskErrors, Membership};
use schism_faults::schedule::{Fault, Target};
use schism_kv::RAFT;
use schism_run::{CompletedRun, RunOptions, run};
use schism_scenario::{CoveragePoint, Scenario, load};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, MessageId};
use std::collections::{BTreeMap, BTreeSet};

const SEED: u64 = 1;

const HOLD_AND_PARTITION: &str = r#"
version = 1
name = "hold-and-partition"
title = "A link is held for three seconds and partitioned during the second"
sites = [{ name = "east", nodes = 3, clients = 1 }, { name = "west", nodes = 2, clients = 1 }]
latency = { local_ms = 2, wan_ms = 10 }
timing = { tick_ms = 2, duration_ms = 6000 }
workload = { operations = 300, start_ms = 500 }

[[faults]]
fault = "hold"
at_ms = 1000
for_ms = 3000
a = ["east"]
b = ["west"]

[[faults]]
fault = "partition"
at_ms = 2000
for_ms = 1000
groups = [["east"], ["west"]]
"#;

/// Returns, for each message that was held during `period`, whether any of its copies arrived.
fn held_messages(run: &CompletedRun, period: std::ops::Range<ScenarioTime>) -> BTreeMap<MessageId, bool> {
    let mut has_arrived = BTreeMap::new();
    for event in &run.trace.events {
        if let EventKind::Hold { message, .. } = event.kind
            && period.contains(&event.time)
        {
            has_arrived.insert(message, false);
        }
    }

    for event in &run.trace.events {
        if let EventKind::Deliver { message, .. } | EventKind::Discard { message, .. } = event.kind
            && has_arrived.contains_key(&message)
        {
            has_arrived.insert(message, true);
        }
    }
    has_arrived
}

#[test]
fn partition_overrides_hold() {
    let scenario = Scenario::parse("hold-and-partition", HOLD_AND_PARTITION).unwrap();
    let run = run(&scenario, RAFT, SEED, &RunOptions::default()).unwrap();
    assert!(run.outcome.violations.is_empty(), "{:?}", run.outcome.violations);

    let before = held_messages(&run, ScenarioTime::from_secs(1)..ScenarioTime::from_secs(2));
    assert!(before.len() > 10, "messages should be held before the partition");
    for (message, has_arrived) in before {
        assert!(!has_arrived, "{message:?} should not survive the partition");
    }

    let during = held_messages(&run, ScenarioTime::from_secs(2)..ScenarioTime::from_secs(3));
    assert_eq!(during.len(), 0, "messages should be dropped instead of held");

    let after = held_messages(&run, ScenarioTime::from_secs(3)..ScenarioTime::from_secs(4));
    assert!(
        after.values().any(|has_arrived| *has_arrived),
        "messages held after the partition should eventually arrive"
    );
}

/// Counts the crashes of n2 under simultaneous faults, each of which fails the disk operation with the given number.
fn count_crashes(failing_operations: &[u64]) -> usize {
    let at_ms = 2000;
    let for_ms = Some(6000);
    let to_fault = |operation: &u64| {
        let error = DiskErrors::new(Target("n2".into())).at_operation(*operation);
        Fault::new(at_ms, for_ms, error)
    };

    let mut scenario = load("every-fault").unwrap();
    scenario.nemesis = None;
    scenario.settings.timing.duration_ms = 8000;
    scenario.faults = failing_operations.iter().map(to_fault).collect();

    let seed = 2;
    let run = run(&scenario, RAFT, seed, &RunOptions::default()).unwrap();
    assert_eq!(run.outcome.violations.len(), 0);

    let events_of_n2 = run.trace.events.iter().filter(|event| event.host == HostId(2));
    events_of_n2.filter(|event| event.kind == EventKind::Crash).count()
}

/// A node crashes and restarts each time its storage fails.
#[test]
fn each_disk_error_fails_its_own_operation() {
    assert_eq!(count_crashes(&[5]), 1);
    assert_eq!(count_crashes(&[100]), 1);
    assert_eq!(count_crashes(&[5, 100]), 2);
    assert_eq!(count_crashes(&[100, 5]), 2);
}

#[test]
fn docs_list_default_nemesis_ranges() {
    let page = include_str!("../../../../docs/reference/generators.md");
    let ranges = page.split("[nemesis.ranges]").nth(1).unwrap();
    for (field, value) in toml::Table::try_from(schism_faults::nemesis_ranges::NemesisRanges::default()).unwrap() {
        assert!(ranges.contains(&format!("{field} = {value}")), "{field} = {value}");
    }
}

/// Returns a scenario whose only fault reduces the voters from five to three, and later restores them.
fn temporary_three_voters() -> Scenario {
    let mut scenario = load("every-fault").unwrap();
    scenario.nemesis = None;
    scenario.workload.operations = 400;

    let at_ms = 4000;
    let for_ms = Some(6000);
    let voters = ["n1", "n2", "n3"].map(|name| Target(name.into())).to_vec();
    scenario.faults = vec![Fault::new(at_ms, for_ms, Membership::from_voters(voters))];
    scenario
}

#[test]
fn membership_changes_and_reverts_by_joint_consensus() {
    let changed = run(&temporary_three_voters(), RAFT, SEED, &RunOptions::default()).unwrap();
    assert_eq!(
        changed.outcome.verdict,
        Verdict::Pass,
        "{:?}",
        changed.outcome.violations
    );
    assert!(changed.outcome.coverage[&CoveragePoint::MembersChanged] >= 2);

    // The voters change from five to three and back, so each size occurs both alone and in a joint configuration.
    let mut uniform_sizes = BTreeSet::new();
    let mut joint_sizes = BTreeSet::new();
    for event in &changed.trace.events {
        let EventKind::Members { voters, joint, .. } = event.kind else {
            continue;
        };
        if joint.is_empty() {
            uniform_sizes.insert(voters.len());
        } else {
            joint_sizes.insert(voters.len());
        }
    }
    assert_eq!(uniform_sizes, [3, 5].into());
    assert_eq!(joint_sizes, [3, 5].into());
}

#[test]
fn membership_fault_is_inconclusive_if_the_members_are_fixed() {
    let fixed = run(
        &temporary_three_voters(),
        PRIMARY_BACKUP_ASYNC,
        SEED,
        &RunOptions::default(),
    )
    .unwrap()
    .outcome;
    assert_eq!(fixed.verdict, Verdict::Inconclusive);
    assert!(
        fixed
            .inconclusive
            .iter()
            .any(|reason| reason.contains("members of this system are fixed")),
        "{fixed:?}"
    );
}

#[test]
fn point_of_property_tests_is_listed_and_checked_if_required() {
    let outcome_requiring = |points: &[CoveragePoint]| {
        let mut scenario = load("split-brain").unwrap();
        scenario.coverage = points.to_vec();
        run(&scenario, RAFT, SEED, &RunOptions::default()).unwrap().outcome
    };
    let dropped = CoveragePoint::MessageDroppedByPartition;
    let removed = CoveragePoint::NodeRemoved;

    assert!(!outcome_requiring(&[]).coverage.contains_key(&dropped));

    let met = outcome_requiring(&[dropped]);
    assert_eq!(met.verdict, Verdict::Pass);
    assert!(met.coverage[&dropped] > 0);

    let missed = outcome_requiring(&[removed]);
    assert_eq!(missed.verdict, Verdict::Inconclusive);
    assert_eq!(missed.coverage[&removed], 0);
}

#[test]
fn missed_coverage_point_makes_run_inconclusive() {
    let mut scenario = load("split-brain").unwrap();
    scenario.workload.operations = 300;
    scenario.coverage = vec![CoveragePoint::SnapshotInstalled, CoveragePoint::LeaderPaused];

    let outcome = run(&scenario, RAFT, SEED, &RunOptions::default()).unwrap().outcome;
    assert_eq!(outcome.verdict, Verdict::Inconclusive);
    assert!(
        outcome
            .inconclusive
            .iter()
            .any(|reason| reason.starts_with("required coverage point leader_paused was not hit")),
        "{outcome:?}"
    );
}

/// Runs three nodes under `faults` from 5 s to 6 s. Before that, a crash moves the leadership away from n1, so that the
/// roles are not those at startup.
fn run_after_failover(faults: &[&str]) -> CompletedRun {
    let faults: String = faults
        .iter()
        .map(|fault| format!("{{ at_ms = 5000, for_ms = 1000, {fault} }},"))
        .collect();
    let text = format!(
        r#"version = 1
            name = "roles"
            title = "The link between the leader and a follower fails"
            sim = "fast"
            sites = [{{ name = "here", nodes = 3, clients = 3 }}]
            timing = {{ duration_ms = 7000 }}
            workload = {{ operations = 150, start_ms = 500, keys = 2 }}
            faults = [{{ at_ms = 1000, for_ms = 3000, fault = "crash", target = "n1" }}, {faults}]"#
    );

    let scenario = Scenario::parse("roles", &text).unwrap();
    run(&scenario, RAFT, SEED, &RunOptions::default()).unwrap()
}

/// Returns the hosts that receive a message from `sender` during `period`.
fn receivers_of<'a>(run: &'a CompletedRun, sender: &str, period: std::ops::Range<ScenarioTime>) -> BTreeSet<&'a str> {
    let events = run.trace.events.iter().filter(|event| period.contains(&event.time));
    events
        .filter(|event| matches!(event.kind, EventKind::Deliver { from, .. } if run.trace.name(from) == sender))
        .map(|event| run.trace.name(event.host))
        .collect()
}

/// Asserts that `faults` keep the leader's messages from the follower n1, and from no other host.
fn assert_only_follower_is_unreachable(faults: &[&str]) {
    let run = run_after_failover(faults);
    assert_eq!(
        run.outcome.verdict,
        Verdict::Pass,
        "{faults:?}: {:?}",
        run.outcome.inconclusive
    );

    // Each fault lists the leader, and then the follower.
    let targets = schism_report::compare::resolved_role_targets(&run);
    let leader = &targets[0].host;
    assert_ne!(leader, "n1");
    for pair in targets.chunks(2) {
        assert_eq!(pair[0].host, *leader, "{targets:?}");
        assert_eq!(pair[1].host, "n1", "{targets:?}");
    }

    // The faults last from 5 s to 6 s. The leader still reaches two hosts: the other follower and that of the clients.
    let after_earlier_messages = ScenarioTime::from_millis(5050);
    let receivers = receivers_of(&run, leader, after_earlier_messages..ScenarioTime::from_secs(6));
    assert_eq!(receivers.len(), 2, "{faults:?}: {receivers:?}");
    assert!(!receivers.contains("n1"), "{faults:?}: {receivers:?}");

    assert_eq!(replay(&run, RAFT).outcome.digest, run.outcome.digest);
}

#[test]
fn link_faults_can_connect_the_leader_and_a_follower() {
    assert_only_follower_is_unreachable(&[
        r#"fault = "one_way", from = ["@leader"], to = ["@follower"]"#,
        r#"fault = "one_way", from = ["@follower"], to = ["@leader"]"#,
    ]);

    for fault in [
        r#"fault = "messages", from = ["@leader"], to = ["@follower"], loss_ppm = 1000000"#,
        r#"fault = "partition", groups = [["@follower"], ["@leader"]]"#,
        r#"fault = "flapping", groups = [["@leader"], ["@follower"]], down_ms = 1000, up_ms = 1"#,
        r#"fault = "hold", a = ["@leader"], b = ["@follower"]"#,
        r#"fault = "latency", a = ["@follower"], b = ["@leader"], extra_ms = 1000"#,
    ] {
        assert_only_follower_is_unreachable(&[fault]);
    }
}

/// The other nodes restart at the same time and keep their disks, so the cluster has lost nothing.
#[test]
fn wiped_node_restarts_empty_and_is_not_blamed() {
    let text = r#"
version = 1
name = "wipe"
title = "A follower returns with an empty disk"
sites = [{ name = "a", nodes = 3, clients = 3 }]
timing = { duration_ms = 9000 }
workload = { operations = 100 }
faults = [
  { fault = "crash", at_ms = 5000, for_ms = 1000, target = "n1" },
  { fault = "crash", at_ms = 5000, for_ms = 1000, target = "n2" },
  { fault = "wipe", at_ms = 5000, for_ms = 1000, target = "n3" },
]
"#;
    let scenario = Scenario::parse("wipe", text).unwrap().prefer_fast();
    let run = run(&scenario, RAFT, SEED, &RunOptions::default()).unwrap();

    let at_n3 = run
        .trace
        .events
        .iter()
        .filter(|event| event.host == HostId(3))
        .map(|event| event.kind);
    let mut after_wipe = at_n3.skip_while(|kind| *kind != EventKind::Wipe);
    let found = after_wipe.find(|kind| matches!(kind, EventKind::FoundLog { .. }));
    assert_eq!(found, Some(EventKind::FoundLog { last: None }));
    assert!(run.outcome.violations.is_empty(), "{:?}", run.outcome.violations);
}

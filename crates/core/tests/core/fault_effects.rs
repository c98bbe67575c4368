//! Tests of how overlapping faults combine to affect messages and disks.

use crate::fixtures::replay;
use schism_core::fault::kinds::DiskErrors;
use schism_core::fault::schedule::{Fault, Target};
use schism_core::run::{CompletedRun, RunOptions, Verdict, run};
use schism_core::scenario::{Scenario, load};
use schism_core::trace::{DropReason, EventKind, HostId, MessageId};
use schism_engines::systems::PRIMARY_BACKUP_ASYNC;
use schism_kv::RAFT;
use std::collections::{BTreeMap, BTreeSet};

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

/// Returns two values for each held message: the time in milliseconds at which it was held, and the outcome of each of
/// its copies. An outcome is the drop reason, or `None` if the copy was delivered.
fn held_message_outcomes(run: &CompletedRun) -> BTreeMap<MessageId, (u64, Vec<Option<DropReason>>)> {
    let mut outcomes_by_message = BTreeMap::new();
    for event in &run.trace.events {
        if let EventKind::Hold { message, .. } = event.kind {
            outcomes_by_message.insert(message, (event.t_ns / 1_000_000, Vec::new()));
        }
    }
    for event in &run.trace.events {
        let (message, outcome) = match event.kind {
            EventKind::Deliver { message, .. } | EventKind::Discard { message, .. } => (message, None),
            EventKind::Drop { message, reason, .. } => (message, Some(reason)),
            _ => continue,
        };
        if let Some((_, copies)) = outcomes_by_message.get_mut(&message) {
            copies.push(outcome);
        }
    }
    outcomes_by_message
}

#[test]
fn partition_overrides_hold() {
    let scenario = Scenario::parse("hold-and-partition", HOLD_AND_PARTITION).unwrap();
    let run = run(&scenario, RAFT, 1, &RunOptions::default()).unwrap();
    assert!(run.outcome.violations.is_empty(), "{:?}", run.outcome.violations);
    let outcomes = held_message_outcomes(&run);
    let held = |from_ms: u64, until_ms: u64| {
        outcomes
            .values()
            .filter(move |(at, _)| (from_ms..until_ms).contains(at))
    };
    assert!(
        held(1000, 2000).count() > 10,
        "messages should be held before the partition"
    );
    for (at_ms, outcome) in held(1000, 2000) {
        assert!(
            !outcome.contains(&None),
            "a message held at {at_ms} ms should not survive the partition: {outcome:?}"
        );
    }
    assert_eq!(
        held(2000, 3000).count(),
        0,
        "during the partition, messages should be dropped instead of held"
    );
    assert!(
        held(3000, 4000).any(|(_, outcome)| outcome.contains(&None)),
        "messages held after the partition should eventually arrive"
    );
}

/// A node crashes and restarts each time its storage fails.
#[test]
fn each_disk_error_fails_its_own_operation() {
    let count_crashes = |operations: &[u64]| {
        let mut scenario = schism_core::scenario::load("every-fault").unwrap();
        scenario.nemesis = None;
        scenario.settings.timing.duration_ms = 8000;
        let error = |n: &u64| DiskErrors {
            target: Target("n2".into()),
            at_operation: Some(*n),
        };
        let fault = |n: &u64| Fault::new(2000, Some(6000), error(n));
        scenario.faults = operations.iter().map(fault).collect();
        let run = run(&scenario, RAFT, 2, &RunOptions::default()).unwrap();
        assert_eq!(run.outcome.violations.len(), 0);
        run.trace
            .events
            .iter()
            .filter(|event| event.kind == EventKind::Crash && event.host.index() == 2)
            .count()
    };
    assert_eq!(
        [&[5][..], &[100], &[5, 100], &[100, 5]].map(count_crashes),
        [1, 1, 2, 2]
    );
}

#[test]
fn docs_list_default_nemesis_ranges() {
    let page = include_str!("../../../../docs/reference/faults.md");
    let ranges = page.split("[nemesis.ranges]").nth(1).unwrap();
    for (field, value) in toml::Table::try_from(schism_core::fault::nemesis_ranges::NemesisRanges::default()).unwrap() {
        assert!(ranges.contains(&format!("{field} = {value}")), "{field} = {value}");
    }
}

/// The schedule contains only a membership change and its reversal.
#[test]
fn membership_changes_and_reverts_by_joint_consensus() {
    use schism_core::fault::kinds::Membership;
    use schism_core::scenario::CoveragePoint;
    use schism_core::trace::{EventKind, HostSet};
    let mut scenario = load("every-fault").unwrap();
    scenario.nemesis = None;
    scenario.workload.operations = 400;
    let voters = ["n1", "n2", "n3"].map(|name| Target(name.into())).to_vec();
    scenario.faults = vec![Fault::new(4000, Some(6000), Membership::from_voters(voters))];
    let changed = run(&scenario, RAFT, 1, &RunOptions::default()).unwrap();
    assert_eq!(
        changed.outcome.verdict,
        Verdict::Pass,
        "{:?}",
        changed.outcome.violations
    );
    assert!(changed.outcome.coverage[&CoveragePoint::MembersChanged] >= 2);
    let mut sizes: Vec<(usize, bool)> = changed
        .trace
        .events
        .iter()
        .filter_map(|event| match event.kind {
            EventKind::Members { voters, joint, .. } => Some((voters.len(), joint != HostSet::EMPTY)),
            _ => None,
        })
        .collect();
    sizes.dedup();
    sizes.sort_unstable();
    sizes.dedup();
    assert_eq!(sizes, [(3, false), (3, true), (5, false), (5, true)]);
    // For a system with static membership, the run is inconclusive.
    let fixed = run(&scenario, PRIMARY_BACKUP_ASYNC, 1, &RunOptions::default())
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
fn missed_coverage_point_makes_run_inconclusive() {
    use schism_core::scenario::CoveragePoint;
    let mut scenario = load("split-brain").unwrap();
    scenario.workload.operations = 300;
    scenario.coverage = vec![CoveragePoint::SnapshotInstalled, CoveragePoint::LeaderPaused];
    let outcome = run(&scenario, RAFT, 1, &RunOptions::default()).unwrap().outcome;
    assert_eq!(outcome.verdict, Verdict::Inconclusive);
    assert!(
        outcome
            .inconclusive
            .iter()
            .any(|reason| reason.starts_with("required coverage point leader_paused was not hit")),
        "{outcome:?}"
    );
}

/// The first fault moves the leadership away from n1, so that the roles are not those at startup.
#[test]
fn link_faults_can_connect_the_leader_and_a_follower() {
    let one_way = |from, to| format!(r#"fault = "one_way", from = ["{from}"], to = ["{to}"]"#);
    for faults in [
        vec![one_way("@leader", "@follower"), one_way("@follower", "@leader")],
        vec![r#"fault = "messages", from = ["@leader"], to = ["@follower"], loss_ppm = 1000000"#.to_owned()],
        vec![r#"fault = "partition", groups = [["@follower"], ["@leader"]]"#.to_owned()],
        vec![r#"fault = "flapping", groups = [["@leader"], ["@follower"]], down_ms = 1000, up_ms = 1"#.to_owned()],
        vec![r#"fault = "hold", a = ["@leader"], b = ["@follower"]"#.to_owned()],
        vec![r#"fault = "latency", a = ["@follower"], b = ["@leader"], extra_ms = 1000"#.to_owned()],
    ] {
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
        let run = run(&scenario, RAFT, 1, &RunOptions::default()).unwrap();
        assert_eq!(
            run.outcome.verdict,
            Verdict::Pass,
            "{faults}: {:?}",
            run.outcome.inconclusive
        );
        let targets = schism_core::compare::resolved_role_targets(&run);
        let leader = &targets[0].host;
        assert_ne!(leader, "n1");
        assert!(
            targets
                .chunks(2)
                .all(|pair| pair[0].host == *leader && pair[1].host == "n1"),
            "{targets:?}"
        );
        let during = run
            .trace
            .events
            .iter()
            .filter(|event| (5_050_000_000..6_000_000_000).contains(&event.t_ns));
        let receivers: BTreeSet<&str> = during
            .filter(|event| matches!(event.kind, EventKind::Deliver { from, .. } if run.trace.name(from) == leader))
            .map(|event| run.trace.name(event.host))
            .collect();
        assert!(
            receivers.len() == 2 && !receivers.contains("n1"),
            "{faults}: {receivers:?}"
        );
        assert_eq!(replay(&run, RAFT).outcome.digest, run.outcome.digest);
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
    let run = run(&scenario, RAFT, 1, &RunOptions::default()).unwrap();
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

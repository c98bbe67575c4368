//! What overlapping faults do to messages on the simulated network, and to disks, as the fold says.

use schism::fault::kinds::DiskErrors;
use schism::fault::model::{Fault, Target};
use schism::run::System;
use schism::run::{Options, Run, Verdict, run};
use schism::scenario::{Scenario, load};
use schism::trace::{DropReason, MessageId, What};
use std::collections::BTreeMap;

const HELD_AND_CUT: &str = r#"
version = 1
name = "held-and-cut"
title = "A link is held for three seconds and cut for the middle one"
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

/// When each message was held back, and its fate: handled, or dropped for a reason.
fn fates(run: &Run) -> BTreeMap<MessageId, (u64, Vec<Option<DropReason>>)> {
    let mut fates = BTreeMap::new();
    for event in &run.trace.events {
        if let What::Hold { message, .. } = event.what {
            fates.insert(message, (event.t_ns / 1_000_000, Vec::new()));
        }
    }
    for event in &run.trace.events {
        let (message, fate) = match event.what {
            What::Deliver { message, .. } | What::Discard { message, .. } => (message, None),
            What::Drop { message, reason, .. } => (message, Some(reason)),
            _ => continue,
        };
        if let Some((_, of_message)) = fates.get_mut(&message) {
            of_message.push(fate);
        }
    }
    fates
}

#[test]
fn a_cut_wins_over_a_hold() {
    let scenario = Scenario::parse("held-and-cut", HELD_AND_CUT).unwrap();
    let run = run(&scenario, System::RAFT, 1, &Options::default()).unwrap();
    assert!(run.outcome.violations.is_empty(), "{:?}", run.outcome.violations);
    let fates = fates(&run);
    let held = |from_ms: u64, until_ms: u64| fates.values().filter(move |(at, _)| (from_ms..until_ms).contains(at));
    assert!(held(1000, 2000).count() > 10, "messages are held before the cut");
    for (at_ms, fate) in held(1000, 2000) {
        assert!(!fate.contains(&None), "held at {at_ms} ms, it must not outlive the cut: {fate:?}");
    }
    assert_eq!(held(2000, 3000).count(), 0, "while the link is cut nothing is held: it is lost");
    assert!(held(3000, 4000).any(|(_, fate)| fate.contains(&None)), "what is held after the cut arrives in the end");
}

/// A node stops when its storage fails, and starts again.
#[test]
fn each_single_error_of_a_disk_strikes_at_its_own_operation() {
    let stops = |operations: &[u64]| {
        let mut scenario = schism::scenario::load("every-fault").unwrap();
        scenario.nemesis = None;
        scenario.timing.duration_ms = 8000;
        let error = |n: &u64| DiskErrors { target: Target("n2".into()), at_operation: Some(*n) }.into();
        let fault = |n: &u64| Fault { at_ms: 2000, for_ms: Some(6000), kind: error(n), when: None };
        scenario.faults = operations.iter().map(fault).collect();
        let run = run(&scenario, System::RAFT, 2, &Options::default()).unwrap();
        assert_eq!(run.outcome.violations.len(), 0);
        run.trace.events.iter().filter(|event| event.what == What::Crash && event.host.index() == 2).count()
    };
    assert_eq!([&[5][..], &[100], &[5, 100], &[100, 5]].map(stops), [1, 1, 2, 2]);
}

#[test]
fn the_page_says_what_the_nemesis_draws_from() {
    let page = include_str!("../docs/FAULTS.md");
    let ranges = page.split("[nemesis.ranges]").nth(1).unwrap();
    for (field, value) in toml::Table::try_from(schism::fault::ranges::Ranges::default()).unwrap() {
        assert!(ranges.contains(&format!("{field} = {value}")), "{field} = {value}");
    }
}

/// Other members, and back again, under a schedule that does nothing else.
#[test]
fn members_change_by_joint_consensus_and_back_again() {
    use schism::fault::kinds::Membership;
    use schism::scenario::Situation;
    use schism::trace::{HostSet, What};
    let mut scenario = load("every-fault").unwrap();
    scenario.nemesis = None;
    scenario.workload.operations = 400;
    let voters = ["n1", "n2", "n3"].map(|name| Target(name.into())).to_vec();
    scenario.faults = vec![Fault { at_ms: 4000, for_ms: Some(6000), kind: Membership { voters }.into(), when: None }];
    let changed = run(&scenario, System::RAFT, 1, &Options::default()).unwrap();
    assert_eq!(changed.outcome.verdict, Verdict::Pass, "{:?}", changed.outcome.violations);
    assert!(changed.outcome.situations[&Situation::MembersChanged] >= 2);
    let mut sizes: Vec<(usize, bool)> = changed
        .trace
        .events
        .iter()
        .filter_map(|event| match event.what {
            What::Members { voters, joint, .. } => Some((voters.len(), joint != HostSet::EMPTY)),
            _ => None,
        })
        .collect();
    sizes.dedup();
    sizes.sort_unstable();
    sizes.dedup();
    assert_eq!(sizes, [(3, false), (3, true), (5, false), (5, true)]);
    // Where members are fixed, such a run proves nothing.
    let fixed = run(&scenario, System::PRIMARY_BACKUP_ASYNC, 1, &Options::default()).unwrap().outcome;
    assert_eq!(fixed.verdict, Verdict::Inconclusive);
    assert!(fixed.inconclusive.iter().any(|why| why.contains("members of this system are fixed")), "{fixed:?}");
}

/// A required situation that does not occur makes a run inconclusive.
#[test]
fn a_run_without_a_required_situation_is_inconclusive() {
    use schism::scenario::Situation;
    let mut scenario = load("split-brain").unwrap();
    scenario.workload.operations = 300;
    scenario.situations = vec![Situation::SnapshotInstalled, Situation::LeaderPaused];
    let outcome = run(&scenario, System::RAFT, 1, &Options::default()).unwrap().outcome;
    assert_eq!(outcome.verdict, Verdict::Inconclusive);
    assert!(outcome.inconclusive.iter().any(|why| why.starts_with("leader_paused never occurred")), "{outcome:?}");
}

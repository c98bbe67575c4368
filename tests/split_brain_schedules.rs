//! The property of `tests/split_brain.rs` under fixed fault schedules: all of those within small bounds, and a few that
//! generated cases rarely reach.
//!
//! Cargo runs these tests only if the generated cases pass, so these do not explain the same bug again.

use schism_checks::CheckName;
use schism_faults::kinds::{Crash, Membership, Messages, Partition, SlowDisk};
use schism_faults::schedule::{MessageChaos, Target};
use schism_faults::step::{Action, Direction, End, Links, Node, Nodes, Peers, Start, Step, Traffic};
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_property_tests::{
    FIRST_LEADER, Failure, ScenarioBuilder, Schedule, check_schedules, every_schedule, is_safe_and_recovers,
    power_loss_schedules,
};
use schism_run::RunOutcome;
use schism_scenario::CoveragePoint;
use schism_trace::{HostId, MessageKind};
use std::ops::Range;

/// The period for which [`remove_and_add`] removes a node. It lasts for several election timeouts.
const REMOVAL_MS: Range<u64> = 300..2200;

/// The duration of a run with one failover.
const SHORT_RUN_MS: u64 = 1000;

/// Counts the runs in which `check` had evidence, and found no violation.
fn count_held(outcomes: &[RunOutcome], check: CheckName) -> usize {
    outcomes
        .iter()
        .filter(|outcome| outcome.properties.has_held(check) == Some(true))
        .count()
}

#[test]
fn raft_never_split_brains_in_any_small_schedule() -> Result<(), Failure> {
    let bounds = [
        "nodes=3,phases=1,links=directed,restarts",
        "nodes=3,phases=3,links=partitions,until=leader_elected",
        "nodes=4,phases=2,links=partitions",
    ];
    let cases: Vec<Schedule> = bounds.into_iter().flat_map(every_schedule).collect();

    check_schedules(&cases, &RAFT, |outcome| {
        is_safe_and_recovers(outcome) && outcome.is_conclusive()
    })?;
    Ok(())
}

#[test]
fn dual_primary_split_brains_under_every_long_partition() -> Result<(), Failure> {
    let cases = every_schedule("nodes=4,phases=1,length=6,links=partitions");

    check_schedules(&cases, &DUAL_PRIMARY, |outcome| {
        let has_partition = !outcome.fault_kinds.is_empty();
        outcome.violates(CheckName::SplitBrain) == has_partition
    })?;
    Ok(())
}

#[test]
fn raft_recovers_from_a_power_loss_at_any_disk_operation() -> Result<(), Failure> {
    // A run is inconclusive if a node makes too few disk operations to reach one of its power losses.
    check_schedules(&power_loss_schedules(), &RAFT, is_safe_and_recovers)?;
    Ok(())
}

/// A deposed leader must neither serve a read because of a late response, nor refuse a write that has taken effect. In
/// generated cases, other faults often prevent both situations.
#[test]
fn raft_never_split_brains_while_its_leader_stalls() -> Result<(), Failure> {
    let node_count = 3;
    let mut scenario = ScenarioBuilder::new(node_count);
    scenario.settings.timing.duration_ms = 1300;
    scenario.settings.timing.late_refusal_ms = Some(50);
    scenario.snapshot_often();
    scenario.steps = stall_leader();

    let mut cases = Vec::new();
    for seed in 1..=60 {
        // With the long timeout, a client waits for the leader until the stall has ended.
        scenario.settings.timing.attempt_timeout_ms = if seed % 2 == 0 { 1000 } else { 100 };
        cases.push(scenario.to_schedule(seed));
    }

    for outcome in check_schedules(&cases, &RAFT, is_safe_and_recovers)? {
        assert!(
            outcome.leader_changes > 0,
            "the leader was not replaced with seed {}",
            outcome.seed
        );
    }
    Ok(())
}

/// Returns steps after which the leader reaches no follower and has a slow clock, but still receives their earlier
/// responses. The stall is long enough for another leader to commit a write.
fn stall_leader() -> Vec<Step> {
    let links = |direction| Links {
        peers: Peers::OtherNodes,
        direction,
    };

    let late_responses = Action::Reordering {
        traffic: Traffic {
            links: links(Direction::Incoming),
            kind: Some(MessageKind::AppendEntriesReply),
            percent: 100,
        },
        max_delay_ms: 800,
    };
    vec![
        timed_step(Node::Leader, 60, late_responses, 120),
        timed_step(Node::Leader, 120, Action::Partition(links(Direction::Outgoing)), 620),
        timed_step(Node::Leader, 0, Action::Clock { drift_percent: -90 }, 620),
    ]
}

/// Returns a step that applies `action` to `node`, `delay_ms` after the start of the previous step.
fn timed_step(node: Node, delay_ms: u64, action: Action, duration_ms: u64) -> Step {
    Step {
        start: Start::AfterMs(delay_ms),
        action,
        target: Nodes::One(node),
        end: End::AfterMs(duration_ms),
    }
}

/// The other runs are too short to show that a majority which stays connected is never served.
#[test]
fn raft_serves_a_connected_majority_whichever_links_fail() -> Result<(), Failure> {
    let mut cases = every_schedule("nodes=3,phases=1,length=9,links=directed");
    // It takes five nodes for a leader to lose its quorum and still reach a member of the majority.
    cases.push(Schedule::new(schism_scenario::load("partial-partition").unwrap(), 0));

    // The same holds if the leader reaches all nodes, but its entries reach only one.
    let mut lost_entries = ScenarioBuilder::new(4);
    let others = vec![HostId(3).into(), HostId(4).into()];
    lost_entries.inject(300..3000, lose_entries(others));
    cases.push(lost_entries.to_schedule(0));

    let outcomes = check_schedules(&cases, &RAFT, is_safe_and_recovers)?;

    // Of the 64 schedules of three nodes, 27 disconnect every pair, and one has no fault.
    assert_eq!(count_held(&outcomes, CheckName::ConnectedMajority), 36 + 2);
    Ok(())
}

/// The rules of the Raft dissertation's section 4.2 can be checked only without other faults.
#[test]
fn raft_stays_available_while_any_node_is_removed_and_added() -> Result<(), Failure> {
    // Each voter of each cluster with two to four voters is removed in turn.
    let mut removals = Vec::new();
    for voter_count in 2..=4 {
        for node in 1..=voter_count {
            removals.push((voter_count, HostId(node)));
        }
    }

    let mut cases = Vec::new();
    for (seed, (voter_count, removed)) in (1..).zip(removals) {
        let mut undisturbed = remove_and_add(voter_count, removed);
        undisturbed.settings.requires_available_reconfiguration = true;

        let mut interrupted = remove_and_add(voter_count, removed);
        interrupt_removal(&mut interrupted);

        for scenario in [undisturbed, interrupted] {
            cases.push(scenario.to_schedule(seed));
        }
    }

    let outcomes = check_schedules(&cases, &RAFT, is_safe_and_recovers)?;

    let undisturbed_count = cases.len() / 2;
    assert_eq!(count_held(&outcomes, CheckName::Reconfiguration), undisturbed_count);
    Ok(())
}

/// The leader's appends are lost from some point of the change on, and then it restarts.
#[test]
fn raft_recovers_wherever_a_promotion_is_interrupted() -> Result<(), Failure> {
    const PROMOTION_MS: u64 = 300;
    const CRASH_MS: Range<u64> = 450..500;

    let mut cases = Vec::new();
    for (node_count, voter_count) in [(2, 1), (3, 1), (3, 2), (4, 2)] {
        for delay_ms in (0..60).step_by(5) {
            let mut scenario = with_learners(node_count, voter_count, PROMOTION_MS);
            scenario.inject(PROMOTION_MS + delay_ms..CRASH_MS.end, lose_entries(Vec::new()));
            scenario.inject(
                CRASH_MS,
                Crash {
                    target: FIRST_LEADER.into(),
                },
            );
            cases.push(scenario.to_schedule(delay_ms));
        }
    }

    check_schedules(&cases, &RAFT, is_safe_and_recovers)?;
    Ok(())
}

/// A learner must not count towards the quorum of whichever side it is on.
#[test]
fn raft_never_split_brains_under_any_partition_with_a_learner() -> Result<(), Failure> {
    let mut cases = Vec::new();
    for partner in 1..4 {
        for seed in 0..4 {
            let mut scenario = with_learners(4, 3, SHORT_RUN_MS);
            let mut others = scenario.nodes();
            let pair = vec![others.remove(partner), others.remove(0)];

            let groups = vec![pair, others];
            scenario.inject(200..SHORT_RUN_MS, Partition { groups });
            cases.push(scenario.to_schedule(seed));
        }
    }

    check_schedules(&cases, &RAFT, is_safe_and_recovers)?;
    Ok(())
}

/// The generated cases have so little data that a snapshot usually fits into one message. Here, the sessions of many clients
/// need several.
#[test]
fn raft_assembles_a_snapshot_whose_chunks_are_lost_reordered_or_duplicated() -> Result<(), Failure> {
    let traffic = Traffic {
        links: Links {
            peers: Peers::OtherNodes,
            direction: Direction::Both,
        },
        kind: Some(MessageKind::InstallSnapshot),
        percent: 50,
    };
    let max_delay_ms = 100;
    let actions = [
        Action::Loss(traffic.clone()),
        Action::Reordering {
            traffic: traffic.clone(),
            max_delay_ms,
        },
        Action::Duplication { traffic, max_delay_ms },
    ];

    let mut cases = Vec::new();
    for action in actions {
        let mut scenario = ScenarioBuilder::new(3);
        scenario.set_clients(40);
        scenario.workload.operations = 200;
        scenario.settings.entries_per_message = Some(1);
        scenario.snapshot_often();

        let follower = Node::Index(2);
        scenario.steps = vec![
            timed_step(follower, 200, Action::Crash, 1800),
            timed_step(follower, 1700, action, 1000),
        ];
        cases.extend((0..4).map(|seed| scenario.to_schedule(seed)));
    }

    for outcome in check_schedules(&cases, &RAFT, is_safe_and_recovers)? {
        assert!(outcome.coverage.contains_key(&CoveragePoint::SnapshotInstalled));
    }
    Ok(())
}

/// Returns a short scenario in which only the first `voter_count` nodes vote until `promotion_ms`.
fn with_learners(node_count: u16, voter_count: usize, promotion_ms: u64) -> ScenarioBuilder {
    let mut scenario = ScenarioBuilder::new(node_count);
    scenario.settings.timing.duration_ms = SHORT_RUN_MS;

    let mut voters = scenario.nodes();
    let learners = voters.split_off(voter_count);
    scenario.inject(0..promotion_ms, Membership::from_voters(voters).with_learners(learners));
    scenario
}

/// Returns a scenario with `voter_count` voters, one learner and a healthy network. The voter `removed` leaves, and
/// returns with a slow disk.
fn remove_and_add(voter_count: u16, removed: HostId) -> ScenarioBuilder {
    let mut scenario = ScenarioBuilder::new(voter_count + 1);
    // A pre-vote would keep the removed node from requesting votes at all.
    scenario.settings.pre_vote = Some(false);

    let nodes = scenario.nodes();
    let (voters, learners) = nodes.split_at(voter_count.into());
    let mut members = Membership::from_voters(voters.to_vec()).with_learners(learners.to_vec());
    scenario.inject(0..REMOVAL_MS.end, members.clone());

    // The node is a member again once the membership faults end.
    let target = Target::from(removed);
    members.voters.retain(|voter| *voter != target);
    scenario.inject(REMOVAL_MS, members);

    let end_ms = scenario.settings.timing.duration_ms;
    scenario.inject(REMOVAL_MS.end..end_ms, SlowDisk { target, extra_ms: 40 });
    scenario
}

/// Changes a scenario of [`remove_and_add`], so that the leader restarts while only its own log has the removal.
fn interrupt_removal(scenario: &mut ScenarioBuilder) {
    let crash_ms = REMOVAL_MS.start + 100;
    let restart_ms = crash_ms + 50;
    scenario.inject(REMOVAL_MS.start..restart_ms, lose_entries(Vec::new()));
    scenario.inject(
        crash_ms..restart_ms,
        Crash {
            target: FIRST_LEADER.into(),
        },
    );
}

/// Returns the loss of all appends from the first leader to `receivers`, or to all nodes if there are none.
fn lose_entries(receivers: Vec<Target>) -> Messages {
    let total_loss = MessageChaos {
        loss_ppm: 1_000_000,
        ..MessageChaos::NONE
    };
    Messages::between(vec![FIRST_LEADER.into()], receivers, total_loss).with_kinds(vec![MessageKind::AppendEntries])
}

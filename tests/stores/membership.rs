//! Tests of a node's life in the Raft store: removal, a new disk, a damaged journal and rejoining.

use crate::{run_expecting, scenario_with};
use schism_checks::Verdict;
use schism_checks::leader_tenures::tenures;
use schism_kv::RAFT;
use schism_run::{CompletedRun, LivenessResult, RunOptions, run};
use schism_sim::executor::process_table::StorageFailure;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, MessageKind};

#[track_caller]
fn passing_run(nodes: u16, faults: &str) -> CompletedRun {
    run_expecting(Verdict::Pass, &scenario_with(nodes, faults), RAFT)
}

fn events_of(run: &CompletedRun, node: u16) -> impl Iterator<Item = &Event> {
    run.trace.events.iter().filter(move |event| event.host == HostId(node))
}

#[test]
fn voter_with_a_new_disk_is_added_again_and_counts_towards_a_majority() {
    let faults = r#"
        { fault = "wipe", target = "n1", at_ms = 1000, for_ms = 200 },
        { fault = "crash", target = "n2", at_ms = 3500 },"#;
    let run = passing_run(3, faults);

    let mut writes = run
        .history
        .operations
        .iter()
        .filter(|operation| operation.is_acknowledged_write());
    assert!(writes.any(|write| write.start > ScenarioTime::from_secs(4)));
}

/// n1 was once the only voter. It is isolated while that configuration is the latest one on its new disk.
#[test]
fn node_with_a_new_disk_does_not_elect_itself_while_it_replays_the_log() {
    let faults = r#"
        { fault = "membership", voters = ["n1"], at_ms = 100, for_ms = 1400 },
        { fault = "membership", voters = ["n2", "n3"], at_ms = 1500, for_ms = 1500 },
        { fault = "wipe", target = "n1", at_ms = 2500, for_ms = 100 },
        { fault = "isolate", target = "n1", at_ms = 3000, when = { event = "voters_changed", delay_ms = 30 }, for_ms = 2000 },"#;
    let mut scenario = scenario_with(3, faults);
    // Without a snapshot and with one entry per message, n1 passes through each old configuration as it catches up.
    scenario.settings.snapshot_entries = Some(1000);
    scenario.settings.entries_per_message = Some(1);
    let run = run_expecting(Verdict::Pass, &scenario, RAFT);

    // At 5 s, n1 is still isolated, and takes itself for the only voter.
    let n1 = HostId(1);
    let earlier_events = events_of(&run, n1.0).take_while(|event| event.time < ScenarioTime::from_secs(5));
    let voters = earlier_events.filter_map(|event| match event.kind {
        EventKind::EffectiveMembers { voters, .. } => Some(voters.to_string()),
        _ => None,
    });
    assert_eq!(voters.last().unwrap(), "n1");

    // Its only tenure as leader is the one before the wipe.
    let tenures = tenures(&run.trace);
    let tenures_of_n1 = tenures.iter().filter(|tenure| tenure.node == n1);
    assert_eq!(tenures_of_n1.count(), 1);
}

#[test]
fn learner_receives_the_log_but_never_campaigns() {
    let faults = r#"
        { fault = "membership", voters = ["n1", "n2"], learners = ["n3"], at_ms = 1000 },
        { fault = "leadership_transfer", target = "n3", at_ms = 1500 },
        { fault = "crash", target = "n1", at_ms = 2000, for_ms = 1500 },"#;
    let run = passing_run(3, faults);

    assert!(
        events_of(&run, 3)
            .any(|event| event.time > ScenarioTime::from_secs(5) && matches!(event.kind, EventKind::Append { .. }))
    );
    assert!(!events_of(&run, 3).any(|event| matches!(
        event.kind,
        EventKind::Vote {
            candidate: HostId(3),
            ..
        }
    )));
}

#[test]
fn removed_leader_is_not_reported_as_a_second_leader() {
    let run = passing_run(
        3,
        r#"{ fault = "membership", voters = ["n2", "n3"], at_ms = 1000, for_ms = 4000 }"#,
    );
    assert!(run.outcome.leader_overlap_s < 0.6, "{}", run.outcome.leader_overlap_s);
}

#[test]
fn fault_can_be_aimed_at_a_change_of_one_voter() {
    let crash_on = |event| {
        format!(
            r#"{{ fault = "membership", voters = ["n1", "n2", "n3"], at_ms = 1000, for_ms = 3000 }},
            {{ fault = "crash", target = "@there", at_ms = 500, when = {{ event = "{event}" }}, for_ms = 500 }}"#
        )
    };
    assert_eq!(passing_run(4, &crash_on("voters_changed")).outcome.counters.crashes, 1);

    let untriggered = run_expecting(
        Verdict::Inconclusive,
        &scenario_with(4, &crash_on("members_joint")),
        RAFT,
    );
    assert!(untriggered.outcome.inconclusive[0].contains("use `voters_changed`"));
}

#[test]
fn node_that_refuses_a_damaged_journal_need_not_converge() {
    for truncate in [false, true] {
        let damage = format!(
            r#"{{ fault = "corrupt_file", target = "n2", truncate = {truncate}, at_ms = 2000, for_ms = 200 }}"#
        );
        let run = passing_run(3, &damage);
        let exits = &run.outcome.exits;

        assert!(exits.len() > 1, "{exits:?}");
        assert!(exits.iter().all(|exit| exit.contains("is corrupt")), "{exits:?}");
        for exit in &run.exits {
            assert_eq!(exit.storage_failure, Some(StorageFailure::CorruptData), "{exit:?}");
        }
    }
}

#[test]
fn exit_after_a_disk_error_has_that_cause() {
    let fault = r#"{ fault = "disk_errors", target = "n2", at_ms = 2000, for_ms = 1500 }"#;
    let exits = passing_run(3, fault).exits;

    // The node stops once while it is running, and once more when it restarts.
    assert_eq!(exits.len(), 2, "{exits:?}");
    for exit in &exits {
        assert_eq!(exit.storage_failure, Some(StorageFailure::DiskFailed), "{exit:?}");
    }
}

#[test]
fn node_with_a_damaged_journal_is_not_part_of_a_connected_majority() {
    let faults = r#"
        { fault = "corrupt_file", target = "n2", truncate = true, at_ms = 2000, for_ms = 200 },
        { fault = "crash", target = "n3", at_ms = 4000 },"#;
    assert_eq!(passing_run(3, faults).outcome.liveness, LivenessResult::NotRequired);
}

/// Asserts that the cluster serves again after `faults`, which may start before it has a leader.
#[track_caller]
fn assert_recovers(nodes: u16, faults: &str) -> CompletedRun {
    let mut scenario = scenario_with(nodes, faults);
    scenario.required_leader = None;

    let run = run_expecting(Verdict::Pass, &scenario, RAFT);
    assert_eq!(run.outcome.liveness, LivenessResult::Ok);
    run
}

#[test]
fn cluster_forms_without_any_one_founder() {
    for node in 1..=3 {
        let run = assert_recovers(3, &format!(r#"{{ fault = "crash", target = "n{node}", at_ms = 0 }}"#));

        let is_led_by_n1 = tenures(&run.trace)[0].node == HostId(1);
        assert_eq!(is_led_by_n1, node != 1, "a healthy n1 leads first");
    }
}

#[test]
fn cluster_forms_if_its_first_leader_is_lost_before_it_has_sent_an_entry() {
    assert_recovers(
        3,
        r#"{ fault = "messages", from = ["n1"], to = [], kinds = ["append_entries"], loss_ppm = 1000000, at_ms = 0, for_ms = 400 },
           { fault = "wipe", target = "n1", at_ms = 100, for_ms = 100 }"#,
    );
}

#[test]
fn late_copies_of_a_request_do_not_undo_a_later_change() {
    let faults = r#"{ fault = "messages", from = [], to = [], kinds = ["members"], duplicate_ppm = 1000000, reorder_ms = 3400, at_ms = 900, for_ms = 400 },
           { fault = "membership", voters = ["n1"], at_ms = 1000, for_ms = 400 },
           { fault = "crash", target = "n1", at_ms = 4500 }"#;

    let is_late_request = |event: &Event| {
        let is_request = matches!(
            event.kind,
            EventKind::Deliver {
                class: MessageKind::Members,
                ..
            }
        );
        is_request && event.time > ScenarioTime::from_millis(1500)
    };

    let mut late_requests = 0;
    for seed in 0..4 {
        let run = run(&scenario_with(3, faults), RAFT, seed, &RunOptions::default()).unwrap();
        assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?}", run.outcome.violations);
        late_requests += run.trace.events.iter().filter(|event| is_late_request(event)).count();
    }
    assert!(late_requests > 0);
}

/// Without the vote of n3's new disk, the cluster would not survive the crash of n2.
#[test]
fn silent_member_does_not_block_the_replacement_of_another() {
    let learner_is_down = r#"
        { fault = "membership", voters = ["n1", "n2", "n3"], learners = ["n4"], at_ms = 300 },
        { fault = "crash", target = "n4", at_ms = 800 },"#;
    let new_voter_never_starts = r#"
        { fault = "membership", voters = ["n1", "n2", "n3"], at_ms = 300, for_ms = 600 },
        { fault = "wipe", target = "n4", at_ms = 800 },"#;

    let replacement = r#"{ fault = "wipe", target = "n3", at_ms = 1000, for_ms = 200 },"#;
    let crash = r#"{ fault = "crash", target = "n2", at_ms = 3500 },"#;
    assert_recovers(4, &[learner_is_down, replacement, crash].concat());
    assert_recovers(4, &[new_voter_never_starts, replacement].concat());
}

/// The administrator keeps asking for n5, and each request adds an entry. n4 never catches up, so the run lasts to its limit.
#[test]
fn replicas_are_not_compared_while_an_incomplete_change_is_repeated() {
    let faults = r#"
        { fault = "membership", voters = ["n1", "n2", "n3", "n4"], at_ms = 300, for_ms = 1200 },
        { fault = "crash", target = "n5", at_ms = 1000 },
        { fault = "messages", from = [], to = ["n4"], kinds = ["append_entries", "heartbeat"], loss_ppm = 1000000, at_ms = 2000 }"#;
    let mut scenario = scenario_with(5, faults);
    scenario.settings.snapshot_entries = Some(1000);
    let run = run_expecting(Verdict::Pass, &scenario, RAFT);

    let commits = events_of(&run, 1).filter(|event| matches!(event.kind, EventKind::Commit { .. }));
    let last_commit = commits.last().unwrap().time;
    let end = run.trace.events.last().unwrap().time;

    assert!(last_commit > ScenarioTime::from_secs(7), "{last_commit:?}");
    assert!((end - last_commit).as_secs() >= 2, "{last_commit:?} {end:?}");
}

/// The part of the change that is possible would leave n2 and n3 as the voters, and so stop the cluster.
#[test]
fn voters_stay_the_same_while_most_of_the_requested_ones_are_silent() {
    let run = assert_recovers(
        5,
        r#"{ fault = "membership", voters = ["n1", "n2", "n3"], at_ms = 300, for_ms = 1200 },
           { fault = "crash", target = "n4", at_ms = 1000 },
           { fault = "crash", target = "n2", at_ms = 600 },
           { fault = "membership", voters = ["n2", "n3", "n4"], at_ms = 1500 }"#,
    );

    let voters = events_of(&run, 1).filter_map(|event| match event.kind {
        EventKind::EffectiveMembers { voters, .. } => Some(voters.to_string()),
        _ => None,
    });
    assert_eq!(voters.last().unwrap(), "n1, n2, n3");
}

//! Tests that timers and timeouts follow a node's clock, and that disks do not.

use crate::disk_storage::simulate_single_node;
use crate::{run_expecting, scenario_with};
use schism_checks::Verdict;
use schism_kv::RAFT;
use schism_run::LivenessResult;
use schism_sim::host::Host;
use schism_trace::time::{ScenarioTime, TrueTime};
use schism_trace::{EventKind, HostId, MessageKind, Role};
use std::sync::mpsc;
use std::time::Duration;

/// A clock that runs at half its rate from 1 s to 3 s.
const SLOW_CLOCK: &str = r#"{ fault = "clock", target = "n1", drift_ppm = -500000, at_ms = 1000, for_ms = 2000 }"#;

/// Runs `task` on a node under `faults`. Returns the true time at which it ends, rounded down to 100 ms.
fn end_time(faults: &str, task: impl AsyncFn(&Host) + Copy + 'static) -> TrueTime {
    let (sender, receiver) = mpsc::channel();
    simulate_single_node(faults, 6000, 0, move |host| {
        let sender = sender.clone();
        Box::pin(async move {
            task(&host).await;
            sender.send(host.now().round_down(Duration::from_millis(100))).unwrap();
            std::future::pending().await
        })
    });
    receiver.try_recv().unwrap()
}

#[test]
fn timer_follows_each_change_of_its_clock() {
    assert_eq!(
        end_time(SLOW_CLOCK, async |host| host.sleep(Duration::from_millis(1500)).await),
        TrueTime::from_millis(2000)
    );
    assert_eq!(
        end_time(SLOW_CLOCK, async |host| host.sleep(Duration::from_millis(3000)).await),
        TrueTime::from_millis(4000)
    );
}

#[test]
fn disk_does_not_depend_on_the_clock() {
    let faults = format!(r#"{SLOW_CLOCK}, {{ fault = "slow_disk", target = "n1", extra_ms = 500, at_ms = 0 }}"#);
    let write_at_two_seconds = async |host: &Host| {
        tokio::time::sleep(Duration::from_secs(2)).await;
        host.disk_operation(1).await.unwrap();
    };

    assert_eq!(end_time(&faults, write_at_two_seconds), TrueTime::from_millis(2500));
}

#[test]
fn rpc_times_out_by_the_clock_of_the_caller() {
    let faults = format!(r#"{SLOW_CLOCK}, {{ fault = "one_way", from = ["n1"], to = ["a.clients"], at_ms = 0 }}"#);
    let call_at_two_seconds = async |host: &Host| {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let timeout = Duration::from_millis(100);
        host.transport()
            .call(HostId(2), MessageKind::Other, Vec::new(), timeout, None)
            .await
            .unwrap_err();
    };

    assert_eq!(end_time(&faults, call_at_two_seconds), TrueTime::from_millis(2200));
}

#[test]
fn failover_is_not_delayed_by_a_drift_that_has_ended() {
    let faults = r#"
        { fault = "clock", target = "n2", drift_ppm = -900000, at_ms = 500, for_ms = 1500 },
        { fault = "clock", target = "n3", drift_ppm = -900000, at_ms = 500, for_ms = 1500 },
        { fault = "crash", target = "n1", at_ms = 2500 },"#;
    let events = run_expecting(Verdict::Pass, &scenario_with(3, faults), RAFT)
        .trace
        .events;

    let elected = events
        .iter()
        .rfind(|event| matches!(event.kind, EventKind::Role { role: Role::Leader, .. }))
        .unwrap();
    let failover = ScenarioTime::from_millis(2500)..ScenarioTime::from_secs(4);
    assert!(failover.contains(&elected.time), "{elected:?}");
}

/// Returns faults that give the first nodes these drifts for good.
fn clock_faults(drifts_ppm: &[i64]) -> String {
    let mut faults = String::new();
    for (number, drift_ppm) in (1..).zip(drifts_ppm).filter(|(_, drift_ppm)| **drift_ppm != 0) {
        faults += &format!(r#"{{ fault = "clock", target = "n{number}", drift_ppm = {drift_ppm}, at_ms = 500 }},"#);
    }
    faults
}

/// n1 has no quorum, but its appends reach n2, without whose vote the other nodes cannot elect a leader.
#[test]
fn leader_without_a_quorum_releases_its_follower_at_any_tolerated_clock_rates() {
    let cuts = [
        r#"fault = "partition", groups = [["n1"], ["n3", "n4"]]"#,
        r#"fault = "one_way", from = ["n2", "n3", "n4"], to = ["n1"]"#,
        r#"fault = "messages", from = ["n1"], to = ["n3", "n4"], kinds = ["append_entries"], loss_ppm = 1000000"#,
        r#"fault = "messages", from = [], to = ["n1"], kinds = ["append_entries_reply"], loss_ppm = 1000000"#,
    ];

    for cut in cuts {
        for drifts_ppm in [[0, 0], [600_000, 0], [0, -600_000], [600_000, -600_000]] {
            let faults = format!("{} {{ {cut}, at_ms = 3000 }}", clock_faults(&drifts_ppm));

            let run = run_expecting(Verdict::Pass, &scenario_with(4, &faults), RAFT);
            assert_eq!(run.outcome.liveness, LivenessResult::Ok, "{faults}");
        }
    }
}

/// n1 waits for n4 for an election timeout by its own clock, which is longer than the administrator's usual timeout.
#[test]
fn leader_with_a_slow_clock_completes_a_change_without_a_lagging_member() {
    let change = r#"{ fault = "membership", voters = ["n1", "n2"], at_ms = 1000, for_ms = 1000 },
           { fault = "messages", from = ["n4"], to = [], kinds = ["append_entries_reply"], loss_ppm = 1000000, at_ms = 1500 }"#;
    let mut scenario = scenario_with(4, &(clock_faults(&[-600_000]) + change));
    scenario.settings.timing.election_max_ms = 1200;
    // n4 would acknowledge a snapshot, and so catch up.
    scenario.settings.snapshot_entries = Some(1000);

    let run = run_expecting(Verdict::Pass, &scenario, RAFT);
    assert_eq!(run.outcome.liveness, LivenessResult::Ok);
}

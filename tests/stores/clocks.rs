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

/// n1 reaches only n2, without whose vote the other nodes cannot elect a leader.
#[test]
fn leader_without_a_quorum_releases_its_follower_at_any_tolerated_clock_rates() {
    for (leader_ppm, follower_ppm) in [(600_000, 0), (0, -600_000), (600_000, -600_000)] {
        let mut faults = r#"{ fault = "partition", groups = [["n1"], ["n3", "n4"]], at_ms = 3000 },"#.to_owned();
        for (node, drift_ppm) in [("n1", leader_ppm), ("n2", follower_ppm)] {
            if drift_ppm != 0 {
                faults +=
                    &format!(r#"{{ fault = "clock", target = "{node}", drift_ppm = {drift_ppm}, at_ms = 500 }},"#);
            }
        }

        let run = run_expecting(Verdict::Pass, &scenario_with(4, &faults), RAFT);
        assert_eq!(run.outcome.liveness, LivenessResult::Ok, "{faults}");
    }
}

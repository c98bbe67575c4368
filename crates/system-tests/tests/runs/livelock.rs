//! Tests that a livelocked node is stopped without affecting other nodes.

use schism_faults::active_faults::{SiteSpec, Topology};
use schism_faults::schedule::{FaultSchedule, MessageChaos};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_sim::sim::{SimulationError, SimulationSpec, simulate};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId};
use std::rc::Rc;
use std::time::Duration;

/// A process in which n1 loops forever without time advancing.
fn spinning(host: Host) -> ProcessFuture {
    Box::pin(async move {
        while host.id() == HostId(1) {
            host.record(EventKind::Sync { writes: 1 });
            tokio::task::yield_now().await;
        }
        std::future::pending().await
    })
}

fn sim_config(duration: Duration) -> SimulationSpec {
    let site = SiteSpec {
        name: "here".into(),
        nodes: 2,
        has_clients: false,
        is_witness: false,
    };
    let topology = Topology::from_sites([site]);

    SimulationSpec {
        simulator: schism_sim::sim::SimulatorKind::Turmoil,
        seed: 1,
        tick: Duration::from_millis(1),
        duration,
        latency: vec![Duration::from_millis(1); topology.host_count() * topology.host_count()],
        baseline: MessageChaos::default(),
        crash_model: Default::default(),
        start_date: None,
        schedule: FaultSchedule { faults: Vec::new() },
        patterns: Default::default(),
        message_faults: None,
        topology,
    }
}

#[test]
fn livelocked_node_panics() {
    // Of the two nodes, n1 records events in an endless loop, in which time does not advance.
    let (output, ()) = simulate(&sim_config(Duration::from_millis(100)), &Rc::new(spinning)).unwrap();
    assert_eq!(
        output.panics.len(),
        1,
        "the restart a second later is after the end of the run"
    );

    let panic = &output.panics[0];
    assert_eq!(panic.host, HostId(1));
    assert_eq!(panic.time, ScenarioTime::ZERO);
    assert!(
        panic
            .message
            .contains("livelock: n1 recorded 100001 events at one instant"),
        "{}",
        panic.message
    );
    assert_eq!(
        output.ended,
        ScenarioTime::from_millis(100),
        "the other nodes should keep running"
    );
}

/// A process that exceeds the event limit even though time advances.
fn flooding(host: Host) -> ProcessFuture {
    Box::pin(async move {
        loop {
            for _ in 0..50_000 {
                host.record(EventKind::Sync { writes: 1 });
            }
            host.sleep(Duration::from_millis(1)).await;
        }
    })
}

#[test]
fn run_exceeding_event_limit_is_aborted() {
    let error = simulate(&sim_config(Duration::from_secs(3600)), &Rc::new(flooding))
        .err()
        .expect("the run should exceed the event limit");

    assert!(
        matches!(
            error,
            SimulationError::TooManyEvents {
                after_s: 0,
                duration_s: 3600
            }
        ),
        "{error}"
    );
    assert!(
        error
            .to_string()
            .contains("exceeded the limit of 5000000 events after 0 of 3600 simulated seconds")
    );
}

//! Tests of the effect of each link fault on frames, stream segments and datagrams.

use schism_checks::Verdict;
use schism_faults::definition::FaultFamily;
use schism_faults::schedule::FaultKind;
use schism_kv::RAFT;
use schism_run::{RunOptions, RunPlan};
use schism_scenario::Scenario;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_sim::sim::{SimulatorKind, simulate};
use schism_trace::time::TrueTime;
use schism_trace::{HostId, MessageKind};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Transport {
    Frame,
    Segment,
    Datagram,
}

/// The period during which the fault is active.
const WINDOW_MS: std::ops::Range<u64> = 1000..2000;
const LATENCY_MS: u64 = 10;
/// The interval between messages of each kind.
const SEND_INTERVAL_MS: u64 = 50;
const UNTIL_MS: u64 = 4000;
const MESSAGE_COUNT: u8 = (UNTIL_MS / SEND_INTERVAL_MS) as u8;

const STREAM_PORT: u16 = 80;
const DATAGRAM_PORT: u16 = 53;
const N1: HostId = HostId(1);
const N2: HostId = HostId(2);
const SEED: u64 = 3;

/// The arrival times of each message in milliseconds, by transport and number.
#[derive(Clone, Default)]
struct Arrivals(Arc<Mutex<BTreeMap<Transport, ArrivalsByNumber>>>);

type ArrivalsByNumber = BTreeMap<u8, Vec<u64>>;

impl Arrivals {
    fn record(&self, host: &Host, transport: Transport, number: u8) {
        let mut arrivals = self.0.lock().unwrap();
        let times = arrivals.entry(transport).or_default().entry(number).or_default();
        times.push(host.now().as_millis());
    }

    fn times(&self, transport: Transport, number: u8) -> Vec<u64> {
        let arrivals = self.0.lock().unwrap();
        arrivals[&transport].get(&number).cloned().unwrap_or_default()
    }
}

/// `n2` sends to `n1`. The other nodes exist for faults that need more hosts.
async fn process(host: Host, arrivals: Arrivals, simulator: SimulatorKind) {
    match host.id() {
        HostId(1) => receive(host, arrivals).await,
        HostId(2) => send(host, simulator).await,
        _ => {}
    }
    std::future::pending().await
}

async fn receive(host: Host, arrivals: Arrivals) {
    host.spawn(receive_frames(host.clone(), arrivals.clone()));
    host.spawn(receive_segments(host.clone(), arrivals.clone()));

    let socket = host.bind_datagram_socket(Some(DATAGRAM_PORT)).unwrap();
    loop {
        let number = socket.receive().await.bytes[0];
        arrivals.record(&host, Transport::Datagram, number);
    }
}

async fn receive_frames(host: Host, arrivals: Arrivals) {
    let receiver = host.clone();
    let handler = Rc::new(move |incoming: RpcRequest| {
        if incoming.kind == MessageKind::Other {
            arrivals.record(&receiver, Transport::Frame, incoming.payload[0]);
        }
        Box::pin(async { Some(Vec::new()) }) as Pin<Box<dyn Future<Output = Option<Vec<u8>>>>>
    });
    host.serve(handler).await.unwrap();
}

async fn receive_segments(host: Host, arrivals: Arrivals) {
    let mut stream = host.listen(STREAM_PORT).unwrap().accept().await;
    while let Ok(number) = stream.read_u8().await {
        arrivals.record(&host, Transport::Segment, number);
    }
}

/// Sends n1 each message number as a frame, a stream segment and a datagram. Under turmoil, only frames are sent.
async fn send(host: Host, simulator: SimulatorKind) {
    // Give n1 time to listen.
    host.sleep(Duration::from_millis(100)).await;
    let mut stream = host.connect("n1", STREAM_PORT).await.unwrap();
    let socket = host.bind_datagram_socket(None).unwrap();

    for number in 0..MESSAGE_COUNT {
        let due = TrueTime::from_millis(u64::from(number) * SEND_INTERVAL_MS);
        host.sleep(due - host.now()).await;

        // The call has its own task, so that waiting for its response does not delay the next message.
        let transport = host.transport();
        host.spawn(async move {
            let timeout = Duration::from_millis(2 * LATENCY_MS + 80);
            let _ = transport
                .call(N1, MessageKind::Other, vec![number], timeout, None)
                .await;
        });

        if simulator == SimulatorKind::Fast {
            stream.write_all(&[number]).await.unwrap();
            socket.send(&[number], (N1, DATAGRAM_PORT));
        }
    }

    // Closing the stream is not part of the test.
    std::mem::forget(stream);
}

/// Returns, for each kind of message, the outcomes of the messages that were sent while the fault was active.
fn delivery_outcomes(fault: &str, simulator: SimulatorKind) -> Vec<String> {
    let text = format!(
        r#"
version = 1
name = "links"
title = "Messages from n2 to n1"
sites = [{{ name = "a", nodes = 1 }}, {{ name = "b", nodes = 1 }}, {{ name = "c", nodes = 3, clients = 1 }}]
latency = {{ local_ms = 5, wan_ms = {LATENCY_MS} }}
timing = {{ tick_ms = 1, duration_ms = {UNTIL_MS} }}
workload = {{ operations = 1, start_ms = 100 }}
faults = [{{ at_ms = {}, for_ms = {}, {fault} }}]
"#,
        WINDOW_MS.start,
        WINDOW_MS.end - WINDOW_MS.start,
    );

    let arrivals = Arrivals::default();
    let scenario = Scenario::parse("links", &text).unwrap_or_else(|error| panic!("{fault}: {error:?}"));
    let shared = arrivals.clone();
    let workload = move |host: Host| -> ProcessFuture { Box::pin(process(host, shared.clone(), simulator)) };
    let run_spec = scenario.with_simulator(simulator).generate(SEED).unwrap();
    simulate(&RunPlan::new(&run_spec).spec, &Rc::new(workload)).unwrap();

    let transports = if simulator == SimulatorKind::Fast {
        &[Transport::Frame, Transport::Segment, Transport::Datagram][..]
    } else {
        &[Transport::Frame]
    };
    transports
        .iter()
        .map(|transport| outcomes_during(fault, &arrivals, *transport))
        .collect()
}

/// Describes what became of a message that was sent at `sent_ms`, and arrived at each of `arrivals_ms`.
fn classify_delivery(sent_ms: u64, arrivals_ms: &[u64]) -> &'static str {
    const TOLERANCE_MS: u64 = 2;
    let expected_latency_ms = LATENCY_MS..=LATENCY_MS + TOLERANCE_MS;

    match arrivals_ms {
        [] => "dropped",
        [at_ms] if expected_latency_ms.contains(&(at_ms - sent_ms)) => "in time",
        [at_ms] if *at_ms < WINDOW_MS.end => "late",
        [_] => "after the fault",
        _ => "duplicated",
    }
}

/// Lists the outcomes of the messages that were sent during `fault`. Asserts that those before it and long after it
/// arrived in time.
fn outcomes_during(fault: &str, arrivals: &Arrivals, transport: Transport) -> String {
    // Messages are not checked while the connections are first established, or while they recover from the fault.
    const STARTUP_MS: u64 = 500;
    const RECOVERY_MS: u64 = 1500;

    let mut outcomes = BTreeSet::new();
    for number in 0..MESSAGE_COUNT {
        let sent_ms = u64::from(number) * SEND_INTERVAL_MS;
        let times = arrivals.times(transport, number);
        let outcome = classify_delivery(sent_ms, &times);

        let is_due_before_fault = (STARTUP_MS..WINDOW_MS.start - LATENCY_MS).contains(&sent_ms);
        let is_sent_after_recovery = sent_ms > WINDOW_MS.end + RECOVERY_MS;
        if WINDOW_MS.contains(&sent_ms) {
            outcomes.insert(outcome);
        } else if is_due_before_fault || is_sent_after_recovery {
            assert_eq!(outcome, "in time", "{fault}: {transport:?} {number}: {times:?}");
        }
    }

    outcomes.into_iter().collect::<Vec<_>>().join(", ")
}

/// The expected outcomes for frames, segments and datagrams under each fault.
const EXPECTED_OUTCOMES: [(&str, [&str; 3]); 13] = [
    (
        r#"fault = "partition", groups = [["n1"], ["n2"]]"#,
        ["dropped", "after the fault", "dropped"],
    ),
    (
        r#"fault = "one_way", from = ["n2"], to = ["n1"]"#,
        ["dropped", "after the fault", "dropped"],
    ),
    (
        r#"fault = "majorities_ring", order = ["n1", "n3", "n2", "n4", "n5"]"#,
        ["dropped", "after the fault", "dropped"],
    ),
    (
        r#"fault = "bridge", left = ["n1", "n4"], middle = "n3", right = ["n2", "n5"]"#,
        ["dropped", "after the fault", "dropped"],
    ),
    (
        r#"fault = "isolate", target = "n1""#,
        ["dropped", "after the fault", "dropped"],
    ),
    (
        r#"fault = "flapping", groups = [["n1"], ["n2"]], down_ms = 100, up_ms = 400"#,
        // A connection that lost a frame is closed, and reconnecting takes time.
        ["dropped, in time, late", "in time, late", "dropped, in time"],
    ),
    (
        r#"fault = "latency", a = ["n1"], b = ["n2"], extra_ms = 20"#,
        ["late"; 3],
    ),
    (r#"fault = "hold", a = ["n1"], b = ["n2"]"#, ["after the fault"; 3]),
    (
        r#"fault = "messages", loss_ppm = 1000000"#,
        ["dropped", "after the fault, late", "dropped"],
    ),
    (
        r#"fault = "messages", reorder_ppm = 1000000, reorder_ms = 900"#,
        ["after the fault, late"; 3],
    ),
    (
        r#"fault = "messages", duplicate_ppm = 1000000, reorder_ms = 5"#,
        ["duplicated", "in time", "duplicated"],
    ),
    (r#"fault = "messages", jitter_ms = 900"#, ["after the fault, late"; 3]),
    // A fault on other links has no effect.
    (
        r#"fault = "partition", groups = [["n1", "n2"], ["n3", "n4", "n5"]]"#,
        ["in time"; 3],
    ),
];

#[test]
fn each_link_fault_has_expected_effect_on_each_message_kind() {
    let mut mismatches = Vec::new();
    for (fault, expected) in EXPECTED_OUTCOMES {
        for simulator in [SimulatorKind::Turmoil, SimulatorKind::Fast] {
            let outcomes = delivery_outcomes(fault, simulator);
            if outcomes != expected[..outcomes.len()] {
                mismatches.push(format!(
                    "{fault} on {simulator}: expected {expected:?}, found {outcomes:?}"
                ));
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn each_link_fault_has_expected_outcomes() {
    let covered = |name: &str| {
        EXPECTED_OUTCOMES
            .iter()
            .any(|(fault, _)| fault.contains(&format!("fault = \"{name}\"")))
    };

    for descriptor in FaultKind::DESCRIPTORS {
        let is_link_fault = matches!(
            descriptor.family,
            FaultFamily::Partition | FaultFamily::Delay | FaultFamily::Messages
        );
        assert_eq!(
            covered(descriptor.name),
            is_link_fault,
            "{} should have a row if and only if it is a link fault",
            descriptor.name
        );
    }
}

#[test]
fn datagram_under_turmoil_is_an_error() {
    let sender = |host: Host| -> ProcessFuture {
        Box::pin(async move {
            if host.id() == N1 {
                host.bind_datagram_socket(None).unwrap().send(&[1], (N2, DATAGRAM_PORT));
            }
        })
    };

    // This scenario runs on turmoil.
    let scenario = schism_scenario::load("seat-14c").unwrap();
    let run_spec = scenario.generate(SEED).unwrap();
    let (output, ()) = simulate(&RunPlan::new(&run_spec).spec, &Rc::new(sender)).unwrap();

    let message = &output.panics[0].message;
    assert!(message.contains("turmoil carries only"), "{:?}", output.panics);
    assert!(message.contains("`SystemProperties::executor` to `Fast`"));
}

#[test]
fn clients_reach_the_majority_although_a_follower_names_the_old_leader() {
    // The partition never ends. It leaves the first leader, n1, in the minority with n2, which refers clients to it.
    let text = r#"
        version = 1
        name = "stale-hints"
        title = "A follower keeps naming a leader that has no majority"
        sites = [{ name = "a", nodes = 5, clients = 5 }]
        timing = { duration_ms = 6000 }
        workload = { operations = 50 }
        faults = [{ fault = "partition", groups = [["n1", "n2"], ["n3", "n4", "n5"]], at_ms = 3000 }]
    "#;
    let scenario = Scenario::parse("the test", text).unwrap();

    let seed = 0;
    let outcome = schism_run::run(&scenario, RAFT, seed, &RunOptions::default())
        .unwrap()
        .outcome;
    assert_eq!(
        outcome.verdict,
        Verdict::Pass,
        "{:?} {:?}",
        outcome.violations,
        outcome.inconclusive
    );
}

//! Tests that byte streams and datagrams between hosts behave like TCP and UDP under faults.

use schism::host::Host;
use schism::time::TrueTime;
use schism_run::RunPlan;
use schism_scenario::Scenario;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::event_recorder::EventRecorder;
use schism_sim::sim::{SimWorkload, SimulationSpec, simulate};
use schism_trace::{EventKind, HostId, MessageKind};
use std::ops::Range;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Something that a program has observed.
#[derive(Debug, Clone, PartialEq)]
struct Observation {
    /// The time, rounded down to a millisecond.
    time: TrueTime,
    text: String,
}

fn at(at_ms: u64, text: impl Into<String>) -> Observation {
    Observation {
        time: TrueTime::from_millis(at_ms),
        text: text.into(),
    }
}

type Log = Arc<Mutex<Vec<Observation>>>;
type Program = fn(Host, Log) -> ProcessFuture;

/// Returns a workload that runs one program on `n1` and the other on `n2`.
fn two_nodes(programs: [Program; 2], log: &Log) -> impl Fn(Host) -> ProcessFuture + use<> {
    let log = log.clone();
    move |host| {
        let program = programs[usize::from(host.id().0) - 1];
        let log = log.clone();
        Box::pin(async move {
            program(host, log).await;
            std::future::pending().await
        })
    }
}

fn scenario(faults: &str) -> Scenario {
    let text = format!(
        r#"
version = 1
name = "two"
title = "Two nodes and a stream between them"
sites = [{{ name = "a", nodes = 1, clients = 1 }}, {{ name = "b", nodes = 1 }}]
latency = {{ local_ms = 5, wan_ms = 10 }}
timing = {{ tick_ms = 1, duration_ms = 20000 }}
workload = {{ operations = 1, start_ms = 100 }}
{faults}
"#
    );
    // turmoil does not carry streams.
    Scenario::parse("two", &text).unwrap().prefer_fast()
}

fn simulation(faults: &str) -> SimulationSpec {
    let spec = scenario(faults).generate(3).unwrap();
    RunPlan::new(&spec).spec
}

fn observe(faults: &str, server: Program, client: Program) -> Vec<Observation> {
    let log = Log::default();
    simulate(&simulation(faults), &Rc::new(two_nodes([server, client], &log))).unwrap();
    let log = log.lock().unwrap();
    log.clone()
}

fn record(host: &Host, log: &Log, text: impl Into<String>) {
    log.lock().unwrap().push(at(host.now().as_millis(), text));
}

/// Accepts connections and records the data received on each until it closes.
fn listener(host: Host, log: Log) -> ProcessFuture {
    Box::pin(async move {
        let listener = host.listen(80).unwrap();
        loop {
            let mut stream = listener.accept().await;
            let host = host.clone();
            let log = log.clone();
            host.clone().spawn(async move {
                let mut buffer = [0; 4096];
                loop {
                    match stream.read(&mut buffer).await.unwrap() {
                        0 => return record(&host, &log, "end"),
                        length => record(&host, &log, String::from_utf8_lossy(&buffer[..length])),
                    }
                }
            });
        }
    })
}

/// Sends a number every half second for five seconds.
fn counter(host: Host, log: Log) -> ProcessFuture {
    Box::pin(async move {
        let mut stream = host.connect("n1", 80).await.unwrap();
        record(&host, &log, "connected");
        for number in 0..10 {
            stream.write_all(format!("{number}").as_bytes()).await.unwrap();
            host.sleep(Duration::from_millis(500)).await;
        }
    })
}

fn joined_texts(log: &[Observation]) -> String {
    let texts: Vec<&str> = log.iter().map(|seen| seen.text.as_str()).collect();
    texts.join(" ")
}

fn between_millis(start: u64, end: u64) -> Range<TrueTime> {
    TrueTime::from_millis(start)..TrueTime::from_millis(end)
}

fn time_of(log: &[Observation], text: &str) -> TrueTime {
    match log.iter().find(|seen| seen.text == text) {
        Some(seen) => seen.time,
        None => panic!("no `{text}` in {log:?}"),
    }
}

#[test]
fn bytes_arrive_in_order_one_latency_later() {
    let log = observe("", listener, counter);
    assert_eq!(joined_texts(&log), "connected 0 1 2 3 4 5 6 7 8 9 end");

    // The run does not start exactly at zero; all later times are exact.
    let connected = time_of(&log, "connected");
    assert!(
        between_millis(20, 25).contains(&connected),
        "connecting should take one round trip: {log:?}"
    );

    let delay = time_of(&log, "3") - connected;
    let expected = Duration::from_millis(1500 + 10);
    assert!(delay.abs_diff(expected) <= Duration::from_millis(5), "{log:?}");
}

#[test]
fn bytes_sent_during_partition_arrive_after_it() {
    let partition = r#"faults = [{ fault = "partition", at_ms = 1200, for_ms = 2000, groups = [["n1"], ["n2"]] }]"#;
    let log = observe(partition, listener, counter);
    assert_eq!(joined_texts(&log).replace(' ', ""), "connected0123456789end");
    assert!(time_of(&log, "2") < TrueTime::from_millis(1200), "{log:?}");

    // The digit 3 is first sent at 1.52 s and retransmitted 200, 600, 1400 and 3000 ms later.
    let three = log.iter().find(|seen| seen.text.starts_with('3')).unwrap();
    assert!(
        between_millis(4_520, 4_560).contains(&three.time),
        "expected delivery at the first retransmission after the partition: {log:?}"
    );
}

#[test]
fn held_bytes_arrive_without_retransmission() {
    let hold = r#"faults = [{ fault = "hold", at_ms = 1200, for_ms = 2000, a = ["n1"], b = ["n2"] }]"#;
    let log = observe(hold, listener, counter);
    let three = log.iter().find(|seen| seen.text.starts_with('3')).unwrap();
    assert!(between_millis(3_200, 3_230).contains(&three.time), "{log:?}");
}

#[test]
fn loss_and_reordering_only_delay_a_stream() {
    let messages = r#"messages = { loss_ppm = 300000, reorder_ppm = 300000, reorder_ms = 900 }"#;
    let log = observe(messages, listener, counter);
    assert_eq!(joined_texts(&log).replace(' ', ""), "connected0123456789end");

    let is_late = |number: &u64| {
        let sent_at = time_of(&log, "connected") + Duration::from_millis(500 * number);
        let arrival = log.iter().find(|seen| seen.text.contains(&number.to_string())).unwrap();
        arrival.time > sent_at + Duration::from_millis(50)
    };
    assert!((0..10).filter(is_late).count() > 2, "{log:?}");
}

#[test]
fn connect_is_refused_without_listener_and_blocks_during_partition() {
    /// Runs on n2. The only other node is n1, which listens on port 80.
    fn client(host: Host, log: Log) -> ProcessFuture {
        Box::pin(async move {
            let refused = host.connect("n1", 81).await.unwrap_err();
            record(&host, &log, format!("{:?}", refused.kind()));

            let unknown = host.connect("n7", 80).await.unwrap_err();
            record(&host, &log, format!("{:?}", unknown.kind()));

            // Wait until the partition has started.
            host.sleep(Duration::from_millis(1000)).await;
            let timed = tokio::time::timeout(Duration::from_millis(300), host.connect("n1", 80)).await;
            record(&host, &log, if timed.is_err() { "hangs" } else { "answers" });

            host.connect("n1", 80).await.unwrap();
            record(&host, &log, "connected");
        })
    }

    let partition = r#"faults = [{ fault = "partition", at_ms = 500, for_ms = 2500, groups = [["n1"], ["n2"]] }]"#;
    let log = observe(partition, listener, client);
    assert!(
        joined_texts(&log).starts_with("ConnectionRefused NotFound hangs connected"),
        "{log:?}"
    );

    // The last `connect` starts at 1.32 s, and retries at 2.32 s and, after the partition, at 4.32 s.
    assert!(
        between_millis(4_320, 4_360).contains(&time_of(&log, "connected")),
        "{log:?}"
    );
}

#[test]
fn crash_closes_streams_and_restart_accepts_connections() {
    fn client(host: Host, log: Log) -> ProcessFuture {
        Box::pin(async move {
            let mut stream = host.connect("n1", 80).await.unwrap();
            // n1 sends nothing, so this read returns only when n1 crashes.
            let length = stream.read(&mut [0; 8]).await.unwrap();
            record(&host, &log, format!("read {length}"));

            stream.write_all(b"causes a reset").await.unwrap();
            host.sleep(Duration::from_millis(100)).await;
            let broken = stream.write_all(b"anyone there?").await.unwrap_err();
            record(&host, &log, format!("{:?}", broken.kind()));

            let refused = host.connect("n1", 80).await.unwrap_err();
            record(&host, &log, format!("{:?}", refused.kind()));

            // After its restart, the listener on n1 logs what it receives.
            host.sleep(Duration::from_millis(2000)).await;
            host.connect("n1", 80).await.unwrap().write_all(b"again").await.unwrap();
        })
    }

    let crash = r#"faults = [{ fault = "crash", at_ms = 1000, for_ms = 1000, target = "n1" }]"#;
    let log = observe(crash, listener, client);
    assert!(
        joined_texts(&log).starts_with("read 0 BrokenPipe ConnectionRefused again"),
        "{log:?}"
    );
    assert!(
        between_millis(1_005, 1_030).contains(&time_of(&log, "read 0")),
        "{log:?}"
    );
}

#[test]
fn writer_learns_after_partition_that_its_peer_has_crashed() {
    fn client(host: Host, log: Log) -> ProcessFuture {
        Box::pin(async move {
            let mut stream = host.connect("n1", 80).await.unwrap();
            while stream.write_all(b"x").await.is_ok() {
                host.sleep(Duration::from_millis(100)).await;
            }
            record(&host, &log, "broken");
        })
    }

    // The listener's node n1 crashes and restarts while it is partitioned from the client's node n2, until 2.5 s.
    let faults = r#"faults = [
        { fault = "partition", at_ms = 500, for_ms = 2000, groups = [["n1"], ["n2"]] },
        { fault = "crash", at_ms = 1000, for_ms = 100, target = "n1" },
    ]"#;
    let log = observe(faults, listener, client);
    assert!(
        between_millis(2_500, 4_500).contains(&time_of(&log, "broken")),
        "{log:?}"
    );
}

#[test]
fn slow_reader_applies_backpressure() {
    fn slow_reader(host: Host, log: Log) -> ProcessFuture {
        Box::pin(async move {
            let listener = host.listen(80).unwrap();
            let mut stream = listener.accept().await;
            host.sleep(Duration::from_secs(3)).await;
            let mut all = Vec::new();
            stream.read_to_end(&mut all).await.unwrap();
            record(&host, &log, format!("{} bytes", all.len()));
        })
    }

    fn client(host: Host, log: Log) -> ProcessFuture {
        Box::pin(async move {
            let mut stream = host.connect("n1", 80).await.unwrap();
            stream.write_all(&[7; 300_000]).await.unwrap();
            record(&host, &log, "written");
        })
    }

    let no_faults = "";
    let log = observe(no_faults, slow_reader, client);

    // The data exceeds the buffers, so the write cannot complete before the reader starts.
    assert!(time_of(&log, "written") > TrueTime::from_millis(3_000), "{log:?}");
    assert_eq!(count(&log, "300000 bytes"), 1, "{log:?}");
}

/// This is how the verdict recognizes a run in which duplication has no effect.
#[test]
fn streams_send_only_segments() {
    let spec = simulation("messages = { duplicate_ppm = 500000, reorder_ms = 5 }");
    let (output, ()) = simulate(&spec, &Rc::new(two_nodes([listener, counter], &Log::default()))).unwrap();

    let mut kinds = Vec::new();
    for event in &output.trace.events {
        if let EventKind::Send { class, .. } = event.kind {
            kinds.push(class);
        }
    }
    kinds.dedup();
    assert_eq!(kinds, [MessageKind::Segment]);
}

/// A workload wrapper that requests one runtime per host, as needed for third-party code that spawns its own tasks.
struct RuntimePerHost<W>(W);

impl<W: SimWorkload> SimWorkload for RuntimePerHost<W> {
    type Output = W::Output;

    fn node_process(&self, host: Host) -> ProcessFuture {
        self.0.node_process(host)
    }

    fn needs_runtime_per_host(&self) -> bool {
        true
    }

    fn finish(&self, recorder: &EventRecorder) -> W::Output {
        self.0.finish(recorder)
    }
}

/// Records the elapsed time on the node's clock every half second, from a task spawned on the tokio runtime.
fn clock(host: Host, log: Log) -> ProcessFuture {
    Box::pin(async move {
        let start = tokio::time::Instant::now();
        let ticking = async move {
            loop {
                tokio::time::sleep(Duration::from_millis(500)).await;
                record(&host, &log, format!("{} ms", start.elapsed().as_millis()));
            }
        };
        tokio::spawn(ticking).await.unwrap();
    })
}

/// Returns what [`clock`] records on a node that has `fault` from 1.2 s to 3.2 s.
fn clock_readings(fault: &str) -> Vec<Observation> {
    let log = Log::default();
    let faults = format!(r#"faults = [{{ fault = "{fault}", at_ms = 1200, for_ms = 2000, target = "n1" }}]"#);
    let workload = RuntimePerHost(two_nodes([clock, counter], &log));
    simulate(&simulation(&faults), &Rc::new(workload)).unwrap();

    let mut readings = log.lock().unwrap().clone();
    readings.retain(|seen| seen.text.ends_with(" ms"));
    readings
}

#[test]
fn runtime_tasks_pause_and_crash_with_their_node() {
    let before_fault = [at(500, "500 ms"), at(1000, "1000 ms")];

    // A timer that expired during the pause fires late, as after SIGSTOP, and the clock has kept running.
    let paused = clock_readings("pause");
    assert_eq!(paused[..2], before_fault);
    assert_eq!(paused[2..4], [at(3200, "3200 ms"), at(3700, "3700 ms")]);

    let crashed = clock_readings("crash");
    assert_eq!(crashed[..2], before_fault);
    assert_eq!(crashed[2..4], [at(3700, "500 ms"), at(4200, "1000 ms")]);
}

#[test]
fn tick_larger_than_latency_adds_no_delay() {
    let observations = |tick_ms| {
        let log = Log::default();
        let mut spec = simulation("");
        spec.tick = Duration::from_millis(tick_ms);
        simulate(&spec, &Rc::new(RuntimePerHost(two_nodes([listener, counter], &log)))).unwrap();
        let observations = log.lock().unwrap();
        observations.clone()
    };

    assert!(observations(1).len() > 5);
    assert_eq!(observations(50), observations(1));
}

/// Records each datagram that arrives and replies to it.
fn receiver(host: Host, log: Log) -> ProcessFuture {
    Box::pin(async move {
        let socket = host.bind_datagram_socket(Some(53)).unwrap();
        assert!(
            host.bind_datagram_socket(Some(53)).is_err(),
            "a port should allow only one socket"
        );
        loop {
            let datagram = socket.receive().await;
            record(&host, &log, String::from_utf8_lossy(&datagram.bytes));
            socket.send(b"answer", datagram.from);
        }
    })
}

/// Sends a number every half second for five seconds and records the replies.
fn sender(host: Host, log: Log) -> ProcessFuture {
    Box::pin(async move {
        let socket = host.bind_datagram_socket(None).unwrap();
        socket.send(b"nobody listens there", (HostId(1), 99));
        for number in 0..10 {
            socket.send(format!("{number}").as_bytes(), (HostId(1), 53));
            let next = tokio::time::Instant::now() + Duration::from_millis(500);
            while let Ok(datagram) = tokio::time::timeout_at(next, socket.receive()).await {
                assert_eq!(datagram.from, (HostId(1), 53));
                assert_eq!(datagram.bytes, b"answer");
                record(&host, &log, "answered");
            }
        }
    })
}

fn count(log: &[Observation], text: &str) -> usize {
    log.iter().filter(|seen| seen.text == text).count()
}

#[test]
fn datagram_arrives_once_after_its_latency() {
    let seen = observe("", receiver, sender);

    let numbers: Vec<&Observation> = seen.iter().filter(|seen| seen.text != "answered").collect();
    let digits: String = numbers.iter().map(|seen| seen.text.as_str()).collect();
    assert_eq!(digits, "0123456789");

    for (number, Observation { time, .. }) in numbers.iter().enumerate() {
        let earliest = TrueTime::from_millis(500 * number as u64 + 10);
        let latest = earliest + Duration::from_millis(2);
        assert!((earliest..=latest).contains(time), "{number} at {time:?}");
    }
    assert_eq!(count(&seen, "answered"), 10);
}

#[test]
fn datagram_sent_during_partition_is_lost() {
    let partition = r#"faults = [{ at_ms = 1900, for_ms = 1200, fault = "partition", groups = [["n1"], ["n2"]] }]"#;
    let seen = observe(partition, receiver, sender);
    // The datagrams sent at 2.0, 2.5 and 3.0 s are lost.
    for (number, times) in [("3", 1), ("4", 0), ("5", 0), ("6", 0), ("7", 1)] {
        assert_eq!(count(&seen, number), times, "{number}: {seen:?}");
    }
    assert_eq!(count(&seen, "answered"), 7);
}

#[test]
fn datagram_in_flight_when_partition_starts_is_lost() {
    let partition = r#"faults = [{ at_ms = 2005, for_ms = 100, fault = "one_way", from = ["n2"], to = ["n1"] }]"#;
    let seen = observe(partition, receiver, sender);
    assert_eq!(count(&seen, "4"), 0, "{seen:?}");
    assert_eq!(count(&seen, "answered"), 9, "{seen:?}");
}

#[test]
fn held_datagram_arrives_when_link_is_released() {
    let hold = r#"faults = [{ at_ms = 1900, for_ms = 1200, fault = "hold", a = ["n1"], b = ["n2"] }]"#;
    let seen = observe(hold, receiver, sender);
    for number in ["4", "5", "6"] {
        assert!(
            between_millis(3110, 3115).contains(&time_of(&seen, number)),
            "{number}: {seen:?}"
        );
    }
    assert_eq!(count(&seen, "answered"), 10);
}

#[test]
fn datagrams_are_lost_and_duplicated_as_scheduled() {
    let messages = |settings: &str| {
        format!(r#"faults = [{{ at_ms = 0, fault = "messages", from = ["n2"], to = ["n1"], {settings} }}]"#)
    };
    assert_eq!(observe(&messages("loss_ppm = 1000000"), receiver, sender), []);

    let duplicated = observe(&messages("duplicate_ppm = 1000000, reorder_ms = 50"), receiver, sender);
    assert_eq!(count(&duplicated, "0"), 2);
    assert_eq!(count(&duplicated, "9"), 2);
    assert_eq!(count(&duplicated, "answered"), 20);
}

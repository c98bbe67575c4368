//! Tests of how a byte stream is split into packets.

use crate::shared_value::SharedValue;
use Step::{Flush, Write};
use schism_lesson_models::page_load::packetized_stream::PacketizedStream;
use schism_lesson_models::simulation_helpers::{SimulationBuilder, Timing};
use schism_sim::host::Host;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

enum Step {
    /// A write of this many bytes.
    Write(usize),
    Flush,
}

#[derive(Clone, Default)]
struct Transfer {
    packet_lengths: Vec<usize>,
    received_bytes: usize,
}

async fn send(host: Host, steps: &[Step], log: SharedValue<Transfer>) {
    let stream = host.connect("to", 1).await.unwrap();
    let sent = Arc::new(move |length| log.with(|log| log.packet_lengths.push(length)));
    let mut packets = PacketizedStream::new(stream, 1000, sent);

    for step in steps {
        match step {
            Write(length) => packets.write_all(&vec![7; *length]).await.unwrap(),
            Flush => packets.flush().await.unwrap(),
        }
    }

    packets.shutdown().await.unwrap();
    std::future::pending().await
}

async fn receive(host: Host, log: SharedValue<Transfer>) {
    let listener = host.listen(1).unwrap();
    let mut stream = listener.accept().await;

    let mut all = Vec::new();
    stream.read_to_end(&mut all).await.unwrap();
    log.with(|log| log.received_bytes = all.len());
    std::future::pending().await
}

/// Performs `steps` on a stream with packets of 1,000 bytes, and shuts it down.
fn packetize(steps: &'static [Step]) -> Transfer {
    let log = SharedValue::new(Transfer::default());
    let sender_log = log.clone();
    let receiver_log = log.clone();

    let timing = Timing {
        tick: Duration::from_millis(1),
        duration: Duration::from_secs(5),
        latency: Duration::from_millis(2),
    };
    let sim = SimulationBuilder::new(1, timing)
        .with_host("from", move |host| send(host, steps, sender_log.clone()))
        .with_host("to", move |host| receive(host, receiver_log.clone()));
    sim.run().unwrap();
    log.take()
}

#[test]
fn partial_packets_are_sent_on_flush() {
    let transfer = packetize(&[Write(10), Write(20), Write(5), Flush]);
    assert_eq!(transfer.packet_lengths, [35]);
    assert_eq!(transfer.received_bytes, 35);

    let transfer = packetize(&[Write(2500), Write(10), Flush, Write(10), Flush]);
    assert_eq!(transfer.packet_lengths, [1000, 1000, 510, 10]);
    assert_eq!(transfer.received_bytes, 2520);

    let transfer = packetize(&[Write(999), Write(1), Write(1)]);
    assert_eq!(transfer.packet_lengths, [1000, 1], "shutdown must flush");
    assert_eq!(transfer.received_bytes, 1001);
}

#[test]
fn large_write_arrives_completely() {
    let transfer = packetize(&[Write(200_000), Flush]);

    assert_eq!(transfer.packet_lengths.iter().sum::<usize>(), 200_000);
    assert_eq!(transfer.received_bytes, 200_000);
    assert!(transfer.packet_lengths.iter().all(|length| *length <= 1000));
}

//! Tests of TLS handshakes over simulated streams.

use crate::shared_value::SharedValue;
use rustls::{HandshakeKind, ServerConfig};
use schism_lesson_models::simulation_helpers::{SimulationBuilder, Timing};
use schism_lesson_models::tls::{
    HandshakeTraffic, TappedStream, TicketKey, accept, resuming_client_config, send, server_config, server_name,
};
use schism_sim::host::Host;
use schism_sim::network::stream::Stream;
use schism_trace::digest::Digest;
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio_rustls::TlsConnector;

#[derive(Debug, Clone)]
struct Handshake {
    traffic: HandshakeTraffic,
    /// The kind according to rustls.
    kind: Option<HandshakeKind>,
    /// The data that the client received.
    response: Vec<u8>,
}

async fn welcome(mut stream: Stream, config: Arc<ServerConfig>) {
    let reported = Cell::new(None);
    let work = |kind| {
        reported.set(Some(kind));
        std::future::ready(())
    };

    let mut connection = accept(&mut stream, config, work).await.unwrap();
    assert_eq!(
        reported.get(),
        connection.handshake_kind(),
        "`work` must receive the kind of handshake"
    );

    send(&mut stream, &mut connection, b"welcome").await.unwrap();
}

async fn server(host: Host, key: Option<u128>) {
    let config = Arc::new(server_config(key.map(TicketKey::new)));
    let listener = host.listen(443).unwrap();
    loop {
        let stream = listener.accept().await;
        host.spawn(welcome(stream, config.clone()));
    }
}

/// Connects to the two servers in turn, and logs each handshake.
async fn client(host: Host, connections: usize, log: SharedValue<Vec<Handshake>>) {
    let connector = TlsConnector::from(Arc::new(resuming_client_config()));
    for number in 0..connections {
        let stream = host.connect(&format!("server-{}", number % 2), 443).await.unwrap();
        let mut stream = connector
            .connect(server_name(), TappedStream::new(stream))
            .await
            .unwrap();
        let mut response = vec![0; b"welcome".len()];
        stream.read_exact(&mut response).await.unwrap();

        let (tapped, connection) = stream.into_inner();
        let handshake = Handshake {
            traffic: tapped.traffic,
            kind: connection.handshake_kind(),
            response,
        };
        log.with(|log| log.push(handshake));
    }
    std::future::pending().await
}

/// Connects one client repeatedly, alternating between two servers with the given ticket keys.
fn run_handshakes(seed: u64, keys: [Option<u128>; 2], connections: usize) -> (Digest, Vec<Handshake>) {
    let log = SharedValue::new(Vec::new());
    let client_log = log.clone();

    let timing = Timing {
        tick: Duration::from_millis(1),
        duration: Duration::from_secs(5),
        latency: Duration::from_millis(5),
    };
    let mut sim = SimulationBuilder::new(seed, timing);
    for (number, key) in keys.into_iter().enumerate() {
        sim = sim.with_host(&format!("server-{number}"), move |host| server(host, key));
    }
    sim = sim.with_host("client", move |host| client(host, connections, client_log.clone()));

    let output = sim.run().unwrap();
    (output.trace_digest, log.take())
}

/// Connects one client four times, alternating between two servers with the given ticket keys. Asserts which
/// handshakes are `resumed`, and returns all of them.
fn assert_resumptions(keys: [Option<u128>; 2], resumed: [bool; 4]) -> Vec<Handshake> {
    let seed = 3;
    let (_, handshakes) = run_handshakes(seed, keys, resumed.len());

    let observed: Vec<_> = handshakes
        .iter()
        .map(|handshake| handshake.traffic.is_resumed())
        .collect();
    assert_eq!(observed, resumed.map(Some), "{keys:?}");

    for Handshake {
        traffic,
        kind,
        response,
    } in &handshakes
    {
        assert_eq!(
            *kind == Some(HandshakeKind::Resumed),
            traffic.is_resumed() == Some(true),
            "the observed kind must match rustls"
        );
        assert_eq!(response, b"welcome");
    }
    handshakes
}

#[test]
fn session_resumes_with_a_shared_ticket_key() {
    let shared_key = [Some(1), Some(1)];
    let handshakes = assert_resumptions(shared_key, [false, true, true, true]);

    // A resumed handshake omits the certificate and the signature.
    let full_bytes = handshakes[0].traffic.bytes_received;
    let resumed_bytes = handshakes[1].traffic.bytes_received;
    assert!(resumed_bytes + 300 < full_bytes, "{handshakes:?}");
}

#[test]
fn session_resumes_only_with_a_matching_ticket_key() {
    // Neither server can decrypt the other's tickets.
    let different_keys = [Some(1), Some(2)];
    assert_resumptions(different_keys, [false; 4]);

    let no_tickets = [None, None];
    assert_resumptions(no_tickets, [false; 4]);
}

#[test]
fn handshake_is_deterministic() {
    let keys = [Some(1), Some(1)];
    let (first, _) = run_handshakes(3, keys, 4);
    let (same_seed, _) = run_handshakes(3, keys, 4);
    let (other_seed, _) = run_handshakes(4, keys, 4);

    assert_eq!(first, same_seed);
    assert_ne!(first, other_seed, "random bytes must depend on the seed");
}

#[test]
fn truncated_server_hello_is_inconclusive() {
    let (_, handshakes) = run_handshakes(3, [Some(1), Some(1)], 1);
    let complete = handshakes[0].traffic.clone();

    for length in [0, 4, 43, 60, 90] {
        let truncated = HandshakeTraffic {
            hello: complete.hello[..length].to_vec(),
            ..complete.clone()
        };
        assert_eq!(truncated.is_resumed(), None, "{length} bytes");
    }
}

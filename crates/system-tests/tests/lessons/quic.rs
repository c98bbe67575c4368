//! Tests of QUIC over simulated datagrams.

use crate::shared_value::SharedValue;
use bytes::{Buf, Bytes};
use hyper::{Request, Response};
use schism_faults::kinds::Messages;
use schism_faults::schedule::{Fault, MessageChaos};
use schism_lesson_models::quic::{bind_server, connect};
use schism_lesson_models::simulation_helpers::{SimulationBuilder, Timing, host_id};
use schism_lesson_models::tls;
use schism_sim::host::Host;
use schism_trace::digest::Digest;
use std::time::Duration;

async fn echo_server(host: Host) {
    let endpoint = bind_server(&host, b"echo", 1200).unwrap();
    loop {
        let connection = endpoint.accept().await;
        connection.established().await.unwrap();
        let mut requests = h3::server::builder()
            .send_grease(false)
            .build::<_, Bytes>(connection)
            .await
            .unwrap();

        // Serve until the client disconnects.
        while let Ok(Some(request)) = requests.accept().await {
            let (_, mut stream) = request.resolve_request().await.unwrap();
            let mut body = Vec::new();
            while let Some(chunk) = stream.recv_data().await.unwrap() {
                body.extend_from_slice(chunk.chunk());
            }

            stream.send_response(Response::new(())).await.unwrap();
            stream.send_data(body.into()).await.unwrap();
            stream.finish().await.unwrap();
        }
    }
}

/// Sends `sent` to the server, and stores the body of the response in `log`.
async fn echo_client(host: Host, sent: Vec<u8>, log: SharedValue<Option<Vec<u8>>>) {
    let connection = connect(&host, host_id(&host, "server"), b"echo", 1200).await.unwrap();
    let (mut driver, mut requests) = h3::client::builder()
        .send_grease(false)
        .build(connection)
        .await
        .unwrap();
    host.spawn(async move { driver.wait_idle().await });

    let request = Request::put(format!("https://{}/", tls::SERVER_NAME)).body(()).unwrap();
    let mut stream = requests.send_request(request).await.unwrap();
    stream.send_data(Bytes::from(sent)).await.unwrap();
    stream.finish().await.unwrap();

    stream.recv_response().await.unwrap();
    let mut echoed = Vec::new();
    while let Some(chunk) = stream.recv_data().await.unwrap() {
        echoed.extend_from_slice(chunk.chunk());
    }

    log.with(|log| *log = Some(echoed));
    std::future::pending().await
}

struct EchoRun {
    /// The digest of all packets.
    digest: Digest,
    echoed: Option<Vec<u8>>,
}

/// Sends `length` bytes to an echo server.
fn echo(seed: u64, length: usize, faults: &[Fault]) -> EchoRun {
    let log = SharedValue::new(None);
    let client_log = log.clone();
    let sent: Vec<u8> = (0..length).map(|at| at as u8).collect();

    let timing = Timing {
        tick: Duration::from_millis(1),
        duration: Duration::from_secs(20),
        latency: Duration::from_millis(5),
    };
    let sim = SimulationBuilder::new(seed, timing)
        .with_faults(faults)
        .with_host("server", echo_server)
        .with_host("client", move |host| {
            echo_client(host, sent.clone(), client_log.clone())
        });
    let output = sim.run().unwrap();

    EchoRun {
        digest: output.trace_digest,
        echoed: log.take(),
    }
}

fn loss(loss_ppm: u32) -> Vec<Fault> {
    let chaos = MessageChaos {
        loss_ppm,
        ..MessageChaos::NONE
    };
    let kind = Messages::all(chaos);
    vec![Fault::new(0, None, kind)]
}

#[test]
fn echo_survives_packet_loss() {
    let sent: Vec<u8> = (0..100_000).map(|at| at as u8).collect();
    for faults in [Vec::new(), loss(100_000)] {
        assert!(echo(3, 100_000, &faults).echoed.as_ref() == Some(&sent), "{faults:?}");
    }

    assert_eq!(
        echo(3, 10, &loss(1_000_000)).echoed,
        None,
        "nothing is echoed if every packet is lost"
    );
}

#[test]
fn connection_is_deterministic() {
    let first = echo(3, 50_000, &loss(50_000));
    let second = echo(3, 50_000, &loss(50_000));
    assert_eq!(first.digest, second.digest);

    assert_ne!(
        echo(3, 10, &[]).digest,
        echo(4, 10, &[]).digest,
        "random bytes must depend on the seed"
    );
}

//! QUIC over simulated datagrams, using `quinn-proto`. Tasks, timers, time, sockets and entropy all come from the
//! simulated host, so a connection is byte-for-byte identical in every run of a seed.
//!
//! `endpoint_driver` feeds datagrams and time to the state machine, `h3_streams` adapts its streams to h3, and `tls_session` performs
//! the handshake with rustls.
//!
//! Congestion control is disabled at both ends, because the simulated byte streams have none either.

mod endpoint_driver;
mod h3_streams;
mod tls_session;

use super::tls;
pub(crate) use endpoint_driver::{QuicConnection, QuicEndpoint};
use quinn_proto::congestion::{Controller, ControllerFactory};
use quinn_proto::{
    ClientConfig, ConnectionId, ConnectionIdGenerator, EndpointConfig, ServerConfig, TransportConfig, VarInt,
};
use schism_core::host::Host;
use schism_core::trace::HostId;
use std::any::Any;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tls_session::{NoTokens, QuicClientCrypto, QuicServerCrypto, ResetKey};

/// The port of every server.
const PORT: u16 = 443;
/// The length of a connection ID in bytes.
const CID_LEN: usize = 8;
/// The maximum number of concurrent streams. It exceeds the number of resources in a page, so losing a `MAX_STREAMS`
/// frame has no effect.
const MAX_STREAMS: u32 = 1 << 10;
/// A congestion window, in bytes, that is too large to fill.
const CONGESTION_WINDOW: u64 = 1 << 30;

/// A callback that receives the length of each datagram that an endpoint sends.
pub(crate) type DatagramCallback = Arc<dyn Fn(usize) + Send + Sync>;

/// Creates a server endpoint whose datagrams are at most `mtu` bytes long.
///
/// # Errors
/// Returns an error if the socket cannot be bound; see [`Host::bind_datagram_socket`].
pub(crate) fn bind_server(
    host: &Host,
    protocol: &[u8],
    mtu: u16,
    on_sent: DatagramCallback,
) -> io::Result<QuicEndpoint> {
    let mut crypto = tls::server_config(None);
    crypto.alpn_protocols = vec![protocol.to_vec()];

    let mut config = ServerConfig::new(Arc::new(QuicServerCrypto(Arc::new(crypto))), Arc::new(NoTokens));
    config.transport_config(transport_config(mtu)).migration(false);
    endpoint(host, Some(PORT), Some(config), on_sent)
}

/// Connects to a server.
///
/// # Errors
/// Returns an error if the server is unreachable.
pub(crate) async fn connect(host: &Host, to: HostId, protocol: &[u8], mtu: u16) -> io::Result<QuicConnection> {
    let mut crypto = tls::client_config();
    crypto.alpn_protocols = vec![protocol.to_vec()];

    let mut config = ClientConfig::new(Arc::new(QuicClientCrypto(Arc::new(crypto))));
    let rng_host = host.clone();
    config.transport_config(transport_config(mtu));
    config.initial_dst_cid_provider(Arc::new(move || random_cid(&rng_host)));

    endpoint(host, None, None, Arc::new(|_| ()))?
        .connect(config, (to, PORT), tls::SERVER_NAME)
        .await
}

fn endpoint(
    host: &Host,
    port: Option<u16>,
    server: Option<ServerConfig>,
    on_sent: DatagramCallback,
) -> io::Result<QuicEndpoint> {
    let random_key = || {
        let mut bytes = [0; 32];
        host.random_bytes(&mut bytes);
        bytes
    };

    let mut config = EndpointConfig::new(Arc::new(ResetKey(random_key())));
    let rng_host = host.clone();
    config.cid_generator(move || Box::new(CidGenerator(rng_host.clone())));

    let state_machine = quinn_proto::Endpoint::new(Arc::new(config), server.map(Arc::new), true, Some(random_key()));
    QuicEndpoint::bind(host, port, state_machine, on_sent)
}

fn transport_config(mtu: u16) -> Arc<TransportConfig> {
    let mut config = TransportConfig::default();
    config
        .initial_mtu(mtu)
        .mtu_discovery_config(None)
        .congestion_controller_factory(Arc::new(UnlimitedWindow))
        .max_concurrent_bidi_streams(VarInt::from_u32(MAX_STREAMS))
        .max_idle_timeout(None);
    Arc::new(config)
}

/// Generates a connection ID from the host's random number generator.
fn random_cid(host: &Host) -> ConnectionId {
    let mut bytes = [0; CID_LEN];
    host.random_bytes(&mut bytes);
    ConnectionId::new(&bytes)
}

/// A deterministic connection ID generator.
struct CidGenerator(Host);

impl ConnectionIdGenerator for CidGenerator {
    fn generate_cid(&mut self) -> ConnectionId {
        random_cid(&self.0)
    }

    fn cid_len(&self) -> usize {
        CID_LEN
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// A congestion controller that never limits sending.
#[derive(Clone)]
struct UnlimitedWindow;

impl ControllerFactory for UnlimitedWindow {
    fn build(self: Arc<Self>, _: Instant, _: u16) -> Box<dyn Controller> {
        Box::new(UnlimitedWindow)
    }
}

impl Controller for UnlimitedWindow {
    fn on_congestion_event(&mut self, _: Instant, _: Instant, _: bool, _: u64) {}

    fn on_mtu_update(&mut self, _: u16) {}

    fn window(&self) -> u64 {
        CONGESTION_WINDOW
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(UnlimitedWindow)
    }

    fn initial_window(&self) -> u64 {
        CONGESTION_WINDOW
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// Converts an application error code to a 62-bit QUIC integer, saturating.
fn error_code(number: u64) -> VarInt {
    VarInt::from_u64(number).unwrap_or(VarInt::MAX)
}

#[cfg(test)]
mod tests {
    use super::super::simulation_helpers::{SharedValue, SimulationBuilder, Timing, host_id};
    use super::*;
    use bytes::{Buf, Bytes};
    use hyper::{Request, Response};
    use schism_core::fault::kinds::Messages;
    use schism_core::fault::schedule::{Fault, MessageChaos};
    use schism_core::trace::digest::Digest;

    async fn echo_server(host: Host) {
        let endpoint = bind_server(&host, b"echo", 1200, Arc::new(|_| ())).unwrap();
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
}

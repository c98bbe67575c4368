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

use crate::tls;
pub use endpoint_driver::{QuicConnection, QuicEndpoint};
use quinn_proto::congestion::{Controller, ControllerFactory};
use quinn_proto::{
    ClientConfig, ConnectionId, ConnectionIdGenerator, EndpointConfig, ServerConfig, TransportConfig, VarInt,
};
use schism_sim::host::Host;
use schism_trace::HostId;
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

/// Creates a server endpoint whose datagrams are at most `mtu` bytes long.
///
/// # Errors
/// Returns an error if the socket cannot be bound; see [`Host::bind_datagram_socket`].
pub fn bind_server(host: &Host, protocol: &[u8], mtu: u16) -> io::Result<QuicEndpoint> {
    let mut crypto = tls::server_config(None);
    crypto.alpn_protocols = vec![protocol.to_vec()];

    let mut config = ServerConfig::new(Arc::new(QuicServerCrypto(Arc::new(crypto))), Arc::new(NoTokens));
    config.transport_config(transport_config(mtu)).migration(false);
    endpoint(host, Some(PORT), Some(config))
}

/// Connects to a server.
///
/// # Errors
/// Returns an error if the server is unreachable.
pub async fn connect(host: &Host, to: HostId, protocol: &[u8], mtu: u16) -> io::Result<QuicConnection> {
    let mut crypto = tls::client_config();
    crypto.alpn_protocols = vec![protocol.to_vec()];

    let mut config = ClientConfig::new(Arc::new(QuicClientCrypto(Arc::new(crypto))));
    let rng_host = host.clone();
    config.transport_config(transport_config(mtu));
    config.initial_dst_cid_provider(Arc::new(move || random_cid(&rng_host)));

    endpoint(host, None, None)?
        .connect(config, (to, PORT), tls::SERVER_NAME)
        .await
}

fn endpoint(host: &Host, port: Option<u16>, server: Option<ServerConfig>) -> io::Result<QuicEndpoint> {
    let random_key = || {
        let mut bytes = [0; 32];
        host.random_bytes(&mut bytes);
        bytes
    };

    let mut config = EndpointConfig::new(Arc::new(ResetKey(random_key())));
    let rng_host = host.clone();
    config.cid_generator(move || Box::new(CidGenerator(rng_host.clone())));

    let state_machine = quinn_proto::Endpoint::new(Arc::new(config), server.map(Arc::new), true, Some(random_key()));
    QuicEndpoint::bind(host, port, state_machine)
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

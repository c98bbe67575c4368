//! TLS 1.3 using rustls over simulated byte streams: the certificate, client and server configurations, session
//! tickets, and passive inspection of handshakes.
//!
//! `crypto_provider` supplies rustls's cryptography, with all randomness taken from the simulated hosts.
//! `quic_packet_protection` adds packet protection for QUIC.
//!
//! Both ends use the simulated clock. The certificate is generated once, from a fixed key.

mod crypto_provider;
mod quic_packet_protection;

use aes_gcm::aead::Aead;
use aes_gcm::{Aes128Gcm, KeyInit};
use crypto_provider::{PrivateKey, provider};
use rcgen::{CertificateParams, KeyIdMethod, PublicKeyData, SerialNumber, SignatureAlgorithm};
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ProducesTickets};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, HandshakeKind, RootCertStore, ServerConfig, ServerConnection};
use schism_core::host::current_host;
use std::future::Future;
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

/// The server name in the certificate.
pub(crate) const SERVER_NAME: &str = "shop.example";
/// The Unix time at which every run starts. It is within the certificate's validity period.
const START_TIME: Duration = Duration::from_secs(1_700_000_000);
/// The lifetime of a ticket, in seconds. This is the maximum that TLS 1.3 allows (RFC 8446, section 4.6.1).
const TICKET_LIFETIME_S: u32 = 604_800;
/// The length of a ticket's nonce in bytes.
const NONCE_LEN: usize = 12;
/// The length of an AES-GCM authentication tag in bytes.
const TAG_LEN: usize = 16;

/// A time provider that reads the simulated clock.
#[derive(Debug)]
struct SimulatedClock;

impl TimeProvider for SimulatedClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(
            START_TIME + current_host().now().since_start(),
        ))
    }
}

/// The key that self-signs the certificate.
struct Issuer {
    key: ed25519_dalek::SigningKey,
    public: [u8; 32],
}

impl PublicKeyData for Issuer {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ED25519
    }
}

impl rcgen::SigningKey for Issuer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(ed25519_dalek::Signer::sign(&self.key, message).to_bytes().to_vec())
    }
}

/// The certificate and private key that all servers use.
static CERTIFICATE_AND_KEY: LazyLock<(CertificateDer<'static>, PrivateKey)> = LazyLock::new(|| {
    let key = ed25519_dalek::SigningKey::from_bytes(&[7; 32]);
    let issuer = Issuer {
        public: key.verifying_key().to_bytes(),
        key: key.clone(),
    };

    let mut params = CertificateParams::new([SERVER_NAME.to_string()]).expect("the server name is a valid DNS name");
    params.serial_number = Some(SerialNumber::from(1));
    params.key_identifier_method = KeyIdMethod::PreSpecified(vec![1]);

    let certificate = params.self_signed(&issuer).expect("Ed25519 signing cannot fail");
    (certificate.der().clone(), PrivateKey(key))
});

/// A session ticket key. Servers that share one can resume each other's sessions.
#[derive(Debug)]
pub(crate) struct TicketKey {
    key: [u8; 16],
    issued: AtomicU64,
}

impl TicketKey {
    /// Creates a ticket key from the given key material.
    pub(crate) fn new(key: u128) -> Arc<TicketKey> {
        Arc::new(TicketKey {
            key: key.to_le_bytes(),
            issued: AtomicU64::new(0),
        })
    }

    fn cipher(&self) -> Aes128Gcm {
        Aes128Gcm::new(&self.key.into())
    }
}

impl ProducesTickets for TicketKey {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        TICKET_LIFETIME_S
    }

    fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
        let mut nonce = [0; NONCE_LEN];
        let serial = self.issued.fetch_add(1, Ordering::Relaxed);
        nonce[..8].copy_from_slice(&serial.to_le_bytes());

        let sealed = self.cipher().encrypt(&nonce.into(), plain).ok()?;
        Some([nonce.as_slice(), &sealed].concat())
    }

    fn decrypt(&self, ticket: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = ticket.split_first_chunk::<NONCE_LEN>()?;
        self.cipher().decrypt(nonce.into(), sealed).ok()
    }
}

/// Returns a server configuration that resumes sessions if `tickets` is given. The caller may set `alpn_protocols`.
pub(crate) fn server_config(tickets: Option<Arc<TicketKey>>) -> ServerConfig {
    let (certificate, key) = &*CERTIFICATE_AND_KEY;
    let certified = CertifiedKey::new(vec![certificate.clone()], Arc::new(key.clone()));

    let builder = ServerConfig::builder_with_details(Arc::new(provider()), Arc::new(SimulatedClock));
    let versions = builder
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider supports TLS 1.3");
    let mut config = versions
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));

    // The server stores no sessions, so only a ticket can resume one.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    match tickets {
        Some(tickets) => {
            config.ticketer = tickets;
            config.send_tls13_tickets = 1;
        }
        None => config.send_tls13_tickets = 0,
    }
    config
}

/// Returns a client configuration that trusts the certificate and does not resume sessions.
pub(crate) fn client_config() -> ClientConfig {
    let (certificate, _) = &*CERTIFICATE_AND_KEY;
    let mut roots = RootCertStore::empty();
    roots
        .add(certificate.clone())
        .expect("the certificate is a valid trust anchor");

    let builder = ClientConfig::builder_with_details(Arc::new(provider()), Arc::new(SimulatedClock));
    let versions = builder
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider supports TLS 1.3");
    let mut config = versions.with_root_certificates(roots).with_no_client_auth();
    config.resumption = Resumption::disabled();
    config
}

/// Like [`client_config`], but caches one session for resumption.
pub(crate) fn resuming_client_config() -> ClientConfig {
    let mut config = client_config();
    config.resumption = Resumption::in_memory_sessions(1);
    config
}

/// Returns the server name that clients connect to.
pub(crate) fn server_name() -> ServerName<'static> {
    ServerName::try_from(SERVER_NAME).expect("the server name is a valid DNS name")
}

/// Performs the server side of a handshake.
///
/// After the `ClientHello` arrives, calls `work` with the kind of handshake and awaits the result before responding.
/// `work` models the CPU cost, because the real cryptography takes no simulated time.
///
/// # Errors
/// Returns an error if the connection closes first or the client violates the protocol.
pub(crate) async fn accept<S, F>(
    stream: &mut S,
    config: Arc<ServerConfig>,
    work: impl FnOnce(HandshakeKind) -> F,
) -> io::Result<ServerConnection>
where
    S: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = ()>,
{
    let mut connection = ServerConnection::new(config).map_err(io::Error::other)?;
    let mut work = Some(work);
    let mut buffer = [0; 4096];

    while connection.is_handshaking() {
        let length = stream.read(&mut buffer).await?;
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        let mut rest = &buffer[..length];
        while !rest.is_empty() {
            connection.read_tls(&mut rest)?;
            connection.process_new_packets().map_err(io::Error::other)?;
        }

        // The work is done once, before the first response.
        if connection.wants_write()
            && let Some(work) = work.take()
        {
            let kind = connection.handshake_kind().unwrap_or(HandshakeKind::Full);
            work(kind).await;
        }
        send(stream, &mut connection, &[]).await?;
    }
    Ok(connection)
}

/// Sends any pending TLS records, followed by `bytes`.
///
/// # Errors
/// Returns an error if the connection is closed.
pub(crate) async fn send<S>(stream: &mut S, connection: &mut ServerConnection, bytes: &[u8]) -> io::Result<()>
where
    S: AsyncWrite + Unpin,
{
    connection.writer().write_all(bytes)?;
    let mut sealed = Vec::new();
    while connection.wants_write() {
        connection.write_tls(&mut sealed)?;
    }
    stream.write_all(&sealed).await
}

/// The traffic of a handshake, as observed on the wire at the client.
#[derive(Debug, Default, Clone)]
pub(crate) struct HandshakeTraffic {
    /// The number of bytes sent.
    pub bytes_sent: u64,
    /// The number of bytes received.
    pub bytes_received: u64,
    /// The first bytes received, which contain the plaintext `ServerHello`.
    hello: Vec<u8>,
}

/// The content type of a handshake record (RFC 8446, section 5.1).
const HANDSHAKE_RECORD: u8 = 22;
/// The message type of a `ServerHello` (RFC 8446, section 4).
const SERVER_HELLO: u8 = 2;
/// The `pre_shared_key` extension, with which a server accepts resumption (RFC 8446, section 4.2.11).
const PRE_SHARED_KEY: u16 = 41;
/// An upper bound on the length of a `ServerHello`, in bytes.
const MAX_HELLO_LEN: usize = 512;

impl HandshakeTraffic {
    fn read_u16(&self, offset: usize) -> Option<u16> {
        let bytes = self.hello.get(offset..)?.first_chunk()?;
        Some(u16::from_be_bytes(*bytes))
    }

    /// Returns the position of the extensions in the `ServerHello`, or `None` if no such message has arrived that far.
    fn extensions_range(&self) -> Option<std::ops::Range<usize>> {
        // Layout: record header (5 bytes), message header (4), version (2), random (32), length-prefixed session ID.
        const MESSAGE_OFFSET: usize = 5;
        const SESSION_ID_LEN_OFFSET: usize = MESSAGE_OFFSET + 4 + 2 + 32;

        let record_type = *self.hello.first()?;
        let message_type = *self.hello.get(MESSAGE_OFFSET)?;
        if record_type != HANDSHAKE_RECORD || message_type != SERVER_HELLO {
            return None;
        }

        let session_id_len = usize::from(*self.hello.get(SESSION_ID_LEN_OFFSET)?);
        let session_id_end = SESSION_ID_LEN_OFFSET + 1 + session_id_len;

        // Then follow the cipher suite (2 bytes), the compression method (1), and the length of the extensions (2).
        let length_offset = session_id_end + 2 + 1;
        let length = usize::from(self.read_u16(length_offset)?);
        let start = length_offset + 2;
        Some(start..start + length)
    }

    /// Returns whether the server resumed a session, or `None` if the `ServerHello` is incomplete.
    pub(crate) fn is_resumed(&self) -> Option<bool> {
        let extensions = self.extensions_range()?;

        // Each extension starts with its type (2 bytes) and its length (2).
        let mut offset = extensions.start;
        while offset < extensions.end {
            if self.read_u16(offset)? == PRE_SHARED_KEY {
                return Some(true);
            }
            let length = usize::from(self.read_u16(offset + 2)?);
            offset += 4 + length;
        }

        let is_complete = self.hello.len() >= extensions.end;
        if is_complete { Some(false) } else { None }
    }
}

/// A stream wrapper that records the traffic that passes through it.
pub(crate) struct TappedStream<S> {
    stream: S,
    /// The traffic recorded so far.
    pub traffic: HandshakeTraffic,
}

impl<S> TappedStream<S> {
    /// Wraps a stream.
    pub(crate) fn new(stream: S) -> TappedStream<S> {
        TappedStream {
            stream,
            traffic: HandshakeTraffic::default(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TappedStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let polled = Pin::new(&mut this.stream).poll_read(context, buffer);

        let received = &buffer.filled()[before..];
        this.traffic.bytes_received += received.len() as u64;
        let room = MAX_HELLO_LEN - this.traffic.hello.len();
        this.traffic
            .hello
            .extend_from_slice(&received[..received.len().min(room)]);
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TappedStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.stream).poll_write(context, bytes);
        if let Poll::Ready(Ok(written)) = &polled {
            this.traffic.bytes_sent += *written as u64;
        }
        polled
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::super::simulation_helpers::{SharedValue, SimulationBuilder, Timing};
    use super::*;
    use schism_core::host::Host;
    use schism_core::network::stream::Stream;
    use schism_core::trace::digest::Digest;
    use std::cell::Cell;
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
}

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
use schism_sim::host::current_host;
use std::future::Future;
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

/// The server name in the certificate.
pub const SERVER_NAME: &str = "shop.example";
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
pub struct TicketKey {
    key: [u8; 16],
    issued: AtomicU64,
}

impl TicketKey {
    /// Creates a ticket key from the given key material.
    pub fn new(key: u128) -> Arc<TicketKey> {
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
///
/// # Panics
/// Panics if the cryptography provider lacks TLS 1.3.
pub fn server_config(tickets: Option<Arc<TicketKey>>) -> ServerConfig {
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

/// Returns a client configuration that trusts the certificate and caches one session for resumption.
pub fn resuming_client_config() -> ClientConfig {
    let mut config = client_config();
    config.resumption = Resumption::in_memory_sessions(1);
    config
}

/// Returns the server name that clients connect to.
///
/// # Panics
/// Panics if [`SERVER_NAME`] is not a valid DNS name.
pub fn server_name() -> ServerName<'static> {
    ServerName::try_from(SERVER_NAME).expect("the server name is a valid DNS name")
}

/// Performs the server side of a handshake.
///
/// After the `ClientHello` arrives, calls `work` with the kind of handshake and awaits the result before responding.
/// `work` models the CPU cost, because the real cryptography takes no simulated time.
///
/// # Errors
/// Returns an error if the connection closes first or the client violates the protocol.
pub async fn accept<S, F>(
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
pub async fn send<S>(stream: &mut S, connection: &mut ServerConnection, bytes: &[u8]) -> io::Result<()>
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
pub struct HandshakeTraffic {
    /// The number of bytes sent.
    pub bytes_sent: u64,
    /// The number of bytes received.
    pub bytes_received: u64,
    /// The first bytes received, which contain the plaintext `ServerHello`.
    pub hello: Vec<u8>,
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
    pub fn is_resumed(&self) -> Option<bool> {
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
pub struct TappedStream<S> {
    stream: S,
    /// The traffic recorded so far.
    pub traffic: HandshakeTraffic,
}

impl<S> TappedStream<S> {
    /// Wraps a stream.
    pub fn new(stream: S) -> TappedStream<S> {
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

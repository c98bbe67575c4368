//! The QUIC handshake using rustls: an implementation of `quinn-proto`'s cryptographic session traits.
//!
//! quinn's own implementation requires providers that use the operating system's entropy. This one is equivalent,
//! except that it supports neither early data nor Retry packets.

use bytes::BytesMut;
use quinn_proto::crypto::{
    self, AeadKey, CryptoError, ExportKeyingMaterialError, HandshakeTokenKey, HeaderKey, HmacKey, KeyPair, Keys,
    Session, UnsupportedVersion,
};
use quinn_proto::transport_parameters::TransportParameters;
use quinn_proto::{ConnectError, ConnectionId, Side, TransportError, TransportErrorCode};
use rustls::pki_types::ServerName;
use rustls::quic::{
    ClientConnection, Connection, HeaderProtectionKey, KeyChange, Keys as TlsKeys, PacketKey, Secrets,
    ServerConnection, Suite, Version,
};
use std::any::Any;
use std::io::Cursor;
use std::sync::Arc;

/// QUIC version 1 (RFC 9000), the only supported version.
const VERSION: u32 = 1;

/// The TLS configuration of a QUIC client.
pub(crate) struct QuicClientCrypto(pub Arc<rustls::ClientConfig>);

/// The TLS configuration of a QUIC server.
pub(crate) struct QuicServerCrypto(pub Arc<rustls::ServerConfig>);

/// Returns the provider's first cipher suite that supports QUIC.
fn suite(provider: &rustls::crypto::CryptoProvider) -> Suite {
    let quic = |suite: &rustls::SupportedCipherSuite| suite.tls13().and_then(|suite| suite.quic_suite());
    provider
        .cipher_suites
        .iter()
        .find_map(quic)
        .expect("the provider supports QUIC")
}

impl crypto::ClientConfig for QuicClientCrypto {
    fn start_session(
        self: Arc<Self>,
        version: u32,
        name: &str,
        parameters: &TransportParameters,
    ) -> Result<Box<dyn Session>, ConnectError> {
        if version != VERSION {
            return Err(ConnectError::UnsupportedVersion);
        }

        let invalid = |_| ConnectError::InvalidServerName(name.into());
        let server = ServerName::try_from(name.to_string()).map_err(invalid)?;
        let connection = ClientConnection::new(self.0.clone(), Version::V1, server, encode_parameters(parameters))
            .expect("the configuration enables TLS 1.3");

        Ok(Box::new(TlsSession {
            inner: connection.into(),
            is_handshake_data_reported: false,
            next_secrets: None,
            suite: suite(self.0.crypto_provider()),
        }))
    }
}

impl crypto::ServerConfig for QuicServerCrypto {
    fn initial_keys(&self, version: u32, client: &ConnectionId) -> Result<Keys, UnsupportedVersion> {
        let suite = suite(self.0.crypto_provider());
        if version == VERSION {
            Ok(initial_keys(suite, client, Side::Server))
        } else {
            Err(UnsupportedVersion)
        }
    }

    fn retry_tag(&self, _: u32, _: &ConnectionId, _: &[u8]) -> [u8; 16] {
        unreachable!("the server never sends Retry packets")
    }

    fn start_session(self: Arc<Self>, _: u32, parameters: &TransportParameters) -> Box<dyn Session> {
        let inner = ServerConnection::new(self.0.clone(), Version::V1, encode_parameters(parameters));
        let inner = inner.expect("the configuration enables TLS 1.3").into();
        Box::new(TlsSession {
            inner,
            is_handshake_data_reported: false,
            next_secrets: None,
            suite: suite(self.0.crypto_provider()),
        })
    }
}

fn encode_parameters(parameters: &TransportParameters) -> Vec<u8> {
    let mut bytes = Vec::new();
    parameters.write(&mut bytes);
    bytes
}

/// Derives the Initial keys from the client's destination connection ID (RFC 9001, section 5.2).
fn initial_keys(suite: Suite, client: &ConnectionId, side: Side) -> Keys {
    let side = match side {
        Side::Client => rustls::Side::Client,
        Side::Server => rustls::Side::Server,
    };
    keys(suite.keys(client, side, Version::V1))
}

fn keys(keys: TlsKeys) -> Keys {
    let TlsKeys { local, remote } = keys;
    Keys {
        header: KeyPair {
            local: Box::new(HeaderProtection(local.header)),
            remote: Box::new(HeaderProtection(remote.header)),
        },
        packet: KeyPair {
            local: Box::new(PacketProtection(local.packet)),
            remote: Box::new(PacketProtection(remote.packet)),
        },
    }
}

/// The TLS session of a connection.
struct TlsSession {
    inner: Connection,
    /// Whether quinn has been notified that the handshake data is available.
    is_handshake_data_reported: bool,
    next_secrets: Option<Secrets>,
    suite: Suite,
}

impl Session for TlsSession {
    fn initial_keys(&self, client: &ConnectionId, side: Side) -> Keys {
        initial_keys(self.suite, client, side)
    }

    fn handshake_data(&self) -> Option<Box<dyn Any>> {
        let protocol = self.inner.alpn_protocol()?.to_vec();
        Some(Box::new(protocol))
    }

    fn peer_identity(&self) -> Option<Box<dyn Any>> {
        let certificates = self.inner.peer_certificates()?;
        Some(Box::new(
            certificates
                .iter()
                .map(|certificate| certificate.clone().into_owned())
                .collect::<Vec<_>>(),
        ))
    }

    fn early_crypto(&self) -> Option<(Box<dyn HeaderKey>, Box<dyn crypto::PacketKey>)> {
        None
    }

    fn early_data_accepted(&self) -> Option<bool> {
        matches!(self.inner, Connection::Client(_)).then_some(false)
    }

    fn is_handshaking(&self) -> bool {
        self.inner.is_handshaking()
    }

    #[allow(
        deprecated,
        reason = "the replacement needs the encryption level, which quinn does not provide"
    )]
    fn read_handshake(&mut self, bytes: &[u8]) -> Result<bool, TransportError> {
        self.inner.read_hs(bytes).map_err(|error| match self.inner.alert() {
            Some(alert) => TransportError {
                code: TransportErrorCode::crypto(alert.into()),
                frame: None,
                reason: error.to_string(),
            },
            None => TransportError {
                code: TransportErrorCode::PROTOCOL_VIOLATION,
                frame: None,
                reason: format!("TLS: {error}"),
            },
        })?;

        // quinn expects `true` exactly once, when the application protocol has been chosen.
        let is_chosen = self.inner.alpn_protocol().is_some() || !self.is_handshaking();
        if !is_chosen || self.is_handshake_data_reported {
            return Ok(false);
        }
        self.is_handshake_data_reported = true;
        Ok(true)
    }

    fn transport_parameters(&self) -> Result<Option<TransportParameters>, TransportError> {
        let side = match self.inner {
            Connection::Client(_) => Side::Client,
            Connection::Server(_) => Side::Server,
        };
        let read = |bytes: &[u8]| TransportParameters::read(side, &mut Cursor::new(bytes));
        Ok(self.inner.quic_transport_parameters().map(read).transpose()?)
    }

    fn write_handshake(&mut self, bytes: &mut Vec<u8>) -> Option<Keys> {
        match self.inner.write_hs(bytes)? {
            KeyChange::Handshake { keys: changed } => Some(keys(changed)),
            KeyChange::OneRtt { keys: changed, next } => {
                self.next_secrets = Some(next);
                Some(keys(changed))
            }
        }
    }

    fn next_1rtt_keys(&mut self) -> Option<KeyPair<Box<dyn crypto::PacketKey>>> {
        let next = self.next_secrets.as_mut()?.next_packet_keys();
        Some(KeyPair {
            local: Box::new(PacketProtection(next.local)),
            remote: Box::new(PacketProtection(next.remote)),
        })
    }

    fn is_valid_retry(&self, _: &ConnectionId, _: &[u8], _: &[u8]) -> bool {
        // The server never sends Retry packets.
        false
    }

    fn export_keying_material(
        &self,
        output: &mut [u8],
        label: &[u8],
        context: &[u8],
    ) -> Result<(), ExportKeyingMaterialError> {
        let exported = self.inner.export_keying_material(output, label, Some(context));
        exported.map(drop).map_err(|_| ExportKeyingMaterialError)
    }
}

/// The header protection key of one direction. Packet numbers are at most 4 bytes long, so the sample starts 4 bytes
/// after the packet number's offset.
struct HeaderProtection(Box<dyn HeaderProtectionKey>);

/// The parts of a packet that header protection uses.
struct HeaderParts<'a> {
    first_byte: &'a mut u8,
    packet_number: &'a mut [u8],
    sample: &'a [u8],
}

impl HeaderProtection {
    fn split<'a>(&self, pn_offset: usize, packet: &'a mut [u8]) -> HeaderParts<'a> {
        let (header, sample) = packet.split_at_mut(pn_offset + 4);
        let (first, rest) = header.split_at_mut(1);
        HeaderParts {
            first_byte: &mut first[0],
            packet_number: &mut rest[pn_offset - 1..pn_offset + 3],
            sample: &sample[..self.0.sample_len()],
        }
    }
}

impl HeaderKey for HeaderProtection {
    fn decrypt(&self, pn_offset: usize, packet: &mut [u8]) {
        let parts = self.split(pn_offset, packet);
        self.0
            .decrypt_in_place(parts.sample, parts.first_byte, parts.packet_number)
            .expect("the sample has the length that the key requires");
    }

    fn encrypt(&self, pn_offset: usize, packet: &mut [u8]) {
        let parts = self.split(pn_offset, packet);
        self.0
            .encrypt_in_place(parts.sample, parts.first_byte, parts.packet_number)
            .expect("the sample has the length that the key requires");
    }

    fn sample_size(&self) -> usize {
        self.0.sample_len()
    }
}

/// The packet protection key of one direction.
struct PacketProtection(Box<dyn PacketKey>);

impl crypto::PacketKey for PacketProtection {
    fn encrypt(&self, number: u64, packet: &mut [u8], header: usize) {
        let (header, rest) = packet.split_at_mut(header);
        let (payload, tag_buffer) = rest.split_at_mut(rest.len() - self.0.tag_len());
        let tag = self
            .0
            .encrypt_in_place(number, header, payload)
            .expect("packet encryption succeeds");
        tag_buffer.copy_from_slice(tag.as_ref());
    }

    fn decrypt(&self, number: u64, header: &[u8], payload: &mut BytesMut) -> Result<(), CryptoError> {
        let plaintext = self
            .0
            .decrypt_in_place(number, header, payload.as_mut())
            .map_err(|_| CryptoError)?;
        let length = plaintext.len();
        payload.truncate(length);
        Ok(())
    }

    fn tag_len(&self) -> usize {
        self.0.tag_len()
    }

    fn confidentiality_limit(&self) -> u64 {
        self.0.confidentiality_limit()
    }

    fn integrity_limit(&self) -> u64 {
        self.0.integrity_limit()
    }
}

/// The HMAC key for stateless reset tokens.
pub(crate) struct ResetKey(pub [u8; 32]);

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature: &mut [u8]) {
        signature.copy_from_slice(&self.mac(data));
    }

    fn signature_len(&self) -> usize {
        32
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        if self.mac(data) == signature {
            Ok(())
        } else {
            Err(CryptoError)
        }
    }
}

impl ResetKey {
    fn mac(&self, data: &[u8]) -> [u8; 32] {
        use hmac::{Hmac, KeyInit, Mac};
        let mut mac = Hmac::<sha2::Sha256>::new_from_slice(&self.0).expect("HMAC accepts keys of any length");
        mac.update(data);
        mac.finalize().into_bytes().into()
    }
}

/// A token key that neither issues nor accepts address validation tokens.
pub(crate) struct NoTokens;

impl HandshakeTokenKey for NoTokens {
    fn aead_from_hkdf(&self, _: &[u8]) -> Box<dyn AeadKey> {
        Box::new(NoTokens)
    }
}

impl AeadKey for NoTokens {
    fn seal(&self, _: &mut Vec<u8>, _: &[u8]) -> Result<(), CryptoError> {
        Err(CryptoError)
    }

    fn open<'a>(&self, _: &'a mut [u8], _: &[u8]) -> Result<&'a mut [u8], CryptoError> {
        Err(CryptoError)
    }
}

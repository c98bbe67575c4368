//! QUIC packet and header protection for the rustls provider (RFC 9001, section 5).

use super::TAG_LEN;
use aes_gcm::Aes128Gcm;
use aes_gcm::aead::AeadInOut;
use aes_gcm::aes::Aes128;
use aes_gcm::aes::cipher::{BlockCipherEncrypt, KeyInit};
use rustls::Error;
use rustls::crypto::cipher::{AeadKey, Iv, Nonce};
use rustls::quic::{Algorithm, HeaderProtectionKey, PacketKey, Tag};

/// The length of the ciphertext sample from which the header mask is derived.
const SAMPLE_LEN: usize = 16;

/// The factory for AES-128-GCM packet keys and header protection keys.
pub(crate) struct QuicAes128Gcm;

impl Algorithm for QuicAes128Gcm {
    fn packet_key(&self, key: AeadKey, iv: Iv) -> Box<dyn PacketKey> {
        Box::new(PacketCipher::new(&key, iv))
    }

    fn header_protection_key(&self, key: AeadKey) -> Box<dyn HeaderProtectionKey> {
        Box::new(HeaderCipher(
            Aes128::new_from_slice(key.as_ref()).expect("rustls derives keys of the requested length"),
        ))
    }

    fn aead_key_len(&self) -> usize {
        16
    }
}

pub(super) struct PacketCipher {
    cipher: Aes128Gcm,
    iv: Iv,
}

impl PacketCipher {
    pub(super) fn new(key: &AeadKey, iv: Iv) -> PacketCipher {
        let cipher = Aes128Gcm::new_from_slice(key.as_ref()).expect("rustls derives keys of the requested length");
        PacketCipher { cipher, iv }
    }
}

impl PacketKey for PacketCipher {
    fn encrypt_in_place(&self, number: u64, header: &[u8], payload: &mut [u8]) -> Result<Tag, Error> {
        let nonce = Nonce::new(&self.iv, number).0.into();
        let tag = self
            .cipher
            .encrypt_inout_detached(&nonce, header, payload.into())
            .map_err(|_| Error::EncryptError)?;
        Ok(Tag::from(tag.as_slice()))
    }

    fn decrypt_in_place<'a>(&self, number: u64, header: &[u8], payload: &'a mut [u8]) -> Result<&'a [u8], Error> {
        let nonce = Nonce::new(&self.iv, number).0.into();
        let length = payload.len().checked_sub(TAG_LEN).ok_or(Error::DecryptError)?;
        let (plain, tag) = payload.split_at_mut(length);
        let tag = (&*tag).try_into().map_err(|_| Error::DecryptError)?;

        self.cipher
            .decrypt_inout_detached(&nonce, header, plain.into(), tag)
            .map_err(|_| Error::DecryptError)?;
        Ok(plain)
    }

    fn tag_len(&self) -> usize {
        TAG_LEN
    }

    fn confidentiality_limit(&self) -> u64 {
        1 << 23
    }

    fn integrity_limit(&self) -> u64 {
        1 << 52
    }
}

struct HeaderCipher(Aes128);

enum Direction {
    Encrypt,
    Decrypt,
}

impl HeaderCipher {
    /// Masks or unmasks the `first` byte and the packet `number` of a header (RFC 9001, section 5.4.1). The mask is the
    /// encrypted `sample`.
    fn mask(&self, sample: &[u8], first: &mut u8, number: &mut [u8], direction: Direction) -> Result<(), Error> {
        let mut mask: [u8; SAMPLE_LEN] = sample
            .try_into()
            .map_err(|_| Error::General(format!("invalid sample length {}", sample.len())))?;
        self.0.encrypt_block((&mut mask).into());

        let is_long_header = *first & 0x80 != 0;
        let protected_bits = if is_long_header { 0x0f } else { 0x1f };
        let original_first = *first;
        *first ^= mask[0] & protected_bits;

        // The length of the packet number is among the protected bits.
        let plain_first = match direction {
            Direction::Encrypt => original_first,
            Direction::Decrypt => *first,
        };
        let length = usize::from(plain_first & 0x03) + 1;
        for (byte, mask) in number.iter_mut().zip(&mask[1..]).take(length) {
            *byte ^= mask;
        }
        Ok(())
    }
}

impl HeaderProtectionKey for HeaderCipher {
    fn encrypt_in_place(&self, sample: &[u8], first: &mut u8, number: &mut [u8]) -> Result<(), Error> {
        self.mask(sample, first, number, Direction::Encrypt)
    }

    fn decrypt_in_place(&self, sample: &[u8], first: &mut u8, number: &mut [u8]) -> Result<(), Error> {
        self.mask(sample, first, number, Direction::Decrypt)
    }

    fn sample_len(&self) -> usize {
        SAMPLE_LEN
    }
}

#[cfg(test)]
mod tests {
    use super::super::crypto_provider::provider;
    use rustls::Side;
    use rustls::quic::{Keys, Version};

    fn hex(text: &str) -> Vec<u8> {
        (0..text.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
            .collect()
    }

    /// Uses the server Initial packet from RFC 9001, appendix A.3.
    #[test]
    fn packet_matches_rfc_9001_test_vector() {
        const PACKET_NUMBER: u64 = 1;
        const PACKET_NUMBER_LEN: usize = 2;

        let suite = provider().cipher_suites[0].tls13().unwrap();
        let suite = suite.quic_suite().unwrap();
        let connection_id = hex("8394c8f03e515708");
        let keys = |side| Keys::initial(Version::V1, suite.suite, suite.quic, &connection_id, side);
        let header = hex("c1000000010008f067a5502a4262b50040750001");
        let plain = hex(concat!(
            "02000000000600405a020000560303eefce7f7b37ba1d1632e96677825ddf73988cfc79825df566dc5430b9a04",
            "5a1200130100002e00330024001d00209d3c940d89690b84d08a60993c144eca684d1081287c834d5311bcf32b",
            "b9da1a002b00020304"
        ));

        // The server encrypts the payload.
        let mut payload = plain.clone();
        let server = keys(Side::Server).local;
        let tag = server
            .packet
            .encrypt_in_place(PACKET_NUMBER, &header, &mut payload)
            .unwrap();
        payload.extend_from_slice(tag.as_ref());
        assert!(payload.starts_with(&hex("5a482cd0991cd25b0aac406a5816b6394100f37a1c69797554780bb38cc5a99f")));

        // It masks the header, which ends with the packet number. The sample is at that offset plus four.
        let number_offset = header.len() - PACKET_NUMBER_LEN;
        let sample = &payload[4 - PACKET_NUMBER_LEN..][..16];
        let mut sent = header.clone();
        let (front, number) = sent.split_at_mut(number_offset);
        server.header.encrypt_in_place(sample, &mut front[0], number).unwrap();
        assert_eq!(sent, hex("cf000000010008f067a5502a4262b5004075c0d9"));

        // The client reverses both steps.
        let client = keys(Side::Client).remote;
        let (front, number) = sent.split_at_mut(number_offset);
        client.header.decrypt_in_place(sample, &mut front[0], number).unwrap();
        assert_eq!(sent, header);
        let mut received = payload.clone();
        let decrypted = client.packet.decrypt_in_place(PACKET_NUMBER, &header, &mut received);
        assert_eq!(decrypted.unwrap(), plain);

        // It rejects a corrupted payload.
        payload[0] ^= 1;
        assert!(
            client
                .packet
                .decrypt_in_place(PACKET_NUMBER, &header, &mut payload)
                .is_err()
        );
    }
}

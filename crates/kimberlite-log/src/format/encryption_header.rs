//! The header of an encrypted file, which is stored at the start of its first two pages.
//!
//! ```text
//!   0 magic 4 "KMBS"   4 crc 4 (CRC-32C of 8..64)   8 version 2   10 flags 2   12 cipher 4 "AGCM"
//!  16 fingerprint 8   24 file id 32                56 reserved 8
//! ```
//! Releases without encryption take it for an intact segment header of a later version, so they
//! stop instead of truncating the log. Flag 1 is reserved for compression.

use kimberlite_crypto::{Fingerprint, fill_random};
use kimberlite_wire::Error;

use super::bytes::{u16_at, u32_at};

pub(crate) const HEADER_PAGE_BYTES: usize = 4096;

const MAGIC: &[u8] = b"KMBS";
const VERSION: u16 = 2;
const CIPHER: &[u8] = b"AGCM";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EncryptionHeader(pub [u8; 64]);

impl EncryptionHeader {
    /// The header of a new file.
    pub(crate) fn random(key: Fingerprint) -> Result<EncryptionHeader, Error> {
        let mut bytes = [0; 64];
        bytes[..4].copy_from_slice(MAGIC);
        bytes[8..10].copy_from_slice(&VERSION.to_le_bytes());
        bytes[12..16].copy_from_slice(CIPHER);
        bytes[16..24].copy_from_slice(&key.0);
        fill_random(&mut bytes[24..56])?;
        let crc = crc32c::crc32c(&bytes[8..]);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        Ok(EncryptionHeader(bytes))
    }

    /// `None` unless the bytes are an intact header of this or a later version.
    pub(crate) fn decode(bytes: &[u8; 64]) -> Option<EncryptionHeader> {
        let is_valid = is_intact(bytes) && u16_at(bytes, 8) >= VERSION && &bytes[12..16] == CIPHER;
        is_valid.then_some(EncryptionHeader(*bytes))
    }

    pub(crate) fn is_supported(&self) -> bool {
        u16_at(&self.0, 8) == VERSION && u16_at(&self.0, 10) == 0
    }

    pub(crate) fn key(&self) -> Fingerprint {
        Fingerprint(std::array::from_fn(|at| self.0[16 + at]))
    }
}

fn is_intact(bytes: &[u8; 64]) -> bool {
    bytes.starts_with(MAGIC) && u32_at(bytes, 4) == crc32c::crc32c(&bytes[8..])
}

/// Whether the bytes start an unencrypted segment, footer or checkpoint.
pub(crate) fn starts_plaintext(bytes: &[u8; 64]) -> bool {
    match &bytes[..4] {
        b"KMBF" | b"KMBT" => &bytes[12..16] != CIPHER,
        _ => is_intact(bytes) && EncryptionHeader::decode(bytes).is_none(),
    }
}

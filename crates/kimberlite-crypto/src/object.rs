//! Encrypts named objects that are written once.
//!
//! | bytes | content |
//! | --- | --- |
//! | 8 | `KMBCRYPT` |
//! | 4 | the version, 1 |
//! | 8 | the key's fingerprint |
//! | 32 | a random id |
//! | 4 | the start of the SHA-256 of the above, which distinguishes damage from a missing key |
//! | rest | one or more pages: up to 64 KiB of ciphertext, the tag and the nonce |
//!
//! Each page authenticates its number (8 bytes), whether it is the last (1 byte), and the name.

use kimberlite_wire::{Error, ErrorCode};
use ring::digest::{SHA256, digest};

use crate::file_key::{Nonces, SEAL_BYTES, fill_random};
use crate::key_ring::{Fingerprint, KeyRing};

const MAGIC: &[u8] = b"KMBCRYPT";
const VERSION: [u8; 4] = 1u32.to_le_bytes();
const CHECKED_BYTES: usize = 52;
const HEADER_BYTES: usize = CHECKED_BYTES + 4;
const PAGE_BYTES: usize = 64 << 10;

/// Whether these bytes start like the result of [`encrypt_object`].
pub fn is_encrypted_object(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}

/// The length that [`encrypt_object`] returns for content of this length.
pub fn encrypted_object_len(content_bytes: usize) -> usize {
    content_bytes.saturating_add(HEADER_BYTES + page_count(content_bytes) * SEAL_BYTES)
}

/// Encrypts `content` with the first key, so that it decrypts only under the same name. Every call
/// returns different bytes.
pub fn encrypt_object(keys: &KeyRing, name: &str, content: &[u8]) -> Result<Vec<u8>, Error> {
    let mut id = [0; 32];
    fill_random(&mut id)?;
    let mut object = [MAGIC, &VERSION, &keys.current().0, &id].concat();
    let key = keys.file_key(keys.current(), &object, name)?;
    object.reserve_exact(encrypted_object_len(content.len()) - CHECKED_BYTES);
    object.extend_from_slice(&digest(&SHA256, &object).as_ref()[..4]);
    let (mut nonces, count) = (Nonces::random()?, page_count(content.len()));
    let mut pages = content.chunks(PAGE_BYTES);
    for number in 0..count {
        let start = object.len();
        object.extend_from_slice(pages.next().unwrap_or_default());
        object.extend_from_slice(&[0; SEAL_BYTES]);
        key.seal(&mut nonces, &page_context(name, number, count), &mut object[start..])?;
    }
    Ok(object)
}

/// Decrypts an object. Fails with KEY_UNAVAILABLE if its key is not listed, with VERSION_MISMATCH
/// if a later release wrote it, and with CORRUPTION if it was changed, truncated or renamed.
pub fn decrypt_object(keys: &KeyRing, name: &str, object: &[u8]) -> Result<Vec<u8>, Error> {
    let corrupt = |why: &str| Error::new(ErrorCode::Corruption, format!("{name} {why}"));
    if object.len() <= HEADER_BYTES {
        return Err(corrupt("is truncated"));
    }
    let (header, checksum) = object[..HEADER_BYTES].split_at(CHECKED_BYTES);
    if !is_encrypted_object(header) || !digest(&SHA256, header).as_ref().starts_with(checksum) {
        return Err(corrupt("has no valid encryption header"));
    }
    if header[8..12] != VERSION {
        let detail = format!("{name} was encrypted by a later release; upgrade Kimberlite");
        return Err(Error::new(ErrorCode::VersionMismatch, detail));
    }
    let key =
        keys.file_key(Fingerprint(std::array::from_fn(|at| header[12 + at])), header, name)?;
    let pages = object[HEADER_BYTES..].chunks(PAGE_BYTES + SEAL_BYTES);
    let (mut content, count) = (Vec::with_capacity(object.len()), pages.len());
    for (number, page) in pages.enumerate() {
        let start = content.len();
        content.extend_from_slice(page);
        if key.open(&page_context(name, number, count), &mut content[start..]).is_none() {
            return Err(corrupt(&format!(
                "fails authentication in page {number}: it was damaged, truncated or renamed"
            )));
        }
        content.truncate(content.len() - SEAL_BYTES);
    }
    Ok(content)
}

fn page_count(content_bytes: usize) -> usize {
    content_bytes.div_ceil(PAGE_BYTES).max(1)
}

fn page_context(name: &str, number: usize, count: usize) -> Vec<u8> {
    let is_last = u8::from(number + 1 == count);
    [&(number as u64).to_le_bytes()[..], &[is_last], name.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(digits: &str) -> KeyRing {
        let lines: Vec<String> = digits.chars().map(|d| d.to_string().repeat(64)).collect();
        KeyRing::parse(&lines.join("\n")).unwrap()
    }

    /// Objects of any length decrypt with every list that has their key, and with no other.
    #[test]
    fn objects_need_their_key() {
        for len in [0, 1, PAGE_BYTES - 1, PAGE_BYTES, PAGE_BYTES + 1, 2 * PAGE_BYTES] {
            let content: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
            let object = encrypt_object(&keys("12"), "a", &content).unwrap();
            assert_eq!(object.len(), encrypted_object_len(len));
            assert_eq!(decrypt_object(&keys("31"), "a", &object).unwrap(), content);
            let error = decrypt_object(&keys("2"), "a", &object).unwrap_err();
            assert_eq!(error.code, ErrorCode::KeyUnavailable);
        }
    }

    /// Changed, truncated, reordered and renamed objects are corrupt, even with the right key.
    #[test]
    fn altered_objects_are_not_blamed_on_the_key() {
        let keys = keys("1");
        let assert_corrupt = |name: &str, object: &[u8]| {
            let error = decrypt_object(&keys, name, object).unwrap_err();
            assert_eq!(error.code, ErrorCode::Corruption);
        };
        let small = encrypt_object(&keys, "a", b"content").unwrap();
        assert_corrupt("b", &small);
        for at in 0..small.len() {
            let mut changed = small.clone();
            changed[at] ^= 1;
            assert_corrupt("a", &changed);
            assert_corrupt("a", &small[..at]);
        }
        let mut large = encrypt_object(&keys, "a", &vec![0; 3 * PAGE_BYTES]).unwrap();
        let two_pages = HEADER_BYTES..HEADER_BYTES + 2 * (PAGE_BYTES + SEAL_BYTES);
        assert_corrupt("a", &large[..two_pages.end]);
        large[two_pages].rotate_left(PAGE_BYTES + SEAL_BYTES);
        assert_corrupt("a", &large);
    }
}

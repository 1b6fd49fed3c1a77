//! Authenticated encryption with the key of one file.

use std::fmt;

use kimberlite_wire::{Error, ErrorCode};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use zeroize::Zeroizing;

use crate::errors::rejected;

/// The length of a nonce.
pub const NONCE_BYTES: usize = 12;
const TAG_BYTES: usize = 16;
/// The bytes after each ciphertext: the tag, and then the nonce.
pub const SEAL_BYTES: usize = TAG_BYTES + NONCE_BYTES;

/// Fills a buffer from the operating system's random number generator.
pub fn fill_random(buffer: &mut [u8]) -> Result<(), Error> {
    SystemRandom::new().fill(buffer).map_err(|_| {
        Error::new(ErrorCode::Internal, "the operating system provides no random numbers")
    })
}

/// Consecutive nonces from a random start. Use a new sequence for each write: a counter that
/// outlives it would repeat after a virtual machine is cloned.
#[derive(Debug)]
pub struct Nonces(u128);

impl Nonces {
    /// Starts a sequence.
    pub fn random() -> Result<Nonces, Error> {
        let mut start = [0; 16];
        fill_random(&mut start[..NONCE_BYTES])?;
        Ok(Nonces(u128::from_le_bytes(start)))
    }

    fn take(&mut self) -> [u8; NONCE_BYTES] {
        self.0 += 1;
        let [nonce @ .., _, _, _, _] = self.0.to_le_bytes();
        nonce
    }
}

/// The AES-256-GCM key of one file.
pub struct FileKey(LessSafeKey);

impl FileKey {
    pub(crate) fn new(key: UnboundKey) -> FileKey {
        FileKey(LessSafeKey::new(key))
    }

    /// A random key that exists only in memory, for a temporary file.
    pub fn ephemeral() -> Result<FileKey, Error> {
        let mut key = Zeroizing::new([0; 32]);
        fill_random(&mut *key)?;
        UnboundKey::new(&AES_256_GCM, &*key).map(FileKey::new).map_err(rejected)
    }

    /// Encrypts `message` in place, except for its last [`SEAL_BYTES`], which receive the tag and
    /// the nonce. `context` is authenticated but not stored.
    pub fn seal(
        &self,
        nonces: &mut Nonces,
        context: &[u8],
        message: &mut [u8],
    ) -> Result<(), Error> {
        let Some((content, seal)) = message.split_last_chunk_mut::<SEAL_BYTES>() else {
            return Err(Error::invalid(format!("a message needs at least {SEAL_BYTES} bytes")));
        };
        let nonce = nonces.take();
        let unique = Nonce::assume_unique_for_key(nonce);
        let tag = self.0.seal_in_place_separate_tag(unique, Aad::from(context), content);
        seal[..TAG_BYTES].copy_from_slice(tag.map_err(rejected)?.as_ref());
        seal[TAG_BYTES..].copy_from_slice(&nonce);
        Ok(())
    }

    /// Decrypts a sealed message in place and returns its content. Returns `None`, and may
    /// overwrite the ciphertext, if the message, the context or the key differs.
    pub fn open<'a>(&self, context: &[u8], message: &'a mut [u8]) -> Option<&'a mut [u8]> {
        let (sealed, nonce) = message.split_last_chunk_mut::<NONCE_BYTES>()?;
        self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), sealed).ok()
    }
}

impl fmt::Debug for FileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Equal messages get different ciphertexts, and no change to one goes unnoticed.
    #[test]
    fn file_keys_authenticate_every_byte() {
        let (key, mut nonces) = (FileKey::ephemeral().unwrap(), Nonces::random().unwrap());
        let (mut first, mut second) = ([7; 60], [7; 60]);
        key.seal(&mut nonces, b"here", &mut first).unwrap();
        key.seal(&mut nonces, b"here", &mut second).unwrap();
        assert_ne!(first[..32], second[..32]);
        assert_eq!(key.open(b"here", &mut second).unwrap(), [7; 32]);
        assert!(key.open(b"there", &mut { first }).is_none());
        for at in 0..first.len() {
            let mut changed = first;
            changed[at] ^= 1;
            assert!(key.open(b"here", &mut changed).is_none());
            assert!(key.open(b"here", &mut { first }[..at]).is_none());
        }
        assert!(key.seal(&mut nonces, b"", &mut [0; SEAL_BYTES - 1]).is_err());
    }
}

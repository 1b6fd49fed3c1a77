//! The choice between keys and plaintext.

use kimberlite_crypto::KeyRing;

/// Whether a backup or a restored database is encrypted.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum Encryption {
    /// No choice was made. Encrypted data is never copied in plaintext.
    #[default]
    Unspecified,
    /// Not encrypted, even if the original is.
    Plaintext,
    /// Encrypted with the first of these keys.
    Keys(KeyRing),
}

impl Encryption {
    /// The keys, if there are any.
    pub fn keys(&self) -> Option<&KeyRing> {
        if let Encryption::Keys(keys) = self { Some(keys) } else { None }
    }
}

//! Public keys in the format of c2sp.org/signed-note: `NAME+ID+BASE64`.

use std::fmt;

use kimberlite_wire::Error;

use crate::text::{digest, from_base64, hex, key_lines, to_base64};

/// The signature type of a database's key.
pub(crate) const ED25519: u8 = 1;
/// The signature type of a witness's key; see c2sp.org/tlog-cosignature.
pub(crate) const COSIGNATURE: u8 = 4;
pub(crate) const PRIVATE_PREFIX: &str = "PRIVATE+KEY+";
pub(crate) const MAX_NAME_BYTES: usize = 200;
pub(crate) const MAX_KEYS: usize = 32;

/// The Ed25519 public key of a database or a witness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    pub(crate) name: String,
    pub(crate) kind: u8,
    pub(crate) bytes: [u8; 32],
}

pub(crate) fn is_key_name(name: &str) -> bool {
    !name.is_empty() && !name.chars().any(|c| c == '+' || c.is_whitespace() || c.is_control())
}

/// Splits a key into its name, id, signature type and key material.
pub(crate) fn split_key(text: &str) -> Option<(&str, &str, u8, Vec<u8>)> {
    let (name, rest) = text.split_once('+')?;
    let (id, encoded) = rest.split_once('+')?;
    let decoded = from_base64(encoded)?;
    let (kind, material) = decoded.split_first()?;
    (is_key_name(name) && name.len() <= MAX_NAME_BYTES)
        .then(|| (name, id, *kind, material.to_vec()))
}

impl PublicKey {
    /// Parses one key per line, ignoring blank lines and `#` comments. Errors never quote the text,
    /// which could be a secret passed by mistake.
    pub fn parse_list(text: &str) -> Result<Vec<PublicKey>, Error> {
        let mut keys = Vec::new();
        for line in key_lines(text) {
            let key = PublicKey::parse(line)
                .map_err(|what| Error::invalid(format!("the public key {what}")))?;
            if !keys.contains(&key) {
                keys.push(key);
            }
            if keys.len() > MAX_KEYS {
                return Err(Error::invalid(format!("there are more than {MAX_KEYS} public keys")));
            }
        }
        if keys.is_empty() {
            return Err(Error::invalid("the public key is empty"));
        }
        Ok(keys)
    }

    fn parse(line: &str) -> Result<PublicKey, &'static str> {
        if line.starts_with(PRIVATE_PREFIX) {
            return Err("is a private key; keep it secret, and pass its public key instead");
        }
        let (name, id, kind, material) =
            split_key(line).ok_or("does not have the form NAME+ID+BASE64")?;
        let (ED25519 | COSIGNATURE, Ok(bytes)) = (kind, material.try_into()) else {
            return Err("is not an Ed25519 key");
        };
        let key = PublicKey { name: name.to_string(), kind, bytes };
        if !id.eq_ignore_ascii_case(&hex(&key.id())) {
            return Err("does not match its id; copy it again");
        }
        Ok(key)
    }

    /// The key's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether this key verifies a witness's cosignatures.
    pub fn is_witness(&self) -> bool {
        self.kind == COSIGNATURE
    }

    pub(crate) fn id(&self) -> [u8; 4] {
        let [a, b, c, d, ..] = digest(&[self.name.as_bytes(), &[b'\n', self.kind], &self.bytes]);
        [a, b, c, d]
    }

    /// Identifies the key in messages.
    pub(crate) fn label(&self) -> String {
        format!("{}+{}", self.name, hex(&self.id()))
    }

    /// Checks a note signature, given without its key id.
    pub(crate) fn has_signed(&self, text: &str, signature: &[u8]) -> bool {
        if !self.is_witness() {
            return verify_ed25519(&self.bytes, text.as_bytes(), signature);
        }
        signature.split_first_chunk().is_some_and(|(time, signature)| {
            let time = i64::from_be_bytes(*time);
            let message = format!("cosignature/v1\ntime {time}\n{text}");
            time >= 0 && verify_ed25519(&self.bytes, message.as_bytes(), signature)
        })
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.label(), to_base64(&[&[self.kind][..], &self.bytes].concat()))
    }
}

#[cfg(not(target_family = "wasm"))]
fn verify_ed25519(key: &[u8; 32], message: &[u8], signature: &[u8]) -> bool {
    let key = ring::signature::UnparsedPublicKey::new(&ring::signature::ED25519, key);
    key.verify(message, signature).is_ok()
}

/// ring needs a C compiler for this target, and WebCrypto is asynchronous and requires HTTPS.
#[cfg(target_family = "wasm")]
fn verify_ed25519(key: &[u8; 32], message: &[u8], signature: &[u8]) -> bool {
    let key = ed25519_compact::PublicKey::new(*key);
    let signature = ed25519_compact::Signature::from_slice(signature);
    signature.and_then(|signature| key.verify(message, &signature)).is_ok()
}

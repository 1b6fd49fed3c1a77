//! Signing keys, in the format of Go's `sumdb/note`: `PRIVATE+KEY+NAME+ID+BASE64`.

use std::fmt;

use kimberlite_wire::{Error, ErrorCode};
use ring::signature::{Ed25519KeyPair, KeyPair};

use crate::checkpoint::Checkpoint;
use crate::keys::{ED25519, MAX_KEYS, MAX_NAME_BYTES, PRIVATE_PREFIX, PublicKey};
use crate::keys::{is_key_name, split_key};
use crate::note::signature_line;
use crate::text::{hex, key_lines, to_base64};

/// A private key that signs checkpoints.
pub struct Signer {
    public: PublicKey,
    pair: Ed25519KeyPair,
}

impl Signer {
    /// The contents of a new key file. The seed must come from a secure random source.
    pub fn key_file(name: &str, seed: &[u8; 32]) -> Result<String, Error> {
        // In a key list, a leading # would turn the public key into a comment.
        let is_valid = is_key_name(name) && name.len() <= MAX_NAME_BYTES && !name.starts_with('#');
        let Some(Signer { public, .. }) = Signer::from_seed(name, seed).filter(|_| is_valid) else {
            return Err(Error::invalid(format!(
                "a key name must have 1 to {MAX_NAME_BYTES} bytes, without spaces, + or a leading \
                 #, such as clinic.example/db"
            )));
        };
        let secret = to_base64(&[&[ED25519][..], seed].concat());
        Ok(format!("# Public key: {public}\n{PRIVATE_PREFIX}{}+{secret}\n", public.label()))
    }

    /// Parses a key file: at least one key, one per line, with optional `#` comments. The name is
    /// part of the origin, so all keys must share it. Fails with KEY_UNAVAILABLE.
    pub fn parse_list(text: &str) -> Result<Vec<Signer>, Error> {
        let unavailable = |detail: String| Err(Error::new(ErrorCode::KeyUnavailable, detail));
        let count = key_lines(text).count();
        if !(1..=MAX_KEYS).contains(&count) {
            return unavailable(format!("found {count} signing keys; expected 1 to {MAX_KEYS}"));
        }
        let mut signers: Vec<Signer> = Vec::new();
        for (number, line) in (1..).zip(key_lines(text)) {
            let Some(signer) = Signer::parse(line) else {
                return unavailable(format!(
                    "signing key {number} is damaged or not a signing key; create one with \
                     `kimberlite key new --signing NAME FILE`"
                ));
            };
            if signers.first().is_some_and(|first| first.name() != signer.name()) {
                return unavailable(format!(
                    "signing keys 1 and {number} have different names; keep the name when \
                     rotating, because it is part of the origin"
                ));
            }
            signers.push(signer);
        }
        Ok(signers)
    }

    fn parse(line: &str) -> Option<Signer> {
        let (name, id, kind, seed) = split_key(line.strip_prefix(PRIVATE_PREFIX)?)?;
        let signer = Signer::from_seed(name, &seed)?;
        (kind == ED25519 && id == hex(&signer.public.id())).then_some(signer)
    }

    fn from_seed(name: &str, seed: &[u8]) -> Option<Signer> {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
        let bytes = pair.public_key().as_ref().try_into().ok()?;
        Some(Signer { public: PublicKey { name: name.to_string(), kind: ED25519, bytes }, pair })
    }

    /// The key's name, with which origins begin.
    pub fn name(&self) -> &str {
        self.public.name()
    }

    /// The key that verifiers need.
    pub fn public_key(&self) -> &PublicKey {
        &self.public
    }
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Signer({})", self.public.label())
    }
}

impl Checkpoint {
    /// The signed checkpoint, with a signature by each key.
    pub fn sign(&self, signers: &[Signer]) -> String {
        self.sign_extended("", signers)
    }

    /// The same with an extension line after the root, unless that is empty.
    #[doc(hidden)]
    pub fn sign_extended(&self, extension: &str, signers: &[Signer]) -> String {
        let mut text = format!("{}\n{}\n{}\n", self.origin, self.size, to_base64(&self.root));
        text.extend(extension.lines().flat_map(|line| [line, "\n"]));
        let lines = signers.iter().map(|Signer { public, pair }| {
            signature_line(public, pair.sign(text.as_bytes()).as_ref())
        });
        format!("{text}\n{}", lines.collect::<String>())
    }
}

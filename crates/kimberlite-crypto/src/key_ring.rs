//! The list of keys for a data directory or a backup.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use kimberlite_wire::Error;
use ring::aead::AES_256_GCM;
use ring::hkdf::{HKDF_SHA256, Prk, Salt};
use zeroize::Zeroizing;

use crate::errors::{rejected, unavailable};
use crate::file_key::{FileKey, fill_random};
use crate::secret_text::SecretText;
use crate::source::KeySource;

/// The line of a key list that permits reading unencrypted files.
pub const PLAINTEXT_LINE: &str = "plaintext";
const KEY_BYTES: usize = 32;

/// Identifies a key without revealing it. It is displayed as 16 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub [u8; 8]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One or more 256-bit keys. The first one encrypts, and all of them decrypt. Clones are cheap.
#[derive(Clone)]
pub struct KeyRing {
    keys: Arc<[(Fingerprint, Prk)]>,
    allows_plaintext: bool,
}

impl KeyRing {
    /// A new random key, as a line of a key list without the line ending.
    pub fn generate_key() -> Result<SecretText, Error> {
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        fill_random(&mut *key)?;
        Ok(STANDARD.encode(key.as_slice()).into())
    }

    /// Reads and parses a key list. Fails with KEY_UNAVAILABLE.
    pub fn load(source: &KeySource) -> Result<KeyRing, Error> {
        KeyRing::parse_from(&source.read()?, source)
    }

    /// Parses one key per line, in base64 or hexadecimal. `#` starts a comment, and the line
    /// `plaintext` may appear anywhere. Fails with KEY_UNAVAILABLE.
    pub fn parse(text: &str) -> Result<KeyRing, Error> {
        KeyRing::parse_from(text, &"the key list")
    }

    fn parse_from(text: &str, source: &dyn fmt::Display) -> Result<KeyRing, Error> {
        let (mut keys, mut allows_plaintext) = (Vec::<(Fingerprint, Prk)>::new(), false);
        for (line, number) in text.lines().zip(1..) {
            let line = line.split('#').next().unwrap_or_default().trim().trim_matches(['"', '\'']);
            if line.eq_ignore_ascii_case(PLAINTEXT_LINE) {
                allows_plaintext = true;
            } else if !line.is_empty() {
                let key = decode_key(line).map_err(|why| {
                    unavailable(format!(
                        "line {number} of {source} {why}; an encryption key is 32 random bytes in \
                         base64 or hexadecimal, as `kimberlite key new` writes it"
                    ))
                })?;
                let key = Salt::new(HKDF_SHA256, b"kimberlite encryption 1").extract(&key);
                let fingerprint = fingerprint(&key)?;
                if keys.iter().all(|(listed, _)| *listed != fingerprint) {
                    keys.push((fingerprint, key));
                }
            }
        }
        if keys.is_empty() {
            let advice = "create one with `kimberlite key new`";
            return Err(unavailable(format!("{source} contains no key; {advice}")));
        }
        Ok(KeyRing { keys: keys.into(), allows_plaintext })
    }

    /// The key that encrypts.
    pub fn current(&self) -> Fingerprint {
        self.keys[0].0
    }

    /// A list of only the key that encrypts.
    pub fn current_only(&self) -> KeyRing {
        KeyRing { keys: self.keys[..1].into(), allows_plaintext: false }
    }

    /// All keys, in the order of the list.
    pub fn fingerprints(&self) -> impl Iterator<Item = Fingerprint> + '_ {
        self.keys.iter().map(|(fingerprint, _)| *fingerprint)
    }

    /// Whether the list has the line `plaintext`. Without it, unencrypted files must be rejected,
    /// because anyone could have substituted them.
    pub fn allows_plaintext(&self) -> bool {
        self.allows_plaintext
    }

    /// Derives the key of the file `name` from a listed key and the file's `header`, which must
    /// contain its format and a random id. `name` is used only in the error, KEY_UNAVAILABLE.
    pub fn file_key(&self, key: Fingerprint, header: &[u8], name: &str) -> Result<FileKey, Error> {
        let Some((_, listed)) = self.keys.iter().find(|(listed, _)| *listed == key) else {
            let given: Vec<String> = self.fingerprints().map(|key| key.to_string()).collect();
            return Err(unavailable(format!(
                "{name} is encrypted with key {key}, but the key list has only {}; add that key to \
                 the list",
                given.join(", ")
            )));
        };
        let info: [&[u8]; 2] = [b"file key", header];
        Ok(FileKey::new(listed.expand(&info, &AES_256_GCM).map_err(rejected)?.into()))
    }
}

impl PartialEq for KeyRing {
    fn eq(&self, other: &KeyRing) -> bool {
        self.allows_plaintext == other.allows_plaintext
            && self.fingerprints().eq(other.fingerprints())
    }
}

impl Eq for KeyRing {}

impl fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plaintext = self.allows_plaintext.then_some(PLAINTEXT_LINE);
        f.debug_list().entries(self.fingerprints()).entries(plaintext).finish()
    }
}

fn fingerprint(key: &Prk) -> Result<Fingerprint, Error> {
    let mut digest = [0; 32];
    let expanded = key.expand(&[b"fingerprint"], HKDF_SHA256);
    expanded.and_then(|expanded| expanded.fill(&mut digest)).map_err(rejected)?;
    Ok(Fingerprint(std::array::from_fn(|at| digest[at])))
}

/// The error describes the line without quoting it.
fn decode_key(line: &str) -> Result<Zeroizing<Vec<u8>>, String> {
    const MISTAKES: [(&str, &str); 6] = [
        ("PRIVATE+KEY+", "is a signing key"),
        ("-----BEGIN", "starts a PEM key or certificate"),
        ("{\\rtf", "is rich text"),
        ("{", "is JSON"),
        ("[", "is JSON or TOML"),
        ("vault:", "is still wrapped by Vault"),
    ];
    if let Some((_, mistake)) = MISTAKES.iter().find(|(start, _)| line.starts_with(start)) {
        return Err((*mistake).to_owned());
    }
    let unpadded = line.trim_end_matches('=');
    let decoded = if line.len().is_multiple_of(2) && line.bytes().all(|b| b.is_ascii_hexdigit()) {
        (0..line.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&line[at..at + 2], 16).ok())
            .collect()
    } else {
        STANDARD_NO_PAD.decode(unpadded).or_else(|_| URL_SAFE_NO_PAD.decode(unpadded)).ok()
    };
    match decoded.map(Zeroizing::new) {
        Some(key) if key.len() == KEY_BYTES => Ok(key),
        Some(key) => Err(format!("encodes {} bytes", key.len())),
        None if unpadded.contains([' ', '\t', ',', '=']) => {
            Err("has several values, but each key needs its own line".to_owned())
        }
        None => Err(format!("is neither a key nor the word `{PLAINTEXT_LINE}`")),
    }
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::ErrorCode;

    use super::*;

    const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

    /// Every spelling of a key has the fingerprint that Python's `hmac` computes for it.
    #[test]
    fn key_spellings_are_equivalent() {
        let hex: String = (0..32).map(|byte| format!("{byte:02X}")).collect();
        let commented = format!("# Keys\n\n  \"{KEY}\" # January\n{hex}\n");
        for text in [KEY, KEY.trim_end_matches('='), &hex, &commented] {
            assert_eq!(format!("{:?}", KeyRing::parse(text).unwrap()), "[ad0ac7272ff09b44]");
        }
        let new = KeyRing::generate_key().unwrap();
        let keys = KeyRing::parse(&format!("Plaintext\n{}\n{KEY}", new.as_str())).unwrap();
        assert_eq!(keys.current(), KeyRing::parse(&new).unwrap().current());
        assert!(keys.allows_plaintext() && keys.fingerprints().count() == 2);
    }

    /// No invalid line is skipped or quoted.
    #[test]
    fn key_list_errors_name_the_line() {
        for (line, cause) in [
            (&KEY[..40], "encodes 30 bytes"),
            ("000102030405060708090a0b0c0d0e0f", "encodes 16 bytes"),
            (&format!("{KEY}plaintext"), "its own line"),
            ("PRIVATE+KEY+clinic+00+AA", "signing key"),
            ("{\"key\": 1}", "JSON"),
            ("pässword", "neither a key"),
        ] {
            let Error { code, detail, .. } = KeyRing::parse(&format!("{KEY}\n{line}")).unwrap_err();
            assert_eq!(code, ErrorCode::KeyUnavailable);
            assert!(detail.starts_with("line 2 ") && detail.contains(cause), "{detail}");
            assert!(!detail.contains(line), "{detail}");
        }
        for text in ["", "# none\nplaintext"] {
            assert!(KeyRing::parse(text).unwrap_err().detail.contains("contains no key"));
        }
    }
}

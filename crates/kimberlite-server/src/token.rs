//! Tokens: creating, hashing and comparing them.
//!
//! A token is 256 random bits, or chosen by an operator. The server stores `SHA-256(salt ‖ token)`:
//! a deliberately slow hash would protect guessable passwords, which random tokens are not, and
//! would let strangers waste the server's time.

use std::fmt;

use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::{Error, ErrorCode};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use subtle::ConstantTimeEq;

/// Lower than the limit for access tokens, because a login hashes its token once for each entry.
pub(crate) const MAX_STATIC_TOKEN_BYTES: u64 = 4_096;
const SALT_BYTES: usize = 16;
const FINGERPRINT_BYTES: usize = 8;
const TOKEN_RANDOM_BYTES: usize = 32;
/// The prefix of a stored hash, which leaves room for other algorithms.
const SCHEME: &str = "sha256:";

/// Creates a token: 256 random bits as text.
pub fn new_token() -> Result<String, Error> {
    let mut random = [0; TOKEN_RANDOM_BYTES];
    fill_random(&mut random)?;
    Ok(format!("kmb_{}", hex(&random)))
}

fn fill_random(out: &mut [u8]) -> Result<(), Error> {
    getrandom::fill(out).map_err(|e| {
        Error::new(ErrorCode::Internal, format!("the system provided no random bytes: {e}"))
    })
}

/// Identifies a token from single sign-on: the beginning of its SHA-256.
pub(crate) fn access_token_fingerprint(token: &str) -> String {
    hex(&kimberlite_wire::block::content_hash(token.as_bytes())[..FINGERPRINT_BYTES])
}

/// The salted hash of a token, stored in the configuration as text.
#[derive(Clone, Eq)]
pub struct TokenHash {
    salt: [u8; SALT_BYTES],
    digest: [u8; 32],
    /// Whether it was parsed, and so is the same after a restart.
    is_stored: bool,
}

impl PartialEq for TokenHash {
    fn eq(&self, other: &TokenHash) -> bool {
        (self.salt, self.digest) == (other.salt, other.digest)
    }
}

impl TokenHash {
    /// Hashes a token with a new salt. INVALID_ARGUMENT if it is empty, LIMIT_EXCEEDED if it has
    /// more than 4,096 bytes.
    pub fn of(token: &str) -> Result<TokenHash, Error> {
        if token.is_empty() {
            return Err(Error::invalid("the token is empty; it needs at least one byte"));
        }
        if token.len() as u64 > MAX_STATIC_TOKEN_BYTES {
            let length = token.len() as u64;
            return Err(Error::limit(
                "the token's length in bytes",
                length,
                MAX_STATIC_TOKEN_BYTES,
            ));
        }
        let mut salt = [0; SALT_BYTES];
        fill_random(&mut salt)?;
        Ok(TokenHash { salt, digest: digest(&salt, token), is_stored: false })
    }

    /// Whether this is the hash of `token`. The time does not depend on where they differ.
    pub fn matches(&self, token: &str) -> bool {
        digest(&self.salt, token).ct_eq(&self.digest).into()
    }

    /// Tells this hash from others, and is useless for guessing without its salt. Empty if the hash
    /// was made in this process, because the next one salts the same token differently.
    pub(crate) fn fingerprint(&self) -> String {
        let hash = || hex(&digest(&self.salt, &hex(&self.digest))[..FINGERPRINT_BYTES]);
        if self.is_stored { hash() } else { String::new() }
    }

    /// Parses the text form. INVALID_ARGUMENT describes the expected format.
    pub fn parse(text: &str) -> Result<TokenHash, Error> {
        let parsed = text.strip_prefix(SCHEME).and_then(|rest| {
            let (salt, digest) = rest.split_once(':')?;
            Some(TokenHash { salt: unhex(salt)?, digest: unhex(digest)?, is_stored: true })
        });
        // The text is not repeated: it may be the token itself.
        parsed.ok_or_else(|| {
            Error::invalid(
                "a token's hash must be sha256:<32 hex digits>:<64 hex digits>; \
                 `kimberlite-server token` creates one",
            )
        })
    }
}

fn digest(salt: &[u8; SALT_BYTES], token: &str) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(salt);
    hash.update(token.as_bytes());
    hash.finish()
}

impl fmt::Display for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}:{}", hex(&self.salt), hex(&self.digest))
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash(..)")
    }
}

impl Serialize for TokenHash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for TokenHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TokenHash, D::Error> {
        let text = String::deserialize(deserializer)?;
        TokenHash::parse(&text).map_err(|e| serde::de::Error::custom(e.detail))
    }
}

fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write;
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn unhex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digits = text.as_bytes();
    if digits.len() != 2 * N {
        return None;
    }
    let mut bytes = [0; N];
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks_exact(2)) {
        let high = char::from(pair[0]).to_digit(16)?;
        let low = char::from(pair[1]).to_digit(16)?;
        *byte = u8::try_from(high << 4 | low).ok()?;
    }
    Some(bytes)
}

/// The tenants on which a token grants its role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tenants {
    /// Every tenant, including later ones. In the configuration: `"*"`.
    All,
    /// These tenants.
    Some(Vec<u64>),
}

impl Tenants {
    /// Whether the tenant is included.
    pub fn contains(&self, tenant_id: u64) -> bool {
        match self {
            Tenants::All => true,
            Tenants::Some(list) => list.contains(&tenant_id),
        }
    }

    /// Parses `*` or comma-separated numbers from a command line.
    pub fn parse(text: &str) -> Result<Tenants, Error> {
        if text.trim() == "*" {
            return Ok(Tenants::All);
        }
        let tenant = |part: &str| match part.trim().parse::<u64>() {
            Ok(id) if id != 0 => Ok(id),
            _ => Err(Error::invalid(format!(
                "tenants: {part:?} is not a tenant; give numbers from 1, separated by commas, or *"
            ))),
        };
        text.split(',').map(tenant).collect::<Result<_, _>>().map(Tenants::Some)
    }
}

impl Serialize for Tenants {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Tenants::All => serializer.serialize_str("*"),
            Tenants::Some(list) => list.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Tenants {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Tenants, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Unparsed {
            Text(String),
            List(Vec<u64>),
        }
        const EXPECTED: &str =
            "tenants must be a list of numbers from 1, or \"*\" for every tenant";
        match Unparsed::deserialize(deserializer) {
            Ok(Unparsed::Text(text)) if text == "*" => Ok(Tenants::All),
            Ok(Unparsed::List(list)) if !list.is_empty() && !list.contains(&0) => {
                Ok(Tenants::Some(list))
            }
            _ => Err(serde::de::Error::custom(EXPECTED)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hash can be written and parsed, matches only its token, and never shows it.
    #[test]
    fn hashes_and_compares() {
        let hash = TokenHash::of("secret").unwrap();
        let again = TokenHash::parse(&hash.to_string()).unwrap();
        assert!(again == hash && again.matches("secret"));
        assert!(!again.matches("secreu") && !again.matches("") && !again.matches("secret "));
        assert!(TokenHash::of("secret").unwrap() != hash, "salts differ");
        assert_eq!(format!("{hash:?}"), "TokenHash(..)");
    }

    /// New tokens differ, contain 256 bits, and fit into requests.
    #[test]
    fn creates_tokens() {
        let (one, two) = (new_token().unwrap(), new_token().unwrap());
        assert_ne!(one, two);
        assert_eq!(one.len(), 4 + 64);
        assert!(TokenHash::of(&one).unwrap().matches(&one));
    }

    /// Invalid hashes are refused without being repeated, and so are tokens of invalid length.
    #[test]
    fn refuses_invalid_hashes() {
        for text in ["", "secret", "sha256:", "sha256:00:00", "sha512:00:00"] {
            let detail = TokenHash::parse(text).unwrap_err().detail;
            assert!(!detail.contains("secret") && detail.contains("hex digits"), "{detail}");
        }
        assert_eq!(TokenHash::of("").unwrap_err().code, ErrorCode::InvalidArgument);
        let long = "x".repeat(MAX_STATIC_TOKEN_BYTES as usize + 1);
        assert_eq!(TokenHash::of(&long).unwrap_err().code, ErrorCode::LimitExceeded);
    }

    /// On the command line, tenants are numbers or a star.
    #[test]
    fn parses_tenants() {
        assert_eq!(Tenants::parse("*").unwrap(), Tenants::All);
        assert_eq!(Tenants::parse("1, 2").unwrap(), Tenants::Some(vec![1, 2]));
        for text in ["", "0", "1,", "one", "-1"] {
            assert!(Tenants::parse(text).is_err(), "{text}");
        }
    }
}

//! Keeps a key or a token that was given in the wrong place out of error messages.
//!
//! Parsers of secrets quote nothing. Errors about paths, addresses and arguments have to quote
//! their input to be useful, so they hide the parts that look like a secret.

/// What replaces a secret.
pub const HIDDEN: &str = "[hidden]";
/// Shorter runs are too weak for generated secrets, and too common in names.
const MIN_RUN_BYTES: usize = 20;

/// Whether [`mask`] would hide any part of the text.
pub fn may_be_secret(text: &str) -> bool {
    mask(text) != text
}

/// Replaces PEM blocks, and random strings in base64 or hexadecimal, with [`HIDDEN`].
pub fn mask(text: &str) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"+/=_-".contains(c);
    let mut masked = String::new();
    for piece in mask_blocks(text).split_inclusive(is_separator) {
        let run = piece.trim_end_matches(is_separator);
        masked.push_str(if is_random(run.as_bytes()) { HIDDEN } else { run });
        masked.push_str(&piece[run.len()..]);
    }
    masked
}

/// Replaces whole PEM blocks, because their last line may be too short to look random. A truncated
/// block extends to the end of the text.
pub fn mask_blocks(text: &str) -> String {
    let mut masked = String::new();
    let mut rest = text;
    while let Some((before, block)) = rest.split_once("-----BEGIN") {
        masked.push_str(before);
        masked.push_str(HIDDEN);
        let footer = block.split_once("-----END").and_then(|(_, end)| end.split_once("-----"));
        rest = footer.map_or("", |(_, after)| after);
    }
    masked + rest
}

/// Words keep to one kind of character, apart from their capitals. Random text keeps changing.
fn is_random(run: &[u8]) -> bool {
    if run.len() < MIN_RUN_BYTES {
        return false;
    }
    let is_change = |a: u8, b: u8| {
        let is_alphanumeric = a.is_ascii_alphanumeric() && b.is_ascii_alphanumeric();
        (is_alphanumeric && a.is_ascii_digit() != b.is_ascii_digit())
            || (a.is_ascii_lowercase() && b.is_ascii_uppercase())
    };
    let changes = run.windows(2).filter(|pair| is_change(pair[0], pair[1])).count();
    let count = |test: fn(&u8) -> bool| run.iter().filter(|byte| test(byte)).count();
    let is_mixed = count(u8::is_ascii_uppercase).min(count(u8::is_ascii_lowercase)) >= 8;
    let mut digits = run.split(|byte| !byte.is_ascii_hexdigit());
    changes >= 8
        || (is_mixed && changes >= 4)
        || digits.any(|digits| digits.len() >= 32)
        || (run.len() >= 44 && run.ends_with(b"="))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sha256::Sha256;

    /// Keys and tokens of 256 bits are hidden in every encoding.
    #[test]
    fn random_text_is_hidden() {
        let letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
        let alphabets = [
            ("0123456789abcdef".to_string(), 64),
            (format!("{letters}+/"), 43),
            (format!("{letters}-_"), 43),
        ];
        for seed in 0..2000_u32 {
            let bytes = [0, 1].map(|half| {
                let mut digest = Sha256::new();
                digest.update(&(2 * seed + half).to_le_bytes());
                digest.finish()
            });
            for (alphabet, len) in &alphabets {
                let letter = |byte: &u8| alphabet.as_bytes()[usize::from(*byte) % alphabet.len()];
                let secret: String =
                    bytes.as_flattened()[..*len].iter().map(letter).map(char::from).collect();
                assert_eq!(mask(&format!("é `{secret}`.")), "é `[hidden]`.", "{secret}");
            }
        }
    }

    /// A PEM block is hidden whole, also without line breaks or an end.
    #[test]
    fn pem_blocks_are_hidden() {
        let block = "-----BEGIN PRIVATE KEY----- AQID -----END PRIVATE KEY-----";
        assert_eq!(mask(&format!("'{block}' and '{block}'")), "'[hidden]' and '[hidden]'");
        assert_eq!(mask("a -----BEGIN PRIVATE KEY-----\nAQID"), "a [hidden]");
    }

    /// Ordinary names stay readable.
    #[test]
    fn names_are_shown() {
        for name in [
            "/run/secrets/kimberlite/tls-2027-01/server.key",
            "C:\\ProgramData\\KimberliteProductionKeys\\data.key",
            "tls://kimberlite-0.kimberlite.production.svc.cluster.local:5432",
            "GOOGLE_APPLICATION_CREDENTIALS=/etc/kimberlite/account.json",
        ] {
            assert!(!may_be_secret(name), "{name}");
        }
    }
}

//! Secret text, decoded from files as editors and shells save them.

use std::fmt;
use std::ops::Deref;

use kimberlite_wire::text::{TextEncoding, decode_into};
use zeroize::Zeroizing;

/// Text that `Debug` does not show, and that is overwritten when it is dropped.
#[derive(Clone)]
pub struct SecretText(Zeroizing<String>);

impl SecretText {
    /// Decodes a list of keys, and ends every line with `\n`. The error names the line, but shows
    /// none of it.
    pub fn decode(bytes: &[u8]) -> Result<SecretText, String> {
        let mut decoded = Zeroizing::new(String::new());
        // A comment in an older encoding is harmless. In a key, such a character makes it invalid.
        decode_into(bytes, TextEncoding::UTF_8_OR_WINDOWS_1252, &mut decoded)?;
        // Growing the string would leave copies in freed memory.
        let mut text = String::with_capacity(decoded.len());
        let mut previous = ' ';
        for character in decoded.chars() {
            match (previous, character) {
                // Files that were concatenated may each start with a byte order mark.
                ('\r', '\n') | ('\r' | '\n', '\u{feff}') => {}
                (_, '\r') => text.push('\n'),
                _ => text.push(character),
            }
            previous = character;
        }
        Ok(SecretText::from(text))
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<String> for SecretText {
    fn from(text: String) -> SecretText {
        SecretText(Zeroizing::new(text))
    }
}

impl Deref for SecretText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(unit: fn(u16) -> [u8; 2], text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    /// Every common encoding and line ending gives the same lines.
    #[test]
    fn secret_text_is_decoded_as_people_save_it() {
        let marked = "\u{feff}# Zürich\r\nkey\rlast";
        let (little, big) = (u16::to_le_bytes, u16::to_be_bytes);
        let latin1 = b"# Z\xfcrich\nkey\nlast".to_vec();
        let joined = "# Zürich\nkey\n\u{feff}last".into();
        for file in [marked.into(), utf16(little, marked), utf16(big, marked), latin1, joined] {
            assert_eq!(SecretText::decode(&file).unwrap().as_str(), "# Zürich\nkey\nlast");
        }
        assert_eq!(format!("{:?}", SecretText::decode(b"key").unwrap()), "SecretText(..)");
    }

    /// Every byte of a secret either remains, or causes an error that does not show the secret.
    #[test]
    fn no_byte_is_dropped() {
        for byte in 0..=u8::MAX {
            match SecretText::decode(&[b"# keys\nhu", &[byte][..], b"sh"].concat()) {
                Ok(text) => assert_eq!(text.chars().count(), 12, "{byte}"),
                Err(error) => assert!(error.starts_with("line 2 ") && !error.contains("hu")),
            }
        }
        let appended = [b"key\n".to_vec(), utf16(u16::to_le_bytes, "last\r\n")].concat();
        assert!(SecretText::decode(&appended).unwrap_err().starts_with("line 2 has a NUL"));
    }
}

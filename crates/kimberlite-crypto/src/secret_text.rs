//! Secret text, decoded from files as editors and shells save them.

use std::fmt;
use std::ops::Deref;

use zeroize::Zeroizing;

/// Text that `Debug` does not show, and that is overwritten when it is dropped.
#[derive(Clone)]
pub struct SecretText(Zeroizing<String>);

impl SecretText {
    /// Decodes UTF-8 or UTF-16, removes byte order marks, and ends every line with `\n`. Of other
    /// encodings, and of mixtures such as PowerShell's `>>` produces, the ASCII characters remain.
    pub fn decode(bytes: &[u8]) -> SecretText {
        let utf16 = |unit: fn([u8; 2]) -> u16| {
            let units = bytes.chunks_exact(2).map(move |pair| unit([pair[0], pair[1]]));
            char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER))
        };
        let characters: Box<dyn Iterator<Item = char>> = match (bytes, str::from_utf8(bytes)) {
            ([0xff, 0xfe, ..], _) => Box::new(utf16(u16::from_le_bytes)),
            ([0xfe, 0xff, ..], _) => Box::new(utf16(u16::from_be_bytes)),
            (_, Ok(text)) => Box::new(text.chars()),
            (_, Err(_)) => Box::new(bytes.iter().copied().filter(u8::is_ascii).map(char::from)),
        };
        // Growing the string would leave copies in freed memory.
        let mut text = String::with_capacity(2 * bytes.len());
        let mut previous = ' ';
        for character in characters.filter(|c| !matches!(c, '\u{feff}' | '\0')) {
            match (previous, character) {
                ('\r', '\n') => {}
                (_, '\r') => text.push('\n'),
                _ => text.push(character),
            }
            previous = character;
        }
        SecretText::from(text)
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
        for file in [marked.into(), utf16(little, marked), utf16(big, marked)] {
            assert_eq!(SecretText::decode(&file).as_str(), "# Zürich\nkey\nlast");
        }
        let appended = [b"key\n".to_vec(), utf16(little, "\u{feff}last\r\n")].concat();
        for file in [appended, utf16(little, "key\r\nlast\r\n"), utf16(big, "key\nlast\n")] {
            assert_eq!(SecretText::decode(&file).as_str(), "key\nlast\n");
        }
        assert_eq!(SecretText::decode(b"# Z\xfcrich\nkey").as_str(), "# Zrich\nkey");
        assert_eq!(format!("{:?}", SecretText::decode(b"key")), "SecretText(..)");
    }
}

//! Reads a configuration file, and encodes the text that is appended to it.

use std::path::Path;

use kimberlite_crypto::{read_small_file, shown_path};
use kimberlite_wire::Error;
use kimberlite_wire::text::{TextEncoding, decode_into};

/// Larger files are not configurations.
const MAX_FILE_BYTES: usize = 1 << 20;

/// The text of a configuration file.
#[derive(Clone, Debug, Default)]
pub struct ConfigText {
    /// The text without a byte order mark.
    pub text: String,
    encoding: TextEncoding,
}

impl ConfigText {
    /// Reads a file in UTF-8 or UTF-16. INVALID_ARGUMENT names the file and what is wrong with it.
    pub fn read(path: &Path) -> Result<ConfigText, Error> {
        let wrong = |why: String| {
            Error::invalid(format!(
                "cannot read the configuration file {}: {why}",
                shown_path(path)
            ))
        };
        let bytes = read_small_file(path, MAX_FILE_BYTES).map_err(|e| wrong(e.to_string()))?;
        ConfigText::decode(&bytes).map_err(wrong)
    }

    fn decode(bytes: &[u8]) -> Result<ConfigText, String> {
        // No option can name this file's encoding, and servers of 0.1 start with UTF-16 that has no
        // byte order mark. TOML starts with ASCII and has no NULs, so this is unambiguous.
        let unmarked = match bytes {
            [1..=0x7f, 0, ..] => TextEncoding::UTF_16LE,
            [0, 1..=0x7f, ..] => TextEncoding::UTF_16BE,
            _ => TextEncoding::UTF_8,
        };
        let mut text = String::new();
        decode_into(bytes, unmarked, &mut text)?;
        Ok(ConfigText { text, encoding: unmarked.or_marked(bytes).0 })
    }

    /// Encodes text that is to be appended to the file.
    pub fn encode(&self, added: &str) -> Vec<u8> {
        if self.encoding == TextEncoding::UTF_16LE {
            added.encode_utf16().flat_map(u16::to_le_bytes).collect()
        } else if self.encoding == TextEncoding::UTF_16BE {
            added.encode_utf16().flat_map(u16::to_be_bytes).collect()
        } else {
            added.as_bytes().to_vec()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every encoding is read alike, with and without a byte order mark, and so is text appended
    /// later.
    #[test]
    fn every_encoding_is_read() {
        let text = "# Zürich\r\nio_threads = 1\r\n";
        let utf16 = |unit: fn(u16) -> [u8; 2], text: &str| -> Vec<u8> {
            text.encode_utf16().flat_map(unit).collect()
        };
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(u16::to_le_bytes, &marked),
            utf16(u16::to_be_bytes, &marked),
            utf16(u16::to_le_bytes, text),
            utf16(u16::to_be_bytes, text),
        ] {
            let read = ConfigText::decode(&bytes).unwrap();
            assert_eq!(read.text, text);
            let longer = [bytes, read.encode("# é\n")].concat();
            assert_eq!(ConfigText::decode(&longer).unwrap().text, format!("{text}# é\n"));
        }
        assert_eq!(ConfigText::decode(b"").unwrap().text, "");
    }

    /// Other encodings are refused with the line number; an endless file is not read until memory
    /// is full.
    #[test]
    fn others_are_refused() {
        let ansi = ConfigText::decode(b"a = 1\n# Z\xfcrich\n").unwrap_err();
        assert!(ansi.contains("line 2") && ansi.contains("save it as UTF-8"), "{ansi}");
        assert!(ConfigText::decode(&[0xff, 0xfe, b'a']).is_err());
        #[cfg(target_os = "linux")]
        {
            let refused = ConfigText::read(Path::new("/dev/zero")).unwrap_err();
            assert!(refused.detail.contains("limit of 1048576 bytes"), "{refused}");
        }
    }
}

//! Reads a configuration file in any encoding that editors and shells produce.

use std::path::Path;

use kimberlite_crypto::{read_small_file, shown_path};
use kimberlite_wire::Error;

/// Larger files are not configurations.
const MAX_FILE_BYTES: usize = 1 << 20;
const BOM: char = '\u{feff}';

/// The encoding of a configuration file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Encoding {
    #[default]
    Utf8,
    /// Written by PowerShell 5 and by Notepad's "Unicode".
    Utf16Le,
    Utf16Be,
}

/// The text of a configuration file.
#[derive(Clone, Debug, Default)]
pub struct ConfigText {
    /// The text without a byte order mark.
    pub text: String,
    encoding: Encoding,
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
        ConfigText::decode(bytes.to_vec()).map_err(wrong)
    }

    fn decode(bytes: Vec<u8>) -> Result<ConfigText, String> {
        // Only UTF-16 has NUL bytes in a configuration: every other byte of its first words.
        let encoding = match bytes[..] {
            [0xff, 0xfe, ..] => Encoding::Utf16Le,
            [0xfe, 0xff, ..] => Encoding::Utf16Be,
            [first, 0, ..] if first != 0 => Encoding::Utf16Le,
            [0, second, ..] if second != 0 => Encoding::Utf16Be,
            _ => Encoding::Utf8,
        };
        let unit = match encoding {
            Encoding::Utf8 => return Ok(ConfigText { text: from_utf8(bytes)?, encoding }),
            Encoding::Utf16Le => u16::from_le_bytes,
            Encoding::Utf16Be => u16::from_be_bytes,
        };
        let (units, rest) = bytes.as_chunks::<2>();
        let units: Vec<u16> = units.iter().map(|pair| unit(*pair)).collect();
        match String::from_utf16(&units) {
            Ok(text) if rest.is_empty() => {
                Ok(ConfigText { text: text.trim_start_matches(BOM).to_string(), encoding })
            }
            _ => Err("it starts as UTF-16 but is not valid UTF-16; save it as UTF-8".to_string()),
        }
    }

    /// Encodes text that is to be appended to the file.
    pub fn encode(&self, added: &str) -> Vec<u8> {
        match self.encoding {
            Encoding::Utf8 => added.as_bytes().to_vec(),
            Encoding::Utf16Le => added.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Encoding::Utf16Be => added.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

fn from_utf8(bytes: Vec<u8>) -> Result<String, String> {
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.iter().filter(|byte| **byte == b'\n').count() + 1;
        format!("line {line} is not valid UTF-8; save the file as UTF-8")
    })?;
    Ok(match text.strip_prefix(BOM) {
        Some(rest) => rest.to_string(),
        None => text,
    })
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
        let marked = format!("{BOM}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(u16::to_le_bytes, &marked),
            utf16(u16::to_be_bytes, &marked),
            utf16(u16::to_le_bytes, text),
            utf16(u16::to_be_bytes, text),
        ] {
            let read = ConfigText::decode(bytes.clone()).unwrap();
            assert_eq!(read.text, text);
            let longer = [bytes, read.encode("# é\n")].concat();
            assert_eq!(ConfigText::decode(longer).unwrap().text, format!("{text}# é\n"));
        }
        assert_eq!(ConfigText::decode(Vec::new()).unwrap().text, "");
    }

    /// Other encodings are refused with the line number; an endless file is not read until memory
    /// is full.
    #[test]
    fn others_are_refused() {
        let ansi = ConfigText::decode(b"a = 1\n# Z\xfcrich\n".to_vec()).unwrap_err();
        assert!(ansi.contains("line 2") && ansi.contains("save the file as UTF-8"), "{ansi}");
        assert!(ConfigText::decode(vec![0xff, 0xfe, b'a']).is_err());
        #[cfg(target_os = "linux")]
        {
            let refused = ConfigText::read(Path::new("/dev/zero")).unwrap_err();
            assert!(refused.detail.contains("limit of 1048576 bytes"), "{refused}");
        }
    }
}

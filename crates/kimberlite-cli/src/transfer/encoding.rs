//! Reads text in encodings other than UTF-8, as written by Windows and older programs.

use std::io::{self, Read};

use encoding_rs::{DecoderResult, UTF_8, UTF_16BE, UTF_16LE};

use super::single_byte::SingleByteReader;

/// The encoding given by `--encoding`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// An encoding by its WHATWG name.
    Named(&'static encoding_rs::Encoding),
    /// UTF-8 in some lines, and an encoding with one byte for each character in the others.
    Utf8Or(&'static encoding_rs::Encoding),
    /// The bytes are used as they are.
    Bytes,
}

impl Encoding {
    /// Parses names such as `utf-16le`, `windows-1252` and `latin1`, `utf-8,windows-1252` for files
    /// that mix both, and `bytes`.
    pub(crate) fn parse(label: &str) -> Result<Encoding, String> {
        if label.eq_ignore_ascii_case("bytes") {
            return Ok(Encoding::Bytes);
        }
        let of = |label: &str| encoding_rs::Encoding::for_label_no_replacement(label.as_bytes());
        if let Some((first, second)) = label.split_once(',') {
            let second = of(second).filter(|second| second.is_single_byte());
            return match (of(first), second) {
                (Some(first), Some(second)) if first == UTF_8 => Ok(Encoding::Utf8Or(second)),
                _ => Err("only utf-8 and an encoding such as windows-1252 can be mixed, as in \
                          utf-8,windows-1252"
                    .to_string()),
            };
        }
        of(label).map(Encoding::Named).ok_or_else(|| {
            format!(
                "unknown encoding {label:?}; use utf-8, utf-16le, windows-1252, another WHATWG name \
                 or bytes; `iconv` converts other encodings"
            )
        })
    }

    /// Converts text to UTF-8.
    pub(super) fn convert(self, text: Box<dyn Read + Send>) -> Box<dyn Read + Send> {
        match self {
            Encoding::Bytes => text,
            Encoding::Utf8Or(other) => Box::new(SingleByteReader::new(text, other, true)),
            Encoding::Named(encoding) if encoding.is_single_byte() => {
                Box::new(SingleByteReader::new(text, encoding, false))
            }
            Encoding::Named(encoding) => Box::new(TranscodingReader::new(text, encoding)),
        }
    }

    /// Its name as `--encoding` takes it.
    pub(super) fn option(self) -> String {
        let name = match self {
            Encoding::Utf8Or(other) => format!("utf-8,{}", other.name()),
            other => other.name(),
        };
        name.to_lowercase()
    }

    /// Its name, for messages.
    pub(super) fn name(self) -> String {
        match self {
            Encoding::Bytes => "bytes".to_string(),
            Encoding::Utf8Or(other) => format!("UTF-8 and {}", other.name()),
            Encoding::Named(encoding) => encoding.name().to_string(),
        }
    }
}

/// Detects the encoding from the beginning of a text: the encoding, and the length of its byte
/// order mark.
pub(crate) fn detect(
    head: &[u8],
) -> Result<Option<(&'static encoding_rs::Encoding, usize)>, &'static str> {
    if head.starts_with(&[0xff, 0xfe, 0, 0]) || head.starts_with(&[0, 0, 0xfe, 0xff]) {
        return Err("is UTF-32, which is not supported");
    }
    let marked = encoding_rs::Encoding::for_bom(head);
    Ok(marked.or_else(|| utf16_by_zeros(head).map(|encoding| (encoding, 0))))
}

/// Decodes a complete text in UTF-8, or in UTF-16 as PowerShell writes it.
pub(crate) fn decode_text(bytes: Vec<u8>) -> Result<String, String> {
    let wrong = || "is neither UTF-8 nor UTF-16".to_string();
    let Some((encoding, mark)) = detect(&bytes)? else {
        return String::from_utf8(bytes).map_err(|_| wrong());
    };
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    text.map(std::borrow::Cow::into_owned).ok_or_else(wrong)
}

/// Recognizes UTF-16 without a byte order mark by its zeros, which are half of every Latin letter
/// and line end. UTF-8 text may contain zeros too, but fewer, and not next to every line end.
fn utf16_by_zeros(head: &[u8]) -> Option<&'static encoding_rs::Encoding> {
    let zeros_at = |parity: usize| head.iter().skip(parity).step_by(2).filter(|b| **b == 0).count();
    let (encoding, end, zeros) = match (zeros_at(0), zeros_at(1)) {
        (0, zeros @ 1..) => (UTF_16LE, [b'\n', 0], zeros),
        (zeros @ 1.., 0) => (UTF_16BE, [0, b'\n'], zeros),
        _ => return None,
    };
    let ends = head.iter().filter(|b| **b == b'\n').count();
    let wide_ends = head.chunks_exact(2).filter(|pair| **pair == end).count();
    (zeros * 4 >= head.len() || ends > 0 && ends == wide_ends).then_some(encoding)
}

/// Number of bytes converted at a time.
const STEP_BYTES: usize = 64 << 10;

/// Converts text to UTF-8. An invalid sequence is an error after all valid text before it.
pub(crate) struct TranscodingReader<R> {
    inner: R,
    encoding: &'static encoding_rs::Encoding,
    decoder: encoding_rs::Decoder,
    /// Bytes that were read but not converted.
    raw: Vec<u8>,
    raw_at: usize,
    /// Text that was converted but not returned.
    text: Vec<u8>,
    text_at: usize,
    at_end: bool,
    finished: bool,
    malformed: bool,
}

impl<R: Read> TranscodingReader<R> {
    pub(crate) fn new(inner: R, encoding: &'static encoding_rs::Encoding) -> TranscodingReader<R> {
        TranscodingReader {
            inner,
            encoding,
            decoder: encoding.new_decoder_without_bom_handling(),
            raw: Vec::new(),
            raw_at: 0,
            text: Vec::new(),
            text_at: 0,
            at_end: false,
            finished: false,
            malformed: false,
        }
    }

    fn read_more(&mut self) -> io::Result<()> {
        self.raw.resize(STEP_BYTES, 0);
        let count = self.inner.read(&mut self.raw)?;
        self.raw.truncate(count);
        self.raw_at = 0;
        self.at_end = count == 0;
        Ok(())
    }

    fn convert(&mut self) {
        let raw = &self.raw[self.raw_at..];
        // Every encoding needs at most three bytes per byte, and a few more to end a truncated
        // sequence.
        self.text.resize(3 * raw.len() + 16, 0);
        let (result, read, written) =
            self.decoder.decode_to_utf8_without_replacement(raw, &mut self.text, self.at_end);
        self.text.truncate(written);
        self.text_at = 0;
        self.raw_at += read;
        self.malformed = matches!(result, DecoderResult::Malformed(..));
        self.finished = self.at_end && result == DecoderResult::InputEmpty;
    }
}

impl<R: Read> Read for TranscodingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text_at == self.text.len() {
            if self.malformed {
                let what = format!("the text is not valid {}", self.encoding.name());
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            }
            if self.finished {
                return Ok(0);
            }
            if self.raw_at == self.raw.len() && !self.at_end {
                self.read_more()?;
            }
            self.convert();
        }
        let count = buffer.len().min(self.text.len() - self.text_at);
        buffer[..count].copy_from_slice(&self.text[self.text_at..self.text_at + count]);
        self.text_at += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, big: bool) -> Vec<u8> {
        let bytes = |unit: u16| if big { unit.to_be_bytes() } else { unit.to_le_bytes() };
        text.encode_utf16().flat_map(bytes).collect()
    }

    /// UTF-16 is recognized by its byte order mark or its zeros; UTF-8 with a zero is not mistaken
    /// for it.
    #[test]
    fn tells_encodings() {
        let detected = |head: &[u8]| detect(head).expect("known").map(|(e, mark)| (e.name(), mark));
        assert_eq!(detected(b"\xef\xbb\xbfa"), Some(("UTF-8", 3)));
        assert_eq!(detected(b"\xff\xfea\0"), Some(("UTF-16LE", 2)));
        assert_eq!(detected(&utf16("id;name\n", false)), Some(("UTF-16LE", 0)));
        assert_eq!(detected(&utf16("id;name\n", true)), Some(("UTF-16BE", 0)));
        assert_eq!(detected(&utf16("中文中文中文中文\n中文中文\n", false)), Some(("UTF-16LE", 0)));
        for plain in [&b"id;name\n"[..], b"a\0b and more text\n", b"", "中文\n".as_bytes()] {
            assert_eq!(detected(plain), None, "{plain:?}");
        }
        assert!(detect(b"\xff\xfe\0\0a\0\0\0").is_err());
    }

    /// Text is complete with buffers of any size; an error comes after the text before it.
    #[test]
    fn converts() {
        let text = "Jürgen 👋 中文\n".repeat(9_000);
        let mut out = String::new();
        let bytes = utf16(&text, false);
        TranscodingReader::new(&bytes[..], UTF_16LE).read_to_string(&mut out).expect("text");
        assert_eq!(out, text);
        let cut = [utf16("ab", false), vec![0x3d, 0xd8, b'c', 0]].concat();
        let mut out = Vec::new();
        let ended = TranscodingReader::new(&cut[..], UTF_16LE).read_to_end(&mut out);
        assert!(ended.is_err_and(|e| e.to_string().contains("UTF-16LE")) && out == b"ab");
        let odd = TranscodingReader::new(&b"a\0b"[..], UTF_16LE).read_to_end(&mut Vec::new());
        assert!(odd.is_err(), "half a character ends it");
    }
}

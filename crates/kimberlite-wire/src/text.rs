//! Converts bytes to text, for every file and stream that Kimberlite reads: a byte order mark
//! decides the encoding, otherwise the caller, otherwise it is UTF-8. Nothing is guessed, replaced
//! or dropped, and no error shows any content.

use std::fmt;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::limit;

/// The size limit of a token's file. It is enough for the longest token in UTF-16.
pub const MAX_TOKEN_FILE_BYTES: usize = 128 << 10;

/// The length of the longest byte order mark.
const MARK_BYTES: usize = 3;

/// The encoding of a text that has no byte order mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextEncoding {
    encoding: &'static Encoding,
    /// Whether lines that are valid UTF-8 are read as UTF-8.
    is_mixed: bool,
}

impl TextEncoding {
    /// The default.
    pub const UTF_8: TextEncoding = TextEncoding::only(UTF_8);
    /// The encoding of PowerShell 5, and of Notepad's "Unicode".
    pub const UTF_16LE: TextEncoding = TextEncoding::only(UTF_16LE);
    /// Big-endian UTF-16.
    pub const UTF_16BE: TextEncoding = TextEncoding::only(UTF_16BE);
    /// Windows-1252 in the lines that are not UTF-8.
    pub const UTF_8_OR_WINDOWS_1252: TextEncoding =
        TextEncoding { encoding: WINDOWS_1252, is_mixed: true };

    const fn only(encoding: &'static Encoding) -> TextEncoding {
        TextEncoding { encoding, is_mixed: false }
    }

    /// Parses a WHATWG name such as `utf-16le` or `latin1`, or a mixture such as `utf-8,latin1`.
    pub fn parse(label: &str) -> Option<TextEncoding> {
        let named = |label: &str| Encoding::for_label_no_replacement(label.as_bytes());
        let Some((first, second)) = label.split_once(',') else {
            return named(label).map(TextEncoding::only);
        };
        let encoding = named(second)?;
        let can_mix = named(first)? == UTF_8 && encoding.is_single_byte();
        can_mix.then_some(TextEncoding { encoding, is_mixed: true })
    }

    /// Whether this is UTF-16, but a text without a mark starts with UTF-8 or ASCII. Any two of its
    /// bytes would decode as a character. Real UTF-16 has a zero byte in each separator.
    pub fn is_utf16_for_utf8(self, head: &[u8]) -> bool {
        // The head may end within a character.
        let is_utf8 =
            str::from_utf8(head).map_or_else(|error| error.error_len().is_none(), |_| true);
        [UTF_16LE, UTF_16BE].contains(&self.encoding)
            && is_utf8
            && !head.is_empty()
            && !head.contains(&0)
    }

    /// Returns the encoding of a text that starts with `head`, and the length of its byte order
    /// mark. A mark takes precedence over `self`, but a mixture may start in UTF-8.
    pub fn or_marked(self, head: &[u8]) -> (TextEncoding, usize) {
        match Encoding::for_bom(head) {
            Some((marked, length)) if marked == UTF_8 && self.is_mixed => (self, length),
            Some((marked, length)) => (TextEncoding::only(marked), length),
            None => (self, 0),
        }
    }
}

impl Default for TextEncoding {
    fn default() -> TextEncoding {
        TextEncoding::UTF_8
    }
}

impl fmt::Display for TextEncoding {
    /// Writes the name in a form that [`TextEncoding::parse`] accepts.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = if self.is_mixed { "UTF-8," } else { "" };
        write!(f, "{first}{}", self.encoding.name())
    }
}

/// The reason why a line is not text. Its message completes "line 7".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextError {
    /// It has bytes that are not text in this encoding.
    Invalid(TextEncoding),
    /// It has UTF-8, which this encoding would garble.
    HasUtf8(TextEncoding),
    /// It has a NUL.
    Nul,
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TextError::Invalid(encoding) => write!(f, "is not valid {encoding}"),
            TextError::HasUtf8(wanted) => write!(f, "has UTF-8, not {}", wanted.encoding.name()),
            TextError::Nul => f.write_str(
                "has a NUL, as in binary data, UTF-32, or UTF-16 without a byte order mark",
            ),
        }
    }
}

impl std::error::Error for TextError {}

/// Decodes a text that arrives in pieces.
pub struct TextDecoder {
    encoding: TextEncoding,
    decoder: Decoder,
    awaits_mark: bool,
    allows_nul: bool,
    /// Bytes that cannot be decoded yet: a possible mark, or an incomplete line.
    pending: Vec<u8>,
}

impl fmt::Debug for TextDecoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TextDecoder({})", self.encoding)
    }
}

impl TextDecoder {
    /// Starts at the beginning of a text, whose encoding is `encoding` unless it has a mark.
    pub fn new(encoding: TextEncoding) -> TextDecoder {
        TextDecoder { awaits_mark: true, ..TextDecoder::after_mark(encoding) }
    }

    /// Starts within a text whose encoding [`TextEncoding::or_marked`] has determined.
    pub fn after_mark(encoding: TextEncoding) -> TextDecoder {
        let decoder = encoding.encoding.new_decoder_without_bom_handling();
        TextDecoder {
            encoding,
            decoder,
            awaits_mark: false,
            allows_nul: false,
            pending: Vec::new(),
        }
    }

    /// Sets whether NULs are text, as they are if they separate records.
    pub fn allow_nul(self, allows_nul: bool) -> TextDecoder {
        TextDecoder { allows_nul, ..self }
    }

    /// Decodes the next piece into `text`, which also receives everything before an error. Do not
    /// call this again after an error or the last piece.
    pub fn push(
        &mut self,
        piece: &[u8],
        is_last: bool,
        text: &mut String,
    ) -> Result<(), TextError> {
        let mut joined = std::mem::take(&mut self.pending);
        let mut bytes = piece;
        if !joined.is_empty() {
            joined.extend_from_slice(piece);
            bytes = &joined;
        }
        if self.awaits_mark {
            if bytes.len() < MARK_BYTES && !is_last {
                self.pending = bytes.to_vec();
                return Ok(());
            }
            let (encoding, mark_bytes) = self.encoding.or_marked(bytes);
            *self = TextDecoder::after_mark(encoding).allow_nul(self.allows_nul);
            bytes = &bytes[mark_bytes..];
        }
        // A string that grows would leave copies of a secret in freed memory.
        text.reserve(3 * bytes.len() + 16);
        let start = text.len();
        let result = if self.encoding.encoding.is_single_byte() {
            self.decode_lines(bytes, is_last, text)
        } else {
            self.decode_piece(bytes, is_last, text)
        };
        match self.first_forbidden(&text[start..]) {
            Some((at, error)) => {
                text.truncate(start + at);
                Err(error)
            }
            None => result,
        }
    }

    fn decode_piece(&mut self, bytes: &[u8], is_last: bool, text: &mut String) -> Decoded {
        let (result, _) = self.decoder.decode_to_string_without_replacement(bytes, text, is_last);
        debug_assert_ne!(result, DecoderResult::OutputFull, "a byte needs at most three");
        match result {
            DecoderResult::InputEmpty => Ok(()),
            _ => Err(TextError::Invalid(self.encoding)),
        }
    }

    /// A single-byte encoding gives every byte a meaning, so that `ü` in UTF-8 would be stored as
    /// `Ã¼` permanently. Only complete lines are decoded, after a check for such mistakes.
    fn decode_lines(&mut self, bytes: &[u8], is_last: bool, text: &mut String) -> Decoded {
        let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r' | 0);
        let complete = if is_last {
            bytes.len()
        } else if bytes.len() as u64 > limit::EVENT_BYTES {
            // This line is too long to wait for. ASCII is never part of another character.
            bytes.iter().rposition(u8::is_ascii).map_or(bytes.len(), |at| at + 1)
        } else {
            bytes.iter().rposition(is_end).map_or(0, |at| at + 1)
        };
        self.pending = bytes[complete..].to_vec();
        for line in bytes[..complete].split_inclusive(is_end) {
            match str::from_utf8(line) {
                Ok(line) if self.encoding.is_mixed || line.is_ascii() => text.push_str(line),
                Ok(_) => return Err(TextError::HasUtf8(self.encoding)),
                Err(_) => self.decode_line(line, text)?,
            }
        }
        Ok(())
    }

    fn decode_line(&self, line: &[u8], text: &mut String) -> Decoded {
        let encoding = self.encoding.encoding;
        if encoding == WINDOWS_1252 && has_utf8_letter(line) {
            return Err(TextError::HasUtf8(self.encoding));
        }
        let invalid = TextError::Invalid(self.encoding);
        let decoded = encoding.decode_without_bom_handling_and_without_replacement(line);
        let decoded = decoded.ok_or(invalid)?;
        // Undefined bytes become these control characters.
        let has_undefined = decoded.contains(|c| ('\u{80}'..='\u{9f}').contains(&c));
        if has_undefined || encoding == WINDOWS_1252 && has_sign_in_word(line) {
            return Err(invalid);
        }
        text.push_str(&decoded);
        Ok(())
    }

    /// Finds the first character that only a wrong encoding produces.
    fn first_forbidden(&self, text: &str) -> Option<(usize, TextError)> {
        if !self.allows_nul
            && let Some(at) = text.find('\0')
        {
            return Some((at, TextError::Nul));
        }
        if ![UTF_16LE, UTF_16BE].contains(&self.encoding.encoding) {
            return None;
        }
        // This code point is unassigned. It is a line feed in the other byte order.
        text.find('\u{a00}').map(|at| (at, TextError::Invalid(self.encoding)))
    }
}

type Decoded = Result<(), TextError>;

/// Whether a line has one of the letters from `À` to `ÿ` in UTF-8. In windows-1252 their two bytes
/// are `Ã` and a character that hardly ever follows it.
fn has_utf8_letter(line: &[u8]) -> bool {
    line.windows(2).any(|pair| pair[0] == 0xc3 && matches!(pair[1], 0x80..=0xbf))
}

/// Whether windows-1252 would read a sign such as `‚` or `‡` within a word. DOS code pages have
/// letters there.
fn has_sign_in_word(line: &[u8]) -> bool {
    line.windows(3).any(|three| {
        matches!(three[1], 0x82 | 0x84 | 0x87..=0x89)
            && three[0].is_ascii_alphabetic()
            && three[2].is_ascii_alphabetic()
    })
}

/// Decodes a complete text into the empty string `text`, so that the owner of a secret can
/// overwrite it after an error too. The error names the line and the remedy.
pub fn decode_into(bytes: &[u8], encoding: TextEncoding, text: &mut String) -> Result<(), String> {
    debug_assert!(text.is_empty(), "its lines would be counted");
    TextDecoder::new(encoding).push(bytes, true, text).map_err(|error| {
        let line = text.matches('\n').count() + 1;
        format!("line {line} {error}; save it as UTF-8")
    })
}

/// Decodes a complete text, which is UTF-8 unless it has a byte order mark.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let mut text = String::new();
    decode_into(bytes, TextEncoding::UTF_8, &mut text).map(|()| text)
}

/// Returns the token in a file or on standard input, without the surrounding white space. Servers
/// and clients must agree on it.
pub fn decode_token(bytes: &[u8]) -> Result<String, String> {
    Ok(decode(bytes)?.trim().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(unit: fn(u16) -> [u8; 2], text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    /// Decodes in pieces of every size, which must all give the same result.
    fn decoded(bytes: &[u8], label: &str) -> (String, Decoded) {
        let in_pieces = |size: usize| {
            let mut decoder = TextDecoder::new(TextEncoding::parse(label).unwrap());
            let mut text = String::new();
            let result = bytes.chunks(size).try_for_each(|it| decoder.push(it, false, &mut text));
            let result = result.and_then(|()| decoder.push(&[], true, &mut text));
            (text, result)
        };
        let whole = in_pieces(bytes.len().max(1));
        for size in 1..bytes.len() {
            assert_eq!(in_pieces(size), whole, "{bytes:?} in pieces of {size}");
        }
        whole
    }

    /// A mark takes precedence over the name, which takes precedence over UTF-8.
    #[test]
    fn a_mark_decides_and_then_the_name() {
        let text = "Jürgen 👋\r\n中文";
        let marked = format!("\u{feff}{text}");
        let (little, big) = (u16::to_le_bytes, u16::to_be_bytes);
        for bytes in [marked.clone().into_bytes(), utf16(little, &marked), utf16(big, &marked)] {
            for label in ["utf-8", "latin1", "utf-16be", "shift_jis", "utf-8,latin1"] {
                assert_eq!(decoded(&bytes, label), (text.to_string(), Ok(())), "{label}");
            }
        }
        for (bytes, label, expected) in [
            (text.as_bytes(), "utf-8", text),
            (&utf16(big, text), "utf-16be", text),
            (b"M\xfcller \x80\n\xfc", "latin1", "Müller €\nü"),
            (b"J\xc3\xbcrgen\rM\xfcller", "utf-8,latin1", "Jürgen\rMüller"),
            (b"\x8e\x81\x96\xbc", "shift_jis", "氏名"),
            (b"", "utf-8", ""),
        ] {
            assert_eq!(decoded(bytes, label), (expected.to_string(), Ok(())));
        }
    }

    /// Bytes in another encoding are an error, which follows the text before them.
    #[test]
    fn other_encodings_are_errors() {
        let little = utf16(u16::to_le_bytes, "a\nb");
        for (bytes, label, before, words) in [
            (&b"a\nM\xfcller"[..], "utf-8", "a\nM", "not valid UTF-8"),
            (b"a\n\xc3", "utf-8", "a\n", "not valid UTF-8"),
            (&little, "utf-8", "a", "NUL"),
            (&little, "latin1", "a", "NUL"),
            (&little, "utf-16be", "\u{6100}", "not valid UTF-16BE"),
            (b"\xff\xfea\0b", "utf-8", "a", "not valid UTF-16LE"),
            (b"\xff\xfe\0\0a\0\0\0", "utf-8", "", "UTF-32"),
            (b"\xfc\nJ\xc3\xbcrgen\nx", "latin1", "ü\n", "has UTF-8"),
            (b"J\xc3\xbcrgen M\xfcller", "utf-8,latin1", "", "has UTF-8"),
            (b"a\nM\x81ller", "latin1", "a\n", "not valid windows-1252"),
            (b"Ren\x82e", "latin1", "", "not valid windows-1252"),
        ] {
            let (text, result) = decoded(bytes, label);
            assert_eq!(text, before, "{bytes:?}");
            assert!(result.unwrap_err().to_string().contains(words), "{bytes:?}");
        }
    }

    /// A token is the same however its file was saved, and an error shows none of it.
    #[test]
    fn tokens_lose_only_white_space() {
        let wide = utf16(u16::to_le_bytes, "\u{feff}hüsh\r\n");
        for file in ["hüsh".as_bytes(), " hüsh \r\n".as_bytes(), "\u{feff}hüsh".as_bytes(), &wide]
        {
            assert_eq!(decode_token(file).as_deref(), Ok("hüsh"));
        }
        let error = decode_token(b"\nh\xfcsh").unwrap_err();
        assert_eq!(error, "line 2 is not valid UTF-8; save it as UTF-8");
    }
}

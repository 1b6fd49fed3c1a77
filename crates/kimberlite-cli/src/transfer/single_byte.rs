//! Converts text in encodings with one byte for each character, such as windows-1252.
//!
//! Such an encoding gives every byte a meaning, also to text that is in another one: `ü` in UTF-8
//! would become `Ã¼` for ever. Each line is therefore checked before any of it becomes an event.

use std::fmt;
use std::io::{self, Read};

use encoding_rs::{Encoding, WINDOWS_1252};
use kimberlite::limit;
use memchr::memrchr3;

use super::readings::Sample;

/// Number of bytes read at a time.
const STEP_BYTES: usize = 64 << 10;

/// Why a text cannot be converted, and a hint, which may show some of its words.
#[derive(Debug)]
pub(super) struct TextProblem {
    what: String,
    pub(super) hint: String,
}

impl fmt::Display for TextProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl std::error::Error for TextProblem {}

/// Converts text to UTF-8 line by line. An error comes after all lines before it.
pub(super) struct SingleByteReader<R> {
    inner: R,
    encoding: &'static Encoding,
    /// Whether lines in UTF-8 are taken as they are instead of refused.
    with_utf8: bool,
    /// Bytes that were read but not converted: the beginning of a line.
    raw: Vec<u8>,
    /// Text that was converted but not returned.
    text: Vec<u8>,
    text_at: usize,
    at_end: bool,
    problem: Option<TextProblem>,
}

impl<R: Read> SingleByteReader<R> {
    pub(super) fn new(
        inner: R,
        encoding: &'static Encoding,
        with_utf8: bool,
    ) -> SingleByteReader<R> {
        SingleByteReader {
            inner,
            encoding,
            with_utf8,
            raw: Vec::new(),
            text: Vec::new(),
            text_at: 0,
            at_end: false,
            problem: None,
        }
    }

    /// Reads once, and converts the lines that are complete.
    fn read_more(&mut self) -> io::Result<()> {
        let kept = self.raw.len();
        self.raw.resize(kept + STEP_BYTES, 0);
        let read = self.inner.read(&mut self.raw[kept..]);
        self.raw.truncate(kept + read.as_ref().map_or(0, |count| *count));
        self.at_end = read? == 0;
        let whole = if self.at_end {
            self.raw.len()
        } else if self.raw.len() as u64 > limit::EVENT_BYTES {
            // Too long for an event. ASCII is never a part of another character.
            self.raw.iter().rposition(u8::is_ascii).map_or(self.raw.len(), |at| at + 1)
        } else {
            memrchr3(b'\n', b'\r', 0, &self.raw[kept..]).map_or(0, |at| kept + at + 1)
        };
        (self.text, self.text_at) = (Vec::with_capacity(whole), 0);
        for line in self.raw[..whole].split_inclusive(|byte| matches!(byte, b'\n' | b'\r' | 0)) {
            if line.is_ascii() {
                self.text.extend_from_slice(line);
                continue;
            }
            match convert(line, self.encoding, self.with_utf8) {
                Ok(text) => self.text.extend_from_slice(text.as_bytes()),
                Err(problem) => {
                    self.problem = Some(problem);
                    break;
                }
            }
        }
        self.raw.drain(..whole);
        Ok(())
    }
}

impl<R: Read> Read for SingleByteReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text_at == self.text.len() {
            if let Some(problem) = self.problem.take() {
                self.at_end = true;
                return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
            }
            if self.at_end {
                return Ok(0);
            }
            self.read_more()?;
        }
        let count = buffer.len().min(self.text.len() - self.text_at);
        buffer[..count].copy_from_slice(&self.text[self.text_at..self.text_at + count]);
        self.text_at += count;
        Ok(count)
    }
}

/// Converts a line that is not ASCII.
fn convert(
    line: &[u8],
    encoding: &'static Encoding,
    with_utf8: bool,
) -> Result<String, TextProblem> {
    let name = encoding.name().to_lowercase();
    let iconv = format!("if it really is {name}, use `iconv -f {name} -t utf-8`");
    match std::str::from_utf8(line) {
        Ok(text) if with_utf8 => return Ok(text.to_string()),
        Ok(_) => {
            return Err(TextProblem {
                what: format!("the line is UTF-8, not {name}"),
                hint: format!(
                    "omit --encoding if the whole file is UTF-8; --encoding utf-8,{name} \
                     reads files that mix both; {iconv}"
                ),
            });
        }
        Err(_) if encoding == WINDOWS_1252 && has_utf8_letter(line) => {
            return Err(TextProblem {
                what: format!("the line mixes UTF-8 and {name}"),
                hint: format!("correct the line; {iconv}"),
            });
        }
        Err(_) if encoding == WINDOWS_1252 && has_dos_letter(line) => {
            return Err(TextProblem {
                what: format!("the line uses a DOS code page, not {name}"),
                hint: format!("{DOS_HINT}; {iconv}"),
            });
        }
        Err(_) => {}
    }
    let text = encoding.decode_without_bom_handling_and_without_replacement(line);
    // Undefined bytes become control characters, which no text contains.
    let is_control = |c: char| ('\u{80}'..='\u{9f}').contains(&c);
    text.filter(|text| !text.contains(is_control)).map(String::from).ok_or_else(|| TextProblem {
        what: format!("the line has a byte that {name} does not define"),
        hint: other_encoding(line),
    })
}

/// What to do with a line that has another encoding.
fn other_encoding(line: &[u8]) -> String {
    let mut sample = Sample::default();
    sample.add(line);
    sample.hint(false)
}

/// What to do with text of DOS, which shares no letter with the encodings of Windows.
const DOS_HINT: &str = "`iconv -f cp850 -t utf-8` converts text from a DOS code page";

/// Whether a line has one of the letters from `À` to `ÿ` in UTF-8. In windows-1252 their two bytes
/// are `Ã` and a character that hardly ever follows it.
fn has_utf8_letter(line: &[u8]) -> bool {
    line.windows(2).any(|pair| pair[0] == 0xc3 && matches!(pair[1], 0x80..=0xbf))
}

/// Whether a line has `ü`, `é`, `ä`, `ç`, `ê` or `ë` of DOS within a word, where windows-1252 has
/// quotation marks and other signs.
fn has_dos_letter(line: &[u8]) -> bool {
    line.windows(3).any(|three| {
        matches!(three[1], 0x81 | 0x82 | 0x84 | 0x87..=0x89)
            && three[0].is_ascii_alphabetic()
            && three[2].is_ascii_alphabetic()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], with_utf8: bool) -> (String, Option<String>) {
        let mut text = Vec::new();
        let ended = SingleByteReader::new(bytes, WINDOWS_1252, with_utf8).read_to_end(&mut text);
        (String::from_utf8(text).expect("UTF-8"), ended.err().map(|e| e.to_string()))
    }

    /// Text is converted whole, also across the steps of reading; a line in another encoding is an
    /// error after the lines before it.
    #[test]
    fn lines_are_checked() {
        let many = b"M\xfcller \x80\r\n".repeat(20_000);
        assert_eq!(read(&many, false), ("Müller €\r\n".repeat(20_000), None));
        assert_eq!(read(b"\xfc", false), ("ü".to_string(), None));
        for (line, words) in [
            (&b"J\xc3\xbcrgen\nx"[..], "is UTF-8"),
            (b"J\xc3\xbcrgen M\xfcller", "mixes"),
            (b"M\x81ller\r", "DOS code page"),
            (b"\x8d", "does not define"),
        ] {
            let (text, error) = read(&[b"\xfc\n", line].concat(), false);
            assert!(text == "ü\n" && error.is_some_and(|e| e.contains(words)), "{words}");
        }
        let mixed = read(b"J\xc3\xbcrgen\nM\xfcller\n", true);
        assert_eq!(mixed, ("Jürgen\nMüller\n".to_string(), None));
    }
}

//! Prepares a source for parsing: decompressed, in UTF-8, with a known position for every line.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::sync::Arc;

use kimberlite_wire::text::{TextDecoder, TextEncoding, TextError};
use memchr::{memchr, memchr_iter, memchr2};

use super::decompress::{self, CompressionFormat};
use super::encoding::{self, DecodingReader, Encoding};
use super::end_mark::WithoutEndMark;
use super::raw;
use super::source::{PeekedReader, Source};
use crate::failure::{CliResult, Failure, exit};

/// Size of the read buffer.
const BUFFER_BYTES: usize = 1 << 20;

/// How a source's bytes are prepared before parsing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preparation {
    /// Not at all.
    Bytes,
    /// Decompressed.
    Decompressed,
    /// Decompressed and decoded. A byte order mark takes precedence over the encoding.
    Text { encoding: Encoding, allows_nul: bool },
}

impl Preparation {
    /// Prepares the decompressed bytes after any byte order mark.
    fn decode(self, bytes: impl Read + Send + 'static) -> Box<dyn Read + Send> {
        match self {
            Preparation::Bytes | Preparation::Decompressed => Box::new(bytes),
            Preparation::Text { encoding: Encoding::Bytes, .. } => {
                Box::new(WithoutEndMark::new(bytes))
            }
            Preparation::Text { encoding: Encoding::Text(encoding), allows_nul } => {
                let decoder = TextDecoder::after_mark(encoding).allow_nul(allows_nul);
                Box::new(DecodingReader::new(WithoutEndMark::new(bytes), decoder))
            }
        }
    }
}

/// A prepared source.
pub(crate) struct PreparedInput {
    reader: BufReader<Box<dyn Read + Send>>,
    /// The file itself if its bytes are not converted, so that reading can start anywhere.
    file: Option<File>,
    /// How the bytes are prepared, also after a seek in `file`.
    preparation: Preparation,
    /// Its name in messages.
    pub(crate) name: Arc<str>,
    /// The beginning.
    pub(crate) head: Vec<u8>,
    /// Whether the head is everything.
    pub(crate) head_is_all: bool,
    /// Compression and encoding, for messages.
    pub(crate) layers: Vec<String>,
    /// Number of bytes consumed, after decompression and in UTF-8.
    pub(crate) position: u64,
    /// Number of lines consumed.
    pub(crate) lines: u64,
    /// Whether the next bytes may not be written yet.
    pub(crate) may_pause: bool,
    /// Whether lines end with CR only, as on old Macs and in HL7.
    cr_ends: bool,
    /// Whether the last consumed line ended with CR.
    pub(super) last_was_cr: bool,
    /// Where reading ends, if that is before the end of the source.
    end: Option<u64>,
}

/// A line, or the text between two separators.
pub(crate) struct InputLine {
    /// Without the line end.
    pub(crate) bytes: Vec<u8>,
    /// Whether it had a line end.
    pub(crate) is_ended: bool,
}

impl PreparedInput {
    /// Opens a source and detects its compression and encoding.
    pub(crate) fn open(source: &Source, reading: Preparation) -> CliResult<PreparedInput> {
        let name = source.name();
        let is_regular = source.is_regular()?;
        let (bytes, mut file) = source.open()?;
        let mut peeked = PeekedReader::new(bytes, is_regular);
        let mut layers = Vec::new();
        if reading != Preparation::Bytes
            && let Some(compression) = CompressionFormat::of(peeked.head())
        {
            let content = compression.decompress(Box::new(peeked));
            let content = content.map_err(|e| Failure::failed(format!("{name}: {e}")))?;
            peeked = PeekedReader::new(content, is_regular);
            file = None;
            layers.push(compression.name().to_string());
        }
        let mut position = 0;
        let mut preparation = reading;
        if let Preparation::Text { encoding, .. } = &mut preparation
            && !peeked.head().starts_with(raw::MAGIC)
        {
            decompress::refuse_binary(peeked.head(), &name)?;
            if let Encoding::Text(encoding) = encoding {
                let mark_bytes;
                (*encoding, mark_bytes) = encoding.or_marked(peeked.head());
                if mark_bytes == 0 && encoding.is_utf16_for_utf8(peeked.head()) {
                    let error = TextError::HasUtf8(*encoding);
                    return Err(Failure::usage(format!("{name}: line 1 {error}; omit --encoding")));
                }
                peeked.skip(mark_bytes);
                if *encoding == TextEncoding::UTF_8 {
                    position = mark_bytes as u64;
                } else {
                    file = None;
                    layers.push(encoding.to_string());
                }
            }
            peeked = PeekedReader::new(preparation.decode(peeked), is_regular);
        } else {
            preparation = Preparation::Bytes;
        }
        let head = peeked.head().to_vec();
        // A CR at the very end may be the first half of a line end.
        let lone_cr = memchr(b'\r', &head).is_some_and(|at| at + 1 < head.len());
        Ok(PreparedInput {
            file: file.filter(|_| is_regular),
            preparation,
            name: name.into(),
            head_is_all: peeked.is_all(),
            cr_ends: lone_cr && memchr(b'\n', &head).is_none(),
            head,
            layers,
            reader: BufReader::with_capacity(BUFFER_BYTES, Box::new(peeked)),
            position,
            lines: 0,
            may_pause: !is_regular,
            last_was_cr: false,
            end: None,
        })
    }

    /// Whether the next byte is already buffered.
    pub(crate) fn has_more_here(&self) -> bool {
        !self.reader.buffer().is_empty()
    }

    /// The number of bytes, if they are not converted.
    pub(crate) fn plain_length(&self) -> Option<u64> {
        self.file.as_ref().and_then(|file| file.metadata().ok()).map(|about| about.len())
    }

    /// Continues at a byte position. `lines` is the number of lines before it, or `None` to count
    /// them.
    pub(crate) fn skip_to(&mut self, position: u64, lines: Option<u64>) -> CliResult<()> {
        if let (Some(file), Some(lines)) = (&mut self.file, lines) {
            let mut open = || -> io::Result<(u64, File)> {
                let position = position.min(file.metadata()?.len());
                file.seek(SeekFrom::Start(position))?;
                Ok((position, file.try_clone()?))
            };
            let opened = open().map_err(|e| unreadable(self.name.to_string(), &e))?;
            (self.position, self.lines) = (opened.0, lines);
            let rest = self.preparation.decode(opened.1);
            self.reader = BufReader::with_capacity(BUFFER_BYTES, rest);
            return Ok(());
        }
        while self.position < position {
            let here = self.fill()?.len();
            if here == 0 {
                return Ok(());
            }
            let left = usize::try_from(position - self.position).unwrap_or(usize::MAX);
            self.advance(here.min(left));
        }
        self.lines = lines.unwrap_or(self.lines);
        Ok(())
    }

    /// Makes the text end at a position, as if the source had no more bytes.
    pub(crate) fn end_at(&mut self, position: u64) {
        self.end = Some(position);
    }

    /// The buffered bytes; empty at the end.
    pub(crate) fn fill(&mut self) -> CliResult<&[u8]> {
        let left = self.end.map_or(u64::MAX, |end| end.saturating_sub(self.position));
        let (name, lines) = (&self.name, self.lines);
        let here = self.reader.fill_buf().map_err(|e| unreadable(place(name, lines), &e))?;
        Ok(&here[..here.len().min(usize::try_from(left).unwrap_or(usize::MAX))])
    }

    /// Copies the buffered bytes without consuming them, after waiting for `count` lines with text.
    /// A pipe may deliver less at first. The input's last line gets a line end in the copy.
    pub(crate) fn peek_lines(&mut self, count: usize) -> CliResult<Vec<u8>> {
        let is_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let has_lines = |bytes: &[u8]| {
            bytes.windows(2).filter(|pair| !is_end(&pair[0]) && is_end(&pair[1])).count() >= count
        };
        let (mut bytes, mut is_ended, lines) = (Vec::new(), false, self.lines);
        while !is_ended && bytes.len() < BUFFER_BYTES && !has_lines(&bytes) {
            let here = self.fill()?;
            let length = here.len();
            bytes.extend_from_slice(here);
            self.reader.consume(length);
            is_ended = length == 0;
            // A read error names the line after these.
            self.lines += self.ends_in(&bytes[bytes.len() - length..]);
        }
        self.lines = lines;
        let rest = std::mem::replace(self.reader.get_mut(), Box::new(io::empty()));
        *self.reader.get_mut() = Box::new(io::Cursor::new(bytes.clone()).chain(rest));
        if is_ended || self.head_is_all {
            bytes.push(b'\n');
        }
        Ok(bytes)
    }

    /// Consumes buffered bytes.
    pub(crate) fn advance(&mut self, count: usize) {
        let bytes = &self.reader.buffer()[..count];
        self.lines += self.ends_in(bytes);
        self.position += count as u64;
        self.reader.consume(count);
    }

    /// The number of line ends in some bytes.
    pub(crate) fn ends_in(&self, bytes: &[u8]) -> u64 {
        memchr_iter(if self.cr_ends { b'\r' } else { b'\n' }, bytes).count() as u64
    }

    /// Consumes a byte order mark, which is at the beginning of each part of a file that was put
    /// together from several.
    pub(crate) fn skip_mark(&mut self) -> CliResult<()> {
        if self.fill()?.starts_with(b"\xef\xbb\xbf") {
            self.advance(3);
        }
        Ok(())
    }

    /// Consumes the LF after a CR, unless that would mean to wait for more input.
    pub(crate) fn skip_lf(&mut self) -> CliResult<()> {
        let may_look = !self.may_pause || self.has_more_here();
        if may_look && self.fill()?.first() == Some(&b'\n') {
            self.advance(1);
        }
        Ok(())
    }

    /// Consumes a line end that is already buffered.
    pub(crate) fn skip_line_end(&mut self) {
        match self.reader.buffer() {
            [b'\r', b'\n', ..] => self.advance(2),
            [b'\n', ..] => self.advance(1),
            _ => {}
        }
    }

    /// The next line; `None` at the end.
    pub(crate) fn line(&mut self, max_bytes: u64) -> CliResult<Option<InputLine>> {
        if self.cr_ends {
            return self.segment(max_bytes);
        }
        let line = self.until(&|bytes| memchr(b'\n', bytes), max_bytes + 1)?;
        let Some(mut line) = line else { return Ok(None) };
        if line.is_ended && line.bytes.last() == Some(&b'\r') {
            line.bytes.pop();
        }
        if line.bytes.len() as u64 > max_bytes {
            return Err(too_long(&place(&self.name, self.lines.saturating_sub(1)), max_bytes));
        }
        Ok(Some(line))
    }

    /// The text before the next CR, LF or CR LF; `None` at the end.
    pub(crate) fn segment(&mut self, max_bytes: u64) -> CliResult<Option<InputLine>> {
        let line = self.until(&|bytes| memchr2(b'\n', b'\r', bytes), max_bytes)?;
        if line.as_ref().is_some_and(|line| line.is_ended) && self.last_was_cr {
            self.skip_lf()?;
        }
        Ok(line)
    }

    /// The text before the next separator; `None` at the end.
    pub(crate) fn until_separator(
        &mut self,
        separator: &[u8],
        max_bytes: u64,
    ) -> CliResult<Option<InputLine>> {
        let Some((last, first)) = separator.split_last() else { return self.line(max_bytes) };
        let (start, mut bytes) = (self.lines, Vec::new());
        while let Some(part) = self.until(&|bytes| memchr(*last, bytes), max_bytes)? {
            bytes.extend_from_slice(&part.bytes);
            if part.is_ended && bytes.ends_with(first) {
                bytes.truncate(bytes.len() - first.len());
                return Ok(Some(InputLine { bytes, is_ended: true }));
            }
            if part.is_ended {
                bytes.push(*last);
            }
            if bytes.len() as u64 > max_bytes {
                return Err(too_long(&place(&self.name, start), max_bytes));
            }
        }
        Ok((!bytes.is_empty()).then_some(InputLine { bytes, is_ended: false }))
    }

    /// Consumes bytes up to and including an end, which is not returned.
    fn until(
        &mut self,
        ending: &dyn Fn(&[u8]) -> Option<usize>,
        max_bytes: u64,
    ) -> CliResult<Option<InputLine>> {
        let (start, mut bytes) = (self.lines, Vec::new());
        loop {
            let here = self.fill()?;
            let end = ending(here);
            let count = end.unwrap_or(here.len());
            bytes.extend_from_slice(&here[..count]);
            let is_cr = end.is_some_and(|end| here[end] == b'\r');
            if bytes.len() as u64 > max_bytes {
                return Err(too_long(&place(&self.name, start), max_bytes));
            }
            self.advance(count + usize::from(end.is_some()));
            self.last_was_cr = is_cr;
            if end.is_some() {
                return Ok(Some(InputLine { bytes, is_ended: true }));
            }
            if count == 0 {
                return Ok((!bytes.is_empty()).then_some(InputLine { bytes, is_ended: false }));
            }
        }
    }
}

/// For binary formats.
impl Read for PreparedInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        self.position += count as u64;
        Ok(count)
    }
}

fn place(name: &str, lines_before: u64) -> String {
    format!("{name}, line {}", lines_before + 1)
}

fn too_long(place: &str, max_bytes: u64) -> Failure {
    Failure::usage(format!("{place} is longer than the event size limit, {max_bytes} bytes"))
        .hint("remove it from the file, or split it")
}

/// Converts a read error: either the file is invalid or the disk failed.
fn unreadable(place: String, error: &io::Error) -> Failure {
    use io::ErrorKind::{InvalidData, InvalidInput, Other, UnexpectedEof};
    if let Some(error) = error.get_ref().and_then(|e| e.downcast_ref::<TextError>()) {
        return Failure::usage(format!("{place} {error}")).hint(encoding::hint(*error));
    }
    let message = format!("{place}: {error}");
    // zstd reports invalid data as `Other`, which errors of the operating system never are.
    if !matches!(error.kind(), InvalidData | InvalidInput | Other | UnexpectedEof) {
        return Failure::failed(message);
    }
    Failure::new(exit::USAGE, message).hint("the file is damaged or truncated")
}

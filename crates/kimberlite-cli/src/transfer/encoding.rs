//! The option `--encoding`, and the reader that applies it.

use std::fmt;
use std::io::{self, Read};

use kimberlite_wire::text::{TextDecoder, TextEncoding, TextError};

/// Number of bytes decoded at a time.
const STEP_BYTES: usize = 64 << 10;

/// The encoding given by `--encoding`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Text(TextEncoding),
    /// The bytes are used as they are.
    Bytes,
}

impl Encoding {
    pub(crate) fn parse(label: &str) -> Result<Encoding, String> {
        if label.eq_ignore_ascii_case("bytes") {
            return Ok(Encoding::Bytes);
        }
        TextEncoding::parse(label).map(Encoding::Text).ok_or_else(|| {
            format!(
                "unknown encoding {label:?}; use a WHATWG name such as utf-16le or windows-1252, \
                 utf-8 and a single-byte encoding as in utf-8,windows-1252, or bytes; `iconv` \
                 converts other encodings"
            )
        })
    }
}

impl fmt::Display for Encoding {
    /// Writes the name as `--encoding` takes it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Encoding::Text(encoding) => f.write_str(&encoding.to_string().to_lowercase()),
            Encoding::Bytes => f.write_str("bytes"),
        }
    }
}

/// Returns what to do about a line that is not text.
pub(super) fn hint(error: TextError) -> &'static str {
    match error {
        TextError::Invalid(_) => {
            "name the file's encoding with --encoding, such as windows-1252, and check the result \
             with --dry-run\n  `iconv` converts others, such as cp850; --encoding bytes keeps \
             lines as they are"
        }
        TextError::HasUtf8(_) => {
            "omit --encoding if the whole file is UTF-8; --encoding utf-8,NAME reads a file whose \
             lines each have one of the two\n  otherwise correct the line, or convert the file \
             with `iconv`"
        }
        TextError::Nul => {
            "--encoding utf-16le or utf-16be reads UTF-16, `iconv` converts UTF-32, and --encoding \
             bytes keeps NULs"
        }
    }
}

/// Reads text as UTF-8. An error follows all valid text before it, and contains a [`TextError`].
pub(super) struct DecodingReader<R> {
    inner: R,
    decoder: TextDecoder,
    piece: Vec<u8>,
    /// Text that was decoded, and how much of it was returned.
    text: String,
    text_at: usize,
    /// How the input has ended.
    end: Option<Result<(), TextError>>,
}

impl<R: Read> DecodingReader<R> {
    pub(super) fn new(inner: R, decoder: TextDecoder) -> DecodingReader<R> {
        let piece = vec![0; STEP_BYTES];
        DecodingReader { inner, decoder, piece, text: String::new(), text_at: 0, end: None }
    }
}

impl<R: Read> Read for DecodingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text_at == self.text.len() {
            if let Some(end) = self.end {
                return end.map(|()| 0).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e));
            }
            let count = self.inner.read(&mut self.piece)?;
            self.text.clear();
            self.text_at = 0;
            let result = self.decoder.push(&self.piece[..count], count == 0, &mut self.text);
            if count == 0 || result.is_err() {
                self.end = Some(result);
            }
        }
        let count = (&self.text.as_bytes()[self.text_at..]).read(buffer)?;
        self.text_at += count;
        Ok(count)
    }
}

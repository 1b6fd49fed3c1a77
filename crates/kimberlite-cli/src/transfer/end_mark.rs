//! Leaves out the end mark of DOS: a last byte 0x1A, which laboratory devices and old programs
//! still write behind their text.

use std::io::{self, BufRead, BufReader, Read};

const MARK: u8 = 0x1a;

/// The bytes of a text without its end mark.
pub(super) struct WithoutEndMark<R> {
    inner: BufReader<R>,
    /// A mark was read that is text if more follows.
    has_mark: bool,
}

impl<R: Read> WithoutEndMark<R> {
    pub(super) fn new(inner: R) -> WithoutEndMark<R> {
        WithoutEndMark { inner: BufReader::with_capacity(64 << 10, inner), has_mark: false }
    }
}

impl<R: Read> Read for WithoutEndMark<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        if !self.has_mark && self.inner.fill_buf()? == [MARK] {
            self.inner.consume(1);
            self.has_mark = true;
        }
        let here = self.inner.fill_buf()?;
        if here.is_empty() {
            return Ok(0);
        }
        if self.has_mark {
            self.has_mark = false;
            buffer[0] = MARK;
            return Ok(1);
        }
        // A mark at the end of what is here waits until it is alone.
        let is_last = here.len() > 1 && here.last() == Some(&MARK);
        let count = buffer.len().min(here.len() - usize::from(is_last));
        buffer[..count].copy_from_slice(&here[..count]);
        self.inner.consume(count);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the last byte of all is a mark, however the bytes arrive and however few are wanted.
    #[test]
    fn the_last_mark_is_left_out() {
        for (text, wanted) in [
            ("a\r\n\x1a", "a\r\n"),
            ("a\x1ab\x1a", "a\x1ab"),
            ("\x1a\x1a", "\x1a"),
            ("\x1a", ""),
            ("ab", "ab"),
            ("", ""),
        ] {
            for split in 0..=text.len() {
                for size in 1..5 {
                    let parts = text.as_bytes()[..split].chain(&text.as_bytes()[split..]);
                    let mut reader = WithoutEndMark::new(parts);
                    let (mut found, mut buffer) = (Vec::new(), [0; 4]);
                    while let Ok(count @ 1..) = reader.read(&mut buffer[..size]) {
                        found.extend_from_slice(&buffer[..count]);
                    }
                    assert_eq!(found, wanted.as_bytes(), "{text:?}, {split}, by {size}");
                }
            }
        }
    }
}

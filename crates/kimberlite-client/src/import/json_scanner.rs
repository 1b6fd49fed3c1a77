//! Finds the end of a JSON value that arrives in pieces, without validating it.

use memchr::memchr3;

/// The state within one value.
#[derive(Debug, Default)]
pub struct JsonScanner {
    /// The value's first byte, once it has arrived.
    first: Option<u8>,
    depth: u64,
    is_in_string: bool,
    is_escaped: bool,
}

impl JsonScanner {
    /// Returns the index after the value's last byte, if that is in this piece. The first piece
    /// starts with the value.
    pub fn end_in(&mut self, piece: &[u8]) -> Option<usize> {
        let (open, close) = match *self.first.get_or_insert(*piece.first()?) {
            b'{' | b'"' => (b'{', b'}'),
            b'[' => (b'[', b']'),
            _ => return piece.iter().position(|byte| b" \t\r\n,]}".contains(byte)),
        };
        let mut at = 0;
        while at < piece.len() {
            if std::mem::take(&mut self.is_escaped) {
                at += 1;
                continue;
            }
            if self.is_in_string {
                at += memchr3(b'"', b'\\', b'\n', &piece[at..])? + 1;
                match piece[at - 1] {
                    b'"' => self.is_in_string = false,
                    b'\\' => self.is_escaped = true,
                    // No string has a line end, so the error is in this line.
                    _ => return Some(at - 1),
                }
            } else {
                at += memchr3(b'"', open, close, &piece[at..])? + 1;
                match piece[at - 1] {
                    b'"' => self.is_in_string = true,
                    byte if byte == open => self.depth += 1,
                    _ => self.depth = self.depth.saturating_sub(1),
                }
            }
            if self.depth == 0 && !self.is_in_string {
                return Some(at);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Brackets and quotes in strings do not end a value, wherever its pieces are divided.
    #[test]
    fn finds_the_end_in_any_piece() {
        for value in [r#"{"a":"}\"}\\","b":[{"c":"{"}]}"#, r#"[["]"],{}]"#, r#""a\"{""#, "-1.5"] {
            let text = format!("{value},{{}}").into_bytes();
            for split in 0..value.len() {
                let mut scanner = JsonScanner::default();
                assert_eq!(scanner.end_in(&text[..split]), None, "{value}, {split}");
                assert_eq!(scanner.end_in(&text[split..]), Some(value.len() - split), "{value}");
            }
        }
    }
}

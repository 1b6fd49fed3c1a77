//! Shortens texts for places with little room: a log line, a WebSocket's close frame.

/// The beginning of a string, cut between characters to at most this many bytes.
pub(crate) fn truncated(text: &str, bytes: usize) -> &str {
    let mut end = text.len().min(bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Long names are cut between characters.
    #[test]
    fn names_are_truncated() {
        assert_eq!(truncated("a short one", 128), "a short one");
        assert_eq!(truncated(&"x".repeat(500), 128), "x".repeat(128));
        assert_eq!(truncated(&"€".repeat(500), 128), "€".repeat(42));
    }
}

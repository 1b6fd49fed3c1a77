//! What the reader of every format returns.

use kimberlite::NewEvent;

/// An event in a file, with its position.
#[derive(Debug)]
pub(crate) struct FileEvent {
    pub(crate) event: NewEvent,
    /// The position of its first byte.
    pub(crate) start: u64,
    /// The end of its text, without the line end.
    pub(crate) text_end: u64,
    /// The start of the next event.
    pub(crate) end: u64,
    /// The number of lines before it.
    pub(crate) line: u64,
}

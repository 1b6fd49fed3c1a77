//! A page as the rules of aggregates see it, whether this crate or an SDK has read it.

use kimberlite_wire::{Attributes, Error};

use crate::read::page::Page;
use crate::types::StreamRef;

/// The parts of a page that the rules use. An index must be less than the count.
pub(super) trait PageView: Sized {
    fn empty() -> Result<Self, Error>;
    fn count(&self) -> usize;
    fn position(&self) -> u64;
    fn resume_offset(&self) -> u64;
    fn stream_end_offset(&self) -> u64;
    /// Whether the events are certainly as stored, because no code of the application saw them.
    fn is_verbatim(&self) -> bool;
    /// Returns an event's offset and commit time.
    fn place(&self, index: usize) -> (u64, u64);
    fn attributes(&self, index: usize) -> Attributes<'_>;
    /// Returns at least the data that a subject check covers, if the event has metadata.
    fn data(&self, index: usize) -> &[u8];
    /// Returns an event's position and the name of its stream, if the page has them. This accepts
    /// any index.
    fn source(&self, index: usize) -> Option<(u64, &str)>;
    /// Returns the name and the id of an event's stream, if the page has them.
    fn streams(&self, index: usize) -> Option<[StreamRef; 2]>;
}

impl PageView for Page {
    fn empty() -> Result<Page, Error> {
        Page::of_batch(None)
    }

    fn count(&self) -> usize {
        Page::count(self)
    }

    fn position(&self) -> u64 {
        Page::position(self)
    }

    fn resume_offset(&self) -> u64 {
        Page::resume_offset(self)
    }

    fn stream_end_offset(&self) -> u64 {
        Page::stream_end_offset(self)
    }

    fn is_verbatim(&self) -> bool {
        true
    }

    fn place(&self, index: usize) -> (u64, u64) {
        let offset = self.origin_columns().offsets().get(index).copied();
        (offset.unwrap_or(self.first_offset() + index as u64), self.timestamps()[index])
    }

    fn attributes(&self, index: usize) -> Attributes<'_> {
        Page::attributes(self, index).unwrap_or_default()
    }

    fn data(&self, index: usize) -> &[u8] {
        self.event(index).unwrap_or_default()
    }

    fn source(&self, index: usize) -> Option<(u64, &str)> {
        Page::source(self, index).map(|source| (source.position, source.stream))
    }

    fn streams(&self, index: usize) -> Option<[StreamRef; 2]> {
        let source = Page::source(self, index)?;
        Some([StreamRef::Name(source.stream.into()), StreamRef::Id(source.stream_id)])
    }
}

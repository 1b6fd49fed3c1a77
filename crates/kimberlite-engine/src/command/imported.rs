//! Finds a subject's gaps in an imported stream.
//!
//! An export has no marks, and the placeholder of an erased event has no subject. Only the numbers
//! in the metadata can show whose event it was.

use std::ops::{ControlFlow, Range};

use kimberlite_wire::system_event_type::PLACEHOLDER;
use kimberlite_wire::{Attribute, Error};

use super::metadata::CommandMembers;
use super::scan::{History, Order};

/// The newest event with metadata among those that a load has read. Parsing only this one keeps
/// ordinary loads cheap.
#[derive(Default)]
pub(super) struct NewestMetadata {
    bytes: Vec<u8>,
    /// How many of the events precede it.
    earlier_events: u64,
}

impl NewestMetadata {
    pub(super) fn note(&mut self, metadata: &[u8], earlier_events: u64) {
        if !metadata.is_empty() {
            self.bytes.clear();
            self.bytes.extend_from_slice(metadata);
            self.earlier_events = earlier_events;
        }
    }

    /// Whether its number is higher than if the events had been numbered from `first_number`.
    pub(super) fn has_jumped(&self, first_number: u64) -> bool {
        let expected = first_number.saturating_add(self.earlier_events);
        !self.bytes.is_empty()
            && CommandMembers::of(&self.bytes).subjectsequence.is_some_and(|it| it > expected)
    }
}

impl History<'_> {
    /// Whether the numbers of the events at these offsets jump across a placeholder. The first
    /// should have `first_number`. Their checks are ignored, because they depend on the stream's
    /// name, which an import can change.
    pub(super) fn skips_placeholder(
        &self,
        offsets: Range<u64>,
        first_number: u64,
    ) -> Result<bool, Error> {
        if !self.has_placeholder(offsets.clone())? {
            return Ok(false);
        }
        let mut expected = first_number;
        let mut previous = offsets.start;
        let skipped = self.scan(offsets, Order::OldestFirst, |found| {
            for (index, metadata) in found.values(Attribute::Metadata) {
                let offset = found.offset(index);
                let number = CommandMembers::of(metadata).subjectsequence.unwrap_or(expected);
                if number > expected && self.has_placeholder(previous..offset)? {
                    return Ok(ControlFlow::Break(()));
                }
                expected = number.saturating_add(1);
                previous = offset;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(skipped.is_some())
    }

    fn has_placeholder(&self, offsets: Range<u64>) -> Result<bool, Error> {
        let no_subject = String::new();
        let whole_stream = History { subject: &no_subject, ..*self };
        let types = [PLACEHOLDER.to_string()];
        let order = Order::NewestFirst { types: &types };
        let found = whole_stream.scan(offsets, order, |_| Ok(ControlFlow::Break(())))?;
        Ok(found.is_some())
    }
}

//! What a search by attributes asks for, and what it finds.

use std::ops::Range;

use kimberlite_wire::Attribute;

use crate::format::attribute_key::{hash_value, key_in};
use crate::format::block_location::BlockLocation;

/// The most blocks that one step of a search returns.
const MAX_BLOCKS: usize = 1024;

/// Asks for events with any of some types and any of some subjects. It keeps hashes, so a search
/// finds candidates, whose values the reader still compares.
#[derive(Clone, Debug, Default)]
pub struct AttributeFilter {
    /// Sorted; empty if every event passes.
    types: Vec<u32>,
    subjects: Vec<u32>,
}

impl AttributeFilter {
    /// An empty list allows every event, also one without that attribute.
    pub fn new(types: &[impl AsRef<[u8]>], subjects: &[impl AsRef<[u8]>]) -> AttributeFilter {
        let types = hashes(Attribute::Type, types);
        AttributeFilter { types, subjects: hashes(Attribute::Subject, subjects) }
    }

    /// Whether both lists are empty.
    pub fn allows_all(&self) -> bool {
        self.types.is_empty() && self.subjects.is_empty()
    }

    /// Whether the list of types may contain this one.
    pub fn has_type(&self, event_type: &[u8]) -> bool {
        self.types.binary_search(&hash_value(Attribute::Type, event_type)).is_ok()
    }

    /// The hash under which a subject is indexed. Values that SQL can consider equal, under any
    /// collation or affinity, have the same hash.
    pub fn hash_subject(subject: &[u8]) -> u32 {
        hash_value(Attribute::Subject, subject)
    }

    /// The hashes of the more selective attribute. Every matching event has one of them.
    pub(super) fn selective_hashes(&self) -> &[u32] {
        if self.subjects.is_empty() { &self.types } else { &self.subjects }
    }

    /// Those of `numbers` that are listed for a wanted subject and for a wanted type, in order.
    /// `listed` adds the numbers that a key has within a range.
    pub(super) fn select<E>(
        &self,
        stream_id: u64,
        mut numbers: Range<u32>,
        mut listed: impl FnMut(u32, Range<u32>, &mut Vec<u32>) -> Result<(), E>,
    ) -> Result<Vec<u32>, E> {
        let mut selected: Option<Vec<u32>> = None;
        // Subjects come first: they are rarer, and leave less to look up among the types.
        for hashes in [&self.subjects, &self.types].into_iter().filter(|list| !list.is_empty()) {
            let mut found = Vec::new();
            for hash in hashes {
                listed(key_in(stream_id, *hash), numbers.clone(), &mut found)?;
            }
            found.sort_unstable();
            found.dedup();
            if let Some(selected) = &selected {
                found.retain(|number| selected.binary_search(number).is_ok());
            }
            let (Some(first), Some(last)) = (found.first(), found.last()) else { return Ok(found) };
            numbers = *first..last + 1;
            selected = Some(found);
        }
        Ok(selected.unwrap_or_else(|| numbers.collect()))
    }
}

fn hashes(attribute: Attribute, values: &[impl AsRef<[u8]>]) -> Vec<u32> {
    let mut hashes: Vec<u32> = values.iter().map(|v| hash_value(attribute, v.as_ref())).collect();
    hashes.sort_unstable();
    hashes.dedup();
    hashes
}

/// What one step of a search has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidates {
    /// At most 1,024 blocks that may hold a wanted event, in the order of the search. The first and
    /// the last may reach beyond the offsets that were asked for.
    pub blocks: Vec<BlockLocation>,
    /// The offsets that remain to be searched: always fewer than before, and empty at the end.
    pub rest: Range<u64>,
}

impl Candidates {
    /// The result of a step that began at one end of `offsets` and has looked as far as the other
    /// end of `searched`. `blocks` are in the order of the search; those outside `offsets` are
    /// dropped, and too many end the step earlier.
    pub fn new(
        mut blocks: Vec<BlockLocation>,
        mut searched: Range<u64>,
        offsets: &Range<u64>,
        backwards: bool,
    ) -> Candidates {
        blocks.retain(|b| b.first_offset < offsets.end && offsets.start < b.end_offset());
        if blocks.len() > MAX_BLOCKS {
            blocks.truncate(MAX_BLOCKS);
            searched = blocks[MAX_BLOCKS - 1].first_offset..blocks[MAX_BLOCKS - 1].end_offset();
        }
        let rest = match backwards {
            false => searched.end.min(offsets.end)..offsets.end,
            true => offsets.start..searched.start.max(offsets.start),
        };
        Candidates { blocks, rest }
    }
}

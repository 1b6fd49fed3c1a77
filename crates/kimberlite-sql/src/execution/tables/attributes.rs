//! The attributes of a block's events, decoded one column at a time when a statement asks for it.

use std::ops::Range;

use kimberlite_wire::Attribute;
use kimberlite_wire::attributes::AttributeSection;

use super::wanted::SubjectMatcher;

/// Where the value of each event of a block is in the reader's buffer.
#[derive(Default)]
pub(super) struct DecodedColumn {
    /// The first id of the block that was decoded last.
    pub(super) block: Option<u64>,
    /// Empty if no event of the block has the attribute.
    values: Vec<Range<u32>>,
}

impl DecodedColumn {
    /// Decodes the column from the attributes of the events `ids`, which are at `section` in the
    /// buffer and were parsed with their block; `None` if it is malformed.
    #[inline]
    pub(super) fn decode(
        &mut self,
        attribute: Attribute,
        buffer: &[u8],
        section: Range<usize>,
        ids: Range<u64>,
    ) -> Option<()> {
        self.block = None;
        self.values.clear();
        let count = u32::try_from(ids.end - ids.start).ok()?;
        u32::try_from(section.end).ok()?;
        let parsed = AttributeSection::parsed(buffer.get(section)?, count);
        if let Some(mut values) = parsed.column(attribute) {
            self.values.reserve_exact(count as usize);
            for _ in 0..count {
                let value = values.next()?;
                let start = value.as_ptr().addr() - buffer.as_ptr().addr();
                self.values.push(start as u32..(start + value.len()) as u32);
            }
            values.is_complete().then_some(())?;
        }
        self.block = Some(ids.start);
        Some(())
    }

    /// The value of the block's event with this index; empty if it has none.
    #[inline(always)]
    pub(super) fn value<'a>(&self, buffer: &'a [u8], index: usize) -> &'a [u8] {
        self.values.get(index).map_or(&[], |at| &buffer[at.start as usize..at.end as usize])
    }

    /// How many of these events come before the first for which the match equals `is_match`.
    pub(super) fn count_until(
        &self,
        buffer: &[u8],
        indexes: impl Iterator<Item = usize>,
        wanted: &SubjectMatcher,
        is_match: bool,
    ) -> usize {
        let mut count = 0;
        for index in indexes {
            if wanted.may_match(self.value(buffer, index)) == is_match {
                break;
            }
            count += 1;
        }
        count
    }

    /// The memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        self.values.capacity() * size_of::<Range<u32>>()
    }
}

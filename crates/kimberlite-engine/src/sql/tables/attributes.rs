//! The attributes of a block's events, decoded one column at a time when a statement asks for it.

use std::ops::Range;

use kimberlite_wire::Attribute;
use kimberlite_wire::attributes::AttributeSection;

/// Where the value of each event is among the bytes of its block's attributes.
pub(super) struct DecodedColumn {
    pub(super) attribute: Attribute,
    /// The first id of the block that was decoded last.
    pub(super) block: Option<u64>,
    /// Empty if no event of the block has the attribute.
    values: Vec<Range<u32>>,
}

impl DecodedColumn {
    pub(super) fn new(attribute: Attribute) -> DecodedColumn {
        DecodedColumn { attribute, block: None, values: Vec::new() }
    }

    /// Decodes the column from the attributes of the events `ids`; `None` if it is malformed.
    pub(super) fn decode(&mut self, section: &[u8], ids: Range<u64>) -> Option<()> {
        self.block = None;
        self.values.clear();
        let count = u32::try_from(ids.end - ids.start).ok()?;
        let parsed = AttributeSection::parse(section, count).ok()?;
        if let Some(mut values) = parsed.column(self.attribute) {
            self.values.reserve_exact(count as usize);
            for value in values.by_ref() {
                let start = value.as_ptr().addr().checked_sub(section.as_ptr().addr())?;
                let end = u32::try_from(start + value.len()).ok()?;
                self.values.push(u32::try_from(start).ok()?..end);
            }
            values.is_complete().then_some(())?;
        }
        self.block = Some(ids.start);
        Some(())
    }

    /// The value of the block's event with this index; empty if it has none.
    pub(super) fn value<'a>(&self, section: &'a [u8], index: usize) -> Option<&'a [u8]> {
        match self.values.get(index) {
            Some(value) => section.get(value.start as usize..value.end as usize),
            None => self.values.is_empty().then_some(&[]),
        }
    }

    /// The memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        self.values.capacity() * size_of::<Range<u32>>()
    }
}

//! The copies of small events that runs carry, so that loading an aggregate takes one read for each
//! run instead of one for each event.
//!
//! | key of the posting | its copy |
//! | --- | --- |
//! | a stream with few blocks in the segment | the stored block, because clients verify its hashes |
//! | a subject | for each of its events in the block: the event's index and the length of an excerpt's body, as varints, and that body |
//!
//! A copy has all of its posting's events, and follows from the segment alone.

use kimberlite_wire::Attribute;
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockView};
use kimberlite_wire::varint::{put_varint, take_varint};

/// Enough for 1 KiB of data with its attributes.
const MAX_BODY_BYTES: usize = 1280;
/// The longest block that is copied whole.
pub(crate) const MAX_BLOCK_BYTES: usize = BLOCK_HEADER_BYTES + MAX_BODY_BYTES;
/// The longest copy. More events of one subject make reading their block worthwhile.
pub(crate) const MAX_COPY_BYTES: usize = 4 << 10;
/// With more blocks in a segment, a stream is read from the log.
pub(crate) const FEW_BLOCKS: usize = 16;

/// The index of each event in a subject's copy, and the body of its excerpt. A malformed rest
/// becomes `None`.
pub fn events_in(mut copy: &[u8]) -> impl Iterator<Item = Option<(u32, &[u8])>> {
    std::iter::from_fn(move || {
        let mut rest = Some(std::mem::take(&mut copy)).filter(|rest| !rest.is_empty())?;
        let mut next = || {
            let index = take_varint(&mut rest)?.try_into().ok()?;
            let len = usize::try_from(take_varint(&mut rest)?).ok()?;
            Some((index, rest.split_off(..len)?))
        };
        let event = next();
        copy = if event.is_some() { rest } else { &[] };
        Some(event)
    })
}

/// Copies events of one block.
pub(crate) struct EventCopier<'a> {
    block: &'a BlockView<'a>,
    /// The value of each event, column after column.
    values: Vec<(Attribute, &'a [u8])>,
    origin_field: Vec<u8>,
}

impl<'a> EventCopier<'a> {
    /// `None` if excerpts would not say who wrote the events, or the attributes are malformed.
    pub(crate) fn new(block: &'a BlockView<'a>) -> Option<EventCopier<'a>> {
        let attributes = block.attributes();
        let mut values = Vec::with_capacity(Attribute::ALL.len());
        for (attribute, mut column) in attributes.columns() {
            values.extend(column.by_ref().map(|value| (attribute, value)));
            column.is_complete().then_some(())?;
        }
        Some(EventCopier { block, values, origin_field: attributes.origin()?.field() })
    }

    /// Appends the copy of the events at these indexes, unless it would be too long.
    pub(crate) fn copy(&self, indexes: impl Iterator<Item = usize>, out: &mut Vec<u8>) {
        let start = out.len();
        for index in indexes {
            if self.write_event(index, out).is_none() || out.len() - start > MAX_COPY_BYTES {
                return out.truncate(start);
            }
        }
    }

    /// Appends an event's part of a copy. `None` if its body would be too long.
    fn write_event(&self, index: usize, out: &mut Vec<u8>) -> Option<()> {
        let data = self.block.event(index)?;
        let columns = self.values[index..].iter().step_by(self.block.header.count as usize);
        let column_bytes: usize = columns.clone().map(|(_, value)| column_len(value)).sum();
        let body_len = size_of::<u32>() + data.len() + column_bytes + self.origin_field.len();
        if body_len > MAX_BODY_BYTES {
            return None;
        }
        put_varint(index as u64, out);
        put_varint(body_len as u64, out);
        let body_start = out.len();
        out.extend((data.len() as u32).to_le_bytes());
        out.extend_from_slice(data);
        for (attribute, value) in columns {
            put_column(*attribute, value, out);
        }
        out.extend_from_slice(&self.origin_field);
        debug_assert_eq!(out.len() - body_start, body_len);
        Some(())
    }
}

/// The number of bytes that [`put_column`] appends.
fn column_len(value: &[u8]) -> usize {
    let code_bytes = if 2 * value.len() < 0x80 { 1 } else { 2 };
    if value.is_empty() { 0 } else { 1 + size_of::<u32>() + code_bytes + value.len() }
}

/// Appends a column of one value, whose code takes at most two bytes.
pub(crate) fn put_column(attribute: Attribute, value: &[u8], out: &mut Vec<u8>) {
    let code: &[u8] = match 2 * value.len() {
        0 => return,
        code @ ..0x80 => &[code as u8],
        code => &[code as u8 | 0x80, (code >> 7) as u8],
    };
    out.push(attribute.number());
    out.extend_from_slice(&((code.len() + value.len()) as u32).to_le_bytes());
    out.extend_from_slice(code);
    out.extend_from_slice(value);
}

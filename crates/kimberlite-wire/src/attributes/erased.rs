//! The field that marks a block's erased events: `original body length u32 | one bit per event`.

use std::ops::Range;

/// The attribute field that marks erased events.
pub const ERASED_FIELD: u8 = 125;
/// The attribute field with a block's salt.
pub const SALT_FIELD: u8 = 126;
/// The event type under which readers receive an erased event.
pub const ERASED_TYPE: &str = crate::generated_contract::system_event_type::ERASED;

/// The erased events of a block; at least one.
#[derive(Clone, Copy, Debug)]
pub struct ErasedEvents<'a> {
    first_offset: u64,
    original_len: u32,
    /// The least significant bit of the first byte belongs to the first event.
    bits: &'a [u8],
}

impl<'a> ErasedEvents<'a> {
    pub(crate) fn parse(field: &'a [u8], first_offset: u64, count: u32) -> Option<Self> {
        let (original_len, bits) = field.split_first_chunk()?;
        let is_valid = bits.len() == count.div_ceil(8) as usize
            && (count.is_multiple_of(8) || bits.last()? >> (count % 8) == 0)
            && bits.iter().any(|byte| *byte != 0);
        let original_len = u32::from_le_bytes(*original_len);
        is_valid.then_some(ErasedEvents { first_offset, original_len, bits })
    }

    /// The length of the block's body before any erasure.
    pub const fn original_len(&self) -> u32 {
        self.original_len
    }

    /// How many events are erased.
    pub fn count(&self) -> u32 {
        self.bits.iter().map(|byte| byte.count_ones()).sum()
    }

    /// Their offsets, in ascending order.
    pub fn offsets(&self) -> impl Iterator<Item = u64> + use<'a> {
        let ErasedEvents { first_offset, bits, .. } = *self;
        let indexes = (0..bits.len() * 8).filter(move |at| bits[at / 8] >> (at % 8) & 1 == 1);
        indexes.map(move |index| first_offset + index as u64)
    }

    /// Their offsets as ascending ranges that do not touch.
    pub fn ranges(&self) -> Vec<Range<u64>> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for offset in self.offsets() {
            match ranges.last_mut() {
                Some(last) if last.end == offset => last.end += 1,
                _ => ranges.push(offset..offset + 1),
            }
        }
        ranges
    }
}

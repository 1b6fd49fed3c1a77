//! The locations of blocks, and how lists of locations and of timestamps are stored: as differences
//! from one to the next. A location takes about eleven bytes.

use kimberlite_wire::block::{BlockHeader, block_len};
use kimberlite_wire::varint::{put_varint, take_varint};

use super::footer::BlockKey;

/// The location of a block, with what a search needs; 40 bytes in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BlockLocation {
    /// The offset of its first event.
    pub first_offset: u64,
    /// When it was committed, in nanoseconds.
    pub timestamp_ns: u64,
    /// The index of its entry: the position at which it becomes visible.
    pub index: u64,
    /// The segment that holds it.
    pub segment: u32,
    /// The byte of the segment's file at which it begins.
    pub start: u32,
    /// The length of its body, in bytes.
    pub body_len: u32,
    /// How many events it has.
    pub count: u32,
}

const _: () = assert!(size_of::<BlockLocation>() == 40);

impl BlockLocation {
    /// The length of the block, in bytes.
    #[allow(clippy::len_without_is_empty, reason = "a block is never empty: it has a header")]
    pub fn len(&self) -> usize {
        block_len(self.body_len as usize)
    }

    /// Whether a header is that of the stream's block at this location.
    #[inline]
    pub fn describes(&self, stream_id: u64, header: &BlockHeader) -> bool {
        (header.stream_id, header.first_offset, header.count)
            == (stream_id, self.first_offset, self.count)
            && (header.body_len, header.timestamp_ns) == (self.body_len, self.timestamp_ns)
    }

    pub(crate) fn key(&self) -> BlockKey {
        let BlockLocation { first_offset, timestamp_ns, index, .. } = *self;
        BlockKey { first_offset, timestamp_ns, index }
    }

    /// The offset that follows its last event.
    pub fn end_offset(&self) -> u64 {
        self.first_offset.saturating_add(u64::from(self.count))
    }

    /// The total length of its events, in bytes.
    pub fn data_bytes(&self) -> u64 {
        u64::from(self.body_len).saturating_sub(4 * u64::from(self.count))
    }
}

/// The values from which the next location's differences count.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LocationCoder {
    pub next_offset: u64,
    timestamp_ns: u64,
    index: u64,
    pub start: u64,
}

impl LocationCoder {
    #[inline]
    pub(crate) fn after(location: &BlockLocation) -> LocationCoder {
        let BlockLocation { timestamp_ns, index, .. } = *location;
        let start = u64::from(location.start) + location.len() as u64;
        LocationCoder { next_offset: location.end_offset(), timestamp_ns, index, start }
    }

    pub(crate) fn put(&mut self, location: &BlockLocation, out: &mut Vec<u8>) {
        put_varint(location.first_offset.wrapping_sub(self.next_offset), out);
        put_varint(location.timestamp_ns.wrapping_sub(self.timestamp_ns), out);
        put_varint(location.index.wrapping_sub(self.index), out);
        put_varint(u64::from(location.start).wrapping_sub(self.start), out);
        put_varint(u64::from(location.count), out);
        put_varint(u64::from(location.body_len), out);
        *self = LocationCoder::after(location);
    }

    #[inline]
    pub(crate) fn take(&mut self, segment: u32, from: &mut &[u8]) -> Option<BlockLocation> {
        let location = BlockLocation {
            first_offset: self.next_offset.wrapping_add(take_varint(from)?),
            timestamp_ns: self.timestamp_ns.wrapping_add(take_varint(from)?),
            index: self.index.wrapping_add(take_varint(from)?),
            segment,
            start: u32::try_from(self.start.wrapping_add(take_varint(from)?)).ok()?,
            count: u32::try_from(take_varint(from)?).ok()?,
            body_len: u32::try_from(take_varint(from)?).ok()?,
        };
        *self = LocationCoder::after(&location);
        Some(location)
    }
}

/// Appends the locations of the blocks that a stream has in a segment, in order.
pub fn encode_block_locations(
    locations: impl IntoIterator<Item = BlockLocation>,
    out: &mut Vec<u8>,
) {
    let mut coder = LocationCoder::default();
    locations.into_iter().for_each(|location| coder.put(&location, out));
}

/// Decodes a list of locations; `None` if the bytes are not a valid list.
pub fn decode_block_locations(segment: u32, mut bytes: &[u8]) -> Option<Vec<BlockLocation>> {
    // A location takes at least six bytes.
    let mut locations = Vec::with_capacity(bytes.len() / 6);
    let mut coder = LocationCoder::default();
    while !bytes.is_empty() {
        locations.push(coder.take(segment, &mut bytes)?);
    }
    Some(locations)
}

/// Appends the timestamps of entries, in order.
pub fn encode_timestamps(timestamps: impl IntoIterator<Item = u64>, out: &mut Vec<u8>) {
    let mut last = 0u64;
    for timestamp in timestamps {
        put_varint(timestamp.wrapping_sub(last), out);
        last = timestamp;
    }
}

/// Decodes a list of timestamps; `None` if the bytes are not a valid list.
pub fn decode_timestamps(mut bytes: &[u8]) -> Option<Vec<u64>> {
    let mut timestamps = Vec::with_capacity(bytes.len() / 2);
    let mut last = 0u64;
    while !bytes.is_empty() {
        last = last.wrapping_add(take_varint(&mut bytes)?);
        timestamps.push(last);
    }
    Some(timestamps)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Locations and timestamps of any size survive a round trip. A truncated list is shorter or
    /// invalid, and never causes a panic.
    #[test]
    fn lists_survive_a_round_trip() {
        let numbers = [0, 1, 127, 128, 1 << 20, u64::from(u32::MAX), 1 << 63, u64::MAX];
        let locations: Vec<BlockLocation> = (0..100u64)
            .map(|n| BlockLocation {
                first_offset: numbers[n as usize % 8],
                timestamp_ns: numbers[n as usize * 3 % 8],
                index: numbers[n as usize * 5 % 8],
                segment: 7,
                start: numbers[n as usize * 7 % 6] as u32,
                body_len: numbers[n as usize % 5] as u32,
                count: numbers[n as usize % 6] as u32,
            })
            .collect();
        let mut bytes = Vec::new();
        encode_block_locations(locations.iter().copied(), &mut bytes);
        assert_eq!(decode_block_locations(7, &bytes).as_ref(), Some(&locations));
        for end in 0..bytes.len() {
            let cut = decode_block_locations(7, &bytes[..end]);
            assert!(cut.is_none_or(|cut| locations.starts_with(&cut)), "truncated at {end}");
        }
        let mut bytes = Vec::new();
        encode_timestamps(numbers, &mut bytes);
        assert_eq!(decode_timestamps(&bytes).as_deref(), Some(&numbers[..]));
        assert_eq!(take_varint(&mut &[0xff; 10][..]), None);
    }
}

//! Predicts the fields of frames, entries and empty blocks from the records before them in their
//! chunk. The predictions are part of the file format.
//!
//! Columns 0 to 4 belong to frames, 5 to 13 to entry headers, 14 to 21 to request rows and 22 to
//! 29 to block headers.

use kimberlite_wire::block::block_len;

use super::columns::{COLUMNS, Coder};
use crate::format::entry::{ENTRY_HEADER_BYTES, REQUEST_ROW_BYTES};

/// The size of the direct-mapped tables of producers and streams.
const SLOTS: u64 = 256;

pub(super) struct Model<C> {
    pub coder: C,
    previous: [u64; COLUMNS],
    last_index: u64,
    timestamp_ns: u64,
    /// The bytes that remain in the current frame and entry, and the entry's remaining blocks.
    frame_left: u64,
    entry_left: u64,
    blocks_left: u64,
    padding: u64,
    unacknowledged: u64,
    next_sequences: [u64; SLOTS as usize],
    next_offsets: [u64; SLOTS as usize],
    /// The count, tenant, stream and first offset of the entry's rows that no block has used.
    rows: std::collections::VecDeque<[u64; 4]>,
}

impl<C: Coder> Model<C> {
    pub(super) fn new(coder: C) -> Model<C> {
        Model {
            coder,
            previous: [0; COLUMNS],
            last_index: 0,
            timestamp_ns: 0,
            frame_left: 0,
            entry_left: 0,
            blocks_left: 0,
            padding: 0,
            unacknowledged: 0,
            next_sequences: [0; SLOTS as usize],
            next_offsets: [0; SLOTS as usize],
            rows: Default::default(),
        }
    }

    #[inline]
    fn field<const N: usize>(&mut self, column: usize, bytes: &mut [u8], predicted: u64) -> u64 {
        self.previous[column] = self.coder.code::<N>(column, bytes, predicted);
        self.previous[column]
    }

    /// A field that is predicted to repeat.
    #[inline]
    fn same<const N: usize>(&mut self, column: usize, bytes: &mut [u8]) -> u64 {
        self.field::<N>(column, bytes, self.previous[column])
    }

    pub(super) fn frame(&mut self, bytes: &mut [u8], position: u64) {
        self.same::<8>(0, &mut bytes[8..]);
        self.field::<8>(1, &mut bytes[16..], position);
        self.last_index = self.field::<8>(2, &mut bytes[24..], self.last_index);
        self.frame_left = self.same::<4>(3, &mut bytes[32..]);
        self.same::<4>(4, &mut bytes[36..]);
    }

    /// Codes a header and its rows, and returns their length. `None` if they exceed `bytes`.
    pub(super) fn entry(&mut self, bytes: &mut [u8]) -> Option<usize> {
        let (header, rest) = bytes.split_at_mut_checked(ENTRY_HEADER_BYTES)?;
        self.same::<4>(5, &mut header[8..]);
        let is_last = (1..2 * self.previous[6]).contains(&self.frame_left);
        let predicted = if is_last { self.frame_left } else { self.previous[6] };
        let len = self.field::<4>(6, &mut header[12..], predicted);
        self.same::<8>(7, &mut header[16..]);
        self.last_index = self.field::<8>(8, &mut header[24..], self.last_index.wrapping_add(1));
        self.same::<8>(9, &mut header[32..]);
        self.field::<8>(10, &mut header[40..], self.previous[10].wrapping_add(1));
        self.timestamp_ns = self.field::<8>(11, &mut header[48..], self.timestamp_ns);
        let rows_len = self.same::<4>(12, &mut header[56..]) * REQUEST_ROW_BYTES as u64;
        self.blocks_left = self.same::<4>(13, &mut header[60..]);
        self.frame_left = self.frame_left.saturating_sub(len);
        self.entry_left = len.saturating_sub(ENTRY_HEADER_BYTES as u64 + rows_len);
        self.rows.clear();
        let rows = rest.get_mut(..usize::try_from(rows_len).ok()?)?;
        rows.chunks_exact_mut(REQUEST_ROW_BYTES).for_each(|row| self.row(row));
        Some(ENTRY_HEADER_BYTES + rows.len())
    }

    fn row(&mut self, bytes: &mut [u8]) {
        // A producer or stream that is new in this chunk often resembles the previous one.
        let known_or = |known: u64, previous: u64| if known == 0 { previous } else { known };
        let producer = (self.same::<8>(14, bytes) % SLOTS) as usize;
        let predicted = known_or(self.next_sequences[producer], self.previous[15]);
        let sequence = self.field::<8>(15, &mut bytes[8..], predicted);
        // Requests without a producer all have the sequence number 0.
        self.next_sequences[producer] = sequence.wrapping_add(u64::from(sequence > 0));
        let predicted = sequence.wrapping_sub(self.unacknowledged);
        let acknowledged = self.field::<8>(16, &mut bytes[16..], predicted);
        self.unacknowledged = sequence.wrapping_sub(acknowledged);
        let tenant = self.same::<8>(17, &mut bytes[24..]);
        let stream = self.same::<8>(18, &mut bytes[32..]);
        let predicted = known_or(self.next_offsets[(stream % SLOTS) as usize], self.previous[19]);
        let offset = self.field::<8>(19, &mut bytes[40..], predicted);
        let count = self.same::<4>(20, &mut bytes[48..]);
        self.field::<4>(21, &mut bytes[52..], 0);
        self.next_offsets[(stream % SLOTS) as usize] = offset.wrapping_add(count);
        self.rows.push_back([count, tenant, stream, offset]);
    }

    /// Codes a header without its checksums and hashes, and returns the length of the body.
    pub(super) fn block(&mut self, bytes: &mut [u8]) -> usize {
        self.same::<4>(22, &mut bytes[8..]);
        let predicted = match self.blocks_left {
            1 => self.entry_left.saturating_sub(block_len(0) as u64 + self.padding),
            _ => self.previous[23],
        };
        let body_len = self.field::<4>(23, &mut bytes[12..], predicted);
        let [count, tenant, stream, offset] = [24, 25, 26, 27].map(|column| self.previous[column]);
        let following = [count, tenant, stream, offset.wrapping_add(count)];
        let [count, tenant, stream, offset] = self.rows.pop_front().unwrap_or(following);
        self.field::<4>(24, &mut bytes[20..], count);
        self.field::<8>(25, &mut bytes[24..], tenant);
        self.field::<8>(26, &mut bytes[32..], stream);
        self.field::<8>(27, &mut bytes[40..], offset);
        self.timestamp_ns = self.field::<8>(28, &mut bytes[48..], self.timestamp_ns);
        self.same::<8>(29, &mut bytes[56..]);
        self.padding = body_len.next_multiple_of(8) - body_len;
        self.entry_left = self.entry_left.saturating_sub(block_len(body_len as usize) as u64);
        self.blocks_left = self.blocks_left.saturating_sub(1);
        body_len as usize
    }
}

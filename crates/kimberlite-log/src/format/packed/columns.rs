//! Columns of numbers, each stored as its difference from a prediction.
//!
//! A column is its length in bytes and a sequence of varints: a zigzag-coded difference, or 0 and
//! the number of further correct predictions. After its end, all predictions are correct.

use kimberlite_wire::varint::{put_varint, take_varint};

pub(super) const COLUMNS: usize = 32;

/// Lets one description of a record both encode and decode it.
pub(super) trait Coder {
    /// Stores the number in `field`, or fills `field` with the stored one. Returns the number.
    fn code<const N: usize>(&mut self, column: usize, field: &mut [u8], predicted: u64) -> u64;
}

#[derive(Default)]
pub(super) struct ColumnWriter {
    /// Each column's bytes, and the correct predictions that are not written yet.
    columns: [(Vec<u8>, u64); COLUMNS],
}

impl ColumnWriter {
    pub(super) fn put(&mut self, column: usize, number: u64, predicted: u64) {
        let (bytes, run) = &mut self.columns[column];
        if number == predicted {
            *run += 1;
            return;
        }
        if let Some(further) = std::mem::take(run).checked_sub(1) {
            bytes.push(0);
            put_varint(further, bytes);
        }
        let difference = number.wrapping_sub(predicted).cast_signed();
        put_varint(((difference << 1) ^ (difference >> 63)).cast_unsigned(), bytes);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        let mut out = Vec::new();
        for (bytes, _) in self.columns {
            put_varint(bytes.len() as u64, &mut out);
            out.extend_from_slice(&bytes);
        }
        out
    }
}

impl Coder for ColumnWriter {
    #[inline]
    fn code<const N: usize>(&mut self, column: usize, field: &mut [u8], predicted: u64) -> u64 {
        let mut word = [0; 8];
        word[..N].copy_from_slice(&field[..N]);
        self.put(column, u64::from_le_bytes(word), predicted);
        u64::from_le_bytes(word)
    }
}

#[derive(Default)]
pub(super) struct ColumnReader<'a> {
    /// Each column's remaining bytes, and the correct predictions before them.
    columns: [(&'a [u8], u64); COLUMNS],
    pub is_malformed: bool,
}

impl<'a> ColumnReader<'a> {
    /// Takes the columns off the front of `bytes`.
    pub(super) fn new(bytes: &mut &'a [u8]) -> Option<ColumnReader<'a>> {
        let mut reader = ColumnReader::default();
        for (column, _) in &mut reader.columns {
            let len = usize::try_from(take_varint(bytes)?).ok()?;
            *column = bytes.split_off(..len)?;
        }
        Some(reader)
    }

    #[inline]
    pub(super) fn take(&mut self, column: usize, predicted: u64) -> u64 {
        let (bytes, run) = &mut self.columns[column];
        if *run > 0 || bytes.is_empty() {
            *run = run.saturating_sub(1);
            return predicted;
        }
        let mut next = || {
            let number = take_varint(bytes);
            self.is_malformed |= number.is_none();
            number.unwrap_or(0)
        };
        let code = next();
        if code == 0 {
            *run = next();
        }
        predicted.wrapping_add((code >> 1) ^ (code & 1).wrapping_neg())
    }
}

impl Coder for ColumnReader<'_> {
    #[inline]
    fn code<const N: usize>(&mut self, column: usize, field: &mut [u8], predicted: u64) -> u64 {
        let number = self.take(column, predicted) & (u64::MAX >> (64 - 8 * N));
        field[..N].copy_from_slice(&number.to_le_bytes()[..N]);
        number
    }
}

//! Rows that are added once and then found by key: a hash table, or else a sorted temporary file.
//!
//! Rows with the same key keep their order, unless the index sorts them by their first field.

use std::ops::{Range, RangeInclusive};

use kimberlite_value::Scalar;
use kimberlite_wire::Error;

use super::fields::{Field, values};
use super::interval_ends::IntervalEnds;
use super::sorted_file::{SortedFile, take_row};
use crate::SortType;
use crate::execution::resources::MemoryAccount;
use crate::execution::resources::temporary_space::TemporaryFile;

/// In memory, a row starts with its key's hash and the length of the rest: its key and its fields.
const HEADER_BYTES: usize = 12;
/// A row's share of `order` and `buckets`.
const SLOT_BYTES: usize = 8;
const MIN_GROWTH_BYTES: usize = 4 << 10;
/// Offsets have 32 bits.
const MAX_MEMORY_BYTES: usize = 1 << 30;
/// The most rows that are sorted at a time for the file.
const RUN_ROWS: usize = 1 << 16;
/// How many consecutive integers get adjacent buckets.
const NEIGHBORS: usize = 32;
/// Up to this many rows of a bucket are checked one by one.
const SMALL_BUCKET_ROWS: usize = 8;

/// Orders rows by hash, and then by the first field.
fn sort_key(hash: i64, first: i64) -> i128 {
    i128::from(hash) << 64 | i128::from(first.cast_unsigned() ^ 1 << 63)
}

/// The order of the rows with one key.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum RowOrder {
    #[default]
    Inserted,
    FirstField,
    /// By the first field, which starts an interval that the second field ends.
    Intervals,
}

#[derive(Default)]
pub(crate) struct RowIndex {
    row_order: RowOrder,
    /// Whether the query can do without it, so that a lack of memory must not fail the query.
    is_optional: bool,
    /// The number of rows, including those in the file.
    pub(crate) total_rows: u64,
    bytes: Vec<u8>,
    count: usize,
    /// The offsets of the rows, by bucket and then by sort key.
    order: Vec<u32>,
    /// Where each bucket ends in `order`.
    buckets: Vec<u32>,
    /// For intervals, the ends of the rows in `order`, or of the file's pages.
    ends: IntervalEnds,
    /// If there is a file, a finished index has all its rows there.
    file: Option<SortedFile>,
    pub(crate) charged_bytes: usize,
}

impl RowIndex {
    pub(super) fn new(row_order: RowOrder) -> RowIndex {
        RowIndex { row_order, ..RowIndex::default() }
    }

    /// An index that only speeds a query up.
    pub(crate) fn optional() -> RowIndex {
        RowIndex { is_optional: true, ..RowIndex::default() }
    }

    /// Adds a row of encoded fields; false if the query has no memory for it.
    pub(crate) fn insert(
        &mut self,
        key: Scalar<'_>,
        fields: &mut Vec<u8>,
        account: &MemoryAccount,
        open_file: &dyn Fn() -> Option<TemporaryFile>,
    ) -> Result<bool, Error> {
        let (hash, key_at) = (key.join_key(), fields.len());
        // Most integers are their own hash, and are not stored again.
        Field::Value(Some(key).filter(|key| *key != Scalar::Integer(hash))).encode(fields);
        let has_ends = self.row_order == RowOrder::Intervals;
        let slot_bytes = SLOT_BYTES + if has_ends { IntervalEnds::ENTRY_BYTES } else { 0 };
        let length = HEADER_BYTES + slot_bytes + fields.len();
        while self.bytes.len() + self.count * slot_bytes + length > self.charged_bytes {
            let more = length.max(self.charged_bytes / 8).max(MIN_GROWTH_BYTES);
            let may_grow = self.charged_bytes < MAX_MEMORY_BYTES;
            let share = account.limit_bytes() / if self.is_optional { 3 } else { 2 };
            if !(may_grow && account.charge_below(more, share)) {
                // A small table stays in memory even if larger ones have used up the share.
                let is_small = may_grow && (self.bytes.len() as u64) <= account.limit_bytes() / 256;
                if !is_small && self.file.is_none() {
                    self.file = open_file().map(SortedFile::new);
                }
                if !is_small && self.file.is_some() {
                    self.spill()?;
                    continue;
                }
                let is_charged = match self.is_optional {
                    true => is_small && account.charge_below(more, account.limit_bytes() / 3 * 2),
                    false => may_grow && account.charge(more),
                };
                if !is_charged {
                    return Ok(false);
                }
            }
            self.charged_bytes += more;
            self.bytes
                .reserve_exact(self.charged_bytes - self.count * slot_bytes - self.bytes.len());
        }
        self.bytes.extend_from_slice(&hash.to_le_bytes());
        self.bytes.extend_from_slice(&(fields.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(&fields[key_at..]);
        self.bytes.extend_from_slice(&fields[..key_at]);
        (self.count, self.total_rows) = (self.count + 1, self.total_rows + 1);
        Ok(true)
    }

    #[inline]
    fn row(&self, offset: u32) -> (i64, &[u8]) {
        let (header, rest) = self.bytes[offset as usize..].split_at(HEADER_BYTES);
        let hash = header.first_chunk().map_or(0, |bytes| i64::from_le_bytes(*bytes));
        let length = header.last_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes));
        (hash, &rest[..length as usize])
    }

    fn offsets(&self) -> impl Iterator<Item = u32> {
        let mut next = 0;
        (0..self.count).map(move |_| {
            let offset = next;
            next += (HEADER_BYTES + self.row(offset).1.len()) as u32;
            offset
        })
    }

    #[inline(never)]
    fn sort_key_at(&self, offset: u32) -> i128 {
        let (hash, fields) = self.row(offset);
        let is_sorted = self.row_order != RowOrder::Inserted;
        sort_key(hash, if is_sorted { position(fields, 0) } else { i64::MIN })
    }

    fn sort(&self, offsets: &mut [u32]) {
        offsets.sort_unstable_by_key(|offset| (self.sort_key_at(*offset), *offset));
    }

    fn spill(&mut self) -> Result<(), Error> {
        let Some(mut file) = self.file.take() else { return Ok(()) };
        for run in Vec::from_iter(self.offsets()).chunks_mut(RUN_ROWS) {
            self.sort(run);
            file.add_run(run.iter().map(|at| (self.sort_key_at(*at), self.row(*at).1)))?;
        }
        self.bytes.clear();
        (self.file, self.count) = (Some(file), 0);
        Ok(())
    }

    /// Makes the rows searchable. An error from `check` stops the work.
    pub(crate) fn finish(
        &mut self,
        account: &MemoryAccount,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.spill()?;
        self.bytes.shrink_to_fit();
        if let Some(file) = &mut self.file {
            account.release(std::mem::take(&mut self.charged_bytes));
            file.merge(check)?;
            if self.row_order == RowOrder::Intervals {
                self.ends = IntervalEnds::new(file.page_maxima(interval_end, check)?);
            }
            return Ok(());
        }
        let (mut buckets, mut order) = (vec![0; self.count + NEIGHBORS], vec![0; self.count]);
        self.offsets().for_each(|offset| buckets[self.bucket(self.row(offset).0)] += 1);
        buckets.iter_mut().fold(0, |start, size| start + std::mem::replace(size, start));
        for offset in self.offsets() {
            let end = &mut buckets[self.bucket(self.row(offset).0)];
            order[*end as usize] = offset;
            *end += 1;
        }
        let mut start = 0;
        for ends in buckets.chunks(RUN_ROWS) {
            check()?;
            for end in ends.iter().map(|end| *end as usize) {
                self.sort(&mut order[std::mem::replace(&mut start, end)..end]);
            }
        }
        (self.buckets, self.order) = (buckets, order);
        if self.row_order == RowOrder::Intervals {
            let ends = self.order.iter().map(|offset| interval_end(self.row(*offset).1));
            self.ends = IntervalEnds::new(ends.collect());
        }
        Ok(())
    }

    /// Consecutive integers get adjacent buckets, because streams often have them in order.
    #[inline]
    fn bucket(&self, hash: i64) -> usize {
        let group = hash.cast_unsigned() / NEIGHBORS as u64;
        let mixed = (group ^ group >> 29).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        ((mixed * self.count as u64) >> 32) as usize + hash as usize % NEIGHBORS
    }
}

/// An integer that sorts as a row's field does.
fn position(row: &[u8], field: usize) -> i64 {
    let position = values(row).nth(field + 1).flatten().and_then(|value| match value {
        Scalar::Integer(number) => Some(number),
        Scalar::Real(_) => SortType::Real.position(value),
        _ => SortType::Date.position(value),
    });
    position.unwrap_or(i64::MIN)
}

/// The position of an interval's end. One without a start contains nothing.
fn interval_end(row: &[u8]) -> i64 {
    if values(row).nth(1).flatten().is_some() { position(row, 1) } else { i64::MIN }
}

/// A position in a finished [`RowIndex`].
#[derive(Default)]
pub(crate) struct RowCursor {
    /// The remaining part of the index's `order`, or of `page_rows`.
    rows: Range<usize>,
    backwards: bool,
    /// The wanted key, encoded; empty for all rows.
    probe: Vec<u8>,
    /// Intervals that end before this are not wanted.
    min_end: Option<i64>,
    /// The wanted sort keys, and the file's pages that remain to be searched for them.
    keys: (i128, i128),
    pages: Range<usize>,
    /// The last page that was read, which the next probe may need too.
    page_number: Option<usize>,
    page: Vec<u8>,
    page_rows: Vec<(i128, Range<usize>)>,
}

impl RowCursor {
    /// Selects all rows. Call `refill` next.
    pub(crate) fn rewind(&mut self, index: &RowIndex) {
        (self.rows, self.keys, self.backwards) = (0..index.count, (i128::MIN, i128::MAX), false);
        self.pages = index.file.as_ref().map_or(0..0, |f| f.pages_with(i128::MIN..=i128::MAX));
        self.probe.clear();
        self.min_end = None;
    }

    /// Selects the rows with a key, but may skip those whose first field is outside `firsts`, and
    /// intervals that end before `min_end`. Call `refill` next.
    pub(crate) fn seek(
        &mut self,
        index: &RowIndex,
        key: Scalar<'_>,
        (firsts, min_end): (RangeInclusive<i64>, i64),
        backwards: bool,
    ) {
        let hash = key.join_key();
        let (low, high) = (sort_key(hash, *firsts.start()), sort_key(hash, *firsts.end()));
        (self.rows, self.keys, self.backwards) = (0..0, (low, high), backwards);
        self.min_end = (index.row_order == RowOrder::Intervals).then_some(min_end);
        self.probe.clear();
        Field::Value(Some(key)).encode(&mut self.probe);
        if let Some(file) = &index.file {
            self.pages = match (self.page_number, &self.page_rows[..]) {
                (Some(at), [first, .., last]) if first.0 < low && high < last.0 => at..at + 1,
                _ => file.pages_with(low..=high),
            };
            return;
        }
        let bucket = index.bucket(hash);
        let start = bucket.checked_sub(1).map_or(0, |before| index.buckets[before] as usize);
        self.rows = start..index.buckets[bucket] as usize;
        if self.rows.len() > SMALL_BUCKET_ROWS {
            let rows = &index.order[self.rows.clone()];
            self.rows = start + rows.partition_point(|at| index.sort_key_at(*at) < low)
                ..start + rows.partition_point(|at| index.sort_key_at(*at) <= high);
        }
        self.skip_others(index);
    }

    fn skip_others(&mut self, index: &RowIndex) {
        while !self.probe.is_empty() {
            if index.file.is_none() {
                self.rows.start = self.first_reaching(index, &self.rows);
            }
            if self.rows.is_empty() {
                return;
            }
            let (hash, row) = self.stored(index);
            if hash == (self.keys.0 >> 64) as i64
                && self.min_end.is_none_or(|min_end| interval_end(row) >= min_end)
                && let Some(Some(probe)) = values(&self.probe).next()
                && let key = self.key(index)
                && (key == probe || key.equals_with_booleans(probe))
            {
                return;
            }
            take(&mut self.rows, self.backwards);
        }
    }

    /// The first of these rows or pages that may have a wanted interval, or their end.
    #[inline]
    fn first_reaching(&self, index: &RowIndex, range: &Range<usize>) -> usize {
        self.min_end.map_or(range.start, |end| index.ends.next(range.start, end).min(range.end))
    }

    pub(crate) fn clear(&mut self) {
        (self.rows, self.pages) = (0..0, 0..0);
    }

    /// Reads the file's next page once the current rows are used up.
    pub(crate) fn refill(&mut self, index: &RowIndex) -> Result<(), Error> {
        while let Some(file) = index.file.as_ref().filter(|_| self.rows.is_empty()) {
            self.pages.start = self.first_reaching(index, &self.pages);
            let Some(number) = take(&mut self.pages, self.backwards) else { break };
            if self.page_number != Some(number) {
                (self.page, self.page_number) = (file.read_page(number)?, Some(number));
                self.page_rows.clear();
                let mut rest = &self.page[..];
                while let Some((key, fields)) = take_row(&mut rest) {
                    let end = self.page.len() - rest.len();
                    self.page_rows.push((key, end - fields.len()..end));
                }
            }
            self.rows = self.page_rows.partition_point(|row| row.0 < self.keys.0)
                ..self.page_rows.partition_point(|row| row.0 <= self.keys.1);
            self.skip_others(index);
        }
        Ok(())
    }

    pub(crate) fn advance(&mut self, index: &RowIndex) {
        take(&mut self.rows, self.backwards);
        self.skip_others(index);
    }

    /// Identifies the page of the file that was read last.
    pub(crate) fn page(&self) -> Option<usize> {
        self.page_number
    }

    /// The bytes that were inserted as the current row's fields.
    #[inline]
    pub(crate) fn fields<'a>(&'a self, index: &'a RowIndex) -> &'a [u8] {
        let mut row = self.stored(index).1;
        Field::take(&mut row, 0);
        row
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.rows.is_empty()
    }

    fn position(&self) -> usize {
        take(&mut self.rows.clone(), self.backwards).unwrap_or(0)
    }

    /// Identifies the current row within its index.
    pub(crate) fn id(&self) -> i64 {
        (self.page_number.unwrap_or(0) as i64) << 32 | self.position() as i64
    }

    #[inline]
    pub(crate) fn key<'a>(&'a self, index: &'a RowIndex) -> Scalar<'a> {
        let (hash, row) = self.stored(index);
        values(row).next().flatten().unwrap_or(Scalar::Integer(hash))
    }

    #[inline]
    pub(crate) fn field<'a>(&'a self, index: &'a RowIndex, position: usize) -> Option<Field<'a>> {
        Field::take(&mut self.stored(index).1, position + 1)
    }

    #[inline]
    fn stored<'a>(&'a self, index: &'a RowIndex) -> (i64, &'a [u8]) {
        match self.page_rows.get(self.position()) {
            Some((key, fields)) => ((key >> 64) as i64, &self.page[fields.clone()]),
            None => index.row(index.order[self.position()]),
        }
    }
}

fn take(range: &mut Range<usize>, backwards: bool) -> Option<usize> {
    if backwards { range.next_back() } else { range.next() }
}

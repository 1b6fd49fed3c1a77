//! The attributes of a page's events, as columns.

use std::ops::Range;

use kimberlite_wire::attributes::AttributeSection;
use kimberlite_wire::{Attribute, Attributes, Error};

use super::buffer_pool::{BufferPool, Reusable};

/// Far more than any response stands for, and few enough for 32 bits.
const MAX_VALUE_BYTES: usize = 1 << 30;

/// The columns of builders, which pages do not keep.
static POOL: BufferPool<Vec<Column>> = BufferPool::new(4 << 20);

pub(super) fn trim_column_pool() {
    POOL.trim();
}

/// For each attribute that some event has, a value of every event; all one after the other.
#[derive(Default)]
pub struct AttributeColumns {
    set: u32,
    data: Vec<u8>,
    ends: Vec<u32>,
}

impl AttributeColumns {
    /// The attributes that have a column, as their bits; the columns are in that order.
    pub fn set(&self) -> u32 {
        self.set
    }

    /// All values, column after column. That of an event without the attribute is empty.
    pub fn data(&self) -> &[u8] {
        &self.data
    }

    /// Where each value ends in [`AttributeColumns::data`].
    pub fn ends(&self) -> &[u32] {
        &self.ends
    }

    /// Reverses the order of the events, of which there are `count`.
    pub(super) fn reverse(&mut self, count: usize) {
        let mut start = 0;
        for ends in self.ends.chunks_mut(count.max(1)) {
            start = reverse_values(&mut self.data, ends, start);
        }
    }

    /// The columns of one of `count` events.
    #[cfg(not(target_family = "wasm"))]
    pub(super) fn select(&self, indexes: &[usize], count: usize) -> AttributeColumns {
        let mut some = AttributeColumns { set: self.set, ..AttributeColumns::default() };
        let columns = (0..self.ends.len()).step_by(count);
        for at in columns.flat_map(|column| indexes.iter().map(move |index| column + index)) {
            let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
            some.data.extend_from_slice(&self.data[start as usize..self.ends[at] as usize]);
            some.ends.push(some.data.len() as u32);
        }
        some
    }

    /// Those of an event that the page has.
    pub(super) fn of(&self, index: usize) -> Attributes<'_> {
        if self.set == 0 {
            return Attributes::default();
        }
        let count = self.ends.len() / self.set.count_ones() as usize;
        Attributes::from_stored(|attribute| {
            if self.set & attribute.bit() == 0 {
                return &[];
            }
            let at = (self.set & (attribute.bit() - 1)).count_ones() as usize * count + index;
            let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
            &self.data[start as usize..self.ends[at] as usize]
        })
    }
}

impl Reusable for AttributeColumns {
    fn capacity_bytes(&self) -> usize {
        self.data.capacity() + 4 * self.ends.capacity()
    }

    fn clear(&mut self) {
        self.set = 0;
        self.data.clear();
        self.ends.clear();
    }
}

/// Reverses the order of consecutive values that begin at `start`, in place. Returns their end.
pub(super) fn reverse_values(data: &mut [u8], ends: &mut [u32], start: u32) -> u32 {
    let (mut from, end) = (start, ends.last().copied().unwrap_or(start));
    for value_end in ends.iter_mut() {
        data[from as usize..*value_end as usize].reverse();
        from = std::mem::replace(value_end, start + (end - from));
    }
    data[start as usize..end as usize].reverse();
    ends.reverse();
    end
}

/// Collects the columns block by block.
#[derive(Default)]
pub(super) struct ColumnsBuilder {
    columns: Vec<Column>,
    bytes: usize,
}

struct Column {
    attribute: Attribute,
    data: Vec<u8>,
    /// It lacks the last events if they have no such attribute.
    ends: Vec<u32>,
}

impl Reusable for Vec<Column> {
    fn capacity_bytes(&self) -> usize {
        self.iter().map(|column| column.data.capacity() + 4 * column.ends.capacity()).sum()
    }

    fn clear(&mut self) {
        for column in self {
            column.data.clear();
            column.ends.clear();
        }
    }
}

impl ColumnsBuilder {
    /// The length of all values so far.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds those of some events of a block, behind `before` events of the page. PROTOCOL unless
    /// each is what its attribute promises, so that no SDK has to check.
    pub(super) fn add(
        &mut self,
        section: AttributeSection<'_>,
        events: Range<usize>,
        before: usize,
    ) -> Result<(), Error> {
        if self.columns.is_empty() {
            self.columns = POOL.take();
        }
        for (attribute, values) in section.columns() {
            let at = self.columns.partition_point(|c| c.attribute.number() < attribute.number());
            if self.columns.get(at).is_none_or(|column| column.attribute != attribute) {
                // Growing from nothing would reallocate eight times for twenty one-event blocks.
                let (data, ends) = (Vec::with_capacity(1024), Vec::with_capacity(64));
                self.columns.insert(at, Column { attribute, data, ends });
            }
            let Column { data, ends, .. } = &mut self.columns[at];
            ends.resize(before, data.len() as u32);
            ends.reserve(events.len());
            for value in values.skip(events.start).take(events.len()) {
                self.bytes += value.len();
                let is_valid = match attribute {
                    Attribute::Time => matches!(value.len(), 0 | 8),
                    _ => value.is_ascii() || std::str::from_utf8(value).is_ok(),
                };
                if !is_valid || self.bytes > MAX_VALUE_BYTES {
                    break;
                }
                data.extend_from_slice(value);
                ends.push(data.len() as u32);
            }
            if ends.len() != before + events.len() {
                let name = attribute.column();
                return Err(Error::protocol(format!("a block's column {name} is malformed")));
            }
        }
        Ok(())
    }

    /// Writes the columns of `count` events to `all`, which is empty.
    pub(super) fn build(mut self, count: usize, all: &mut AttributeColumns) {
        debug_assert!(all.set == 0 && all.ends.is_empty());
        all.data.reserve_exact(self.bytes);
        for column in self.columns.iter_mut().filter(|column| !column.data.is_empty()) {
            column.ends.resize(count, column.data.len() as u32);
            all.set |= column.attribute.bit();
            all.ends.reserve_exact(count);
            all.ends.extend(column.ends.iter().map(|end| all.data.len() as u32 + end));
            all.data.extend_from_slice(&column.data);
        }
        POOL.recycle(self.columns);
    }
}

//! Cuts batches into parts and joins them, as the bodies of blocks need.

use std::ops::Range;

use super::batch::EventBatch;
use super::packed::PackedEvents;
use crate::attributes::{AttributeSection, stored_bytes, write_column};
use crate::error::Error;
use crate::generated_contract::Attribute;

/// The values of each attribute that a batch has, by event.
type Columns<'a> = Vec<(Attribute, Vec<&'a [u8]>)>;

impl EventBatch {
    /// A batch with some of the events. INVALID_ARGUMENT if the range is empty or exceeds the
    /// count. The data is copied unless the range is the whole batch.
    pub fn slice(&self, range: Range<u32>) -> Result<EventBatch, Error> {
        if range.start >= range.end || range.end > self.count() {
            let Range { start, end } = range;
            let count = self.count();
            let detail = format!(
                "range is {start}..{end}; it must have at least one event and lie within 0..{count}"
            );
            return Err(Error::invalid(detail));
        }
        if range == (0..self.count()) {
            return Ok(self.clone());
        }
        Ok(self.part(&self.columns(), range.start as usize..range.end as usize))
    }

    /// Cuts it into as few batches as possible whose payloads have at most `max_bytes`. An event
    /// that is larger stands alone.
    pub fn split(&self, max_bytes: usize) -> Vec<EventBatch> {
        if self.stored_bytes() <= max_bytes || self.count() == 1 {
            return vec![self.clone()];
        }
        let columns = self.columns();
        let ranges = self.ranges(&columns, max_bytes, &[]);
        ranges.into_iter().map(|range| self.part(&columns, range)).collect()
    }

    /// Like [`EventBatch::split`], but a part also ends where the subject changes. Appends each
    /// part's payload to `out`, and then calls `written` with its number of events.
    pub fn split_by_subject(
        &self,
        max_bytes: usize,
        out: &mut Vec<u8>,
        mut written: impl FnMut(&mut Vec<u8>, u32),
    ) {
        if self.count() == 1 {
            out.extend_from_slice(self.payload());
            return written(out, 1);
        }
        let columns = self.columns();
        let subjects = columns.iter().find(|(attribute, _)| *attribute == Attribute::Subject);
        for range in self.ranges(&columns, max_bytes, subjects.map_or(&[], |(_, values)| values)) {
            self.write_part(&columns, range.clone(), out);
            written(out, range.len() as u32);
        }
    }

    /// The events of each part. `keys` is empty or has a value per event, which a part's events share.
    fn ranges(&self, columns: &Columns<'_>, max_bytes: usize, keys: &[&[u8]]) -> Vec<Range<usize>> {
        let headers = columns.len() * stored_bytes(0, 0);
        let (mut ranges, mut start, mut bytes) = (Vec::new(), 0, headers);
        for (index, data) in self.iter().enumerate() {
            let values = columns.iter().map(|(_, values)| stored_bytes(1, values[index].len()));
            let more = 4 + data.len() + values.sum::<usize>() - headers;
            if (bytes + more > max_bytes && index > start) || keys.get(index) != keys.get(start) {
                ranges.push(start..index);
                (start, bytes) = (index, headers);
            }
            bytes += more;
        }
        ranges.push(start..self.count() as usize);
        ranges
    }

    /// Cuts it into batches of these numbers of events. INVALID_ARGUMENT unless each is at least 1
    /// and their sum is its own.
    pub fn split_by_counts(&self, counts: &[u32]) -> Result<Vec<EventBatch>, Error> {
        let sum: u64 = counts.iter().map(|count| u64::from(*count)).sum();
        if let Some(index) = counts.iter().position(|count| *count == 0) {
            return Err(Error::invalid(format!("append {index} has no events; give at least one")));
        }
        if sum != u64::from(self.count()) {
            let detail = format!("the appends have {sum} events, but {} are given", self.count());
            return Err(Error::invalid(detail));
        }
        let (columns, mut end) = (self.columns(), 0);
        let next = |count: &u32| {
            end += *count as usize;
            self.part(&columns, end - *count as usize..end)
        };
        Ok(counts.iter().map(next).collect())
    }

    /// Appends the payload that all events of these batches have together, which must be less than
    /// 4 GiB.
    pub fn join(batches: &[EventBatch], out: &mut Vec<u8>) {
        let (mut base, mut attributes) = (0u32, 0);
        for batch in batches {
            let packed = batch.packed();
            packed.ends().for_each(|end| out.extend_from_slice(&(base + end).to_le_bytes()));
            base += packed.data.len() as u32;
            batch.attributes().columns().for_each(|(attribute, _)| attributes |= attribute.bit());
        }
        batches.iter().for_each(|batch| out.extend_from_slice(batch.packed().data));
        for attribute in Attribute::ALL.into_iter().filter(|a| attributes & a.bit() != 0) {
            let values = batches.iter().flat_map(|batch| {
                let present = batch.attributes().column(attribute).into_iter().flatten();
                present.chain(std::iter::repeat(&[][..])).take(batch.count() as usize)
            });
            write_column(out, attribute, values);
        }
    }

    fn columns(&self) -> Columns<'_> {
        self.attributes()
            .columns()
            .map(|(attribute, values)| (attribute, values.collect()))
            .collect()
    }

    fn part(&self, columns: &Columns<'_>, range: Range<usize>) -> EventBatch {
        let mut payload = Vec::new();
        let value_bytes = self.write_part(columns, range.clone(), &mut payload);
        EventBatch::checked(range.len(), payload, value_bytes)
    }

    /// Appends the payload of some events; returns the length of their attributes' values.
    fn write_part(
        &self,
        columns: &Columns<'_>,
        range: Range<usize>,
        payload: &mut Vec<u8>,
    ) -> usize {
        let packed = self.packed();
        let base = if range.start == 0 { 0 } else { packed.end_of(range.start - 1) };
        let data = &packed.data[base..packed.end_of(range.end - 1)];
        let values = columns.iter().flat_map(|(_, values)| &values[range.clone()]);
        let value_bytes = values.map(|value| value.len()).sum();
        let codes = columns.len() * stored_bytes(range.len(), 0);
        payload.reserve(4 * range.len() + data.len() + codes + value_bytes);
        for end in &packed.ends.as_chunks().0[range.clone()] {
            payload.extend_from_slice(&(u32::from_le_bytes(*end) - base as u32).to_le_bytes());
        }
        payload.extend_from_slice(data);
        for (attribute, values) in columns {
            write_column(payload, *attribute, values[range.clone()].iter());
        }
        value_bytes
    }
}

/// Appends the payload of some events of a block, by their rising indexes, with the attributes that
/// this version knows. `false` if an index or a column does not fit the block.
pub(crate) fn pick(
    events: PackedEvents<'_>,
    attributes: AttributeSection<'_>,
    indexes: &[u32],
    out: &mut Vec<u8>,
) -> bool {
    let data = indexes.iter().map(|index| events.event(*index as usize));
    let Some(data) = data.collect::<Option<Vec<&[u8]>>>() else { return false };
    let mut end = 0;
    for event in &data {
        end += event.len() as u32;
        out.extend_from_slice(&end.to_le_bytes());
    }
    data.iter().for_each(|event| out.extend_from_slice(event));
    attributes.columns().all(|(attribute, values)| {
        let values: Vec<&[u8]> = values.collect();
        let is_whole = values.len() == events.count() as usize;
        if is_whole {
            write_column(out, attribute, indexes.iter().map(|index| values[*index as usize]));
        }
        is_whole
    })
}

//! Pages of events: their data in one piece and a few columns, in recycled buffers.

use std::fmt;

use kimberlite_wire::attributes::AttributeSection;
use kimberlite_wire::block::BlockView;
use kimberlite_wire::events::PackedEvents;
use kimberlite_wire::runs::RawRun;
use kimberlite_wire::{Attributes, Error, EventBatch, limit};

use super::block_assembler::check_stream;
use super::buffer_pool::{BufferPool, Reusable};
use super::page_attributes::{AttributeColumns, ColumnsBuilder, reverse_values, trim_column_pool};
use super::page_origins::{EventSource, OriginColumns, OriginsBuilder};
use super::request::{BlockForm, RequestedEvents};
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::flow_control::PageCredit;
use crate::types::StreamId;

#[cfg(all(test, shuttle))]
#[path = "page_schedules.rs"]
pub(crate) mod schedules;

static POOL: BufferPool<PageBuffers> = BufferPool::new(28 << 20);

/// Events in order: their data in one piece, and columns for where each ends, how long it is and
/// when it was committed. Every slice lives as long as the page; dropping the page recycles its
/// buffers.
pub struct Page {
    buffers: PageBuffers,
    origins: OriginColumns,
    first_offset: u64,
    next_offset: u64,
    position: u64,
    end_offset: u64,
    /// Returned to the page's subscription when the page is dropped.
    credit: Option<PageCredit>,
}

impl Page {
    /// How many events the page holds.
    pub fn count(&self) -> usize {
        self.buffers.ends.len()
    }

    /// Whether it has no events, which means the end of the stream.
    pub fn is_empty(&self) -> bool {
        self.buffers.ends.is_empty()
    }

    /// The offset of the first event. Without a filter, the others follow without gaps.
    pub fn first_offset(&self) -> u64 {
        self.first_offset
    }

    /// Where the next read continues: its `from_offset`, or `before_offset` when reading backwards.
    /// A filter may move it past events that did not match.
    pub fn resume_offset(&self) -> u64 {
        self.next_offset
    }

    /// The offset after the stream's last event at the time of the read. For a subscription, this
    /// is the end when it connected or the end of the page, whichever is larger.
    pub fn stream_end_offset(&self) -> u64 {
        self.end_offset.max(self.next_offset)
    }

    /// Whether no transaction or append continues after this event of a subscription's page.
    pub fn ends_transaction(&self, index: usize) -> bool {
        let positions = self.origins.positions();
        let commits = if positions.is_empty() { self.timestamps() } else { positions };
        commits.get(index) != commits.get(index.saturating_add(1))
    }

    /// The same page of runs, newest event first.
    pub(super) fn reversed(mut self) -> Page {
        let PageBuffers { data, ends, lens, timestamps, attributes } = &mut self.buffers;
        reverse_values(data, ends, 0);
        lens.reverse();
        timestamps.reverse();
        attributes.reverse(lens.len());
        self.origins.reverse();
        self.first_offset = self.origins.offsets().first().copied().unwrap_or(0);
        self.next_offset = self.origins.offsets().last().copied().unwrap_or(0);
        self
    }

    /// A copy of one event of a page that has origins.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn select(&self, indexes: &[usize]) -> Page {
        let mut buffers = POOL.take();
        for &index in indexes {
            buffers.data.extend_from_slice(self.data_of(index));
            buffers.ends.push(buffers.data.len() as u32);
            buffers.lens.push(self.buffers.lens[index]);
            buffers.timestamps.push(self.buffers.timestamps[index]);
        }
        buffers.attributes = self.buffers.attributes.select(indexes, self.count());
        let last = indexes[indexes.len() - 1];
        Page {
            buffers,
            origins: self.origins.select(indexes),
            first_offset: self.origins.offsets()[indexes[0]],
            next_offset: self.origins.offsets()[last] + 1,
            position: self.origins.positions()[last],
            end_offset: 0,
            credit: None,
        }
    }

    /// The position that the page reflects. For a subscription, this is the position of the last
    /// event, or 0 for an unfiltered single stream, whose events have no positions.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The data of all events, one after the other.
    pub fn data(&self) -> &[u8] {
        &self.buffers.data
    }

    /// For each event where its data ends in [`Page::data`].
    pub fn ends(&self) -> &[u32] {
        &self.buffers.ends
    }

    /// For each event its length in bytes.
    pub fn lens(&self) -> &[u32] {
        &self.buffers.lens
    }

    /// For each event when it was committed, in nanoseconds since the Unix epoch.
    pub fn timestamps(&self) -> &[u64] {
        &self.buffers.timestamps
    }

    /// The data of one event of the page, counted from 0; `None` if there is no such event.
    pub fn event(&self, index: usize) -> Option<&[u8]> {
        (index < self.count()).then(|| self.data_of(index))
    }

    /// The data of an event that the page has.
    fn data_of(&self, index: usize) -> &[u8] {
        let end = self.buffers.ends[index] as usize;
        &self.buffers.data[end - self.buffers.lens[index] as usize..end]
    }

    /// The data of each event in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        (0..self.count()).map(|index| self.data_of(index))
    }

    /// Each event in order, with its offset and time.
    pub fn events(&self) -> impl ExactSizeIterator<Item = Event<'_>> {
        (0..self.count()).map(|index| Event {
            offset: (self.origins.offsets().get(index).copied())
                .unwrap_or(self.first_offset + index as u64),
            timestamp_ns: self.buffers.timestamps[index],
            data: self.data_of(index),
        })
    }

    /// The attributes of one event of the page, counted from 0; `None` if there is no such event.
    pub fn attributes(&self, index: usize) -> Option<Attributes<'_>> {
        (index < self.count()).then(|| self.buffers.attributes.of(index))
    }

    /// Each event in order, with its attributes.
    pub fn events_with_attributes(
        &self,
    ) -> impl ExactSizeIterator<Item = (Event<'_>, Attributes<'_>)> {
        self.events().enumerate().map(|(index, event)| (event, self.buffers.attributes.of(index)))
    }

    /// The attributes of all events.
    pub fn attribute_columns(&self) -> &AttributeColumns {
        &self.buffers.attributes
    }

    /// Where one event of the page is and who wrote it; `None` if there is no such event, or if the
    /// page is from a read or subscription without a filter.
    pub fn source(&self, index: usize) -> Option<EventSource<'_>> {
        self.origins.of(index)
    }

    /// Each event of a follower or a filter in order, with its attributes and its source.
    pub fn events_with_sources(
        &self,
    ) -> impl Iterator<Item = (Event<'_>, Attributes<'_>, EventSource<'_>)> {
        let events = self.events_with_attributes().enumerate();
        events.map_while(|(index, (event, attributes))| {
            Some((event, attributes, self.source(index)?))
        })
    }

    /// The sources of all events.
    pub fn origin_columns(&self) -> &OriginColumns {
        &self.origins
    }

    /// Events that are not stored, or none, for a wrapper that can read only pages. Their offsets
    /// begin at 0, and their timestamps are 0.
    pub fn of_batch(batch: Option<&EventBatch>) -> Result<Page, Error> {
        let mut builder = PageBuilder::unbounded(0, StreamId(0), 0);
        batch.map_or(Ok(()), |batch| builder.copy(batch.packed(), batch.attributes(), 0, 0))?;
        Ok(builder.build(0, 0, None))
    }

    /// Like [`Page::of_batch`], for texts that may be longer than events. It ends with the first
    /// error, or with LIMIT_EXCEEDED after 1 GiB.
    pub fn of_lines(lines: impl Iterator<Item = Result<String, Error>>) -> Result<Page, Error> {
        const MAX_BYTES: u64 = 1 << 30;
        let mut page = Page::of_batch(None)?;
        for line in lines {
            let (line, buffers) = (line?, &mut page.buffers);
            let end = (buffers.data.len() + line.len()) as u64;
            if end > MAX_BYTES {
                return Err(Error::limit("the length of all lines in bytes", end, MAX_BYTES));
            }
            buffers.data.extend_from_slice(line.as_bytes());
            buffers.ends.push(end as u32);
            buffers.lens.push(line.len() as u32);
            buffers.timestamps.push(0);
            page.next_offset += 1;
        }
        Ok(page)
    }

    /// See [`crate::Client::read`]. Events that the blocks contain beyond the request are left out.
    pub(crate) async fn read(
        backend: &Backend,
        stream: StreamId,
        (from_offset, history_position): (u64, u64),
        (max_events, max_bytes): (u64, u64),
        options: &CallOptions,
    ) -> Result<Page, Error> {
        let tenant_id = backend.tenant_id();
        let requested = RequestedEvents { tenant_id, stream, from_offset, max_events };
        let answer =
            requested.fetch(backend, max_bytes, BlockForm::Any, history_position, options).await?;
        let requested = RequestedEvents { stream: backend.reached(stream), ..requested };
        let mut builder = PageBuilder::new(&requested, max_bytes);
        let (end_offset, position) = requested.check(&answer, &mut |block| builder.add(block))?;
        Ok(builder.build(position, end_offset, None))
    }
}

/// One event of a page.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Event<'a> {
    /// Its offset in the stream.
    pub offset: u64,
    /// When it was committed, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// Its data.
    pub data: &'a [u8],
}

impl fmt::Debug for Event<'_> {
    /// Shows the shape, never the data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Event")
            .field("offset", &self.offset)
            .field("timestamp_ns", &self.timestamp_ns)
            .field("data_bytes", &self.data.len())
            .finish()
    }
}

impl fmt::Debug for Page {
    /// Shows the shape, never the data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Page")
            .field("first_offset", &self.first_offset)
            .field("count", &self.count())
            .field("data_bytes", &self.buffers.data.len())
            .finish()
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        POOL.recycle(std::mem::take(&mut self.buffers));
        if let Some(credit) = self.credit.take() {
            credit.release();
        }
    }
}

/// Copies the requested events of blocks into a page.
pub(crate) struct PageBuilder {
    tenant_id: u64,
    stream: StreamId,
    from_offset: u64,
    next_offset: u64,
    max_events: usize,
    max_bytes: usize,
    full: bool,
    buffers: PageBuffers,
    attributes: ColumnsBuilder,
    origins: OriginsBuilder,
}

impl PageBuilder {
    fn new(requested: &RequestedEvents, max_bytes: u64) -> PageBuilder {
        let bound = limit::READ_BYTES;
        let max_bytes = if max_bytes == 0 { bound } else { max_bytes.min(bound) };
        PageBuilder {
            tenant_id: requested.tenant_id,
            stream: requested.stream,
            from_offset: requested.from_offset,
            next_offset: requested.from_offset,
            max_events: usize::try_from(requested.max_events).unwrap_or(usize::MAX),
            max_bytes: max_bytes as usize,
            full: false,
            buffers: POOL.take(),
            attributes: ColumnsBuilder::default(),
            origins: OriginsBuilder::default(),
        }
    }

    /// A builder that copies every event of every block, for subscriptions.
    pub(crate) fn unbounded(tenant_id: u64, stream: StreamId, from_offset: u64) -> PageBuilder {
        let requested = RequestedEvents { tenant_id, stream, from_offset, max_events: u64::MAX };
        let mut builder = PageBuilder::new(&requested, 0);
        builder.max_bytes = usize::MAX;
        builder
    }

    /// The offset after the last copied event.
    pub(crate) fn next_offset(&self) -> u64 {
        self.next_offset
    }

    /// How many events the page has so far.
    pub(crate) fn count(&self) -> usize {
        self.buffers.ends.len()
    }

    /// Copies the block's events from the next offset on, within the bounds. PROTOCOL if the block
    /// belongs to another stream or leaves a gap.
    pub(crate) fn add(&mut self, block: &BlockView<'_>) -> Result<(), Error> {
        check_stream(block, self.tenant_id, self.stream)?;
        if self.full || block.end_offset() <= self.next_offset {
            return Ok(());
        }
        if block.header.first_offset > self.next_offset {
            return Err(Error::protocol(format!(
                "the response continues at offset {}, but {} was expected",
                block.header.first_offset, self.next_offset
            )));
        }
        // The next offset lies within the block, so the difference is less than its count.
        let first = (self.next_offset - block.header.first_offset) as usize;
        self.copy(block.packed(), block.attributes(), block.header.timestamp_ns, first)
    }

    /// Copies all events of a run.
    #[inline]
    pub(crate) fn add_run(&mut self, run: &RawRun<'_>) -> Result<(), Error> {
        let (source, before) = (self.origins.source_of(run)?, self.count());
        self.copy(run.events, run.attributes, run.timestamp_ns, 0)?;
        self.origins.add(run, source);
        // Only an empty event can be a tombstone.
        if self.buffers.lens[before..].contains(&0) {
            self.origins.anonymize_tombstones(run)?;
        }
        Ok(())
    }

    /// Drops the events, after an error that makes the page unusable.
    pub(super) fn discard(&mut self) {
        *self = PageBuilder::unbounded(self.tenant_id, self.stream, self.from_offset);
    }

    /// A page of runs, after which reading goes on at this offset.
    pub(crate) fn ending_at(mut self, next_offset: u64) -> PageBuilder {
        self.from_offset = self.origins.first_offset().unwrap_or(next_offset);
        PageBuilder { next_offset, ..self }
    }

    #[inline]
    fn copy(
        &mut self,
        events: PackedEvents<'_>,
        attributes: AttributeSection<'_>,
        timestamp_ns: u64,
        first: usize,
    ) -> Result<(), Error> {
        let (before, buffers) = (self.count(), &mut self.buffers);
        let mut ends = events.ends();
        let free = self.max_events - buffers.ends.len();
        let wanted = (ends.len() - first).min(free);
        // The parser checked that the ends never decrease and stay within the data.
        let start = if first == 0 { 0 } else { ends.nth(first - 1).unwrap_or(0) as usize };
        let base = buffers.data.len();
        let mut previous = start;
        buffers.ends.reserve(wanted);
        buffers.lens.reserve(wanted);
        for end in ends.take(wanted) {
            let end = end as usize;
            let total = base + (end - start);
            if total > self.max_bytes && !buffers.ends.is_empty() {
                self.full = true;
                break;
            }
            buffers.ends.push(total as u32);
            buffers.lens.push((end - previous) as u32);
            previous = end;
        }
        buffers.data.extend_from_slice(&events.data()[start..previous]);
        let copied = buffers.ends.len() - before;
        // A page of runs starts at the offset of any place, and `ending_at` replaces this sum.
        self.next_offset = self.next_offset.wrapping_add(copied as u64);
        buffers.timestamps.resize(buffers.ends.len(), timestamp_ns);
        if !attributes.is_empty() {
            self.attributes.add(attributes, first..first + copied, before)?;
        }
        // A type that is stored once may be repeated for thousands of events.
        self.full |=
            buffers.ends.len() == self.max_events || self.attributes.bytes() > self.max_bytes;
        Ok(())
    }

    pub(crate) fn build(
        mut self,
        position: u64,
        end_offset: u64,
        credit: Option<PageCredit>,
    ) -> Page {
        let origins = self.origins.build();
        let position = position.max(origins.positions().last().copied().unwrap_or(0));
        self.attributes.build(self.buffers.ends.len(), &mut self.buffers.attributes);
        Page {
            origins,
            buffers: self.buffers,
            first_offset: self.from_offset,
            next_offset: self.next_offset,
            position,
            end_offset,
            credit,
        }
    }
}

/// The memory of a page.
#[derive(Default)]
struct PageBuffers {
    data: Vec<u8>,
    ends: Vec<u32>,
    lens: Vec<u32>,
    timestamps: Vec<u64>,
    attributes: AttributeColumns,
}

impl Reusable for PageBuffers {
    fn capacity_bytes(&self) -> usize {
        self.data.capacity()
            + 4 * (self.ends.capacity() + self.lens.capacity())
            + 8 * self.timestamps.capacity()
            + self.attributes.capacity_bytes()
    }

    fn clear(&mut self) {
        self.data.clear();
        self.ends.clear();
        self.lens.clear();
        self.timestamps.clear();
        self.attributes.clear();
    }
}

/// Frees the buffers that are kept for reuse (at most 32 MiB in the whole process).
pub fn trim_page_pool() {
    POOL.trim();
    trim_column_pool();
}

//! Reads the events of a stream, and no more blocks than necessary.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::BlockLocation;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::partial_reads::{BlockOutline, PartialBlock, PartialReads, attribute_slot};
use kimberlite_wire::attributes::AttributeSection;
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockView};
use kimberlite_wire::{Attribute, Error, Origin, removed_meanwhile};

use super::attributes::DecodedColumn;
use super::wanted::SubjectMatcher;
use crate::execution::EventTable;
use crate::execution::json::{FoundValue, PathColumn, is_strict_block, note_strict_block};
use crate::execution::running::QueryState;
use crate::execution::snapshot::corrupt;

/// A scan begins with a small read and doubles it each time, so that a LIMIT reads little and a
/// long scan takes few reads.
const FIRST_LOAD_BYTES: usize = 32 << 10;
const LARGEST_LOAD_BYTES: usize = 256 << 10;
/// For so few events, only parts of a large block are read.
const MAX_LOOKUP_EVENTS: u64 = 32;

/// The cost of a system call or an index step. The unit is the cost of reading one byte.
pub(super) const READ_COST: u64 = 4 << 10;
/// The cost of decoding and comparing one subject.
const COMPARISON_COST: u64 = 16;

/// The work that a reader has done. It is counted rather than timed, so plans are deterministic.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReadEffort {
    pub(super) cost: u64,
    /// The total size of the blocks that were opened, and their number of events.
    pub(super) block_bytes: u64,
    pub(super) block_events: u64,
}

/// The bytes of whole blocks, or of one block whose pages are read on demand.
#[derive(Default)]
struct BlockBuffer {
    whole: Bytes,
    partial: Option<PartialBlock>,
    /// Reused for every partial block. Only the ranges that were fetched are valid.
    pages: Vec<u8>,
}

impl std::ops::Deref for BlockBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        if self.partial.is_some() { &self.pages } else { &self.whole }
    }
}

/// The place of a block in the buffer.
#[derive(Clone, Copy, Debug, Default)]
struct LoadedBlock {
    first_id: u64,
    end_id: u64,
    timestamp_ns: u64,
    /// Where the ends of its events begin, each a u32.
    ends_at: usize,
    /// Where the bytes of its events begin, after the ends.
    data_at: usize,
    /// Where its body ends, after the attributes.
    end_at: usize,
    /// The beginning of its chain hash.
    chain: u64,
    writer_number: u32,
}

impl LoadedBlock {
    #[inline(always)]
    fn contains(&self, id: u64) -> bool {
        self.first_id <= id && id < self.end_id
    }
}

/// Some blocks of a stream, loaded and checked.
pub struct BlockReader {
    table: Arc<dyn EventTable>,
    state: Arc<QueryState>,
    buffer: BlockBuffer,
    blocks: Vec<LoadedBlock>,
    /// The erased events of those blocks.
    erased: OffsetSet,
    /// The block of the last event that was read; empty before the first.
    current: LoadedBlock,
    /// Its index in `blocks`.
    current_number: usize,
    /// What the query is charged for the loaded blocks, and for buffers that outlive them.
    charged_bytes: usize,
    retained_bytes: usize,
    pub(super) effort: ReadEffort,
    next_load_bytes: usize,
    /// The scan needs a single event, whose block has not been opened yet.
    is_lookup: bool,
    backwards: bool,
    /// The stream's number, for noting which event is read.
    stream: usize,
    /// The events of the current block that are known to be strict JSON; `None` until a path needs
    /// to know.
    strict: Option<Range<u64>>,
    columns: [DecodedColumn; Attribute::ALL.len()],
    /// The last principal that a block named by its number.
    principal: (u32, Arc<str>),
}

impl BlockReader {
    /// A reader that has loaded nothing.
    pub fn new(table: Arc<dyn EventTable>, state: Arc<QueryState>) -> BlockReader {
        let stream = state.current_event().stream_number(table.name());
        BlockReader {
            stream,
            table,
            state,
            buffer: BlockBuffer::default(),
            blocks: Vec::new(),
            erased: OffsetSet::default(),
            current: LoadedBlock::default(),
            current_number: 0,
            charged_bytes: 0,
            retained_bytes: 0,
            effort: ReadEffort::default(),
            next_load_bytes: FIRST_LOAD_BYTES,
            is_lookup: false,
            backwards: false,
            strict: None,
            columns: Default::default(),
            principal: Default::default(),
        }
    }

    #[inline]
    pub fn table(&self) -> &dyn EventTable {
        &*self.table
    }

    pub(super) fn state(&self) -> &QueryState {
        &self.state
    }

    /// Continues with another stream.
    pub(super) fn switch(&mut self, table: Arc<dyn EventTable>) {
        self.unload();
        self.stream = self.state.current_event().next_stream_number(self.stream, table.name());
        self.table = table;
    }

    /// Makes errors name this event.
    #[inline]
    pub(super) fn note_current(&self, id: u64) {
        self.state.current_event().set(self.stream, id);
    }

    /// Starts a scan of so many events. Loaded blocks are kept.
    pub fn start(&mut self, events: u64, backwards: bool) {
        self.backwards = backwards;
        self.is_lookup = events == 1;
        // A single event needs only its own block.
        self.next_load_bytes = if events <= 1 { 1 } else { FIRST_LOAD_BYTES };
    }

    /// Goes on with events whose blocks take about so many bytes. What follows them is not needed.
    pub(crate) fn expect_bytes(&mut self, bytes: usize) {
        self.is_lookup = false;
        self.next_load_bytes = bytes.min(FIRST_LOAD_BYTES);
    }

    /// Goes on with so many consecutive events. What follows them is not needed.
    pub(super) fn expect_events(&mut self, events: u64) {
        self.start(if events <= MAX_LOOKUP_EVENTS { 1 } else { events }, self.backwards);
    }

    /// The timestamp of the event.
    #[inline]
    pub fn timestamp_ns(&mut self, id: u64) -> Result<u64, Error> {
        self.seek(id)?;
        Ok(self.current.timestamp_ns)
    }

    /// The event's bytes.
    #[inline]
    pub fn data(&mut self, id: u64) -> Result<&[u8], Error> {
        let range = self.load_data(id)?;
        Ok(&self.buffer[range])
    }

    /// The event's bytes; `None` for a tombstone.
    #[inline]
    pub(super) fn data_unless_erased(&mut self, id: u64) -> Result<Option<&[u8]>, Error> {
        let range = self.load_data(id)?;
        Ok((!range.is_empty() || !self.erased.contains(id)).then(|| &self.buffer[range]))
    }

    /// The event's bytes, and where they have a value at a path.
    pub(super) fn find_path(
        &mut self,
        path: &PathColumn,
        id: u64,
    ) -> Result<(&[u8], Option<FoundValue>), Error> {
        let range = self.load_data(id)?;
        if range.is_empty() && self.erased.contains(id) {
            return Ok((&[], Some(None)));
        }
        let is_strict = self.strict_events().contains(&id);
        let found = path.find(&self.buffer[range.clone()], is_strict);
        if found.is_some() && !is_strict {
            self.note_strict(id);
        }
        Ok((&self.buffer[range], found))
    }

    #[inline(always)]
    fn load_data(&mut self, id: u64) -> Result<Range<usize>, Error> {
        self.seek(id)?;
        self.note_current(id);
        let index = (id - self.current.first_id) as usize;
        let start = if index == 0 { self.current.data_at } else { self.end_of(index - 1)? };
        let range = start..self.end_of(index)?;
        self.fetch(range.clone())?;
        Ok(range)
    }

    /// An attribute of the event as it is stored; empty if the event has none.
    #[inline(always)]
    pub(crate) fn attribute(&mut self, attribute: Attribute, id: u64) -> Result<&[u8], Error> {
        self.load_attribute(attribute, id)?;
        self.note_current(id);
        let index = (id - self.current.first_id) as usize;
        Ok(self.columns[attribute_slot(attribute)].value(&self.buffer, index))
    }

    /// An attribute that is a string, as valid UTF-8.
    #[inline(always)]
    pub fn text_attribute(&mut self, attribute: Attribute, id: u64) -> Result<&[u8], Error> {
        self.load_attribute(attribute, id)?;
        self.note_current(id);
        let index = (id - self.current.first_id) as usize;
        let value = self.columns[attribute_slot(attribute)].value(&self.buffer, index);
        // For short strings, the test for ASCII is several times faster.
        match value.is_ascii() || str::from_utf8(value).is_ok() {
            true => Ok(value),
            false => Err(self.malformed(attribute, id)),
        }
    }

    #[inline(always)]
    fn load_attribute(&mut self, attribute: Attribute, id: u64) -> Result<(), Error> {
        self.seek(id)?;
        match self.columns[attribute_slot(attribute)].block == Some(self.current.first_id) {
            true => Ok(()),
            false => self.decode(attribute, id),
        }
    }

    fn decode(&mut self, attribute: Attribute, id: u64) -> Result<(), Error> {
        let section = match &self.buffer.partial {
            Some(partial) => partial.outline.column(attribute),
            None => self.section()?,
        };
        self.fetch(section.clone())?;
        let ids = self.current.first_id..self.current.end_id;
        let column = &mut self.columns[attribute_slot(attribute)];
        let bytes_before = column.bytes();
        let decoded = column.decode(attribute, &self.buffer, section, ids);
        let grown = column.bytes() - bytes_before;
        if grown > 0 {
            self.retain(grown)?;
        }
        decoded.ok_or_else(|| self.malformed(attribute, id))
    }

    /// Returns the next consecutive events of `ids` whose subjects may match, and removes them and
    /// the skipped ones from `ids`. It searches only one block, so the result can be empty.
    pub(super) fn take_matches(
        &mut self,
        ids: &mut Range<u64>,
        wanted: &SubjectMatcher,
    ) -> Result<Range<u64>, Error> {
        let next = if self.backwards { ids.end - 1 } else { ids.start };
        self.load_attribute(Attribute::Subject, next)?;
        let LoadedBlock { first_id, end_id, .. } = self.current;
        let (column, buffer) = (&self.columns[attribute_slot(Attribute::Subject)], &*self.buffer);
        let count_until = |ids: Range<u64>, is_match: bool| {
            let indexes = (ids.start - first_id) as usize..(ids.end - first_id) as usize;
            match self.backwards {
                true => column.count_until(buffer, indexes.rev(), wanted, is_match) as u64,
                false => column.count_until(buffer, indexes, wanted, is_match) as u64,
            }
        };
        let (low, high) = (ids.start.max(first_id), ids.end.min(end_id));
        let before = ids.end - ids.start;
        let run = if self.backwards {
            let end = high - count_until(low..high, true);
            ids.end = end - count_until(low..end, false);
            ids.end..end
        } else {
            let start = low + count_until(low..high, true);
            ids.start = start + count_until(start..high, false);
            start..ids.start
        };
        self.effort.cost += COMPARISON_COST * (before - (ids.end - ids.start));
        Ok(run)
    }

    /// Who wrote the event, as far as its block says.
    pub fn origin(&mut self, id: u64) -> Result<Origin<'_>, Error> {
        self.seek(id)?;
        self.note_current(id);
        // A shared block keeps its origin for the other events.
        if self.erased.contains(id) {
            return Ok(Origin::default());
        }
        let writer_number = self.current.writer_number;
        if writer_number != self.principal.0 {
            self.principal =
                (writer_number, self.table.principal(writer_number).unwrap_or_default());
        }
        let section = self.section()?;
        self.fetch(section.clone())?;
        Ok(self.parse_section(section)?.origin().unwrap_or(Origin::new(&self.principal.1, None)))
    }

    /// Where the attributes of the current block are in the buffer.
    fn section(&mut self) -> Result<Range<usize>, Error> {
        let LoadedBlock { first_id, end_id, end_at, .. } = self.current;
        Ok(self.end_of((end_id - first_id - 1) as usize)?..end_at)
    }

    fn parse_section(&self, section: Range<usize>) -> Result<AttributeSection<'_>, Error> {
        let count = (self.current.end_id - self.current.first_id) as u32;
        AttributeSection::parse(&self.buffer[section], count)
            .map_err(|_| self.corrupt_block("the attributes are malformed"))
    }

    #[cold]
    fn corrupt_block(&self, what: &str) -> Error {
        corrupt(self.table.name(), self.current.first_id, what)
    }

    /// The error for an attribute that cannot be read.
    pub(crate) fn malformed(&self, attribute: Attribute, id: u64) -> Error {
        let what = format!("the attribute {} is malformed", attribute.column());
        corrupt(self.table.name(), id, &what)
    }

    /// The events of the current block that are known to be strict JSON.
    #[inline]
    fn strict_events(&mut self) -> &mut Range<u64> {
        let block = &self.current;
        self.strict.get_or_insert_with(|| match is_strict_block(block.chain) {
            true => block.first_id..block.end_id,
            false => 0..0,
        })
    }

    /// Notes that an event is strict JSON. Once all events of the block are known to be, the block
    /// is remembered.
    #[inline]
    fn note_strict(&mut self, id: u64) {
        let LoadedBlock { first_id, end_id, chain, .. } = self.current;
        let strict = self.strict_events();
        match id {
            _ if id == strict.end => strict.end += 1,
            _ if id + 1 == strict.start => strict.start = id,
            _ => *strict = id..id + 1,
        }
        if *strict == (first_id..end_id) {
            note_strict_block(chain);
        }
    }

    /// Where the event with this index in the current block ends in the buffer.
    #[inline(always)]
    fn end_of(&mut self, index: usize) -> Result<usize, Error> {
        let at = self.current.ends_at + index * 4;
        self.fetch(at..at + 4)?;
        let end = self.buffer[at..].first_chunk().map(|end| u32::from_le_bytes(*end) as usize);
        end.and_then(|end| self.current.data_at.checked_add(end))
            .filter(|end| *end <= self.current.end_at)
            .ok_or_else(|| self.corrupt_block("an event ends outside its block"))
    }

    /// Makes a range of the buffer valid.
    #[inline(always)]
    fn fetch(&mut self, range: Range<usize>) -> Result<(), Error> {
        let Some(partial) = &mut self.buffer.partial else { return Ok(()) };
        match partial.fetch(range, &mut self.buffer.pages)? {
            Some(0) => {}
            Some(bytes) => self.effort.cost += READ_COST + bytes as u64,
            None if self.table.has_removed(self.current.first_id..self.current.end_id) => {
                return Err(removed_meanwhile(self.table.name()));
            }
            None => {
                self.table.load(self.current.first_id, 1, false)?;
                return Err(self.corrupt_block("two reads of the block returned different bytes"));
            }
        }
        Ok(())
    }

    /// Makes a block current of which only a few events are needed.
    pub(super) fn open_in_part(&mut self, block: &BlockLocation) -> Result<(), Error> {
        let source = self.table.partial_reads().filter(|_| !self.find(block.first_offset));
        let Some(source) = source else { return Ok(()) };
        // A tombstone's layout differs from that of the stored block.
        let is_removed = self.table.has_removed(block.first_offset..block.end_offset());
        let Some(partial) = source.open(block).filter(|_| !is_removed) else {
            self.expect_bytes(1);
            self.seek(block.first_offset)?;
            if is_removed {
                return Ok(());
            }
            let section = self.section()?;
            let section = (section.start, self.parse_section(section)?);
            let LoadedBlock { chain, writer_number, .. } = self.current;
            source.remember(block, BlockOutline::new(&self.buffer, section, chain, writer_number));
            return Ok(());
        };
        self.unload();
        if block.len() > self.buffer.pages.len() {
            // The next blocks are probably of a similar size.
            let bytes = block.len() + block.len() / 8;
            self.retain(bytes - self.buffer.pages.len())?;
            self.buffer.pages = vec![0; bytes];
        }
        self.push(LoadedBlock {
            first_id: block.first_offset,
            end_id: block.end_offset(),
            timestamp_ns: block.timestamp_ns,
            ends_at: BLOCK_HEADER_BYTES,
            data_at: BLOCK_HEADER_BYTES + 4 * block.count as usize,
            end_at: BLOCK_HEADER_BYTES + block.body_len as usize,
            chain: partial.outline.chain,
            writer_number: partial.outline.writer_number,
        });
        self.buffer.partial = Some(partial);
        self.seek(block.first_offset)
    }

    #[inline]
    fn push(&mut self, block: LoadedBlock) {
        self.effort.block_bytes += (BLOCK_HEADER_BYTES + block.end_at - block.ends_at) as u64;
        self.effort.block_events += block.end_id - block.first_id;
        self.blocks.push(block);
    }

    /// Makes the block of an event the current one, and loads it if necessary.
    #[inline(always)]
    pub(crate) fn seek(&mut self, id: u64) -> Result<(), Error> {
        if self.current.contains(id) || self.find(id) {
            return Ok(());
        }
        self.seek_unloaded(id)
    }

    fn seek_unloaded(&mut self, id: u64) -> Result<(), Error> {
        let block = if std::mem::take(&mut self.is_lookup) { self.table.locate(id)? } else { None };
        match block.filter(PartialReads::suits) {
            Some(block) => self.open_in_part(&block)?,
            None => self.load(id)?,
        }
        if self.find(id) {
            return Ok(());
        }
        Err(corrupt(self.table.name(), id, "the loaded blocks do not hold the event"))
    }

    /// Makes the loaded block with the event the current one, if there is one.
    fn find(&mut self, id: u64) -> bool {
        // If events were appended one at a time, a scan moves to the next block for each row.
        let step = if self.backwards { -1 } else { 1 };
        let mut number = self.current_number.wrapping_add_signed(step);
        if self.blocks.get(number).is_none_or(|block| !block.contains(id)) {
            number = self.blocks.partition_point(|block| block.end_id <= id);
        }
        let Some(block) = self.blocks.get(number).filter(|block| block.contains(id)) else {
            return false;
        };
        self.current = *block;
        self.current_number = number;
        self.strict = None;
        true
    }

    /// Drops the loaded blocks.
    pub(super) fn unload(&mut self) {
        self.current = LoadedBlock::default();
        (self.buffer.whole, self.buffer.partial) = (Bytes::new(), None);
        self.blocks.clear();
        self.erased = OffsetSet::default();
        self.columns.iter_mut().for_each(|column| column.block = None);
        self.state.account.release(std::mem::take(&mut self.charged_bytes));
    }

    fn load(&mut self, id: u64) -> Result<(), Error> {
        // The old buffer is released first, so that the query holds only one for each cursor.
        self.unload();
        let (table, mut at) = (self.table.clone(), 0);
        let loaded = table.visit(id, self.next_load_bytes, self.backwards, &mut |view| {
            self.add(at, view);
            at += view.header.block_len();
        });
        let charged = loaded.and_then(|buffer| self.charge(buffer.len()).map(|()| buffer));
        let buffer = charged.inspect_err(|_| self.unload())?;
        self.effort.cost += READ_COST + buffer.len() as u64;
        self.buffer.whole = buffer;
        if self.next_load_bytes >= FIRST_LOAD_BYTES {
            self.next_load_bytes = (self.next_load_bytes * 2).min(LARGEST_LOAD_BYTES);
        }
        Ok(())
    }

    /// Charges the query until the next blocks are loaded.
    fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        if !self.state.account.charge(bytes) {
            return Err(self.state.memory_exceeded());
        }
        self.charged_bytes += bytes;
        Ok(())
    }

    /// Charges the query until the reader is dropped.
    fn retain(&mut self, bytes: usize) -> Result<(), Error> {
        if !self.state.account.charge(bytes) {
            return Err(self.state.memory_exceeded());
        }
        self.retained_bytes += bytes;
        Ok(())
    }

    /// Notes the layout of a block that starts at `at` in the buffer.
    fn add(&mut self, at: usize, view: &BlockView<'_>) {
        let header = &view.header;
        let ends_at = at + BLOCK_HEADER_BYTES;
        let ends_bytes = usize::try_from(header.count).unwrap_or(usize::MAX).saturating_mul(4);
        let block = LoadedBlock {
            first_id: header.first_offset,
            end_id: header.first_offset.saturating_add(u64::from(header.count)),
            timestamp_ns: header.timestamp_ns,
            ends_at,
            data_at: ends_at.saturating_add(ends_bytes),
            end_at: ends_at.saturating_add(header.body_len as usize),
            chain: header.chain.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes)),
            writer_number: view.writer_number(),
        };
        if header.has_attributes()
            && let Some(erased) = view.erased()
        {
            erased.ranges().into_iter().for_each(|range| self.erased.insert(range));
        }
        self.push(block);
    }
}

impl Drop for BlockReader {
    fn drop(&mut self) {
        self.state.account.release(self.charged_bytes + self.retained_bytes);
    }
}

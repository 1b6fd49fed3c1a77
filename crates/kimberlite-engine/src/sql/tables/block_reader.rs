//! Reads the events of a stream, and no more blocks than necessary.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_wire::attributes::AttributeSection;
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockView};
use kimberlite_wire::{Attribute, Error, ErrorCode, Origin};

use super::attributes::DecodedColumn;
use crate::sql::EventTable;
use crate::sql::json::{is_strict_block, note_strict_block};
use crate::sql::running::QueryState;

/// A scan begins with a small read and doubles it each time, so that a LIMIT reads little and a
/// long scan takes few reads.
const FIRST_LOAD_BYTES: usize = 32 << 10;
const LARGEST_LOAD_BYTES: usize = 256 << 10;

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

/// Some blocks of a stream, loaded and checked.
pub(crate) struct BlockReader {
    table: Arc<dyn EventTable>,
    state: Arc<QueryState>,
    buffer: Bytes,
    blocks: Vec<LoadedBlock>,
    /// The block of the last event that was read; empty before the first.
    current: LoadedBlock,
    charged_bytes: usize,
    next_load_bytes: usize,
    backwards: bool,
    /// The stream's number, for noting which event is read.
    stream: usize,
    /// Whether all events of the current block are known to be strict JSON.
    is_strict: bool,
    /// The events of the current block before this one are known to be.
    strict_until: u64,
    /// The attributes that were asked for.
    columns: Vec<DecodedColumn>,
    /// The last principal that a block named by its number.
    principal: (u32, Arc<str>),
}

impl BlockReader {
    /// A reader that has loaded nothing.
    pub(crate) fn new(table: Arc<dyn EventTable>, state: Arc<QueryState>) -> BlockReader {
        let stream = state.current_event().stream_number(table.name());
        BlockReader {
            stream,
            table,
            state,
            buffer: Bytes::new(),
            blocks: Vec::new(),
            current: LoadedBlock::default(),
            charged_bytes: 0,
            next_load_bytes: FIRST_LOAD_BYTES,
            backwards: false,
            is_strict: false,
            strict_until: 0,
            columns: Vec::new(),
            principal: Default::default(),
        }
    }

    pub(crate) fn table(&self) -> &dyn EventTable {
        &*self.table
    }

    /// Starts a scan of so many events. Loaded blocks are kept.
    pub(crate) fn start(&mut self, events: u64, backwards: bool) {
        self.backwards = backwards;
        // A single event needs only its own block.
        self.next_load_bytes = if events <= 1 { 1 } else { FIRST_LOAD_BYTES };
    }

    /// Goes on with events whose blocks take about so many bytes. What follows them is not needed.
    pub(crate) fn expect_bytes(&mut self, bytes: usize) {
        self.next_load_bytes = bytes.min(FIRST_LOAD_BYTES);
    }

    /// The timestamp of the event.
    pub(crate) fn timestamp_ns(&mut self, id: u64) -> Result<u64, Error> {
        self.seek(id)?;
        Ok(self.current.timestamp_ns)
    }

    /// The event's bytes.
    pub(crate) fn data(&mut self, id: u64) -> Result<&[u8], Error> {
        self.seek(id)?;
        self.state.current_event().set(self.stream, id);
        let index = usize::try_from(id - self.current.first_id).unwrap_or(usize::MAX);
        let start = match index {
            0 => Some(0),
            _ => self.end_of(index - 1),
        };
        let end = self.end_of(index);
        let data = start.zip(end).and_then(|(start, end)| {
            let at = self.current.data_at;
            self.buffer.get(at.checked_add(start)?..at.checked_add(end)?)
        });
        data.ok_or_else(|| corrupt(self.table.name(), id, "an event ends outside its block"))
    }

    /// An attribute of the event as it is stored; empty if the event has none.
    pub(crate) fn attribute(&mut self, attribute: Attribute, id: u64) -> Result<&[u8], Error> {
        self.seek(id)?;
        self.state.current_event().set(self.stream, id);
        let LoadedBlock { first_id, end_id, .. } = self.current;
        let index_of = |id| usize::try_from(id - first_id).unwrap_or(usize::MAX);
        let section = self
            .section()
            .and_then(|section| self.buffer.get(section))
            .ok_or_else(|| self.malformed(attribute, id))?;
        let known = self.columns.iter().position(|column| column.attribute == attribute);
        let at = known.unwrap_or_else(|| {
            self.columns.push(DecodedColumn::new(attribute));
            self.columns.len() - 1
        });
        let column = &mut self.columns[at];
        if column.block != Some(first_id) {
            let bytes_before = column.bytes();
            let decoded = column.decode(section, first_id..end_id);
            let grown = column.bytes() - bytes_before;
            if !self.state.account.charge(grown) {
                return Err(self.state.memory_exceeded());
            }
            self.charged_bytes += grown;
            decoded.ok_or_else(|| self.malformed(attribute, id))?;
        }
        self.columns[at].value(section, index_of(id)).ok_or_else(|| self.malformed(attribute, id))
    }

    /// Who wrote the event, as far as its block says.
    pub(crate) fn origin(&mut self, id: u64) -> Result<Origin<'_>, Error> {
        self.seek(id)?;
        self.state.current_event().set(self.stream, id);
        let LoadedBlock { first_id, end_id, writer_number, .. } = self.current;
        if writer_number != self.principal.0 {
            self.principal =
                (writer_number, self.table.principal(writer_number).unwrap_or_default());
        }
        let parse = |section| {
            let count = u32::try_from(end_id - first_id).ok()?;
            AttributeSection::parse(self.buffer.get(section)?, count).ok()
        };
        let malformed = || corrupt(self.table.name(), id, "the attributes are malformed");
        let section = self.section().and_then(parse).ok_or_else(malformed)?;
        Ok(section.origin().unwrap_or(Origin::new(&self.principal.1, None)))
    }

    /// Where the attributes of the current block are in the buffer.
    fn section(&self) -> Option<std::ops::Range<usize>> {
        let LoadedBlock { first_id, end_id, data_at, end_at, .. } = self.current;
        let data_bytes = self.end_of(usize::try_from(end_id - first_id - 1).ok()?)?;
        Some(data_at.checked_add(data_bytes)?..end_at)
    }

    /// The error for an attribute that cannot be read.
    pub(crate) fn malformed(&self, attribute: Attribute, id: u64) -> Error {
        let what = format!("the attribute {} is malformed", attribute.column());
        corrupt(self.table.name(), id, &what)
    }

    /// Whether an event of the current block is known to be strict JSON.
    pub(crate) fn is_strict(&self, id: u64) -> bool {
        self.is_strict || id < self.strict_until
    }

    /// Notes that it is. Once all events of the block are known to be, the block is remembered.
    pub(crate) fn note_strict(&mut self, id: u64) {
        if id == self.strict_until {
            self.strict_until += 1;
            if self.strict_until == self.current.end_id {
                self.is_strict = true;
                note_strict_block(self.current.chain);
            }
        }
    }

    #[inline(always)]
    fn end_of(&self, index: usize) -> Option<usize> {
        let at = self.current.ends_at.checked_add(index.checked_mul(4)?)?;
        let bytes = self.buffer.get(at..at.checked_add(4)?)?;
        usize::try_from(u32::from_le_bytes(bytes.try_into().ok()?)).ok()
    }

    /// Makes the block of an event the current one, and loads it if necessary.
    pub(crate) fn seek(&mut self, id: u64) -> Result<(), Error> {
        if self.current.first_id <= id && id < self.current.end_id {
            return Ok(());
        }
        if self.find(id) {
            return Ok(());
        }
        self.load(id)?;
        if self.find(id) {
            return Ok(());
        }
        Err(corrupt(self.table.name(), id, "the loaded blocks do not hold the event"))
    }

    /// Makes the loaded block with the event the current one, if there is one.
    fn find(&mut self, id: u64) -> bool {
        let after = self.blocks.partition_point(|block| block.first_id <= id);
        let block = after.checked_sub(1).and_then(|at| self.blocks.get(at));
        match block {
            Some(block) if id < block.end_id => {
                self.current = *block;
                self.is_strict = is_strict_block(block.chain);
                self.strict_until = block.first_id;
                true
            }
            _ => false,
        }
    }

    fn load(&mut self, id: u64) -> Result<(), Error> {
        // The old buffer is released first, so that the query holds only one for each cursor.
        self.current = LoadedBlock::default();
        self.buffer = Bytes::new();
        self.blocks.clear();
        self.columns.clear();
        self.state.account.release(std::mem::take(&mut self.charged_bytes));
        let (buffer, count) = self.table.load(id, self.next_load_bytes, self.backwards)?;
        if !self.state.account.charge(buffer.len()) {
            return Err(self.state.memory_exceeded());
        }
        self.charged_bytes = buffer.len();
        self.buffer = buffer;
        if self.next_load_bytes >= FIRST_LOAD_BYTES {
            self.next_load_bytes = (self.next_load_bytes * 2).min(LARGEST_LOAD_BYTES);
        }
        self.blocks.reserve(count);
        self.index(id)
    }

    /// Charges the query for what its scan holds besides the blocks, until the next ones are
    /// loaded.
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        if !self.state.account.charge(bytes) {
            return Err(self.state.memory_exceeded());
        }
        self.charged_bytes += bytes;
        Ok(())
    }

    /// Checks the loaded blocks and finds their places.
    fn index(&mut self, id: u64) -> Result<(), Error> {
        let mut at = 0;
        while at < self.buffer.len() {
            let parsed = BlockView::parse(&self.buffer[at..]);
            let (view, consumed) = match parsed {
                Ok(Some(parsed)) => parsed,
                Ok(None) => return Err(corrupt(self.table.name(), id, "the block is incomplete")),
                Err(error) => {
                    return Err(corrupt(self.table.name(), id, &error.to_string()));
                }
            };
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
            if self.blocks.last().is_some_and(|last| last.end_id != block.first_id) {
                return Err(corrupt(self.table.name(), id, "its blocks are not consecutive"));
            }
            self.blocks.push(block);
            at += consumed.max(1);
        }
        Ok(())
    }
}

impl Drop for BlockReader {
    fn drop(&mut self) {
        self.state.account.release(self.charged_bytes);
    }
}

fn corrupt(stream: &str, id: u64, what: &str) -> Error {
    let detail = format!("stream {stream:?}, at or near offset {id}: {what}");
    Error::new(ErrorCode::Corruption, detail).with_value(id)
}

//! What a group has decided and the log does not hold yet. It is dropped if the group fails, so
//! that the applied state never has to be undone.

use std::collections::{HashMap, HashSet};

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::block::{BlockDraft, BlockWriter, Hash, write_block_by};
use kimberlite_wire::{DataClass, EventBatch};

use super::staged_retention::StagedRetention;
use super::staged_values::StagedValues;
use super::{bodies, salts};
use crate::queue::{BlockBodies, BlockBody};
use crate::state::{AppendOutcome, NamedReader, RecentClaims, SummaryTypes};

/// The end of a stream, as the group has left it so far.
#[derive(Debug)]
pub(super) struct StagedStream {
    pub(super) tenant_id: u64,
    pub(super) stream_id: u64,
    pub(super) is_internal: bool,
    is_phi: bool,
    pub(super) next_offset: u64,
    head: Hash,
    /// Who wrote the events that are added. A block has one writer.
    writer: BlockWriter,
    /// Small batches that wait to share a block.
    waiting: Vec<EventBatch>,
    waiting_bytes: usize,
    waiting_count: u32,
    /// Whether the current append entry has events of this stream.
    pub(super) is_in_entry: bool,
    pub(super) values: StagedValues,
}

impl StagedStream {
    pub(super) fn new(
        tenant_id: u64,
        stream_id: u64,
        is_internal: bool,
        data_class: DataClass,
        (next_offset, head): (u64, Hash),
    ) -> StagedStream {
        StagedStream {
            tenant_id,
            stream_id,
            is_internal,
            is_phi: data_class == DataClass::Phi,
            next_offset,
            head,
            writer: BlockWriter::Number(0),
            waiting: Vec::new(),
            waiting_bytes: 0,
            waiting_count: 0,
            is_in_entry: false,
            values: StagedValues::default(),
        }
    }

    /// Says who wrote the next events.
    pub(super) fn set_writer(&mut self, writer: &BlockWriter, sink: &mut BlockSink) {
        if self.writer != *writer {
            self.flush(sink);
            self.writer = writer.clone();
        }
    }

    /// Adds a small batch. Writes the block of those before it if it cannot join them.
    pub(super) fn push_small(
        &mut self,
        batch: &EventBatch,
        separates_subjects: bool,
        sink: &mut BlockSink,
    ) {
        let bytes = batch.stored_bytes();
        // Even `pack_blocks` does not mix the PHI of separate appends.
        let must_separate = (self.is_phi || separates_subjects)
            && self.waiting.last().is_some_and(|last| !bodies::have_one_subject(last, batch));
        if must_separate || self.waiting_bytes + bytes > bodies::SHARED_BODY_BYTES {
            self.flush(sink);
        }
        self.waiting_bytes += bytes;
        self.waiting_count += batch.count();
        self.advance(batch);
        self.waiting.push(batch.clone());
    }

    /// Writes a block whose body was hashed before.
    pub(super) fn push_body(&mut self, body: &BlockBody, sink: &mut BlockSink) {
        let BlockBody { events, digests, writer } = body;
        let writer = match self.writer {
            // The number was not known yet when the body was hashed.
            BlockWriter::Number(number) => &BlockWriter::Number(number),
            BlockWriter::Field(_) => writer,
        };
        self.flush(sink);
        let first_offset = self.next_offset;
        self.advance(events);
        self.write(first_offset, events.count(), *digests, events.payload(), writer, sink);
    }

    /// Writes blocks whose bodies already end with their salts and writer.
    pub(super) fn push_separate(&mut self, bodies: &BlockBodies, sink: &mut BlockSink) {
        self.flush(sink);
        let (mut first_offset, mut start) = (self.next_offset, 0);
        self.advance(&bodies.events);
        for &(end, count, digests) in &bodies.blocks {
            let body = &bodies.bytes[start..end];
            self.write(first_offset, count, digests, body, &BlockWriter::Number(0), sink);
            (first_offset, start) = (first_offset + u64::from(count), end);
        }
    }

    fn advance(&mut self, batch: &EventBatch) {
        // Events with attributes always have their writer in a field.
        if matches!(self.writer, BlockWriter::Field(_)) {
            self.values.add(self.next_offset, batch);
        }
        self.next_offset += u64::from(batch.count());
    }

    /// Writes the block of the small batches that wait.
    pub(super) fn flush(&mut self, sink: &mut BlockSink) {
        if self.waiting.is_empty() {
            return;
        }
        let writer = &salts::salted(&self.writer);
        let waiting = std::mem::take(&mut self.waiting);
        let count = std::mem::take(&mut self.waiting_count);
        self.waiting_bytes = 0;
        let first_offset = self.next_offset - u64::from(count);
        match waiting.as_slice() {
            [only] => {
                let body = only.payload();
                self.write(
                    first_offset,
                    count,
                    writer.digests(body, only.crc()),
                    body,
                    writer,
                    sink,
                );
            }
            several => {
                let mut body = std::mem::take(&mut sink.joined);
                body.clear();
                EventBatch::join(several, &mut body);
                let crc = crc32c::crc32c(&body);
                self.write(first_offset, count, writer.digests(&body, crc), &body, writer, sink);
                sink.joined = body;
            }
        }
        // The next block reuses the list's memory.
        self.waiting = waiting;
        self.waiting.clear();
    }

    fn write(
        &mut self,
        first_offset: u64,
        count: u32,
        (content, body_crc): (Hash, u32),
        body: &[u8],
        writer: &BlockWriter,
        sink: &mut BlockSink,
    ) {
        let draft = BlockDraft {
            tenant_id: self.tenant_id,
            stream_id: self.stream_id,
            first_offset,
            timestamp_ns: sink.timestamp_ns,
            count,
            content,
            body_crc,
        };
        self.head = write_block_by(&mut sink.blocks, &self.head, &draft, body, writer);
        sink.block_count += 1;
    }
}

/// The blocks of the current append entry.
#[derive(Debug, Default)]
pub(super) struct BlockSink {
    pub(super) blocks: Vec<u8>,
    pub(super) block_count: u32,
    pub(super) timestamp_ns: u64,
    /// Reused for bodies that several batches share.
    joined: Vec<u8>,
}

impl BlockSink {
    /// A sink that writes into `blocks`, an empty buffer.
    pub(super) fn new(blocks: Vec<u8>, timestamp_ns: u64) -> BlockSink {
        BlockSink { blocks, timestamp_ns, ..BlockSink::default() }
    }
}

/// What the group did with a tenant's number.
#[derive(Clone, Copy, Debug)]
pub(super) enum StagedTenant {
    Created { audit_stream_id: u64, position: u64 },
    Deleted { position: u64 },
}

/// A stream that the group creates.
#[derive(Clone, Debug)]
pub(super) struct StagedName {
    /// As it was created, not folded.
    pub(super) name: String,
    pub(super) stream_id: u64,
    pub(super) data_class: DataClass,
    pub(super) position: u64,
}

/// What the group did for a producer.
#[derive(Debug, Default)]
pub(super) struct StagedProducer {
    /// The tenant and principal of a producer that the group opens.
    pub(super) opened: Option<(u64, String)>,
    pub(super) acked_below: u64,
    pub(super) outcomes: HashMap<u64, AppendOutcome>,
}

/// Everything that a group has decided.
#[derive(Debug, Default)]
pub(super) struct StagedChanges {
    pub(super) streams: HashMap<u64, StagedStream>,
    pub(super) tenants: HashMap<u64, StagedTenant>,
    /// By tenant and folded name.
    pub(super) names: HashMap<(u64, String), StagedName>,
    /// By tenant: how many streams the group creates, without audit streams.
    pub(super) more_streams: HashMap<u64, u64>,
    /// By tenant: the stream id of a ledger that the group creates.
    pub(super) ledgers: HashMap<u64, u64>,
    /// By stream: the next offset of the last head that the group adds.
    pub(super) covered: HashMap<u64, u64>,
    pub(super) producers: HashMap<u64, StagedProducer>,
    pub(super) expired: HashSet<u64>,
    /// By tenant: how many more producers it has than before the group.
    pub(super) more_producers: HashMap<u64, i64>,
    /// How many outcomes of appends the group adds.
    pub(super) outcomes: usize,
    /// How many outcomes of the applied state the group forgets with the producers that it expires.
    pub(super) forgotten: usize,
    /// The principals that the group numbers, in order.
    pub(super) principals: Vec<String>,
    /// By tenant and name; `None` for one that the group deletes.
    pub(super) readers: HashMap<(u64, String), Option<NamedReader>>,
    /// The tenants and names of the views that the group changes, at most one per tenant.
    pub(super) views: Vec<(u64, String)>,
    /// The tenants whose indexes the group changes.
    pub(super) indexed_tenants: Vec<u64>,
    /// By stream and unique index: the claims of the group's events.
    pub(super) claims: HashMap<(u64, u64), RecentClaims>,
    /// By tenant with a quota: at least what the group's appends add to its usage.
    pub(super) usage: HashMap<u64, u64>,
    pub(super) retention: HashMap<u64, StagedRetention>,
    /// By stream: the summary types that the group registers.
    pub(super) summaries: HashMap<u64, SummaryTypes>,
    /// The tenants for which the group adds removal records.
    pub(super) removing: HashSet<u64>,
    /// The streams in which they erase events, each with the events whose subjects they may affect.
    pub(super) erasing: HashMap<u64, OffsetSet>,
    /// The streams in which they expire events, each with its new first offset.
    pub(super) expiring: HashMap<u64, u64>,
    /// By stream: the ranges that the group's records expire after retained events.
    pub(super) expiring_ranges: HashMap<u64, OffsetSet>,
    /// The streams that the group deletes.
    pub(super) deleted: HashSet<u64>,
    /// Whether the group adds the command `RequireFormat6`.
    pub(super) has_format_6: bool,
    pub(super) last_stream_id: u64,
    pub(super) last_producer_id: u64,
}

//! Entries: the unit of the log, the same bytes on every member of a database.
//!
//! ```text
//! 0  magic 4 "KMBE"    4  header_crc 4 (CRC-32C of 8..72)
//! 8  version 1         9  kind 1          10 flags 2       12 entry_len 4
//! 16 term 8           24 index 8          32 epoch 8       40 ordinal 8
//! 48 timestamp_ns 8   56 request_count 4  60 block_count 4
//! 64 meta_crc 4 (CRC-32C of the request rows or of the body)   68 reserved 4
//! 72 request rows of 56 bytes each, or a command's body; then blocks
//! ```
//! `entry_len` counts the header, the rows or body, and the blocks. Entries begin at multiples of
//! eight; the bytes between `entry_len` and the next such multiple are zero.

use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BLOCK_MAGIC, BlockHeader};
use kimberlite_wire::stored_block::StoredBlock;

use super::bytes::{padded, u16_at, u32_at, u64_at};
use super::placement::{PlacementCheck, PlacementDigest};

/// The length of an entry's header, in bytes.
pub const ENTRY_HEADER_BYTES: usize = 72;
/// The length of a request row, in bytes.
pub const REQUEST_ROW_BYTES: usize = 56;

pub(crate) const ENTRY_MAGIC: [u8; 4] = *b"KMBE";
const ENTRY_VERSION: u8 = 1;

/// The kind of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// Accepted appends: request rows and the blocks that hold their events.
    Append = 1,
    /// Empty: a new leader commits one to learn which entries are committed.
    Blank = 2,
    /// The members of the cluster; has a body.
    Membership = 3,
    /// A command to the state machine (catalogue, producers, tenants); has a body.
    Command = 4,
    /// Begins a sequencer's epoch.
    Begin = 5,
    /// Only a timestamp, so that reads as of a point in time can be answered.
    Time = 6,
}

impl EntryKind {
    /// The kind with this number, if there is one.
    pub const fn from_number(number: u8) -> Option<EntryKind> {
        Some(match number {
            1 => EntryKind::Append,
            2 => EntryKind::Blank,
            3 => EntryKind::Membership,
            4 => EntryKind::Command,
            5 => EntryKind::Begin,
            6 => EntryKind::Time,
            _ => return None,
        })
    }

    /// Whether entries of this kind have a body instead of request rows and blocks.
    pub const fn has_body(self) -> bool {
        matches!(self, EntryKind::Membership | EntryKind::Command)
    }
}

/// The header of an entry, decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryHeader {
    /// The kind of the entry.
    pub kind: EntryKind,
    /// Reserved; zero.
    pub flags: u16,
    /// The entry's length in bytes: header, rows or body, and blocks, without padding.
    pub entry_len: u32,
    /// The Raft term; 1 for a log without a cluster.
    pub term: u64,
    /// The entry's index, from 1, without gaps.
    pub index: u64,
    /// The epoch of the sequencer that wrote it.
    pub epoch: u64,
    /// The entry's number within its epoch.
    pub ordinal: u64,
    /// Nanoseconds since the Unix epoch; never less than in the previous entry.
    pub timestamp_ns: u64,
    /// How many request rows follow.
    pub request_count: u32,
    /// How many blocks follow the rows.
    pub block_count: u32,
    /// The CRC-32C of the rows or of the body.
    pub meta_crc: u32,
}

/// One request whose events an entry holds, with enough detail to answer a retry with the outcome
/// of the first attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct RequestRow {
    /// The producer that sent the request; 0 for none.
    pub producer_id: u64,
    /// The producer's sequence number for the request.
    pub sequence: u64,
    /// The producer will not retry any request with a lower sequence number.
    pub acked_below: u64,
    /// The tenant of the stream.
    pub tenant_id: u64,
    /// The stream that the events were appended to.
    pub stream_id: u64,
    /// The offset of the request's first event. Without a stream, see [`EntryDraft::bind_blocks`].
    pub first_offset: u64,
    /// How many events it has.
    pub count: u32,
    /// The CRC-32C of the request's payload; 0 if compaction has removed it.
    pub digest: u32,
}

/// An entry to be committed. The writer assigns its term and index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryDraft {
    /// The kind of the entry.
    pub kind: EntryKind,
    /// The epoch of the sequencer.
    pub epoch: u64,
    /// The entry's number within the epoch.
    pub ordinal: u64,
    /// Nanoseconds since the Unix epoch; not less than in the previous entry.
    pub timestamp_ns: u64,
    /// The requests, for `Append`; otherwise empty.
    pub rows: Vec<RequestRow>,
    /// The body, for `Command` and `Membership`; otherwise empty.
    pub command: Vec<u8>,
    /// Encoded blocks, one after the other, for `Append`; a multiple of eight bytes.
    pub blocks: Vec<u8>,
    /// How many blocks `blocks` holds.
    pub block_count: u32,
}

/// The location of an entry in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EntryLocation {
    /// The entry's index.
    pub index: u64,
    /// The number of the segment that holds it, from 1.
    pub segment: u64,
    /// The byte at which its header begins in the segment's file.
    pub position: u64,
    /// Its length in bytes, header included.
    pub entry_len: u32,
}

/// A complete entry whose checksums match; borrows its bytes.
#[derive(Clone, Copy, Debug)]
pub struct EntryView<'a> {
    header: EntryHeader,
    bytes: &'a [u8],
}

impl<'a> EntryView<'a> {
    /// The header.
    pub fn header(&self) -> &EntryHeader {
        &self.header
    }

    /// The request rows, decoded one by one; only `Append` entries have any.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = RequestRow> + use<'a> {
        let rows = &self.bytes[ENTRY_HEADER_BYTES..self.blocks_position()];
        let rows = if self.header.kind.has_body() { &[][..] } else { rows };
        rows.chunks_exact(REQUEST_ROW_BYTES).map(RequestRow::decode)
    }

    /// The body of a command or membership entry; otherwise empty.
    pub fn command(&self) -> &'a [u8] {
        if self.header.kind.has_body() { &self.bytes[ENTRY_HEADER_BYTES..] } else { &[] }
    }

    /// The blocks, one after the other; empty for kinds without blocks.
    pub fn blocks(&self) -> &'a [u8] {
        &self.bytes[self.blocks_position()..]
    }

    /// The byte within the entry at which its first block begins; its length if it has none.
    pub fn blocks_position(&self) -> usize {
        self.header.blocks_position()
    }

    /// The entry's bytes, without padding.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }
}

impl RequestRow {
    pub(crate) fn decode(row: &[u8]) -> RequestRow {
        RequestRow {
            producer_id: u64_at(row, 0),
            sequence: u64_at(row, 8),
            acked_below: u64_at(row, 16),
            tenant_id: u64_at(row, 24),
            stream_id: u64_at(row, 32),
            first_offset: u64_at(row, 40),
            count: u32_at(row, 48),
            digest: u32_at(row, 52),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for word in [
            self.producer_id,
            self.sequence,
            self.acked_below,
            self.tenant_id,
            self.stream_id,
            self.first_offset,
        ] {
            out.extend_from_slice(&word.to_le_bytes());
        }
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.digest.to_le_bytes());
    }
}

impl EntryHeader {
    /// See [`EntryView::blocks_position`].
    pub(crate) fn blocks_position(&self) -> usize {
        if self.kind.has_body() {
            self.entry_len as usize
        } else {
            ENTRY_HEADER_BYTES + self.request_count as usize * REQUEST_ROW_BYTES
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<EntryHeader, EntryError> {
        let bytes =
            bytes.get(..ENTRY_HEADER_BYTES).ok_or(EntryError::Damaged("an entry is truncated"))?;
        if bytes[..4] != ENTRY_MAGIC {
            return Err(EntryError::Damaged(
                "an entry should begin here, but its magic number is missing",
            ));
        }
        if u32_at(bytes, 4) != crc32c::crc32c(&bytes[8..]) {
            return Err(EntryError::Damaged("the checksum of an entry's header does not match"));
        }
        let (version, kind, flags) = (bytes[8], bytes[9], u16_at(bytes, 10));
        let known = EntryKind::from_number(kind).filter(|_| version == ENTRY_VERSION && flags == 0);
        let Some(kind) = known else {
            return Err(EntryError::Unsupported(format!(
                "an entry with version {version}, kind {kind} and flags {flags}"
            )));
        };
        Ok(EntryHeader {
            kind,
            flags,
            entry_len: u32_at(bytes, 12),
            term: u64_at(bytes, 16),
            index: u64_at(bytes, 24),
            epoch: u64_at(bytes, 32),
            ordinal: u64_at(bytes, 40),
            timestamp_ns: u64_at(bytes, 48),
            request_count: u32_at(bytes, 56),
            block_count: u32_at(bytes, 60),
            meta_crc: u32_at(bytes, 64),
        })
    }
}

/// Why bytes could not be parsed as an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntryError {
    /// Bytes have changed or are missing; says which check failed.
    Damaged(&'static str),
    /// Intact, but of a kind or version that this code does not know; says which.
    Unsupported(String),
}

impl EntryDraft {
    /// An entry without content, epoch or time.
    pub fn of_kind(kind: EntryKind) -> EntryDraft {
        let (rows, command, blocks) = (Vec::new(), Vec::new(), Vec::new());
        let (epoch, ordinal, timestamp_ns, block_count) = (0, 0, 0, 0);
        EntryDraft { kind, epoch, ordinal, timestamp_ns, rows, command, blocks, block_count }
    }

    /// Makes the rows identify all blocks, so that no other intact block can pass for one of them.
    /// The checksum goes into a transaction's row, or else into a new row without a producer.
    pub fn bind_blocks(&mut self) {
        let names_block = self.rows.first().is_some_and(|row| row.stream_id != 0);
        if self.block_count <= u32::from(names_block) {
            return;
        }
        let mut digest = PlacementDigest::default();
        let blocks = block_headers(&self.blocks).take(self.block_count as usize);
        blocks.for_each(|(_, block)| digest.add(&block));
        let first_offset = digest.encode();
        match self.rows.last_mut() {
            Some(row) if row.stream_id == 0 => row.first_offset = first_offset,
            _ => self.rows.push(RequestRow { first_offset, ..RequestRow::default() }),
        }
    }

    /// The length of the encoded entry, without padding.
    pub(crate) fn entry_len(&self) -> u64 {
        let meta = self.rows.len() as u64 * REQUEST_ROW_BYTES as u64 + self.command.len() as u64;
        ENTRY_HEADER_BYTES as u64 + meta + self.blocks.len() as u64
    }

    /// Encodes everything that comes before the blocks.
    pub(crate) fn encode_head(&self, term: u64, index: u64, out: &mut Vec<u8>) {
        let header_at = out.len();
        out.resize(header_at + ENTRY_HEADER_BYTES, 0);
        self.rows.iter().for_each(|row| row.encode(out));
        out.extend_from_slice(&self.command);
        let (header, meta) = out[header_at..].split_at_mut(ENTRY_HEADER_BYTES);
        header[..4].copy_from_slice(&ENTRY_MAGIC);
        header[8] = ENTRY_VERSION;
        header[9] = self.kind as u8;
        // The writer has refused longer entries.
        header[12..16].copy_from_slice(&(self.entry_len() as u32).to_le_bytes());
        let words = [term, index, self.epoch, self.ordinal, self.timestamp_ns];
        for (bytes, word) in header[16..56].chunks_exact_mut(8).zip(words) {
            bytes.copy_from_slice(&word.to_le_bytes());
        }
        let halves = [self.rows.len() as u32, self.block_count, crc32c::crc32c(meta)];
        for (bytes, half) in header[56..68].chunks_exact_mut(4).zip(halves) {
            bytes.copy_from_slice(&half.to_le_bytes());
        }
        let crc = crc32c::crc32c(&header[8..]);
        header[4..8].copy_from_slice(&crc.to_le_bytes());
    }
}

impl<'a> EntryView<'a> {
    /// Parses the entry at the start of `bytes`; also returns its length with padding. Every byte
    /// is covered by a checksum or must be zero.
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<(EntryView<'a>, usize), EntryError> {
        EntryView::parse_visiting(bytes, |_| {})
    }

    /// Like [`EntryView::parse`], and passes each validated block to `visit`.
    pub(crate) fn parse_visiting(
        bytes: &'a [u8],
        mut visit: impl FnMut(&StoredBlock<'_>),
    ) -> Result<(EntryView<'a>, usize), EntryError> {
        let header = EntryHeader::decode(bytes)?;
        if u32_at(bytes, 68) != 0 {
            return Err(EntryError::Unsupported(
                "an entry with a reserved field that is not zero".to_owned(),
            ));
        }
        let entry_len = header.entry_len as usize;
        let meta_end = if header.kind.has_body() {
            entry_len as u64
        } else {
            ENTRY_HEADER_BYTES as u64 + u64::from(header.request_count) * REQUEST_ROW_BYTES as u64
        };
        if entry_len < ENTRY_HEADER_BYTES || meta_end > entry_len as u64 {
            return Err(EntryError::Damaged("an entry is shorter than its request rows"));
        }
        let padded_len = padded(entry_len as u64) as usize;
        let Some(whole) = bytes.get(..padded_len) else {
            return Err(EntryError::Damaged("an entry is longer than its group"));
        };
        let (entry, padding) = whole.split_at(entry_len);
        let (meta, blocks) =
            entry[ENTRY_HEADER_BYTES..].split_at(meta_end as usize - ENTRY_HEADER_BYTES);
        if crc32c::crc32c(meta) != header.meta_crc {
            return Err(EntryError::Damaged(
                "the checksum of an entry's rows or body does not match",
            ));
        }
        if padding.iter().any(|byte| *byte != 0) {
            return Err(EntryError::Damaged("the padding after an entry is not zero"));
        }
        let (view, mut placement) = (EntryView { header, bytes: entry }, PlacementCheck::default());
        check_blocks(blocks, header.block_count, |block| {
            placement.add(&block.header, header.timestamp_ns);
            visit(block);
        })?;
        if !placement.passes(view.rows().map(|row| (row.stream_id, row.first_offset))) {
            return Err(EntryError::Damaged("a block does not belong to its entry"));
        }
        Ok((view, padded_len))
    }
}

/// The position and header of each block, up to the first invalid one.
pub(crate) fn block_headers(blocks: &[u8]) -> impl Iterator<Item = (usize, BlockHeader)> {
    let header_at = |at: usize| Some((at, BlockHeader::decode(blocks.get(at..)?).ok()?));
    std::iter::successors(header_at(0), move |(at, header)| header_at(at + header.block_len()))
}

/// Checks that `blocks` consists of exactly `count` complete blocks.
fn check_blocks(
    mut blocks: &[u8],
    count: u32,
    mut visit: impl FnMut(&StoredBlock<'_>),
) -> Result<(), EntryError> {
    for _ in 0..count {
        match StoredBlock::parse(blocks) {
            Ok(block) => {
                visit(&block);
                blocks = &blocks[block.header.block_len()..];
            }
            Err(_) if BlockHeader::decode(blocks).is_ok_and(|h| h.block_len() > blocks.len()) => {
                return Err(EntryError::Damaged("a block is longer than its entry"));
            }
            Err(e) if is_intact_block(blocks) => {
                return Err(EntryError::Unsupported(e.to_string()));
            }
            Err(_) => return Err(EntryError::Damaged("the checksums of a block do not match")),
        }
    }
    if blocks.is_empty() {
        Ok(())
    } else {
        Err(EntryError::Damaged("an entry is longer than its blocks"))
    }
}

/// Whether a block that could not be parsed has correct checksums and padding. A version that this
/// code does not know has written such a block, so it must never be cut off as a torn write.
fn is_intact_block(block: &[u8]) -> bool {
    let Some((header, rest)) = block.split_at_checked(BLOCK_HEADER_BYTES) else { return false };
    let body_len = u32_at(header, 12) as usize;
    let Some((body, after)) = rest.split_at_checked(body_len) else { return false };
    let padding = body_len.next_multiple_of(8) - body_len;
    header[..4] == BLOCK_MAGIC
        && u32_at(header, 4) == crc32c::crc32c(&header[8..])
        && u32_at(header, 16) == crc32c::crc32c(body)
        && after.iter().take(padding).all(|byte| *byte == 0)
}

//! Blocks: events of one stream as they are stored, sent to readers, and chained by hash. A block
//! is a header of 128 bytes and a body, padded with zeros to a multiple of 8 bytes.

use std::fmt;

use crate::attributes::{
    AttributeSection, ERASED_FIELD, ErasedEvents, MAX_SECTION_BYTES_OF_ONE, SectionError,
};
use crate::checksum;
use crate::error::Error;
use crate::events::PackedEvents;
pub use crate::generated_contract::constant::{
    BLOCK_FLAG_ATTRIBUTES, BLOCK_HEADER_BYTES, BLOCK_VERSION,
};
use crate::generated_contract::{DataClass, ErrorCode, limit};
pub use crate::sha256::Hash;
use crate::sha256::Sha256;

/// The first four bytes of a block.
pub const BLOCK_MAGIC: [u8; 4] = *b"KMBK";
/// A body of several events is at most this long. That of a single event may be longer.
pub const BLOCK_BODY_BYTES: usize = 256 << 10;
/// The largest body: one event of the largest size, its end, and its attributes.
pub const MAX_BLOCK_BODY_BYTES: usize = limit::EVENT_BYTES as usize + 4 + MAX_SECTION_BYTES_OF_ONE;

/// Flags of the forms that exist only in a log; see [`crate::stored_block`].
pub(crate) const FLAG_REDACTED: u8 = 0x20;
pub(crate) const FLAG_EXPIRED: u8 = 0x40;

/// Where a stored header has [`BlockView::writer_number`].
const WRITER_NUMBER_AT: usize = 60;

/// Every chain hash begins with this, so that it cannot be confused with another digest.
const CHAIN_DOMAIN: &[u8] = b"kmb-chain-1";

/// The hash with which the chain of a stream starts.
pub fn genesis(tenant_id: u64, stream_id: u64, name: &str, data_class: DataClass) -> Hash {
    let mut hash = Sha256::new();
    hash.update(&tenant_id.to_le_bytes());
    hash.update(&stream_id.to_le_bytes());
    hash.update(name.as_bytes());
    hash.update(&[data_class.number()]);
    hash.finish()
}

/// The digest of a body as it is stored.
pub fn content_hash(body: &[u8]) -> Hash {
    let mut hash = Sha256::new();
    hash.update(body);
    hash.finish()
}

/// The length of a block with such a body, including header and padding.
pub const fn block_len(body_len: usize) -> usize {
    BLOCK_HEADER_BYTES.saturating_add(body_len.div_ceil(8).saturating_mul(8))
}

/// Why bytes are not a block, or a block not the next one of its chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockError {
    what: &'static str,
    offset: Option<u64>,
    code: ErrorCode,
}

impl BlockError {
    pub(crate) const fn new(what: &'static str) -> BlockError {
        BlockError { what, offset: None, code: ErrorCode::Corruption }
    }

    /// For a block that is intact.
    const fn too_new(offset: u64) -> BlockError {
        let what = "written by a newer version; upgrade Kimberlite here";
        BlockError { what, offset: Some(offset), code: ErrorCode::VersionMismatch }
    }

    pub(crate) const fn at(self, offset: u64) -> BlockError {
        BlockError { offset: Some(offset), ..self }
    }

    /// The first offset of the block, if its header is intact.
    pub const fn offset(&self) -> Option<u64> {
        self.offset
    }
}

impl fmt::Display for BlockError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.offset {
            Some(offset) => write!(f, "the block at offset {offset}: {}", self.what),
            None => write!(f, "a block: {}", self.what),
        }
    }
}

impl std::error::Error for BlockError {}

impl From<BlockError> for Error {
    fn from(e: BlockError) -> Error {
        Error::new(e.code, e.to_string()).with_value(e.offset.unwrap_or(0))
    }
}

/// The header of a block. [`BlockHeader::encode`] adds magic, version, its own length and the
/// checksum; [`BlockHeader::decode`] checks them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockHeader {
    /// [`BLOCK_FLAG_ATTRIBUTES`] or 0. In a log, it also marks redacted and expired blocks.
    pub flags: u8,
    /// Bytes of the body, without padding.
    pub body_len: u32,
    /// CRC-32C of the body.
    pub body_crc: u32,
    /// How many events the body holds; at least one.
    pub count: u32,
    /// The tenant.
    pub tenant_id: u64,
    /// The stream.
    pub stream_id: u64,
    /// The offset of the first event.
    pub first_offset: u64,
    /// When the events were committed, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// The key of an encrypted body; 0 for none.
    pub key_id: u32,
    /// SHA-256 of the body as stored.
    pub content: Hash,
    /// The chain's hash after this block.
    pub chain: Hash,
}

impl BlockHeader {
    /// Its bytes.
    pub fn encode(&self) -> [u8; BLOCK_HEADER_BYTES] {
        self.encode_with(0)
    }

    pub(crate) fn encode_with(&self, writer_number: u32) -> [u8; BLOCK_HEADER_BYTES] {
        let mut out = [0; BLOCK_HEADER_BYTES];
        out[0..4].copy_from_slice(&BLOCK_MAGIC);
        out[8] = BLOCK_VERSION;
        out[9] = self.flags;
        out[10..12].copy_from_slice(&(BLOCK_HEADER_BYTES as u16).to_le_bytes());
        out[12..16].copy_from_slice(&self.body_len.to_le_bytes());
        out[16..20].copy_from_slice(&self.body_crc.to_le_bytes());
        out[20..24].copy_from_slice(&self.count.to_le_bytes());
        out[24..32].copy_from_slice(&self.tenant_id.to_le_bytes());
        out[32..40].copy_from_slice(&self.stream_id.to_le_bytes());
        out[40..48].copy_from_slice(&self.first_offset.to_le_bytes());
        out[48..56].copy_from_slice(&self.timestamp_ns.to_le_bytes());
        out[56..60].copy_from_slice(&self.key_id.to_le_bytes());
        out[WRITER_NUMBER_AT..64].copy_from_slice(&writer_number.to_le_bytes());
        out[64..96].copy_from_slice(&self.content);
        out[96..128].copy_from_slice(&self.chain);
        let crc = checksum::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Reads the header at the start of `bytes`, and checks its checksum, version and bounds.
    pub fn decode(bytes: &[u8]) -> Result<BlockHeader, BlockError> {
        let bytes: &[u8; BLOCK_HEADER_BYTES] =
            bytes.first_chunk().ok_or(BlockError::new("its 128-byte header is truncated"))?;
        if bytes[0..4] != BLOCK_MAGIC {
            return Err(BlockError::new("it does not start with the block magic"));
        }
        if u32_at(bytes, 4) != checksum::crc32c(&bytes[8..]) {
            return Err(BlockError::new("its header's checksum does not match"));
        }
        let header = BlockHeader::decode_unchecked(bytes);
        let header_len = u32_at(bytes, 8) >> 16;
        let fail = |what| Err(BlockError::new(what).at(header.first_offset));
        let is_known = bytes[8] == BLOCK_VERSION
            && header_len as usize == BLOCK_HEADER_BYTES
            && matches!(header.flags & !BLOCK_FLAG_ATTRIBUTES, 0 | FLAG_REDACTED | FLAG_EXPIRED)
            && header.key_id == 0;
        if !is_known {
            return Err(BlockError::too_new(header.first_offset));
        }
        if header.body_len as usize > MAX_BLOCK_BODY_BYTES {
            return fail("its body is longer than allowed");
        }
        if header.count == 0 || u64::from(header.count) * 4 > u64::from(header.body_len) {
            return fail("its event count does not match its body");
        }
        if header.first_offset.checked_add(u64::from(header.count)).is_none() {
            return fail("its offsets exceed 64 bits");
        }
        Ok(header)
    }

    /// Reads the fields of a header that may be damaged, without checking anything.
    #[doc(hidden)]
    #[inline]
    pub fn decode_unchecked(bytes: &[u8; BLOCK_HEADER_BYTES]) -> BlockHeader {
        BlockHeader {
            flags: bytes[9],
            body_len: u32_at(bytes, 12),
            body_crc: u32_at(bytes, 16),
            count: u32_at(bytes, 20),
            tenant_id: u64_at(bytes, 24),
            stream_id: u64_at(bytes, 32),
            first_offset: u64_at(bytes, 40),
            timestamp_ns: u64_at(bytes, 48),
            key_id: u32_at(bytes, 56),
            content: hash_at(bytes, 64),
            chain: hash_at(bytes, 96),
        }
    }

    /// Whether attributes follow the events' data.
    pub const fn has_attributes(&self) -> bool {
        self.flags & BLOCK_FLAG_ATTRIBUTES != 0
    }

    /// Whether compaction has deleted erased events from the stored block.
    pub const fn is_redacted(&self) -> bool {
        self.flags & FLAG_REDACTED != 0
    }

    /// Whether compaction has deleted the stored block's body and hashes.
    pub const fn is_expired(&self) -> bool {
        self.flags & FLAG_EXPIRED != 0
    }

    /// Whether it is redacted or expired, so that only [`crate::stored_block`] can read it.
    pub const fn is_compacted(&self) -> bool {
        self.is_redacted() || self.is_expired()
    }

    /// The body of its block, after validating the checksum and the padding.
    #[inline]
    pub(crate) fn checked_body<'a>(&self, block: &'a [u8]) -> Result<&'a [u8], BlockError> {
        let (body, padding) = block[BLOCK_HEADER_BYTES..].split_at(self.body_len as usize);
        let fail = |what| Err(BlockError::new(what).at(self.first_offset));
        if checksum::crc32c(body) != self.body_crc {
            return fail("its body's checksum does not match");
        }
        if padding.iter().any(|byte| *byte != 0) {
            return fail("its padding is not zero");
        }
        Ok(body)
    }

    /// Reads the block at the start of `bytes`, from which this header was decoded.
    #[inline]
    pub fn view<'a>(&self, bytes: &'a [u8]) -> Result<BlockView<'a>, BlockError> {
        let truncated = BlockError::new("it is truncated").at(self.first_offset);
        BlockView::with_header(*self, bytes.get(..self.block_len()).ok_or(truncated)?)
    }

    /// How many bytes the whole block takes.
    pub const fn block_len(&self) -> usize {
        block_len(self.body_len as usize)
    }

    /// The offset after its last event.
    pub const fn end_offset(&self) -> u64 {
        // A decoded header was checked, and a new one starts from a real offset.
        self.first_offset.saturating_add(self.count as u64)
    }

    /// The chain's hash after this block, if it was `previous` before.
    pub fn chain_after(&self, previous: &Hash) -> Hash {
        // One update of the digest costs much less than one for each field.
        let mut input = [0; CHAIN_DOMAIN.len() + 104];
        let (domain, fields) = input.split_at_mut(CHAIN_DOMAIN.len());
        domain.copy_from_slice(CHAIN_DOMAIN);
        fields[..32].copy_from_slice(previous);
        fields[32..40].copy_from_slice(&self.tenant_id.to_le_bytes());
        fields[40..48].copy_from_slice(&self.stream_id.to_le_bytes());
        fields[48..56].copy_from_slice(&self.first_offset.to_le_bytes());
        fields[56..64].copy_from_slice(&self.timestamp_ns.to_le_bytes());
        fields[64..68].copy_from_slice(&self.count.to_le_bytes());
        fields[68..72].copy_from_slice(&self.key_id.to_le_bytes());
        fields[72..].copy_from_slice(&self.content);
        content_hash(&input)
    }
}

/// [`BlockView::writer_number`] of the block at the start of these bytes, without validating it.
pub fn writer_number_of(block: &[u8]) -> u32 {
    block.first_chunk().map_or(0, |header| u32_at(header, WRITER_NUMBER_AT))
}

fn u32_at(bytes: &[u8; BLOCK_HEADER_BYTES], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

fn u64_at(bytes: &[u8; BLOCK_HEADER_BYTES], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}

fn hash_at(bytes: &[u8; BLOCK_HEADER_BYTES], at: usize) -> Hash {
    let mut hash = [0; 32];
    hash.copy_from_slice(&bytes[at..at + 32]);
    hash
}

/// A block without its position in the chain. It has what the header needs, so that the digests of
/// the body can be computed earlier by another thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockDraft {
    /// The tenant.
    pub tenant_id: u64,
    /// The stream.
    pub stream_id: u64,
    /// The offset of the first event.
    pub first_offset: u64,
    /// When the events are committed, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// How many events the body holds.
    pub count: u32,
    /// SHA-256 of the body, from [`content_hash`].
    pub content: Hash,
    /// CRC-32C of the body.
    pub body_crc: u32,
}

/// Appends a block to `out` and returns the chain's hash after it. The body contains `count` packed
/// events and has at most [`MAX_BLOCK_BODY_BYTES`]; readers refuse any other.
pub fn write_block(out: &mut Vec<u8>, previous: &Hash, draft: &BlockDraft, body: &[u8]) -> Hash {
    write_block_by(out, previous, draft, body, &BlockWriter::Number(0))
}

/// How a stored block says who wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlockWriter {
    /// See [`BlockView::writer_number`].
    Number(u32),
    /// From [`crate::Origin::field`]. It ends the body, so the hash covers it.
    Field(Vec<u8>),
}

impl BlockWriter {
    fn field(&self) -> &[u8] {
        match self {
            BlockWriter::Number(_) => &[],
            BlockWriter::Field(field) => field,
        }
    }

    /// How many bytes it adds to a body.
    pub fn body_bytes(&self) -> usize {
        self.field().len()
    }

    /// The SHA-256 and CRC-32C of a body with these events, whose own CRC-32C is given.
    pub fn digests(&self, events: &[u8], events_crc: u32) -> (Hash, u32) {
        let mut hash = Sha256::new();
        hash.update(events);
        hash.update(self.field());
        (hash.finish(), checksum::crc32c_append(events_crc, self.field()))
    }
}

/// [`write_block`] with its writer, whose [`BlockWriter::digests`] the draft has.
pub fn write_block_by(
    out: &mut Vec<u8>,
    previous: &Hash,
    draft: &BlockDraft,
    events: &[u8],
    writer: &BlockWriter,
) -> Hash {
    let (_, attributes) = PackedEvents::split_body(events, draft.count);
    let is_plain = attributes.is_empty() && writer.field().is_empty();
    let body_len = events.len() + writer.body_bytes();
    let mut header = BlockHeader {
        flags: if is_plain { 0 } else { BLOCK_FLAG_ATTRIBUTES },
        body_len: body_len as u32,
        body_crc: draft.body_crc,
        count: draft.count,
        tenant_id: draft.tenant_id,
        stream_id: draft.stream_id,
        first_offset: draft.first_offset,
        timestamp_ns: draft.timestamp_ns,
        key_id: 0,
        content: draft.content,
        chain: [0; 32],
    };
    header.chain = header.chain_after(previous);
    out.reserve(header.block_len());
    let number = if let BlockWriter::Number(number) = writer { *number } else { 0 };
    out.extend_from_slice(&header.encode_with(number));
    out.extend_from_slice(events);
    out.extend_from_slice(writer.field());
    out.resize(out.len() + (body_len.next_multiple_of(8) - body_len), 0);
    header.chain
}

/// Makes the header at the start of `block` that of [`BlockView::writer_number`] 0. A damaged one
/// stays as it is.
pub fn hide_writer_number(block: &mut [u8]) {
    let Some(header) = block.first_chunk_mut::<BLOCK_HEADER_BYTES>() else { return };
    if u32_at(header, WRITER_NUMBER_AT) != 0 && u32_at(header, 4) == checksum::crc32c(&header[8..])
    {
        header[WRITER_NUMBER_AT..64].fill(0);
        let crc = checksum::crc32c(&header[8..]);
        header[4..8].copy_from_slice(&crc.to_le_bytes());
    }
}

/// A block, read in place.
#[derive(Clone, Copy, Debug)]
pub struct BlockView<'a> {
    /// Its header.
    pub header: BlockHeader,
    body: &'a [u8],
    events: PackedEvents<'a>,
    attributes: AttributeSection<'a>,
    writer_number: u32,
}

impl<'a> BlockView<'a> {
    /// Reads the block at the start of `bytes` and returns its length too; `None` if more bytes are
    /// needed. Checks everything except the content's hash, the chain and the attributes' values.
    pub fn parse(bytes: &'a [u8]) -> Result<Option<(BlockView<'a>, usize)>, BlockError> {
        if bytes.len() < BLOCK_HEADER_BYTES {
            let start = bytes.len().min(4);
            return if bytes[..start] == BLOCK_MAGIC[..start] {
                Ok(None)
            } else {
                Err(BlockError::new("it does not start with the block magic"))
            };
        }
        let header = BlockHeader::decode(bytes)?;
        let Some(block) = bytes.get(..header.block_len()) else {
            return Ok(None);
        };
        BlockView::with_header(header, block).map(|view| Some((view, block.len())))
    }

    /// Reads a block of the length that its decoded header states.
    #[inline]
    pub(crate) fn with_header(header: BlockHeader, block: &'a [u8]) -> Result<Self, BlockError> {
        let fail = |what| Err(BlockError::new(what).at(header.first_offset));
        if header.is_compacted() {
            return fail("compaction has removed events from it");
        }
        let body = header.checked_body(block)?;
        let (packed, section) = PackedEvents::split_body(body, header.count);
        let events = PackedEvents::parse(packed, header.count, limit::EVENT_BYTES as u32);
        // The chain does not cover the flag, so it must follow from the body.
        let (Ok(events), true) = (events, header.has_attributes() != section.is_empty()) else {
            return fail("its event boundaries do not match its body");
        };
        match AttributeSection::parse(section, header.count) {
            Ok(attributes) => {
                let writer_number = writer_number_of(block);
                Ok(BlockView { header, body, events, attributes, writer_number })
            }
            Err(SectionError::Malformed) => fail("its attributes do not match its body"),
            Err(SectionError::UnknownField(_)) => Err(BlockError::too_new(header.first_offset)),
        }
    }

    /// In a log, the number of the principal who wrote a block without attributes; 0 if unknown.
    /// Readers get 0, and the chain does not cover it, so that those of version 1 can verify it.
    pub const fn writer_number(&self) -> u32 {
        self.writer_number
    }

    /// The number of its events whose writer its hash does not cover, apart from erased ones.
    #[doc(hidden)]
    pub fn unhashed_writers(&self) -> u64 {
        let erased = || self.erased().map_or(0, |erased| erased.offsets().count() as u64);
        match self.attributes().origin() {
            Some(_) => 0,
            None => u64::from(self.header.count).saturating_sub(erased()),
        }
    }

    /// The events' attributes.
    pub const fn attributes(&self) -> AttributeSection<'a> {
        self.attributes
    }

    /// Its erased events, if it has any. The content hash then describes the original body, and
    /// only the tenant's ledger can vouch for this one.
    #[inline]
    pub fn erased(&self) -> Option<ErasedEvents<'a>> {
        let field = self.attributes.field(ERASED_FIELD)?;
        ErasedEvents::parse(field, self.header.first_offset, self.header.count)
    }

    /// The body as stored, without padding.
    pub const fn body(&self) -> &'a [u8] {
        self.body
    }

    /// The packed events.
    pub const fn packed(&self) -> PackedEvents<'a> {
        self.events
    }

    /// The data of the event with this index in the block; `None` if there is no such event.
    pub fn event(&self, index: usize) -> Option<&'a [u8]> {
        self.events.event(index)
    }

    /// The events' data in order.
    pub fn events(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        self.events.iter()
    }

    /// Where in the block's data each event ends.
    pub fn ends(&self) -> impl ExactSizeIterator<Item = u32> + use<'a> {
        self.events.ends()
    }

    /// All data, event after event.
    pub const fn data(&self) -> &'a [u8] {
        self.events.data()
    }

    /// The offset after its last event.
    pub const fn end_offset(&self) -> u64 {
        self.header.end_offset()
    }

    /// Checks the body against the hash in the header.
    pub fn verify_content(&self) -> Result<(), BlockError> {
        if content_hash(self.body) == self.header.content {
            return Ok(());
        }
        Err(BlockError::new("its content's hash does not match").at(self.header.first_offset))
    }
}

/// Verifies the chain of a stream, block by block.
#[derive(Clone, Debug)]
pub struct ChainVerifier {
    head: Hash,
    next_offset: u64,
    stream: Option<(u64, u64)>,
}

impl ChainVerifier {
    /// Starts where the chain's hash is `head` and the next event has `next_offset`. At the start
    /// of a stream those are its [`genesis`] and 0.
    pub const fn new(head: Hash, next_offset: u64) -> ChainVerifier {
        ChainVerifier { head, next_offset, stream: None }
    }

    /// Starts after a block whose position in the chain is trusted. Its content is checked.
    pub fn after(block: &BlockView<'_>) -> Result<ChainVerifier, BlockError> {
        block.verify_content()?;
        let header = &block.header;
        let stream = Some((header.tenant_id, header.stream_id));
        Ok(ChainVerifier { head: header.chain, next_offset: header.end_offset(), stream })
    }

    /// Checks that the block continues the chain, and advances. An error changes nothing.
    pub fn check(&mut self, block: &BlockView<'_>) -> Result<(), BlockError> {
        let header = &block.header;
        let stream = (header.tenant_id, header.stream_id);
        let fail = |what| Err(BlockError::new(what).at(header.first_offset));
        if self.stream.is_some_and(|expected| expected != stream) {
            return fail("it belongs to another stream");
        }
        if header.first_offset != self.next_offset {
            return fail("its first offset does not continue the chain");
        }
        block.verify_content()?;
        if header.chain_after(&self.head) != header.chain {
            return fail("its chain hash does not match");
        }
        *self = ChainVerifier {
            head: header.chain,
            next_offset: header.end_offset(),
            stream: Some(stream),
        };
        Ok(())
    }

    /// The chain's hash after the last verified block.
    pub const fn head(&self) -> &Hash {
        &self.head
    }

    /// The offset at which the next block must start.
    pub const fn next_offset(&self) -> u64 {
        self.next_offset
    }
}

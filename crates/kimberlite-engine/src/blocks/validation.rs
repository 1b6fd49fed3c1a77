//! Compares stored bytes with the block that the index expects there.

use kimberlite_log::BlockLocation;
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockError, BlockHeader};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, ErrorCode};

use super::damage::Damage;
use crate::state::Stream;

/// What the index and the catalogue know about a block. Compaction changes none of it.
pub(super) struct ExpectedBlock<'a> {
    /// Unknown for the streams of deleted tenants.
    pub(super) tenant_id: Option<u64>,
    pub(super) stream_id: u64,
    pub(super) location: &'a BlockLocation,
}

impl<'a> ExpectedBlock<'a> {
    pub(super) fn new(stream: &Stream, location: &'a BlockLocation) -> ExpectedBlock<'a> {
        let (tenant_id, stream_id) = (Some(stream.identity.tenant_id), stream.identity.stream_id);
        ExpectedBlock { tenant_id, stream_id, location }
    }

    #[inline]
    pub(super) fn matches(&self, header: &BlockHeader) -> bool {
        self.tenant_id.is_none_or(|id| id == header.tenant_id)
            && self.location.describes(self.stream_id, header)
    }

    /// Validates only the header at the start of `bytes`.
    pub(super) fn header(&self, bytes: &[u8], damage: &Damage) -> Result<BlockHeader, Error> {
        match BlockHeader::decode(bytes) {
            Ok(header) if self.matches(&header) => Ok(header),
            other => Err(self.reject(bytes, other.err(), damage)),
        }
    }

    /// Validates the whole block, in any of its stored forms.
    #[inline]
    pub(super) fn block<'b>(
        &self,
        bytes: &'b [u8],
        damage: &Damage,
    ) -> Result<StoredBlock<'b>, Error> {
        match StoredBlock::parse(bytes) {
            Ok(block) if self.matches(&block.header) => Ok(block),
            other => Err(self.reject(bytes, other.err(), damage)),
        }
    }

    /// Whether `bytes` are the block as it was appended. This skips the body's layout, which takes
    /// time for each event, and which the receiver of a whole block parses anyway.
    #[inline]
    pub(super) fn is_original(&self, bytes: &[u8]) -> bool {
        let (body, padding) = bytes[BLOCK_HEADER_BYTES..].split_at(self.location.body_len as usize);
        BlockHeader::decode(bytes).is_ok_and(|header| {
            self.matches(&header)
                && !header.is_compacted()
                && header.body_crc == crc32c::crc32c(body)
                && padding.iter().all(|byte| *byte == 0)
        })
    }

    #[cold]
    fn reject(&self, bytes: &[u8], invalid: Option<BlockError>, damage: &Damage) -> Error {
        let (why, rejected) = match invalid.map(Error::from) {
            None => ("another block is in its place", Some(bytes)),
            Some(error) if error.code == ErrorCode::VersionMismatch => return error,
            Some(_) if bytes.iter().all(|byte| *byte == 0) => {
                ("the file is missing, truncated or unreadable there", None)
            }
            Some(_) => ("the checksum does not match", None),
        };
        damage.note_block(self.location, self.stream_id, why, rejected)
    }
}

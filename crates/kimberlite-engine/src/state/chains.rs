//! Checks the hash chains of all streams from the log's entries alone.

use std::collections::HashMap;

use kimberlite_log::{EntryKind, LogEntry, SequencerPosition};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader, Hash, content_hash, genesis};
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::command::Command;
use super::stream_names::{AUDIT_STREAM, LEDGER_STREAM};

/// Checks that the blocks in a log's entries form each stream's hash chain, without an engine: for
/// a restore. The work is split so that threads can share the expensive part.
#[derive(Debug, Default)]
pub struct ChainCheck {
    sequencer: SequencerPosition,
    /// By stream.
    heads: HashMap<u64, Hash>,
    has_ledger: bool,
}

impl ChainCheck {
    /// Checks the events of an entry against the hashes in its blocks' headers, which is nearly all
    /// of the work and needs no order. CORRUPTION if one does not match.
    pub fn check_contents(entry: &LogEntry) -> Result<(), Error> {
        each_block(entry, |header, body| content_hash(body) == header.content)
    }

    /// Whether the checked entries create a ledger.
    pub fn has_ledger(&self) -> bool {
        self.has_ledger
    }

    /// Checks that the headers in the log's next entry continue their chains. CORRUPTION if not.
    pub fn check_links(&mut self, entry: &LogEntry) -> Result<(), Error> {
        let draft = &entry.draft;
        if !self.sequencer.admit(draft.kind, entry.index, draft.epoch, draft.ordinal) {
            return Ok(());
        }
        if draft.kind == EntryKind::Command {
            self.heads.extend(match Command::decode(&draft.command)? {
                Command::CreateTenant { tenant_id, audit_stream_id: id } => {
                    Some((id, genesis(tenant_id, id, AUDIT_STREAM, DataClass::NonPhi)))
                }
                Command::CreateStream { tenant_id, stream_id, name, data_class } => {
                    Some((stream_id, genesis(tenant_id, stream_id, &name, data_class)))
                }
                Command::CreateLedger { tenant_id, stream_id: id } => {
                    self.has_ledger = true;
                    Some((id, genesis(tenant_id, id, LEDGER_STREAM, DataClass::NonPhi)))
                }
                _ => None,
            });
        }
        each_block(entry, |header, _| {
            let previous = self.heads.insert(header.stream_id, header.chain);
            previous.is_some_and(|previous| header.chain_after(&previous) == header.chain)
        })
    }
}

fn each_block(
    entry: &LogEntry,
    mut is_valid: impl FnMut(&BlockHeader, &[u8]) -> bool,
) -> Result<(), Error> {
    let mut blocks = &entry.draft.blocks[..];
    while !blocks.is_empty() {
        let header = BlockHeader::decode(blocks)?;

        let body = blocks[BLOCK_HEADER_BYTES..].get(..header.body_len as usize);
        if !body.is_some_and(|body| is_valid(&header, body)) {
            let BlockHeader { tenant_id, stream_id, first_offset, .. } = header;
            let detail = format!(
                "in entry {}, the block at offset {first_offset} of stream {stream_id} of tenant \
                 {tenant_id} does not match the stream's hash chain",
                entry.index
            );
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        blocks = blocks.get(header.block_len()..).unwrap_or_default();
    }
    Ok(())
}

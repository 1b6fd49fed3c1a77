//! Checks the hash chains of all streams from the log's entries alone.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::Range;

use kimberlite_log::{Ancestor, EntryKind, LogEntry, SequencerPosition};
use kimberlite_proof::tree::{Frontier, leaf_hash};
use kimberlite_proof::{Erase, Expire, LedgerEntry, Move};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader, Hash, content_hash, genesis};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::command::Command;
use super::stream_names::{AUDIT_STREAM, LEDGER_STREAM};

/// Checks that the blocks in a log's entries form each stream's hash chain, without an engine: for
/// a restore. The work is split so that threads can share the expensive part.
///
/// A compacted block precedes the ledger record that justifies it, so the log is valid only if no
/// erasure or expiry remains unrecorded at its end.
#[derive(Debug, Default)]
pub struct ChainCheck {
    pub(crate) sequencer: SequencerPosition,
    /// By stream; `None` after an expired block, which has no hashes.
    heads: HashMap<u64, Option<Hash>>,
    pub(crate) ledgers: HashSet<u64>,
    /// The ids of the audit streams.
    pub(crate) trails: HashSet<u64>,
    /// The logs that `restore` records name, in order.
    pub(crate) ancestors: Vec<Ancestor>,
    /// The first offset of each unrecorded erased range, by stream and end offset.
    erased: BTreeMap<(u64, u64), u64>,
    /// The unrecorded body hashes of shared blocks, by stream and first offset.
    shared: BTreeMap<(u64, u64), Hash>,
    /// By stream.
    expired: HashMap<u64, UnrecordedExpiry>,
    /// The last entry at which `expired` was empty.
    last_complete: u64,
    last_removal: u64,
    /// The ledger prefixes to hash. Set them before the first entry.
    #[doc(hidden)]
    pub prefixes: LedgerPrefixes,
}

/// The Merkle trees over the first records of ledgers, by tenant and number of records.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct LedgerPrefixes(pub BTreeMap<(u64, u64), Frontier>);

impl LedgerPrefixes {
    /// Adds the next record of a tenant's ledger to the trees that are not full.
    pub(crate) fn add(&mut self, tenant_id: u64, record: &[u8]) {
        let trees = self.0.range_mut((tenant_id, 0)..=(tenant_id, u64::MAX));
        for (_, tree) in trees.filter(|((_, size), tree)| tree.size() < *size) {
            tree.push(leaf_hash(record));
        }
    }
}

#[derive(Debug, Default)]
struct UnrecordedExpiry {
    end_offset: u64,
    /// Blocks that follow an expired one. Only a record has the hash that they continue.
    unlinked: VecDeque<BlockHeader>,
}

impl ChainCheck {
    /// Checks the events of an entry against the hashes in its blocks' headers, which is nearly all
    /// of the work and needs no order. CORRUPTION if one does not match.
    pub fn check_contents(entry: &LogEntry) -> Result<(), Error> {
        each_block(entry, |header, block| {
            Ok(header.is_compacted() || body_hash(header, block) == header.content)
        })
    }

    /// Whether the checked entries create a ledger.
    pub fn has_ledger(&self) -> bool {
        !self.ledgers.is_empty()
    }

    /// The position of the last removal record; 0 if there is none.
    pub fn last_removal(&self) -> u64 {
        self.last_removal
    }

    /// A stream with a redacted block that does not match the records so far.
    pub fn unrecorded_erasure(&self) -> Option<u64> {
        self.erased.keys().chain(self.shared.keys()).next().map(|(stream_id, _)| *stream_id)
    }

    /// If an expired block lacks its record, the last entry at which none did.
    pub fn unrecorded_expiry(&self) -> Option<u64> {
        (!self.expired.is_empty()).then_some(self.last_complete)
    }

    /// Checks that the headers in the log's next entry continue their chains. CORRUPTION if not.
    pub fn check_links(&mut self, entry: &LogEntry) -> Result<(), Error> {
        let draft = &entry.draft;
        if self.sequencer.admit(draft.kind, entry.index, draft.epoch, draft.ordinal) {
            if draft.kind == EntryKind::Command {
                self.add_command(Command::decode(&draft.command)?);
            }
            each_block(entry, |header, block| {
                if header.is_redacted() {
                    self.add_redacted(&StoredBlock::parse(block)?)?;
                }
                if self.ledgers.contains(&header.stream_id) {
                    let stored = StoredBlock::parse(block)?;
                    let Some(view) = stored.original() else { return Ok(false) };
                    for record in view.events() {
                        self.prefixes.add(header.tenant_id, record);
                        self.add_record(entry.index, record)?;
                    }
                }
                Ok(self.link(header))
            })?;
        }
        if self.expired.is_empty() {
            self.last_complete = entry.index;
        }
        Ok(())
    }

    /// Accounts for an encoded ledger record. Call this for records beyond the checked entries.
    pub fn add_record(&mut self, position: u64, record: &[u8]) -> Result<(), Error> {
        if Move::decode(record)?.is_some() {
            return Ok(());
        }
        match LedgerEntry::decode(record)? {
            LedgerEntry::Erase(erase) => self.add_erasure(&erase),
            LedgerEntry::Expire(expire) => self.add_prefix(&expire, position)?,
            LedgerEntry::ExpireRanges(expiry) => {
                for range in &expiry.ranges {
                    self.forget_redacted(expiry.stream_id, range.first_offset..range.end_offset);
                }
                expiry.prefix.map_or(Ok(()), |prefix| self.add_prefix(&prefix, position))?;
            }
            LedgerEntry::Delete(deletion) => {
                self.heads.remove(&deletion.stream_id);
                return Ok(());
            }
            LedgerEntry::Head(_) | LedgerEntry::Policy(_) | LedgerEntry::DeletingPolicy(_) => {
                return Ok(());
            }
            LedgerEntry::Migration(_) => return Ok(()),
            LedgerEntry::Restore(restore) => {
                note_ancestor(&mut self.ancestors, restore.previous_log_id, position);
                return Ok(());
            }
        }
        self.last_removal = position;
        Ok(())
    }

    /// Accounts for a later record as far as [`crate::Engine::reapply_erasures`] is sure to repeat
    /// it. An expiry beyond a stream's end needs the hash of the last block, which may be gone.
    pub fn add_reapplied(&mut self, position: u64, record: &[u8]) -> Result<(), Error> {
        let decoded = LedgerEntry::decode(record)?;
        let Some(expire) = decoded.expired_prefix() else {
            return self.add_record(position, record);
        };
        let has_head = self.heads.get(&expire.stream_id).is_some_and(Option::is_some);
        let pending = self.expired.get(&expire.stream_id);
        if pending.is_some_and(|pending| has_head || expire.end_offset <= pending.end_offset) {
            return self.add_record(position, record);
        }
        if let LedgerEntry::ExpireRanges(expiry) = &decoded {
            for range in &expiry.ranges {
                self.forget_redacted(expiry.stream_id, range.first_offset..range.end_offset);
            }
        }
        Ok(())
    }

    fn add_prefix(&mut self, expire: &Expire, position: u64) -> Result<(), Error> {
        self.forget_redacted(expire.stream_id, 0..expire.end_offset);
        self.add_expiry(expire.stream_id, expire.end_offset, expire.chain, position)
    }

    fn add_command(&mut self, command: Command) {
        let (stream_id, head) = match command {
            Command::CreateTenant { tenant_id, audit_stream_id: id } => {
                self.trails.insert(id);
                (id, genesis(tenant_id, id, AUDIT_STREAM, DataClass::NonPhi))
            }
            Command::CreateStream { tenant_id, stream_id, name, data_class, .. } => {
                (stream_id, genesis(tenant_id, stream_id, &name, data_class))
            }
            Command::CreateLedger { tenant_id, stream_id: id } => {
                self.ledgers.insert(id);
                (id, genesis(tenant_id, id, LEDGER_STREAM, DataClass::NonPhi))
            }
            _ => return,
        };
        self.heads.insert(stream_id, Some(head));
    }

    fn link(&mut self, header: &BlockHeader) -> bool {
        let head = (!header.is_expired()).then_some(header.chain);
        match self.heads.insert(header.stream_id, head) {
            None => return false,
            Some(_) if header.is_expired() => {
                let end_offset = header.first_offset.saturating_add(header.count.into());
                self.expired.entry(header.stream_id).or_default().end_offset = end_offset;
            }
            Some(Some(previous)) => return header.chain_after(&previous) == header.chain,
            Some(None) => {
                self.expired.entry(header.stream_id).or_default().unlinked.push_back(*header)
            }
        }
        true
    }

    fn add_redacted(&mut self, block: &StoredBlock<'_>) -> Result<(), Error> {
        let BlockHeader { stream_id, first_offset, count, .. } = block.header;
        let mut erased = 0;
        for Range { start, end } in block.erased() {
            erased += end - start;
            let start = self.erased.remove(&(stream_id, start)).unwrap_or(start);
            self.erased.insert((stream_id, end), start);
        }
        if erased < u64::from(count) {
            let tombstone = block.tombstone(&[])?;
            let hash = body_hash(&BlockHeader::decode(&tombstone)?, &tombstone);
            self.shared.insert((stream_id, first_offset), hash);
        }
        Ok(())
    }

    fn add_erasure(&mut self, erase: &Erase) {
        for range in &erase.ranges {
            self.subtract_erased(erase.stream_id, range.first_offset..range.end_offset);
        }
        for block in &erase.shared {
            let key = (erase.stream_id, block.first_offset);
            // With another hash, the block already reflects a later erasure.
            if self.shared.get(&key) == Some(&block.body_hash) {
                self.shared.remove(&key);
            }
        }
    }

    fn subtract_erased(&mut self, stream_id: u64, offsets: Range<u64>) {
        let later = (stream_id, offsets.start + 1)..=(stream_id, u64::MAX);
        while let Some((&key, &start)) = self.erased.range(later.clone()).next()
            && start < offsets.end
        {
            self.erased.remove(&key);
            if start < offsets.start {
                self.erased.insert((stream_id, offsets.start), start);
            }
            if key.1 > offsets.end {
                self.erased.insert(key, offsets.end);
            }
        }
    }

    /// Expired events are never read, so their redactions need no record.
    fn forget_redacted(&mut self, stream_id: u64, offsets: Range<u64>) {
        self.subtract_erased(stream_id, offsets.clone());
        while let Some((&key, _)) =
            self.shared.range((stream_id, offsets.start)..(stream_id, offsets.end)).next()
        {
            self.shared.remove(&key);
        }
    }

    fn add_expiry(
        &mut self,
        stream_id: u64,
        end_offset: u64,
        chain: Hash,
        position: u64,
    ) -> Result<(), Error> {
        let Some(pending) = self.expired.get_mut(&stream_id) else { return Ok(()) };
        let covered = pending.unlinked.partition_point(|next| next.first_offset <= end_offset);
        if let Some(next) = pending.unlinked.drain(..covered).next_back()
            && next.first_offset == end_offset
            && next.chain_after(&chain) != next.chain
        {
            return Err(mismatch(position, &next));
        }
        if pending.end_offset <= end_offset {
            self.expired.remove(&stream_id);
            self.heads.entry(stream_id).or_default().get_or_insert(chain);
        }
        Ok(())
    }
}

/// Adds the log that a `restore` record at this position names, unless another ledger has named it.
pub(crate) fn note_ancestor(ancestors: &mut Vec<Ancestor>, log_id: [u8; 16], position: u64) {
    if ancestors.iter().all(|known| known.log_id != log_id) {
        ancestors.push(Ancestor { log_id, position: position.saturating_sub(1) });
    }
}

fn body_hash(header: &BlockHeader, block: &[u8]) -> Hash {
    content_hash(&block[BLOCK_HEADER_BYTES..][..header.body_len as usize])
}

pub(crate) fn each_block(
    entry: &LogEntry,
    mut is_valid: impl FnMut(&BlockHeader, &[u8]) -> Result<bool, Error>,
) -> Result<(), Error> {
    let mut blocks = &entry.draft.blocks[..];
    while !blocks.is_empty() {
        let header = BlockHeader::decode(blocks)?;
        let has_body = blocks.len() - BLOCK_HEADER_BYTES >= header.body_len as usize;
        if !(has_body && is_valid(&header, blocks)?) {
            return Err(mismatch(entry.index, &header));
        }
        blocks = blocks.get(header.block_len()..).unwrap_or_default();
    }
    Ok(())
}

fn mismatch(index: u64, header: &BlockHeader) -> Error {
    let BlockHeader { tenant_id, stream_id, first_offset, .. } = header;
    let detail = format!(
        "in entry {index}, the block at offset {first_offset} of stream {stream_id} of tenant \
         {tenant_id} does not match the stream's hash chain"
    );
    Error::new(ErrorCode::Corruption, detail)
}

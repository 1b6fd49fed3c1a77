//! One stream during a history verification: its chain, and the removals that it shows.

use std::ops::Range;

use kimberlite_wire::Error;
use kimberlite_wire::block::{BlockHeader, BlockView, content_hash, genesis};
use kimberlite_wire::sha256::Hash;
use kimberlite_wire::stored_block::is_outline;

use crate::record::{Deletion, Erase, Expire, ExpireRanges, Head};
use crate::text::invalid;
use crate::tombstone;

/// The end of a missing stream's last gap, until a delete record supplies it.
pub(crate) const UNKNOWN_END: u64 = u64::MAX;
/// A run of outlines has only its first and last commit time, so these are at most an hour apart.
const RUN_NS: u64 = 3_600_000_000_000;

const UNLINKED_EXPIRY: &str = "the expire record does not match the hash chain";
const EARLY_EXPIRY: &str =
    "the event expired, but by this computer's clock a locked policy still retains it";

pub(crate) struct StreamHistory {
    /// The verified name; `None` if the caller may not read the stream.
    pub(crate) name: Option<String>,
    /// How far the chain has been followed.
    pub(crate) reached: Head,
    /// The offset after the last event that the signed checkpoint covers.
    pub(crate) signed_offset: u64,
    pub(crate) changed: Vec<ChangedBlock>,
    pub(crate) gaps: Vec<ExpiredGap>,
    pub(crate) outlines: Vec<OutlineRun>,
}

/// Events that the database reports as expired, which need an expire record.
pub(crate) struct ExpiredGap {
    pub(crate) offsets: Range<u64>,
    /// The newest commit time among the heads that it contains.
    newest_ns: u64,
    /// The chain hash of a head at its end.
    chain: Option<Hash>,
    /// The next offset and chain hash of the furthest head that it contains.
    furthest: (u64, Hash),
    /// The following block, which only the record can link to the chain.
    next: Option<BlockHeader>,
    pub(crate) is_recorded: bool,
}

/// Consecutive blocks that have expired after a retained one. Their hashes continue the chain.
pub(crate) struct OutlineRun {
    pub(crate) offsets: Range<u64>,
    oldest_ns: u64,
    newest_ns: u64,
    /// The chain hash at its end.
    chain: Hash,
    /// The events that no record has accounted for yet.
    pub(crate) unrecorded: Vec<Range<u64>>,
}

/// A block whose body no longer matches its content hash, and which needs an erase record.
pub(crate) struct ChangedBlock {
    pub(crate) offsets: Range<u64>,
    timestamp_ns: u64,
    chain: Hash,
    body_hash: Hash,
    /// The erased events that no record has accounted for yet.
    pub(crate) unrecorded: Vec<Range<u64>>,
    pub(crate) survivors: Vec<Range<u64>>,
    /// The index of the first record that contains the body's hash.
    pub(crate) body_record: Option<u64>,
}

impl StreamHistory {
    pub(crate) fn new(head: &Head, name: Option<String>) -> StreamHistory {
        let reached = Head { next_offset: 0, timestamp_ns: 0, chain: head.genesis, ..*head };
        StreamHistory {
            name,
            reached,
            signed_offset: 0,
            changed: Vec::new(),
            gaps: Vec::new(),
            outlines: Vec::new(),
        }
    }

    pub(crate) fn invalid(&self, offset: u64, what: &str) -> Error {
        let name = self.name.as_ref().map(|name| format!(" ({name:?})")).unwrap_or_default();
        let stream_id = self.reached.stream_id;
        invalid(format!("stream {stream_id}{name}, offset {offset}: {what}")).with_value(offset)
    }

    /// Follows the chain through the next block.
    pub(crate) fn add_block(&mut self, tenant_id: u64, block: &BlockView<'_>) -> Result<(), Error> {
        let (header, Head { stream_id, next_offset, .. }) = (&block.header, self.reached);
        let altered = || self.invalid(next_offset, "the block was altered");
        let place = (header.tenant_id, header.stream_id, header.first_offset);
        let BlockHeader { timestamp_ns, chain, .. } = *header;
        let follows_gap = self.gaps.last().is_some_and(|gap| gap.offsets.end == next_offset);
        let is_linked = follows_gap || header.chain_after(&self.reached.chain) == chain;
        if place != (tenant_id, stream_id, next_offset) || !is_linked {
            return Err(altered());
        }
        let body_hash = content_hash(block.body());
        if body_hash != header.content && is_outline(block) {
            self.add_outline(header);
        } else if body_hash != header.content {
            let unrecorded = tombstone::erased_ranges(block).ok_or_else(altered)?;
            let offsets = next_offset..block.end_offset();
            let survivors = subtract(std::slice::from_ref(&offsets), &unrecorded);
            self.changed.push(ChangedBlock {
                offsets,
                timestamp_ns,
                chain,
                body_hash,
                unrecorded,
                survivors,
                body_record: None,
            });
        }
        if let Some(gap) = self.gaps.last_mut().filter(|_| follows_gap) {
            gap.next = Some(*header);
        }
        self.reached =
            Head { next_offset: block.end_offset(), timestamp_ns, chain, ..self.reached };
        Ok(())
    }

    /// Whether the last block was an outline, which has neither events nor a writer.
    pub(crate) fn ends_with_outline(&self) -> bool {
        self.outlines.last().is_some_and(|run| run.offsets.end == self.reached.next_offset)
    }

    fn add_outline(&mut self, header: &BlockHeader) {
        let BlockHeader { first_offset, timestamp_ns, chain, .. } = *header;
        let joined = self.outlines.pop_if(|last| {
            last.offsets.end == first_offset && timestamp_ns.abs_diff(last.oldest_ns) < RUN_NS
        });
        let start = joined.as_ref().map_or(first_offset, |last| last.offsets.start);
        let offsets = start..header.end_offset();
        self.outlines.push(OutlineRun {
            unrecorded: vec![offsets.clone()],
            offsets,
            oldest_ns: joined.map_or(timestamp_ns, |last| last.oldest_ns),
            newest_ns: timestamp_ns,
            chain,
        });
    }

    /// Matches a record's ranges with the outlines. `is_retained` takes a commit time.
    pub(crate) fn add_expired_ranges(
        &mut self,
        expiry: &ExpireRanges,
        is_retained: impl Fn(u64) -> bool,
    ) -> Result<(), Error> {
        if expiry.genesis != self.reached.genesis {
            return Err(self.invalid(0, UNLINKED_EXPIRY));
        }
        for range in &expiry.ranges {
            let offsets = range.first_offset..range.end_offset;
            let first = self.outlines.partition_point(|run| run.offsets.end <= offsets.start);
            let end = self.outlines.partition_point(|run| run.offsets.start < offsets.end);
            for at in first..end {
                let run = &mut self.outlines[at];
                let offset = offsets.start.max(run.offsets.start);
                if offsets.end == run.offsets.end && range.chain != run.chain {
                    return Err(self.invalid(offset, UNLINKED_EXPIRY));
                }
                // Another record may have taken the run's newest events, under another policy.
                let has_newest = offsets.end >= run.offsets.end;
                if is_retained(if has_newest { run.newest_ns } else { run.oldest_ns }) {
                    return Err(self.invalid(offset, EARLY_EXPIRY));
                }
                run.unrecorded = subtract(&run.unrecorded, std::slice::from_ref(&offsets));
            }
        }
        Ok(())
    }

    /// Continues at a later offset, because the events before it have expired.
    pub(crate) fn skip_to(&mut self, offset: u64) {
        let offsets = std::mem::replace(&mut self.reached.next_offset, offset)..offset;
        self.gaps.push(ExpiredGap {
            offsets,
            newest_ns: 0,
            chain: None,
            furthest: (0, Hash::default()),
            next: None,
            is_recorded: false,
        });
    }

    /// Accepts a head whose block has expired; `false` for any other.
    pub(crate) fn add_expired_head(&mut self, head: &Head) -> bool {
        let Some(gap) = self.gaps.last_mut() else { return false };
        if head.genesis != self.reached.genesis
            || head.next_offset <= gap.offsets.start.max(self.signed_offset)
            || head.next_offset > gap.offsets.end
        {
            return false;
        }
        gap.newest_ns = gap.newest_ns.max(head.timestamp_ns);
        if head.next_offset > gap.furthest.0 {
            gap.furthest = (head.next_offset, head.chain);
        }
        head.next_offset < gap.offsets.end || *gap.chain.get_or_insert(head.chain) == head.chain
    }

    /// Whether the database lacks the stream, and no record explains that yet.
    pub(crate) fn is_missing(&self) -> bool {
        self.gaps.last().is_some_and(|gap| gap.offsets.end == UNKNOWN_END)
    }

    /// Names a missing stream and ends its gap, which then needs an expire record like any other.
    pub(crate) fn add_deletion(
        &mut self,
        tenant_id: u64,
        deletion: &Deletion,
    ) -> Result<(), Error> {
        let Some(gap) = self.gaps.last_mut().filter(|gap| gap.offsets.end == UNKNOWN_END) else {
            return Ok(());
        };
        let Deletion { stream_id, next_offset, chain, .. } = *deletion;
        let covers_heads = gap.furthest.0 < next_offset || gap.furthest == (next_offset, chain);
        (gap.offsets.end, gap.chain) = (next_offset, Some(chain));
        let start = genesis(tenant_id, stream_id, &deletion.name, deletion.class());
        if !covers_heads || start != self.reached.genesis {
            return Err(
                self.invalid(next_offset, "the delete record does not match the hash chain")
            );
        }
        self.name = Some(deletion.name.clone());
        Ok(())
    }

    /// Matches a record with the gap that it ends, if any. `is_retained` takes a commit time.
    pub(crate) fn add_expiry(
        &mut self,
        tenant_id: u64,
        expire: &Expire,
        is_retained: impl Fn(u64) -> bool,
    ) -> Result<(), Error> {
        let Some(gap) = self.gaps.iter_mut().find(|gap| gap.offsets.end == expire.end_offset)
        else {
            return Ok(());
        };
        gap.is_recorded = true;
        let is_linked = expire.genesis == self.reached.genesis
            && expire.is_consistent(tenant_id)
            && gap.chain.is_none_or(|chain| chain == expire.chain)
            && gap.next.is_none_or(|next| next.chain_after(&expire.chain) == next.chain);
        let what = if !is_linked {
            UNLINKED_EXPIRY
        } else if is_retained(gap.newest_ns.max(expire.timestamp_ns)) {
            EARLY_EXPIRY
        } else {
            return Ok(());
        };
        Err(self.invalid(expire.end_offset - 1, what))
    }

    /// Matches the record at `index` with the changed blocks. `is_retained` takes a commit time.
    pub(crate) fn add_erasure(
        &mut self,
        index: u64,
        erase: &Erase,
        is_retained: impl Fn(u64) -> bool,
    ) -> Result<(), Error> {
        const FOREIGN: &str = "the erase record belongs to another history";
        if erase.genesis != self.reached.genesis {
            return Err(self.invalid(0, FOREIGN));
        }
        for range in &erase.ranges {
            let offsets = range.first_offset..range.end_offset;
            let first = self.changed.partition_point(|block| block.offsets.end <= offsets.start);
            let end = self.changed.partition_point(|block| block.offsets.start < offsets.end);
            for at in first..end {
                let block = &mut self.changed[at];
                let offset = offsets.start.max(block.offsets.start);
                if offsets.end <= block.offsets.end && range.chain != block.chain {
                    return Err(self.invalid(offset, FOREIGN));
                }
                let unrecorded = subtract(&block.unrecorded, std::slice::from_ref(&offsets));
                if unrecorded != block.unrecorded && is_retained(block.timestamp_ns) {
                    let what = "the event was erased, but by this computer's clock a locked policy \
                                still retains it";
                    return Err(self.invalid(offset, what));
                }
                block.unrecorded = unrecorded;
            }
        }
        for shared in &erase.shared {
            let at =
                self.changed.partition_point(|block| block.offsets.start < shared.first_offset);
            if let Some(block) = self.changed.get_mut(at)
                && (block.chain, block.body_hash) == (shared.chain, shared.body_hash)
            {
                block.body_record.get_or_insert(index);
            }
        }
        Ok(())
    }
}

/// The parts of `ranges` outside `holes`. Both are disjoint and ascending.
fn subtract(ranges: &[Range<u64>], holes: &[Range<u64>]) -> Vec<Range<u64>> {
    let mut rest = Vec::new();
    let mut keep = |part: Range<u64>| rest.extend(Some(part).filter(|part| !part.is_empty()));
    for range in ranges {
        let mut start = range.start;
        for hole in holes.iter().filter(|hole| hole.start < range.end && range.start < hole.end) {
            keep(start..hole.start);
            start = hole.end;
        }
        keep(start..range.end);
    }
    rest
}

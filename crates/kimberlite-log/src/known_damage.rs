//! The damage that is known in a log's segments, whoever found it.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::damage::SegmentDamage;

/// A check of the segment finds the remaining ranges, so there is no need to remember them all.
const MAX_RANGES_PER_SEGMENT: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct KnownDamage {
    pub segments: BTreeMap<u64, DamageRecord>,
    /// Whether it has changed since the last attempt to save it.
    pub has_changed: bool,
    /// Counts the ranges that were rewritten. A repair can move entries without blocks.
    pub repairs: u64,
    /// Counts the damaged segments that were later found intact.
    pub healed: u64,
}

/// The known damage of one segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct DamageRecord {
    /// The end of each damaged range and the reason, by its start.
    pub ranges: BTreeMap<u64, (u64, String)>,
    /// The header checksums of blocks that are valid but break their hash chain, by position.
    pub rejected_blocks: BTreeMap<u64, u32>,
    /// The damage that stopped a sequential read, and would stop the next one.
    pub scan_failure: Option<SegmentDamage>,
}

impl DamageRecord {
    pub(crate) fn overlaps(&self, bytes: &Range<u64>) -> bool {
        self.ranges.range(..bytes.end).next_back().is_some_and(|(_, (end, _))| *end > bytes.start)
    }

    /// Whether `bytes`, read at `position`, still contain a rejected block.
    pub(crate) fn rejects(&self, position: u64, bytes: &[u8]) -> bool {
        let mut blocks = self.rejected_blocks.range(position..position + bytes.len() as u64);
        blocks.any(|(at, crc)| header_crc(&bytes[(at - position) as usize..]) == Some(*crc))
    }
}

/// The checksum of a block's header, which also covers the checksum of its body.
pub(crate) fn header_crc(block: &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes(*block.get(4..)?.first_chunk()?))
}

impl KnownDamage {
    /// Increases whenever committed bytes may have been replaced from a copy.
    pub(crate) fn changes(&self) -> u64 {
        self.repairs + self.healed
    }

    /// Records a damaged range; returns whether it is new.
    pub(crate) fn add(&mut self, segment: u64, bytes: Range<u64>, why: &str) -> bool {
        let record = self.segments.entry(segment).or_default();
        let is_new = record.ranges.len() < MAX_RANGES_PER_SEGMENT && !record.overlaps(&bytes);
        if is_new {
            record.ranges.insert(bytes.start, (bytes.end, why.to_owned()));
            self.has_changed = true;
        }
        is_new
    }

    /// The segment, start and reason of each range, in log order.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = SegmentDamage> {
        self.segments.iter().flat_map(|(segment, record)| {
            record.ranges.iter().map(|(start, (_, why))| SegmentDamage::new(*segment, *start, why))
        })
    }
}

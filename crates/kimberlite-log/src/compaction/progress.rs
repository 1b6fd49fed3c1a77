//! The file `.compacted`, which records what compaction has done in this directory.
//!
//! ```text
//! magic 4 "KMBC" | crc 4 (CRC-32C of the rest) | salt 4 | position of the last complete pass 8
//! for each compacted segment: number 8 | position of the pass 8
//! ```
//! After a partial pass, the magic is "KMBP", and these words precede the segments:
//! ```text
//! position of the pass | count, numbers of stale segments | count, tenant | position | segment
//! ```
//! Without it, all removals are pending again. A segment whose header has an earlier position than
//! this file is *stale*: a repair or an operator has replaced it, so it may contain removed events.

use std::collections::{BTreeMap, BTreeSet};

use kimberlite_wire::Error;

use crate::disk::atomic_write::{unthrottled, write_atomically};
use crate::errors::storage;
use crate::format::bytes::u64_at;
use crate::format::file_names::COMPACTED;
use crate::index::segment_index::SegmentIndex;

const MAGIC: &[u8] = b"KMBC";
const PARTIAL_MAGIC: &[u8] = b"KMBP";
const MAX_BYTES: u64 = 256 << 20;

#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    pub through: u64,
    pub segments: BTreeMap<u64, u64>,
    /// The newest pass after `through` whose skipped segments concern only some tenants.
    pub partial: Option<PartialPass>,
}

/// A pass that has compacted all segments except those that it had to skip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartialPass {
    pub position: u64,
    /// The skipped segments that were stale. The record says nothing about any other stale one.
    pub stale: BTreeSet<u64>,
    /// By tenant: its first removal that may have events in a skipped segment.
    pub stuck: BTreeMap<u64, StuckRemoval>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StuckRemoval {
    pub position: u64,
    pub segment: u64,
}

impl PartialPass {
    /// No file contains events that the tenant removed at or before this position.
    pub(super) fn compacted_through(&self, tenant_id: u64) -> u64 {
        self.stuck.get(&tenant_id).map_or(self.position, |stuck| stuck.position.saturating_sub(1))
    }

    fn encode(&self, words: &mut Vec<u64>) {
        words.extend([self.position, self.stale.len() as u64]);
        words.extend(&self.stale);
        words.push(self.stuck.len() as u64);
        for (tenant_id, stuck) in &self.stuck {
            words.extend([*tenant_id, stuck.position, stuck.segment]);
        }
    }

    fn decode(words: &mut impl Iterator<Item = u64>) -> Option<PartialPass> {
        let position = words.next()?;
        let stale = (0..words.next()?).map(|_| words.next()).collect::<Option<_>>()?;
        let mut stuck = BTreeMap::new();
        for _ in 0..words.next()? {
            let tenant_id = words.next()?;
            let removal = StuckRemoval { position: words.next()?, segment: words.next()? };
            stuck.insert(tenant_id, removal);
        }
        Some(PartialPass { position, stale, stuck })
    }
}

impl Progress {
    /// `None` if the file is missing, damaged, or from another directory.
    pub(super) fn read(index: &SegmentIndex) -> Option<Progress> {
        let file = index.files.disk().open_for_reading(COMPACTED).ok()?;
        let mut bytes = vec![0; file.len().ok()?.min(MAX_BYTES) as usize];
        file.read_at(0, &mut bytes).ok()?;
        let mut words = bytes.get(12..)?.chunks_exact(8).map(|word| u64_at(word, 0));
        let mut progress = Progress { through: words.next()?, ..Progress::default() };
        if bytes.starts_with(PARTIAL_MAGIC) {
            progress.partial = Some(PartialPass::decode(&mut words)?);
        }
        while let Some(segment) = words.next() {
            progress.segments.insert(segment, words.next()?);
        }
        (progress.encode(index.identity.salt) == bytes).then_some(progress)
    }

    fn encode(&self, salt: u32) -> Vec<u8> {
        let mut words = vec![self.through];
        if let Some(partial) = &self.partial {
            partial.encode(&mut words);
        }
        words.extend(self.segments.iter().flat_map(|(segment, position)| [*segment, *position]));
        let mut body = salt.to_le_bytes().to_vec();
        body.extend(words.into_iter().flat_map(u64::to_le_bytes));
        let magic = if self.partial.is_some() { PARTIAL_MAGIC } else { MAGIC };
        [magic, &crc32c::crc32c(&body).to_le_bytes(), &body].concat()
    }

    pub(super) fn save(&self, index: &SegmentIndex) -> Result<(), Error> {
        let bytes = self.encode(index.identity.salt);
        let written = write_atomically(index.files.disk(), COMPACTED, &bytes, &mut unthrottled);
        written.map(drop).map_err(|e| storage("record the progress of compaction", &e))
    }

    /// The position of the newest pass, even if it is incomplete.
    pub(super) fn newest(&self) -> u64 {
        let partial = self.partial.iter().map(|partial| partial.position);
        self.segments.values().copied().chain(partial).fold(self.through, u64::max)
    }

    pub(super) fn is_stale(&self, index: &SegmentIndex, segment: u64) -> bool {
        self.segments.get(&segment).is_some_and(|position| {
            let header = index.files.packing().packed_header(segment).ok().flatten();
            header.is_none_or(|header| header.compacted_through < *position)
        })
    }

    pub(super) fn stale(&self, index: &SegmentIndex) -> BTreeSet<u64> {
        self.segments.keys().copied().filter(|segment| self.is_stale(index, *segment)).collect()
    }
}

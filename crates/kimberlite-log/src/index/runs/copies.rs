//! Decides whether runs carry [copies of events](crate::event_copies), and finds those copies.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kimberlite_wire::{Attribute, Error};

use super::reader::RunReader;
use crate::disk::replacement::remove_if_present;
use crate::errors::storage;
use crate::event_copies::{FEW_BLOCKS, MAX_BLOCK_BYTES};
use crate::format::block_location::BlockLocation;
use crate::format::file_names::COPIES_OFF;
use crate::format::run_key::RunKey;
use crate::format::run_page::postings_of_page;
use crate::index::rebuild::IndexResult;
use crate::index::run_state::CopyGate;
use crate::index::segment_index::SegmentIndex;

impl SegmentIndex {
    /// Whether new runs get copies, and reads use them.
    pub(crate) fn has_copies(&self) -> bool {
        self.runs.wants_copies.load(Ordering::SeqCst) && self.is_exclusive()
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.runs.is_exclusive.load(Ordering::SeqCst)
    }

    pub(crate) fn set_copy_gate(&self, gate: Arc<dyn CopyGate>) {
        self.runs.gate.get_or_init(|| gate);
    }

    /// Whether only compaction may write copies now.
    pub(crate) fn are_copies_paused(&self) -> bool {
        self.has_copies() && self.runs.gate.get().is_some_and(|gate| gate.is_closed())
    }

    /// See [`crate::LogIndex::set_copies`].
    pub(crate) fn set_copies(&self, is_on: bool) -> Result<(), Error> {
        if self.runs.wants_copies.load(Ordering::SeqCst) == is_on {
            return Ok(());
        }
        let disk = self.files.disk();
        let changed = match is_on {
            true => remove_if_present(disk, COPIES_OFF),
            false => disk.create(COPIES_OFF).map(drop),
        };
        changed
            .and_then(|()| disk.sync_names())
            .map_err(|e| storage("change whether the index has copies of events", &e))?;
        self.runs.wants_copies.store(is_on, Ordering::SeqCst);
        self.update_runs()
    }

    /// See [`crate::LogIndex::copies_of`].
    pub(crate) fn copies_of(
        &self,
        stream_id: u64,
        subjects: &[String],
        blocks: &[BlockLocation],
    ) -> Option<Vec<Vec<u8>>> {
        debug_assert!(blocks.is_sorted_by(|a, b| a.end_offset() <= b.first_offset));
        let may_be_whole = |same: &[BlockLocation]| {
            same.len() <= FEW_BLOCKS && same.iter().any(|block| block.len() <= MAX_BLOCK_BYTES)
        };
        let is_indexed = u64::from(blocks.first()?.segment) <= self.indexed();
        (is_indexed && self.has_copies()).then_some(())?;
        let major = |subject: &String| self.hasher.value(Attribute::Subject, subject.as_bytes());
        let mut keys =
            Vec::from_iter(subjects.iter().map(|it| RunKey { major: major(it), minor: stream_id }));
        keys.sort_unstable();
        keys.dedup();
        if keys.is_empty() {
            blocks.chunk_by(|a, b| a.segment == b.segment).any(may_be_whole).then_some(())?;
            keys.push(RunKey::of_stream(stream_id));
        }
        let found = self.with_rebuilds(|| {
            let mut copies = vec![Some(Vec::new()); blocks.len()];
            for reader in self.roots().iter().filter_map(|part| part.reader(self)) {
                let until = |segment| blocks.partition_point(|it| u64::from(it.segment) <= segment);
                let within = until(reader.run.id.first - 1)..until(reader.run.id.last);
                for key in &keys {
                    reader.add_copies(
                        *key,
                        &blocks[within.clone()],
                        &mut copies[within.clone()],
                    )?;
                }
            }
            Ok(copies)
        });
        Some(found.ok()?.into_iter().map(Option::unwrap_or_default).collect())
    }
}

impl RunReader<'_> {
    /// Appends a key's copy of each block to its entry in `found`. An entry becomes `None` if the
    /// key has a posting for its block, but no copy.
    fn add_copies(
        self,
        key: RunKey,
        blocks: &[BlockLocation],
        found: &mut [Option<Vec<u8>>],
    ) -> IndexResult<()> {
        let Some((first, last)) = blocks.first().zip(blocks.last()) else { return Ok(()) };
        let mut next = self.seek(key, first.first_offset)?;
        while let Some(at) = next {
            let (page, mut copies) = (self.page(at)?, Vec::new());
            let postings = postings_of_page(&page).take_while(|posting| posting.key <= key);
            for posting in postings.filter(|posting| posting.key == key) {
                let number = blocks.partition_point(|it| it.first_offset < posting.place().1);
                if blocks.get(number) != Some(&posting.location) {
                    continue;
                } else if posting.copy.is_empty() {
                    found[number] = None;
                } else if let Some(all) = &mut found[number] {
                    all.extend_from_slice(self.copy_of(&posting, &page, &mut copies)?);
                }
            }
            let has_more = at.entry.continues(key) && at.entry.last.1 < last.end_offset();
            next = if has_more { self.page_at(at.number + 1)? } else { None };
        }
        Ok(())
    }
}

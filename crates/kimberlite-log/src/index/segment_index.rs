//! The complete segments of a log, and which runs and footers cover them.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};

use kimberlite_wire::Error;

use super::fields::{FieldSource, IndexedField};
use super::footer_cache::FooterCache;
use super::parity_state::ParityState;
use super::run_set::Run;
use super::run_state::Runs;
use crate::damage::SegmentDamage;
use crate::disk::DiskFile;
use crate::disk::open_files::OpenFiles;
use crate::errors::storage;
use crate::format::checkpoint::CheckpointHeader;
use crate::format::file_names;
use crate::format::footer::FooterId;
use crate::format::run::{RunId, RunSource};
use crate::format::run_key::KeyHasher;
use crate::format::segment::{LogIdentity, SEAL_BYTES, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::format::segment_summary::SegmentSummary;
use crate::known_damage::{DamageRecord, KnownDamage};
use crate::maintenance::job::JobKind;

#[derive(Debug)]
pub(crate) struct SegmentIndex {
    pub(crate) files: Arc<OpenFiles>,
    pub(crate) identity: LogIdentity,
    pub(super) hasher: KeyHasher,
    pub(super) cache: FooterCache,
    pub(super) runs: Runs,
    pub(super) parity: Mutex<ParityState>,
    pub(super) field_source: OnceLock<Arc<dyn FieldSource>>,
    complete: RwLock<Vec<SegmentSummary>>,
    /// The files that lookups use. They cover all indexed segments, the newest first.
    roots: RwLock<Arc<Vec<IndexPart>>>,
    /// The last segment that is indexed.
    indexed: AtomicU64,
    /// Held while a reader rebuilds a footer. It is taken after the lock of the runs.
    pub(super) rebuilding: Mutex<()>,
    /// Newly indexed segments with expired blocks, which wait to be packed.
    pub(crate) unpacked: Mutex<VecDeque<u64>>,
    /// Segments that end before this time are compressed when they are rewritten; 0 for none.
    pub(crate) cold_before_ns: AtomicU64,
    /// Segments' footers that could not be written yet.
    pub(super) unwritten: Mutex<HashMap<u64, Arc<Vec<u8>>>>,
    damage: Mutex<KnownDamage>,
    committed_end: Mutex<CommittedEnd>,
    /// Counts the files that had valid checksums, but did not agree with the log.
    pub(crate) mismatches: AtomicU64,
    /// The number of checkpoints that recovery rejected, and that would have shortened its replay.
    pub(crate) rejected_checkpoints: u64,
}

/// The file through which some consecutive segments are searched.
#[derive(Debug)]
pub(super) enum IndexPart {
    Run(Arc<Run>),
    /// Only where there is no run.
    Footer(FooterId),
}

impl IndexPart {
    pub(super) fn last_segment(&self) -> u64 {
        match self {
            IndexPart::Run(run) => run.id.last,
            IndexPart::Footer(footer) => footer.number,
        }
    }
}

/// The frame boundary up to which the log is committed, and therefore immutable.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommittedEnd {
    pub segment: u64,
    pub position: u64,
    pub next_index: u64,
}

/// What the committed part of a segment must contain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommittedExtent {
    pub header: SegmentHeader,
    pub end: u64,
    /// The index after its last entry.
    pub next_index: u64,
    /// Set if the segment is complete.
    pub summary: Option<SegmentSummary>,
}

impl CommittedExtent {
    /// The end without the seal.
    pub(crate) fn frames_end(&self) -> u64 {
        self.end.saturating_sub(self.summary.map_or(0, |_| SEAL_BYTES))
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Every change is a single call, so a panic elsewhere leaves the content valid.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SegmentIndex {
    /// An index of these complete segments, of which those up to `indexed` have footers. `listed`
    /// are the files of the directory.
    pub(crate) fn new(
        files: Arc<OpenFiles>,
        identity: LogIdentity,
        cache_bytes: usize,
        complete: Vec<SegmentSummary>,
        indexed: u64,
        listed: &[String],
    ) -> SegmentIndex {
        files.packing().decoder.set_cache_bytes(cache_bytes / 4);
        let index = SegmentIndex {
            files,
            identity,
            hasher: KeyHasher::new(identity),
            cache: FooterCache::new(cache_bytes),
            runs: Runs::new(listed),
            parity: Mutex::new(ParityState::new(listed, indexed)),
            field_source: OnceLock::new(),
            complete: RwLock::new(complete),
            roots: RwLock::default(),
            indexed: AtomicU64::new(indexed),
            rebuilding: Mutex::default(),
            unpacked: Mutex::default(),
            cold_before_ns: AtomicU64::new(0),
            unwritten: Mutex::default(),
            damage: Mutex::default(),
            mismatches: AtomicU64::new(0),
            rejected_checkpoints: 0,
            committed_end: Mutex::default(),
        };
        index.rebuild_roots();
        index
    }

    /// Keeps runs from being merged or deleted until the result is dropped.
    pub(crate) fn pause_runs(&self) -> impl Drop {
        lock(&self.runs.work)
    }

    /// The fields whose keys a new run gets.
    pub(crate) fn fields(&self) -> Vec<Arc<dyn IndexedField>> {
        self.field_source.get().and_then(|source| source.fields()).unwrap_or_default().1
    }

    /// The file of a segment. CORRUPTION if it was complete and is missing.
    pub(crate) fn segment_file(&self, segment: u64) -> Result<Arc<dyn DiskFile>, Error> {
        self.files.segment(segment).map_err(|e| self.open_failed(segment, &e))
    }

    /// The same, but opened by name, in case an operator has replaced the file.
    pub(crate) fn reopen_segment(&self, segment: u64) -> Result<Arc<dyn DiskFile>, Error> {
        let opened = self.files.disk().open(&file_names::segment(segment));
        opened.map_err(|e| self.open_failed(segment, &e))
    }

    fn open_failed(&self, segment: u64, error: &io::Error) -> Error {
        if error.kind() == io::ErrorKind::NotFound && self.summary(segment).is_some() {
            return self.note_damage(SegmentDamage::missing(segment));
        }
        storage(format_args!("open segment {segment}"), error)
    }

    /// Records and logs the first damage that stops a sequential read of a segment. Returns the
    /// caller's error.
    pub(crate) fn note_damage(&self, damage: SegmentDamage) -> Error {
        let (error, mut known) = (damage.error(), self.known_damage());
        let SegmentDamage { segment, position, .. } = damage;
        let record = known.segments.entry(segment).or_default();
        if record.scan_failure.is_none() {
            record.scan_failure = Some(damage.clone());
            known.add(segment, position..position.saturating_add(1), &damage.why);
            tracing::error!(%error, "a segment is damaged; the rest of the database stays usable");
        }
        error
    }

    pub(crate) fn known_damage(&self) -> MutexGuard<'_, KnownDamage> {
        lock(&self.damage)
    }

    pub(crate) fn damage_record(&self, segment: u64) -> DamageRecord {
        self.known_damage().segments.get(&segment).cloned().unwrap_or_default()
    }

    /// The first known damage of each segment, in log order.
    pub(crate) fn damage(&self) -> Vec<SegmentDamage> {
        let first = |(segment, record): (&u64, &DamageRecord)| {
            let (start, (_, why)) = record.ranges.first_key_value()?;
            Some(SegmentDamage::new(*segment, *start, why))
        };
        self.known_damage().segments.iter().filter_map(first).collect()
    }

    pub(super) fn damage_of(&self, segment: u64) -> Option<SegmentDamage> {
        self.known_damage().segments.get(&segment)?.scan_failure.clone()
    }

    pub(crate) fn set_committed_end(&self, end: CommittedEnd) {
        *lock(&self.committed_end) = end;
    }

    pub(super) fn committed_end(&self) -> CommittedEnd {
        *lock(&self.committed_end)
    }

    pub(crate) fn committed_next_index(&self) -> u64 {
        lock(&self.committed_end).next_index
    }

    /// `None` if nothing in the segment is known to be committed.
    pub(crate) fn extent(&self, segment: u64) -> Option<CommittedExtent> {
        // The writer completes a segment before it moves the end, so the end is read first.
        let committed = *lock(&self.committed_end);
        let summary = self.summary(segment);
        let (end, next_index) = match summary {
            Some(summary) => (summary.end, summary.last_index + 1),
            None if committed.segment == segment && committed.position > 0 => {
                (committed.position, committed.next_index)
            }
            None => return None,
        };
        let first_index = self.summary(segment - 1).map_or(1, |before| before.last_index + 1);
        let header = SegmentHeader { identity: self.identity, segment, first_index };
        Some(CommittedExtent { header, end, next_index, summary })
    }

    /// The last segment that is indexed.
    pub(crate) fn indexed(&self) -> u64 {
        self.indexed.load(Ordering::Acquire)
    }

    /// From now on, lookups use the footers of segments up to this one.
    pub(crate) fn set_indexed(&self, segment: u64) {
        self.indexed.fetch_max(segment, Ordering::AcqRel);
        self.rebuild_roots();
        self.note_run_work();
        self.wake_compression();
    }

    pub(crate) fn wake_compression(&self) {
        if let Err(error) = self.files.scheduler.wake(JobKind::Compression) {
            tracing::warn!(%error, "compression waits for the next segment");
        }
    }

    /// The last segment that ends before [`SegmentIndex::cold_before_ns`]; 0 for none.
    pub(crate) fn last_cold(&self) -> u64 {
        let before_ns = self.cold_before_ns.load(Ordering::Relaxed);
        let complete = self.complete.read().unwrap_or_else(PoisonError::into_inner);
        complete.partition_point(|summary| summary.last_timestamp_ns < before_ns) as u64
    }

    /// The summary of a segment, if it is complete.
    pub(crate) fn summary(&self, segment: u64) -> Option<SegmentSummary> {
        let complete = self.complete.read().unwrap_or_else(PoisonError::into_inner);
        complete.get(usize::try_from(segment.checked_sub(1)?).ok()?).copied()
    }

    /// `None` if one of the segments is not complete.
    pub(crate) fn run_source(&self, id: RunId) -> Option<RunSource> {
        let complete = self.complete.read().unwrap_or_else(PoisonError::into_inner);
        let [first, last] = [id.first - 1, id.last].map(|number| usize::try_from(number).ok());
        RunSource::new(self.identity, id, complete.get(first?..last?)?)
    }

    /// The position of the last compaction pass that has rewritten a segment; 0 for none.
    pub(crate) fn compacted_through(&self, segment: u64) -> u64 {
        let header = self.files.packing().packed_header(segment).ok().flatten();
        header.map_or(0, |header| header.compacted_through)
    }

    /// The summaries of the segments up to this one.
    pub(crate) fn summaries(&self, upto: u64) -> Vec<SegmentSummary> {
        let complete = self.complete.read().unwrap_or_else(PoisonError::into_inner);
        complete.iter().take(upto as usize).copied().collect()
    }

    /// The complete segment that has this entry, or else the first incomplete one.
    pub(crate) fn segment_to_search(&self, index: u64) -> u64 {
        let complete = self.complete.read().unwrap_or_else(PoisonError::into_inner);
        complete.partition_point(|summary| summary.last_index < index) as u64 + 1
    }

    /// The number of complete segments.
    pub(crate) fn complete_count(&self) -> u64 {
        self.complete.read().unwrap_or_else(PoisonError::into_inner).len() as u64
    }

    /// Adds the next segment, which was just completed.
    pub(crate) fn add_complete(&self, summary: SegmentSummary) {
        self.complete.write().unwrap_or_else(PoisonError::into_inner).push(summary);
    }

    /// The total size of the complete segments that are not indexed.
    pub(crate) fn unindexed_bytes(&self) -> u64 {
        let indexed = self.indexed() as usize;
        let complete = self.complete.read().unwrap_or_else(PoisonError::into_inner);
        complete.get(indexed..).unwrap_or_default().iter().map(|summary| summary.end).sum()
    }

    /// The header of a checkpoint at the end of an indexed segment.
    pub(crate) fn checkpoint_header(&self, segment: u64) -> Option<CheckpointHeader> {
        let summary = self.summary(segment)?;
        Some(CheckpointHeader {
            identity: self.identity,
            index: summary.last_index,
            last_timestamp_ns: summary.last_timestamp_ns,
            sequencer: summary.sequencer,
            segment: segment + 1,
            position: SEGMENT_HEADER_BYTES,
            indexed_segments: segment,
            complete: self.summaries(segment),
        })
    }

    /// For a time: the last entry of the indexed segments that end by then, and the number and
    /// first index of the segment after them, if it is indexed.
    pub(super) fn around(&self, timestamp_ns: u64) -> (u64, Option<(u64, u64)>) {
        let indexed = self.indexed() as usize;
        let complete = self.complete.read().unwrap_or_else(PoisonError::into_inner);
        let complete = &complete[..indexed.min(complete.len())];
        let at = complete.partition_point(|summary| summary.last_timestamp_ns <= timestamp_ns);
        let before = at.checked_sub(1).map_or(0, |at| complete[at].last_index);
        (before, complete.get(at).map(|summary| (at as u64 + 1, summary.first_index)))
    }

    /// Closes and uncaches a footer whose file changes.
    pub(super) fn forget_footer(&self, id: FooterId) {
        self.cache.remove(id);
        self.files.close_footer(id);
    }

    /// Chooses the fewest files that cover all indexed segments.
    pub(super) fn rebuild_roots(&self) {
        // Held throughout, so that a concurrent call cannot store an earlier choice afterwards.
        let mut stored = self.roots.write().unwrap_or_else(PoisonError::into_inner);
        let (mut roots, mut last) = (Vec::new(), self.indexed());
        let mut runs = lock(&self.runs.set).outermost(last);
        while last > 0 {
            while runs.pop_if(|run| run.id.last > last).is_some() {}
            if let Some(run) = runs.pop_if(|run| run.id.last == last) {
                last = run.id.first - 1;
                roots.push(IndexPart::Run(run));
                continue;
            }
            roots.push(IndexPart::Footer(FooterId::of_segment(last)));
            last -= 1;
        }
        *stored = Arc::new(roots);
    }

    pub(super) fn roots(&self) -> Arc<Vec<IndexPart>> {
        Arc::clone(&self.roots.read().unwrap_or_else(PoisonError::into_inner))
    }
}

//! Checks that footers and runs contain exactly what follows from the segments, for the scrub.
//!
//! The scrub passes each segment's entries to a builder. The resulting footer is compared with the
//! stored one. The resulting postings are reduced to a sum of keyed hashes, which does not depend
//! on their order. After the last segment of a run, the run is read once and summed by segment.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;

use kimberlite_wire::Error;

use super::fields::IndexedField;
use super::footer_builder::{FooterBuilder, SegmentFiles};
use super::footer_reader::{FooterReader, read_from};
use super::rebuild::{IndexResult, Unreadable};
use super::run_set::Run;
use super::runs::reader::RunReader;
use super::segment_index::{SegmentIndex, lock};
use crate::errors::storage;
use crate::format::entry::{EntryLocation, EntryView, block_headers};
use crate::format::file_names;
use crate::format::footer::FooterId;
use crate::format::run::pages_of;
use crate::format::run_key::{COPIES_ID, KeyKind, RunKey};
use crate::format::run_page::{RunPosting, decompress_copies, postings_of_page};

/// How much of a run one step reads.
const STEP_BYTES: u64 = 2 << 20;

/// What a run has for one segment.
#[derive(Clone, Copy, Debug, Default)]
struct PostingSums {
    attributes: u64,
    fields: u64,
    coverage: u64,
    /// `None` if the segment is not listed as having copies, and has none.
    copies: Option<u64>,
    compacted_through: u64,
    /// Set if the segment has events of a deleted stream, whose fields are no longer known.
    ignores_fields: bool,
}

impl PostingSums {
    /// `copies` are those of the posting's page.
    fn add(&mut self, secret: &RandomState, listed: &RunPosting, copies: &[u8]) {
        let RunPosting { key, location: posting, copy } = listed;
        if !copy.is_empty() || *key == RunKey::of_coverage(COPIES_ID) {
            let hash = secret.hash_one((key, posting, copies.get(copy.clone())));
            self.copies = Some(self.copies.unwrap_or(0).wrapping_add(hash));
        }
        let sum = match key {
            _ if key.is(KeyKind::Compaction) => {
                return self.compacted_through = posting.first_offset;
            }
            _ if *key == RunKey::of_coverage(COPIES_ID) => return,
            _ if key.is(KeyKind::Field) => &mut self.fields,
            _ if key.is(KeyKind::FieldCoverage) => &mut self.coverage,
            _ => &mut self.attributes,
        };
        *sum = sum.wrapping_add(secret.hash_one((key, posting)));
    }

    /// Whether a run's sums are right, given these of the segment. Compaction may have advanced
    /// since, and a run whose fields are not the declared ones is rebuilt anyway.
    fn agree_with(self, stored: PostingSums) -> bool {
        let has_fields =
            self.fields == stored.fields || self.coverage != stored.coverage || self.ignores_fields;
        let has_copies = self.copies.zip(stored.copies).is_none_or(|(a, b)| a == b);
        stored.compacted_through > self.compacted_through
            || (self.attributes == stored.attributes && has_fields && has_copies)
    }
}

/// A segment whose entries are being read.
#[derive(Debug)]
struct SegmentScan {
    builder: FooterBuilder,
    fields: Vec<Arc<dyn IndexedField>>,
    sums: PostingSums,
}

/// A run that is being read.
#[derive(Debug)]
struct RunScan {
    run: Arc<Run>,
    next_page: usize,
    sums: BTreeMap<u64, PostingSums>,
}

/// The state of the check between the scrub's steps. After a restart, it resumes with the next
/// segment.
#[derive(Debug, Default)]
pub(crate) struct SegmentCheck {
    secret: RandomState,
    segment: Option<SegmentScan>,
    /// By segment, until its run is read.
    expected: BTreeMap<u64, PostingSums>,
    run: Option<RunScan>,
}

impl SegmentCheck {
    /// Prepares for the first entry of a segment.
    pub(crate) fn begin(&mut self, index: &SegmentIndex, segment: u64) {
        self.expected.remove(&segment);
        self.segment = (segment <= index.indexed()).then(|| {
            let stored = index.stored_root(FooterId::of_segment(segment));
            let builder = index.footer_builder(segment).replacing(stored);
            SegmentScan { builder, fields: index.fields(), sums: PostingSums::default() }
        });
    }

    pub(crate) fn add(&mut self, entry: &EntryView<'_>, location: EntryLocation) {
        let Some(SegmentScan { builder, fields, sums }) = &mut self.segment else { return };
        if builder.add(entry, location).is_err() {
            // No index can be built from this segment, so there is nothing to compare.
            return self.segment = None;
        }
        for field in fields {
            sums.ignores_fields |= block_headers(entry.blocks())
                .any(|(_, it)| !it.is_expired() && field.has_lost(it.tenant_id, it.stream_id));
        }
    }

    /// Ends an intact segment, and replaces its footer if that is damaged or wrong. A repair needs
    /// the footer, which can only be rebuilt while the segment is intact.
    pub(crate) fn finish(&mut self, index: &SegmentIndex, segment: u64) -> Result<(), Error> {
        let (footer, scan) = (FooterId::of_segment(segment), self.segment.take());
        let Some(summary) = index.summary(segment).filter(|_| segment <= index.indexed()) else {
            return Ok(());
        };
        index.files.close_footer(footer);
        if let Ok(file) = index.files.footer(footer) {
            // Not every system can bypass its cache.
            let _ = file.len().and_then(|len| file.drop_cache(0..len));
        }
        let Some(SegmentScan { builder, mut sums, .. }) = scan else {
            return index.rebuild(footer, false);
        };
        let SegmentFiles { footer: built, run } = builder.finish(&summary);
        if let Some(run) = run {
            for page in pages_of(&run) {
                let copies =
                    index.files.packing().decoder.decompress(|it| decompress_copies(page, it));
                let copies =
                    copies.map_err(|e| storage("check the index", &e))?.unwrap_or_default();
                postings_of_page(page).for_each(|it| sums.add(&self.secret, &it, &copies));
            }
            self.expected.insert(segment, sums);
        }
        self.compare_footer(index, footer, &built)
    }

    fn compare_footer(
        &self,
        index: &SegmentIndex,
        id: FooterId,
        built: &[u8],
    ) -> Result<(), Error> {
        let read = |reader: &FooterReader<'_>| {
            let (root, mut hasher) = (index.read_root(id, reader)?, self.secret.build_hasher());
            reader.hash_content(&root, &mut hasher).map(|()| (hasher.finish(), root))
        };
        let built = read(&FooterReader { read: &read_from(built) });
        let (Ok(built), Ok(stored)) = (built, index.with_reader(id, read)) else {
            return index.rebuild(id, false);
        };
        if stored.0 != built.0 {
            index.report_mismatch(&file_names::footer(id.number));
        } else if stored.1 == built.1 {
            return Ok(());
        }
        // What else differs, such as the attribute list of an earlier release or a digest from
        // before a compaction, is not needed and can describe removed events.
        let _one_at_a_time = lock(&index.rebuilding);
        index.build_footer(id, false)
    }

    /// Notes that the scrub has passed a segment. If a run ends there, it is read next.
    pub(crate) fn leave(&mut self, index: &SegmentIndex, segment: u64) {
        let run = lock(&index.runs.set)
            .outermost(index.indexed())
            .into_iter()
            .find(|run| run.id.last == segment);
        if let Some(run) = &run {
            let parts = run.root.get().into_iter().flat_map(|root| root.files());
            parts.chain([0]).for_each(|number| index.files.close_run(run.id, number));
        }
        self.run = run.map(|run| RunScan { run, next_page: 0, sums: BTreeMap::new() });
        self.segment = None;
    }

    pub(crate) fn is_reading_run(&self) -> bool {
        self.run.is_some()
    }

    /// Continues in the current run, if there is one. Returns the number of bytes that it has read.
    pub(crate) fn read_run(&mut self, index: &SegmentIndex) -> u64 {
        let (Some(mut scan), mut bytes) = (self.run.take(), 0) else { return 0 };
        let run = scan.run.clone();
        match self.read_pages(RunReader { index, run: &run }, &mut scan, &mut bytes) {
            Ok(None) => self.run = Some(scan),
            Ok(Some(false)) => RunReader { index, run: &run }.reject(),
            Err(Unreadable::Run(serial)) => index.discard_run(serial),
            Ok(Some(true)) | Err(_) => {}
        }
        bytes
    }

    /// Returns whether the run agrees with the segments, once that is known.
    fn read_pages(
        &mut self,
        reader: RunReader<'_>,
        scan: &mut RunScan,
        bytes: &mut u64,
    ) -> IndexResult<Option<bool>> {
        while let Some(at) = reader.page_at(scan.next_page)? {
            if *bytes >= STEP_BYTES {
                return Ok(None);
            }
            let Some(page) = reader.read_checked(at)? else { return Ok(Some(false)) };
            for posting in &page.postings {
                let sums = scan.sums.entry(posting.location.segment.into()).or_default();
                sums.add(&self.secret, posting, &page.copies);
            }
            (scan.next_page, *bytes) = (scan.next_page + 1, *bytes + u64::from(at.entry.part.len));
        }
        // A segment that has a patch, or a run that was replaced meanwhile, may be outdated.
        let set = lock(&reader.index.runs.set);
        set.patches_of(scan.run.id).for_each(|patch| _ = self.expected.remove(&patch.id.first));
        let is_replaced = set.all().all(|run| run.serial != scan.run.serial);
        let agrees = scan.run.id.segments().all(|segment| {
            let stored = scan.sums.get(&segment).copied().unwrap_or_default();
            self.expected.remove(&segment).is_none_or(|expected| expected.agree_with(stored))
        });
        Ok(Some(agrees || is_replaced))
    }
}

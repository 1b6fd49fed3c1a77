//! Confirms that a run lists a large stream's events, by reading the run once.
//!
//! Keys are hashes, so every batch of a verification would look up its keys all over the run, and
//! read about a page for each event. Instead, this walks the pages in order, divides the stream
//! into *spans* of a few blocks, and adds up a keyed hash of each span's postings. The batches do
//! the same with the postings that they derive from the log.
//!
//! Equal sums confirm all postings of a span. Different sums prove nothing, because a run keeps the
//! keys of removed events until their compaction. Such a span is looked up.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::ops::Range;

use super::reader::RunReader;
use super::search::offsets_in;
use crate::format::block_location::BlockLocation;
use crate::format::run_key::{KeyKind, RunKey};
use crate::format::run_page::RunPosting;
use crate::index::rebuild::IndexResult;

/// A span has at least this many events.
const MIN_SPAN_EVENTS: u64 = 32;
/// Longer streams get longer spans, which limits the sums of a run to about 2.5 MiB.
const MAX_SPANS: usize = 1 << 16;
/// A batch advances the walk by this many pages for each of its keys. That bounds its time, so a
/// verification can be cancelled, and a member's part of it stays short.
const PAGES_PER_KEY: usize = 4;

/// A stream's own key is looked up in order anyway, and the ranges of [`KeyKind::Period`] include
/// events of other periods.
const SUMMED_KINDS: [KeyKind; 6] = [
    KeyKind::Subject,
    KeyKind::Type,
    KeyKind::EventId,
    KeyKind::Word,
    KeyKind::StreamPeriod,
    KeyKind::Field,
];

/// A posting that the runs must have, and the copy that it may have.
pub(crate) type Wanted<'a> = (RunKey, BlockLocation, &'a [u8]);

/// The keys whose postings are added up.
#[derive(Debug)]
pub(crate) struct SummedKeys {
    pub(crate) stream_id: u64,
    /// The major part of the tombstones' key, which a verification does not check.
    pub(crate) tombstones: u64,
    /// The declared fields that the run has for all of its segments.
    pub(crate) field_ids: Vec<u64>,
}

impl SummedKeys {
    fn includes(&self, key: RunKey) -> bool {
        let is_of_stream = match key.is(KeyKind::StreamPeriod) {
            true => key.major == KeyKind::StreamPeriod.major(self.stream_id),
            false => key.minor == self.stream_id,
        };
        is_of_stream
            && SUMMED_KINDS.iter().any(|kind| key.is(*kind))
            && key.major != self.tombstones
            && !key.is_of_other_field(&self.field_ids)
    }

    /// The number of different ones in a batch.
    fn count_in(&self, batch: &[&Wanted<'_>]) -> usize {
        batch.chunk_by(|a, b| a.0 == b.0).filter(|same| self.includes(same[0].0)).count()
    }
}

/// The hashes of a span's postings. Copies are optional, so they have a sum of their own.
#[derive(Clone, Copy, Debug, Default)]
struct SpanSum {
    postings: u64,
    copies: u64,
}

/// Divides all offsets into spans.
#[derive(Debug)]
struct Spans {
    /// Nobody who edits a run knows it, so nobody can balance one change with another.
    secret: RandomState,
    /// The first offset of each span, from 0. The last span has no end.
    starts: Vec<u64>,
    min_events: u64,
}

impl Spans {
    /// Starts a span at a block, unless the last one is still short.
    fn offer(&mut self, block: &BlockLocation) {
        let last = self.starts[self.starts.len() - 1];
        if block.first_offset.saturating_sub(last) >= self.min_events
            && self.starts.len() <= MAX_SPANS
        {
            self.starts.push(block.first_offset);
        }
    }

    /// The number of the span with an offset, and the offset after that span.
    fn find(&self, offset: u64) -> (usize, u64) {
        // No span after the first is shorter than `min_events`, which bounds the number. With one
        // event per block, that bound is the number.
        let second_start = self.starts.get(1).copied().unwrap_or(u64::MAX);
        let most = offset.checked_sub(second_start).map_or(0, |after| after / self.min_events + 1);
        let mut number = most.min(self.starts.len() as u64 - 1) as usize;
        if self.starts[number] > offset {
            number = self.starts[..number].partition_point(|start| *start <= offset) - 1;
        }
        let end = self.starts.get(number + 1).copied().unwrap_or(u64::MAX);
        debug_assert!(self.starts[number] <= offset && (offset < end || end == u64::MAX));
        (number, end)
    }

    /// Adds a posting that covers these offsets. A range is divided among its spans.
    fn add(
        &self,
        sums: &mut Vec<SpanSum>,
        (key, posting, copy): Wanted<'_>,
        mut offsets: Range<u64>,
    ) {
        if sums.len() < self.starts.len() {
            sums.resize(self.starts.len(), SpanSum::default());
        }
        while !offsets.is_empty() {
            let (number, span_end) = self.find(offsets.start);
            let end = offsets.end.min(span_end);
            let mut hasher = self.secret.build_hasher();
            if key.has_locations() {
                write_location(&mut hasher, key, &posting);
            } else {
                let segment = posting.segment.into();
                write_words(&mut hasher, [key.major, key.minor, segment, offsets.start, end]);
            }
            let sum = &mut sums[number];
            sum.postings = sum.postings.wrapping_add(hasher.finish());
            if !copy.is_empty() {
                hasher.write(copy);
                sum.copies = sum.copies.wrapping_add(hasher.finish());
            }
            offsets.start = end;
        }
    }
}

/// Hashes numbers with one call, which takes half as long as a call for each.
fn write_words<const N: usize>(hasher: &mut impl Hasher, words: [u64; N]) {
    hasher.write(words.map(u64::to_le_bytes).as_flattened());
}

fn write_location(hasher: &mut impl Hasher, key: RunKey, location: &BlockLocation) {
    let BlockLocation { first_offset, timestamp_ns, index, segment, start, body_len, count } =
        *location;
    let place = u64::from(segment) << 32 | u64::from(start);
    let size = u64::from(body_len) << 32 | u64::from(count);
    write_words(hasher, [key.major, key.minor, first_offset, timestamp_ns, index, place, size]);
}

/// Compares one stream's postings in one run with the batches of a verification.
#[derive(Debug)]
pub(crate) struct ListingSums {
    /// The serial number of the run.
    pub(crate) serial: u64,
    keys: SummedKeys,
    /// The numbers of the pages that the walk has not reached.
    unread: Range<usize>,
    spans: Spans,
    /// By span: what the run has.
    stored: Vec<SpanSum>,
    /// By span: what the batches have had since the end of the walk.
    wanted: Vec<SpanSum>,
}

impl ListingSums {
    /// Returns sums if a walk reads fewer pages than the lookups would. `claimed` are the stream's
    /// offsets in the run, and `batch` has the sorted postings of the next blocks among them.
    pub(crate) fn start_if_cheaper(
        reader: RunReader<'_>,
        keys: SummedKeys,
        claimed: &Range<u64>,
        batch: &[&Wanted<'_>],
    ) -> IndexResult<Option<ListingSums>> {
        let blocks = &batch[..batch.partition_point(|(key, ..)| key.is(KeyKind::Stream))];
        let Some((first, last)) = blocks.first().zip(blocks.last()) else { return Ok(None) };
        let start = first.1.first_offset;
        if claimed.end <= last.1.end_offset() {
            return Ok(None);
        }
        let Some(first_page) = reader.seek(RunKey::of_stream(keys.stream_id), 0)? else {
            return Ok(None);
        };
        let unread = first_page.number..reader.root()?.page_count();
        // The later batches are assumed to be like this one, which reads no page twice.
        let lookups = keys.count_in(batch).min(unread.len()) as u64;
        let batch_events = last.1.end_offset() - start;
        let all_lookups = lookups.saturating_mul(claimed.end - start) / batch_events;
        if all_lookups <= unread.len() as u64 {
            return Ok(None);
        }
        let events = claimed.end.saturating_sub(claimed.start);
        let min_events = events.div_ceil(MAX_SPANS as u64).max(MIN_SPAN_EVENTS);
        Ok(Some(ListingSums {
            serial: reader.run.serial,
            keys,
            unread,
            spans: Spans { secret: RandomState::new(), starts: vec![0], min_events },
            stored: Vec::new(),
            wanted: Vec::new(),
        }))
    }

    /// Advances the walk, and adds the next batch if the walk is complete. After an error, the sums
    /// must be dropped.
    pub(crate) fn add_batch(
        &mut self,
        reader: RunReader<'_>,
        batch: &[&Wanted<'_>],
    ) -> IndexResult<()> {
        debug_assert_eq!(reader.run.serial, self.serial);
        if !self.unread.is_empty() {
            self.walk(reader, PAGES_PER_KEY * self.keys.count_in(batch))?;
        }
        if !self.unread.is_empty() {
            return Ok(());
        }
        for joined in batch.chunk_by(|a, b| is_joined(a, b)) {
            let first = *joined[0];
            if self.keys.includes(first.0) {
                let offsets = first.1.first_offset..joined[joined.len() - 1].1.end_offset();
                self.spans.add(&mut self.wanted, first, offsets);
            }
        }
        Ok(())
    }

    /// The stream's own key precedes all summed ones, so the spans are known before their postings.
    fn walk(&mut self, reader: RunReader<'_>, max_pages: usize) -> IndexResult<()> {
        let own_key = RunKey::of_stream(self.keys.stream_id);
        let end = self.unread.end.min(self.unread.start + max_pages);
        for number in self.unread.start..end {
            let Some(at) = reader.page_at(number)? else { continue };
            // A page that searches cannot rely on adds nothing. The lookups then report it.
            let Some(page) = reader.read_checked(at)? else { continue };
            for RunPosting { key, location, copy } in &page.postings {
                if *key == own_key {
                    debug_assert!(self.stored.is_empty());
                    self.spans.offer(location);
                } else if self.keys.includes(*key) {
                    let posting = (*key, *location, &page.copies[copy.clone()]);
                    self.spans.add(&mut self.stored, posting, offsets_in(location));
                }
            }
        }
        self.unread.start = end;
        Ok(())
    }

    /// Whether the run certainly has a posting of the last batch. With `checks_copies`, that must
    /// also have the right copy, or none.
    pub(crate) fn confirms(
        &self,
        key: RunKey,
        posting: &BlockLocation,
        checks_copies: bool,
    ) -> bool {
        if !self.keys.includes(key) {
            return false;
        }
        let (number, span_end) = self.spans.find(posting.first_offset);
        let (Some(stored), Some(wanted)) = (self.stored.get(number), self.wanted.get(number))
        else {
            return false;
        };
        posting.end_offset() <= span_end
            && stored.postings == wanted.postings
            && (stored.copies == wanted.copies || stored.copies == 0 || !checks_copies)
    }
}

/// Whether a run stores two consecutive postings as one range.
fn is_joined((key, posting, _): &Wanted<'_>, (next_key, next, _): &Wanted<'_>) -> bool {
    key == next_key
        && !key.has_locations()
        && posting.segment == next.segment
        && posting.end_offset() == next.first_offset
}

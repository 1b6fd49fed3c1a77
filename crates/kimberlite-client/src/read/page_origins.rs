//! Where the events of a page are and who wrote them, as columns.

use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::runs::{RawRun, RunSource};
use kimberlite_wire::{Attribute, Error, Origin, Place};

use crate::types::StreamId;

/// A stream's name, the principal, the person and the purpose.
const TEXTS_OF_A_SOURCE: usize = 4;
/// The smallest size of the table that finds a stream's last source.
const MIN_SLOTS: usize = 16;

/// Where an event is, and who wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventSource<'a> {
    /// Its stream.
    pub stream_id: StreamId,
    /// The name of that.
    pub stream: &'a str,
    /// The position of its append.
    pub position: u64,
    /// The principal of the token; `None` for a tombstone, or if its server did not record that.
    pub written_by: Option<&'a str>,
    /// The person behind it, as the writer claims.
    pub acting_for: Option<&'a str>,
    /// Why, as the writer claims.
    pub purpose: Option<&'a str>,
    /// The place right after it, to commit or to follow from.
    pub next_place: Place,
}

/// For each event its offset, its position and the number of its source; for each source a stream
/// and a writer. All are empty for a read or subscription without a filter.
#[derive(Default)]
pub struct OriginColumns {
    offsets: Vec<u64>,
    positions: Vec<u64>,
    sources: Vec<u32>,
    stream_ids: Vec<u64>,
    text: String,
    text_ends: Vec<u32>,
}

impl OriginColumns {
    /// For each event its offset.
    pub fn offsets(&self) -> &[u64] {
        &self.offsets
    }

    /// For each event its position.
    pub fn positions(&self) -> &[u64] {
        &self.positions
    }

    /// For each event the number of its source, from 0.
    pub fn sources(&self) -> &[u32] {
        &self.sources
    }

    /// For each source its stream.
    pub fn stream_ids(&self) -> &[u64] {
        &self.stream_ids
    }

    /// For each source four texts: the stream's name, the principal, the person and the purpose.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Where each text ends in [`OriginColumns::text`].
    pub fn text_ends(&self) -> &[u32] {
        &self.text_ends
    }

    pub(super) fn reverse(&mut self) {
        self.offsets.reverse();
        self.positions.reverse();
        self.sources.reverse();
    }

    fn texts(&self, source: u32) -> [&str; TEXTS_OF_A_SOURCE] {
        std::array::from_fn(|number| {
            let at = source as usize * TEXTS_OF_A_SOURCE + number;
            let start = at.checked_sub(1).map_or(0, |before| self.text_ends[before]);
            &self.text[start as usize..self.text_ends[at] as usize]
        })
    }

    /// The columns of some events.
    #[cfg(not(target_family = "wasm"))]
    pub(super) fn select(&self, indexes: &[usize]) -> OriginColumns {
        let (mut some, mut last_source) = (OriginColumns::default(), None);
        for &index in indexes {
            let source = self.sources[index];
            if last_source.replace(source) != Some(source) {
                some.stream_ids.push(self.stream_ids[source as usize]);
                for text in self.texts(source) {
                    some.text.push_str(text);
                    some.text_ends.push(some.text.len() as u32);
                }
            }
            some.offsets.push(self.offsets[index]);
            some.positions.push(self.positions[index]);
            some.sources.push(some.stream_ids.len() as u32 - 1);
        }
        some
    }

    /// The place after an event.
    pub(crate) fn place_after(&self, index: usize) -> Option<Place> {
        let stream_id = self.stream_ids[*self.sources.get(index)? as usize];
        Some(Place { position: self.positions[index], stream_id, offset: self.offsets[index] + 1 })
    }

    pub(super) fn of(&self, index: usize) -> Option<EventSource<'_>> {
        let next_place = self.place_after(index)?;
        let [stream, texts @ ..] = self.texts(self.sources[index]);
        let [written_by, acting_for, purpose] = texts.map(|t| Some(t).filter(|t| !t.is_empty()));
        let (stream_id, position) = (StreamId(next_place.stream_id), next_place.position);
        Some(EventSource {
            stream_id,
            stream,
            position,
            written_by,
            acting_for,
            purpose,
            next_place,
        })
    }
}

/// Collects the columns run by run.
#[derive(Default)]
pub(super) struct OriginsBuilder {
    columns: OriginColumns,
    /// A direct-mapped table of each stream's last source, which its next run is likely to have too.
    /// A collision only repeats a source.
    last_sources: Vec<u32>,
}

impl OriginsBuilder {
    pub(super) fn first_offset(&self) -> Option<u64> {
        self.columns.offsets.first().copied()
    }

    /// The number of a run's source, which is added if it is new.
    #[inline]
    pub(super) fn source_of(&mut self, run: &RawRun<'_>) -> Result<u32, Error> {
        match self.last_sources.get(self.slot_of(run.place.stream_id)) {
            Some(source) if self.matches(*source, run) => Ok(*source),
            _ => self.add_source(run),
        }
    }

    /// Stream ids are mostly consecutive, so their low bits rarely collide.
    fn slot_of(&self, stream_id: u64) -> usize {
        stream_id as usize & self.last_sources.len().wrapping_sub(1)
    }

    /// Whether the run's encoded strings are those of a source.
    #[inline]
    fn matches(&self, source: u32, run: &RawRun<'_>) -> bool {
        let mut rest = run.texts;
        let is_next = |text: &&str| {
            let Some((len, after)) = rest.split_first_chunk() else { return text.is_empty() };
            let Some(after) = after.strip_prefix(text.as_bytes()) else { return false };
            rest = after;
            usize::from(u16::from_le_bytes(*len)) == text.len()
        };
        self.columns.stream_ids[source as usize] == run.place.stream_id
            && self.columns.texts(source).iter().all(is_next)
    }

    fn add_source(&mut self, run: &RawRun<'_>) -> Result<u32, Error> {
        let RunSource { stream, origin, .. } = run.source()?;
        let Origin { written_by, acting_for, purpose, .. } = origin;
        let columns = &mut self.columns;
        let source = columns.stream_ids.len() as u32;
        columns.stream_ids.push(run.place.stream_id);
        for text in [stream, written_by, acting_for, purpose] {
            columns.text.push_str(text);
            columns.text_ends.push(columns.text.len() as u32);
        }
        let mut unlisted = source;
        if self.last_sources.len() <= 2 * source as usize {
            (self.last_sources, unlisted) =
                (vec![0; MIN_SLOTS.max(4 * self.last_sources.len())], 0);
        }
        for listed in unlisted..=source {
            let slot = self.slot_of(self.columns.stream_ids[listed as usize]);
            self.last_sources[slot] = listed;
        }
        Ok(source)
    }

    #[inline]
    pub(super) fn add(&mut self, run: &RawRun<'_>, source: u32) {
        let columns = &mut self.columns;
        columns.offsets.extend(run.offsets());
        columns.positions.resize(columns.offsets.len(), run.place.position);
        columns.sources.resize(columns.offsets.len(), source);
    }

    /// Gives the tombstones of the last run a source without an origin, which describes only the
    /// run's other events.
    #[cold]
    pub(super) fn anonymize_tombstones(&mut self, run: &RawRun<'_>) -> Result<(), Error> {
        let name_end = size_of::<u16>() + run.source()?.stream.len();
        let mut anonymous = *run;
        anonymous.texts = run.texts.get(..name_end).unwrap_or_default();
        let first = self.columns.sources.len() - run.events.count() as usize;
        let types = run.attributes.column(Attribute::Type).into_iter().flatten();
        for (at, (data, event_type)) in (first..).zip(run.events.iter().zip(types)) {
            if data.is_empty() && event_type == ERASED_TYPE.as_bytes() {
                self.columns.sources[at] = self.source_of(&anonymous)?;
            }
        }
        Ok(())
    }

    pub(super) fn build(self) -> OriginColumns {
        self.columns
    }
}

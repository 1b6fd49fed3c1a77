//! Where the events of a page are and who wrote them, as columns.

use std::collections::BTreeMap;

use kimberlite_wire::runs::RunView;
use kimberlite_wire::{Origin, Place};

use crate::types::StreamId;

/// A stream's name, the principal, the person and the purpose.
const TEXTS_OF_A_SOURCE: usize = 4;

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
    /// The principal of the token; `None` if its server did not record that yet.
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
    /// By stream: its last source, which its next run is likely to have too.
    last_sources: BTreeMap<u64, u32>,
}

impl OriginsBuilder {
    pub(super) fn first_offset(&self) -> Option<u64> {
        self.columns.offsets.first().copied()
    }

    pub(super) fn add(&mut self, run: &RunView<'_>) {
        let Origin { written_by, acting_for, purpose, .. } = run.origin;
        let (columns, texts) = (&mut self.columns, [run.stream, written_by, acting_for, purpose]);
        let new = columns.stream_ids.len() as u32;
        let source = self.last_sources.entry(run.place.stream_id).or_insert(new);
        if *source == new || columns.texts(*source) != texts {
            *source = new;
            columns.stream_ids.push(run.place.stream_id);
            for text in texts {
                columns.text.push_str(text);
                columns.text_ends.push(columns.text.len() as u32);
            }
        }
        columns.offsets.extend(run.offsets());
        columns.positions.resize(columns.offsets.len(), run.place.position);
        columns.sources.resize(columns.offsets.len(), *source);
    }

    pub(super) fn build(self) -> OriginColumns {
        self.columns
    }
}

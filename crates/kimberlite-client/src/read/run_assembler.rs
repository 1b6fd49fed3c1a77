//! Finds runs in the chunks of a response, and checks their order.

use bytes::Bytes;
use kimberlite_wire::runs::RunView;
use kimberlite_wire::{Error, Place};

use super::page::PageBuilder;
use crate::chunks::ChunkAssembler;

/// Reads the runs of one response.
pub(crate) struct RunAssembler {
    chunks: ChunkAssembler,
    /// The one stream that was requested; 0 for all.
    stream_id: u64,
    /// Nothing from before this place may follow. Within one stream its position is 0.
    pub(crate) place: Place,
}

impl RunAssembler {
    pub(crate) fn new(stream_id: u64, place: Place) -> RunAssembler {
        RunAssembler { chunks: ChunkAssembler::default(), stream_id, place }
    }

    /// Adds the events of each run that is complete now to a page. An error is final.
    pub(crate) fn feed(&mut self, chunk: &Bytes, page: &mut PageBuilder) -> Result<(), Error> {
        let RunAssembler { chunks, stream_id, place } = self;
        chunks.feed(chunk, RunView::min_len, |bytes, at| {
            let Some((run, len)) = RunView::parse(&bytes[at..])? else { return Ok(None) };
            let position = if *stream_id == 0 { run.place.position } else { 0 };
            let at = |offset: Option<u64>| Place {
                position,
                offset: offset.unwrap_or(run.place.offset),
                ..run.place
            };
            let first = at(run.offsets().next());
            if first < *place || ![0, first.stream_id].contains(stream_id) {
                let detail = format!("the response goes on at {first:?}, but it was at {place:?}");
                return Err(Error::protocol(detail));
            }
            if run.events.count() > 0 {
                page.add_run(&run)?;
            }
            *place = at(run.offsets().next_back().map(|last| last + 1));
            Ok(Some(len))
        })
    }

    /// PROTOCOL if the response ended within a run.
    pub(crate) fn finish(&self) -> Result<(), Error> {
        self.chunks.finish("a run of events")
    }
}

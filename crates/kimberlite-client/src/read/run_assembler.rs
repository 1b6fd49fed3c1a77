//! Finds runs in the chunks of a response, and checks their order.

use bytes::Bytes;
use kimberlite_wire::run_batch::RunBatch;
use kimberlite_wire::runs::{RawRun, RunView};
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{Attribute, Error, Place};

use super::page::PageBuilder;
use crate::chunks::ChunkAssembler;

/// More than the runs of any log entry take.
const MAX_WITHHELD_BYTES: usize = 1 << 29;

/// Reads the runs of one response. Events reach the page in whole transactions.
pub(crate) struct RunAssembler {
    chunks: ChunkAssembler,
    order: RunOrder,
}

struct RunOrder {
    /// The one stream that was requested; 0 for all.
    stream_id: u64,
    /// The place after the events that were added to pages. Within one stream its position is 0.
    place: Place,
    /// The runs of later positions are ignored.
    last_position: u64,
    /// For one stream with removal notices, the commit time and position of the last notice.
    last_notice: Option<(u64, u64)>,
    /// The newest place for which the server has stated the preceding commit time, and that time.
    evidence: (Place, u64),
    /// The runs of the newest position. More of them may follow until a later position arrives.
    withheld: Vec<Bytes>,
    withheld_position: u64,
    withheld_bytes: usize,
}

impl RunOrder {
    /// Takes runs of one position from `bytes[at..]`, and returns their length. `None` if the first
    /// is incomplete.
    fn receive(
        &mut self,
        bytes: &Bytes,
        at: usize,
        page: &mut PageBuilder,
    ) -> Result<Option<usize>, Error> {
        let rest = &bytes[at..];
        let Some(run) = rest.get(..RunView::min_len(rest)?) else { return Ok(None) };
        let (position, count) = RunView::peek(run).unwrap_or_default();
        if position != self.withheld_position && !self.withheld.is_empty() {
            RunView::check_header(run)?;
            let mut complete = std::mem::take(&mut self.withheld);
            // A malformed run must not leave half of its transaction in the page.
            complete
                .drain(..)
                .try_for_each(|runs| self.add_all(&runs, page))
                .inspect_err(|_| page.discard())?;
            (self.withheld, self.withheld_bytes) = (complete, 0);
        }
        if self.withheld.is_empty() && RunBatch::is_at(run) {
            self.add_batch(run, page).inspect_err(|_| page.discard())?;
            return Ok(Some(run.len()));
        }
        // Within one stream, an append never spans runs.
        if self.stream_id != 0 || (count == 0 && self.withheld.is_empty()) {
            return self.add_all(run, page).map(|()| Some(run.len()));
        }
        let len = len_of_position(rest, position);
        self.withheld_position = position;
        self.withheld_bytes += len;
        self.withheld.push(bytes.slice(at..at + len));
        if self.withheld_bytes > MAX_WITHHELD_BYTES {
            return Err(Error::protocol("a transaction in the response is too large"));
        }
        Ok(Some(len))
    }

    fn add_all(&mut self, mut runs: &[u8], page: &mut PageBuilder) -> Result<(), Error> {
        while let Some((run, len)) = RawRun::parse(runs)? {
            self.add(&run, page)?;
            runs = &runs[len..];
        }
        Ok(())
    }

    /// Nothing is withheld, because a batch ends with a complete transaction.
    fn add_batch(&mut self, bytes: &[u8], page: &mut PageBuilder) -> Result<(), Error> {
        let mut batch = RunBatch::parse(bytes)?;
        while let Some(run) = batch.next_run()? {
            self.add(&run, page)?;
        }
        Ok(())
    }

    fn add(&mut self, run: &RawRun<'_>, page: &mut PageBuilder) -> Result<(), Error> {
        let position = if self.stream_id == 0 { run.place.position } else { 0 };
        if position > self.last_position {
            self.place = self.place.max(Place::before(self.last_position + 1));
            return Ok(());
        }
        let at = |offset: Option<u64>| Place {
            position,
            offset: offset.unwrap_or(run.place.offset),
            ..run.place
        };
        let (first, place) = (at(run.offsets().next()), self.place);
        if let Some(last) = &mut self.last_notice
            && is_notice(run)
            && first.stream_id == place.stream_id
            && first.offset + 1 >= place.offset
        {
            // A notice shares the previous event's offset, so a resumed response repeats it.
            if *last < (run.timestamp_ns, run.place.position) {
                *last = (run.timestamp_ns, run.place.position);
                page.add_run(run)?;
            }
            self.place.offset = first.offset + 1;
            return Ok(());
        }
        if first < place || ![0, first.stream_id].contains(&self.stream_id) {
            let detail = format!(
                "the response continues at {}, but it was at {}",
                shown(first),
                shown(place)
            );
            return Err(Error::protocol(detail));
        }
        if run.events.count() > 0 {
            page.add_run(run)?;
        }
        self.place = at(run.offsets().next_back().map(|last| last + 1));
        if run.timestamp_ns != 0 {
            self.evidence = (self.place, run.timestamp_ns);
        }
        Ok(())
    }
}

fn is_notice(run: &RawRun<'_>) -> bool {
    let first_type = run.attributes.column(Attribute::Type).and_then(|mut types| types.next());
    run.events.count() == 1 && first_type == Some(REMOVAL.as_bytes())
}

/// The length of the leading runs that are complete and have this position.
fn len_of_position(runs: &[u8], position: u64) -> usize {
    let mut rest = runs;
    while RunView::peek(rest).is_some_and(|(found, _)| found == position) {
        let Some(after) = RunView::min_len(rest).ok().and_then(|len| rest.get(len..)) else {
            break;
        };
        rest = after;
    }
    runs.len() - rest.len()
}

impl RunAssembler {
    pub(crate) fn new(stream_id: u64, place: Place) -> RunAssembler {
        let withheld = Vec::new();
        let order = RunOrder {
            stream_id,
            place,
            last_position: u64::MAX,
            last_notice: None,
            evidence: (place, 0),
            withheld,
            withheld_position: 0,
            withheld_bytes: 0,
        };
        RunAssembler { chunks: ChunkAssembler::default(), order }
    }

    /// Accepts one stream's removal notices, except those that an earlier response has delivered.
    pub(crate) fn continue_notices(&mut self, earlier: &RunAssembler) {
        self.order.last_notice = Some(earlier.order.last_notice.unwrap_or_default());
    }

    /// Ignores the events after a position.
    pub(crate) fn stop_after(&mut self, position: u64) {
        self.order.last_position = position;
    }

    /// The place after the events that were added to pages.
    pub(crate) fn place(&self) -> Place {
        self.order.place
    }

    /// A place that it has reached, and the commit time before it; 0 if that is unknown.
    pub(crate) fn evidence(&self) -> (Place, u64) {
        self.order.evidence
    }

    /// Adds the events that are complete with this chunk to a page. An error is final.
    pub(crate) fn feed(&mut self, chunk: &Bytes, page: &mut PageBuilder) -> Result<(), Error> {
        self.chunks.feed(chunk, RunView::min_len, |bytes, at| self.order.receive(bytes, at, page))
    }

    /// PROTOCOL if the response ended within a run.
    pub(crate) fn finish(&self) -> Result<(), Error> {
        self.chunks.finish("a run of events")
    }
}

fn shown(Place { position, stream_id, offset }: Place) -> String {
    format!("position {position}, stream {stream_id}, offset {offset}")
}

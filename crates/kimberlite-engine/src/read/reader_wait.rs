//! The operation `wait_for_reader`.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    Error, ErrorCode, EventFilter, Place, ReaderInfo, Response, WaitForReaderRequest,
    WaitForReaderResponse,
};

use super::named_readers::LISTED_BYTES;
use super::read_path::ReadPath;
use super::reader_lag::LagMoment;
use super::stream_finder::StreamFinder;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{NamedReader, Stream, SubjectQueue, check_position};
use crate::sync::lock;
use crate::waiters::WaiterId;

/// Everything about a reader that decides whether it has passed a position.
#[derive(Clone, PartialEq)]
struct Progress {
    streams: EventFilter,
    /// The only types that it receives. Empty if it receives all, or if they are unknown.
    types: Vec<String>,
    /// One place for a named reader.
    places: Vec<Place>,
    /// Whether an event at the position is parked, or a notice is unhandled.
    is_held: bool,
}

/// A call's registration, which ends when the call does.
struct ReaderWait<'a> {
    reads: &'a Arc<ReadPath>,
    caller: &'a Caller,
    request: &'a WaitForReaderRequest,
    waiter: WaiterId,
    /// `None` until the reader exists.
    examined: Option<Progress>,
}

/// The caller's role was checked. The response discloses nothing but progress, so the reader may
/// belong to another principal.
pub(crate) async fn wait_for_reader(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    mut request: WaitForReaderRequest,
    mut deadline: Deadline,
) -> OperationResult {
    check_name("the reader's name", &request.name)?;
    check_position("position", request.position.saturating_add(1), reads.applied.position())?;
    // An erasure's receipt has the position of its search, which precedes its notices.
    let newest = reads.applied.catalogue().removals.last_of(caller.tenant_id()).any;
    request.last_removal = request.last_removal.min(newest);
    let (reads, waiter) = (&reads, WaiterId::default());
    let mut wait = ReaderWait { reads, caller: &caller, request: &request, waiter, examined: None };
    let has_passed = loop {
        let progress = match deadline.bound("waiting for a reader", wait.changed()).await {
            Err(error) if error.code == ErrorCode::Timeout => break false,
            progress => progress?,
        };
        if !progress.is_held && wait.has_passed(progress).await? {
            break true;
        }
    };
    let body = WaitForReaderResponse {
        exists: wait.examined.is_some(),
        has_passed,
        last_removal: request.last_removal,
    };
    Ok(TaggedResponse::new(Response::WaitForReader(body)))
}

impl ReaderWait<'_> {
    /// Waits until the reader's progress differs from what this call has last examined.
    async fn changed(&mut self) -> Result<Progress, Error> {
        poll_fn(|context| {
            self.reads.applied.reader_waiters.register(&mut self.waiter, context.waker());
            self.reads.applied.check_open()?;
            match self.progress()?.filter(|progress| Some(progress) != self.examined.as_ref()) {
                Some(progress) => Poll::Ready(Ok(self.examined.insert(progress).clone())),
                None => Poll::Pending,
            }
        })
        .await
    }

    fn progress(&self) -> Result<Option<Progress>, Error> {
        let (catalogue, tenant_id) = (self.reads.applied.catalogue(), self.caller.tenant_id());
        let WaitForReaderRequest { name, position, last_removal, .. } = self.request;
        Ok(catalogue.live(tenant_id)?.readers.get(name).map(|reader| {
            let has_position = |queue: &SubjectQueue| {
                let later = queue.waiting.partition_point(|event| event.position < *position);
                let events = [Some(&queue.first.event), queue.waiting.get(later)];
                events.into_iter().flatten().any(|event| event.position == *position)
            };
            let is_held = reader.group.iter().flat_map(|g| g.parked.0.values()).any(has_position)
                || (reader.record.removal_notices
                    && reader.place().position.max(1) <= *last_removal);
            Progress {
                streams: reader.record.streams.clone(),
                types: self.types_of(reader).unwrap_or_default(),
                places: reader.current_places(),
                is_held,
            }
        }))
    }

    /// The types of a running reader that is certain to pass all other events without handling them.
    fn types_of(&self, reader: &NamedReader) -> Option<Vec<String>> {
        let (digest, types) = match &reader.group {
            Some(group) if group.rollout.resume.is_some() => return None,
            Some(group) => group.members().filter.as_ref().map(|(d, f)| (*d, f.types.clone()))?,
            None => {
                let key = (self.caller.tenant_id(), self.request.name.clone());
                lock(&self.reads.applied.reader_types).get(&key)?.clone()
            }
        };
        let filters = reader.record.filters;
        (digest == filters.claimed && filters.is_unchanged() && reader.is_active()).then_some(types)
    }

    /// A reader reports late that it has passed events which are not for it, so this checks the
    /// types and partitions of the events.
    async fn has_passed(&self, progress: Progress) -> Result<bool, Error> {
        let Progress { streams, types, places, .. } = progress;
        let (place, position) =
            (places.iter().copied().min().unwrap_or_default(), self.request.position);
        if place.position > position {
            return Ok(true);
        }
        let tenant_id = self.caller.tenant_id();
        let changes = self.reads.applied.catalogue().live(tenant_id)?.changes.clone();
        let reads = self.reads.clone();
        let moment = LagMoment { reads, position, now_ns: 0, examined_bytes: LISTED_BYTES };
        let has_passed = self.reads.on_pool(self.caller, move |work| {
            let (reads, changed) = (&moment.reads, changes.since(place.position, &streams));
            // Events that have expired are no lag, but may not have been handled either.
            for stream in &changed {
                let index = reads.loader.index();
                let unpassed = stream.offset_at(index, place)?..stream.end_at(index, position)?;
                if stream.first_expired(unpassed).is_some() {
                    return Ok(false);
                }
            }
            let is_followed = |stream: &Stream| {
                stream.identity.created_at <= position
                    && streams.passes_stream(&stream.identity.name, stream.identity.data_class)
            };
            if place.position.max(1) <= changes.last_deleted.load(Ordering::SeqCst) {
                let finder = StreamFinder::new(&reads.applied, &reads.loader, tenant_id);
                match finder.check_retained(place, &is_followed) {
                    Err(error) if error.code == ErrorCode::Removed => return Ok(false),
                    checked => checked?,
                }
            }
            if !types.is_empty() {
                return Ok(!moment.has_lag_in_types(&types, &changed, &places, work)?);
            }
            let info = ReaderInfo { place, ..ReaderInfo::default() };
            Ok(moment.with_lag(info, &changed, &places, work)?.lag_events == 0)
        });
        has_passed.await
    }
}

impl Drop for ReaderWait<'_> {
    fn drop(&mut self) {
        self.reads.applied.reader_waiters.remove(&mut self.waiter);
    }
}

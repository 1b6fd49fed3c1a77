//! Reports on named readers and worker groups: their lag, and whether an owner has changed the filter.

use std::sync::Arc;

use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    BlockingEntry, CheckReaderRequest, CheckReaderResponse, DescribeGroupResponse, Error,
    EventAttempts, EventFilter, ListReadersResponse, Operation, ParkedEntry, PartitionProgress,
    Place, ReaderInfo, Response, tag,
};

use super::read_path::ReadPath;
use super::reader_lag::LagMoment;
use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions::{self, may_read_event};
use crate::queue::Deadline;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Catalogue, NamedReader, WorkerGroup, reader_not_found};

/// A list counts lags in this many streams. Each reader gets an equal share of what those before it
/// have left, so that many readers far behind in many streams are still listed in time.
const COUNTED_STREAMS: usize = 1 << 18;
/// A list examines about this much per group, and the status of one group far more.
pub(super) const LISTED_BYTES: usize = 1 << 20;
const DESCRIBED_BYTES: usize = 256 << 20;
/// The error type with which a status shows a parked event that has expired.
const EXPIRED: &str = "EventExpired";

/// Where a lag is measured.
#[derive(Clone, Default)]
struct LagScope {
    streams: EventFilter,
    /// The place of each partition. Empty if the reader's place applies to all events.
    partitions: Vec<Place>,
    /// The number of events that wait behind parked ones, and the position of the oldest.
    waiting: Option<(u64, u64)>,
}

pub(crate) fn check_reader(
    reads: &ReadPath,
    caller: &Caller,
    request: &CheckReaderRequest,
) -> OperationResult {
    reads.check(caller, Operation::CheckReader)?;
    let catalogue = reads.applied.catalogue();
    let reader = catalogue.live(caller.tenant_id())?.readers.get(&request.name);
    let same_filter = reader
        .map(|reader| &reader.record)
        .is_some_and(|record| record.owner == request.owner && record.filters.is_unchanged());
    Ok(TaggedResponse::new(Response::CheckReader(CheckReaderResponse { same_filter })))
}

/// The caller's role was checked. `now_ns` is the time from which lags are counted.
pub(crate) async fn list_readers(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    now_ns: u64,
    deadline: Deadline,
) -> OperationResult {
    let position = reads.applied.position();
    let readers = {
        let catalogue = reads.applied.catalogue();
        let all = catalogue.live(caller.tenant_id())?.readers.iter();
        let visible = all.filter(|(_, reader)| is_visible(&caller, reader));
        let describe = |(name, reader): (&String, &NamedReader)| {
            without_lag(name, reader, &visible_group(&catalogue, &caller, reader))
        };
        visible.map(describe).collect()
    };
    let moment = LagMoment { reads, position, now_ns, examined_bytes: LISTED_BYTES };
    let readers = measure_lags(moment, caller, readers, deadline).await?;
    Ok(TaggedResponse::new(Response::ListReaders(ListReadersResponse { readers, position })))
}

/// Like [`list_readers`], for one reader with its partitions and parked events.
pub(crate) async fn describe_group(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    name: String,
    now_ns: u64,
    deadline: Deadline,
) -> OperationResult {
    check_name("the reader's name", &name)?;
    let position = reads.applied.position();
    let ((info, scope), removal_notices, group, blocking) = {
        let catalogue = reads.applied.catalogue();
        let reader = catalogue.live(caller.tenant_id())?.readers.get(&name);
        let reader = reader.filter(|reader| is_visible(&caller, reader));
        let reader = reader.ok_or_else(|| reader_not_found(&name))?;
        let mut group = visible_group(&catalogue, &caller, reader);
        group.parked.remove(position, |event| catalogue.is_erased(event));
        let blocking = blocking_events(&catalogue, &caller, &mut group);
        (without_lag(&name, reader, &group), reader.record.removal_notices, group, blocking)
    };
    let (partitions, live) = (scope.partitions.clone(), group.live_workers());
    let streams = LagScope { streams: scope.streams.clone(), ..LagScope::default() };
    let mut places = vec![(info.clone(), scope)];
    for &place in &partitions {
        if places[1..].iter().all(|(known, _)| known.place != place) {
            places.push((ReaderInfo { place, ..info.clone() }, streams.clone()));
        }
    }
    let moment = LagMoment { reads, position, now_ns, examined_bytes: DESCRIBED_BYTES };
    let lags = measure_lags(moment, caller, places, deadline).await?;
    let progress = |(owner, place): (u64, Place)| {
        let lag = lags[1..].iter().find(|lag| lag.place == place);
        let worker = if live.contains(&owner) { owner } else { 0 };
        PartitionProgress { worker, place, lag_ms: lag.map_or(0, |l| l.lag_ms.min(lags[0].lag_ms)) }
    };
    let mut parked = Vec::from_iter(group.parked.0.values().map(|queue| queue.first.clone()));
    parked.sort_by_key(|first| first.event);
    let mut response = TaggedResponse::new(Response::DescribeGroup(DescribeGroupResponse {
        reader: lags[0].clone(),
        removal_notices,
        workers: (live.len() as u32).max(info.is_active.into()),
        partitions: group
            .partitions
            .iter()
            .map(|p| p.worker)
            .zip(partitions)
            .map(progress)
            .collect(),
        parked,
        position,
    }));
    response.tags.set(tag::BLOCKING_EVENTS, blocking);
    Ok(response)
}

/// A copy of a reader's group, without the queues that the caller may not see.
fn visible_group(catalogue: &Catalogue, caller: &Caller, reader: &NamedReader) -> WorkerGroup {
    let mut group = reader.group.clone().unwrap_or_default();
    if caller.grants().is_some() {
        group.parked.edit().retain(|_, queue| may_read_event(catalogue, caller, queue.first.event));
    }
    group
}

/// Lists what holds up a copy of a group, and marks the parked events that have expired in it.
fn blocking_events(
    catalogue: &Catalogue,
    caller: &Caller,
    group: &mut WorkerGroup,
) -> Vec<BlockingEntry> {
    let (mut failed, mut all) = (group.blocking(), Vec::new());
    let firsts = group.parked.0.values().map(|queue| queue.first.event);
    let running = Vec::from_iter(firsts.filter(|event| group.members().is_stalled_at(*event)));
    for queue in group.parked.edit().values_mut() {
        let mut state = match queue.first.replay {
            0 if running.contains(&queue.first.event) => "running",
            0 => "parked",
            _ => "replaying",
        };
        if catalogue.has_expired(queue.first.event) {
            (state, queue.first.replay, queue.first.error_type) = ("expired", 0, EXPIRED.into());
        }
        let ParkedEntry { partition, event, mut attempts, mut error_type, .. } =
            queue.first.clone();
        if let Some(retry) = failed.remove(&event).filter(|_| state == "replaying") {
            (attempts, error_type) = (attempts.saturating_add(retry.attempts), retry.error_type);
        }
        let (state, waiting) = (state.to_string(), queue.waiting.len() as u64);
        all.push(BlockingEntry { partition, event, state, attempts, error_type, waiting });
    }
    failed.retain(|event, _| may_read_event(catalogue, caller, *event));
    for EventAttempts { partition, event, attempts, error_type, is_notice, .. } in
        failed.into_values()
    {
        let state = match (is_notice, error_type.is_empty()) {
            (true, _) => "notice".into(),
            (_, true) => "running".into(),
            _ => "retrying".into(),
        };
        all.push(BlockingEntry { partition, event, state, attempts, error_type, waiting: 0 });
    }
    all.sort_by_key(|entry| entry.event);
    all
}

fn is_visible(caller: &Caller, reader: &NamedReader) -> bool {
    permissions::sees_readers_of(caller, &reader.record.principal)
}

/// A reader's description, and the streams in which to measure its lag.
fn without_lag(name: &str, reader: &NamedReader, group: &WorkerGroup) -> (ReaderInfo, LagScope) {
    let (name, principal) = (name.to_string(), reader.record.principal.clone());
    let (place, is_active) = (reader.place(), reader.is_active());
    let info = ReaderInfo { name, principal, place, is_active, lag_events: 0, lag_ms: 0 };
    let oldest = group.parked.0.values().filter_map(|queue| queue.waiting.front()).min();
    let waiting = oldest.map(|oldest| (group.parked.waiting(), oldest.position));
    let (streams, partitions) = (reader.record.streams.clone(), group.current_places());
    (info, LagScope { streams, partitions, waiting })
}

async fn measure_lags(
    moment: LagMoment,
    caller: Arc<Caller>,
    readers: Vec<(ReaderInfo, LagScope)>,
    mut deadline: Deadline,
) -> Result<Vec<ReaderInfo>, Error> {
    let (reads, grants) = (moment.reads.clone(), caller.grants().cloned());
    let changes = reads.applied.catalogue().live(caller.tenant_id())?.changes.clone();
    let measured = reads.on_pool(&caller, move |work| {
        let (count, mut left) = (readers.len(), COUNTED_STREAMS);
        let with_lag = |(done, (mut info, scope)): (usize, (ReaderInfo, LagScope))| {
            let share = left / (count - done);
            let mut streams = changes.first_since(info.place.position, &scope.streams, share);
            left -= streams.len();
            streams.retain(|stream| permissions::allows(grants.as_ref(), Action::Read, stream));
            if let Some((events, position)) = scope.waiting {
                let oldest_ns =
                    moment.reads.applied.timestamp_at(moment.reads.loader.index(), position)?;
                (info.lag_events, info.lag_ms) =
                    (events, moment.now_ns.saturating_sub(oldest_ns) / 1_000_000);
            }
            moment.with_lag(info, &streams, &scope.partitions, work)
        };
        readers.into_iter().enumerate().map(with_lag).collect()
    });
    deadline.bound("computing reader lag", measured).await
}

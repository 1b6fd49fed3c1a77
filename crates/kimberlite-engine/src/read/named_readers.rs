//! Reports on named readers and worker groups: their lag, and whether an owner has changed the filter.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::attributes::check_name;
use kimberlite_wire::partition::partition_of;
use kimberlite_wire::{
    Attribute, CheckReaderRequest, CheckReaderResponse, DescribeGroupResponse, Error, EventFilter,
    ListReadersResponse, Operation, PartitionProgress, Place, ReaderInfo, Response,
};

use super::read_path::ReadPath;
use crate::caller::Caller;
use crate::errors;
use crate::grants::Action;
use crate::permissions;
use crate::pool::Pipe;
use crate::queue::Deadline;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{NamedReader, Stream, StreamChanges, parse_block, reader_not_found};

/// A list counts lags in this many streams. Each reader gets an equal share of what those before it
/// have left, so that many readers far behind in many streams are still listed in time.
const COUNTED_STREAMS: usize = 1 << 18;
/// A list reads about this much per group to find out which events its faster partitions have passed.
const EXAMINED_BYTES: usize = 1 << 20;
/// The least that reading a block counts for.
const MIN_BLOCK_BYTES: usize = 4 << 10;

/// Where a lag is measured.
#[derive(Clone)]
struct LagScope {
    streams: EventFilter,
    /// The place of each partition. Empty if the reader's place applies to all events.
    partitions: Vec<Place>,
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
        visible.map(|(name, reader)| without_lag(name, reader)).collect()
    };
    let readers = measure_lags(reads, caller, readers, (position, now_ns), deadline).await?;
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
    let ((info, scope), removal_notices, group) = {
        let catalogue = reads.applied.catalogue();
        let reader = catalogue.live(caller.tenant_id())?.readers.get(&name);
        let reader = reader.filter(|reader| is_visible(&caller, reader));
        let reader = reader.ok_or_else(|| reader_not_found(&name))?;
        let mut group = reader.group.clone().unwrap_or_default();
        Arc::make_mut(&mut group.parked).retain(|event, _| {
            let stream = catalogue.stream(event.stream_id);
            stream.is_none_or(|stream| permissions::allows(caller.grants(), Action::Read, stream))
        });
        (without_lag(&name, reader), reader.record.removal_notices, group)
    };
    let streams = LagScope { streams: scope.streams.clone(), partitions: Vec::new() };
    let mut places = vec![(info.clone(), scope)];
    for partition in &group.partitions {
        if places.iter().all(|(known, _)| known.place != partition.place) {
            places.push((ReaderInfo { place: partition.place, ..info.clone() }, streams.clone()));
        }
    }
    let live = group.live_workers();
    let lags = measure_lags(reads, caller, places, (position, now_ns), deadline).await?;
    let partitions = group.partitions.iter().map(|partition| PartitionProgress {
        worker: if live.contains(&partition.worker) { partition.worker } else { 0 },
        place: partition.place,
        lag_ms: lags
            .iter()
            .find(|lag| lag.place == partition.place)
            .map_or(0, |lag| lag.lag_ms.min(lags[0].lag_ms)),
    });
    Ok(TaggedResponse::new(Response::DescribeGroup(DescribeGroupResponse {
        reader: lags[0].clone(),
        removal_notices,
        workers: (live.len() as u32).max(info.is_active.into()),
        partitions: partitions.collect(),
        parked: group.parked.values().cloned().collect(),
        position,
    })))
}

fn is_visible(caller: &Caller, reader: &NamedReader) -> bool {
    permissions::sees_readers_of(caller, &reader.record.principal)
}

/// A reader's description, and the streams in which to measure its lag.
fn without_lag(name: &str, reader: &NamedReader) -> (ReaderInfo, LagScope) {
    let (name, principal) = (name.to_string(), reader.record.principal.clone());
    let (place, is_active) = (reader.record.place, reader.is_active());
    let info = ReaderInfo { name, principal, place, is_active, lag_events: 0, lag_ms: 0 };
    let partitions = reader.group.iter().flat_map(|group| &group.partitions).map(|p| p.place);
    (info, LagScope { streams: reader.record.streams.clone(), partitions: partitions.collect() })
}

async fn measure_lags(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    readers: Vec<(ReaderInfo, LagScope)>,
    (position, now_ns): (u64, u64),
    mut deadline: Deadline,
) -> Result<Vec<ReaderInfo>, Error> {
    let changes = reads.applied.catalogue().live(caller.tenant_id())?.changes.clone();
    let moment = LagMoment { reads: reads.clone(), changes, position, now_ns };
    let grants = caller.grants().cloned();
    let measured = reads.on_pool(&caller, move |work| {
        let (count, mut left) = (readers.len(), COUNTED_STREAMS);
        let with_lag = |(done, (info, scope)): (usize, (ReaderInfo, LagScope))| {
            let share = left / (count - done);
            let mut streams =
                moment.changes.first_since(info.place.position, &scope.streams, share);
            left -= streams.len();
            streams.retain(|stream| permissions::allows(grants.as_ref(), Action::Read, stream));
            moment.with_lag(info, &streams, &scope.partitions, work)
        };
        readers.into_iter().enumerate().map(with_lag).collect()
    });
    deadline.bound("computing reader lag", measured).await
}

/// What lags are measured against.
struct LagMoment {
    reads: Arc<ReadPath>,
    changes: Arc<StreamChanges>,
    position: u64,
    now_ns: u64,
}

impl LagMoment {
    fn with_lag(
        &self,
        mut info: ReaderInfo,
        streams: &[Arc<Stream>],
        partitions: &[Place],
        work: &Pipe,
    ) -> Result<ReaderInfo, Error> {
        let (index, mut oldest_ns) = (self.reads.loader.index(), self.now_ns);
        let mut budget = EXAMINED_BYTES;
        for stream in streams {
            if work.is_cancelled() {
                return Err(errors::closed());
            }
            let (from, end) =
                (stream.offset_at(index, info.place)?, stream.end_at(index, self.position)?);
            let mut from = from.max(stream.first_offset());
            while budget > 0
                && let Some(block) = self.block_lag(stream, from..end, partitions)
            {
                (from, budget) = (block.end_offset, budget.saturating_sub(block.bytes));
                info.lag_events += block.events;
                if block.events > 0 {
                    oldest_ns = oldest_ns.min(block.timestamp_ns);
                }
            }
            info.lag_events += end.saturating_sub(from);
            stream.walk(index, &mut None, from, end, |block| {
                oldest_ns = oldest_ns.min(block.timestamp_ns);
                false
            })?;
        }
        info.lag_ms = (self.now_ns - oldest_ns) / 1_000_000;
        Ok(info)
    }

    /// Examines the first block of some offsets. `None` if no partition has reached it, or if it
    /// cannot be read; all of the offsets then count as lag.
    fn block_lag(
        &self,
        stream: &Stream,
        offsets: Range<u64>,
        partitions: &[Place],
    ) -> Option<BlockLag> {
        let (furthest, loader, mut first) = (partitions.iter().max()?, &self.reads.loader, None);
        let walked = stream.walk(loader.index(), &mut None, offsets.start, offsets.end, |block| {
            first = Some(*block);
            false
        });
        let (block, stream_id) = (walked.ok().and(first)?, stream.identity.stream_id);
        let place = |offset| Place { position: block.index, stream_id, offset };
        if place(offsets.start) >= *furthest {
            return None;
        }
        let loaded = loader.load_checked(stream, &[block]).ok()?;
        let view = parse_block(&loaded).ok()?;
        let (mut subjects, mut events) = (view.attributes().column(Attribute::Subject), 0);
        for offset in block.first_offset..block.end_offset() {
            let subject = subjects.as_mut().and_then(|column| column.next());
            let partition = partition_of(subject, stream_id, partitions.len() as u32) as usize;
            events +=
                u64::from(offsets.contains(&offset) && place(offset) >= partitions[partition]);
        }
        let (end_offset, bytes) = (block.end_offset(), loaded.len().max(MIN_BLOCK_BYTES));
        Some(BlockLag { events, timestamp_ns: block.timestamp_ns, end_offset, bytes })
    }
}

/// One block's part of a group's lag.
struct BlockLag {
    /// The events that their own partitions have not passed.
    events: u64,
    timestamp_ns: u64,
    end_offset: u64,
    bytes: usize,
}

//! Reports on named readers: their lag, and whether an owner has changed the filter.

use std::sync::Arc;

use kimberlite_wire::{
    CheckReaderRequest, CheckReaderResponse, Error, EventFilter, ListReadersResponse, Operation,
    ReaderInfo, Response,
};

use super::read_path::ReadPath;
use crate::caller::Caller;
use crate::errors;
use crate::grants::Action;
use crate::permissions;
use crate::pool::Pipe;
use crate::queue::Deadline;
use crate::response::{EngineResponse, OperationResult};
use crate::state::{Stream, StreamChanges};

/// A list counts lags in this many streams. Each reader gets an equal share of what those before it
/// have left, so that many readers far behind in many streams are still listed in time.
const COUNTED_STREAMS: usize = 1 << 18;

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
    Ok(EngineResponse::new(Response::CheckReader(CheckReaderResponse { same_filter })))
}

/// The caller's role was checked. `now_ns` is the time from which lags are counted.
pub(crate) async fn list_readers(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    now_ns: u64,
    mut deadline: Deadline,
) -> OperationResult {
    let position = reads.applied.position();
    let (changes, readers): (_, Vec<(ReaderInfo, EventFilter)>) = {
        let catalogue = reads.applied.catalogue();
        let tenant = catalogue.live(caller.tenant_id())?;
        let visible = tenant
            .readers
            .iter()
            .filter(|(_, reader)| permissions::sees_readers_of(&caller, &reader.record.principal));
        let readers = visible.map(|(name, reader)| {
            let (name, principal) = (name.clone(), reader.record.principal.clone());
            let (place, is_active) = (reader.record.place, reader.is_active());
            let info = ReaderInfo { name, principal, place, is_active, lag_events: 0, lag_ms: 0 };
            (info, reader.record.streams.clone())
        });
        (tenant.changes.clone(), readers.collect())
    };
    let moment = LagMoment { reads: reads.clone(), changes, position, now_ns };
    let grants = caller.grants().cloned();
    let measured = reads.on_pool(&caller, move |work| {
        let (count, mut left) = (readers.len(), COUNTED_STREAMS);
        let with_lag = |(done, (info, filter)): (usize, (ReaderInfo, EventFilter))| {
            let share = left / (count - done);
            let mut streams = moment.changes.first_since(info.place.position, &filter, share);
            left -= streams.len();
            streams.retain(|stream| permissions::allows(grants.as_ref(), Action::Read, stream));
            moment.with_lag(info, &streams, work)
        };
        readers.into_iter().enumerate().map(with_lag).collect()
    });
    let readers = deadline.bound("counting how far the readers lag", measured).await?;
    Ok(EngineResponse::new(Response::ListReaders(ListReadersResponse { readers, position })))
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
        work: &Pipe,
    ) -> Result<ReaderInfo, Error> {
        let (index, mut oldest_ns) = (self.reads.loader.index(), self.now_ns);
        for stream in streams {
            if work.is_cancelled() {
                return Err(errors::closed());
            }
            let (from, end) =
                (stream.offset_at(index, info.place)?, stream.end_at(index, self.position)?);
            let from = from.max(stream.first_offset());
            info.lag_events += end.saturating_sub(from);
            stream.walk(index, &mut None, from, end, |block| {
                oldest_ns = oldest_ns.min(block.timestamp_ns);
                false
            })?;
        }
        info.lag_ms = (self.now_ns - oldest_ns) / 1_000_000;
        Ok(info)
    }
}

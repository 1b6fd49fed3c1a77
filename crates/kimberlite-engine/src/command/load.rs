//! The operation `load_histories`.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use kimberlite_wire::{
    Error, HistoryVersion, LoadHistoriesRequest, LoadHistoriesResponse, LoadedHistory, Operation,
    Response, Tags,
};

use super::access::{self, PartAccess};
use super::page::{Page, PageReader};
use super::parts::CommandRef;
use super::request_id::{EarlierCommand, RequestSearch, event_id_prefix};
use super::scan::{Budget, History};
use crate::caller::Caller;
use crate::conditional::LookupQueue;
use crate::queue::Deadline;
use crate::read::{ReadPath, last_position};
use crate::response::{OperationResult, PayloadStream, TaggedResponse};

/// A response is built whole, so its size is bounded more tightly than that of a read.
const MAX_PAGE_BYTES: u64 = 1 << 20;

pub(crate) async fn load_histories(
    lookups: Arc<LookupQueue>,
    caller: Arc<Caller>,
    request: LoadHistoriesRequest,
    tags: Tags,
    mut deadline: Deadline,
) -> OperationResult {
    let reads = &lookups.reads;
    reads.check(&caller, Operation::LoadHistories)?;
    command_of(&request).check()?;
    let position = last_position(&tags, reads.applied.position())?;
    let is_current = !(request.stale && reads.applied.may_lag);
    let inline = {
        let budget = Budget::inline();
        let loaded = load(reads, &caller, &request, position, &budget);
        if budget.is_spent() { None } else { Some(loaded) }
    };
    let Loaded { parts, runs, accesses, earlier } = match inline {
        Some(loaded) => loaded?,
        None => {
            let shared = reads.clone();
            let owner = caller.clone();
            let pooled = reads.on(&lookups.pool, &caller, move |pipe| {
                load(&shared, &owner, &request, position, &Budget::Pooled(pipe))
            });
            deadline.bound("loading a command's histories", pooled).await?
        }
    };
    if !accesses.is_empty() {
        let recorded = access::record(reads, &caller, &accesses, deadline.may_block);
        deadline.bound("the audit record of a load", recorded).await?;
    }
    let repeated_position = match earlier {
        Some(earlier) => earlier.repeated()?.position,
        None => 0,
    };
    let body = LoadHistoriesResponse { parts, position, is_current, repeated_position };
    let payload = Box::new(BufferedPayload(runs.into()));
    Ok(TaggedResponse::streaming(Response::LoadHistories(body), payload))
}

fn command_of(request: &LoadHistoriesRequest) -> CommandRef<'_> {
    let LoadHistoriesRequest { parts, request_id, fingerprint, .. } = request;
    CommandRef { parts, request_id, fingerprint }
}

#[derive(Default)]
struct Loaded {
    parts: Vec<LoadedHistory>,
    runs: Vec<u8>,
    accesses: Vec<PartAccess>,
    earlier: Option<EarlierCommand>,
}

fn load(
    reads: &ReadPath,
    caller: &Caller,
    request: &LoadHistoriesRequest,
    position: u64,
    budget: &Budget<'_>,
) -> Result<Loaded, Error> {
    let command = command_of(request);
    let streams = command.streams(&reads.applied.catalogue(), caller)?;
    let max_bytes = match request.max_bytes {
        0 => MAX_PAGE_BYTES,
        given => given.min(MAX_PAGE_BYTES),
    };
    let mut loaded = Loaded::default();
    let mut may_have_id = Vec::with_capacity(streams.len());
    for (part, stream) in command.parts.iter().zip(&streams) {
        let mut page = Page::default();
        match stream {
            None => {
                page.loaded.resets = true;
                page.loaded.version =
                    HistoryVersion { position, is_whole: true, ..Default::default() };
            }
            Some(stream) if part.is_append_only => {
                page.loaded.stream_id = stream.identity.stream_id
            }
            Some(stream) => {
                let history = History { reads, stream, subject: &part.subject, budget };
                let prefix = event_id_prefix(command.request_id, &part.subject);
                let reader = PageReader {
                    history,
                    part,
                    end: history.end_at(position)?,
                    // Every part advances with every page, even after the others have filled it.
                    max_bytes: (max_bytes as usize).saturating_sub(loaded.runs.len()).max(1),
                    first_id: prefix.map(|prefix| format!("{prefix}/0")),
                };
                page = reader.read()?;
                let rows = u64::from(page.loaded.count) + u64::from(!page.loaded.resets);
                loaded.accesses.extend(PartAccess::new(stream, part, page.accessed, rows));
            }
        }
        may_have_id.push(!page.lacks_request_id);
        loaded.parts.push(page.loaded);
        if loaded.runs.is_empty() {
            loaded.runs = page.runs;
        } else {
            loaded.runs.append(&mut page.runs);
        }
    }
    let append_only_counts = command.parts.iter().all(|part| part.is_append_only);
    let search = RequestSearch { reads, caller, command, streams: &streams, budget };
    loaded.earlier = search.find(position, append_only_counts, |index| may_have_id[index])?;
    loaded.accesses.extend(loaded.earlier.as_mut().and_then(|earlier| earlier.access.take()));
    Ok(loaded)
}

struct BufferedPayload(Bytes);

impl PayloadStream for BufferedPayload {
    fn poll_chunk(
        &mut self,
        _: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        let len = self.0.len().min(max_bytes.max(1));
        Poll::Ready((len > 0).then(|| Ok(self.0.split_to(len))))
    }
}

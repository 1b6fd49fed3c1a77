//! The operation `set_index`.

use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode, Operation, SetIndexRequest, Tagged, limit, tag};

use super::query_path::QueryPath;
use crate::caller::Caller;
use crate::queue::{CheckedStream, Deadline, WriteOperation};
use crate::removal::task::Task;
use crate::response::{OperationResult, TaggedResponse};
use crate::sql::canonical_path;
use crate::state::{FieldIndex, Uniqueness, stream_names};
use crate::unique::StreamCheck;

pub(crate) async fn set_index(
    queries: Arc<QueryPath>,
    caller: Arc<Caller>,
    Tagged { body: request, tags }: Tagged<SetIndexRequest>,
    deadline: Deadline,
) -> OperationResult {
    let (reads, is_dropped) = (&queries.reads, request.is_dropped);
    reads.check(&caller, Operation::SetIndex)?;
    let mut index = declaration(request, &caller)?;
    if tags.or_default(tag::UNIQUE) && !is_dropped {
        if index.prefix().is_some() {
            return Err(Error::invalid("streams is a prefix, but a unique index needs one stream"));
        }
        index.unique = Some(Uniqueness::default());
    }
    let mut task = Task::new(queries.removals.clone(), caller.clone(), deadline);
    let body = loop {
        let checked = check_stream(&mut task, &index).await?;
        let (caller, index) = (caller.clone(), Box::new(index.clone()));
        let change = WriteOperation::SetIndex { caller, index, is_dropped, checked };
        if let Some(body) =
            queries.writes.run_on_commit_thread(change, task.deadline.at()).await??
        {
            break body;
        }
    };
    let log_index = reads.loader.index().clone();
    let updated = reads.on_pool(&caller, move |_| log_index.update_fields());
    // The declaration is durable, and the next segment or query starts the work again.
    if let Err(error) = task.deadline.bound("updating the index", updated).await {
        tracing::warn!(%error, "the index of a field is built later");
    }
    Ok(TaggedResponse::new(body))
}

/// Reads the stream of an index that becomes unique. `None` for any other change, and for a missing
/// stream, which the committer reports.
async fn check_stream(
    task: &mut Task,
    index: &FieldIndex,
) -> Result<Option<Box<CheckedStream>>, Error> {
    if index.unique.is_none() {
        return Ok(None);
    }
    let reads = task.path.reads.clone();
    let stream = {
        let catalogue = reads.applied.catalogue();
        if catalogue.unique_indexes(task.tenant_id).any(|other| other.has_definition(index)) {
            return Ok(None);
        }
        catalogue.live(task.tenant_id)?.by_name(&index.streams).cloned()
    };
    let Some(stream) = stream else { return Ok(None) };
    reads.applied.check_format_6("a unique index")?;
    // A removal would make the check start again.
    task.take_turn(task.tenant_id).await?;
    let check = StreamCheck::start(&reads, &stream, index);
    let shared = reads.clone();
    // The tenant's erasures wait for this check, so it must not wait for statements.
    let checked = reads.on_pool(&task.caller, move |pipe| {
        let cancelled = || Error::new(ErrorCode::Cancelled, "the check was cancelled");
        check.run(&shared, &|| if pipe.is_cancelled() { Err(cancelled()) } else { Ok(()) })
    });
    let what = "reading the stream for duplicates, which needs a longer timeout,";
    Ok(Some(Box::new(task.deadline.bound(what, checked).await?)))
}

fn declaration(request: SetIndexRequest, caller: &Caller) -> Result<FieldIndex, Error> {
    let SetIndexRequest { streams, path, .. } = request;
    stream_names::check_pattern(&streams)?;
    let bytes = path.len() as u64;
    if bytes > limit::ATTRIBUTE_BYTES {
        return Err(Error::limit("the length of path in bytes", bytes, limit::ATTRIBUTE_BYTES));
    } else if !path.starts_with('$') && path.contains(['.', '[']) {
        // `data ->> 'a.b'` means one member with that name, which is rarely what was intended.
        return Err(Error::invalid(
            "path is ambiguous; write $.a.b for a nested field, $[0] for an element, or $.\"a.b\" \
             for one name",
        ));
    }
    let invalid = || Error::invalid("path is not a field; write mrn, $.patient.mrn or $.ids[0]");
    let path = canonical_path(&path).ok_or_else(invalid)?;
    Ok(FieldIndex { streams, path, created_by: caller.principal().into(), ..FieldIndex::default() })
}

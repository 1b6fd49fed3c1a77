//! The operation `set_index`.

use std::sync::Arc;

use kimberlite_wire::{Error, Operation, SetIndexRequest, limit};

use super::query_path::QueryPath;
use crate::caller::Caller;
use crate::queue::{Deadline, WriteOperation};
use crate::response::{OperationResult, TaggedResponse};
use crate::sql::canonical_path;
use crate::state::{FieldIndex, stream_names};

pub(crate) async fn set_index(
    queries: Arc<QueryPath>,
    caller: Arc<Caller>,
    request: SetIndexRequest,
    mut deadline: Deadline,
) -> OperationResult {
    let (reads, is_dropped) = (&queries.reads, request.is_dropped);
    reads.check(&caller, Operation::SetIndex)?;
    let index = declaration(request, &caller)?;
    let body = loop {
        let (caller, index) = (caller.clone(), Box::new(index.clone()));
        let change = WriteOperation::SetIndex { caller, index, is_dropped };
        if let Some(body) = queries.writes.run_on_commit_thread(change, deadline.at()).await?? {
            break body;
        }
    };
    let log_index = reads.loader.index().clone();
    let updated = reads.on_pool(&caller, move |_| log_index.update_fields());
    // The declaration is durable, and the next segment or query starts the work again.
    if let Err(error) = deadline.bound("updating the index", updated).await {
        tracing::warn!(%error, "the index of a field is built later");
    }
    Ok(TaggedResponse::new(body))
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

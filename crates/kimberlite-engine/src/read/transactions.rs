//! Where the events of a transaction are that was made before.

use std::sync::Arc;

use kimberlite_wire::{Place, Response, TransactRequest};

use super::read_path::ReadPath;
use crate::caller::Caller;
use crate::response::{BoxFuture, OperationResult};

/// Completes the committer's response to a repeat. A transaction is alone at its position, so its
/// events begin where the streams ended before.
pub(crate) async fn with_first_offsets(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    request: TransactRequest,
    committed: BoxFuture<'static, OperationResult>,
) -> OperationResult {
    let mut response = committed.await?;
    if let Response::Transact(body) = &mut response.body
        && body.first_offsets.is_empty()
    {
        for append in &request.appends {
            let stream = reads.known_stream(&caller, append.stream_id)?;
            let first = stream.offset_at(reads.loader.index(), Place::before(body.position))?;
            body.first_offsets.push(first);
        }
    }
    Ok(response)
}

//! Commits a decision, unless any of the states that it was made on has changed.

use kimberlite_wire::constant::COMMAND_STARTED;
use kimberlite_wire::{
    CommandPart, CommitCommandRequest, CommitCommandResponse, Error, ErrorCode, ErrorReason,
    EventBatch, Request, Response,
};

use super::command::Command;
use super::part::Part;
use crate::append_options::AppendOptions;
use crate::backend::Backend;
use crate::cancellation::Stop;
use crate::config::CallOptions;
use crate::trace_context::WriteTrace;
use crate::types::unexpected_response;

pub(super) async fn commit(
    backend: &Backend,
    stop: &Stop,
    command: &Command,
    events: EventBatch,
    options: &CallOptions,
) -> Result<CommitCommandResponse, Error> {
    let traced = AppendOptions { traceparent: command.traceparent.clone(), ..Default::default() };
    let events = WriteTrace::new(backend, &traced)?.apply(events);
    let to_wire = |part: &Part| CommandPart {
        known: part.known(),
        is_snapshot: !command.has(COMMAND_STARTED),
        // The counts add up to that of the batch.
        count: part.new_events as u32,
        ..part.to_wire()
    };
    let request = Request::CommitCommand(CommitCommandRequest {
        parts: command.parts.iter().map(to_wire).collect(),
        request_id: command.request_id.clone().unwrap_or_default(),
        fingerprint: command.fingerprint_hash(),
        count: events.count(),
        payload_crc: events.crc(),
        ..CommitCommandRequest::default()
    });
    match backend.call(request, events.payload().clone(), options, Some(stop)).await?.body {
        Response::CommitCommand(body)
            if body.repeated || body.versions.len() == command.parts.len() =>
        {
            Ok(body)
        }
        other => Err(unexpected_response(&other)),
    }
}

/// Whether a commit has certainly failed, because a part's history has changed.
pub(super) fn is_conflict(error: &Error) -> bool {
    error.outcome_unknown.is_none()
        && (error.code == ErrorCode::OffsetMismatch
            || error.reason() == ErrorReason::HistoryChanged)
}

//! Appends the batches of an import, without the events that this database has erased.

use std::collections::HashSet;

use bytes::Bytes;
use kimberlite_wire::{
    DescribePermissionsRequest, Error, ErrorCode, ErrorReason, EventBatch, ExportedEvent, Request,
    Tagged, Value, limit, tag,
};

use super::event::{ImportEvent, placeholder};
use crate::append_options::AppendOptions;
use crate::cancellation::Stop;
use crate::client::Client;
use crate::config::{At, CallOptions};
use crate::types::{Appended, StreamId};

/// A batch ends with the event that reaches this size, including attributes.
pub const APPEND_BYTES: usize = 4 << 20;

/// The state of one import.
#[derive(Debug, Default)]
pub struct Importer {
    /// Whether an erased event becomes a placeholder instead of an error.
    pub skips_erased: bool,
    /// The number of erased events that became placeholders.
    pub skipped: u64,
}

impl Importer {
    /// Returns the indexes of the events to skip. Without `skips_erased`, an erased event fails
    /// with the reason `EventErased`, and its number as the value.
    pub async fn check(
        &self,
        client: &Client,
        events: &[ImportEvent],
        call: &CallOptions,
    ) -> Result<Vec<usize>, Error> {
        let count = events.len() as u64;
        if count > limit::BATCH_EVENTS {
            return Err(Error::limit("the number of events", count, limit::BATCH_EVENTS));
        }
        let exported =
            events.iter().enumerate().filter_map(|(at, e)| Some((at, e.exported.clone()?)));
        let (indexes, exported): (Vec<usize>, Vec<ExportedEvent>) = exported.unzip();
        if exported.is_empty() {
            return Ok(indexes);
        }
        let request = Tagged::from(Request::DescribePermissions(DescribePermissionsRequest {}));
        let request = request.with(tag::EXPORTED_EVENTS, exported);
        let answer = client.backend.call(request, Bytes::new(), call, None).await?;
        let missing = || Error::protocol("the response omits which events were erased");
        let erased = answer.tags.get(tag::ERASED_EVENTS).ok_or_else(missing)?;
        let erased =
            Vec::from_iter(erased.iter().filter_map(|at| indexes.get(*at as usize).copied()));
        let Some(first) = erased.first().filter(|_| !self.skips_erased) else { return Ok(erased) };
        let detail = "the event was exported from this database, and has since been erased";
        let error = Error::new(ErrorCode::Removed, detail).with_reason(ErrorReason::EventErased);
        Err(error.with_value(events[*first].number))
    }

    /// [Checks](Importer::check) a batch, and appends it at an offset.
    pub async fn append(
        &mut self,
        client: &Client,
        (stream, offset): (StreamId, u64),
        events: &mut [ImportEvent],
        call: &CallOptions,
    ) -> Result<Appended, Error> {
        let erased = self.check(client, events, call).await?;
        erased.iter().for_each(|at| events[*at].event = placeholder());
        let batch = EventBatch::from_events(events.iter().map(|imported| &imported.event))?;
        // A proof discloses its whole block, and a file's rows are usually about different people.
        let append = AppendOptions { separate_blocks: true, ..AppendOptions::default() };
        let done =
            append_settled(client, stream, batch, append.expected_offset(offset), call).await?;
        self.skipped += erased.len() as u64;
        Ok(done)
    }
}

/// Appends a batch. If the outcome is unknown, another attempt with the same key settles it.
pub async fn append_settled(
    client: &Client,
    stream: StreamId,
    batch: EventBatch,
    append: AppendOptions,
    call: &CallOptions,
) -> Result<Appended, Error> {
    let stop = Stop::default();
    let result = client.append_with(&stop, stream, batch.clone(), &append, call).await;
    let Some(key) = result.as_ref().err().and_then(|e| e.outcome_unknown) else { return result };
    // If that fails too, the outcome remains unknown.
    client.append_with(&stop, stream, batch, &append.key(key), call).await.or(result)
}

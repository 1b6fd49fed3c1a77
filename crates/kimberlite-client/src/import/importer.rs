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

/// What an importer tells its user if [`Importer::is_unchecked`] is set.
pub const UNCHECKED_WARNING: &str = "the server is too old to check an import for erased events, \
    so only the tombstones that this token can query were compared; if the input was exported from \
    this database, upgrade the server, or repeat the erasures afterwards";

/// The state of one import.
#[derive(Debug, Default)]
pub struct Importer {
    /// Whether an erased event becomes a placeholder instead of an error.
    pub skips_erased: bool,
    /// The number of erased events that became placeholders.
    pub skipped: u64,
    /// Whether an erased event may have been missed, because the server could not check.
    pub is_unchecked: bool,
}

impl Importer {
    /// Returns the indexes of the events to skip. Without `skips_erased`, an erased event fails
    /// with the reason `EventErased`, and its number as the value.
    pub async fn check(
        &mut self,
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
        let request = request.with(tag::EXPORTED_EVENTS, exported.clone());
        let erased = match client.backend.call(request, Bytes::new(), call, None).await {
            Err(e) if matches!(e.code, ErrorCode::VersionMismatch | ErrorCode::Protocol) => None,
            answer => answer?.tags.get(tag::ERASED_EVENTS),
        };
        let erased = match erased {
            Some(erased) => erased,
            None => self.find_tombstones(client, &exported, call).await?,
        };
        let erased =
            Vec::from_iter(erased.iter().filter_map(|at| indexes.get(*at as usize).copied()));
        let Some(first) = erased.first().filter(|_| !self.skips_erased) else { return Ok(erased) };
        let detail = "the event was exported from this database, and has since been erased";
        let error = Error::new(ErrorCode::Removed, detail).with_reason(ErrorReason::EventErased);
        Err(error.with_value(events[*first].number))
    }

    /// The check for an older server. SQL shows neither hidden streams nor expired tombstones.
    async fn find_tombstones(
        &mut self,
        client: &Client,
        exported: &[ExportedEvent],
        call: &CallOptions,
    ) -> Result<Vec<u32>, Error> {
        let allowed = client.describe_permissions().await?;
        let may_query = allowed.may_query && allowed.may_read_events;
        self.is_unchecked |= allowed.has_grants || !may_query;
        // The query of `_events` is audited, so it runs only if something was erased.
        let sql = "SELECT 1 FROM _removals WHERE kind = 'erased' LIMIT 1";
        let has_erasures = may_query
            && match client.query(sql, &[], At::Now, call).await {
                Err(error) if error.reason() == ErrorReason::UnknownTable => false,
                found => found?.row_count() > 0,
            };
        if !has_erasures {
            return Ok(Vec::new());
        }
        self.is_unchecked = true;
        let times = exported.iter().map(|event| event.timestamp_ns.min(i64::MAX as u64) as i64);
        let range = [times.clone().min(), times.max()].map(|ns| Value::Int64(ns.unwrap_or(0)));
        let sql = "SELECT id, timestamp_ns FROM _events \
                   WHERE type = 'kimberlite.erased' AND timestamp_ns BETWEEN ? AND ?";
        let mut tombstones = HashSet::new();
        for row in client.query(sql, &range, At::Now, call).await?.rows() {
            tombstones.insert((row.i64(0)?.cast_unsigned(), row.i64(1)?.cast_unsigned()));
        }
        let is_erased = |e: &ExportedEvent| tombstones.contains(&(e.offset, e.timestamp_ns));
        Ok((0..).zip(exported).filter_map(|(at, event)| is_erased(event).then_some(at)).collect())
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

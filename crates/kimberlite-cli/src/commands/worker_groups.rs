//! The parts of `kimberlite readers` that concern worker groups.

use std::collections::HashMap;

use kimberlite::{
    Client, DiscardParkedOptions, ErrorCode, GroupStatus, QueryResult, ReplayParkedOptions,
    StreamId, Value,
};

use crate::connect::find_stream;
use crate::failure::{CliResult, Failure, exit};
use crate::output::confirm::confirm;
use crate::rows::integer;
use crate::time;

/// Some or all of a group's parked events.
#[derive(Debug, clap::Args)]
pub(super) struct ParkedSelection {
    /// Selects only events of this stream
    #[arg(long, value_name = "NAME")]
    stream: Option<String>,

    /// Selects only the events at these offsets of the stream
    #[arg(long = "offset", requires = "stream", value_delimiter = ',', value_name = "OFFSET,...")]
    offsets: Option<Vec<u64>>,
}

/// The tenant's groups.
pub(super) async fn list(client: &Client) -> CliResult<QueryResult> {
    let mut rows = Vec::new();
    for reader in client.list_readers().await? {
        let group = match client.group_status(&reader.name).await {
            // It has just been deleted.
            Err(error) if error.code == ErrorCode::InvalidArgument => continue,
            Ok(group) if group.partitions.is_empty() => continue,
            result => result?,
        };
        rows.push(vec![
            Value::String(group.name),
            integer(group.workers),
            integer(group.partitions.len() as u64),
            integer(group.lag_events),
            integer(group.lag_ms),
            integer(group.parked.len() as u64),
        ]);
    }
    let columns = ["name", "workers", "partitions", "lag_events", "lag_ms", "parked"];
    Ok(QueryResult::from_rows(&columns, &rows)?)
}

async fn status(client: &Client, name: &str) -> CliResult<GroupStatus> {
    let group = client.group_status(name).await?;
    if group.partitions.is_empty() {
        return Err(Failure::usage(format!("reader {name:?} is not a worker group"))
            .hint("`kimberlite readers groups` shows all groups"));
    }
    Ok(group)
}

pub(super) async fn partitions(client: &Client, name: &str) -> CliResult<QueryResult> {
    let rows = Vec::from_iter(status(client, name).await?.partitions.into_iter().map(|part| {
        let worker = if part.worker.is_empty() { Value::Null } else { Value::String(part.worker) };
        vec![integer(part.partition), worker, integer(part.position), integer(part.lag_ms)]
    }));
    Ok(QueryResult::from_rows(&["partition", "worker", "position", "lag_ms"], &rows)?)
}

async fn stream_name(
    client: &Client,
    names: &mut HashMap<u64, String>,
    stream: StreamId,
) -> CliResult<Value> {
    let name = match names.remove(&stream.0) {
        Some(known) => known,
        None => match client.stream_info(stream).await {
            // It was deleted, or its grant has been withdrawn.
            Err(e) if e.code == ErrorCode::StreamNotFound => format!("stream {}", stream.0),
            info => info?.name,
        },
    };
    names.insert(stream.0, name.clone());
    Ok(Value::String(name))
}

pub(super) async fn blocking(client: &Client, name: &str) -> CliResult<QueryResult> {
    let (mut names, mut rows) = (HashMap::new(), Vec::new());
    for event in client.blocking_events(name).await?.events {
        rows.push(vec![
            stream_name(client, &mut names, event.stream).await?,
            integer(event.offset),
            integer(event.partition),
            Value::String(event.state),
            integer(event.attempts),
            Value::String(event.error_type),
            integer(event.waiting),
        ]);
    }
    let columns = ["stream", "offset", "partition", "state", "attempts", "error_type", "waiting"];
    Ok(QueryResult::from_rows(&columns, &rows)?)
}

/// Returns the line to print. The stream is named as [`blocking`] shows it, even if it was deleted.
pub(super) async fn skip(
    client: &Client,
    name: &str,
    (stream, offset): (&str, u64),
    yes: bool,
) -> CliResult<String> {
    let mut names = HashMap::new();
    for event in client.blocking_events(name).await?.events {
        if event.offset == offset
            && event.state != "notice"
            && let Value::String(shown) = stream_name(client, &mut names, event.stream).await?
            && shown == stream
        {
            confirm("The group will never handle this event. Skip it?", yes).await?;
            return Ok(format!(
                "skipped: {}",
                client.skip_event(name, event.stream, offset).await?.events
            ));
        }
    }
    let message = format!("offset {offset} of stream {stream:?} does not block group {name:?}");
    Err(Failure::new(exit::NOT_FOUND, message)
        .hint("`kimberlite readers blocking` shows the events that do"))
}

pub(super) async fn parked(client: &Client, name: &str) -> CliResult<QueryResult> {
    let (mut names, mut rows) = (HashMap::new(), Vec::new());
    for event in status(client, name).await?.parked {
        rows.push(vec![
            stream_name(client, &mut names, event.stream).await?,
            integer(event.offset),
            integer(event.attempts),
            Value::String(event.error_type),
            Value::String(time::rfc3339(event.parked_ns)),
            Value::Bool(event.replaying),
        ]);
    }
    let columns = ["stream", "offset", "attempts", "error_type", "parked", "replaying"];
    Ok(QueryResult::from_rows(&columns, &rows)?)
}

impl ParkedSelection {
    /// Returns the line to print.
    pub(super) async fn replay(&self, client: &Client, name: &str) -> CliResult<String> {
        let (group, mut options) = (status(client, name).await?, ReplayParkedOptions::default());
        (options.stream, options.offsets) =
            (self.check(client, &group).await?, self.offsets.clone());
        let events = client.replay_parked(name, &options).await?.events;
        let is_waiting = events > 0 && group.workers == 0;
        Ok(format!("replaying: {events}{}", if is_waiting { "; no worker is running" } else { "" }))
    }

    /// Discards only the events that the user has confirmed, even if more are parked meanwhile.
    pub(super) async fn discard(
        &self,
        client: &Client,
        name: &str,
        yes: bool,
    ) -> CliResult<String> {
        let mut group = status(client, name).await?;
        let stream = self.check(client, &group).await?;
        group.parked.retain(|event| {
            stream.is_none_or(|stream| stream == event.stream)
                && self.offsets.as_ref().is_none_or(|offsets| offsets.contains(&event.offset))
        });
        group.parked.sort_by_key(|event| event.stream.0);
        let (count, mut discarded) = (group.parked.len(), 0);
        let question = format!("Parked events that will not be handled: {count}. Discard?");
        confirm(&question, yes || count == 0).await?;
        for events in group.parked.chunk_by(|a, b| a.stream == b.stream) {
            let mut options = DiscardParkedOptions::default();
            let offsets = events.iter().map(|event| event.offset).collect();
            (options.stream, options.offsets) = (Some(events[0].stream), Some(offsets));
            discarded += client.discard_parked(name, &options).await?.events;
        }
        Ok(format!("discarded: {discarded}"))
    }

    /// Returns the selected stream. Fails if a selected offset is not parked.
    async fn check(&self, client: &Client, group: &GroupStatus) -> CliResult<Option<StreamId>> {
        let Some(name) = &self.stream else { return Ok(None) };
        let stream = StreamId(find_stream(client, name).await?.stream_id);
        for offset in self.offsets.iter().flatten() {
            if !group.parked.iter().any(|event| (event.stream, event.offset) == (stream, *offset)) {
                let message = format!("offset {offset} of stream {name:?} is not parked");
                return Err(Failure::new(exit::NOT_FOUND, message));
            }
        }
        Ok(Some(stream))
    }
}

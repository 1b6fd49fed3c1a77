//! Loads a state, decides and appends, with optimistic concurrency control.

use kimberlite_client::aggregate::{Progress, Scope, step};
use kimberlite_client::constant::{
    AGGREGATE_COMMITTED, AGGREGATE_DECIDE, AGGREGATE_MAX_ATTEMPTS, AGGREGATE_REPEATED,
    AGGREGATE_RESET, AGGREGATE_SKIP_REMOVED,
};
use kimberlite_client::{AppendOptions, DataClass, Error, EventBatch, Stop, block_on};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;

use super::codec::EventCodec;
use super::snapshot::{Snapshot, StateSource};
use crate::blocking;
use crate::client::Client;

/// The options of one command.
#[derive(Clone, Debug, Default)]
pub struct CommandOptions {
    request_id: Option<String>,
    metadata: Option<String>,
}

impl CommandOptions {
    /// Makes the command safe to repeat: if the stream or subject has events of a command with this
    /// id, nothing is decided or appended.
    pub fn request_id(self, request_id: impl Into<String>) -> CommandOptions {
        CommandOptions { request_id: Some(request_id.into()), ..self }
    }

    /// Gives each event this JSON object as its metadata.
    pub fn metadata(self, json: impl Into<String>) -> CommandOptions {
        CommandOptions { metadata: Some(json.into()), ..self }
    }
}

/// The result of a command.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Executed<S> {
    /// The state after the command.
    pub snapshot: Snapshot<S>,
    /// The position of its events, for [`Client::wait_for_reader`]. Without any, that of its read.
    pub position: u64,
    /// Whether an earlier command had the request id.
    pub repeated: bool,
}

/// Derives a state `S` from events `E`, and runs commands on it. It holds no state itself, so one
/// aggregate serves all streams and threads. Each call uses the client's options and actor.
#[derive(Clone, Debug)]
pub struct Aggregate<S, E> {
    codec: EventCodec<E>,
    initial: fn() -> S,
    evolve: fn(&mut S, E),
    max_attempts: u32,
    skip_removed: bool,
    create_stream: Option<DataClass>,
}

impl<S, E: Serialize + DeserializeOwned> Aggregate<S, E> {
    /// `initial` creates the state before the first event, and `evolve` applies an event to it.
    pub fn new(codec: EventCodec<E>, initial: fn() -> S, evolve: fn(&mut S, E)) -> Self {
        Aggregate {
            codec,
            initial,
            evolve,
            max_attempts: AGGREGATE_MAX_ATTEMPTS,
            skip_removed: false,
            create_stream: None,
        }
    }

    /// Sets how often a command may decide before it fails with OFFSET_MISMATCH; 100 by default.
    pub fn max_attempts(self, max_attempts: u32) -> Result<Self, Error> {
        if max_attempts == 0 {
            return Err(Error::invalid("max_attempts is 0, but must be at least 1"));
        }
        Ok(Aggregate { max_attempts, ..self })
    }

    /// Skips erased and expired events instead of failing with REMOVED.
    pub fn skip_removed(self) -> Self {
        Aggregate { skip_removed: true, ..self }
    }

    /// Lets a missing stream name load as the initial state. The first append creates the stream.
    pub fn create_stream(self, class: DataClass) -> Self {
        Aggregate { create_stream: Some(class), ..self }
    }

    /// Returns the current state. An event that cannot be decoded is INVALID_ARGUMENT.
    pub async fn load(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
    ) -> Result<Snapshot<S>, Error> {
        self.execute(client, source, |_| Ok(Vec::new())).await
    }

    /// Appends the events that `decide` returns for the current state, and returns the new state.
    ///
    /// After a conflict, `decide` runs again, so it should have no side effects. No other error is
    /// retried; if it has `outcome_unknown`, the events may have committed.
    pub async fn execute<X: From<Error>>(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        decide: impl FnMut(&S) -> Result<Vec<E>, X>,
    ) -> Result<Snapshot<S>, X> {
        Ok(self.execute_with(client, source, &CommandOptions::default(), decide).await?.snapshot)
    }

    /// [`Aggregate::execute`] with metadata or a request id. It also returns the commit position.
    pub async fn execute_with<X: From<Error>>(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        options: &CommandOptions,
        mut decide: impl FnMut(&S) -> Result<Vec<E>, X>,
    ) -> Result<Executed<S>, X> {
        let flags = if self.skip_removed { AGGREGATE_SKIP_REMOVED } else { 0 };
        let mut progress =
            Progress { flags, max_attempts: self.max_attempts.into(), ..Progress::default() };
        let (stream, subject, mut kept) = match source.into() {
            StateSource::Events(stream, subject) => (stream, subject, None),
            StateSource::Snapshot(saved) => {
                (progress.resume_offset, progress.position) = (saved.resume_offset, saved.position);
                (progress.event_count, progress.last_offset) =
                    (saved.event_count, saved.last_offset);
                progress.last_timestamp_ns = saved.last_timestamp_ns;
                (saved.stream, saved.subject, Some(saved.state))
            }
        };
        let (mut append, stop) = (AppendOptions::default(), Stop::default());
        (append.create_stream, append.request_id) =
            (self.create_stream, options.request_id.clone());
        let scope = Scope { stream: &stream, subject: subject.as_deref(), append: &append };
        let (mut batch, mut values) = (None, Vec::new());
        let state = loop {
            let page;
            (page, progress) =
                step(client.as_core(), &stop, scope, progress, batch.take(), &client.options)
                    .await?;
            let valid = kept.take().filter(|_| progress.flags & AGGREGATE_RESET == 0);
            let mut state = valid.unwrap_or_else(self.initial);
            for (event, attributes) in page.events_with_attributes() {
                let decoded = self.codec.decode(event, attributes.event_type).map_err(|error| {
                    let error = Error::from(error);
                    Error { detail: format!("stream {stream}: {}", error.detail), ..error }
                })?;
                decoded.into_iter().for_each(|value| (self.evolve)(&mut state, value));
            }
            if progress.flags & AGGREGATE_COMMITTED != 0 {
                values.into_iter().for_each(|value| (self.evolve)(&mut state, value));
                break state;
            }
            if progress.flags & AGGREGATE_DECIDE != 0 {
                let is_repeat = progress.flags & AGGREGATE_REPEATED != 0;
                let decision = if is_repeat { Vec::new() } else { decide(&state)? };
                let mut events: Vec<_>;
                let encoded = decision.iter().map(|value| self.codec.round_trip(value));
                (events, values) = encoded.collect::<Result<_, Error>>()?;
                if events.is_empty() {
                    break state;
                }
                events.iter_mut().for_each(|event| event.metadata.clone_from(&options.metadata));
                batch = Some(EventBatch::from_events(events)?);
            }
            kept = Some(state);
        };
        let Progress { resume_offset, position, event_count, last_offset, .. } = progress;
        let last_timestamp_ns = progress.last_timestamp_ns;
        let snapshot = Snapshot {
            state,
            stream,
            subject,
            resume_offset,
            position,
            event_count,
            last_offset,
            last_timestamp_ns,
        };
        let repeated = progress.flags & AGGREGATE_REPEATED != 0;
        Ok(Executed { snapshot, position: progress.commit_position, repeated })
    }

    /// [`Aggregate::load`] with a blocking client.
    pub fn load_blocking(
        &self,
        client: &blocking::Client,
        source: impl Into<StateSource<S>>,
    ) -> Result<Snapshot<S>, Error> {
        block_on(self.load(&client.to_async(), source))
    }

    /// [`Aggregate::execute`] with a blocking client.
    pub fn execute_blocking<X: From<Error>>(
        &self,
        client: &blocking::Client,
        source: impl Into<StateSource<S>>,
        decide: impl FnMut(&S) -> Result<Vec<E>, X>,
    ) -> Result<Snapshot<S>, X> {
        block_on(self.execute(&client.to_async(), source, decide))
    }

    /// [`Aggregate::execute_with`] with a blocking client.
    pub fn execute_with_blocking<X: From<Error>>(
        &self,
        client: &blocking::Client,
        source: impl Into<StateSource<S>>,
        options: &CommandOptions,
        decide: impl FnMut(&S) -> Result<Vec<E>, X>,
    ) -> Result<Executed<S>, X> {
        block_on(self.execute_with(&client.to_async(), source, options, decide))
    }
}

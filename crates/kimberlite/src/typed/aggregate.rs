//! Loads a state, decides and appends, with optimistic concurrency control.

use std::time::{SystemTime, UNIX_EPOCH};

use kimberlite_client::aggregate::Command;
use kimberlite_client::constant::{
    AGGREGATE_MAX_ATTEMPTS, COMMAND_AS_OF_POSITION, COMMAND_AS_OF_TIME, COMMAND_LOAD_ONLY,
};
use kimberlite_client::{DataClass, Error, block_on};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;

use super::codec::EventCodec;
use super::command::{execute, run};
use super::options::CommandOptions;
use super::part::{AggregatePart, AppendOnlyPart, Definition};
use super::snapshot::{Snapshot, StateSource};
use crate::blocking;
use crate::client::Client;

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
pub struct Aggregate<S, E>(Definition<S, E>);

impl<S, E: Serialize + DeserializeOwned> Aggregate<S, E> {
    /// `initial` creates the state before the first event, and `evolve` applies an event to it.
    pub fn new(codec: EventCodec<E>, initial: fn() -> S, evolve: fn(&mut S, E)) -> Self {
        Aggregate(Definition {
            codec,
            initial,
            evolve,
            max_attempts: AGGREGATE_MAX_ATTEMPTS,
            skip_removed: false,
            create_stream: None,
            copy: None,
            summary_types: Vec::new(),
        })
    }

    /// Sets how often a command may decide before it fails with OFFSET_MISMATCH; 100 by default.
    pub fn max_attempts(self, max_attempts: u32) -> Result<Self, Error> {
        if max_attempts == 0 {
            return Err(Error::invalid("max_attempts is 0, but must be at least 1"));
        }
        Ok(Aggregate(Definition { max_attempts, ..self.0 }))
    }

    /// Skips erased and expired events instead of failing with REMOVED.
    pub fn skip_removed(self) -> Self {
        Aggregate(Definition { skip_removed: true, ..self.0 })
    }

    /// Lets a missing stream name load as the initial state. The first append creates the stream.
    pub fn create_stream(self, class: DataClass) -> Self {
        Aggregate(Definition { create_stream: Some(class), ..self.0 })
    }

    /// Loads from the newest event of this type, or of a type that is upcast to it. Applying such
    /// an event to the initial state must give the whole state.
    pub fn summary_type(self, event_type: &str) -> Result<Self, Error> {
        // A load would start at a summary that the codec skips, and so lose the earlier events.
        if !self.0.codec.is_registered(event_type) {
            return Err(Error::invalid(format!(
                "the summary type {event_type:?} is not registered"
            )));
        }
        let mut summary_types = vec![event_type.to_owned()];
        self.0.codec.add_old_types(&mut summary_types);
        Ok(Aggregate(Definition { summary_types, ..self.0 }))
    }

    /// Copies the state before a command applies its events, such as with `Clone::clone`. After a
    /// conflict or with a stale snapshot, it then reads only the new events instead of all.
    pub fn copy(self, copy: fn(&S) -> S) -> Self {
        Aggregate(Definition { copy: Some(copy), ..self.0 })
    }

    /// Selects a stream, subject or snapshot for [`execute_all`](super::execute_all).
    pub fn part(&self, source: impl Into<StateSource<S>>) -> AggregatePart<'_, S, E> {
        AggregatePart::new(&self.0, source.into())
    }

    /// Selects a stream or subject that [`execute_all`](super::execute_all) appends to without
    /// loading it, such as a fee account. It never conflicts, and cannot get a summary.
    pub fn append_only(&self, source: impl Into<StateSource<S>>) -> AppendOnlyPart<'_, S, E> {
        AppendOnlyPart::new(self.part(source))
    }

    /// Returns the state without the events after a position. For 0, that is the initial state.
    pub async fn load_as_of(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        position: u64,
    ) -> Result<Snapshot<S>, Error> {
        self.load_with(client, source.into(), COMMAND_AS_OF_POSITION, position).await
    }

    /// Returns the state without the events that were committed after a time.
    pub async fn load_as_of_time(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        time: SystemTime,
    ) -> Result<Snapshot<S>, Error> {
        let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let time_ns = u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX);
        self.load_with(client, source.into(), COMMAND_AS_OF_TIME, time_ns).await
    }

    /// Returns the current state. An event that cannot be decoded is INVALID_ARGUMENT.
    pub async fn load(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
    ) -> Result<Snapshot<S>, Error> {
        self.load_with(client, source.into(), 0, 0).await
    }

    async fn load_with(
        &self,
        client: &Client,
        source: StateSource<S>,
        as_of_flag: u32,
        as_of: u64,
    ) -> Result<Snapshot<S>, Error> {
        let mut part = self.part(source);
        let command =
            Command { flags: COMMAND_LOAD_ONLY | as_of_flag, as_of, ..Command::default() };
        run(client, &mut part, command, None, |_| Ok::<_, Error>(())).await?;
        Ok(part.into_snapshot())
    }

    /// Appends the events that `decide` returns for the current state, and returns the new state.
    ///
    /// `evolve` gets the events first, so one that it panics on is not stored.
    /// If its state was stale, `decide` runs again, even after an error, so it should have no side
    /// effects. If the database's error has `outcome_unknown`, the events may have committed.
    pub async fn execute<X: From<Error>>(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        decide: impl FnMut(&S) -> Result<Vec<E>, X>,
    ) -> Result<Snapshot<S>, X> {
        Ok(self.execute_with(client, source, &CommandOptions::default(), decide).await?.snapshot)
    }

    /// [`Aggregate::execute`] with options. It also returns the commit position.
    pub async fn execute_with<X: From<Error>>(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        options: &CommandOptions,
        mut decide: impl FnMut(&S) -> Result<Vec<E>, X>,
    ) -> Result<Executed<S>, X> {
        let mut part = self.part(source);
        if let Some(version) = options.expected_version {
            part = part.expected_version(version);
        }
        let decide_part = |part: &mut AggregatePart<'_, S, E>| {
            decide(part.state())?.into_iter().for_each(|event| part.emit(event));
            Ok::<_, X>(())
        };
        let outcome = execute(client, &mut part, options, decide_part).await?;
        let snapshot = part.into_snapshot();
        Ok(Executed { snapshot, position: outcome.position, repeated: outcome.repeated })
    }

    /// [`Aggregate::load_as_of`] with a blocking client.
    pub fn load_as_of_blocking(
        &self,
        client: &blocking::Client,
        source: impl Into<StateSource<S>>,
        position: u64,
    ) -> Result<Snapshot<S>, Error> {
        block_on(self.load_as_of(&client.to_async(), source, position))
    }

    /// [`Aggregate::load_as_of_time`] with a blocking client.
    pub fn load_as_of_time_blocking(
        &self,
        client: &blocking::Client,
        source: impl Into<StateSource<S>>,
        time: SystemTime,
    ) -> Result<Snapshot<S>, Error> {
        block_on(self.load_as_of_time(&client.to_async(), source, time))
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

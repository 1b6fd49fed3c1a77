//! Loads a state, decides and appends, with optimistic concurrency control.

use kimberlite_client::aggregate::step;
use kimberlite_client::constant::AGGREGATE_MAX_ATTEMPTS;
use kimberlite_client::{DataClass, Error, EventBatch, Stop, block_on};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;

use super::codec::EventCodec;
use super::options::CommandOptions;
use super::part::{AggregatePart, AnyPart, Definition, load};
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
            summary_type: None,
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

    /// Loads from the newest event of this type. Applying such an event to the initial state must
    /// give the whole state.
    pub fn summary_type(self, event_type: &str) -> Result<Self, Error> {
        // A load would start at a summary that the codec skips, and so lose the earlier events.
        if !self.0.codec.is_registered(event_type) {
            return Err(Error::invalid(format!(
                "the summary type {event_type:?} is not registered"
            )));
        }
        Ok(Aggregate(Definition { summary_type: Some(event_type.into()), ..self.0 }))
    }

    /// Copies the state before a command applies its events, such as with `Clone::clone`. After a
    /// conflict, the command then reads only the new events instead of loading again.
    pub fn copy(self, copy: fn(&S) -> S) -> Self {
        Aggregate(Definition { copy: Some(copy), ..self.0 })
    }

    /// Selects a stream, subject or snapshot for [`execute_all`](super::execute_all).
    pub fn part(&self, source: impl Into<StateSource<S>>) -> AggregatePart<'_, S, E> {
        AggregatePart::new(&self.0, source.into())
    }

    /// Returns the state without the events after a position.
    pub async fn load_as_of(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        position: u64,
    ) -> Result<Snapshot<S>, Error> {
        if position == 0 {
            return Err(Error::invalid("the position is 0, but positions start at 1"));
        }
        let mut part = self.part(source);
        load(&mut part, client, position).await?;
        Ok(part.into_snapshot())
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
    /// `evolve` gets the events first, so one that it panics on is not stored.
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

    /// [`Aggregate::execute`] with options. It also returns the commit position.
    pub async fn execute_with<X: From<Error>>(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        options: &CommandOptions,
        mut decide: impl FnMut(&S) -> Result<Vec<E>, X>,
    ) -> Result<Executed<S>, X> {
        let (mut part, stop) = (self.part(source), Stop::default());
        part.start(options);
        loop {
            load(&mut part, client, 0).await?;
            if part.is_repeated() {
                break;
            }
            decide(part.state())?.into_iter().for_each(|event| part.emit(event));
            let events = part.apply_decision(options)?;
            if events.is_empty() {
                break;
            }
            let (events, (scope, progress)) = (EventBatch::from_events(events)?, part.target());
            let appended =
                step(client.as_core(), &stop, scope, progress, Some(events), &client.options);
            let (_, progress) = appended.await?;
            if part.settle(progress) {
                break;
            }
        }
        let (position, repeated) = (part.target().1.commit_position, part.is_repeated());
        Ok(Executed { snapshot: part.into_snapshot(), position, repeated })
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

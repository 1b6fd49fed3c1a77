//! One aggregate's state during a command.

use std::fmt;

use kimberlite_client::aggregate::{Progress, Scope, step};
use kimberlite_client::constant::{
    AGGREGATE_COMMITTED, AGGREGATE_DECIDE, AGGREGATE_MODIFIED, AGGREGATE_REPEATED, AGGREGATE_RESET,
    AGGREGATE_SKIP_REMOVED,
};
use kimberlite_client::{AppendOptions, DataClass, Error, NewEvent, Page, Stop, StreamRef};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;

use super::codec::EventCodec;
use super::options::CommandOptions;
use super::snapshot::{Snapshot, StateSource};
use crate::client::Client;

/// The functions and settings of an aggregate.
#[derive(Clone, Debug)]
pub(super) struct Definition<S, E> {
    pub(super) codec: EventCodec<E>,
    pub(super) initial: fn() -> S,
    pub(super) evolve: fn(&mut S, E),
    pub(super) copy: Option<fn(&S) -> S>,
    pub(super) max_attempts: u32,
    pub(super) skip_removed: bool,
    pub(super) create_stream: Option<DataClass>,
    pub(super) summary_type: Option<String>,
}

/// One of the aggregates of [`execute_all`](super::execute_all), from
/// [`Aggregate::part`](super::Aggregate::part).
pub struct AggregatePart<'a, S, E> {
    aggregate: &'a Definition<S, E>,
    stream: StreamRef,
    subject: Option<String>,
    options: AppendOptions,
    progress: Progress,
    state: S,
    /// The state without the events that are being appended.
    before: Option<S>,
    decision: Vec<E>,
}

/// Omits the state and the subject, because the output may end up in a log.
impl<S, E> fmt::Debug for AggregatePart<'_, S, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AggregatePart(stream {})", self.stream)
    }
}

impl<'a, S, E: Serialize + DeserializeOwned> AggregatePart<'a, S, E> {
    pub(super) fn new(aggregate: &'a Definition<S, E>, source: StateSource<S>) -> Self {
        let (stream, subject, state, progress) = match source {
            StateSource::Events(stream, subject) => {
                (stream, subject, (aggregate.initial)(), Progress::default())
            }
            StateSource::Snapshot(saved) => {
                let Snapshot { resume_offset, position, event_count, .. } = saved;
                let Snapshot { last_offset, last_timestamp_ns, .. } = saved;
                let progress = Progress { resume_offset, position, ..Progress::default() };
                let progress = Progress { event_count, last_offset, last_timestamp_ns, ..progress };
                (saved.stream, saved.subject, saved.state, progress)
            }
        };
        let (options, before, decision) = (AppendOptions::default(), None, Vec::new());
        let mut part = AggregatePart {
            aggregate,
            stream,
            subject,
            options,
            progress,
            state,
            before,
            decision,
        };
        part.start(&CommandOptions::default());
        part
    }

    /// The state to decide on, and after the command, the new state.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Adds an event to the decision. The state includes it only after the decision.
    pub fn emit(&mut self, event: E) {
        self.decision.push(event);
    }

    /// Returns the state after the command.
    pub fn into_snapshot(self) -> Snapshot<S> {
        let AggregatePart { state, stream, subject, progress, .. } = self;
        let Progress { resume_offset, position, event_count, last_offset, .. } = progress;
        let last_timestamp_ns = progress.last_timestamp_ns;
        Snapshot {
            state,
            stream,
            subject,
            resume_offset,
            position,
            event_count,
            last_offset,
            last_timestamp_ns,
        }
    }
}

/// What a command does with a part, whatever its types are.
pub trait AnyPart {
    /// Begins a command, from the state so far.
    fn start(&mut self, options: &CommandOptions);
    /// Makes the next steps load as of a position, or with 0, the newest events.
    fn set_position(&mut self, position: u64);
    fn target(&self) -> (Scope<'_>, Progress);
    /// Applies the result of a step that has read.
    fn apply_page(&mut self, page: &Page, progress: Progress) -> Result<(), Error>;
    /// Applies the emitted events to the state, and returns them for the append.
    fn apply_decision(&mut self, options: &CommandOptions) -> Result<Vec<NewEvent>, Error>;
    /// Takes the result of a write, and returns whether it has committed.
    fn settle(&mut self, progress: Progress) -> bool;

    fn is_repeated(&self) -> bool {
        self.target().1.flags & AGGREGATE_REPEATED != 0
    }
}

impl<S, E: Serialize + DeserializeOwned> AnyPart for AggregatePart<'_, S, E> {
    fn start(&mut self, options: &CommandOptions) {
        let Definition { skip_removed, max_attempts, create_stream, summary_type, .. } =
            self.aggregate;
        let flags = if *skip_removed { AGGREGATE_SKIP_REMOVED } else { 0 };
        let max_attempts = u64::from(*max_attempts);
        self.progress = Progress { flags, max_attempts, conflicts: 0, ..self.progress };
        self.options.create_stream = *create_stream;
        self.options.summary_type.clone_from(summary_type);
        self.options.request_id.clone_from(&options.request_id);
        self.options.expected_offset = options.expected_version;
    }

    fn set_position(&mut self, position: u64) {
        self.options.read_position = position;
    }

    fn target(&self) -> (Scope<'_>, Progress) {
        let subject = self.subject.as_deref();
        (Scope { stream: &self.stream, subject, append: &self.options }, self.progress)
    }

    fn apply_page(&mut self, page: &Page, progress: Progress) -> Result<(), Error> {
        let Definition { codec, initial, evolve, .. } = self.aggregate;
        self.progress = progress;
        self.decision.clear();
        if progress.flags & AGGREGATE_RESET != 0 {
            self.state = initial();
        }
        for (event, attributes) in page.events_with_attributes() {
            let decoded = codec.decode(event, attributes.event_type).map_err(|error| {
                let error = Error::from(error);
                error.with_context(format_args!("stream {}", self.stream))
            })?;
            decoded.into_iter().for_each(|value| evolve(&mut self.state, value));
        }
        Ok(())
    }

    fn apply_decision(&mut self, options: &CommandOptions) -> Result<Vec<NewEvent>, Error> {
        let Definition { codec, evolve, copy, .. } = self.aggregate;
        let encoded = self.decision.drain(..).map(|value| codec.round_trip(&value));
        let (mut events, values): (Vec<_>, Vec<_>) = encoded.collect::<Result<_, Error>>()?;
        if !events.is_empty() {
            self.before = copy.map(|copy| copy(&self.state));
            self.progress.flags |= if copy.is_none() { AGGREGATE_MODIFIED } else { 0 };
        }
        values.into_iter().for_each(|value| evolve(&mut self.state, value));
        events.iter_mut().for_each(|event| event.metadata.clone_from(&options.metadata));
        Ok(events)
    }

    fn settle(&mut self, progress: Progress) -> bool {
        let is_committed = progress.flags & AGGREGATE_COMMITTED != 0;
        self.progress = progress;
        if let Some(before) = self.before.take().filter(|_| !is_committed) {
            self.state = before;
        }
        is_committed
    }
}

/// Reads until the part is ready for a decision, as of a position unless that is 0.
pub(super) async fn load<P: AnyPart + ?Sized>(
    part: &mut P,
    client: &Client,
    position: u64,
) -> Result<(), Error> {
    part.set_position(position);
    let stop = Stop::default();
    loop {
        let (scope, progress) = part.target();
        let read = step(client.as_core(), &stop, scope, progress, None, &client.options);
        let (page, progress) = read.await?;
        part.apply_page(&page, progress)?;
        if progress.flags & AGGREGATE_DECIDE != 0 {
            return Ok(());
        }
    }
}

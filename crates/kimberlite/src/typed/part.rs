//! One aggregate's state during a command.

use std::cell::Cell;
use std::fmt;
use std::ops::Range;

use kimberlite_client::aggregate::{Part, Progress};
use kimberlite_client::constant::{
    PART_APPEND_ONLY, PART_MODIFIED, PART_RESET, PART_SKIP_REMOVED, PART_WHOLE,
};
use kimberlite_client::{DataClass, Error, NewEvent, Page};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;

use super::codec::EventCodec;
use super::snapshot::{Snapshot, StateSource};

thread_local! {
    /// Whether the running decision has emitted to a part outside of any command. Such a part knows
    /// no command to which it could report that.
    pub(super) static HAS_STRAY_EVENT: Cell<bool> = const { Cell::new(false) };
}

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
    pub(super) summary_types: Vec<String>,
}

/// One of the aggregates of [`execute_all`](super::execute_all), from
/// [`Aggregate::part`](super::Aggregate::part).
pub struct AggregatePart<'a, S, E> {
    aggregate: &'a Definition<S, E>,
    core: Part,
    /// Its place in the running command.
    index: Option<usize>,
    state: S,
    /// The state without the events that are being appended.
    before: Option<S>,
    decision: Vec<E>,
}

/// Omits the state and the subject, because the output may end up in a log.
impl<S, E> fmt::Debug for AggregatePart<'_, S, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AggregatePart(stream {})", self.core.stream)
    }
}

impl<'a, S, E: Serialize + DeserializeOwned> AggregatePart<'a, S, E> {
    pub(super) fn new(aggregate: &'a Definition<S, E>, source: StateSource<S>) -> Self {
        let (state, mut core) = match source {
            StateSource::Events(stream, subject) => {
                ((aggregate.initial)(), Part::new(stream, subject))
            }
            StateSource::Snapshot(saved) => {
                let mut core = Part::new(saved.stream, saved.subject);
                core.flags = if saved.whole { PART_WHOLE } else { 0 };
                core.progress = Progress {
                    resume_offset: saved.resume_offset,
                    position: saved.position,
                    event_count: saved.event_count,
                    last_offset: saved.last_offset,
                    last_timestamp_ns: saved.last_timestamp_ns,
                    version: saved.version,
                };
                (saved.state, core)
            }
        };
        if aggregate.skip_removed {
            core.flags |= PART_SKIP_REMOVED;
        }
        core.summary_types.clone_from(&aggregate.summary_types);
        core.create_stream = aggregate.create_stream;
        core.max_attempts = aggregate.max_attempts.into();
        AggregatePart { aggregate, core, index: None, state, before: None, decision: Vec::new() }
    }

    /// Fails the command with OFFSET_MISMATCH unless this part still has the
    /// [version](Snapshot::version).
    pub fn expected_version(mut self, version: u64) -> Self {
        self.core.expected_version = Some(version);
        self
    }

    /// The state to decide on, and after the command, the new state.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Adds an event to the decision. The state includes it only after the decision. A command
    /// that does not have this part fails with INVALID_ARGUMENT.
    pub fn emit(&mut self, event: E) {
        if self.index.is_none() {
            HAS_STRAY_EVENT.set(true);
        }
        self.decision.push(event);
    }

    /// Returns the state after the command.
    pub fn into_snapshot(self) -> Snapshot<S> {
        let Part { stream, subject, progress, flags, .. } = self.core;
        Snapshot {
            state: self.state,
            stream,
            subject,
            resume_offset: progress.resume_offset,
            position: progress.position,
            event_count: progress.event_count,
            last_offset: progress.last_offset,
            last_timestamp_ns: progress.last_timestamp_ns,
            version: progress.version,
            whole: flags & PART_WHOLE != 0,
        }
    }
}

/// A part of [`execute_all`](super::execute_all) that has no state, from
/// [`Aggregate::append_only`](super::Aggregate::append_only).
pub struct AppendOnlyPart<'a, S, E>(AggregatePart<'a, S, E>);

impl<S, E> fmt::Debug for AppendOnlyPart<'_, S, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AppendOnlyPart(stream {})", self.0.core.stream)
    }
}

impl<'a, S, E: Serialize + DeserializeOwned> AppendOnlyPart<'a, S, E> {
    pub(super) fn new(mut part: AggregatePart<'a, S, E>) -> Self {
        part.core.flags |= PART_APPEND_ONLY;
        AppendOnlyPart(part)
    }

    /// Adds an event to the decision, as [`AggregatePart::emit`] does.
    pub fn emit(&mut self, event: E) {
        self.0.emit(event);
    }
}

/// What a command does with a part, whatever its types are.
pub trait AnyPart {
    /// Takes a place in a command, and returns the part as the core knows it.
    fn join(&mut self, index: usize) -> Result<Part, Error>;
    fn index(&self) -> Option<usize>;
    /// Applies the result of a step. `events` are this part's indexes in the page.
    fn apply_step(
        &mut self,
        core: &Part,
        is_committed: bool,
        page: &Page,
        events: Range<usize>,
    ) -> Result<(), Error>;
    /// Applies the emitted events to the state, and returns them for the append.
    fn apply_decision(&mut self, core: &mut Part) -> Result<Vec<NewEvent>, Error>;
    /// Takes the part back from a command that has ended.
    fn leave(&mut self, core: &Part);
}

impl<S, E: Serialize + DeserializeOwned> AnyPart for AggregatePart<'_, S, E> {
    fn join(&mut self, index: usize) -> Result<Part, Error> {
        if !self.decision.is_empty() {
            return Err(Error::invalid(format!(
                "events were emitted to part {index} before the command; emit them in its decision"
            )));
        }
        self.index = Some(index);
        Ok(self.core.clone())
    }

    fn index(&self) -> Option<usize> {
        self.index
    }

    fn apply_step(
        &mut self,
        core: &Part,
        is_committed: bool,
        page: &Page,
        events: Range<usize>,
    ) -> Result<(), Error> {
        let Definition { codec, initial, evolve, .. } = self.aggregate;
        // A decision that has failed may have left events.
        self.decision.clear();
        if let Some(before) = self.before.take().filter(|_| !is_committed) {
            self.state = before;
        }
        if core.flags & PART_RESET != 0 {
            self.state = initial();
        }
        for (index, event) in page.events().enumerate().take(events.end).skip(events.start) {
            let event_type = page.attributes(index).and_then(|attributes| attributes.event_type);
            let decoded = codec.decode(event, event_type).map_err(|error| {
                Error::from(error).with_context(format_args!("stream {}", core.stream))
            })?;
            decoded.into_iter().for_each(|value| evolve(&mut self.state, value));
        }
        Ok(())
    }

    fn apply_decision(&mut self, core: &mut Part) -> Result<Vec<NewEvent>, Error> {
        let Definition { codec, evolve, copy, .. } = self.aggregate;
        let encoded = self.decision.drain(..).map(|value| codec.round_trip(&value));
        let (events, values): (Vec<_>, Vec<_>) = encoded.collect::<Result<_, Error>>()?;
        if events.is_empty() || core.flags & PART_APPEND_ONLY != 0 {
            return Ok(events);
        }
        match copy {
            Some(copy) => self.before = Some(copy(&self.state)),
            None => core.flags |= PART_MODIFIED,
        }
        values.into_iter().for_each(|value| evolve(&mut self.state, value));
        Ok(events)
    }

    fn leave(&mut self, core: &Part) {
        self.index = None;
        self.core.expected_version = None;
        self.core.progress = core.progress;
        self.core.flags = core.flags & !PART_RESET;
    }
}

type Visitor<'a> = dyn FnMut(&mut dyn AnyPart) -> Result<(), Error> + 'a;

/// The aggregates of a command: an [`AggregatePart`], an [`AppendOnlyPart`], or a pair, triple or
/// `Vec` of `AggregateParts`.
pub trait AggregateParts {
    #[doc(hidden)]
    fn visit(&mut self, visitor: &mut Visitor<'_>) -> Result<(), Error>;
}

impl<S, E: Serialize + DeserializeOwned> AggregateParts for AggregatePart<'_, S, E> {
    fn visit(&mut self, visitor: &mut Visitor<'_>) -> Result<(), Error> {
        visitor(self)
    }
}

impl<S, E: Serialize + DeserializeOwned> AggregateParts for AppendOnlyPart<'_, S, E> {
    fn visit(&mut self, visitor: &mut Visitor<'_>) -> Result<(), Error> {
        visitor(&mut self.0)
    }
}

impl<A: AggregateParts, B: AggregateParts> AggregateParts for (A, B) {
    fn visit(&mut self, visitor: &mut Visitor<'_>) -> Result<(), Error> {
        self.0.visit(visitor)?;
        self.1.visit(visitor)
    }
}

impl<A: AggregateParts, B: AggregateParts, C: AggregateParts> AggregateParts for (A, B, C) {
    fn visit(&mut self, visitor: &mut Visitor<'_>) -> Result<(), Error> {
        self.0.visit(visitor)?;
        self.1.visit(visitor)?;
        self.2.visit(visitor)
    }
}

impl<A: AggregateParts> AggregateParts for Vec<A> {
    fn visit(&mut self, visitor: &mut Visitor<'_>) -> Result<(), Error> {
        self.iter_mut().try_for_each(|parts| parts.visit(visitor))
    }
}

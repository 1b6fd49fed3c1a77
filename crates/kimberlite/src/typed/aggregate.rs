//! Loads a state, decides and appends, with optimistic concurrency control.

use std::time::Duration;

use kimberlite_client::{
    AppendOptions, DataClass, Error, ErrorCode, EventFilter, Page, ReadOptions, StreamRef,
    SubjectCondition, block_on, sleep,
};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;

use super::codec::{EventCodec, is_erased};
use super::generated::{MAX_ATTEMPTS, REMOVALS_QUERY, SEQUENCE_FIELD, backoff_ms};
use super::snapshot::{Snapshot, StateSource};
use crate::blocking;
use crate::client::Client;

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
            max_attempts: MAX_ATTEMPTS,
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

    fn class_to_create(&self, stream: &StreamRef) -> Option<DataClass> {
        self.create_stream.filter(|_| matches!(stream, StreamRef::Name(_)))
    }

    /// Returns the current state. An event that cannot be decoded is INVALID_ARGUMENT.
    pub async fn load(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
    ) -> Result<Snapshot<S>, Error> {
        let mut snapshot = match source.into() {
            StateSource::Events(stream, subject) => self.empty(stream, subject),
            StateSource::Snapshot(saved) => self.resume(client, saved).await?,
        };
        if snapshot.subject.as_deref() == Some("") {
            return Err(Error::invalid("subject is empty; omit it to load the whole stream"));
        }
        self.catch_up(client, &mut snapshot).await?;
        Ok(snapshot)
    }

    /// Appends the events that `decide` returns for the current state, and returns the new state.
    ///
    /// After a conflict, `decide` runs again, so it should have no side effects. No other error is
    /// retried; if it has `outcome_unknown`, the events may have committed.
    pub async fn execute<X: From<Error>>(
        &self,
        client: &Client,
        source: impl Into<StateSource<S>>,
        mut decide: impl FnMut(&S) -> Result<Vec<E>, X>,
    ) -> Result<Snapshot<S>, X> {
        let mut snapshot = self.load(client, source).await?;
        let mut attempts = 1;
        loop {
            let decision = decide(&snapshot.state)?;
            let Err(error) = self.append(client, &mut snapshot, decision).await else {
                return Ok(snapshot);
            };
            let is_conflict = matches!(error.code, ErrorCode::OffsetMismatch | ErrorCode::Removed);
            if !is_conflict || attempts == self.max_attempts {
                return Err(error.into());
            }
            if let pause_ms @ 1.. = backoff_ms(attempts) {
                sleep(Duration::from_millis(pause_ms)).await?;
            }
            if error.code == ErrorCode::Removed {
                snapshot = self.empty(snapshot.stream, snapshot.subject);
            }
            attempts += 1;
            self.catch_up(client, &mut snapshot).await?;
        }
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

    fn empty(&self, stream: StreamRef, subject: Option<String>) -> Snapshot<S> {
        let state = (self.initial)();
        Snapshot {
            state,
            stream,
            subject,
            resume_offset: 0,
            position: 0,
            event_count: 0,
            last_offset: 0,
            last_timestamp_ns: 0,
        }
    }

    /// Replaces a snapshot with an empty one if a removal or a restore may have affected it.
    async fn resume(&self, client: &Client, saved: Snapshot<S>) -> Result<Snapshot<S>, Error> {
        let (id, name) = match &saved.stream {
            StreamRef::Id(id) => (id.0 as i64, String::new()),
            StreamRef::Name(name) => (0, name.clone()),
        };
        let (offset, time) = (saved.last_offset, saved.last_timestamp_ns);
        let params = (saved.position as i64, time as i64, saved.resume_offset as i64, id, name);
        let removals = client.query(REMOVALS_QUERY, params).await?;
        let last = ReadOptions::from_offset(offset).max_events(1);
        let is_valid = removals.row_count() == 0
            && match self.read(client, &saved.stream, saved.subject.as_deref(), last).await {
                Ok(page) => page.events().any(|e| e.offset == offset && e.timestamp_ns == time),
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => false,
                Err(error) if error.code == ErrorCode::StreamNotFound => false,
                Err(error) => return Err(error),
            };
        if !is_valid {
            return Ok(self.empty(saved.stream, saved.subject));
        }
        // Only the history up to the last event is known to be unchanged.
        Ok(Snapshot { position: removals.position(), resume_offset: offset + 1, ..saved })
    }

    async fn read(
        &self,
        client: &Client,
        stream: &StreamRef,
        subject: Option<&str>,
        range: ReadOptions,
    ) -> Result<Page, Error> {
        let mut read = range.skip_expired(self.skip_removed);
        if let Some(subject) = subject {
            read = read.filter(EventFilter::default().subject(subject));
        }
        match stream {
            StreamRef::Id(id) => client.read_with(*id, read).await,
            StreamRef::Name(name) => client.read_named(name, read).await,
        }
    }

    async fn catch_up(&self, client: &Client, snapshot: &mut Snapshot<S>) -> Result<(), Error> {
        loop {
            let next = ReadOptions::from_offset(snapshot.resume_offset);
            let (stream, subject) = (&snapshot.stream, snapshot.subject.as_deref());
            let may_be_missing =
                snapshot.resume_offset == 0 && self.class_to_create(stream).is_some();
            let page = match self.read(client, stream, subject, next).await {
                Err(e) if may_be_missing && e.code == ErrorCode::StreamNotFound => return Ok(()),
                page => page?,
            };
            self.apply(snapshot, &page).map_err(|mut error| {
                error.detail = format!("stream {}: {}", snapshot.stream, error.detail);
                error
            })?;
            if page.resume_offset() >= page.stream_end_offset() {
                return Ok(());
            }
        }
    }

    fn apply(&self, snapshot: &mut Snapshot<S>, page: &Page) -> Result<(), Error> {
        if snapshot.subject.is_some() && !self.skip_removed && has_gap(page, snapshot.event_count) {
            let end = page.resume_offset();
            return Err(erased(&format!("an event of the subject before offset {end}")));
        }
        for (event, attributes) in page.events_with_attributes() {
            if is_erased(attributes.event_type) && !self.skip_removed {
                return Err(erased(&format!("the event at offset {}", event.offset)));
            }
            (snapshot.last_offset, snapshot.last_timestamp_ns) = (event.offset, event.timestamp_ns);
            if let Some(value) = self.codec.decode(event, attributes.event_type)? {
                (self.evolve)(&mut snapshot.state, value);
            }
        }
        // A later page's position would hide an erasure of events that are already applied.
        if snapshot.resume_offset == 0 {
            snapshot.position = page.position();
        }
        snapshot.resume_offset = page.resume_offset();
        snapshot.event_count = snapshot.event_count.saturating_add(page.count() as u64);
        Ok(())
    }

    /// Changes the snapshot only if the events commit.
    async fn append(
        &self,
        client: &Client,
        snapshot: &mut Snapshot<S>,
        decision: Vec<E>,
    ) -> Result<(), Error> {
        if decision.is_empty() {
            return Ok(());
        }
        let (mut events, mut values, mut count) = (Vec::new(), Vec::new(), snapshot.event_count);
        for value in decision {
            let (mut event, decoded) = self.codec.round_trip(&value)?;
            if let Some(subject) = snapshot.subject.as_deref() {
                event =
                    event.subject(subject).metadata(format!(r#"{{"{SEQUENCE_FIELD}":{count}}}"#));
            }
            events.push(event);
            values.push(decoded);
            count = count.saturating_add(1);
        }
        let seen = snapshot.resume_offset;
        let mut options = AppendOptions::default().read_position(snapshot.position);
        if let Some(class) = self.class_to_create(&snapshot.stream) {
            options = options.create_stream(class);
        }
        let options = match snapshot.subject.as_deref() {
            Some(subject) => options.condition(SubjectCondition::new(subject, seen)),
            None => options.expected_offset(seen),
        };
        let appended = match &snapshot.stream {
            StreamRef::Id(id) => client.append_with(*id, events, &options).await?,
            StreamRef::Name(name) => client.append_named(name, events, &options).await?,
        };
        for value in values {
            (self.evolve)(&mut snapshot.state, value);
        }
        (snapshot.resume_offset, snapshot.event_count) = (appended.next_offset.0, count);
        snapshot.last_offset = appended.next_offset.0.saturating_sub(1);
        snapshot.last_timestamp_ns = appended.timestamp_ns;
        Ok(())
    }
}

/// Whether the page's last numbered event was decided on more events than precede it now.
fn has_gap(page: &Page, earlier: u64) -> bool {
    let compare = |index: usize| {
        let json = page.attributes(index)?.metadata?;
        let metadata: serde_json::Value = serde_json::from_str(json).ok()?;
        Some(metadata.get(SEQUENCE_FIELD)?.as_u64()? > earlier.saturating_add(index as u64))
    };
    (0..page.count()).rev().find_map(compare).unwrap_or(false)
}

fn erased(event: &str) -> Error {
    let detail = format!("{event} was erased. Set skip_removed to use the remaining events.");
    Error::new(ErrorCode::Removed, detail)
}

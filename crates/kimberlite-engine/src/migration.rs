//! Builds a new database from the history of another system, with its original commit times.
//!
//! The writer drives the committer itself and takes no requests. It refuses a log that has ever
//! been live, and an engine refuses the log until the migration is sealed.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use kimberlite_crypto::KeyRing;
use kimberlite_proof::{MIGRATION_WRITER, Migration};
use kimberlite_wire::spelling::check_spelling;
use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch, NewEvent, Role, limit};

use crate::caller::Caller;
use crate::clock::{Clock, format_utc};
use crate::command::event_id_prefix;
use crate::commit::{Committer, Decider, PastEvent, PastHistory, PastStream, checks};
use crate::engine::{Engine, recover_unsealed};
use crate::options::EngineOptions;
use crate::state::{AppliedState, stream_names};

/// The settings of the server that will open the database.
#[derive(Clone, Debug, Default)]
pub struct MigrationOptions {
    /// The storage, which is not encrypted yet, and the limits.
    pub engine: EngineOptions,
    /// The keys that encrypt the files.
    pub keys: Option<KeyRing>,
    /// Whether the server has a signing key.
    pub signs: bool,
    /// As in [`Engine::configure_index_copies`].
    pub index_copies: Option<bool>,
}

/// What a migration has stored durably.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MigrationStatus {
    /// The number of events.
    pub events: u64,
    /// The number of streams.
    pub streams: u64,
    /// The first commit time; 0 without events.
    pub first_ns: u64,
    /// The last commit time; 0 without events.
    pub last_ns: u64,
    /// Whether the migration has ended.
    pub is_sealed: bool,
}

/// An open migration of one tenant. Dropping it has the effect of a crash.
#[derive(Debug)]
pub struct MigrationWriter {
    /// Only connects the index to the state. It has no commit thread.
    engine: Engine,
    committer: Committer,
    applied: Arc<AppliedState>,
    clock: Arc<dyn Clock>,
    history: PastHistory,
    /// The index of each stream in the history, by folded name.
    stream_indexes: HashMap<String, usize>,
    max_streams: u64,
    /// The time of the last added event, or of the log.
    last_ns: u64,
    /// The clock's last reading. Only a later commit time needs a new one.
    clock_ns: u64,
    /// The error of a failed write, after which the migration must be opened again.
    failure: Option<Error>,
}

impl MigrationWriter {
    /// Starts or resumes a migration; `None` continues with its tenant, or starts with tenant 1.
    /// STORAGE for a database that no migration has built, and as for [`Engine::open`].
    pub fn open(options: MigrationOptions, tenant_id: Option<u64>) -> Result<Self, Error> {
        tenant_id.map_or(Ok(()), checks::check_tenant_id)?;
        let engine_options = options.engine.with_keys(options.keys.as_ref())?;
        let (machine, writer, log) = recover_unsealed(&engine_options)?;
        let applied = machine.applied.clone();
        let tenant_id = migrated_tenant(&applied, tenant_id)?;
        let decider = Decider::new(machine, &engine_options);
        let engine = Engine::around(&decider, &engine_options, writer.log_id(), false, log);
        if let (Some(index), Some(enabled)) = (applied.index.get(), options.index_copies) {
            index.set_copies(enabled)?;
        }
        let streams = existing_streams(&applied, tenant_id);
        let names = streams.iter().map(|stream| stream_names::fold(&stream.name));
        Ok(MigrationWriter {
            engine,
            committer: Committer::new(decider, writer),
            clock: engine_options.clock,
            stream_indexes: names.zip(0..).collect(),
            history: PastHistory {
                caller: Caller::new(MIGRATION_WRITER, tenant_id, Role::Admin, false),
                hashes_writers: options.signs,
                streams,
                events: Vec::new(),
            },
            max_streams: engine_options.streams_per_tenant,
            last_ns: applied.last_timestamp_ns(),
            clock_ns: 0,
            applied,
            failure: None,
        })
    }

    /// What is durable. It takes time in proportion to the number of streams.
    pub fn status(&self) -> MigrationStatus {
        let catalogue = self.applied.catalogue();
        let is_sealed = catalogue.migration_end().is_some();
        let mut status = MigrationStatus { is_sealed, ..MigrationStatus::default() };
        let Some(tenant) = catalogue.tenant(self.history.caller.tenant_id()) else { return status };
        for stream in tenant.streams_after(0) {
            status.events += stream.head().0;
            status.streams += 1;
            status.last_ns = status.last_ns.max(stream.last_timestamp_ns());
        }
        if status.events > 0 {
            // The tenant is created at the time of the first event.
            status.first_ns = tenant.audit.identity.created_ns;
        }
        status
    }

    /// The earliest commit time that the next event may have.
    pub fn earliest_ns(&self) -> u64 {
        self.last_ns
    }

    /// Validates an event and keeps it for [`MigrationWriter::write`]. Its stream is created if
    /// necessary. INVALID_ARGUMENT for a time that is out of order or in the future.
    pub fn add(
        &mut self,
        stream: &str,
        data_class: DataClass,
        timestamp_ns: u64,
        event: &NewEvent,
    ) -> Result<(), Error> {
        self.check_unsealed()?;
        self.check_time(timestamp_ns)?;
        let event = EventBatch::from_events([event])?;
        checks::check_events(&event)?;
        let stream = self.stream_index(stream, data_class)?;
        self.history.events.push(PastEvent { stream, timestamp_ns, event });
        self.last_ns = timestamp_ns;
        Ok(())
    }

    /// Makes the added events durable, with one sync. A crash or an error may leave any prefix.
    pub fn write(&mut self) -> Result<(), Error> {
        self.check_unsealed()?;
        let written = self.committer.write_history(&mut self.history, self.clock.wall_ns());
        written.inspect_err(|error| self.failure = Some(error.clone()))
    }

    /// Forgets the added events, for a dry run. Later events must still follow their times.
    pub fn discard(&mut self) {
        self.history.events.clear();
    }

    /// Writes the added events and ends the migration, unless it has ended already.
    pub fn seal(&mut self) -> Result<(), Error> {
        if self.applied.catalogue().migration_end().is_some() {
            return Ok(());
        }
        self.write()?;
        let MigrationStatus { events, first_ns, last_ns, .. } = self.status();
        let migration = self.applied.catalogue().migration;
        let Some(started_ns) = migration.filter(|_| events > 0).map(|it| it.started_ns) else {
            return Err(Error::invalid("the migration has no events; import the history first"));
        };
        let sealed_ns = self.clock.wall_ns();
        if sealed_ns <= self.last_ns {
            let detail = format!(
                "the clock shows {}, but the history ends at {}; correct the clock",
                format_utc(sealed_ns),
                format_utc(self.last_ns)
            );
            return Err(Error::invalid(detail));
        }
        let record = Migration { events, first_ns, last_ns, started_ns, sealed_ns };
        let sealed = self.committer.seal_history(&self.history.caller, record);
        sealed.inspect_err(|error| self.failure = Some(error.clone()))
    }

    /// Closes the log, without the events that were not written.
    pub fn close(self) -> Result<(), Error> {
        self.engine.close();
        self.committer.close(VecDeque::new())
    }

    fn check_unsealed(&self) -> Result<(), Error> {
        if self.applied.catalogue().migration_end().is_some() {
            let detail = "the migration is sealed, and accepts no more events";
            return Err(Error::new(ErrorCode::PermissionDenied, detail));
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn check_time(&mut self, timestamp_ns: u64) -> Result<(), Error> {
        if timestamp_ns > self.clock_ns {
            self.clock_ns = self.clock.wall_ns();
        }
        let problem = if timestamp_ns > self.clock_ns {
            format!("is in the future; the clock shows {}", format_utc(self.clock_ns))
        } else if timestamp_ns < self.last_ns {
            format!("is before that of the previous event, {}", format_utc(self.last_ns))
        } else if timestamp_ns == 0 {
            // The log takes this time for that of an empty log.
            "is not after the start of 1970".to_string()
        } else {
            return Ok(());
        };
        Err(Error::invalid(format!("the commit time {} {problem}", format_utc(timestamp_ns))))
    }

    /// Finds or adds a stream, and rejects what its creation would, while the event is known.
    fn stream_index(&mut self, name: &str, data_class: DataClass) -> Result<usize, Error> {
        // Most names are folded already, and need no copy.
        let indexes = &self.stream_indexes;
        if let Some(&index) = indexes.get(name).or_else(|| indexes.get(&stream_names::fold(name))) {
            let known = &self.history.streams[index];
            check_spelling(name, &known.name)?;
            if known.data_class != data_class {
                let class = known.data_class.name();
                let detail = format!("stream {name:?} exists with the data class {class}");
                return Err(Error::new(ErrorCode::StreamExists, detail));
            }
            return Ok(index);
        }
        stream_names::check(name).map_err(|error| error.with_context("the stream"))?;
        let index = self.history.streams.len();
        if index as u64 >= self.max_streams {
            let detail = format!(
                "at most {} streams are allowed; put many aggregates into one stream as subjects, \
                 or raise limits.max_streams_per_tenant",
                self.max_streams
            );
            return Err(Error::new(ErrorCode::LimitExceeded, detail).with_value(self.max_streams));
        }
        let stream = PastStream { name: name.to_string(), data_class, stream_id: None };
        self.history.streams.push(stream);
        self.stream_indexes.insert(stream_names::fold(name), index);
        Ok(index)
    }
}

/// The tenant that a log's migration fills. Fails for a log that has been live.
fn migrated_tenant(applied: &AppliedState, requested: Option<u64>) -> Result<u64, Error> {
    let catalogue = applied.catalogue();
    match catalogue.migration.map(|it| it.tenant_id) {
        Some(tenant_id) if requested.is_none_or(|id| id == tenant_id) => Ok(tenant_id),
        Some(tenant_id) => Err(Error::invalid(format!(
            "the migration fills tenant {tenant_id}, and cannot have a second tenant"
        ))),
        None if catalogue.states().next().is_none() => Ok(requested.unwrap_or(1)),
        None => {
            let detail = "the database is live, and only a new one accepts commit times";
            Err(Error::new(ErrorCode::Storage, detail))
        }
    }
}

fn existing_streams(applied: &AppliedState, tenant_id: u64) -> Vec<PastStream> {
    let catalogue = applied.catalogue();
    let streams = catalogue.tenant(tenant_id).into_iter().flat_map(|it| it.streams_after(0));
    Vec::from_iter(streams.map(|stream| PastStream {
        name: stream.identity.name.clone(),
        data_class: stream.identity.data_class,
        stream_id: Some(stream.identity.stream_id),
    }))
}

/// Gives migrated events the ids by which a command finds its request id.
#[derive(Debug, Default)]
pub struct RequestEventIds {
    request_id: String,
    /// By stream and subject: the number of consecutive events with that request id.
    counts: HashMap<(String, String), u64>,
}

impl RequestEventIds {
    /// The id of the request's next event for a subject, which is empty for a whole stream.
    pub fn next(&mut self, request_id: &str, stream: &str, subject: &str) -> Result<String, Error> {
        if request_id.len() as u64 > limit::REQUEST_ID_BYTES {
            let what = "the length of the request id in bytes";
            return Err(Error::limit(what, request_id.len() as u64, limit::REQUEST_ID_BYTES));
        }
        let prefix = event_id_prefix(request_id, subject);
        let prefix = prefix.ok_or_else(|| Error::invalid("the request id is empty"))?;
        // A batch job may use one id for any number of subjects, so the memory needs a bound.
        if self.request_id != request_id || self.counts.len() as u64 > limit::BATCH_EVENTS {
            request_id.clone_into(&mut self.request_id);
            self.counts.clear();
            // Clearing takes time in proportion to the capacity.
            self.counts.shrink_to(16);
        }
        let count = self.counts.entry((stream.to_string(), subject.to_string())).or_default();
        *count += 1;
        Ok(format!("{prefix}/{}", *count - 1))
    }
}

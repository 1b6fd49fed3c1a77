//! Commits one decision on several aggregates, atomically and only if none of them has changed.

use kimberlite_wire::constant::{AGGREGATE_SKIPPED, AGGREGATE_UNCHECKED};
use kimberlite_wire::{DataClass, Error, ErrorCode, NewEvent, SubjectCondition, limit};

use super::append::repeat_conflict;
use super::calls::random_pause;
use super::command::unless_stopped;
use super::numbering::{check_value, numbered_metadata};
use super::progress::Progress;
use super::scope::Scope;
use super::steps::{LASTING_FLAGS, check_decided};
use crate::append_options::AppendOptions;
use crate::cancellation::Stop;
use crate::client::Client;
use crate::config::{At, CallOptions};
use crate::transaction::{Transacted, Transaction};
use crate::types::{Appended, StreamId, StreamRef};
use crate::wait::timer::sleep;

/// Its result has the newest position.
pub(super) const POSITION_QUERY: &str = "SELECT 1";

/// One aggregate of a command.
pub struct Part<'a> {
    /// Its events. Of the options, only `create_stream` and `request_id` apply.
    pub scope: Scope<'a>,
    /// The progress of its load, which [`transact`] updates.
    pub progress: Progress,
    /// The events that were decided for it, with their types and metadata.
    pub events: Vec<NewEvent>,
}

/// The arguments of a command's transaction.
#[derive(Default)]
pub(super) struct Write {
    pub(super) appends: Vec<StreamWrite>,
    /// The whole streams without new events, and their next offsets.
    pub(super) unchanged: Vec<(StreamId, u64)>,
    pub(super) options: AppendOptions,
}

pub(super) struct StreamWrite {
    pub(super) stream: StreamId,
    pub(super) expected_offset: Option<u64>,
    pub(super) events: Vec<NewEvent>,
}

/// Everything that a transaction does outside of its own computation.
pub(super) trait TransactCalls {
    /// Whether the events are certainly stored as they are passed.
    fn is_verbatim(&self) -> bool;
    async fn position(&self) -> Result<u64, Error>;
    async fn find_stream(&self, name: &str) -> Result<(StreamId, DataClass), Error>;
    async fn create_stream(&self, name: &str, class: DataClass) -> Result<StreamId, Error>;
    async fn transact(&self, write: Write) -> Result<Transacted, Error>;
    async fn pause(&self, longest_ms: u64) -> Result<(), Error>;
}

/// Commits the parts' events. Each progress then has `AGGREGATE_COMMITTED`.
///
/// Without any events, or after a conflict, it returns the position at which to load every part:
/// pass it to [`super::step`] as `read_position`. Once all parts have `AGGREGATE_DECIDE`, decide,
/// unless any has `AGGREGATE_REPEATED`.
pub async fn transact(
    client: &Client,
    stop: &Stop,
    parts: &mut [Part<'_>],
    options: &CallOptions,
) -> Result<u64, Error> {
    transact_with(&DirectCalls { client, stop, options }, stop, parts).await
}

pub(super) async fn transact_with(
    calls: &impl TransactCalls,
    stop: &Stop,
    parts: &mut [Part<'_>],
) -> Result<u64, Error> {
    let streams = Vec::from_iter(parts.iter().map(|part| part.scope.stream.clone()));
    check_parts(parts, &streams)?;
    if parts.iter().any(|part| !part.events.is_empty()) {
        parts.iter().try_for_each(|part| check_decided(part.progress))?;
        let error = match commit(calls, stop, parts).await {
            Ok(position) => return Ok(position),
            Err(error) => error,
        };
        let longest_ms = parts[0].progress.longest_pause_ms();
        for Part { progress, .. } in parts.iter_mut() {
            progress.flags &= LASTING_FLAGS;
            *progress = progress.after_conflict(&error).ok_or_else(|| error.clone())?;
        }
        unless_stopped(stop, calls.pause(longest_ms)).await?;
    }
    unless_stopped(stop, calls.position()).await
}

/// Two parts with the same events would each decide without the other's new ones.
fn check_parts(parts: &[Part<'_>], streams: &[StreamRef]) -> Result<(), Error> {
    let count = parts.len() as u64;
    if count == 0 {
        return Err(Error::invalid("a command needs at least one part"));
    } else if count > limit::SUBJECT_CONDITIONS {
        return Err(Error::limit("the number of parts", count, limit::SUBJECT_CONDITIONS));
    }
    for (index, Part { scope, .. }) in parts.iter().enumerate() {
        scope.check()?;
        let overlaps = |other: &usize| {
            streams[*other] == streams[index]
                && scope.subject.zip(parts[*other].scope.subject).is_none_or(|(a, b)| a == b)
        };
        if let Some(other) = (0..index).find(overlaps) {
            return Err(Error::invalid(format!(
                "parts {other} and {index} share events; each needs its own subject or stream"
            )));
        }
    }
    Ok(())
}

async fn commit(
    calls: &impl TransactCalls,
    stop: &Stop,
    parts: &mut [Part<'_>],
) -> Result<u64, Error> {
    if parts.iter().any(|part| part.progress.has(AGGREGATE_UNCHECKED)) {
        let detail = "an erasure may have taken events while they were loaded";
        return Err(Error::new(ErrorCode::Removed, detail).without_effect());
    }
    let ids = unless_stopped(stop, stream_ids(calls, parts)).await?;
    check_parts(parts, &Vec::from_iter(ids.iter().copied().map(StreamRef::Id)))?;
    let mut write = Write::default();
    // For each part with events: its append, and its first event's index in that append.
    let mut places = Vec::new();
    for (part, &stream) in parts.iter().zip(&ids) {
        places.push(write.add(part, stream, calls.is_verbatim())?);
    }
    let positions = parts.iter().map(|part| part.progress.position);
    write.options.history_position = positions.filter(|it| *it != 0).min().unwrap_or(0);
    let Transacted { first_offsets, timestamp_ns, position, repeated } =
        calls.transact(write).await?;
    if repeated == Some(true) {
        return Err(repeat_conflict());
    }
    for (part, place) in parts.iter_mut().zip(places) {
        let first_offset = match place {
            None => Some(0),
            Some((append, index)) => first_offsets.get(append).map(|it| it.saturating_add(index)),
        };
        let first_offset = first_offset
            .ok_or_else(|| Error::protocol("a transaction returned too few offsets"))?;
        let count = part.events.len() as u32;
        part.progress.flags &= LASTING_FLAGS;
        part.progress.add(Appended { first_offset, count, timestamp_ns, position });
    }
    Ok(position)
}

/// A condition needs its stream to exist, so this also creates those without new events.
async fn stream_ids(
    calls: &impl TransactCalls,
    parts: &[Part<'_>],
) -> Result<Vec<StreamId>, Error> {
    let mut ids: Vec<StreamId> = Vec::new();
    for (index, Part { scope, progress, .. }) in parts.iter().enumerate() {
        let class = scope.created_class();
        let is_alike = |other: &Part<'_>| {
            other.scope.stream == scope.stream && other.scope.created_class() == class
        };
        let id = match (scope.stream, parts[..index].iter().position(is_alike)) {
            (StreamRef::Id(id), _) => *id,
            (_, Some(earlier)) => ids[earlier],
            (StreamRef::Name(name), None) => match (calls.find_stream(name).await, class) {
                (Ok((id, found)), _) if class.is_none_or(|class| class == found) => id,
                // This reports the other class.
                (Ok(_), Some(class)) => calls.create_stream(name, class).await?,
                (Err(error), Some(class)) if error.code == ErrorCode::StreamNotFound => {
                    if progress.position != 0 {
                        let detail = format!("stream {name:?} was deleted after it was loaded");
                        return Err(Error::new(ErrorCode::Removed, detail).without_effect());
                    }
                    calls.create_stream(name, class).await?
                }
                (found, _) => found?.0,
            },
        };
        ids.push(id);
    }
    Ok(ids)
}

impl Write {
    /// Adds a part's condition and events. Returns their append, and their first index in it.
    fn add(
        &mut self,
        Part { scope, progress, events }: &Part<'_>,
        stream: StreamId,
        is_verbatim: bool,
    ) -> Result<Option<(usize, u64)>, Error> {
        let expected_offset = scope.subject.is_none().then_some(progress.resume_offset);
        if let Some(subject) = scope.subject {
            let condition = SubjectCondition::new(subject, progress.end_offset());
            self.options.conditions.push(condition.in_stream(stream.0));
        }
        if events.is_empty() {
            self.unchanged.extend(expected_offset.map(|offset| (stream, offset)));
            return Ok(None);
        }
        let at =
            self.appends.iter().position(|append| append.stream == stream).unwrap_or_else(|| {
                self.appends.push(StreamWrite { stream, expected_offset, events: Vec::new() });
                self.appends.len() - 1
            });
        let (all, request_id) = (&mut self.appends[at].events, scope.request_id());
        let first = all.len() as u64;
        // A number that matched the remaining events would hide a gap from other commands.
        let earlier = progress.event_count.saturating_add(progress.has(AGGREGATE_SKIPPED).into());
        for (index, event) in (0..).zip(events) {
            let mut event = event.clone();
            event.event_id = request_id.as_ref().map(|request_id| format!("{request_id}/{index}"));
            if let Some(subject) = scope.subject {
                let check = is_verbatim.then(|| check_value(scope.stream, subject, &event.data));
                let given = event.metadata.as_deref().unwrap_or_default().as_bytes();
                event.metadata =
                    Some(numbered_metadata(given, earlier.saturating_add(index), check)?);
                event.subject = Some(subject.into());
            }
            all.push(event);
        }
        self.options.idempotent |= request_id.is_some();
        Ok(Some((at, first)))
    }
}

struct DirectCalls<'a> {
    client: &'a Client,
    stop: &'a Stop,
    options: &'a CallOptions,
}

impl TransactCalls for DirectCalls<'_> {
    fn is_verbatim(&self) -> bool {
        true
    }

    async fn position(&self) -> Result<u64, Error> {
        Ok(self.client.query(POSITION_QUERY, &[], At::Now, self.options).await?.position())
    }

    async fn find_stream(&self, name: &str) -> Result<(StreamId, DataClass), Error> {
        let info = self.client.stream_by_name(name, self.options).await?;
        Ok((StreamId(info.stream_id), data_class(info.data_class.into())?))
    }

    async fn create_stream(&self, name: &str, class: DataClass) -> Result<StreamId, Error> {
        self.client.create_stream(name, class, self.options).await
    }

    async fn transact(&self, write: Write) -> Result<Transacted, Error> {
        let mut all = Transaction::new();
        for StreamWrite { stream, expected_offset, events } in write.appends {
            all = match expected_offset {
                Some(offset) => all.append_at(stream, offset, events),
                None => all.append(stream, events),
            };
        }
        all = write.unchanged.into_iter().fold(all, |all, (id, offset)| all.unchanged(id, offset));
        self.client.transact_with(self.stop, all, &write.options, self.options).await
    }

    async fn pause(&self, longest_ms: u64) -> Result<(), Error> {
        sleep(random_pause(longest_ms)).await
    }
}

pub(super) fn data_class(number: u64) -> Result<DataClass, Error> {
    let class = u8::try_from(number).ok().and_then(DataClass::from_number);
    class.ok_or_else(|| Error::invalid(format!("data class {number} is unknown")))
}

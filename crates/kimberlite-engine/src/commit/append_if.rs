//! Validates idempotent and conditional writes, using only memory: pinned tails for applied events,
//! and the group for staged ones. A group starts only when all earlier entries are applied.

use std::collections::BTreeSet;

use kimberlite_wire::{
    Attribute, Error, ErrorCode, ErrorReason, Response, SubjectCondition, TransactResponse, limit,
};

use super::sequencer::CommitGroup;
use crate::queue::{
    IdGuard, MatchedEvent, Matches, SubjectGuard, Transaction, UsedIds, WriteGuards,
};
use crate::state::{AppendOutcome, Stream, TailCache, ValueWindow, column_values};
use crate::sync::lock;

/// Each listed id of a PHI stream may need an audit record.
const MAX_LISTED_IDS: usize = 1_000;

impl CommitGroup<'_> {
    /// Responds as [`CommitGroup::transact`] does. Any known event id is EVENT_ID_CONFLICT here,
    /// because recognizing a repeat requires reading the stored events.
    pub(super) fn append_if(
        &mut self,
        write: &Transaction,
        guards: &WriteGuards,
    ) -> Result<Response, Error> {
        let Transaction { request, appends, .. } = write;
        *lock(&guards.matched) = Matches::default();
        self.check_tenant(request.caller.tenant_id())?;
        self.check_grants(write, guards.subjects.iter().map(|guard| guard.condition.stream_id))?;
        let is_transaction = request.stream_id == 0;
        let (first_offsets, outcome) = match self.repeated(request)? {
            Some(outcome) if is_transaction => (Vec::new(), outcome),
            Some(outcome) => (vec![outcome.first_offset], outcome),
            None => {
                let first_offsets = self.check_guards(write, guards)?;
                if let Some(command) = &guards.command {
                    self.register_summaries(request.caller.tenant_id(), &command.summaries);
                }
                let outcome = match first_offsets[..] {
                    [first] if !is_transaction => self.accept(request, appends, first)?,
                    _ => self.accept_alone(request, appends)?,
                };
                for record in guards.command.iter().flat_map(|command| &command.access_records) {
                    self.audit(request.caller.tenant_id(), record)?;
                }
                (first_offsets, outcome)
            }
        };
        let AppendOutcome { timestamp_ns, position, .. } = outcome;
        Ok(Response::Transact(TransactResponse { first_offsets, timestamp_ns, position }))
    }

    /// Returns the offsets that the appends get. Ids come first, because a repeat's other
    /// conditions are usually stale.
    fn check_guards(
        &mut self,
        write: &Transaction,
        guards: &WriteGuards,
    ) -> Result<Vec<u64>, Error> {
        let tails = lock(&guards.applied.tails);
        for guard in &guards.ids {
            let next_offset = self.next_offset(&write.request, guard.stream_id)?;
            self.check_ids(&tails, guard, guards, next_offset)?;
        }
        if let Some(command) = &guards.command {
            self.check_versions(&tails, guards, command)?;
            return self.check_conditions(write);
        }
        // An erasure changes no offset, so the other conditions cannot detect it.
        if let Some(position) = guards.read_position {
            self.check_unerased(write, write.request.stream_id, position, &[])?;
        }
        if let Some(position) = guards.history_position {
            let appends = write.appends.iter().map(|append| append.stream_id);
            let unchanged = write.unchanged.iter().map(|unchanged| unchanged.stream_id);
            let subjects = guards.subjects.iter().map(|guard| guard.condition.stream_id);
            for stream_id in BTreeSet::from_iter(appends.chain(unchanged).chain(subjects)) {
                self.check_unerased(write, stream_id, position, &guards.subjects)?;
            }
        }
        let first_offsets = self.check_conditions(write)?;
        for (index, guard) in guards.subjects.iter().enumerate() {
            let SubjectCondition { stream_id, since_offset, .. } = guard.condition;
            let next_offset = self.next_offset(&write.request, stream_id)?;
            if since_offset > next_offset {
                let detail = format!(
                    "since_offset of condition {index} is {since_offset}, but the next offset of \
                     stream {stream_id} is {next_offset}"
                );
                return Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(next_offset));
            }
            let is_history = guards.history_position.is_some();
            // An expired event may have had the subject, but an empty history stays empty.
            if let Some(stream) = self.catalogue.stream(stream_id)
                && !(is_history && since_offset == 0)
            {
                stream.check_after_prefix(since_offset)?;
            }
            // No mark would show that the new events continue a history which has expired.
            let first_retained = self.first_retained(stream_id);
            if let Some(position) = guards.history_position
                && let Some(last) = since_offset.checked_sub(1)
                && (last < first_retained || self.has_lost_from(stream_id, last, position))
            {
                return Err(expired_after_read(stream_id, first_retained));
            }
            let newest = self.find_subject(&tails, guard)?;
            if let Some(offset) = newest.filter(|offset| *offset >= since_offset) {
                let matched = MatchedEvent { stream_id, offset, index };
                lock(&guards.matched).cause = Some(matched);
                return Err(subject_conflict(matched, since_offset).with_value(next_offset));
            }
            if !is_history && self.may_hide_subject(&guard.condition, newest) {
                if let Some(stream) = self.catalogue.stream(stream_id)
                    && let Some(expired) = stream.first_expired(since_offset..u64::MAX)
                {
                    return Err(stream.expired(expired.start));
                }
                return Err(erased_conflict(index, &guard.condition).with_value(next_offset));
            }
        }
        Ok(first_offsets)
    }

    /// Whether an expired range has the last event that a writer read at a position, or has since
    /// taken later events of its subject.
    fn has_lost_from(&self, stream_id: u64, last: u64, position: u64) -> bool {
        let staged = self.staged.expiring_ranges.get(&stream_id);
        staged.is_some_and(|expiring| expiring.contains(last))
            || self.catalogue.stream(stream_id).is_some_and(|stream| {
                stream.has_expired(last)
                    || (stream.ranges_expired_at() > position && is_interrupted_at(stream, last))
            })
    }

    /// Fails if an erasure after a position may have taken events that the writer has read from a
    /// stream. If the stream has any of the conditions, the writer has read only their subjects.
    fn check_unerased(
        &mut self,
        write: &Transaction,
        stream_id: u64,
        position: u64,
        subjects: &[SubjectGuard],
    ) -> Result<(), Error> {
        // This rejects the streams of other tenants.
        self.next_offset(&write.request, stream_id)?;
        let (staged, removals) = (self.staged.erasing.get(&stream_id), &self.catalogue.removals);
        let removed = removals.streams.get(&stream_id);
        let is_affected = |last: u64| {
            staged.is_some_and(|affected| affected.contains(last))
                || removed.is_some_and(|it| lock(it).may_affect_subject(last, position))
        };
        let conditions = subjects.iter().map(|guard| &guard.condition);
        let mut own = conditions.filter(|condition| condition.stream_id == stream_id).peekable();
        let is_erased = match own.peek() {
            None => staged.is_some() || removals.last_erasure_of(stream_id) > position,
            Some(_) => own.filter_map(|it| it.since_offset.checked_sub(1)).any(is_affected),
        };
        if is_erased {
            return Err(erased_after_read(stream_id, position));
        }
        if self.may_be_replacement(write.request.caller.tenant_id(), stream_id, position) {
            return Err(created_after_read(stream_id, position));
        }
        Ok(())
    }

    /// Fails if an id is in use. The error names the first erased event, or else the first other.
    fn check_ids(
        &mut self,
        tails: &TailCache,
        guard: &IdGuard,
        guards: &WriteGuards,
        next_offset: u64,
    ) -> Result<(), Error> {
        let stream_id = guard.stream_id;
        let max_ids = if guards.lists_used_ids { MAX_LISTED_IDS } else { 1 };
        let mut erased = self.find_erased_ids(guard, next_offset, max_ids)?;
        let mut used_ids = self.find_ids(tails, guard, max_ids)?;
        let Some((&index, &offset)) = erased.first_key_value().or(used_ids.first_key_value())
        else {
            return Ok(());
        };
        let cause = offset.map(|offset| MatchedEvent { stream_id, offset, index });
        let error = match cause {
            Some(matched) if erased.is_empty() => id_conflict(matched),
            _ => erased_id_conflict(stream_id, index).with_value(offset.unwrap_or(0)),
        };
        used_ids.append(&mut erased);
        let listed = used_ids.into_iter().take(if guards.lists_used_ids { max_ids } else { 0 });
        *lock(&guards.matched) = Matches { cause, used_ids: listed.collect() };
        Err(error)
    }

    /// Finds at least the first `max_ids` ids that retained events have. If plain appends have
    /// repeated one, its oldest use counts.
    fn find_ids(
        &mut self,
        tails: &TailCache,
        guard: &IdGuard,
        max_ids: usize,
    ) -> Result<UsedIds, Error> {
        let stream_id = guard.stream_id;
        let applied = tails.get((stream_id, Attribute::EventId))?.window();
        debug_assert!(applied.start() <= guard.tail_start);
        // An event may have been removed since the lookup found it.
        let stream = self.catalogue.stream(stream_id);
        let counts = |at: u64| stream.is_some_and(|s| !s.has_removed(at..at + 1));
        let looked_up = Vec::from_iter(guard.found.iter().copied().filter(|(_, at)| counts(*at)));
        let staged = self.staged_values(stream_id, Attribute::EventId)?;
        let recent = guard.ids.iter().enumerate().filter_map(|(index, id)| {
            let oldest = |window: &ValueWindow| window.offsets(*id).last();
            Some((index, oldest(applied).or_else(|| oldest(staged?))?))
        });
        let mut used = UsedIds::new();
        for (index, offset) in looked_up.into_iter().chain(recent.take(max_ids)) {
            let oldest = used.entry(index).or_insert(Some(offset));
            *oldest = Some(offset).min(*oldest);
        }
        Ok(used)
    }

    /// Finds the ids of erased events in the window, even in a deleted stream of the same name.
    /// Their content is gone, so a correction cannot be told from a repeat. A hash of the content
    /// would let writers confirm guesses about it.
    fn find_erased_ids(
        &self,
        IdGuard { stream_id, batch, .. }: &IdGuard,
        next_offset: u64,
        max_ids: usize,
    ) -> Result<UsedIds, Error> {
        let start = next_offset.saturating_sub(limit::IDEMPOTENCY_WINDOW_EVENTS);
        let own =
            self.catalogue.removals.notes.streams.get(stream_id).filter(|e| e.ids_end > start);
        let former = self.catalogue.stream(*stream_id).filter(|_| start == 0).and_then(|stream| {
            self.catalogue.tenant(stream.identity.tenant_id)?.former_stream(&stream.identity.name)
        });
        let former = former.map_or(&[][..], |former| &former.erased);
        if own.is_none() && former.is_empty() {
            return Ok(UsedIds::new());
        }
        let ids = column_values(batch.attributes(), Attribute::EventId, batch.count())?;
        let used = ids.into_iter().enumerate().filter_map(|(index, id)| {
            let offset = own.and_then(|erased| erased.find(id, start));
            let is_former = || former.iter().any(|erased| erased.find(id, 0).is_some());
            (offset.is_some() || is_former()).then_some((index, offset))
        });
        Ok(used.take(max_ids).collect())
    }

    /// Whether an erased event may have violated a condition. Such an event is newer than the
    /// writer's read, and so is its erasure. Offset 0 only asks whether the subject is in use now.
    fn may_hide_subject(&self, condition: &SubjectCondition, newest: Option<u64>) -> bool {
        let SubjectCondition { stream_id, since_offset, .. } = *condition;
        let Some(stream) = self.catalogue.stream(stream_id) else { return false };
        if since_offset == 0 || !stream.has_removed(since_offset..u64::MAX) {
            return false;
        }
        // Only an erasure by offset, or an expiry that has marked it, can leave an older event.
        let erased = self.catalogue.removals.notes.streams.get(&stream_id);
        newest != Some(since_offset - 1)
            || stream.has_removed(since_offset - 1..since_offset)
            || is_interrupted_at(stream, since_offset - 1)
            || erased.is_some_and(|erased| erased.by_offset_end > since_offset)
    }

    /// The offset of the subject's newest event, if the lookup has reached it.
    pub(super) fn find_subject(
        &mut self,
        tails: &TailCache,
        guard: &SubjectGuard,
    ) -> Result<Option<u64>, Error> {
        let stream_id = guard.condition.stream_id;
        let applied = tails.get((stream_id, Attribute::Subject))?.newest(guard.hash);
        let staged = self.staged_values(stream_id, Attribute::Subject)?;
        let staged = staged.and_then(|window| window.offsets(guard.hash).next());
        Ok(staged.or(applied).or(guard.found))
    }

    pub(super) fn staged_values(
        &mut self,
        stream_id: u64,
        attribute: Attribute,
    ) -> Result<Option<&ValueWindow>, Error> {
        self.stream(stream_id).map_or(Ok(None), |stream| stream.values.window(attribute))
    }
}

/// Whether an expiry may have taken later events of the subject whose newest one is at this offset.
fn is_interrupted_at(stream: &Stream, offset: u64) -> bool {
    stream.removed().is_some_and(|removed| removed.gaps.interruptions.contains(offset))
}

fn id_conflict(MatchedEvent { stream_id, offset, index }: MatchedEvent) -> Error {
    let rest = format!(
        "has the id of event {index}, but was appended with other content or in another batch; \
         retry with exactly the original events, or use new ids"
    );
    let what = format!("the event at offset {offset}");
    Error::conflict(ErrorCode::EventIdConflict, &what, stream_id, &rest).with_value(offset)
}

fn erased_id_conflict(stream_id: u64, index: usize) -> Error {
    let rest = format!(
        "had the id of event {index}, so nothing was stored; leave that event out if it is \
         a redelivery, or give it a new id if it is a correction"
    );
    Error::conflict(ErrorCode::EventIdConflict, "an erased event", stream_id, &rest)
        .with_reason(ErrorReason::ErasedEventId)
}

fn erased_after_read(stream_id: u64, position: u64) -> Error {
    let detail = format!(
        "events of stream {stream_id} were erased after read_position {position}; discard what \
         was read and read it again"
    );
    Error::new(ErrorCode::Removed, detail).without_effect()
}

fn expired_after_read(stream_id: u64, first_retained: u64) -> Error {
    let detail = format!(
        "the events that were read from stream {stream_id} have expired; discard them and read it \
         again"
    );
    let error = Error::new(ErrorCode::Removed, detail).with_reason(ErrorReason::EventsExpired);
    error.with_value(first_retained).without_effect()
}

fn created_after_read(stream_id: u64, position: u64) -> Error {
    let detail = format!(
        "stream {stream_id} was created after read_position {position}, and may replace a deleted \
         one; discard what was read and read it again"
    );
    Error::new(ErrorCode::Removed, detail).without_effect()
}

fn erased_conflict(index: usize, condition: &SubjectCondition) -> Error {
    let SubjectCondition { stream_id, since_offset, .. } = *condition;
    let what = format!("since_offset of condition {index} is {since_offset}, but a later event");
    let rest = "was erased and may have had its subject; read the subject again and retry with \
                the stream's next offset";
    Error::conflict(ErrorCode::OffsetMismatch, &what, stream_id, rest).without_effect()
}

/// The condition can never hold again, so no delayed copy of the request can commit either.
fn subject_conflict(matched: MatchedEvent, since_offset: u64) -> Error {
    let MatchedEvent { stream_id, offset, index } = matched;
    let what = format!("since_offset of condition {index} is {since_offset}, but offset {offset}");
    let rest = "has an event with its subject; read the subject's new events and retry";
    Error::conflict(ErrorCode::OffsetMismatch, &what, stream_id, rest).without_effect()
}

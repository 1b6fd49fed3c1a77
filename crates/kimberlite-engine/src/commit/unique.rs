//! Enforces unique indexes, using only memory: the owners that a lookup has found, pinned tails for
//! the events since, and the group for staged ones.

use std::collections::HashSet;
use std::sync::Arc;

use kimberlite_sql::execution::field_keys::FieldPath;
use kimberlite_wire::{Attribute, DataClass, Error, ErrorReason, Operation};

use super::sequencer::CommitGroup;
use crate::audit::{Delivery, StreamAccess};
use crate::caller::Caller;
use crate::errors::overloaded;
use crate::queue::{CheckedStream, EventsRequest, LapsingOwners, RemovalBatch, StreamEvents};
use crate::state::{Claim, ClaimedValue, FieldIndex, Owner, RecentClaims, current_owner};
use crate::sync::lock;

/// By stream and index: the claims of a write that has passed the check.
pub(super) type AcceptedClaims = Vec<((u64, u64), RecentClaims)>;

enum Verdict {
    Accepted(RecentClaims),
    /// The event at this index has a value that belongs to another subject.
    Taken(u64, Owner),
}

impl CommitGroup<'_> {
    /// Rejects a write if one of its events violates a unique index.
    #[inline]
    pub(super) fn check_unique(
        &mut self,
        request: &EventsRequest,
        appends: &[StreamEvents],
    ) -> Result<AcceptedClaims, Error> {
        let mut accepted = Vec::new();
        if !self.applied.has_unique_indexes() {
            return Ok(accepted);
        }
        for append in appends {
            let all = self.catalogue.unique_indexes(request.caller.tenant_id());
            let own = all.filter(|index| index.includes(self.stream_name(append.stream_id)));
            let own: Vec<Arc<FieldIndex>> = own.cloned().collect();
            for index in own {
                let next_offset = self.next_offset(request, append.stream_id)?;
                match self.check_claims(append, &index, next_offset)? {
                    Verdict::Accepted(claims) => {
                        accepted.push(((append.stream_id, index.id), claims));
                    }
                    Verdict::Taken(event, owner) => {
                        // A conflict within the append discloses nothing.
                        if owner.offset < next_offset {
                            self.audit_owner(&request.caller, append.stream_id, owner)?;
                        }
                        let problem = "has a value that belongs to another subject";
                        let error = rejection(&index, event, problem);
                        return Err(error.with_reason(ErrorReason::ValueTaken));
                    }
                }
            }
        }
        Ok(accepted)
    }

    #[inline]
    pub(super) fn stage_claims(&mut self, accepted: AcceptedClaims) {
        for (key, claims) in accepted {
            self.staged.claims.entry(key).or_default().append(claims);
        }
    }

    /// Checks each event of an append against the state that the events before it leave.
    fn check_claims(
        &self,
        append: &StreamEvents,
        index: &FieldIndex,
        next_offset: u64,
    ) -> Result<Verdict, Error> {
        let stream_id = append.stream_id;
        let guard = append.unique.iter().find(|guard| guard.index.id == index.id);
        let parsed;
        let claims = match guard {
            Some(guard) => &guard.claims,
            None => {
                parsed = Claim::of_append(&FieldPath::new(&index.path), append.events.batches())?;
                &parsed
            }
        };
        for claim in claims {
            if let ClaimedValue::Invalid(defect) = claim.value {
                let error = rejection(index, claim.offset, defect.describe());
                return Err(error.with_reason(ErrorReason::RuleViolated));
            }
        }
        let tails = lock(&self.applied.tails);
        let searched = guard.and_then(|guard| guard.search.as_ref());
        debug_assert!(searched.is_none_or(|search| search.is_done()));
        let first = tails.claims.first_owners(stream_id, index);
        let known = searched.map(|search| (search.pin.start, &search.owners));
        let known = known.or(first.map(|first| (first.start, &first.owners)));
        let nothing = RecentClaims::default();
        let staged = self.staged.claims.get(&(stream_id, index.id)).unwrap_or(&nothing);
        let mut own = RecentClaims::default();
        for claim in claims {
            if let Some(value) = claim.hash() {
                let (start, earlier) = known.ok_or_else(|| not_looked_up(index))?;
                let applied = &tails.claims.get(stream_id, &index.path)?.recent;
                let owner = current_owner(value, &[&own, staged, applied], start, earlier);
                if let Some(owner) = owner.filter(|owner| owner.subject != claim.subject)
                    && !self.has_lost_value(stream_id, index, owner)
                {
                    return Ok(Verdict::Taken(claim.offset, owner));
                }
            }
            own.add(&Claim { offset: next_offset + claim.offset, ..*claim });
        }
        Ok(Verdict::Accepted(own))
    }

    /// Whether a removal has freed a value since its owner was found.
    fn has_lost_value(&self, stream_id: u64, index: &FieldIndex, owner: Owner) -> bool {
        let stream = self.catalogue.stream(stream_id);
        stream.is_some_and(|stream| stream.has_removed(owner.offset..owner.offset + 1))
            || index.is_released(stream_id, owner.offset)
    }

    /// A conflict confirms that a value exists. Without a record, writers could probe PHI streams
    /// and leave no trace.
    fn audit_owner(&mut self, caller: &Caller, stream_id: u64, owner: Owner) -> Result<(), Error> {
        let stream = self.catalogue.client_stream(caller.tenant_id(), stream_id)?;
        if stream.identity.data_class != DataClass::Phi {
            return Ok(());
        }
        let access = StreamAccess {
            operation: Operation::AppendIf.audit_name(),
            stream_id,
            stream: &stream.identity.name,
            data_class: DataClass::Phi,
            delivery: Delivery::exactly(owner.offset..owner.offset + 1),
            rows: 1,
            is_open_ended: false,
            filter: None,
            may_block: false,
        };
        let record = access.record(caller)?;
        self.audit(caller.tenant_id(), &record)
    }

    /// Completes the check of a stream with the events appended since. Returns its next offset, or
    /// `None` if the check must be repeated. The group has no other operation.
    pub(super) fn complete_check(
        &self,
        index: &FieldIndex,
        checked: &CheckedStream,
    ) -> Result<Option<u64>, Error> {
        let CheckedStream { valid_at, pin, owners } = checked;
        let identity = &pin.stream.identity;
        if self.catalogue.removals.last_of(identity.tenant_id).any > *valid_at
            || self.is_deleted(identity.stream_id)
        {
            return Ok(None);
        }
        let tails = lock(&self.applied.tails);
        let tail = tails.claims.get(identity.stream_id, &index.path)?;
        // A subject may have had another's value in between, so only its newest claim counts.
        let later = Vec::from_iter(tail.newest_claims().filter(|claim| claim.offset >= pin.start));
        let changed: HashSet<_> = later.iter().map(|claim| claim.subject).collect();
        let mut taken = HashSet::new();
        for claim in later {
            if let ClaimedValue::Invalid(defect) = claim.value {
                return Err(index.invalid_event(claim.offset, defect));
            }
            let Some(value) = claim.hash() else { continue };
            let is_owned = owners.get(&value).is_some_and(|it| !changed.contains(&it.subject));
            if is_owned || !taken.insert(value) {
                return Err(index.duplicate_values());
            }
        }
        Ok(Some(pin.stream.head().0))
    }

    /// Whether a removal's search has missed a unique index, or an event that keeps an owner alive.
    pub(super) fn has_new_owners(&mut self, tenant_id: u64, batch: &RemovalBatch) -> bool {
        let is_new = |index: &Arc<FieldIndex>| {
            index.unique.as_ref().is_some_and(|unique| unique.created_at > batch.valid_at)
        };
        let has_new_index = self.catalogue.unique_indexes(tenant_id).any(is_new);
        has_new_index || batch.lapsing_owners.iter().any(|it| self.has_returned(it).unwrap_or(true))
    }

    fn has_returned(&mut self, lapsing: &LapsingOwners) -> Result<bool, Error> {
        let LapsingOwners { stream_id, subjects, watch } = lapsing;
        // The watch is incomplete if its tail has failed.
        lock(&self.applied.tails).get((*stream_id, Attribute::Subject))?;
        if lock(&watch.first_offsets).keys().any(|subject| subjects.contains(subject)) {
            return Ok(true);
        }
        let staged = self.staged_values(*stream_id, Attribute::Subject)?;
        Ok(staged.is_some_and(|it| it.values().any(|(_, subject)| subjects.contains(&subject))))
    }
}

/// The error names neither the value nor its owner.
fn rejection(index: &FieldIndex, event: u64, problem: &str) -> Error {
    let FieldIndex { streams, path, .. } = index;
    let detail = format!(
        "the append to stream {streams:?} was rejected by the unique index on {path}: its event \
         {event} {problem}"
    );
    Error::invalid(detail).with_value(event)
}

/// A new leader may not have applied the index when it received the append.
fn not_looked_up(index: &FieldIndex) -> Error {
    let FieldIndex { streams, path, .. } = index;
    let detail =
        format!("the unique index on {path} of {streams:?} is newer than the append; try again");
    overloaded(detail, 1).without_effect()
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::constant::ANY_OFFSET;
    use kimberlite_wire::{EventBatch, NewEvent};

    use super::*;
    use crate::commit::bodies::stream_events;
    use crate::commit::tests::{TestLog, caller, create_stream};
    use crate::queue::{AppendOperation, ClaimPin, WriteOperation};
    use crate::state::{Owners, Uniqueness};

    const STREAM_ID: u64 = 2;
    const PATH: &str = "$.email";

    fn data(value: &str) -> String {
        format!(r#"{{"email": "{value}"}}"#)
    }

    /// Appends the event of a word like `ann=a`, and returns the reason for its rejection, if any.
    fn append(log: &mut TestLog, sequence: u64, word: &str) -> Option<ErrorReason> {
        let (subject, value) = word.split_once('=').unwrap();
        let batch = EventBatch::from_events([NewEvent::new(data(value)).subject(subject)]).unwrap();
        let request = EventsRequest {
            caller: caller(),
            stream_id: STREAM_ID,
            producer_id: 1,
            sequence,
            acked_below: 1,
            count: 1,
            digest: batch.crc(),
            payload_len: batch.payload().len(),
        };
        let append = stream_events(None, STREAM_ID, ANY_OFFSET, batch);
        let operation = WriteOperation::Append(AppendOperation { request, append });
        log.commit(vec![operation]).remove(0).err().map(|error| error.reason())
    }

    /// The check has found `ann=a`, and these events commit before the index does. Returns the
    /// reason for the index's rejection, or else for that of `new=a`.
    fn create_after(words: &str) -> Option<ErrorReason> {
        let mut log = TestLog::new();
        log.commit(vec![create_stream()]);
        log.commit(vec![WriteOperation::OpenProducer { caller: caller() }]);
        assert_eq!(append(&mut log, 1, "ann=a"), None);
        let index = FieldIndex {
            streams: "events".into(),
            path: PATH.into(),
            unique: Some(Uniqueness::default()),
            ..FieldIndex::default()
        };
        let applied = log.machine.applied.clone();
        let stream = applied.catalogue().stream(STREAM_ID).unwrap().clone();
        let (pin, _) = ClaimPin::new(&applied, &stream, &index);
        let first = Claim::of(&FieldPath::new(PATH), 0, b"ann", data("a").as_bytes()).unwrap();
        let owners = Arc::new(Owners::from([(first.hash().unwrap(), first.owner())]));
        let mut sequence = 2;
        for word in words.split(' ') {
            assert_eq!(append(&mut log, sequence, word), None);
            sequence += 1;
        }
        let creation = WriteOperation::SetIndex {
            caller: caller(),
            index: Box::new(index),
            is_dropped: false,
            checked: Some(Box::new(CheckedStream { valid_at: 0, pin, owners })),
        };
        match log.commit(vec![creation]).remove(0) {
            Ok(response) => assert!(response.is_some()),
            Err(error) => return Some(error.reason()),
        }
        append(&mut log, sequence, "new=a")
    }

    /// A duplicate that ends before the index commits neither fails it nor hides the value's owner.
    #[test]
    fn only_a_lasting_duplicate_fails_the_creation() {
        for (words, expected) in [
            ("bob=a", Some(ErrorReason::DuplicateValues)),
            ("bob=b cy=b", Some(ErrorReason::DuplicateValues)),
            ("bob=a bob=b", Some(ErrorReason::ValueTaken)),
            ("bob=a ann=b", Some(ErrorReason::ValueTaken)),
            ("ann=b bob=a cy=a cy=c", Some(ErrorReason::ValueTaken)),
            ("bob=a bob=b ann=c", None),
        ] {
            assert_eq!(create_after(words), expected, "{words}");
        }
    }
}

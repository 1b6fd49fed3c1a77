//! Groups of operations over a state machine in memory.

use std::sync::Arc;

use kimberlite_log::{EntryLocation, StateMachine};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::constant::ANY_OFFSET;
use kimberlite_wire::{
    DataClass, ErrorCode, EventBatch, PlaceHoldRequest, ReleaseHoldRequest, Response, Role,
    SetPolicyRequest, limit,
};

use super::committer::apply_entries;
use super::deduplication::OUTCOMES_FORGOTTEN;
use super::sequencer::{CommitGroup, NextEntry};
use crate::caller::Caller;
use crate::queue::{AppendOperation, CommitResult, EventsRequest, RetentionChange, WriteOperation};
use crate::state::{AppliedState, EngineStateMachine, IDLE_EXPIRY, SETTLING_TIME};

/// A state machine whose log stores every group at once.
pub(super) struct TestLog {
    pub(super) machine: EngineStateMachine,
    next_entry: NextEntry,
}

impl TestLog {
    pub(super) fn new() -> TestLog {
        let machine = EngineStateMachine::new(Arc::new(AppliedState::new()));
        let next_entry = NextEntry {
            index: 1,
            epoch: None,
            ordinal: 0,
            timestamp_ns: 1,
            clock: Default::default(),
        };
        let mut log = TestLog { machine, next_entry };
        let create = WriteOperation::CreateTenant { caller: None, tenant_id: 1 };
        assert!(log.commit(vec![create])[0].is_ok());
        log
    }

    /// Commits the operations as one group, and returns their results.
    pub(super) fn commit(&mut self, operations: Vec<WriteOperation>) -> Vec<CommitResult> {
        let first = self.next_entry.index;
        let mut group = CommitGroup::new(&self.machine, self.next_entry, Vec::new());
        let results = operations.iter().map(|operation| group.add(operation)).collect();
        let (drafts, next_entry) = group.finish();
        let place = |index| EntryLocation { index, segment: 1, position: 0, entry_len: 0 };
        let locations: Vec<EntryLocation> = (first..).take(drafts.len()).map(place).collect();
        apply_entries(&mut self.machine, &drafts, &locations).unwrap();
        self.next_entry = next_entry;
        results
    }

    /// Lets producers of tenant 1 hold as many outcomes as the log remembers; returns how many do.
    fn fill(&mut self) -> u64 {
        self.commit(vec![create_stream()]);
        let window = limit::OUTSTANDING_APPENDS;
        let producers = limit::REMEMBERED_OUTCOMES / window;
        for id in 1..=producers {
            self.next_entry.timestamp_ns += 1;
            self.commit(vec![WriteOperation::OpenProducer { caller: caller() }]);
            self.commit((1..=window).map(|sequence| append(id, sequence)).collect());
        }
        producers
    }
}

pub(super) fn caller() -> Arc<Caller> {
    Arc::new(Caller::new("ann", 1, Role::Writer, false))
}

pub(super) fn append(producer_id: u64, sequence: u64) -> WriteOperation {
    append_to(2, caller(), producer_id, sequence)
}

fn append_to(
    stream_id: u64,
    caller: Arc<Caller>,
    producer_id: u64,
    sequence: u64,
) -> WriteOperation {
    let batch = EventBatch::from_events(["x"]).unwrap();
    let request = EventsRequest {
        caller: caller.clone(),
        stream_id,
        producer_id,
        sequence,
        acked_below: 1,
        count: 1,
        digest: batch.crc(),
        payload_len: batch.payload().len(),
    };
    let append = super::bodies::stream_events(None, stream_id, ANY_OFFSET, batch);
    WriteOperation::Append(AppendOperation { request, append })
}

pub(super) fn create_stream() -> WriteOperation {
    let name = "events".to_string();
    WriteOperation::CreateStream {
        caller: caller(),
        name,
        data_class: DataClass::NonPhi,
        hashes_writers: false,
    }
}

pub(super) fn codes(results: &[CommitResult]) -> Vec<ErrorCode> {
    let code = |result: &CommitResult| result.as_ref().map_or_else(|e| e.code, |_| ErrorCode::Ok);
    results.iter().map(code).collect()
}

/// A group sees what its earlier operations have decided: a stream, a producer, a deletion.
#[test]
fn a_group_sees_its_own_decisions() {
    let mut log = TestLog::new();
    let root = Arc::new(Caller::new("root", 1, Role::Admin, true));
    let results = log.commit(vec![
        append(0, 0),
        create_stream(),
        create_stream(),
        WriteOperation::OpenProducer { caller: caller() },
        append(1, 1),
        append(1, 1),
        append(0, 0),
        WriteOperation::DeleteTenant { caller: root, tenant_id: 1 },
        append(0, 0),
        create_stream(),
    ]);
    use ErrorCode::{Ok, StreamNotFound, TenantNotFound};
    let expected = [StreamNotFound, Ok, Ok, Ok, Ok, Ok, Ok, Ok, TenantNotFound, TenantNotFound];
    assert_eq!(codes(&results), expected);
    assert!(log.machine.applied.catalogue().tenant_ids().is_empty());
    assert_eq!(log.machine.producers.outcomes(), 0);
}

/// A command forgets a producer that was idle for too long, but not one that is in use, and appends
/// of the forgotten one are refused.
#[test]
fn idle_producers_expire() {
    let mut log = TestLog::new();
    let open = || WriteOperation::OpenProducer { caller: caller() };
    log.commit(vec![create_stream(), open(), open(), append(1, 1), append(2, 1)]);
    let week_ns = IDLE_EXPIRY.as_nanos() as u64;
    log.next_entry.timestamp_ns += week_ns / 2;
    log.commit(vec![append(2, 2)]);
    log.next_entry.timestamp_ns += week_ns / 2 + 1;
    let results = log.commit(vec![WriteOperation::ExpireProducers, append(1, 2), append(2, 3)]);
    use ErrorCode::{Ok, ProducerExpired};
    assert_eq!(codes(&results), [Ok, ProducerExpired, Ok]);
    assert_eq!(codes(&log.commit(vec![append(1, 1)])), [ProducerExpired]);
    // A group that uses a producer does not expire it.
    log.next_entry.timestamp_ns += 2 * week_ns;
    let results = log.commit(vec![append(2, 4), WriteOperation::ExpireProducers, append(2, 5)]);
    assert_eq!(codes(&results), [Ok, Ok, Ok]);
}

/// A tenant that has as many producers as it may loses the longest idle ones to new ones.
#[test] // slow
fn producers_of_a_tenant_are_bounded() {
    let mut log = TestLog::new();
    log.commit(vec![create_stream()]);
    let bound = limit::PRODUCERS_PER_TENANT as usize;
    for _ in 0..bound / 1024 {
        log.next_entry.timestamp_ns += 1;
        let opened = log
            .commit((0..1024).map(|_| WriteOperation::OpenProducer { caller: caller() }).collect());
        assert!(opened.iter().all(Result::is_ok));
    }
    log.commit(vec![append(1, 1)]);
    log.next_entry.timestamp_ns += 1;
    let results = log.commit(vec![
        append(1, 2),
        WriteOperation::OpenProducer { caller: caller() },
        append(2, 1),
        append(1025, 1),
    ]);
    use ErrorCode::{Ok, ProducerExpired};
    assert_eq!(codes(&results), [Ok, Ok, ProducerExpired, Ok]);
    assert!(log.machine.producers.count_of(1) <= bound);
}

/// Outcomes that no producer confirms keep other appends out for a minute at most: then as many of
/// the longest idle producers are forgotten as make room, and those that are in use stay.
#[test] // slow
fn unconfirmed_outcomes_make_room() {
    let mut log = TestLog::new();
    let producers = log.fill();
    let fresh = producers + 1;
    let open = WriteOperation::OpenProducer { caller: caller() };
    use ErrorCode::{Ok, Overloaded, ProducerExpired};
    assert_eq!(codes(&log.commit(vec![open, append(fresh, 1)])), [Ok, Overloaded]);
    log.next_entry.timestamp_ns += SETTLING_TIME.as_nanos() as u64 / 2;
    // A repeat gets its response but does not count as use, because nothing is logged for it.
    assert_eq!(codes(&log.commit(vec![append(1, 1), append(fresh, 1)])), [Ok, Overloaded]);
    log.next_entry.timestamp_ns += SETTLING_TIME.as_nanos() as u64 / 2 + 1;
    let results = log.commit(vec![append(fresh, 1), append(1, 1), append(producers, 1)]);
    assert_eq!(codes(&results), [Ok, ProducerExpired, Ok]);
    let left = log.machine.producers.outcomes() as u64;
    assert_eq!(left, limit::REMEMBERED_OUTCOMES - OUTCOMES_FORGOTTEN as u64 + 1);
}

/// A tenant whose producers fill what the log remembers keeps out its own appends and no others.
#[test] // slow
fn a_tenant_keeps_only_itself_out() {
    let mut log = TestLog::new();
    let producers = log.fill();
    let other = Arc::new(Caller::new("bob", 2, Role::Writer, false));
    let (own_producer, other_producer) = (producers + 1, producers + 2);
    log.commit(vec![WriteOperation::CreateTenant { caller: None, tenant_id: 2 }]);
    let name = "events".to_string();
    let create = WriteOperation::CreateStream {
        caller: other.clone(),
        name,
        data_class: DataClass::NonPhi,
        hashes_writers: false,
    };
    let created = log.commit(vec![create]);
    let stream_id = match &created[0] {
        Result::Ok(Some(Response::CreateStream(created))) => created.stream_id,
        other => panic!("{other:?}"),
    };
    let open = |caller| WriteOperation::OpenProducer { caller };
    let results = log.commit(vec![
        open(caller()),
        open(other.clone()),
        append(own_producer, 1),
        append_to(stream_id, other, other_producer, 1),
        append(own_producer, 1),
    ]);
    use ErrorCode::{Ok, Overloaded};
    assert_eq!(codes(&results), [Ok, Ok, Overloaded, Ok, Ok]);
}

/// After a time was passed, the later entries of the same group have later timestamps.
#[test]
fn passing_a_time_divides_a_group() {
    let mut log = TestLog::new();
    log.commit(vec![create_stream()]);
    let timestamp_ns = log.next_entry.timestamp_ns + 10;
    let results =
        log.commit(vec![append(0, 0), WriteOperation::PassTime { timestamp_ns }, append(0, 0)]);
    let times: Vec<u64> = results
        .into_iter()
        .filter_map(|result| match result {
            Ok(Some(Response::Append(done))) => Some(done.timestamp_ns),
            _ => None,
        })
        .collect();
    assert_eq!(times, [timestamp_ns - 10, timestamp_ns + 1]);
}

fn retention(change: RetentionChange) -> WriteOperation {
    WriteOperation::Retention { caller: Arc::new(caller().allowing_removal(true)), change }
}

fn place_hold(name: impl ToString) -> WriteOperation {
    let request = PlaceHoldRequest { name: name.to_string(), ..Default::default() };
    retention(RetentionChange::PlaceHold(request))
}

fn release_hold(name: impl ToString) -> WriteOperation {
    retention(RetentionChange::ReleaseHold(ReleaseHoldRequest { name: name.to_string() }))
}

fn lock_period(keep_for_ms: u64) -> WriteOperation {
    let request = SetPolicyRequest { keep_for_ms, locked: true, ..Default::default() };
    retention(RetentionChange::SetPolicy(request, Default::default()))
}

/// Holds, policies and events protect a tenant regardless of how they are split into groups.
#[test]
fn retention_applies_within_a_group() {
    use ErrorCode::{Ok, Retained};
    let delete = || WriteOperation::DeleteTenant { caller: caller(), tenant_id: 1 };
    for split in 0..8 {
        let mut log = TestLog::new();
        let mut first = vec![create_stream(), place_hold("case"), delete(), release_hold("case")];
        first.extend([lock_period(9), lock_period(8), append(0, 0), delete()]);
        let second = first.split_off(split);
        let found = [codes(&log.commit(first)), codes(&log.commit(second))].concat();
        assert_eq!(found, [Ok, Ok, Retained, Ok, Ok, Retained, Ok, Retained], "{split}");
    }
}

/// Every checkpoint has the newest version, and remembers whether the log has had a command of
/// format 2, which changes how later entries are applied.
#[test]
fn checkpoints_remember_format_2() {
    let mut log = TestLog::new();
    for has_format_2 in [false, true] {
        let (checkpoint, mut restored) = (log.machine.encode(1), TestLog::new().machine);
        restored.restore(&checkpoint).unwrap();
        assert_eq!((restored.encode(1), checkpoint[0]), (checkpoint.clone(), 3));
        assert_eq!(restored.applied.catalogue().has_format_2, has_format_2);
        assert!(restored.restore(&[&checkpoint[..], &[99], &[0; 8]].concat()).is_err());
        log.commit(vec![place_hold("case"), lock_period(9)]);
    }
}

/// Format 6 waits for every member, is logged once, and is remembered by checkpoints.
#[test]
fn format_6_waits_for_every_member() {
    let mut log = TestLog::new();
    for member in [Some("db3:7001".to_string()), None] {
        *crate::sync::lock(&log.machine.applied.member_below_format_6) = member.clone();
        let mut group = CommitGroup::new(&log.machine, log.next_entry, Vec::new());
        for _ in 0..2 {
            let code = group.require_format_6("a feature").err().map(|error| error.code);
            assert_eq!(code, member.as_ref().map(|_| ErrorCode::VersionMismatch));
        }
        let drafts = group.finish().0;
        assert_eq!(drafts.len(), usize::from(member.is_none()));
        let index = log.next_entry.index;
        let location = EntryLocation { index, segment: 1, position: 0, entry_len: 0 };
        apply_entries(&mut log.machine, &drafts, &[location][..drafts.len()]).unwrap();
        let mut restored = TestLog::new().machine;
        restored.restore(&log.machine.encode(1)).unwrap();
        assert_eq!(restored.applied.catalogue().has_format_6, member.is_none());
    }
}

/// Holds and policies share one limit, and a release makes room.
#[test] // slow
fn retention_rules_are_limited() {
    use ErrorCode::{LimitExceeded, Ok};
    let mut log = TestLog::new();
    log.commit((1..limit::RETENTION_RULES).map(place_hold).collect());
    let more =
        vec![place_hold(0), place_hold("x"), lock_period(9), release_hold(1), lock_period(9)];
    assert_eq!(codes(&log.commit(more)), [Ok, LimitExceeded, LimitExceeded, Ok, Ok]);
}

/// Deletes stream 2, as selected now.
fn delete_stream(log: &TestLog) -> WriteOperation {
    let deletion = log.machine.applied.catalogue().stream(2).unwrap().deletion();
    let batch = crate::queue::RemovalBatch {
        valid_at: log.next_entry.index - 1,
        searched_at: log.next_entry.index - 1,
        rules: log.machine.applied.catalogue().live(1).unwrap().retention.clone(),
        contents: None,
        time_ns: 0,
        is_automatic: false,
        unchanged: vec![kimberlite_wire::StreamOffset { stream_id: 2, offset: 0 }],
        records: vec![kimberlite_proof::LedgerEntry::Delete(deletion)],
        notes: Vec::new(),
        survivors: Vec::new(),
        lapsing_owners: Vec::new(),
        later_notes: Vec::new(),
        released_bytes: None,
        bytes: 0,
        audit_tenant_id: 1,
        audit: EventBatch::from_events(["{}"]).unwrap(),
    };
    WriteOperation::Removal {
        tenant_id: 1,
        change: crate::queue::RemovalChange::Record(Box::new(batch)),
    }
}

/// Within a group, an earlier append or hold prevents a deletion, and a later one fails.
#[test]
fn deletions_race_within_a_group() {
    use ErrorCode::{Ok, StreamNotFound};
    let hold = || {
        let request = PlaceHoldRequest { name: "case".into(), stream_id: 2, ..Default::default() };
        retention(RetentionChange::PlaceHold(request))
    };
    for earlier in [Some(append(0, 0)), Some(hold()), None] {
        let (mut log, is_deleted) = (TestLog::new(), earlier.is_none());
        log.commit(vec![create_stream()]);
        let later = [delete_stream(&log), append(0, 0), hold(), create_stream()];
        let found = codes(&log.commit(earlier.into_iter().chain(later).collect()));
        let code = if is_deleted { StreamNotFound } else { Ok };
        assert!(found.ends_with(&[Ok, code, code, Ok]), "{found:?}");
        let mut restored = TestLog::new().machine;
        restored.restore(&log.machine.encode(1)).unwrap();
        assert_eq!(restored.history_digest, log.machine.history_digest);
        let catalogue = restored.applied.catalogue();
        let named = catalogue.live(1).unwrap().by_name("events").unwrap().identity.stream_id;
        assert_eq!([catalogue.is_deleted(2), catalogue.uses_deletion, named != 2], [is_deleted; 3]);
    }
}

/// An append that was laid out before its stream's creation was applied still gets its writer's
/// field.
#[test]
fn the_committer_adds_a_missing_writer() {
    let mut log = TestLog::new();
    let (name, data_class, hashes_writers) = ("events".to_string(), DataClass::NonPhi, true);
    log.commit(vec![WriteOperation::CreateStream {
        caller: caller(),
        name,
        data_class,
        hashes_writers,
    }]);
    assert!(log.machine.applied.catalogue().has_format_5);
    let WriteOperation::Append(mut large) = append(0, 0) else { panic!("an append") };
    let batch = EventBatch::from_events([[7; 20_000]]).unwrap();
    large.append = super::bodies::stream_events(None, 2, ANY_OFFSET, batch);
    let mut group = CommitGroup::new(&log.machine, log.next_entry, Vec::new());
    for operation in [append(0, 0), WriteOperation::Append(large)] {
        group.add(&operation).unwrap();
    }
    let blocks = Vec::from_iter(group.finish().0.into_iter().flat_map(|draft| draft.blocks));
    let (mut rest, mut writers) = (&blocks[..], Vec::new());
    while let Some((block, len)) = BlockView::parse(rest).unwrap() {
        block.verify_content().unwrap();
        writers.push(block.attributes().origin().map(|origin| origin.written_by));
        rest = &rest[len..];
    }
    assert_eq!(writers, [Some("ann"); 2]);
}

/// While a member runs an earlier release, summary types are skipped with a warning. The next
/// command after its upgrade registers them.
#[test]
fn skipped_summary_types_are_noted() {
    let log = TestLog::new();
    let applied = &log.machine.applied;
    let types = crate::state::SummaryTypes { of_subject: vec!["closed".into()], of_stream: vec![] };
    for member in [Some("db3:7001".to_string()), None] {
        *crate::sync::lock(&applied.member_below_format_6) = member.clone();
        let mut group = CommitGroup::new(&log.machine, log.next_entry, Vec::new());
        group.register_summaries(1, &[(2, types.clone())]);
        let has_skipped = applied.has_skipped_summaries.load(crate::sync::Ordering::Relaxed);
        assert_eq!([group.finish().0.is_empty(), has_skipped], [member.is_some(); 2]);
    }
}

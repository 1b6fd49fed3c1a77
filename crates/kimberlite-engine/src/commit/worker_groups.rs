//! Handles the heartbeats of worker groups.

use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{
    Error, ErrorCode, GroupHeartbeatResponse, GroupState, ParkedQueue, Place, Response,
    WorkerReport, limit,
};

use super::group_settings::passed_by;
use super::owed_notices;
use super::partitions::{self, Moment};
use super::scope_gaps::ScopeClaim;
use super::sequencer::CommitGroup;
use crate::caller::Caller;
use crate::permissions::may_read_event;
use crate::queue::Heartbeat;
use crate::state::{OwedNotices, ReaderRecord, SubjectQueue, WorkerGroup, check_position};
use crate::sync::lock;

/// These limit the size of a heartbeat's response: its `replays`, and the events in its queues.
const REPLAYS_PER_HEARTBEAT: usize = 64;
const QUEUED_PER_HEARTBEAT: usize = 256;

/// The checks of a heartbeat that need no state.
pub(super) fn check_heartbeat(beat: &Heartbeat) -> Result<(), Error> {
    let request = &beat.request;
    request.filter.check(false)?;
    let attempts = beat.report.as_ref().map_or(&[][..], |report| &report.attempts);
    let most_outcomes = limit::GROUP_PARTITIONS + limit::PARKED_EVENTS;
    for (what, count, most) in [
        ("the number of partitions", u64::from(request.partition_count), limit::GROUP_PARTITIONS),
        ("the number of commits", request.commits.len() as u64, limit::GROUP_PARTITIONS),
        ("the number of outcomes", request.outcomes.len() as u64, most_outcomes),
        ("the number of failed events", attempts.len() as u64, 2 * most_outcomes),
    ] {
        if count > most {
            return Err(Error::limit(what, count, most));
        }
    }
    let outcomes = request.outcomes.iter().map(|outcome| &outcome.error_type);
    let names = outcomes.chain(attempts.iter().map(|failed| &failed.error_type));
    names.filter(|name| !name.is_empty()).try_for_each(|name| check_name("error_type", name))
}

impl CommitGroup<'_> {
    pub(super) fn heartbeat(
        &mut self,
        caller: &Caller,
        beat: &Heartbeat,
    ) -> Result<Response, Error> {
        let (request, worker) = (&beat.request, beat.request.worker);
        let report = beat.report.as_ref();
        let (mut record, mut group, is_current) = self.join(caller, beat, report.is_some())?;
        if is_current {
            record.widen_scope(&request.name, caller.grants())?;
            let claim = ScopeClaim {
                filter: Some(&request.filter),
                passed: passed_by(request, &group),
                accepts_gap: beat.accepts_gap,
            };
            self.widen_received(caller, (&request.name, &mut record), claim)?;
            let advances = request.commits.iter().any(|commit| commit.place != Place::default());
            // After a rollback of its filter, the group will return to what it passes now.
            if advances && group.rollout.resume.is_none() {
                record.note_advance(caller.grants());
            }
        }
        if report.is_none() && !request.leave && group.parked.waiting() > 0 {
            let detail = format!(
                "events of worker group {:?} wait behind a parked one, and this worker's SDK is \
                 too old to keep their order; upgrade it",
                request.name
            );
            return Err(Error::new(ErrorCode::VersionMismatch, detail));
        }
        self.check_progress(beat, group.partitions.len())?;
        let moment = self.moment(caller.tenant_id());
        if !is_current {
            // Its filter may have hidden events, so the next owner repeats its last work.
        } else if report.is_some_and(|report| report.is_passive) {
            for commit in &request.commits {
                if group.is_owner(worker, commit.partition, commit.epoch) {
                    group.members().pass(commit.partition, commit.epoch, commit.place);
                }
            }
            self.applied.reader_waiters.wake_all();
        } else {
            if partitions::store_progress(&mut group, beat, moment) {
                record.filters = record.filters.advanced();
            }
            report
                .inspect(|report| partitions::store_attempts(&mut group, worker, &report.attempts));
        }
        let last_removal = self.catalogue.removals.last_of(caller.tenant_id()).any;
        if request.leave && beat.abandons_batch {
            group.members().crash_position = moment.position;
        }
        update_member(&mut group, beat, (report, last_removal), is_current);
        self.release_expired(&record, &mut group, moment);
        if let Some(report) = report {
            if report.overdue != Place::default() && record.removal_notices {
                let (from, since_ns) = (Place::before(report.overdue.position), moment.now_ns);
                let owed = OwedNotices { from, since_ns, are_missed: false };
                owed_notices::add(&mut group.owed_notices, owed);
            }
            let (catalogue, skips) = (&self.catalogue, report.skips_expired && is_current);
            let is_gone = |e| catalogue.is_erased(e) || (skips && catalogue.has_expired(e));
            group.parked.pop_all_while(moment.position, is_gone);
        }
        group.forget_settled();
        let takers = group.members().live(|member| !member.is_superseded && !member.is_stalled);
        let (owned, is_rebalancing) =
            partitions::assign(&mut group.partitions, &takers, worker, moment.position);
        *lock(&beat.state) = report.map(|r| self.state_of(caller, &mut group, (worker, r), moment));
        let queues = queues_of(&group, worker).filter(|_| report.is_none());
        let replays = queues.map(|(_, queue)| &queue.first).filter(|first| first.replay != 0);
        let mut response = GroupHeartbeatResponse {
            group_id: group.id,
            partition_count: group.partitions.len() as u32,
            owned,
            replays: replays.take(REPLAYS_PER_HEARTBEAT).cloned().collect(),
            is_rebalancing,
            same_filter: record.filters.is_unchanged(),
            position: 0,
        };
        response.position = self.set_group(caller.tenant_id(), &request.name, record, group)?;
        Ok(Response::GroupHeartbeat(response))
    }

    pub(super) fn moment(&mut self, tenant_id: u64) -> Moment {
        let last_event = self.catalogue.tenant(tenant_id).map_or(0, |t| t.changes.last_position());
        let last_change = last_event.max(self.catalogue.removals.last_of(tenant_id).any);
        Moment { position: self.decided_position() + 1, now_ns: self.timestamp_ns(), last_change }
    }

    /// Frees the partitions of workers that have crashed or are unreachable.
    pub(super) fn release_expired(
        &self,
        record: &ReaderRecord,
        group: &mut WorkerGroup,
        moment: Moment,
    ) {
        let live = group.live_workers();
        let lost =
            partitions::release(group, |_, state| live.binary_search(&state.worker).is_err());
        let Some(from) = lost else { return };
        group.members().crash_position = moment.position;
        if record.removal_notices {
            let owed = OwedNotices { from, since_ns: moment.now_ns, are_missed: false };
            owed_notices::add(&mut group.owed_notices, owed);
        }
    }

    fn state_of(
        &self,
        caller: &Caller,
        group: &mut WorkerGroup,
        (worker, report): (u64, &WorkerReport),
        moment: Moment,
    ) -> GroupState {
        let last_removal = self.catalogue.removals.last_of(caller.tenant_id()).any;
        let mut notices_from = None;
        // One worker suffices, because all of them write to the same read model.
        if group.partitions[0].worker == worker && !group.members().is_superseded(worker) {
            let (owed, done_ns) = (&mut group.owed_notices, report.notices_done_ns);
            notices_from = owed_notices::due(owed, last_removal, done_ns, moment.now_ns);
        }
        let catalogue = &self.catalogue;
        // A queue can have events from before the filter and the grants were narrowed.
        let is_readable = |event: &Place| {
            !catalogue.is_erased(*event)
                && !catalogue.has_expired(*event)
                && may_read_event(catalogue, caller, *event)
        };
        let replaying = queues_of(group, worker).filter(|(_, q)| q.first.replay != 0).count();
        let (each, mut room) =
            (QUEUED_PER_HEARTBEAT.div_ceil(replaying.max(1)), QUEUED_PER_HEARTBEAT);
        let queues = queues_of(group, worker).map(|(id, queue)| {
            let count = if queue.first.replay == 0 { 0 } else { each.min(room) };
            let next = Vec::from_iter(queue.events().take(count).take_while(is_readable));
            room -= next.len();
            ParkedQueue {
                id: *id,
                partition: queue.first.partition,
                sample: queue.events().rfind(is_readable).unwrap_or_default(),
                replay: if catalogue.has_expired(queue.first.event) {
                    0
                } else {
                    queue.first.replay
                },
                was_parked: queue.first.attempts > 0,
                next,
            }
        });
        let owned = |partition: u32| group.partitions[partition as usize].worker == worker;
        GroupState {
            queues: queues.collect(),
            attempts: group.attempts.values().filter(|f| owned(f.partition)).cloned().collect(),
            may_wait: group.parked.waiting() < limit::WAITING_EVENTS,
            last_removal,
            crash_position: group.members().crash_position,
            notices_from: notices_from.unwrap_or_default(),
            notices_ns: notices_from.map_or(0, |_| moment.now_ns),
        }
    }

    fn check_progress(&self, beat: &Heartbeat, count: usize) -> Result<(), Error> {
        let commits = beat.request.commits.iter().map(|commit| (commit.partition, commit.place));
        let outcomes = beat.request.outcomes.iter().map(|one| (one.partition, one.event));
        let waiting = beat.waiting.iter().map(|one| (one.partition, one.event));
        let attempts = beat.report.iter().flat_map(|report| &report.attempts);
        let attempts = attempts.map(|failed| (failed.partition, failed.event));
        let overdue = beat.report.iter().map(|report| (0, report.overdue));
        for (partition, place) in
            commits.chain(outcomes).chain(waiting).chain(attempts).chain(overdue)
        {
            if partition as usize >= count {
                let detail = format!("partition is {partition}, but the group has only {count}");
                return Err(Error::invalid(detail));
            }
            check_position("the place's position", place.position, self.decided_position())?;
        }
        Ok(())
    }
}

/// Frees the partitions that a worker releases, and renews or ends its lease.
fn update_member(
    group: &mut WorkerGroup,
    Heartbeat { request, settled_removal, leaves_handler, .. }: &Heartbeat,
    (report, last_removal): (Option<&WorkerReport>, u64),
    is_current: bool,
) {
    let released = Vec::from_iter(request.commits.iter().filter(|commit| commit.release));
    partitions::release(group, |number, state| {
        let is_listed = || released.iter().any(|c| (c.partition, c.epoch) == (number, state.epoch));
        state.worker == request.worker && (request.leave || is_listed())
    });
    let mut members = group.members();
    if request.leave && !leaves_handler {
        return members.end_lease(request.worker);
    }
    let member = members.renew_lease(request.worker);
    member.is_superseded = !is_current;
    member.is_stalled = report.is_some_and(|report| report.is_stalled);
    member.attempts = report.filter(|_| is_current).map_or(Vec::new(), |r| r.attempts.clone());
    // An earlier SDK reports only the handlers that have failed or are slow.
    let is_idle = !member.is_stalled && member.attempts.is_empty();
    let assumed = if is_idle { last_removal } else { member.settled_removal };
    member.settled_removal = settled_removal.unwrap_or(assumed);
    if request.leave {
        members.lapse(request.worker);
    }
}

fn queues_of(group: &WorkerGroup, worker: u64) -> impl Iterator<Item = (&Place, &SubjectQueue)> {
    let owner = |queue: &SubjectQueue| group.partitions.get(queue.first.partition as usize);
    group.parked.0.iter().filter(move |(_, queue)| owner(queue).is_some_and(|p| p.worker == worker))
}

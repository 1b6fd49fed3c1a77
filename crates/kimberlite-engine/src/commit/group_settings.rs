//! Decides who may join a worker group, and whose filter it uses.
//!
//! In a rolling deploy, a wider filter replaces that of the live workers, which then stand by. If
//! they take over again, the group notes the place, and returns to it for the next filter.

use kimberlite_wire::constant::DEFAULT_PARTITIONS;
use kimberlite_wire::{
    Error, ErrorCode, EventFilter, GroupHeartbeatRequest, Operation, Place, limit,
};

use super::named_readers::missed_notices;
use super::owed_notices;
use super::scope_gaps::{ANYWHERE, ScopeClaim};
use super::sequencer::CommitGroup;
use crate::caller::Caller;
use crate::queue::Heartbeat;
use crate::state::{OwedNotices, ReaderRecord, Rollout, WorkerGroup};

/// A group, its record, and whether the worker has the group's settings.
type Joined = (ReaderRecord, WorkerGroup, bool);

impl CommitGroup<'_> {
    /// `has_report` says whether the worker can repeat notices.
    pub(super) fn join(
        &mut self,
        caller: &Caller,
        beat: &Heartbeat,
        has_report: bool,
    ) -> Result<Joined, Error> {
        let request = &beat.request;
        let GroupHeartbeatRequest { name, filter, partition_count, .. } = request;
        let settings = |before: Option<&ReaderRecord>, place| {
            let (principal, has_notices) = (caller.principal(), request.removal_notices);
            ReaderRecord::claimed(before, principal, place, filter, has_notices)
        };
        let deleted =
            || Error::new(ErrorCode::ReaderTaken, format!("worker group {name:?} was deleted"));
        let (record, group) = match self.reader(caller, Operation::GroupHeartbeat, name)? {
            None if request.group_id != 0 || request.leave => return Err(deleted()),
            None => {
                self.check_reader_count(caller.tenant_id(), name)?;
                let place = self.first_place(request.from_position)?;
                let count =
                    if *partition_count == 0 { DEFAULT_PARTITIONS } else { *partition_count };
                (settings(None, place), WorkerGroup::new(self.decided_position() + 1, count, place))
            }
            Some(found) => {
                if ![0, found.group.as_ref().map_or(0, |g| g.id)].contains(&request.group_id) {
                    return Err(deleted());
                }
                (found.record, found.group.ok_or_else(|| not_a_group(name))?)
            }
        };
        let wanted = settings(Some(&record), record.place);
        let is_same =
            (wanted.filters, wanted.removal_notices) == (record.filters, record.removal_notices);
        if request.leave {
            return Ok((record, group, is_same));
        }
        check_size(request, &group)?;
        let (record, group, is_current) = match is_same {
            true => (record, group, true),
            false => self.change_settings(caller, (beat, has_report), (record, wanted), group)?,
        };
        if is_current {
            let (known, digest) = (&mut group.members().filter, record.filters.claimed);
            known.take_if(|(known, _)| *known != digest);
            known.get_or_insert_with(|| (digest, filter.clone()));
        }
        Ok((record, group, is_current))
    }

    fn change_settings(
        &mut self,
        caller: &Caller,
        (beat, has_report): (&Heartbeat, bool),
        (before, mut record): (ReaderRecord, ReaderRecord),
        mut group: WorkerGroup,
    ) -> Result<Joined, Error> {
        let request = &beat.request;
        let GroupHeartbeatRequest { name, worker, filter, .. } = request;
        let has_others = group.members().live(|m| !m.is_superseded).iter().any(|id| id != worker);
        let drops_notices = before.removal_notices && !record.removal_notices;
        let is_wider = match &group.members().filter {
            _ if drops_notices => Some(false),
            _ if record.filters.claimed == before.filters.claimed => Some(true),
            Some((digest, old)) if *digest == before.filters.claimed => Some(covers(filter, old)),
            _ => None,
        };
        let has_older_filter = record.filters.claimed == group.rollout.older_filter;
        let is_older = is_wider != Some(true)
            && match request.group_id {
                0 => has_older_filter && !drops_notices,
                _ => has_older_filter || drops_notices || group.members().is_superseded(*worker),
            };
        if is_older {
            if has_others {
                return Ok((before, group, false));
            }
            // A worker that cannot take over must not leave the group idle without an error.
            before.check_notices(name, request.removal_notices)?;
            record.widen_scope(name, caller.grants())?;
            group.rollout.resume = group.rollout.resume.or(Some(before.place));
            // Their progress was ignored meanwhile, so they must restart from what is stored.
            self.rewind_group(&before, &mut group, Place::before(u64::MAX));
            return Ok((record, group, true));
        }
        before.check_notices(name, request.removal_notices)?;
        if has_others && is_wider != Some(true) {
            return Err(incompatible(name, is_wider.is_none()));
        }
        let moment = self.moment(caller.tenant_id());
        if record.removal_notices
            && let Some(position) = self.first_missed_notice(caller, name, &before)
        {
            has_report.then_some(()).ok_or_else(|| missed_notices(name, position))?;
            let (from, since_ns) = (Place::before(position), moment.now_ns);
            owed_notices::add(
                &mut group.owed_notices,
                OwedNotices { from, since_ns, are_missed: true },
            );
        }
        // These are checked before any other worker is affected.
        record.widen_scope(name, caller.grants())?;
        let has_new_filter = record.filters.claimed != before.filters.claimed;
        let resume = group.rollout.resume.filter(|_| has_new_filter).unwrap_or(ANYWHERE);
        let passed = passed_by(request, &group).min(resume);
        let claim = ScopeClaim { filter: Some(filter), passed, accepts_gap: beat.accepts_gap };
        self.widen_received(caller, (name, &mut record), claim)?;
        if has_new_filter {
            group.rollout.resume.inspect(|to| self.rewind_group(&before, &mut group, *to));
            let older_filter = if has_others { before.filters.claimed } else { 0 };
            group.rollout = Rollout { older_filter, resume: None };
        }
        // A wider filter cannot be a typo that skips the backlog.
        if is_wider == Some(true) && before.filters.is_unchanged() {
            record.filters = record.filters.advanced();
        }
        group.members().supersede_all();
        Ok((record, group, true))
    }
}

/// The furthest place that a heartbeat's worker, or the group that it joins, may have reached.
pub(super) fn passed_by(request: &GroupHeartbeatRequest, group: &WorkerGroup) -> Place {
    match request.group_id {
        0 => group.current_places().into_iter().max().unwrap_or_default(),
        _ => ANYWHERE,
    }
}

fn check_size(request: &GroupHeartbeatRequest, group: &WorkerGroup) -> Result<(), Error> {
    let GroupHeartbeatRequest { name, partition_count, .. } = request;
    let count = group.partitions.len() as u32;
    if ![0, count].contains(partition_count) {
        return Err(Error::invalid(format!(
            "worker group {name:?} has {count} partitions, not {partition_count}; the number is \
             fixed, so omit it or use another name"
        )));
    }
    let others = group.live_workers().iter().filter(|id| **id != request.worker).count() as u64;
    if others >= limit::GROUP_WORKERS {
        let what = format!("the number of workers of group {name:?}");
        return Err(Error::limit(&what, others + 1, limit::GROUP_WORKERS));
    }
    Ok(())
}

/// Whether a filter passes every event that another one does.
fn covers(wide: &EventFilter, narrow: &EventFilter) -> bool {
    let includes = |wide: &[String], narrow: &[String]| {
        wide.is_empty() || (!narrow.is_empty() && narrow.iter().all(|value| wide.contains(value)))
    };
    let passes = |filter: &EventFilter, class| filter.passes_stream(&narrow.stream_prefix, class);
    kimberlite_wire::DataClass::ALL.into_iter().all(|c| passes(wide, c) || !passes(narrow, c))
        && includes(&wide.types, &narrow.types)
        && includes(&wide.subjects, &narrow.subjects)
}

/// After a restart or an election, the group's filter is unknown until its next heartbeat.
fn incompatible(name: &str, is_filter_unknown: bool) -> Error {
    if is_filter_unknown {
        let detail = format!("worker group {name:?} is waiting for its workers to reconnect");
        return Error::new(ErrorCode::Overloaded, detail).without_effect();
    }
    Error::invalid(format!(
        "worker group {name:?} has live workers with another filter or removal_notices setting. \
         While they run, a filter can only become wider; stop them first, or use another name"
    ))
}

pub(super) fn not_a_group(name: &str) -> Error {
    Error::invalid(format!("{name:?} is a named reader, not a worker group; use another name"))
}

//! The rows of `_erasures`: what keeps each request open, under the current rules.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::Hash;
use kimberlite_wire::{Attribute, BackupState, Error};

use super::advance::{Effort, advance_all};
use super::attest::attest;
use super::pending_readers::{NotifiedReaders, busy_groups, prefetching_groups};
use super::request::RequestState;
use super::stored_subjects;
use super::unnotified::unnotified_readers;
use crate::backup_report::{known_backups, member_reports};
use crate::caller::Caller;
use crate::clock::format_seconds;
use crate::read::audit_record;
use crate::read::{ReadPath, StreamFinder};
use crate::removal::members::MemberProgress;
use crate::removal::removal_path::RemovalPath;
use crate::removal::rules::Rules;
use crate::sql::{Attestation, Blocker, ErasureRow, ErasureSource, ErasureSummary};
use crate::state::{
    Filing, Selection, Stage, Stream, UNLISTED_BACKUPS, column_values, parse_block, parse_copy,
    stream_not_found,
};
use crate::wait::block_on;

impl RemovalPath {
    /// The tenant's requests in order, or only the one with this hash, each with its blockers.
    pub(super) fn requests(
        self: &Arc<Self>,
        tenant_id: u64,
        only: Option<Hash>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<(Hash, RequestState, Vec<Blocker>)>, Error> {
        if let Err(error) = block_on(advance_all(self, Some(tenant_id), Effort::ForQuery)) {
            tracing::debug!(%error, "an erasure request was not advanced");
        }
        let reads = &*self.reads;
        let mut requests = Vec::from_iter(RequestState::load_all(reads, tenant_id)?);
        requests.retain(|(hash, _)| only.is_none_or(|only| only == *hash));
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        requests.sort_by_key(|(_, state)| state.first_position);
        let positions = requests.iter().map(|(_, state)| state.position);
        let mut members = self.member_progress(tenant_id, positions)?;
        let reports = block_on(member_reports(self, Vec::new()))?;
        for silent in reports.silent {
            match members.iter_mut().find(|member| member.name == silent.name) {
                Some(member) => *member = silent,
                None => members.push(silent),
            }
        }
        let backups = known_backups(self, reports.files)?.0.all().cloned().collect();
        let rules = &self.rules(tenant_id);
        let mut holds = HashMap::<u64, HoldNames<'_>>::new();
        for (name, hold) in &rules.retention.holds {
            let of_stream = holds.entry(hold.stream_id).or_default();
            of_stream.entry(hold.subject.as_bytes()).or_default().push(name);
        }
        let readers = NotifiedReaders::load(reads, tenant_id);
        let now_ns = self.read_clock().wall_ns;
        let situation =
            Situation { reads, tenant_id, now_ns, rules, holds, readers, members, backups, check };
        let mut all = Vec::new();
        for (hash, state) in requests {
            check()?;
            let blockers = situation.blockers(&state)?;
            all.push((hash, state, blockers));
        }
        Ok(all)
    }
}

impl ErasureSource for RemovalPath {
    fn rows(
        self: Arc<Self>,
        tenant_id: u64,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<ErasureRow>, Error> {
        let (reads, mut rows) = (&*self.reads, Vec::new());
        for (reference_hash, mut state, mut blockers) in self.requests(tenant_id, None, check)? {
            check()?;
            if state.reference.is_empty() {
                let record = audit_record(reads, tenant_id, state.first_position)?;
                state.reference = record["reference"].as_str().unwrap_or("").to_string();
            }
            blockers.resize_with(blockers.len().max(1), Blocker::default);
            let request = Arc::new(ErasureSummary {
                erased: state.erased.events,
                kept: state.kept_events().events,
                requested_ns: state.started_ns,
                unnotified: unnotified_readers(reads, tenant_id, &state)?,
                reference: state.reference,
                reference_hash,
            });
            let row = |blocker| ErasureRow { request: request.clone(), blocker };
            rows.extend(blockers.into_iter().map(row));
        }
        Ok(rows)
    }

    fn attest(
        self: Arc<Self>,
        caller: &Caller,
        attestation: &Attestation,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<u64, Error> {
        attest(&self, caller, attestation, check)
    }
}

/// The names of holds by subject. The empty subject stands for every event.
type HoldNames<'a> = HashMap<&'a [u8], Vec<&'a str>>;

/// Everything that can block a tenant's requests.
struct Situation<'a> {
    reads: &'a ReadPath,
    tenant_id: u64,
    now_ns: u64,
    rules: &'a Rules,
    /// By stream; 0 for all streams.
    holds: HashMap<u64, HoldNames<'a>>,
    readers: NotifiedReaders,
    members: Vec<MemberProgress>,
    backups: Vec<BackupState>,
    /// Fails once the query must stop.
    check: &'a dyn Fn() -> Result<(), Error>,
}

/// Why an event is still readable. Several reasons can apply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason<'a> {
    Hold(&'a str),
    Period,
    Suspension,
    NotRepeated,
}

impl Situation<'_> {
    fn blockers(&self, state: &RequestState) -> Result<Vec<Blocker>, Error> {
        let mut all = Vec::new();
        for call in &state.unfinished {
            all.push(self.interrupted(&call.selection)?);
        }
        for filing in state.filings.iter().filter(|filing| filing.is_lost) {
            all.push(self.interrupted(&filing.selection)?);
        }
        if state.has_unnoted_interruption() {
            all.push(self.interrupted(&Selection::default())?);
        }
        for (stream_id, kept) in &state.kept {
            let stream = self.stream(*stream_id)?;
            if !stream.has_ended() {
                all.extend(self.protections(&stream, kept)?);
            } else if !kept.is_empty() {
                // The stream was deleted after the request's state was loaded.
                all.push(Blocker::new("member", "kept events have just been removed; query again"));
            }
        }
        if let events @ 1.. = state.counted_events() {
            let detail = "a call recorded only how many events it kept; repeat that call, then \
                          run `kimberlite removals settle`";
            all.push(Blocker { events, ..Blocker::new("unknown", detail) });
        }
        for name in self.readers.pending(self.reads, state)? {
            let detail = format!(
                "reader {name:?} has not committed the removal notice; run it, or delete it and \
                 its copies"
            );
            all.push(Blocker { name, ..Blocker::new("reader", detail) });
        }
        for name in prefetching_groups(self.reads, (self.tenant_id, self.now_ns), state)? {
            let detail = format!(
                "the workers of group {name:?} may have prefetched erased events; they discard \
                 them within 4 seconds of the erasure"
            );
            all.push(Blocker { name, ..Blocker::new("worker", detail) });
        }
        self.add_filings(state, &mut all)?;
        let pending = self.members.iter().filter(|m| m.compacted_through < state.position);
        for MemberProgress { name, obstacle, .. } in pending {
            let who = if name.is_empty() { "the database" } else { name };
            let why = match obstacle.as_str() {
                "" => "`kimberlite removals status --now` starts it",
                obstacle => obstacle,
            };
            let detail = format!("{who} has not confirmed the removal; {why}");
            all.push(Blocker { name: name.clone(), ..Blocker::new("member", detail) });
        }
        self.add_generations(state, &mut all)?;
        Ok(all)
    }

    /// Adds the work that the database or a person has yet to do. A blocker in `all` may already
    /// explain why the last search waits.
    fn add_filings(&self, state: &RequestState, all: &mut Vec<Blocker>) -> Result<(), Error> {
        let has = |stage| state.filings.iter().any(|filing| filing.stage == stage);
        let (name, when) = match self.reads.applied.is_removal_enabled() {
            true => ("", "by itself"),
            false => ("disabled", "once removal is enabled"),
        };
        let own_work = |kind, what: &str| Blocker {
            name: name.to_string(),
            ..Blocker::new(kind, format!("{what}; the database continues {when}"))
        };
        if has(Stage::Erasing) {
            all.push(own_work("erasing", "events are being erased"));
        } else if has(Stage::Waiting) {
            for name in busy_groups(self.reads, self.tenant_id, state)? {
                if !all.iter().any(|it| matches!(it.kind, "reader" | "worker") && it.name == name) {
                    let detail = format!(
                        "the workers of group {name:?} may still be deriving events from the \
                         erased ones; let them catch up, or stop them"
                    );
                    all.push(Blocker { name, ..Blocker::new("reader", detail) });
                }
            }
        }
        if all.is_empty() && (has(Stage::Waiting) || has(Stage::Searched) || state.is_changing) {
            all.push(own_work("search", "the last search is pending"));
        }
        if let events @ 1.. = state.filings.iter().map(Filing::undecided).sum() {
            let detail = "the subjects have new events, which were not erased; run `kimberlite \
                          removals resolve` with --erase-new or --keep-new";
            all.push(Blocker { events, ..Blocker::new("new_events", detail) });
        }
        for filing in state.filings.iter().filter(|filing| filing.unconfirmed() > 0) {
            let unmatched = (0..filing.subjects).filter(|index| !filing.matched.contains(*index));
            let numbers = Vec::from_iter(unmatched.take(10).map(|index| (index + 1).to_string()));
            let detail = format!(
                "no event matched {} of a call's {} subjects (number {}); erase any misspelled one \
                 under this reference, then run `kimberlite removals resolve` with \
                 --accept-unmatched",
                filing.unconfirmed(),
                filing.subjects,
                numbers.join(", ")
            );
            all.push(Blocker::new("unmatched", detail));
        }
        Ok(())
    }

    fn stream(&self, stream_id: u64) -> Result<Arc<Stream>, Error> {
        let mut finder = StreamFinder::new(&self.reads.applied, &self.reads.loader, self.tenant_id);
        finder.find(stream_id, 0)?.ok_or_else(|| stream_not_found(self.tenant_id, stream_id))
    }

    fn interrupted(&self, selection: &Selection) -> Result<Blocker, Error> {
        let stream = match selection.stream_id {
            0 => String::new(),
            // A restore may have left the call without its stream.
            stream_id => {
                self.stream(stream_id).map(|s| s.identity.name.clone()).unwrap_or_default()
            }
        };
        let detail = "a call has not finished; repeat it with the same options, and run \
                      `kimberlite removals settle` if this remains";
        Ok(Blocker { stream, ..Blocker::new("interrupted", detail) })
    }

    fn protections(&self, stream: &Stream, kept: &OffsetSet) -> Result<Vec<Blocker>, Error> {
        let (loader, identity) = (&self.reads.loader, &stream.identity);
        let holds = [0, identity.stream_id].map(|scope| self.holds.get(&scope));
        let holds = Vec::from_iter(holds.into_iter().flatten());
        let period_from_ns = self.rules.period_from_ns(stream);
        let (mut counts, mut newest_ns) = (BTreeMap::<Reason<'_>, u64>::new(), 0);
        let (mut next, mut page) = (stream.first_offset(), None);
        while let Some(range) = kept.within(next..u64::MAX).next()
            && let Some(&block) = loader.find_blocks(stream, &mut page, range, 0)?.first()
        {
            (self.check)()?;
            (next, newest_ns) = (block.end_offset(), block.timestamp_ns);
            let by_time = match period_from_ns {
                Some(from_ns) if block.timestamp_ns >= from_ns => Some(Reason::Period),
                Some(_) if self.rules.time.suspension.is_some() => Some(Reason::Suspension),
                _ => None,
            };
            let bytes;
            let mut subjects = Vec::new();
            if !holds.is_empty() {
                bytes = loader.load_checked(stream, &[block])?;
                let section = parse_block(&bytes)?.attributes();
                subjects = column_values(section, Attribute::Subject, block.count)?;
            }
            for offset in kept.within(block.first_offset..next).flatten() {
                let subject = subjects.get((offset - block.first_offset) as usize).copied();
                let mut reasons = Vec::from_iter(by_time);
                for subject in subject.filter(|s| !s.is_empty()).into_iter().chain([&b""[..]]) {
                    let names = holds.iter().filter_map(|names| names.get(subject)).flatten();
                    reasons.extend(names.map(|name| Reason::Hold(name)));
                }
                reasons.resize(reasons.len().max(1), Reason::NotRepeated);
                reasons.into_iter().for_each(|reason| *counts.entry(reason).or_default() += 1);
            }
        }
        let period_ns = self.rules.retention.keep_for_ns(identity.stream_id, &identity.name);
        let until_ns = self.rules.time.end_ns(newest_ns, period_ns);
        let row = |(reason, events): (Reason<'_>, u64)| Blocker {
            stream: identity.name.clone(),
            events,
            ..reason.describe(self.rules, until_ns)
        };
        Ok(counts.into_iter().map(row).collect())
    }

    fn add_generations(&self, state: &RequestState, all: &mut Vec<Blocker>) -> Result<(), Error> {
        let (index, newest) = (self.reads.loader.index(), self.rules.position);
        for BackupState { location, generations, .. } in &self.backups {
            let copy = parse_copy(location);
            if copy.is_some_and(|(tenant_id, _)| tenant_id != self.tenant_id) {
                continue;
            }
            for generation in generations {
                let mut may_contain = generation.clean_through < state.earlier_removal;
                for (stream_id, (lowest, position)) in &state.removed {
                    if !may_contain && generation.clean_through < *position {
                        let end = generation.position.min(newest);
                        let stream = self.stream(*stream_id)?;
                        may_contain = match stream.has_ended() {
                            true => stream.identity.created_at < end,
                            false => stream.end_at(index, end)? > *lowest,
                        };
                    }
                }
                if let Some((lowest, position)) = state.removed_subjects
                    && !may_contain
                    && generation.clean_through < position
                {
                    let end = generation.position.min(newest);
                    let stream = stored_subjects::stream(self.reads, self.tenant_id);
                    may_contain = stream.map_or(Ok(u64::MAX), |it| it.end_at(index, end))? > lowest;
                }
                if let Some((tenant_id, name)) = copy.filter(|_| may_contain) {
                    let detail = format!(
                        "a move's copy {name:?} may contain removed events; finish the move \
                         (`kimberlite tenants finish-move {tenant_id}`), or run `kimberlite \
                         tenants forget-copy` once the copy is deleted. Keep a database that has \
                         since replaced it at that path"
                    );
                    all.push(Blocker { name: name.to_string(), ..Blocker::new("copy", detail) });
                } else if may_contain && location == UNLISTED_BACKUPS {
                    let detail = "the database was restored or repaired, so it may not know all \
                                  earlier backups; delete those that are not listed, then run \
                                  `kimberlite removals forget-backup unlisted-backups`";
                    all.push(Blocker { name: location.clone(), ..Blocker::new("backup", detail) });
                } else if may_contain {
                    let name = format!("generation {} of {location}", generation.number);
                    let detail = format!(
                        "backup {name} may contain removed events; renew the backup (--renew \
                         now), delete this generation (see --list), and run or add the backup \
                         again. If it cannot be renewed, as after a restore, delete and forget the \
                         whole backup"
                    );
                    all.push(Blocker { name, ..Blocker::new("backup", detail) });
                }
            }
        }
        Ok(())
    }
}

impl Reason<'_> {
    fn describe(self, rules: &Rules, until_ns: u64) -> Blocker {
        match self {
            Reason::Hold(name) => {
                let detail = format!("the hold {name:?} protects them until it is released");
                Blocker { name: name.to_string(), ..Blocker::new("hold", detail) }
            }
            Reason::Period => {
                let until_ns = until_ns.min(i64::MAX.cast_unsigned());
                let end = format_seconds(until_ns);
                let detail = format!("a retention period protects them until {end}");
                Blocker { until_ns, ..Blocker::new("period", detail) }
            }
            Reason::Suspension => {
                let detail = rules.time.suspension.map(|suspension| suspension.to_string());
                Blocker::new("suspension", detail.unwrap_or_default())
            }
            Reason::NotRepeated => {
                let detail = "nothing protects them now; run `kimberlite removals resolve` with \
                              --erase-kept";
                Blocker::new("repeat", detail)
            }
        }
    }
}

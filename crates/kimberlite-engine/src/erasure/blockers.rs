//! What keeps each request open, under the current rules, readers, members and backups.

use std::sync::Arc;

use kimberlite_proof::{GIVEN_UP_REFERENCE, Hash};
use kimberlite_wire::Error;

use super::advance::advance_for_query;
use super::copies::Copies;
use super::protections::Protections;
use super::records;
use super::waits::{Recipients, Wait, WaitReason};
use crate::backup_report::{known_backups, member_reports};
use crate::clock::format_seconds;
use crate::read::{ReadPath, StreamFinder};
use crate::removal::members::MemberProgress;
use crate::removal::removal_path::RemovalPath;
use crate::sql::Blocker;
use crate::state::{ErasureRequest, Filing, Selection, Stage, Stream, stream_not_found};
use crate::sync::lock;
use crate::wait::block_on;

/// A request with its blockers. It is complete if there are none.
pub(super) struct Examined {
    pub(super) hash: Hash,
    pub(super) request: Arc<ErasureRequest>,
    pub(super) blockers: Vec<Blocker>,
}

/// The tenant's requests in order, or only the one with this hash. `check` fails once the query
/// must stop.
pub(super) fn examine(
    path: &Arc<RemovalPath>,
    tenant_id: u64,
    only: Option<Hash>,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<Vec<Examined>, Error> {
    if let Err(error) = block_on(advance_for_query(path, tenant_id, only)) {
        tracing::debug!(%error, "an erasure request was not advanced");
    }
    let reads = &*path.reads;
    let mut requests = match only {
        Some(hash) => vec![(hash, records::load(reads, tenant_id, hash)?)],
        None => records::load_all(reads, tenant_id)?,
    };
    // Blocks that were given up have a record for the access report, but are nobody's request.
    requests.retain(|(hash, request)| request.exists() && *hash != GIVEN_UP_REFERENCE);
    if requests.is_empty() {
        return Ok(Vec::new());
    }
    let mut members =
        path.member_progress(tenant_id, requests.iter().map(|(_, it)| it.position))?;
    let reports = block_on(member_reports(path, Vec::new()))?;
    for silent in reports.silent {
        match members.iter_mut().find(|member| member.name == silent.name) {
            Some(member) => *member = silent,
            None => members.push(silent),
        }
    }
    let backups = known_backups(path, reports.files)?.0.all().cloned().collect();
    let rules = path.rules(tenant_id);
    let mut situation = Situation {
        path,
        reads,
        tenant_id,
        protections: Protections::new(reads, &rules, check),
        recipients: Recipients::load(reads, tenant_id, path.read_clock().wall_ns),
        members,
        copies: Copies { reads, tenant_id, backups },
    };
    let mut all = Vec::new();
    for (hash, request) in requests {
        check()?;
        let blockers = situation.blockers(&request)?;
        all.push(Examined { hash, request, blockers });
    }
    Ok(all)
}

/// Everything that can block a tenant's requests.
struct Situation<'a> {
    path: &'a RemovalPath,
    reads: &'a ReadPath,
    tenant_id: u64,
    protections: Protections<'a>,
    recipients: Recipients<'a>,
    members: Vec<MemberProgress>,
    copies: Copies<'a>,
}

impl Situation<'_> {
    fn blockers(&mut self, request: &ErasureRequest) -> Result<Vec<Blocker>, Error> {
        let mut all = Vec::new();
        let lost = request.filings.iter().filter(|filing| filing.is_lost);
        let unfinished = request.unfinished.iter().map(|call| &call.selection);
        for selection in unfinished.chain(lost.map(|filing| &filing.selection)) {
            all.push(self.interrupted(selection));
        }
        if request.has_unnoted_interruption() {
            all.push(self.interrupted(&Selection::default()));
        }
        for (stream_id, kept) in &request.kept {
            let stream = self.stream(*stream_id)?;
            let found = match stream.has_ended() {
                true => Vec::new(),
                false => self.protections.blockers(&stream, kept)?,
            };
            if found.is_empty() {
                // The events have expired since the record was loaded.
                all.push(Blocker::new("member", "kept events have just been removed; query again"));
            }
            all.extend(found);
        }
        if let events @ 1.. = request.counted_events() {
            let detail = "a call recorded only how many events it kept; repeat that call, then \
                          run `kimberlite removals settle`";
            all.push(Blocker { events, ..Blocker::new("unknown", detail) });
        }
        all.extend(self.recipients.waits(request)?.into_iter().map(describe_wait));
        self.add_own_work(request, &mut all);
        add_decisions(request, &mut all);
        let pending = self.members.iter().filter(|m| m.compacted_through < request.position);
        for MemberProgress { name, obstacle, .. } in pending {
            let who = if name.is_empty() { "the database" } else { name };
            let why = match obstacle.as_str() {
                "" => "`kimberlite removals status --now` starts it",
                obstacle => obstacle,
            };
            let detail = format!("{who} has not confirmed the removal; {why}");
            all.push(Blocker { name: name.clone(), ..Blocker::new("member", detail) });
        }
        all.extend(self.copies.blockers(request)?);
        debug_assert!(!all.is_empty() || !(request.has_open_filing() || request.has_kept()));
        Ok(all)
    }

    /// Adds the work that the database has yet to do. A blocker in `all` may already explain why
    /// the last search waits.
    fn add_own_work(&self, request: &ErasureRequest, all: &mut Vec<Blocker>) {
        let key = (self.tenant_id, request.reference.clone());
        let stopped = lock(&self.path.stopped_requests).get(&key).cloned();
        let damage = stopped.filter(|_| !self.reads.loader.damage().places().is_empty());
        let (name, when) = match (self.reads.applied.is_removal_enabled(), damage) {
            (true, None) => ("", "by itself".to_owned()),
            (true, Some(damage)) => {
                ("damaged", format!("only once this damage is repaired or given up: {damage}"))
            }
            (false, _) => ("disabled", "once removal is enabled".to_owned()),
        };
        let own_work = |kind, what: &str| Blocker {
            name: name.to_string(),
            ..Blocker::new(kind, format!("{what}; the database continues {when}"))
        };
        let is_searching = request.awaits_last_search() || request.has_stage(Stage::Searched);
        if request.has_stage(Stage::Erasing) {
            all.push(own_work("erasing", "events are being erased"));
        } else if is_searching && all.is_empty() {
            all.push(own_work("search", "the last search is pending"));
        }
    }

    fn stream(&self, stream_id: u64) -> Result<Arc<Stream>, Error> {
        let mut finder = StreamFinder::new(&self.reads.applied, &self.reads.loader, self.tenant_id);
        finder.find(stream_id, 0)?.ok_or_else(|| stream_not_found(self.tenant_id, stream_id))
    }

    fn interrupted(&self, selection: &Selection) -> Blocker {
        let stream = match selection.stream_id {
            0 => String::new(),
            // A restore may have left the call without its stream.
            stream_id => {
                self.stream(stream_id).map(|s| s.identity.name.clone()).unwrap_or_default()
            }
        };
        let detail = "a call has not finished; repeat it with the same options, and run \
                      `kimberlite removals settle` if this remains";
        Blocker { stream, ..Blocker::new("interrupted", detail) }
    }
}

fn describe_wait(Wait { name, reason }: Wait) -> Blocker {
    match reason {
        WaitReason::Notices => {
            let detail = format!(
                "reader {name:?} has not committed the removal notice; run it, or delete it and \
                 its copies"
            );
            Blocker { name, ..Blocker::new("reader", detail) }
        }
        WaitReason::Running => {
            let detail = format!(
                "the workers of group {name:?} may still be deriving events from the erased ones; \
                 let them catch up, or stop them"
            );
            Blocker { name, ..Blocker::new("reader", detail) }
        }
        WaitReason::Lapsed { until_ns } => {
            let detail = format!(
                "a worker of group {name:?} may be gone without having finished; its last \
                 append can arrive until {}",
                format_seconds(until_ns)
            );
            Blocker { name, until_ns, ..Blocker::new("worker", detail) }
        }
    }
}

/// Adds the decisions that a person has yet to make.
fn add_decisions(request: &ErasureRequest, all: &mut Vec<Blocker>) {
    if let events @ 1.. = request.filings.iter().map(Filing::undecided).sum() {
        let detail = "the subjects have new events, which were not erased; run `kimberlite \
                      removals resolve` with --erase-new or --keep-new";
        all.push(Blocker { events, ..Blocker::new("new_events", detail) });
    }
    for filing in &request.filings {
        if let events @ 1.. = filing.undecided_similar().events {
            let detail = "a spelling that differs from a subject only in case or spaces has \
                          events; `kimberlite erase --dry-run` with the subjects names it. Erase \
                          it under this reference, or if it is another person, run `kimberlite \
                          removals resolve` with --accept-similar";
            all.push(Blocker { events, ..Blocker::new("similar", detail) });
        }
        if filing.unconfirmed() > 0 {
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
    }
}

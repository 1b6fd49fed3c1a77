//! The operation `erase`.

use std::sync::Arc;

use kimberlite_proof::{Erase, Hash, LedgerRecord, reference_hash};
use kimberlite_wire::attributes::check_name;
use kimberlite_wire::{EraseRequest, EraseResponse, Error, ErrorCode, Operation, Response};
use serde_json::{Value, json};

use super::erase_search::EraseSearch;
use super::removal_path::RemovalPath;
use super::task::{Tally, Task};
use crate::caller::Caller;
use crate::ledger::cover_audit;
use crate::queue::Deadline;
use crate::read::{ReadPath, visit_removals};
use crate::response::{EngineResponse, OperationResult};
use crate::state::{OffsetSet, Stream, parse_block, stream_names};

/// How much of `_audit` one step searches.
const AUDIT_STEP_BYTES: usize = 4 << 20;

/// How many ranges the closing audit record lists. The ledger has all of them.
const AUDITED_RANGES: usize = 1_024;

/// What has been erased under one reference.
#[derive(Default)]
pub(super) struct Receipt {
    pub(super) erased: Tally,
    /// The protected events, according to the newest closing record.
    pub(super) kept: u64,
    shared: u64,
    unsalted: u64,
    /// The position of its newest record in the ledger; 0 if there is none.
    pub(super) position: u64,
    /// The scope of the newest record, if that is a closing one.
    pub(super) closed_stream: Option<u64>,
}

impl Receipt {
    pub(super) fn load(reads: &ReadPath, tenant_id: u64, reference: Hash) -> Result<Self, Error> {
        let mut receipt = Receipt::default();
        let Some(ledger) = reads.applied.catalogue().ledger(tenant_id).cloned() else {
            return Ok(receipt);
        };
        let positions = 0..reads.applied.position() + 1;
        visit_removals(&reads.loader, &ledger, positions, Some(reference), |removal| {
            if let LedgerRecord::Erase(record) = &removal.record {
                receipt.add(record);
                receipt.position = removal.position;
            }
            true
        })?;
        Ok(receipt)
    }

    pub(super) fn add(&mut self, record: &Erase) {
        for range in &record.ranges {
            self.erased.add(record.stream_id, range.first_offset, range.end_offset);
        }
        match record.is_closing() {
            true => self.kept = record.survivors,
            false => self.shared += record.survivors,
        }
        self.unsalted += record.unsalted;
        self.closed_stream = record.is_closing().then_some(record.stream_id);
    }

    /// Whether a call needs a closing record. That record makes compaction and restores cover
    /// earlier expiries, whose events the search could not see.
    pub(super) fn needs_closing(&self, task: &Task, closing: &Erase) -> bool {
        let last = task.path.reads.applied.catalogue().removals.last_of(task.tenant_id);
        (self.closed_stream, self.kept) != (Some(closing.stream_id), closing.survivors)
            || self.position < last.expiry
    }
}

pub(crate) async fn erase(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    request: EraseRequest,
    deadline: Deadline,
) -> OperationResult {
    let mut task = Task::new(path, caller, deadline);
    task.authorize(Operation::Erase)?;
    check(&request)?;
    let mut earlier = None;
    let mut response = loop {
        if let Some(response) = attempt(&mut task, &request, &mut earlier).await? {
            break response;
        }
    };
    if !request.dry_run {
        if cover_audit(&task.path.ledgers, &task.caller, &mut task.deadline).await? {
            let catalogue = task.path.reads.applied.catalogue();
            response.audit_stream_id = catalogue.audit(task.tenant_id)?.identity.stream_id;
        }
        task.finish().await?;
    }
    Ok(EngineResponse::new(Response::Erase(response)))
}

fn check(request: &EraseRequest) -> Result<(), Error> {
    let EraseRequest { reference, subject, prefix, stream_id, offsets, .. } = request;
    check_name("reference", reference)?;
    for (name, value) in [("subject", subject), ("prefix", prefix)] {
        if !value.is_empty() {
            check_name(name, value)?;
        }
    }
    Err(Error::invalid(match *stream_id {
        0 if !offsets.is_empty() => "offsets needs a stream",
        0 if subject.is_empty() => "the erasure has neither a subject nor a stream; give one",
        1.. if !prefix.is_empty() => "the erasure has both a stream and a prefix; give only one",
        _ if reference == subject => {
            "reference is the subject, but it is kept permanently; use a request number"
        }
        _ => return Ok(()),
    }))
}

/// Searches and erases; `None` if the tenant's rules changed meanwhile.
async fn attempt(
    task: &mut Task,
    request: &EraseRequest,
    earlier: &mut Option<u64>,
) -> Result<Option<EraseResponse>, Error> {
    let (tenant_id, reference) = (task.tenant_id, reference_hash(&request.reference));
    let (rules, wanted) = (task.begin().await?, request.clone());
    let position = rules.position;
    let prepared = task.run(move |reads| {
        let (streams, offsets) = select(reads, tenant_id, &wanted, position)?;
        let only = streams.first().filter(|_| wanted.stream_id != 0);
        let genesis = only.map(|stream| stream.identity.genesis()).unwrap_or_default();
        let search = EraseSearch::new(reference, (streams, &wanted.subject, offsets), rules);
        Ok((search.narrow(&reads.loader), Receipt::load(reads, tenant_id, reference)?, genesis))
    });
    let (mut search, mut receipt, genesis) = prepared.await?;
    let erased_earlier = *earlier.get_or_insert(receipt.erased.events);
    while !search.is_done() {
        let (records, rest) = task.run(move |r| Ok((search.step(&r.loader)?, search))).await?;
        search = rest;
        let before = receipt.erased.events;
        records.iter().for_each(|record| receipt.add(record));
        let (name, events) = (&request.reference, receipt.erased.events - before);
        let audit = json!({ "event": "events_erased", "reference": name, "events": events });
        let records = records.into_iter().map(LedgerRecord::Erase).collect();
        if events > 0 && !request.dry_run && task.record(records, vec![], audit).await?.is_none() {
            return Ok(None);
        }
    }
    let (stream_id, survivors) = (request.stream_id, search.kept.events);
    let closing = Erase { reference, stream_id, genesis, survivors, ..Erase::default() };
    let closes = !request.dry_run && receipt.needs_closing(task, &closing);
    let response = EraseResponse {
        erased: receipt.erased.events,
        erased_earlier,
        kept: search.kept.events,
        shared: receipt.shared,
        unsalted: receipt.unsalted,
        audit_records: count_mentions(task, &request.subject).await?,
        truncated: receipt.erased.is_truncated || search.kept.is_truncated,
        ranges: receipt.erased.ranges,
        kept_ranges: search.kept.ranges,
        position,
        ..EraseResponse::default()
    };
    let records = Vec::from_iter(closes.then_some(LedgerRecord::Erase(closing)));
    let recorded = task.record(records, vec![], closing_audit(request, &response)).await?;
    Ok(recorded.map(|audit_offset| EraseResponse { audit_offset, ..response }))
}

/// The streams to search, ordered by id, and the offsets.
fn select(
    reads: &ReadPath,
    tenant_id: u64,
    request: &EraseRequest,
    position: u64,
) -> Result<(Vec<Arc<Stream>>, OffsetSet), Error> {
    let all = std::iter::once(0..u64::MAX).collect();
    if request.stream_id == 0 {
        let (prefix, catalogue) = (stream_names::fold(&request.prefix), reads.applied.catalogue());
        let names = catalogue.live(tenant_id)?.names_from(&prefix);
        let named = names.take_while(|(name, _)| name.starts_with(&prefix));
        let mut streams: Vec<_> = named.map(|(_, stream)| stream.clone()).collect();
        drop(catalogue);
        streams.sort_by_cached_key(|stream| stream.identity.stream_id);
        return Ok((streams, all));
    }
    let stream = reads.applied.catalogue().client_stream(tenant_id, request.stream_id)?.clone();
    let (name, end) = (&stream.identity.name, stream.end_at(reads.loader.index(), position)?);
    if let Some(offset) = request.offsets.iter().find(|offset| **offset >= end) {
        let detail = format!("offsets contains {offset}, but stream {name:?} has {end} events");
        return Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(end));
    }
    let listed = request.offsets.iter().map(|&offset| offset..offset + 1);
    Ok((vec![stream], if request.offsets.is_empty() { all } else { listed.collect() }))
}

/// The record that a receipt proves. It does not name the subject.
fn closing_audit(request: &EraseRequest, done: &EraseResponse) -> Value {
    let ranges = done.ranges.iter().take(AUDITED_RANGES);
    let ranges: Vec<_> = ranges.map(|r| [r.stream_id, r.first_offset, r.end_offset]).collect();
    json!({
        "event": if request.dry_run { "erasure_previewed" } else { "erasure_completed" },
        "reference": request.reference,
        "scope": { "stream_id": request.stream_id, "prefix": request.prefix },
        "position": done.position,
        "erased": done.erased,
        "erased_earlier": done.erased_earlier,
        "kept": done.kept,
        "shared": done.shared,
        "unsalted": done.unsalted,
        "audit_records": done.audit_records,
        "ranges": ranges,
        "truncated": done.ranges.len() > AUDITED_RANGES,
    })
}

/// Counts the audit records that contain the subject as a JSON string or an SQL literal.
async fn count_mentions(task: &mut Task, subject: &str) -> Result<u64, Error> {
    let trail = task.path.reads.applied.catalogue().audit(task.tenant_id)?.clone();
    let literal = json!(format!("'{}'", subject.replace('\'', "''"))).to_string();
    let needles = [&json!(subject).to_string(), &literal[1..literal.len() - 1]]
        .map(|needle| memchr::memmem::Finder::new(needle).into_owned());
    let (mut rest, mut count) = (trail.first_offset()..trail.head().0, 0);
    while !rest.is_empty() && !subject.is_empty() {
        let (trail, needles, offsets) = (trail.clone(), needles.clone(), rest.clone());
        let step = task.run(move |ReadPath { loader, .. }| {
            let blocks = loader.find_blocks(&trail, &mut None, offsets, AUDIT_STEP_BYTES)?;
            let (bytes, mut at, mut count) = (loader.load_checked(&trail, &blocks)?, 0, count);
            for block in &blocks {
                let records = parse_block(&bytes[at..])?.events();
                count += records.filter(|r| needles.iter().any(|n| n.find(r).is_some())).count();
                at += block.len();
            }
            Ok((blocks.last().map_or(u64::MAX, |block| block.end_offset()), count))
        });
        (rest.start, count) = step.await?;
    }
    Ok(count as u64)
}

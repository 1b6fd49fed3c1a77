//! The last search of an erasure request, which finds the events that were written while it ran.

use std::collections::BTreeMap;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::Hash;
use kimberlite_wire::Error;

use super::pending_readers::{NotifiedReaders, busy_groups, prefetching_groups};
use super::request::RequestState;
use super::stored_subjects::load;
use crate::read::ReadPath;
use crate::removal::erase_search::EraseSearch;
use crate::removal::part::Part;
use crate::removal::rules::Rules;
use crate::state::{Filing, Stage};

/// The filings that one commit changes.
const FILINGS_PER_COMMIT: usize = 256;

/// Makes the searches that are due. Returns the request and its filings that must be noted; `None`
/// if there are none. With `recounts`, it also notices that new events have been removed since.
pub(super) fn next_stages(
    reads: &ReadPath,
    (tenant_id, reference): (u64, Hash),
    now_ns: u64,
    recounts: bool,
) -> Result<Option<(RequestState, Vec<Filing>)>, Error> {
    let last_removal = reads.applied.catalogue().removals.last_of(tenant_id).any;
    let needs_recount = |filing: &Filing| {
        recounts && filing.stage == Stage::Found && last_removal > filing.searched
    };
    if !may_be_due(reads, (tenant_id, reference), &needs_recount) {
        return Ok(None);
    }
    let state = RequestState::load(reads, tenant_id, reference)?;
    let is_ready = is_ready(reads, (tenant_id, now_ns), &state)?;
    // A reader commits after its writes, so this position must be taken after the readers' places.
    let position = reads.applied.position();
    let mut search = NewEvents { reads, tenant_id, reference, seen: BTreeMap::new() };
    let mut changed = Vec::new();
    for before in &state.filings {
        let is_due = (before.stage == Stage::Waiting && is_ready) || needs_recount(before);
        let mut filing = before.clone();
        if is_due || before.stage == Stage::Erasing {
            match load(reads, tenant_id, before)? {
                Some(subjects) if is_due => search.update(&mut filing, subjects, position)?,
                Some(_) => {}
                None => filing = Filing { stored_in: 0, ..before.abandoned() },
            }
        }
        changed.extend((filing != *before || filing.stage == Stage::Searched).then_some(filing));
        if changed.len() == FILINGS_PER_COMMIT {
            break;
        }
    }
    Ok((!changed.is_empty()).then_some((state, changed)))
}

/// Rules out work from memory alone, because a hold can keep a request open for years.
fn may_be_due(
    reads: &ReadPath,
    request: (u64, Hash),
    needs_recount: &dyn Fn(&Filing) -> bool,
) -> bool {
    let catalogue = reads.applied.catalogue();
    let Some(notes) = catalogue.removals.notes.requests.get(&request) else { return false };
    let has_kept = notes.kept.iter().any(|(stream_id, kept)| {
        catalogue.stream(*stream_id).is_some_and(|stream| {
            kept.within(stream.first_offset()..u64::MAX).any(|range| !stream.was_erased(range))
        })
    });
    notes.filings.iter().any(|filing| match filing.stage {
        Stage::Erasing | Stage::Searched => true,
        Stage::Waiting => !has_kept,
        Stage::Found | Stage::Done => needs_recount(filing),
    })
}

/// Whether nobody can still be deriving events from those that the request selects.
fn is_ready(reads: &ReadPath, tenant: (u64, u64), state: &RequestState) -> Result<bool, Error> {
    Ok(!state.has_kept()
        && !state.is_erasing()
        && NotifiedReaders::load(reads, tenant.0).pending(reads, state)?.is_empty()
        && prefetching_groups(reads, tenant, state)?.is_empty()
        && busy_groups(reads, tenant.0, state)?.is_empty())
}

/// Counts new events, each once even if several filings select it.
struct NewEvents<'a> {
    reads: &'a ReadPath,
    tenant_id: u64,
    reference: Hash,
    seen: BTreeMap<u64, OffsetSet>,
}

impl NewEvents<'_> {
    /// Makes a filing's last search at a position, or else counts its findings again.
    fn update(
        &mut self,
        filing: &mut Filing,
        subjects: Vec<String>,
        position: u64,
    ) -> Result<(), Error> {
        let is_recount = filing.stage == Stage::Found;
        if !is_recount {
            filing.searched = position;
        }
        filing.new_events =
            self.count(Part { filing: filing.clone(), subjects, is_filed: true })?;
        filing.stage = match filing.new_events {
            0 if is_recount => Stage::Waiting,
            0 => Stage::Searched,
            _ => Stage::Found,
        };
        Ok(())
    }

    fn count(&mut self, part: Part) -> Result<u64, Error> {
        let (request, rules) =
            ((self.tenant_id, self.reference), Rules::none(part.filing.searched));
        let search = EraseSearch::of_filing(self.reads, request, &part, BTreeMap::new(), rules)?;
        let mut search = search.changed_after(part.filing.position);
        let mut count = 0;
        while !search.is_done() {
            for record in search.step(&self.reads.loader)? {
                let seen = self.seen.entry(record.stream_id).or_default();
                for range in &record.ranges {
                    let offsets = range.first_offset..range.end_offset;
                    let known = OffsetSet::from_iter(seen.within(offsets.clone())).count();
                    count += offsets.end - offsets.start - known;
                    seen.insert(offsets);
                }
            }
        }
        Ok(count)
    }
}

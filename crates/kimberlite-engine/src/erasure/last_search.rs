//! The last search of an erasure request, which finds the events that were written while it ran.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::Hash;
use kimberlite_wire::Error;

use super::matching::similar_spellings;
use super::waits::Recipients;
use super::{records, stored_subjects};
use crate::read::ReadPath;
use crate::removal::erase_search::EraseSearch;
use crate::removal::part::Part;
use crate::removal::rules::Rules;
use crate::state::{ErasureRequest, Filing, Similar, Stage, Transition};

/// The filings that one commit changes.
const FILINGS_PER_COMMIT: usize = 256;

/// A request, and those of its filings that must be committed.
pub(super) struct NextStages {
    pub(super) request: Arc<ErasureRequest>,
    pub(super) changed: Vec<Filing>,
}

/// Makes the searches that are due; `None` if they change nothing. With `recounts`, it also notices
/// that the events which await a decision have been removed since.
pub(super) fn next_stages(
    reads: &ReadPath,
    (tenant_id, reference): (u64, Hash),
    now_ns: u64,
    recounts: bool,
) -> Result<Option<NextStages>, Error> {
    let request = records::load(reads, tenant_id, reference)?;
    let is_ready = request.awaits_last_search()
        && Recipients::load(reads, tenant_id, now_ns).waits(&request)?.is_empty();
    // A reader commits after its writes, so this position must be taken after the readers' places.
    let position = reads.applied.position();
    let last_removal = reads.applied.catalogue().removals.last_of(tenant_id).any;
    let mut search = LastSearch { reads, tenant_id, reference, position, seen: BTreeMap::new() };
    let mut changed = Vec::new();
    for before in &request.filings {
        let is_due = match before.stage() {
            Stage::Erasing | Stage::Searched => true,
            Stage::Similar => recounts,
            Stage::Waiting => is_ready && before.awaits_search(),
            Stage::Found => recounts && last_removal > before.searched,
            Stage::Done => false,
        };
        if !is_due {
            continue;
        }
        let mut filing = before.clone();
        if let Some(transition) = search.examine(before)? {
            filing.apply(transition);
        }
        if filing != *before || filing.stage() == Stage::Searched {
            changed.push(filing);
        }
        if changed.len() == FILINGS_PER_COMMIT {
            break;
        }
    }
    Ok((!changed.is_empty()).then_some(NextStages { request, changed }))
}

struct LastSearch<'a> {
    reads: &'a ReadPath,
    tenant_id: u64,
    reference: Hash,
    position: u64,
    /// By stream, the new events so far. Each counts once, even if several filings select it.
    seen: BTreeMap<u64, OffsetSet>,
}

impl LastSearch<'_> {
    /// What happens to a filing that is due.
    fn examine(&mut self, filing: &Filing) -> Result<Option<Transition>, Error> {
        if filing.stage() == Stage::Searched {
            return Ok(None);
        }
        let Some(subjects) = stored_subjects::load(self.reads, self.tenant_id, filing)? else {
            return Ok(Some(Transition::SubjectsLost));
        };
        let part = Part { filing: filing.clone(), subjects, is_filed: true };
        Ok(match filing.stage() {
            Stage::Similar => {
                let (_, similar) = self.search(&part, self.position, &mut BTreeMap::new())?;
                Some(Transition::SimilarCounted(similar))
            }
            Stage::Waiting if part.subjects.is_empty() => Some(Transition::Passed),
            Stage::Waiting => {
                let (new_events, similar) = self.count_new(&part, self.position)?;
                Some(Transition::Searched { position: self.position, new_events, similar })
            }
            Stage::Found => Some(Transition::NewCounted(self.count_new(&part, filing.searched)?.0)),
            Stage::Erasing | Stage::Searched | Stage::Done => None,
        })
    }

    fn count_new(&mut self, part: &Part, position: u64) -> Result<(u64, Similar), Error> {
        let mut seen = std::mem::take(&mut self.seen);
        let found = self.search(part, position, &mut seen);
        self.seen = seen;
        found
    }

    /// Counts the subjects' events up to a position that `seen` lacks, and the similar spellings.
    fn search(
        &self,
        part: &Part,
        position: u64,
        seen: &mut BTreeMap<u64, OffsetSet>,
    ) -> Result<(u64, Similar), Error> {
        let request = (self.tenant_id, self.reference);
        let rules = Rules::none(position);
        let mut search = EraseSearch::of_filing(self.reads, request, part, BTreeMap::new(), rules)?;
        // The older events matter only if some of them may have a similar spelling.
        if part.filing.similar == Some(Similar::default()) {
            search = search.changed_after(part.filing.position);
        }
        let mut count = 0;
        while !search.is_done() {
            for record in search.step(&self.reads.loader)? {
                let seen = seen.entry(record.stream_id).or_default();
                for range in &record.ranges {
                    let offsets = range.first_offset..range.end_offset;
                    let known = OffsetSet::from_iter(seen.within(offsets.clone())).count();
                    count += offsets.end - offsets.start - known;
                    seen.insert(offsets);
                }
            }
        }
        Ok((count, similar_spellings(&search.subjects)))
    }
}

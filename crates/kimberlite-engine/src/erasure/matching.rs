//! Which of a call's subjects have matched nothing, and which have similar spellings.

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::Error;

use super::stored_subjects;
use crate::read::ReadPath;
use crate::removal::subject_matches::SubjectMatches;
use crate::state::{Filing, Similar, Stage};

/// An unmatched subject is looked for in this many of the request's newest open filings.
const COMPARED_FILINGS: usize = 1_024;

/// The indexes of the subjects for which a search has found events.
pub(super) fn matched_subjects(matches: &SubjectMatches) -> OffsetSet {
    let matched = (0..).zip(&matches.findings).filter(|(_, finding)| finding.events > 0);
    matched.map(|(index, _)| index..index + 1).collect()
}

pub(super) fn similar_spellings(matches: &SubjectMatches) -> Similar {
    let counts = matches.findings.iter().map(|finding| finding.similar.len() as u64);
    Similar {
        subjects: counts.clone().filter(|count| *count > 0).count() as u64,
        spellings: counts.sum(),
        events: matches.similar_events.iter().sum(),
    }
}

/// Marks the findings of a filing's unmatched subjects, and returns the indexes of those that
/// repeat a subject which another of the request's filings still stores. That filing counts them.
pub(super) fn find_repeats(
    reads: &ReadPath,
    tenant_id: u64,
    (filing, others): (&Filing, &[Filing]),
    matches: &mut SubjectMatches,
) -> Result<OffsetSet, Error> {
    for (index, finding) in (0..).zip(&mut matches.findings) {
        finding.is_unmatched = !filing.matched.contains(index);
    }
    let mut repeats = OffsetSet::default();
    let is_open = |other: &&Filing| other.id != filing.id && other.stage() < Stage::Searched;
    for other in others.iter().rev().filter(is_open).take(COMPARED_FILINGS) {
        if !matches.findings.iter().any(|finding| finding.is_unmatched) {
            break;
        }
        let names = stored_subjects::load(reads, tenant_id, other)?.unwrap_or_default();
        for (theirs, name) in (0..).zip(names) {
            let Some(ours) = matches.index_of(&name) else { continue };
            let has_matched = other.matched.contains(theirs);
            matches.findings[ours].is_unmatched &= !has_matched;
            if has_matched || other.must_match {
                repeats.insert(ours as u64..ours as u64 + 1);
            }
        }
    }
    Ok(repeats)
}

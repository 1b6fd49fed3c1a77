//! Finds the subjects about which a caller has written.
//!
//! Appends leave no audit record, and an event stores its writer's name but no fingerprint. A token
//! therefore possibly wrote all that was written under the names that the trail shows for it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::{Attribute, Error};

use super::by_caller::CallerFilter;
use super::coverage::{Certainty, Disclosure};
use super::memory::ChargedMemory;
use super::record::AuditRecord;
use super::row::{AccessRow, Tally};
use super::sources::AuditedStreams;
use super::subject_events::ENTRY_BYTES;

/// The names that the records with a caller's fingerprint give to its token.
pub(super) fn token_names(
    trail: &mut BlockReader,
    caller: &CallerFilter,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<BTreeSet<String>, Error> {
    let (mut names, [_, _, fingerprints]) = (BTreeSet::new(), &caller.values);
    let token = CallerFilter::new([None, None, fingerprints.clone()]);
    trail.start(u64::MAX, false);
    for id in trail.table().first_id()..trail.table().count() {
        check()?;
        let json = trail.data(id)?;
        let record = (!token.rules_out(json)).then(|| AuditRecord::parse(id, json)).transpose()?;
        let record = record.filter(|record| token.matches(record));
        names.extend(record.map(|it| it.token.unwrap_or_else(|| it.principal.into_owned())));
    }
    Ok(names)
}

/// A row for each subject and PHI stream. `names` are those of the caller's token, if it has one.
pub(super) fn written_events(
    (caller, names): (&CallerFilter, Option<BTreeSet<String>>),
    period: &RangeInclusive<u64>,
    (audited, state): (&AuditedStreams, &Arc<QueryState>),
    memory: &mut ChargedMemory,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<Vec<(AccessRow, Tally)>, Error> {
    let seen = if names.is_some() { Certainty::PossiblyWritten } else { Certainty::Written };
    let mut rows = Vec::new();
    for stream_id in &audited.stream_ids {
        check()?;
        let Some(table) = audited.directory.open(*stream_id)? else { continue };
        let start = table.first_id_at_or_after(*period.start())?.max(table.first_id());
        let ids = start..table.first_id_at_or_after(period.end().saturating_add(1))?;
        let mut rest = ids.clone();
        let retained = table.clone();
        let runs = std::iter::from_fn(|| {
            Some(retained.take_retained(&mut rest, false)).filter(|run| !run.is_empty())
        });
        let (stream, mut reader) =
            (table.name().into(), BlockReader::new(table, Arc::clone(state)));
        let mut found = BTreeMap::<Vec<u8>, (Disclosure, Tally)>::new();
        reader.start(ids.end.saturating_sub(start), false);
        for id in runs.flatten() {
            check()?;
            let origin = reader.origin(id)?;
            if !(caller.allows(0, origin.written_by) && caller.allows(1, origin.acting_for))
                || names.as_ref().is_some_and(|names| !names.contains(origin.written_by))
            {
                continue;
            }
            let new = Disclosure {
                seen,
                events: 1,
                first_offset: id,
                last_offset: id,
                by_subject: false,
            };
            let tally = Tally { records: 0, ..Tally::of(0, reader.timestamp_ns(id)?, 0) };
            let subject = reader.text_attribute(Attribute::Subject, id)?;
            if let Some(known) = found.get_mut(subject) {
                *known = (known.0.merge(new), known.1.merge(tally));
            } else {
                memory.grow(ENTRY_BYTES + subject.len())?;
                found.insert(subject.to_vec(), (new, tally));
            }
        }
        for (subject, (disclosure, tally)) in found {
            memory.push(&mut rows, (AccessRow::new(&subject, &stream, disclosure), tally))?;
        }
    }
    Ok(rows)
}

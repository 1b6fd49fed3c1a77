//! Finds the events that an expiry must keep, so that it neither frees nor revives a unique value.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_sql::execution::field_keys::FieldPath;
use kimberlite_wire::Error;

use super::events::StreamReader;
use crate::queue::{LapsingOwners, SubjectWatch};
use crate::read::ReadPath;
use crate::state::{Claim, Command, FieldIndex, ReplacedValue, Stream, ValueHash, ValueReleases};

/// The subjects whose newest claims are among a stream's due events.
pub(crate) struct DueOwners {
    stream_id: u64,
    /// One for each subject and index, by the offset of its claim.
    subjects: Vec<DueOwner>,
    /// By index id: the values that due claims have replaced, in the order of those claims.
    replaced: Vec<(u64, Vec<ReplacedValue>)>,
    watch: Arc<SubjectWatch>,
}

/// One subject under one index.
struct DueOwner {
    subject: ValueHash,
    /// The offset of its newest claim.
    offset: u64,
    /// The due events that must not outlive that claim. If it owns a value, these are all of the
    /// subject's. Otherwise they are its older claims, whose values would return.
    dependents: Vec<u64>,
    /// Whether there are more of them, which are not due.
    has_lasting_dependent: bool,
    owns_value: bool,
}

/// A subject's events, as far as the search has come.
#[derive(Default)]
struct History {
    newest: Option<Claim>,
    /// The due events, and whether each is a claim.
    due: Vec<(u64, bool)>,
    has_lasting_event: bool,
    has_lasting_claim: bool,
}

impl DueOwners {
    /// `None` if the stream has no unique index, which reads nothing. Otherwise it reads the due
    /// events, and all other events of the subjects that have a claim among them.
    pub(crate) fn find(
        reads: &ReadPath,
        stream: &Stream,
        due: &OffsetSet,
    ) -> Result<Option<DueOwners>, Error> {
        let indexes = reads.applied.catalogue().unique_indexes_of(stream);
        if indexes.is_empty() || due.is_empty() {
            return Ok(None);
        }
        let watch = Arc::new(SubjectWatch::start(&reads.applied, stream));
        let reader = StreamReader { loader: &reads.loader, stream };
        let mut subjects = Vec::new();
        let mut replaced = Vec::new();
        for index in &indexes {
            let mut values = Vec::new();
            let histories = read_histories(reader, index, due, watch.start, &mut values)?;
            replaced.push((index.id, values));
            let stream_id = stream.identity.stream_id;
            subjects.extend(histories.filter_map(|it| DueOwner::of(it, index, stream_id, due)));
        }
        subjects.sort_unstable_by_key(|owner| owner.offset);
        Ok(Some(DueOwners { stream_id: stream.identity.stream_id, subjects, replaced, watch }))
    }

    /// The notes for the events that stay although the claims that have replaced their values
    /// expire. A later claim hides such a value too, but a restore may drop that claim.
    pub(crate) fn released_values(&self, stream: &Stream, expiring: &OffsetSet) -> Vec<Command> {
        let Some(first) = expiring.ranges().next() else { return Vec::new() };
        let end = expiring.last_within(0..u64::MAX).map_or(0, |last| last.end);
        let stays =
            |offset: u64| !expiring.contains(offset) && !stream.has_removed(offset..offset + 1);
        let mut notes = Vec::new();
        for (index_id, replaced) in &self.replaced {
            let start = replaced.partition_point(|value| value.erased < first.start);
            let near = replaced[start..].iter().take_while(|value| value.erased < end);
            let values = near.filter(|it| expiring.contains(it.erased) && stays(it.offset));
            let values = Vec::from_iter(values.copied());
            if !values.is_empty() {
                let tenant_id = stream.identity.tenant_id;
                let releases =
                    ValueReleases { stream_id: self.stream_id, index_id: *index_id, values };
                notes.push(Command::ReleaseValues { tenant_id, releases });
            }
        }
        notes
    }

    /// The claims among `step` that must stay, because an event that depends on them does. The due
    /// events in `staying` stay, and so do those after the step, which may never follow.
    pub(crate) fn outlived(&self, step: &Range<u64>, staying: &OffsetSet) -> Vec<u64> {
        let stays = |offset: &u64| *offset >= step.end || staying.contains(*offset);
        let is_outlived =
            |owner: &&DueOwner| owner.has_lasting_dependent || owner.dependents.iter().any(stays);
        let expiring = self.within(step).iter().filter(|owner| !staying.contains(owner.offset));
        expiring.filter(is_outlived).map(|owner| owner.offset).collect()
    }

    fn within(&self, step: &Range<u64>) -> &[DueOwner] {
        let start = self.subjects.partition_point(|owner| owner.offset < step.start);
        let end = self.subjects.partition_point(|owner| owner.offset < step.end);
        &self.subjects[start..end]
    }

    /// What the committer must check before the events of a step expire.
    pub(crate) fn lapsing(
        &self,
        step: &Range<u64>,
        staying: &OffsetSet,
    ) -> Option<Arc<LapsingOwners>> {
        let owners = self.within(step).iter();
        let owners = owners.filter(|it| it.owns_value && !staying.contains(it.offset));
        let subjects = HashSet::from_iter(owners.map(|owner| owner.subject));
        if subjects.is_empty() {
            return None;
        }
        let watch = self.watch.clone();
        Some(Arc::new(LapsingOwners { stream_id: self.stream_id, subjects, watch }))
    }
}

impl DueOwner {
    /// `None` if the subject's newest claim is not due.
    fn of(history: History, index: &FieldIndex, stream_id: u64, due: &OffsetSet) -> Option<Self> {
        let newest = history.newest.filter(|claim| due.contains(claim.offset))?;
        let owns_value = newest.hash().is_some() && !index.is_released(stream_id, newest.offset);
        let dependents = history.due.into_iter().filter(|(_, is_claim)| owns_value || *is_claim);
        Some(DueOwner {
            subject: newest.subject,
            offset: newest.offset,
            dependents: dependents.map(|(offset, _)| offset).collect(),
            has_lasting_dependent: history.has_lasting_claim
                || (owns_value && history.has_lasting_event),
            owns_value,
        })
    }
}

/// The histories up to `end` of the subjects that have a due claim. `replaced` gets the values that
/// those claims have replaced.
fn read_histories(
    reader: StreamReader<'_>,
    index: &FieldIndex,
    due: &OffsetSet,
    end: u64,
    replaced: &mut Vec<ReplacedValue>,
) -> Result<impl Iterator<Item = History> + use<>, Error> {
    let path = FieldPath::new(&index.path);
    let mut subjects = HashSet::new();
    for offsets in due.ranges() {
        reader.scan(offsets, &mut |offset, subject, data| {
            if !subject.is_empty() && Claim::of(&path, offset, subject, data).is_some() {
                subjects.insert(subject.to_vec());
            }
        })?;
    }
    let wanted = Vec::from_iter(subjects.iter().map(Vec::as_slice));
    let mut histories = HashMap::<ValueHash, History>::new();
    let retained = reader.stream.first_offset()..end;
    reader.scan_subjects(&wanted, retained, &mut |offset, subject, data| {
        if !subjects.contains(subject) {
            return;
        }
        let history = histories.entry(ValueHash::of(subject)).or_default();
        let claim = Claim::of(&path, offset, subject, data);
        let previous = history.newest.filter(|it| claim.is_some() && it.hash().is_some());
        history.newest = claim.or(history.newest);
        if due.contains(offset) {
            replaced.extend(previous.map(|it| ReplacedValue { offset: it.offset, erased: offset }));
            history.due.push((offset, claim.is_some()));
        } else {
            history.has_lasting_event = true;
            history.has_lasting_claim |= claim.is_some();
        }
    })?;
    Ok(histories.into_values())
}

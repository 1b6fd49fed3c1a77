//! Reads a whole stream, to find its owners before an index becomes unique.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_sql::execution::field_keys::FieldPath;
use kimberlite_wire::Error;

use super::doubts::RemovalDoubts;
use super::events::StreamReader;
use crate::queue::{CheckedStream, ClaimPin};
use crate::read::ReadPath;
use crate::state::{Claim, ClaimDefect, ClaimedValue, FieldIndex, Owners, Stream, ValueHash};

/// A check in progress. The committer completes it by the events that are appended meanwhile.
pub(crate) struct StreamCheck {
    index: FieldIndex,
    path: FieldPath,
    valid_at: u64,
    stream: Arc<Stream>,
    /// By subject: its newest claim so far.
    newest: HashMap<ValueHash, Claim>,
    /// The subjects that may have lost an event after that claim.
    shortened: HashSet<ValueHash>,
}

impl StreamCheck {
    /// `index` is a declaration, which has no id yet.
    pub(crate) fn start(reads: &ReadPath, stream: &Arc<Stream>, index: &FieldIndex) -> StreamCheck {
        StreamCheck {
            index: index.clone(),
            path: FieldPath::new(&index.path),
            valid_at: reads.applied.position(),
            stream: stream.clone(),
            newest: HashMap::new(),
            shortened: HashSet::new(),
        }
    }

    /// Reads the stream, and stops as soon as `check` fails.
    pub(crate) fn run(
        mut self,
        reads: &ReadPath,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<CheckedStream, Error> {
        let doubts = RemovalDoubts::of(reads, &self.stream)?;
        let end = self.stream.head().0;
        self.read(reads, &doubts, 0..end, check)?;
        // That may have taken long, and the appends since may have replaced the values it found.
        let (pin, first_owners) = ClaimPin::new(&reads.applied, &self.stream, &self.index);
        debug_assert!(first_owners.is_none());
        self.read(reads, &doubts, end..pin.start, check)?;
        let valid_at = self.valid_at;
        Ok(CheckedStream { valid_at, pin, owners: Arc::new(self.into_owners(&doubts)?) })
    }

    fn read(
        &mut self,
        reads: &ReadPath,
        doubts: &RemovalDoubts,
        mut offsets: Range<u64>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let reader = StreamReader { loader: &reads.loader, stream: &self.stream };
        while !offsets.is_empty() {
            check()?;
            let mut without_subject = None;
            reader.scan_step(&mut offsets, &mut |offset, subject, data| {
                let claim = Claim::of(&self.path, offset, subject, data);
                if subject.is_empty() {
                    let value = claim.map(|claim| claim.value);
                    if matches!(value, Some(ClaimedValue::Invalid(ClaimDefect::NoSubject))) {
                        without_subject.get_or_insert(offset);
                    }
                    return;
                }
                if let Some(claim) = claim {
                    self.newest.insert(claim.subject, claim);
                    self.shortened.remove(&claim.subject);
                }
                if doubts.is_marked(offset) {
                    self.shortened.insert(ValueHash::of(subject));
                }
            })?;
            if let Some(offset) = without_subject {
                return Err(self.index.invalid_event(offset, ClaimDefect::NoSubject));
            }
        }
        Ok(())
    }

    fn into_owners(self, doubts: &RemovalDoubts) -> Result<Owners, Error> {
        let mut claims = Vec::from_iter(self.newest.into_values());
        // A repeated call then reports the same events.
        claims.sort_unstable_by_key(|claim| claim.offset);
        let mut owners = Owners::with_capacity(claims.len());
        let mut doubtful = Vec::new();
        for claim in claims {
            if let ClaimedValue::Invalid(defect) = claim.value {
                return Err(self.index.invalid_event(claim.offset, defect));
            }
            let Some(value) = claim.hash() else { continue };
            if self.shortened.contains(&claim.subject) || doubts.may_lack_mark(claim.offset) {
                doubtful.push(claim.offset);
            } else if owners.insert(value, claim.owner()).is_some() {
                return Err(self.index.duplicate_values());
            }
        }
        if !doubtful.is_empty() {
            return Err(self.index.doubtful_values(&doubtful));
        }
        Ok(owners)
    }
}

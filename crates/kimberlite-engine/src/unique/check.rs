//! Reads a whole stream, to find its owners before an index becomes unique.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_sql::execution::field_keys::FieldPath;
use kimberlite_wire::Error;

use super::events::StreamReader;
use crate::queue::{CheckedStream, ClaimPin};
use crate::read::ReadPath;
use crate::state::{Claim, ClaimDefect, ClaimedValue, FieldIndex, Owners, Stream, ValueHash};

/// A check in progress. The committer completes it by the events that are appended meanwhile.
pub(crate) struct StreamCheck {
    index: FieldIndex,
    path: FieldPath,
    valid_at: u64,
    pin: ClaimPin,
    unread: Range<u64>,
    /// By subject: its newest claim so far.
    newest: HashMap<ValueHash, Claim>,
}

impl StreamCheck {
    /// `index` is a declaration, which has no id yet.
    pub(crate) fn start(reads: &ReadPath, stream: &Arc<Stream>, index: &FieldIndex) -> StreamCheck {
        let valid_at = reads.applied.position();
        let (pin, first_owners) = ClaimPin::new(&reads.applied, stream, index);
        debug_assert!(first_owners.is_none());
        StreamCheck {
            index: index.clone(),
            path: FieldPath::new(&index.path),
            valid_at,
            unread: 0..pin.start,
            pin,
            newest: HashMap::new(),
        }
    }

    /// Reads the stream, and stops as soon as `check` fails.
    pub(crate) fn run(
        mut self,
        reads: &ReadPath,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<CheckedStream, Error> {
        let reader = StreamReader { loader: &reads.loader, stream: &self.pin.stream };
        while !self.unread.is_empty() {
            check()?;
            let mut without_subject = None;
            reader.scan_step(&mut self.unread, &mut |offset, subject, data| {
                let Some(claim) = Claim::of(&self.path, offset, subject, data) else { return };
                if !subject.is_empty() {
                    self.newest.insert(claim.subject, claim);
                } else if matches!(claim.value, ClaimedValue::Invalid(ClaimDefect::NoSubject)) {
                    without_subject.get_or_insert(offset);
                }
            })?;
            if let Some(offset) = without_subject {
                return Err(self.index.invalid_event(offset, ClaimDefect::NoSubject));
            }
        }
        let mut claims = Vec::from_iter(self.newest.into_values());
        // A repeated call then reports the same event.
        claims.sort_unstable_by_key(|claim| claim.offset);
        let mut owners = Owners::with_capacity(claims.len());
        for claim in claims {
            if let ClaimedValue::Invalid(defect) = claim.value {
                return Err(self.index.invalid_event(claim.offset, defect));
            }
            if claim.hash().is_some_and(|value| owners.insert(value, claim.owner()).is_some()) {
                return Err(self.index.duplicate_values());
            }
        }
        Ok(CheckedStream { valid_at: self.valid_at, pin: self.pin, owners: Arc::new(owners) })
    }
}

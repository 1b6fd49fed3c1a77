//! Keeps a block that is given up from leaving a value with two owners.
//!
//! Nothing shows whether the lost events had the field, so their subjects keep their previous
//! values: freeing one that is still in use would let a second subject take it. Only a value that
//! another subject has had since was certainly replaced.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_sql::execution::field_keys::FieldPath;
use kimberlite_wire::Error;

use super::events::StreamReader;
use crate::blocks::BlockSearch;
use crate::state::{Claim, FieldIndex, ReplacedValue, ValueHash};

/// Finds the claims that the `lost` events must have replaced. It reads the whole stream.
pub(super) fn replaced_values(
    reader: StreamReader<'_>,
    index: &FieldIndex,
    lost: Range<u64>,
) -> Result<Vec<ReplacedValue>, Error> {
    let stream_id = reader.stream.identity.stream_id;
    let path = FieldPath::new(&index.path);
    let mut newest = HashMap::<Vec<u8>, Claim>::new();
    // A checked event proves that nobody else owned its value then.
    let mut taken_later = HashSet::<ValueHash>::new();
    for offsets in [0..lost.start, lost.end..reader.stream.head().0] {
        reader.scan_intact(offsets, &mut |offset, subject, data| {
            let Some(claim) = Claim::of(&path, offset, subject, data) else { return };
            if offset >= lost.end && index.has_checked(stream_id, offset) {
                taken_later.extend(claim.hash());
            }
            newest.insert(subject.to_vec(), claim);
        })?;
    }
    let mut owner_counts = HashMap::<ValueHash, u64>::new();
    let mut earlier = Vec::new();
    for (subject, claim) in newest {
        let Some(value) = claim.hash() else { continue };
        if index.is_released(stream_id, claim.offset) {
            continue;
        }
        *owner_counts.entry(value).or_default() += 1;
        if claim.offset < lost.start {
            earlier.push((claim.offset, value, subject));
        }
    }
    // If the block may have events of every subject with a value, the newest claim keeps it.
    earlier.sort_unstable_by_key(|(offset, ..)| *offset);
    let mut values = Vec::new();
    for (offset, value, subject) in earlier {
        let owners = owner_counts.entry(value).or_default();
        let is_contested = *owners > 1 || taken_later.contains(&value);
        if is_contested && may_have_subject(reader, &lost, &subject)? {
            *owners -= 1;
            values.push(ReplacedValue { offset, erased: lost.start });
        }
    }
    Ok(values)
}

/// Whether the index fails to rule out that these events have a subject.
fn may_have_subject(
    reader: StreamReader<'_>,
    offsets: &Range<u64>,
    subject: &[u8],
) -> Result<bool, Error> {
    let filter = AttributeFilter::new(&[""; 0], &[subject]);
    let mut search = BlockSearch::new(&filter, offsets.clone());
    while !search.rest.is_empty() {
        if search.step(reader.loader, reader.stream, |_| Ok(Some(())))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

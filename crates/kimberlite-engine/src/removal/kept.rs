//! Counts the due events that an expiry keeps, by reason.

use kimberlite_wire::KeptEvents;

/// Each reason's name and count.
fn kept_counts(kept: &mut KeptEvents) -> [(&'static str, &mut u64); 6] {
    [
        ("period", &mut kept.period),
        ("hold", &mut kept.hold),
        ("summary", &mut kept.summary),
        ("unique_value", &mut kept.unique_value),
        ("shared_block", &mut kept.shared_block),
        ("upgrade", &mut kept.upgrade),
    ]
}

pub(crate) fn add_kept(total: &mut KeptEvents, more: &KeptEvents) {
    for ((_, sum), (_, count)) in kept_counts(total).into_iter().zip(counts_of(more)) {
        *sum += count;
    }
}

pub(crate) fn total_kept(kept: &KeptEvents) -> u64 {
    counts_of(kept).iter().map(|(_, count)| count).sum()
}

pub(crate) fn counts_of(kept: &KeptEvents) -> Vec<(&'static str, u64)> {
    kept_counts(&mut kept.clone()).into_iter().map(|(name, count)| (name, *count)).collect()
}

//! When a worker group repeats removal notices.
//!
//! A worker that has lost its partitions can store an event after the next owner has handled the
//! event's notice, and then crash. Nobody can tell when it did, so the notices are repeated at
//! doubling intervals for an hour. A group that has just asked for notices gets the earlier ones
//! in the same way, once.

use kimberlite_wire::Place;
use kimberlite_wire::constant::READER_LEASE_MS;

use crate::state::{NANOS_PER_MILLI, OwedNotices};

const FIRST_REPEAT_NS: u64 = READER_LEASE_MS * NANOS_PER_MILLI;
const LAST_REPEAT_NS: u64 = 3_600_000 * NANOS_PER_MILLI;
/// Further records are merged into the newest.
const MAX_RECORDS: usize = 16;

pub(super) fn add(owed: &mut Vec<OwedNotices>, mut new: OwedNotices) {
    // A stalled worker reports its event in every heartbeat.
    let is_recent = |old: &OwedNotices| {
        (old.from, old.are_missed) == (new.from, new.are_missed)
            && new.since_ns < old.since_ns + LAST_REPEAT_NS / 2
    };
    if owed.iter().any(is_recent) {
        return;
    }
    if owed.len() >= MAX_RECORDS
        && let Some(at) = owed.iter().rposition(|old| old.are_missed == new.are_missed)
    {
        new.from = new.from.min(owed.remove(at).from);
    }
    owed.push(new);
}

/// Forgets what is no longer owed, and returns the place from which a repetition is due. The
/// worker's last complete repetition began at `done_ns`.
pub(super) fn due(
    owed: &mut Vec<OwedNotices>,
    last_removal: u64,
    done_ns: u64,
    now_ns: u64,
) -> Option<Place> {
    let has_notices = |owed: &OwedNotices| last_removal >= owed.from.position.max(1);
    owed.retain(|owed| {
        let end_ns = owed.since_ns + if owed.are_missed { 0 } else { LAST_REPEAT_NS };
        end_ns > if has_notices(owed) { done_ns } else { now_ns }
    });
    let is_due = |owed: &OwedNotices| {
        let pause_ns = done_ns.saturating_sub(owed.since_ns).saturating_mul(2).max(FIRST_REPEAT_NS);
        has_notices(owed) && (owed.are_missed || now_ns.saturating_sub(owed.since_ns) >= pause_ns)
    };
    owed.iter().map(|owed| owed.from).min().filter(|_| owed.iter().any(is_due))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The intervals double for an hour. Without a removal, nothing is repeated.
    #[test]
    fn repetitions_slow_down_and_end() {
        let doubling = Vec::from_iter((2..=12).map(|power| 1 << power));
        for (are_missed, last_removal, expected) in
            [(false, 7, doubling), (true, 7, vec![0]), (false, 6, vec![])]
        {
            let mut owed = vec![OwedNotices { from: 7.into(), since_ns: 1, are_missed }];
            let (mut done_ns, mut seconds) = (0, Vec::new());
            for second in 0..5_000 {
                let now_ns = 1 + second * 1_000_000_000;
                if due(&mut owed, last_removal, done_ns, now_ns).is_some() {
                    done_ns = now_ns;
                    seconds.push(second);
                }
            }
            assert_eq!((seconds, owed), (expected, vec![]));
        }
    }
}

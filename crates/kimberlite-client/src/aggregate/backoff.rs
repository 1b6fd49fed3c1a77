//! The pauses between the attempts of a command.

use std::time::Duration;

use crate::wait::background::random;

/// Callers that keep conflicting must pause for longer than all of them together need for one
/// attempt each. Otherwise most attempts are wasted, and an unlucky caller runs out of them.
const MAX_PAUSE_MS: u64 = 512;

/// Returns the pause after a command's conflicts so far. The first retry is immediate. Later pauses
/// are uniformly random, so that competing commands stop colliding, up to a limit that doubles.
pub(super) fn pause_after(conflicts: u64) -> Duration {
    if conflicts <= 1 {
        return Duration::ZERO;
    }
    let longest_ms: u64 = 1 << (conflicts - 1).min(MAX_PAUSE_MS.ilog2().into());
    Duration::from_millis(random() % (longest_ms + 1))
}

#[cfg(test)]
mod tests {
    /// The first retry is immediate, and later pauses vary up to a limit that grows.
    #[test]
    fn pauses_are_random_and_bounded() {
        for (conflicts, longest_ms) in [(0, 0), (1, 0), (2, 2), (5, 16), (u64::MAX, 512)] {
            let pause = || super::pause_after(conflicts).as_millis();
            let pauses = Vec::from_iter((0..30_000).map(|_| pause()));
            assert_eq!((pauses.iter().min(), pauses.iter().max()), (Some(&0), Some(&longest_ms)));
        }
    }
}

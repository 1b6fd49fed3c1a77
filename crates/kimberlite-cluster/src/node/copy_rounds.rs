//! Decides when a copy of files no longer gains on its source.
//!
//! Compaction replaces the source's files, and the copies of their earlier versions are then
//! useless. If that happens faster than the files arrive, the copy never ends, whereas replication
//! does. Giving up discards the whole copy, so the member continues until the discarded bytes
//! exceed the size of the log.

/// The number of rounds that may fail to reduce the missing bytes. This limit ends a copy whose
/// files are replaced before much of them is transferred, and which therefore discards little.
const MAX_ROUNDS_WITHOUT_GAIN: u32 = 16;

/// The rounds of all attempts since the member was last up to date.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The bytes that the member had when the last round ended, including incomplete files.
    held_bytes: u64,
    /// The bytes that were transferred and later discarded.
    wasted_bytes: u64,
    least_missing_bytes: Option<u64>,
    without_gain: u32,
    is_futile: bool,
}

impl Rounds {
    /// Notes the start of a round, in which `missing_bytes` of the source's files are missing.
    pub(super) fn begin(&mut self, missing_bytes: u64, total_bytes: u64) {
        let kept_bytes = total_bytes - missing_bytes;
        self.wasted_bytes += self.held_bytes.saturating_sub(kept_bytes);
        self.held_bytes = kept_bytes;
        // Rounds that halve what is missing end soon, whatever the earlier ones have cost.
        let has_halved = self.least_missing_bytes.is_some_and(|least| missing_bytes < least / 2);
        let is_wasteful =
            self.wasted_bytes > total_bytes || self.without_gain >= MAX_ROUNDS_WITHOUT_GAIN;
        self.is_futile = is_wasteful && !has_halved;
        match self.least_missing_bytes {
            Some(least) if missing_bytes >= least => self.without_gain += 1,
            _ => self.least_missing_bytes = Some(missing_bytes),
        }
    }

    /// Notes the end of a round, whether it was complete, outdated or interrupted.
    pub(super) fn end(&mut self, held_bytes: u64) {
        self.held_bytes = held_bytes;
    }

    /// Whether the member should replay the log instead, until it is up to date.
    pub(super) fn is_futile(&self) -> bool {
        self.is_futile
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs rounds of missing and transferred bytes for a log of 1,000 bytes. Returns how many ran.
    fn rounds_run(plan: impl Iterator<Item = (u64, u64)>) -> usize {
        let mut rounds = Rounds::default();
        let runs = |&(missing, transferred): &(u64, u64)| {
            rounds.begin(missing, 1000);
            rounds.end(1000 - missing + transferred);
            !rounds.is_futile()
        };
        plan.take(500).take_while(runs).count()
    }

    /// A copy survives one compaction of every file, but not two.
    #[test]
    fn waste_is_bounded_by_the_size_of_the_log() {
        assert_eq!(rounds_run([(1000, 1000), (1000, 1000), (10, 10)].into_iter()), 3);
        assert_eq!(rounds_run(std::iter::repeat((1000, 1000))), 2);
        assert_eq!(rounds_run((0..).map(|round| (500 - round, 400))), 3);
    }

    /// Rounds that transfer nothing end too.
    #[test]
    fn rounds_without_gain_are_bounded() {
        assert_eq!(rounds_run(std::iter::repeat((10, 0))), 17);
    }

    /// Any number of interruptions is tolerated while the files keep arriving.
    #[test]
    fn an_interrupted_copy_continues() {
        assert_eq!(rounds_run((0..100).map(|round| (1000 - 10 * round, 15))), 100);
    }
}

//! When to log that groups cannot be committed. A full disk lasts, and clients that keep trying
//! must not fill it with log lines.

use std::time::{Duration, Instant};

/// The least time between two lines about failures.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Without a refusal for this long, a failure is over. Small requests may succeed all the while.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// Requests that were refused because their group could not be committed.
#[derive(Debug, Default)]
pub(super) struct CommitFailures {
    last_logged: Option<Instant>,
    /// The last refusal, while the newest line in the log says that groups fail.
    last_refusal: Option<Instant>,
    /// Refused requests since the last line.
    refused: usize,
}

impl CommitFailures {
    /// Counts a failure. Returns how many requests to log as refused, if a line is due.
    pub(super) fn begin_or_continue(&mut self, refused: usize, now: Instant) -> Option<usize> {
        self.refused += refused;
        let is_due = self.last_logged.is_none_or(|at| now.duration_since(at) >= LOG_INTERVAL);
        if is_due || self.last_refusal.is_some() {
            self.last_refusal = Some(now);
        }
        is_due.then(|| {
            self.last_logged = Some(now);
            std::mem::take(&mut self.refused)
        })
    }

    /// Notes a committed change. If the failure in the log is over, returns how many more requests
    /// were refused.
    pub(super) fn end(&mut self, now: Instant) -> Option<usize> {
        self.last_refusal.take_if(|at| now.duration_since(*at) >= QUIET_TIME)?;
        Some(std::mem::take(&mut self.refused))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A failure is logged when it begins, once a minute while it lasts, and when it is over, with
    /// every refused request counted once. One that comes and goes makes no more lines.
    #[test]
    fn a_lasting_failure_is_logged_once_a_minute() {
        let (start, mut failures) = (Instant::now(), CommitFailures::default());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(failures.end(at(0)), None);
        assert_eq!(failures.begin_or_continue(2, at(0)), Some(2));
        for second in 1..60 {
            assert_eq!(failures.begin_or_continue(16, at(second)), None);
            assert_eq!(failures.end(at(second)), None);
        }
        assert_eq!(failures.begin_or_continue(16, at(60)), Some(960));
        assert_eq!(failures.begin_or_continue(3, at(61)), None);
        assert_eq!((failures.end(at(71)), failures.end(at(72))), (Some(3), None));
        assert_eq!((failures.begin_or_continue(5, at(73)), failures.end(at(90))), (None, None));
        assert_eq!(failures.begin_or_continue(1, at(120)), Some(6));
    }
}

//! What a handler is given, when a failed event is retried, and when it is parked.

use kimberlite_wire::constant::MAX_TIMEOUT_MS;
use kimberlite_wire::{Error, limit};

use crate::subscription::options::WorkerOptions;

const DEFAULT_BACKOFF_MS: u64 = 100;
const DEFAULT_MAX_BACKOFF_MS: u64 = 30_000;

#[derive(Clone, Copy, Default)]
pub(super) struct RetryPolicy(WorkerOptions);

impl RetryPolicy {
    pub(super) fn new(options: WorkerOptions) -> Result<RetryPolicy, Error> {
        let WorkerOptions { backoff_ms, max_backoff_ms, .. } = options;
        let ceiling_ms = if max_backoff_ms == 0 { MAX_TIMEOUT_MS } else { max_backoff_ms };
        for (name, value, bound) in [
            ("max_backoff_ms", max_backoff_ms, MAX_TIMEOUT_MS),
            ("backoff_ms", backoff_ms, ceiling_ms),
            ("handler_timeout_ms", options.handler_timeout_ms, MAX_TIMEOUT_MS),
            ("batch_size", options.batch_size, limit::WORKER_BATCH_EVENTS),
        ] {
            if value > bound {
                return Err(Error::invalid(format!(
                    "{name} is {value}; it must be at most {bound}"
                )));
            }
        }
        Ok(RetryPolicy(options))
    }

    /// The pause after this many failed attempts.
    pub(super) fn backoff_ms(&self, attempts: u32) -> u64 {
        let or = |value, default| if value == 0 { default } else { value };
        let first_ms = or(self.0.backoff_ms, DEFAULT_BACKOFF_MS);
        let max_ms = or(self.0.max_backoff_ms, DEFAULT_MAX_BACKOFF_MS.max(first_ms));
        first_ms.saturating_mul(2u64.saturating_pow(attempts.saturating_sub(1))).min(max_ms)
    }

    pub(super) fn batch_size(&self) -> usize {
        self.0.batch_size.max(1) as usize
    }

    pub(super) fn timeout_ms(&self) -> Option<u64> {
        Some(self.0.handler_timeout_ms).filter(|timeout_ms| *timeout_ms > 0)
    }

    pub(super) fn has_limit(&self) -> bool {
        self.0.max_attempts > 0
    }

    pub(super) fn parks(&self, attempts: u32) -> bool {
        (1..=u64::from(attempts)).contains(&self.0.max_attempts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pause doubles up to its limit, and a default yields to the option that is set.
    #[test]
    fn backoff_doubles_up_to_the_limit() {
        let pauses = |backoff_ms, max_backoff_ms| {
            let options = WorkerOptions { backoff_ms, max_backoff_ms, ..WorkerOptions::default() };
            let policy = RetryPolicy::new(options).ok()?;
            Some([1, 2, 3, u32::MAX].map(|attempts| policy.backoff_ms(attempts)))
        };
        assert_eq!(pauses(0, 0), Some([100, 200, 400, 30_000]));
        assert_eq!(pauses(0, 10), Some([10; 4]));
        assert_eq!(pauses(60_000, 0), Some([60_000; 4]));
        assert_eq!([pauses(2, 1), pauses(u64::MAX, 0), pauses(0, u64::MAX)], [None; 3]);
    }
}

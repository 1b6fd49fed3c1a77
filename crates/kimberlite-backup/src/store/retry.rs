//! Retries requests to a bucket.
//!
//! This replaces object_store's retries, which exclude interrupted conditional writes. Repeating
//! one is safe here, because an existing object is compared with the intended content.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kimberlite_wire::Error;
use tokio::time::Instant;

use super::errors::{FailureKind, classify, explain};

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// The number of consecutive failures of a request that counts as an outage.
const OUTAGE_FAILURES: u32 = 5;

/// How requests to a bucket are retried after transient errors.
#[derive(Clone, Copy, Debug)]
pub struct RetryOptions {
    /// How long one request is retried after its first failure; ten minutes by default.
    pub timeout: Duration,
    /// Called once per outage, while retries continue.
    pub on_outage: fn(&Error),
}

impl Default for RetryOptions {
    fn default() -> RetryOptions {
        RetryOptions {
            timeout: Duration::from_secs(600),
            on_outage: |error| tracing::warn!(%error, "the bucket is unavailable"),
        }
    }
}

/// Runs the requests to one bucket. Clones share what they learn about it.
#[derive(Clone, Default)]
pub(super) struct Retrier {
    pub options: RetryOptions,
    state: Arc<BucketState>,
}

#[derive(Default)]
struct BucketState {
    was_reached: AtomicBool,
    is_outage_reported: AtomicBool,
    has_failed_permanently: AtomicBool,
}

impl Retrier {
    /// `action` describes the request in errors.
    pub(super) async fn run<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        action: &str,
        request: impl Fn() -> F,
    ) -> Result<T, Error> {
        let (state, mut first_failure) = (&self.state, None);
        let (mut pause, mut failures) = (FIRST_PAUSE, 0);
        loop {
            let (kind, error) = match request().await {
                Ok(value) => {
                    state.was_reached.store(true, Relaxed);
                    state.is_outage_reported.store(false, Relaxed);
                    return Ok(value);
                }
                Err(error) => (classify(&error), explain(action, &error)),
            };
            failures += 1;
            let is_outage = failures >= OUTAGE_FAILURES;
            match kind {
                FailureKind::Permanent => {
                    state.has_failed_permanently.store(true, Relaxed);
                    return Err(error);
                }
                // An endpoint that has never accepted a connection is probably mistyped.
                FailureKind::Unreachable if is_outage && !state.was_reached.load(Relaxed) => {
                    return Err(error);
                }
                FailureKind::Unreachable => {}
                FailureKind::Transient => state.was_reached.store(true, Relaxed),
            }
            // A slow transfer may have taken longer than the timeout before it failed.
            let failing_for = first_failure.get_or_insert_with(Instant::now).elapsed();
            let remaining = self.options.timeout.saturating_sub(failing_for);
            if remaining.is_zero() {
                return Err(error);
            }
            if is_outage && !state.is_outage_reported.swap(true, Relaxed) {
                (self.options.on_outage)(&error);
            }
            tracing::info!(%error, "retrying");
            tokio::time::sleep(pause.min(remaining)).await;
            pause = MAX_PAUSE.min(pause * 2);
        }
    }

    /// Whether a request has failed permanently since the previous call.
    pub(super) fn take_permanent_failure(&self) -> bool {
        self.state.has_failed_permanently.swap(false, Relaxed)
    }
}

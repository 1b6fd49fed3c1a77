//! The server's counters, which the admin port shows. Labels have few values, known in advance:
//! never a tenant, a stream, a principal or an address.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kimberlite_engine::Histogram;
use kimberlite_wire::{Error, ErrorCode, Operation};

/// A limit of the server that refused or closed something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerLimit {
    Connections,
    Handshakes,
    HandshakeTimeout,
    IdleTimeout,
    StallTimeout,
    InflightRequests,
    TotalInflightRequests,
    TenantQueueBytes,
    TotalQueueBytes,
    TotalBufferBytes,
    AuthFailures,
    OpenFiles,
}

impl ServerLimit {
    pub(crate) const ALL: [ServerLimit; 12] = [
        ServerLimit::Connections,
        ServerLimit::Handshakes,
        ServerLimit::HandshakeTimeout,
        ServerLimit::IdleTimeout,
        ServerLimit::StallTimeout,
        ServerLimit::InflightRequests,
        ServerLimit::TotalInflightRequests,
        ServerLimit::TenantQueueBytes,
        ServerLimit::TotalQueueBytes,
        ServerLimit::TotalBufferBytes,
        ServerLimit::AuthFailures,
        ServerLimit::OpenFiles,
    ];

    /// The option that sets the limit.
    pub(crate) fn option(self) -> &'static str {
        match self {
            ServerLimit::Connections => "limits.max_connections",
            ServerLimit::Handshakes => "limits.max_handshakes",
            ServerLimit::HandshakeTimeout => "limits.handshake_timeout_ms",
            ServerLimit::IdleTimeout => "limits.idle_timeout_ms",
            ServerLimit::StallTimeout => "limits.stall_timeout_ms",
            ServerLimit::InflightRequests => "limits.inflight_requests",
            ServerLimit::TotalInflightRequests => "limits.total_inflight_requests",
            ServerLimit::TenantQueueBytes => "limits.tenant_queue_bytes",
            ServerLimit::TotalQueueBytes => "limits.total_queue_bytes",
            ServerLimit::TotalBufferBytes => "limits.total_buffer_bytes",
            ServerLimit::AuthFailures => "limits.auth_failures_burst",
            ServerLimit::OpenFiles => "open files",
        }
    }
}

/// A number that only increases.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A counter for each error of the contract, indexed by its number.
#[derive(Debug)]
pub(crate) struct ErrorCounters(Vec<Counter>);

impl Default for ErrorCounters {
    fn default() -> ErrorCounters {
        let largest = ErrorCode::ALL.map(ErrorCode::number).into_iter().fold(0, u32::max);
        ErrorCounters((0..=largest).map(|_| Counter::default()).collect())
    }
}

impl ErrorCounters {
    fn of(&self, code: ErrorCode) -> &Counter {
        &self.0[code.number() as usize]
    }

    /// The name and count of each error that has occurred.
    pub(crate) fn occurred(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = ErrorCode::ALL.into_iter().map(|code| (code.name(), self.of(code).get()));
        counts.filter(|(_, count)| *count > 0)
    }
}

/// The metrics of one operation.
#[derive(Debug)]
pub(crate) struct OperationMetrics {
    pub(crate) answered: Counter,
    pub(crate) failed: ErrorCounters,
    pub(crate) latency: Histogram,
}

/// The server's counters.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) started_ms: u64,
    pub(crate) accepted: Counter,
    pub(crate) accept_errors: Counter,
    pub(crate) opened: Counter,
    /// Connections refused with an error.
    pub(crate) refused: ErrorCounters,
    /// Connections lost before their hello, or with unacceptable TLS.
    pub(crate) lost: Counter,
    pub(crate) wrong_tokens: Counter,
    pub(crate) failed_key_fetches: Counter,
    pub(crate) received_bytes: Counter,
    pub(crate) sent_bytes: Counter,
    pub(crate) limits: [Counter; ServerLimit::ALL.len()],
    /// Indexed by the number of the operation.
    operations: Vec<OperationMetrics>,
    pub(crate) reloads: Counter,
    pub(crate) failed_reloads: Counter,
}

impl Metrics {
    pub(crate) fn new() -> Metrics {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let operation = || OperationMetrics {
            answered: Counter::default(),
            failed: ErrorCounters::default(),
            latency: Histogram::of_durations(),
        };
        let largest = Operation::ALL.map(Operation::number).into_iter().fold(0, u16::max);
        Metrics {
            started_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
            operations: (0..=largest).map(|_| operation()).collect(),
            ..Metrics::default()
        }
    }

    /// The metrics of one operation.
    pub(crate) fn of(&self, operation: Operation) -> &OperationMetrics {
        &self.operations[usize::from(operation.number())]
    }

    /// Counts that a limit refused or closed something.
    pub(crate) fn reached(&self, limit: ServerLimit) {
        self.limits[limit as usize].add(1);
    }

    /// Counts a connection that was refused with this error.
    pub(crate) fn refused(&self, error: &Error) {
        self.refused.of(error.code).add(1);
    }

    /// Counts a request whose response began after this time.
    pub(crate) fn answered(&self, operation: Operation, after: Duration) {
        let counted = self.of(operation);
        counted.answered.add(1);
        counted.latency.observe_duration(after);
    }

    /// Counts a request that ended with an error.
    pub(crate) fn failed(&self, operation: Operation, error: &Error) {
        self.of(operation).failed.of(error.code).add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every operation, error and limit has its own counter.
    #[test]
    fn everything_has_a_counter() {
        let metrics = Metrics::new();
        let codes = || (1..1_000).filter_map(ErrorCode::from_number);
        for operation in (0..=u16::MAX).filter_map(Operation::from_number) {
            for code in codes() {
                metrics.failed(operation, &Error::new(code, ""));
            }
            let counted = metrics.of(operation).failed.occurred();
            assert!(counted.eq(codes().map(|code| (code.name(), 1))), "{operation:?}");
        }
        for (place, limit) in ServerLimit::ALL.into_iter().enumerate() {
            assert_eq!(limit as usize, place);
        }
    }
}

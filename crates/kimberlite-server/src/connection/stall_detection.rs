//! Detects clients that stop halfway: frames without an end, and responses that nobody reads.

use std::time::{Duration, Instant};

use kimberlite_wire::{Error, ErrorCode};
use tracing::debug;

use super::Connection;
use crate::metrics::ServerLimit;

/// A client that reads at least this much within the stall timeout is slow but alive.
const MIN_READ_BYTES: u64 = 64 << 10;
/// An unfinished frame gets another second for each of these bytes that are missing.
pub(crate) const MIN_BYTES_PER_SECOND: u64 = 64 << 10;

/// What the server is waiting for the client to do.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    /// Total number of bytes sent.
    sent: u64,
    /// Since when bytes have been waiting to be sent, and how many had been sent by then.
    unread: Option<(Instant, u64)>,
    /// Since when a frame has been unfinished, and how long it may take in addition to the stall
    /// timeout.
    unfinished: Option<(Instant, Duration)>,
}

impl StallDetector {
    /// Records what was sent, and whether more is waiting.
    pub(crate) fn sent(&mut self, bytes: usize, nothing_waits: bool) {
        self.sent += bytes as u64;
        if nothing_waits {
            self.unread = None;
        } else if self.unread.is_none() {
            self.unread = Some((Instant::now(), self.sent));
        }
    }

    /// When the client counts as not reading.
    pub(crate) fn unread_at(&self, stall: Duration) -> Option<Instant> {
        self.unread.map(|(since, _)| since + stall)
    }

    /// Whether the client has read too little for too long.
    pub(crate) fn is_unread(&mut self, now: Instant, stall: Duration) -> bool {
        let Some((since, before)) = self.unread else { return false };
        if since + stall > now {
            return false;
        }
        let reads = self.sent - before >= MIN_READ_BYTES;
        if reads {
            self.unread = Some((now, self.sent));
        }
        !reads
    }

    /// Records that no frame is unfinished.
    pub(super) fn frame_done(&mut self) {
        self.unfinished = None;
    }

    /// Records that a frame is unfinished and how many bytes are missing.
    pub(super) fn frame_begun(&mut self, missing: usize) {
        if self.unfinished.is_none() {
            let time = Duration::from_secs(missing as u64 / MIN_BYTES_PER_SECOND);
            self.unfinished = Some((Instant::now(), time));
        }
    }

    /// Records that the server is not reading from the client.
    pub(super) fn not_reading(&mut self) {
        if let Some((since, _)) = &mut self.unfinished {
            *since = Instant::now();
        }
    }

    /// When the unfinished frame should have been completed.
    pub(super) fn unfinished_at(&self, stall: Duration) -> Option<Instant> {
        self.unfinished.map(|(since, time)| since + stall + time)
    }
}

impl Connection {
    /// Closes the connection if its client has stalled.
    pub(super) fn close_if_stalled(&mut self, now: Instant) {
        let stall_ms = self.shared.limits.stall_timeout_ms;
        let stall = Duration::from_millis(stall_ms);
        if self.stall_detector.is_unread(now, stall) {
            self.shared.metrics.reached(ServerLimit::StallTimeout);
            debug!("a client is not reading its responses");
            self.abandon("the client is not reading its responses (limits.stall_timeout_ms)");
        }
        if self.stall_detector.unfinished_at(stall).is_some_and(|at| at <= now) {
            self.stall_detector.frame_done();
            self.shared.metrics.reached(ServerLimit::StallTimeout);
            let detail = format!(
                "a frame was not completed within {stall_ms} ms plus a second per 64 KiB \
                 (limits.stall_timeout_ms)"
            );
            self.fail_connection(0, Error::new(ErrorCode::Timeout, detail));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_secs(30);

    /// A client that reads nothing, or next to nothing, is detected; one that reads something gets
    /// another period; one that has read everything is not waited for.
    #[test]
    fn unread_responses_are_detected() {
        let mut stall_detector = StallDetector::default();
        assert_eq!(stall_detector.unread_at(STALL), None);
        stall_detector.sent(100, false);
        let late = stall_detector.unread_at(STALL).unwrap();
        assert!(!stall_detector.is_unread(late - Duration::from_millis(1), STALL));
        stall_detector.sent(MIN_READ_BYTES as usize - 1, false);
        assert!(stall_detector.is_unread(late, STALL));
        stall_detector.sent(1, false);
        assert!(!stall_detector.is_unread(late, STALL));
        assert_eq!(stall_detector.unread_at(STALL), Some(late + STALL));
        stall_detector.sent(0, true);
        assert!(!stall_detector.is_unread(late + STALL, STALL));
    }

    /// A frame's time counts from its beginning, is longer for larger frames, and restarts while
    /// the server is not reading.
    #[test]
    fn unfinished_frames_are_detected() {
        let mut stall_detector = StallDetector::default();
        stall_detector.not_reading();
        assert_eq!(stall_detector.unfinished_at(STALL), None);
        stall_detector.frame_begun(16 << 20);
        let at = stall_detector.unfinished_at(STALL).unwrap();
        assert!(at > Instant::now() + Duration::from_secs(285));
        stall_detector.frame_begun(1);
        assert_eq!(stall_detector.unfinished_at(STALL), Some(at));
        std::thread::sleep(Duration::from_millis(2));
        stall_detector.not_reading();
        assert!(stall_detector.unfinished_at(STALL).unwrap() > at);
        stall_detector.frame_done();
        assert_eq!(stall_detector.unfinished_at(STALL), None);
    }
}

//! Sends responses: polls the engine's futures, and lets response streams take turns.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};
use std::time::Instant;

use bytes::Bytes;
use kimberlite_engine::TaggedResponse;
use kimberlite_wire::frame::flag;
use kimberlite_wire::{Error, ErrorCode, FrameKind, Operation};

use super::inflight::{InflightRequest, RequestState};
use super::payload_source::panic_error;
use super::response_stream::{FetchLimit, FrameTarget, ResponseStream, StreamStep};
use super::{Connection, ConnectionPhase};

/// No more payload is queued while this much waits to be sent, so that a small response never waits
/// for more than about this much plus one frame.
const MAX_QUEUED_PAYLOAD_BYTES: usize = 256 << 10;

impl Connection {
    /// Polls the requests that were woken. Returns whether there were any.
    pub(super) fn poll_woken(&mut self, cx: &mut Context<'_>) -> bool {
        let mut woken = std::mem::take(&mut self.woken);
        self.inflight.take_woken(cx, &mut woken);
        let mut done = 0;
        // Responses that are not fetched take no memory: the rest waits until the client reads.
        while done < woken.len() && self.outbound.waiting_bytes() < self.allowance {
            self.poll_slot(woken[done]);
            done += 1;
        }
        woken.drain(..done);
        self.woken = woken;
        done > 0
    }

    /// Polls one request, if it still exists.
    pub(super) fn poll_slot(&mut self, slot: u32) {
        let Some((entry, waker)) = self.inflight.get_mut(slot) else { return };
        let future = match &mut entry.state {
            RequestState::Waiting(future) => future,
            RequestState::Streaming(_) => {
                if !entry.queued {
                    entry.queued = true;
                    self.sending.push_back(slot);
                }
                return;
            }
        };
        let mut cx = Context::from_waker(waker);
        // A panic in one request must not affect the connection's other requests.
        let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(&mut cx)));
        match polled {
            Ok(Poll::Pending) => {}
            Ok(Poll::Ready(Ok(answer))) => self.respond(slot, answer),
            Ok(Poll::Ready(Err(error)))
                if error.code == ErrorCode::Closed && self.shared.cluster.is_some() =>
            {
                self.leave_unanswered(error);
            }
            Ok(Poll::Ready(Err(error))) => self.fail_request(slot, &error),
            Err(_) => self.fail_request(slot, &panic_error()),
        }
    }

    fn respond(&mut self, slot: u32, response: TaggedResponse) {
        let (body, payload) = response.split();
        if let Some(source) = payload {
            let Some((entry, _)) = self.inflight.get_mut(slot) else { return };
            if let Some(reservation) = entry.reservation.take() {
                self.queued_bytes -= reservation.bytes();
            }
            self.shared.metrics.answered(entry.operation, entry.started.elapsed());
            if entry.operation.is_bulk_transfer() {
                // The stall and idle timeouts still end a transfer that makes no progress.
                entry.deadline = None;
            }
            if entry.operation.is_endless() {
                entry.deadline = None;
                entry.subscription = self.shared.count_subscription();
            }
            entry.state = RequestState::Streaming(ResponseStream::new(body, source));
            entry.queued = true;
            self.sending.push_back(slot);
            return;
        }
        if let Some(entry) = self.remove(slot) {
            let InflightRequest { request_id: id, operation, started, .. } = entry;
            self.shared.metrics.answered(operation, started.elapsed());
            let (kind, number) = (FrameKind::Response, operation.number());
            self.outbound.frame(kind, flag::END, number, id, Bytes::new(), |out| body.encode(out));
        }
    }

    /// Ends a request with an error. Dropping its future cancels the work.
    pub(super) fn fail_request(&mut self, slot: u32, error: &Error) {
        self.avoid_damage(error.code);
        if self.shared.cluster.is_some() && error.code == ErrorCode::ClusterUnavailable {
            self.begin_draining(&error.detail);
        }
        if let Some(entry) = self.remove(slot) {
            self.shared.metrics.failed(entry.operation, error);
            self.outbound.error(entry.operation.number(), entry.request_id, error);
        }
    }

    /// Sends a client that has met damage on a follower to the leader, which has a copy of its own,
    /// and hands over if that is damaged.
    fn avoid_damage(&mut self, code: ErrorCode) {
        if code == ErrorCode::Corruption && !self.shared.leader_address().is_empty() {
            self.begin_draining("this member has damaged data");
        }
    }

    /// Ends the connection without answers, because a member cannot tell what becomes of a write.
    /// The client sends its requests again, appends under their numbers.
    fn leave_unanswered(&mut self, error: Error) {
        self.begin_draining(&error.detail);
        for slot in self.inflight.select(|_| true) {
            self.remove(slot);
        }
        self.phase = ConnectionPhase::Closing(ErrorCode::ClusterUnavailable, error.detail);
    }

    /// Removes a request and releases what it held.
    fn remove(&mut self, slot: u32) -> Option<InflightRequest> {
        let entry = self.inflight.remove(slot)?;
        if let Some(reservation) = &entry.reservation {
            self.queued_bytes -= reservation.bytes();
        }
        if let RequestState::Streaming(streaming) = &entry.state {
            self.prefetched_bytes -= streaming.prefetched_bytes();
        }
        Some(entry)
    }

    /// Queues payload frames, one response stream after the other, while there is room. Returns
    /// whether there were any.
    pub(super) fn send_payloads(&mut self) -> bool {
        let mut any = false;
        while self.outbound.waiting_bytes() < MAX_QUEUED_PAYLOAD_BYTES.min(self.allowance) {
            let Some(slot) = self.sending.pop_front() else { break };
            let Some((entry, waker)) = self.inflight.get_mut(slot) else { continue };
            let RequestState::Streaming(streaming) = &mut entry.state else { continue };
            let (request_id, operation) = (entry.request_id, entry.operation);
            let to = FrameTarget { request_id, operation };
            let mut cx = Context::from_waker(waker);
            any = true;
            let mut limit = FetchLimit {
                prefetched_bytes: &mut self.prefetched_bytes,
                allowance: self.allowance,
            };
            match streaming.step(to, &mut entry.credit, &mut limit, &mut self.outbound, &mut cx) {
                StreamStep::Sent => self.sending.push_back(slot),
                StreamStep::Blocked => entry.queued = false,
                StreamStep::Done => {
                    self.remove(slot);
                }
                StreamStep::Failed(code) => {
                    self.remove(slot);
                    self.avoid_damage(code);
                }
            }
        }
        any
    }

    /// Ends overdue requests with TIMEOUT and finds the next deadline.
    pub(super) fn expire_requests(&mut self, now: Instant) {
        if self.next_deadline.is_none_or(|deadline| deadline > now) {
            return;
        }
        for slot in self.inflight.select(|entry| entry.deadline.is_some_and(|at| at <= now)) {
            let Some((entry, _)) = self.inflight.get_mut(slot) else { continue };
            let error = Error::new(ErrorCode::Timeout, timeout_detail(entry.operation));
            self.fail_request(slot, &error);
        }
        self.next_deadline = self.inflight.iter().filter_map(|entry| entry.deadline).min();
    }

    /// Ends every request that `matches` selects.
    pub(super) fn fail_requests(&mut self, matches: impl Fn(Operation) -> bool, error: &Error) {
        for slot in self.inflight.select(|entry| matches(entry.operation)) {
            self.fail_request(slot, error);
        }
    }
}

/// The error text for a missed deadline. Only a change may still take effect.
pub(crate) const fn timeout_detail(operation: Operation) -> &'static str {
    match operation {
        Operation::Append | Operation::AppendIf | Operation::CommitCommand => {
            "the request's deadline passed on the server; the append may still take effect"
        }
        _ if matches!(
            operation,
            Operation::Hello | Operation::ListReaders | Operation::DescribeGroup
        ) || matches!(operation.sent_twice(), kimberlite_wire::SentTwice::Read) =>
        {
            "the request's deadline passed on the server"
        }
        _ => "the request's deadline passed on the server; the change may still take effect",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the errors of changes say that the change may still take effect.
    #[test]
    fn only_changes_may_still_take_effect() {
        for operation in Operation::ALL {
            let name = operation.name();
            let starts = [
                "append", "transact", "open_", "create_", "delete_", "change_", "claim_",
                "commit_", "set_", "place_", "release_", "sign_", "erase", "expire", "confirm_",
                "report_", "settle_", "group_", "resolve_", "rewind_", "move_", "give_up_",
            ];
            let changes = starts.iter().any(|start| name.starts_with(start));
            let detail = timeout_detail(operation);
            assert_eq!(detail.contains("may still take effect"), changes, "{name}");
        }
        assert!(timeout_detail(Operation::Append).contains("the append"));
    }
}

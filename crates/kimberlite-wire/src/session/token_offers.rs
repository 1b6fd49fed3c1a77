//! Replaces the token only after a server has accepted the new one.
//!
//! A new token is offered in every handshake, except to addresses that have rejected it, which get
//! the current token. Open connections keep working meanwhile, so a failed offer affects only the
//! caller that made it.

use std::fmt;

use super::connection::ConnectionPhase;
use super::connections::is_final_at_hello;
use super::types::{Action, CallId};
use super::{PendingConnect, Session};
use crate::error::Error;
use crate::generated_contract::ErrorCode;

/// The pause before another attempt. Servers throttle addresses that often send wrong tokens.
const RETRY_MS: u64 = 30_000;
/// The pause if the connection failed before the server responded.
const REDIAL_MS: u64 = 1000;

/// A token that no server has accepted yet.
pub(super) struct TokenOffer {
    token: String,
    /// The call that reports the outcome. Without one, even a rejected token is retried.
    call: Option<CallId>,
    /// The addresses at which the current attempt has failed.
    failures: Vec<(usize, Error)>,
    /// The round of dialling to which the failures belong.
    round: u64,
    /// When to retry at the server in use.
    retry_ms: Option<u64>,
}

impl TokenOffer {
    fn failure(&self, address: usize) -> Option<&Error> {
        self.failures.iter().find(|(failed, _)| *failed == address).map(|(_, error)| error)
    }

    /// Starts another attempt after a pause, or as soon as the session needs a new connection.
    fn schedule(&mut self, in_use: Option<usize>, round: u64, now_ms: u64) {
        let is_due = self.retry_ms.is_some_and(|at_ms| at_ms <= now_ms || in_use.is_none());
        if is_due || self.round != round {
            (self.failures, self.round, self.retry_ms) = (Vec::new(), round, None);
        } else if let Some(error) = in_use.and_then(|address| self.failure(address)) {
            let pause_ms = if is_response(error) { RETRY_MS } else { REDIAL_MS };
            self.retry_ms.get_or_insert(now_ms.saturating_add(pause_ms));
        }
    }
}

impl fmt::Debug for TokenOffer {
    // By hand, so that no log shows the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenOffer").field("call", &self.call).finish_non_exhaustive()
    }
}

fn is_response(error: &Error) -> bool {
    error.code != ErrorCode::ConnectionFailed
}

impl Session {
    /// Offers a token until a server accepts it, or another one is set. After that, requests use
    /// new connections; those in flight, including subscriptions, stay on theirs until they end or
    /// the server closes them.
    pub fn set_token(&mut self, token: &str, now_ms: u64) {
        self.offer(token, None, now_ms);
    }

    /// Like [`Session::set_token`], as a call that ends like [`Session::connect`]. A rejected token
    /// is discarded.
    pub fn try_token(&mut self, token: &str, deadline_ms: u64, now_ms: u64) -> CallId {
        if self.closed {
            return self.connect(deadline_ms, now_ms);
        }
        let (id, failed_rounds) = (self.next_call_id(), self.addresses.failed_rounds);
        self.needs_connection = true;
        self.connects.push(PendingConnect { call: id, deadline_ms, failed_rounds });
        self.deadlines.insert((deadline_ms, id));
        self.offer(token, Some(id), now_ms);
        id
    }

    fn offer(&mut self, token: &str, call: Option<CallId>, now_ms: u64) {
        if self.offers.is_empty() && self.config.auth_token != token {
            self.restart_handshakes();
        }
        let (token, round) = (token.to_string(), self.addresses.failed_rounds);
        self.offers.push_back(TokenOffer { token, call, failures: vec![], round, retry_ms: None });
        self.advance(now_ms);
    }

    /// The new token for a handshake with this address.
    pub(super) fn offered_token(&self, address: usize) -> Option<&str> {
        let offer = self.offers.front().filter(|offer| offer.failure(address).is_none());
        offer.map(|offer| offer.token.as_str())
    }

    /// Why this address has not accepted the new token.
    pub(super) fn offer_failure(&self, address: usize) -> Option<Error> {
        self.offers.front()?.failure(address).cloned()
    }

    pub(super) fn awaits_offer(&self, call: CallId) -> bool {
        self.offers.iter().any(|offer| offer.call == Some(call))
    }

    pub(super) fn offer_wake_ms(&self) -> Option<u64> {
        self.offers.front()?.retry_ms
    }

    /// Switches to the offered token.
    pub(super) fn offer_accepted(&mut self) {
        let Some(offer) = self.offers.pop_front() else { return };
        (self.config.auth_token, self.grow) = (offer.token, false);
        self.restart_handshakes();
        for id in self.usable.clone() {
            self.drain(id);
        }
    }

    /// Handles a failed handshake with the offered token, which says nothing about the current one.
    pub(super) fn offer_failed(&mut self, address: usize, error: Error) {
        if let Some(offer) = self.offers.front_mut() {
            offer.failures.push((address, error));
        }
        self.addresses.prefer(self.in_use().unwrap_or(address));
    }

    /// Reports outcomes, and removes offers that are unnecessary, rejected or superseded.
    pub(super) fn settle_offers(&mut self, now_ms: u64) {
        while let Some(mut offer) = self.offers.pop_front() {
            if offer.token == self.config.auth_token {
                self.complete_connects();
                continue;
            }
            let in_use = self.in_use();
            let failure = in_use.and_then(|address| offer.failure(address));
            if let (Some(call), Some(error)) = (offer.call, failure.filter(|e| is_response(e))) {
                self.fail_connect(call, error.clone());
            }
            let is_awaited = offer.call.is_some_and(|call| self.is_connect(call));
            let is_rejected = offer.call.is_some()
                && offer.failures.iter().any(|(_, error)| is_final_at_hello(error.code));
            if is_awaited || (self.offers.is_empty() && !is_rejected) {
                offer.schedule(in_use, self.addresses.failed_rounds, now_ms);
                return self.offers.push_front(offer);
            }
            self.restart_handshakes();
        }
    }

    /// Abandons the handshakes in progress, because the token to send has changed.
    fn restart_handshakes(&mut self) {
        self.rejection = None;
        self.addresses.forget_failures();
        self.connections.retain(|id, conn| {
            let has_sent_token = conn.phase == ConnectionPhase::Greeting;
            if has_sent_token {
                self.actions.push_back(Action::Drop { connection: *id }.into());
            }
            !has_sent_token
        });
    }
}

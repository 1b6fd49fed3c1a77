//! The lease of a named reader's owner: claimed, renewed in the background, released.
//!
//! An owner that cannot renew its lease delivers nothing from the moment at which another could
//! take over. It counts from when it sent the last renewal, and the server from when that came.

use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{
    CheckReaderRequest, ClaimReaderRequest, CommitReaderRequest, Error, ErrorCode, Place, Request,
    Response, Tagged, tag,
};

use super::history::SeenHistory;
use super::options::SubscribeOptions;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::read::page::Page;
use crate::sync::lock;
use crate::types::unexpected_response;
use crate::wait::background::{now_ms, random, spawn};
use crate::wait::timer::sleep;

const RENEWAL_INTERVAL: Duration = Duration::from_millis(READER_LEASE_MS / 4);
/// The pause between two attempts to claim a reader that has another owner.
const CLAIM_PAUSE_MS: u64 = 100;
/// How long a release may take. Without it the lease ends by itself.
pub(super) const RELEASE_TIMEOUT_MS: u64 = 1_000;
/// How often a release checks whether earlier commits have finished.
const COMMIT_POLL: Duration = Duration::from_millis(2);

pub(crate) struct ReaderLease {
    backend: Arc<Backend>,
    name: String,
    owner: u64,
    accepts_gap: bool,
    state: Mutex<LeaseState>,
    pub(super) history: Arc<SeenHistory>,
}

#[derive(Default)]
struct LeaseState {
    ends_ms: u64,
    committed: Place,
    /// After the last event that was received.
    last_event: Place,
    /// That, or beyond it where no event has passed.
    received: Place,
    /// Whether the reader may advance past unmatched events. After a change of filter, those may
    /// be the old filter's backlog, so this waits for an explicit commit.
    skips_unmatched: bool,
    /// Commits before this place are not stored, because they cover only removal notices, which
    /// pass even a wrong filter. `None` until a new filter has matched an event.
    first_match: Option<Place>,
    pending_commits: usize,
    is_closing: bool,
    /// Why it is over.
    ended: Option<Error>,
    waker: Option<Waker>,
}

type Claim = Pin<Box<dyn Future<Output = Result<Response, Error>> + Send>>;

/// Releases a lease when it is dropped, even if that interrupts the claim.
pub(super) struct LeaseGuard {
    pub(super) lease: Arc<ReaderLease>,
    /// The claim in progress, which the release must not overtake.
    claim: Option<Claim>,
    may_own: bool,
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        if !self.may_own || self.lease.backend.process().is_ancestor() {
            return;
        }
        let (lease, claim) = (Arc::clone(&self.lease), self.claim.take());
        // If no task can run, the lease expires.
        let _ = spawn(async move {
            if let Some(claim) = claim {
                let _ = claim.await;
            }
            lease.release(u64::MAX).await;
        });
    }
}

impl LeaseGuard {
    /// Takes ownership of a reader as soon as it is free, and returns its place. READER_TAKEN if it
    /// is not free by the deadline.
    pub(super) async fn claim(
        backend: &Arc<Backend>,
        name: String,
        reader: &SubscribeOptions,
        options: &CallOptions,
    ) -> Result<(LeaseGuard, Place), Error> {
        let SubscribeOptions { removal_notices, accept_gap: accepts_gap, .. } = *reader;
        let (owner, from_position) = (random().max(1), reader.from.position);
        let filter = reader.wire_filter();
        let claim = ClaimReaderRequest { name: name.clone(), owner, from_position, filter };
        let mut claim =
            Tagged::from(Request::ClaimReader(claim)).with(tag::REMOVAL_NOTICES, removal_notices);
        claim.tags.set_unless_default(tag::ACCEPT_GAP, accepts_gap);
        let (deadline_ms, mut refusal) = (now_ms() + backend.timeout_ms(options)?, None);
        let state = Mutex::default();
        let lease = Arc::new(ReaderLease {
            backend: Arc::clone(backend),
            name,
            owner,
            accepts_gap,
            state,
            history: Arc::default(),
        });
        let mut guard = LeaseGuard { lease: Arc::clone(&lease), claim: None, may_own: false };
        let (sent_ms, place) = loop {
            let (sent_ms, request) = (now_ms(), claim.clone());
            guard.may_own = true;
            let result = guard.claim.insert(lease.request(request, deadline_ms)).await;
            (guard.claim, guard.may_own) = (None, !result.as_ref().is_err_and(Error::is_refusal));
            match result {
                Ok(Response::ClaimReader(claimed)) => break (sent_ms, claimed.place),
                Ok(other) => return Err(unexpected_response(&other)),
                Err(e) if e.code == ErrorCode::ReaderTaken => refusal = Some(e),
                Err(e) if e.code == ErrorCode::Timeout => return Err(refusal.unwrap_or(e)),
                Err(e) => return Err(e),
            }
            if let Some(refusal) = refusal.take_if(|_| now_ms() + CLAIM_PAUSE_MS >= deadline_ms) {
                return Err(refusal);
            }
            sleep(Duration::from_millis(CLAIM_PAUSE_MS)).await?;
        };
        let skips_unmatched = lease.has_same_filter(deadline_ms).await;
        *lock(&lease.state) = LeaseState {
            ends_ms: sent_ms + READER_LEASE_MS,
            committed: place,
            last_event: place,
            received: place,
            skips_unmatched,
            first_match: (skips_unmatched || !removal_notices).then_some(Place::default()),
            ..LeaseState::default()
        };
        spawn(renew_until_ended(Arc::downgrade(&lease)))?;
        Ok((guard, place))
    }
}

/// A commit in progress. The lease is not released until it has finished.
pub(super) struct PendingCommit(Arc<ReaderLease>);

impl PendingCommit {
    pub(super) fn new(lease: &Weak<ReaderLease>) -> Result<PendingCommit, Error> {
        let lease = lease.upgrade().ok_or_else(reader_closed)?;
        match &mut *lock(&lease.state) {
            state if state.is_closing => return Err(reader_closed()),
            state => state.pending_commits += 1,
        }
        Ok(PendingCommit(lease))
    }

    pub(super) async fn send(self, place: Place, options: &CallOptions) -> Result<(), Error> {
        let is_stored = lock(&self.0.state).first_match.is_some_and(|first| place >= first);
        self.0.send(if is_stored { place } else { Place::default() }, false, options).await?;
        lock(&self.0.state).skips_unmatched |= is_stored;
        Ok(())
    }
}

impl Drop for PendingCommit {
    fn drop(&mut self) {
        lock(&self.0.state).pending_commits -= 1;
    }
}

fn reader_closed() -> Error {
    Error::new(ErrorCode::Closed, "the reader is closed")
}

impl ReaderLease {
    fn request(&self, request: Tagged<Request>, deadline_ms: u64) -> Claim {
        let backend = Arc::clone(&self.backend);
        let options = CallOptions::timeout_ms(deadline_ms.saturating_sub(now_ms()).max(1));
        Box::pin(async move { Ok(backend.call(request, Bytes::new(), &options, None).await?.body) })
    }

    /// False if the check fails.
    async fn has_same_filter(&self, deadline_ms: u64) -> bool {
        let check = CheckReaderRequest { name: self.name.clone(), owner: self.owner };
        let response = self.request(Request::CheckReader(check).into(), deadline_ms).await;
        let Ok(Response::CheckReader(checked)) = response else { return false };
        if !checked.same_filter {
            let reader = self.name.as_str();
            tracing::warn!(reader, "new filter: the reader does not advance until you commit");
        }
        checked.same_filter
    }

    /// How much longer the lease lasts: 0 while it awaits renewal, and an error once it is lost.
    /// The waker is called when either changes.
    pub(super) fn remaining_ms(&self, waker: &Waker) -> Result<u64, Error> {
        let mut state = lock(&self.state);
        state.waker = Some(waker.clone());
        match &state.ended {
            Some(error) => Err(error.clone()),
            None if state.is_closing => Err(reader_closed()),
            None => Ok(state.ends_ms.saturating_sub(now_ms())),
        }
    }

    /// Notes a page, if there is one, and the receiver's place.
    pub(super) fn note_received(&self, page: Option<&Page>, received: Place) {
        let mut state = lock(&self.state);
        if let (None, Some(page)) = (state.first_match, page) {
            let is_event =
                |at: &usize| page.attributes(*at).and_then(|a| a.event_type) != Some(REMOVAL);
            let first = (0..page.count()).find(is_event);
            state.first_match = first.and_then(|at| page.origin_columns().place_after(at));
        }
        let last_event = page.and_then(|page| page.origin_columns().place_after(page.count() - 1));
        (state.last_event, state.received) = (last_event.unwrap_or(state.last_event), received);
    }

    /// Where the reader may go on: beyond events that did not pass, if none is left to handle.
    fn handled(&self) -> Place {
        let state = lock(&self.state);
        if state.skips_unmatched && state.committed >= state.last_event {
            state.received.max(state.committed)
        } else {
            state.committed
        }
    }

    /// Stores only places of the database's current history. A renewal repeats no place, because a
    /// rollback may have undone its commit.
    async fn commit(
        &self,
        place: Place,
        release: bool,
        options: &CallOptions,
    ) -> Result<(), Error> {
        let advances = place > lock(&self.state).committed;
        let (owner, place) = (self.owner, if advances { place } else { Place::default() });
        let (seen_position, seen_timestamp_ns) = self.history.newest_entry();
        let commit = CommitReaderRequest { name: self.name.clone(), owner, place, release };
        let mut request = Tagged::from(Request::CommitReader(commit))
            .with(tag::SEEN_POSITION, seen_position)
            .with(tag::SEEN_TIMESTAMP_NS, seen_timestamp_ns);
        request.tags.set_unless_default(tag::ACCEPT_GAP, self.accepts_gap);
        self.backend.call(request, Bytes::new(), options, None).await.map(drop)
    }

    async fn send(&self, place: Place, release: bool, options: &CallOptions) -> Result<(), Error> {
        let sent_ms = now_ms();
        let result = self.commit(place, release, options).await;
        let mut state = lock(&self.state);
        let was_held = now_ms() < state.ends_ms;
        match &result {
            Ok(()) if release => state.ended = Some(reader_closed()),
            Ok(()) => {
                state.ends_ms = state.ends_ms.max(sent_ms + READER_LEASE_MS);
                state.committed = state.committed.max(place);
            }
            Err(error) if is_final(error) => drop(state.ended.get_or_insert(error.clone())),
            Err(_) => {}
        }
        let is_news = !was_held || state.ended.is_some();
        let waker = state.waker.take_if(|_| is_news);
        drop(state);
        waker.into_iter().for_each(Waker::wake);
        result
    }

    fn has_ended(&self) -> bool {
        lock(&self.state).ended.is_some()
    }

    /// Waits for pending commits, then lets the next owner begin.
    pub(super) async fn release(&self, deadline_ms: u64) {
        lock(&self.state).is_closing = true;
        while lock(&self.state).pending_commits > 0 {
            if now_ms() >= deadline_ms || sleep(COMMIT_POLL).await.is_err() {
                return;
            }
        }
        let timeout_ms = deadline_ms.saturating_sub(now_ms());
        if self.has_ended() || timeout_ms == 0 {
            return;
        }
        let options = CallOptions::timeout_ms(timeout_ms.min(RELEASE_TIMEOUT_MS));
        if let Err(cause) = self.send(self.handled(), true, &options).await {
            tracing::debug!(%cause, "a reader was not released");
        }
    }
}

async fn renew_until_ended(lease: Weak<ReaderLease>) {
    while sleep(RENEWAL_INTERVAL).await.is_ok()
        && let Some(lease) = lease.upgrade().filter(|lease| !lease.has_ended())
    {
        let options = CallOptions::timeout_ms(READER_LEASE_MS);
        if let Err(cause) = lease.send(lease.handled(), false, &options).await {
            tracing::debug!(%cause, "a reader's lease was not renewed");
        }
    }
}

/// Whether no later renewal can succeed.
pub(super) fn is_final(error: &Error) -> bool {
    use ErrorCode::{AuthFailed, Closed, PermissionDenied, ReaderTaken, TenantNotFound};
    matches!(
        error.code,
        ErrorCode::OffsetOutOfRange
            | ErrorCode::TenantMoved
            | ReaderTaken
            | Closed
            | PermissionDenied
            | AuthFailed
            | TenantNotFound
    )
}

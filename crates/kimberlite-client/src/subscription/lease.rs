//! The lease of a named reader's owner: claimed, renewed in the background, released.
//!
//! An owner that cannot renew its lease delivers nothing from the moment at which another could
//! take over. It counts from when it sent the last renewal, and the server from when that came.

use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{
    ClaimReaderRequest, CommitReaderRequest, Error, ErrorCode, EventFilter, Place, Request,
    Response,
};

use crate::backend::Backend;
use crate::config::CallOptions;
use crate::sync::lock;
use crate::types::unexpected_response;
use crate::wait::background::{now_ms, random, spawn};
use crate::wait::timer::sleep;

const RENEWAL_INTERVAL: Duration = Duration::from_millis(READER_LEASE_MS / 4);
/// The pause between two attempts to claim a reader that has another owner.
const CLAIM_PAUSE_MS: u64 = 100;
/// How long a release may take. Without it the lease ends by itself.
const RELEASE_TIMEOUT_MS: u64 = 1_000;

pub(crate) struct ReaderLease {
    backend: Arc<Backend>,
    name: String,
    owner: u64,
    state: Mutex<LeaseState>,
}

struct LeaseState {
    ends_ms: u64,
    committed: Place,
    /// After the last event that was received.
    last_event: Place,
    /// That, or beyond it where no event has passed.
    received: Place,
    /// Why it is over.
    ended: Option<Error>,
    waker: Option<Waker>,
}

impl ReaderLease {
    /// Becomes the reader's owner, as soon as it has no other; returns its place too. READER_TAKEN
    /// if that takes longer than the call may.
    pub(crate) async fn claim(
        backend: &Arc<Backend>,
        name: &str,
        from_position: u64,
        filter: &EventFilter,
        options: &CallOptions,
    ) -> Result<(Arc<ReaderLease>, Place), Error> {
        let (name, owner) = (name.to_string(), random().max(1));
        let claim =
            ClaimReaderRequest { name: name.clone(), owner, from_position, filter: filter.clone() };
        let (deadline_ms, mut refusal) = (now_ms() + backend.timeout_ms(options)?, None);
        let (sent_ms, place) = loop {
            let sent_ms = now_ms();
            let options = CallOptions::timeout_ms(deadline_ms.saturating_sub(sent_ms).max(1));
            let request = Request::ClaimReader(claim.clone());
            match backend.call(request, Bytes::new(), &options, None).await.map(|a| a.body) {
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
        let state = Mutex::new(LeaseState {
            ends_ms: sent_ms + READER_LEASE_MS,
            committed: place,
            last_event: place,
            received: place,
            ended: None,
            waker: None,
        });
        let lease = Arc::new(ReaderLease { backend: Arc::clone(backend), name, owner, state });
        spawn(renew_until_ended(Arc::downgrade(&lease)))?;
        Ok((lease, place))
    }

    /// Ready while the lease lasts, and with an error once it is over for good.
    pub(super) fn poll_held(&self, context: &Context<'_>) -> Poll<Result<(), Error>> {
        let mut state = lock(&self.state);
        state.waker = Some(context.waker().clone());
        match &state.ended {
            Some(error) => Poll::Ready(Err(error.clone())),
            None if now_ms() < state.ends_ms => Poll::Ready(Ok(())),
            None => Poll::Pending,
        }
    }

    /// Notes the place after a page's last event, if there is a page, and the receiver's place.
    pub(super) fn note_received(&self, last_event: Option<Place>, received: Place) {
        let mut state = lock(&self.state);
        (state.last_event, state.received) = (last_event.unwrap_or(state.last_event), received);
    }

    pub(super) async fn commit(&self, place: Place, options: &CallOptions) -> Result<(), Error> {
        self.send(place, false, options).await
    }

    /// Where the reader may go on: beyond events that did not pass, if none is left to handle.
    fn handled(&self) -> Place {
        let state = lock(&self.state);
        if state.committed >= state.last_event {
            state.received.max(state.committed)
        } else {
            state.committed
        }
    }

    async fn send(&self, place: Place, release: bool, options: &CallOptions) -> Result<(), Error> {
        let (name, owner, sent_ms) = (self.name.clone(), self.owner, now_ms());
        let request = Request::CommitReader(CommitReaderRequest { name, owner, place, release });
        let result = self.backend.call(request, Bytes::new(), options, None).await.map(drop);
        let mut state = lock(&self.state);
        let was_held = now_ms() < state.ends_ms;
        match &result {
            Ok(()) if release => {
                state.ended = Some(Error::new(ErrorCode::Closed, "the reader is closed"))
            }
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

    /// Lets the next owner begin at once.
    pub(crate) async fn release(&self, timeout_ms: u64) {
        if self.has_ended() {
            return;
        }
        let options = CallOptions::timeout_ms(timeout_ms.clamp(1, RELEASE_TIMEOUT_MS));
        if let Err(cause) = self.send(self.handled(), true, &options).await {
            tracing::debug!(%cause, "a reader was not released");
        }
    }

    pub(super) fn release_in_background(self: &Arc<ReaderLease>) {
        let lease = Arc::clone(self);
        if let Err(cause) = spawn(async move { lease.release(RELEASE_TIMEOUT_MS).await }) {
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
fn is_final(error: &Error) -> bool {
    use ErrorCode::{AuthFailed, Closed, PermissionDenied, ReaderTaken, TenantNotFound};
    matches!(error.code, ReaderTaken | Closed | PermissionDenied | AuthFailed | TenantNotFound)
}

/// The leases of one client, so that its close can release them.
#[derive(Default)]
pub(crate) struct Leases(Mutex<Vec<Weak<ReaderLease>>>);

impl Leases {
    pub(crate) fn add(&self, lease: &Arc<ReaderLease>) {
        let mut leases = lock(&self.0);
        leases.retain(|lease| lease.strong_count() > 0);
        leases.push(Arc::downgrade(lease));
    }

    /// Releases all within about a second, or within `timeout_ms` if that is less.
    pub(crate) async fn release(&self, timeout_ms: u64) {
        let leases = std::mem::take(&mut *lock(&self.0));
        let deadline_ms = now_ms() + timeout_ms.min(RELEASE_TIMEOUT_MS);
        for lease in leases.iter().filter_map(Weak::upgrade) {
            if let left_ms @ 1.. = deadline_ms.saturating_sub(now_ms()) {
                lease.release(left_ms).await;
            }
        }
    }
}

//! A subscription behind its handle, and what its watch needs to know of it.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use kimberlite_client::{Delivery, Page, Subscription, runtime};
use kimberlite_wire::Error;
use kimberlite_wire::SubscriptionState::CatchingUp;
use tokio::sync::Notify;

use super::client::ClientState;
use crate::boundary::handles::HandleTable;
use crate::generated::KMB_FOREVER;

/// Delivers the existing events of one or more streams, then new events as they commit.
///
/// Ownership: created by kmb_subscription_open, closed by kmb_subscription_close. Threads: safe
/// from every thread.
pub struct KmbSubscription {
    _private: [u8; 0],
}

pub(crate) static SUBSCRIPTIONS: HandleTable<SubscriptionState> =
    HandleTable::new(6, "KmbSubscription");

/// A subscription behind its handle.
pub(crate) struct SubscriptionState {
    pub(crate) client: Arc<ClientState>,
    pub(crate) subscription: Subscription,
    pub(crate) readiness: Readiness,
    /// Held while the next page is assembled in the background.
    read_ahead: Mutex<()>,
}

impl SubscriptionState {
    /// The next page, or `None` if none came in time; `KMB_FOREVER` waits without a limit.
    pub(crate) async fn next(&self, timeout_ms: u64) -> Result<Option<Page>, Error> {
        let timeout = (timeout_ms != KMB_FOREVER).then(|| Duration::from_millis(timeout_ms));
        self.rearmed(self.subscription.next(timeout).await)
    }

    /// Polls the subscription. During catch-up, the next page is assembled while the caller works.
    pub(crate) fn poll(self: Arc<Self>, buffered: bool) -> Result<Delivery, Error> {
        // Without this, a poll during the read-ahead would report that no events are available.
        let turn = (!buffered).then(|| self.read_ahead.lock());
        let delivery = self.subscription.poll(buffered)?;
        drop(turn);
        if delivery.page.is_some()
            && delivery.state == CatchingUp
            && !self.subscription.is_worker()
            && let Ok(runtime) = runtime::handle()
        {
            drop(runtime.spawn_blocking(move || {
                let _turn = self.read_ahead.lock();
                let _ =
                    pin!(self.subscription.ready()).poll(&mut Context::from_waker(Waker::noop()));
            }));
        }
        Ok(delivery)
    }

    /// Lets the watch look for pages again once a call got none.
    pub(crate) fn rearmed(&self, page: Result<Option<Page>, Error>) -> Result<Option<Page>, Error> {
        if !matches!(page, Ok(Some(_))) {
            self.readiness.rearm(page.is_err());
        }
        page
    }

    fn close(&self) {
        self.subscription.close();
        self.readiness.rearm(true);
    }
}

/// Makes the handle of a new subscription.
pub(crate) fn insert(
    client: Arc<ClientState>,
    subscription: Subscription,
) -> Result<*mut KmbSubscription, Error> {
    let readiness = Readiness::default();
    SUBSCRIPTIONS.insert(Arc::new(SubscriptionState {
        client,
        subscription,
        readiness,
        read_ahead: Mutex::default(),
    }))
}

pub(crate) fn get(subscription: *const KmbSubscription) -> Result<Arc<SubscriptionState>, Error> {
    SUBSCRIPTIONS.get("subscription", subscription)
}

/// Closes the subscription of a handle; a stale one is harmless.
pub(crate) fn close(subscription: *mut KmbSubscription) -> Result<(), Error> {
    if let Some(subscription) = SUBSCRIPTIONS.remove("subscription", subscription)? {
        subscription.close();
    }
    Ok(())
}

/// Closes every subscription.
pub(crate) fn close_all() {
    SUBSCRIPTIONS.drain().iter().for_each(|subscription| subscription.close());
}

/// Notes whether the caller still has pages to take, so that at most one completion is outstanding.
#[derive(Default)]
pub(crate) struct Readiness {
    pub(crate) watched: AtomicBool,
    /// A completion was posted, and the caller has not taken all pages yet.
    pub(crate) outstanding: AtomicBool,
    /// The subscription has ended and will have no more pages.
    pub(crate) ended: AtomicBool,
    changed: Notify,
}

impl Readiness {
    /// Lets the watch look for pages again, or end.
    pub(crate) fn rearm(&self, ended: bool) {
        if ended {
            self.ended.store(true, Ordering::Release);
        }
        if self.outstanding.swap(false, Ordering::AcqRel) || ended {
            self.changed.notify_one();
        }
    }

    pub(crate) async fn until_taken(&self) {
        while self.outstanding.load(Ordering::Acquire) {
            self.changed.notified().await;
        }
    }
}

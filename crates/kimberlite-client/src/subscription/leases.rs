//! The named readers and workers of one client, so that its close can release them.

use std::sync::{Arc, Mutex, Weak};

use super::lease::{RELEASE_TIMEOUT_MS, ReaderLease};
#[cfg(not(target_family = "wasm"))]
use super::worker::Membership;
use crate::sync::lock;
use crate::wait::background::now_ms;

#[derive(Default)]
pub(crate) struct Leases {
    pub(super) readers: WeakList<ReaderLease>,
    #[cfg(not(target_family = "wasm"))]
    pub(super) workers: WeakList<Membership>,
}

impl Leases {
    /// Releases all within about a second, or within `timeout_ms` if that is less.
    pub(crate) async fn release(&self, timeout_ms: u64) {
        let deadline_ms = now_ms() + timeout_ms.min(RELEASE_TIMEOUT_MS);
        #[cfg(not(target_family = "wasm"))]
        {
            let workers = self.workers.take();
            for worker in workers.iter().filter_map(Weak::upgrade) {
                worker.report_stop();
                worker.start_leaving();
            }
            for worker in workers.iter().filter_map(Weak::upgrade) {
                // After a failure, the lease expires.
                let _ = worker.leave(deadline_ms).await;
            }
        }
        for lease in self.readers.take().iter().filter_map(Weak::upgrade) {
            lease.release(deadline_ms).await;
        }
    }
}

pub(super) struct WeakList<T>(Mutex<Vec<Weak<T>>>);

impl<T> Default for WeakList<T> {
    fn default() -> WeakList<T> {
        WeakList(Mutex::default())
    }
}

impl<T> WeakList<T> {
    pub(super) fn add(&self, item: &Arc<T>) {
        let mut items = lock(&self.0);
        items.retain(|item| item.strong_count() > 0);
        items.push(Arc::downgrade(item));
    }

    fn take(&self) -> Vec<Weak<T>> {
        std::mem::take(&mut *lock(&self.0))
    }
}

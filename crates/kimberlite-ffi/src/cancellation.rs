//! Submitted operations by their ids, so that they can be cancelled.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kimberlite_client::Stop;
use kimberlite_client::process::PerProcess;

use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;

/// Tells queues apart by their addresses. An operation holds its queue until it is unregistered, so
/// no other queue gets that address meanwhile.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct QueueId(pub(crate) usize);

/// What cancels an operation, and the queue that its completion goes to.
struct Canceller {
    queue: QueueId,
    stop: Arc<Stop>,
}

/// The operations are spread over several maps, so that threads seldom wait for each other's lock.
const SHARDS: usize = 16;

type CancellerMap = HashMap<u64, Canceller>;

static CANCELLERS: PerProcess<[Mutex<CancellerMap>; SHARDS]> = PerProcess::new();
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

fn shard(id: u64) -> MutexGuard<'static, CancellerMap> {
    CANCELLERS[(id % SHARDS as u64) as usize].lock().unwrap_or_else(PoisonError::into_inner)
}

/// Gives an operation its id, which is unique in the process, and by which `stop` is requested.
pub(crate) fn register(queue: QueueId, stop: &Arc<Stop>) -> u64 {
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let canceller = Canceller { queue, stop: Arc::clone(stop) };
    shard(id).insert(id, canceller);
    id
}

/// Forgets an operation that has ended.
pub(crate) fn unregister(id: u64) {
    let canceller = shard(id).remove(&id);
    // Only now is the lock released: the canceller may be the stop's last owner.
    drop(canceller);
}

/// Cancels every operation whose completion goes to this queue.
pub(crate) fn cancel_all(queue: QueueId) {
    for index in 0..SHARDS as u64 {
        let stop = |c: &Canceller| (c.queue == queue).then(|| Arc::clone(&c.stop));
        let found: Vec<_> = shard(index).values().filter_map(stop).collect();
        found.iter().for_each(|stop| stop.request());
    }
}

/// Cancels an operation without waiting. Its completion arrives on the queue with CANCELLED; for an
/// append that was already sent, the detail has the retry key. Does nothing if the operation is
/// unknown or has finished.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_cancel(operation: u64, detail_out: *mut *mut KmbDetail) -> KmbError {
    boundary!(detail_out, {
        let stop = shard(operation).get(&operation).map(|c| Arc::clone(&c.stop));
        if let Some(stop) = stop {
            stop.request();
        }
        Ok(())
    })
}

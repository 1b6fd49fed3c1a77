//! Memory limits for requests and buffers: for the whole server, for each tenant, for each
//! connection.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::metrics::ServerLimit;

/// Above this many remembered tenants, those without connections are dropped.
const SWEEP_ABOVE: usize = 64;
/// Accounted for each request in addition to its bytes: roughly its bookkeeping.
const REQUEST_BYTES: usize = 1 << 10;
/// Frames larger than this leave a quarter of the total to smaller ones.
const LARGE_BYTES: usize = 128 << 10;
/// A connection may always buffer this much, so that it makes progress whatever others hold.
const MIN_BUFFER_BYTES: usize = 4 << 10;
/// The most that one connection may buffer.
const MAX_BUFFER_BYTES: usize = 1 << 20;
/// A connection may buffer at most this fraction of the free memory, so that a newcomer always
/// finds some.
const BUFFER_FRACTION: usize = 4;

/// A number of bytes shared by several users.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    used: AtomicUsize,
    total: usize,
    limit: ServerLimit,
}

impl MemoryBudget {
    fn new(total: usize, limit: ServerLimit) -> Arc<MemoryBudget> {
        Arc::new(MemoryBudget { used: AtomicUsize::new(0), total, limit })
    }

    /// Reserves `bytes` if the sum of all reservations stays within `most`.
    fn reserve(
        self: &Arc<MemoryBudget>,
        bytes: usize,
        most: usize,
    ) -> Result<Reservation, BudgetExceeded> {
        let fits = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= most);
        match self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, fits) {
            Ok(_) => Ok(Reservation { budget: self.clone(), bytes }),
            Err(_) => Err(BudgetExceeded { limit: self.limit, total: self.total }),
        }
    }
}

/// The limit that a reservation would have exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BudgetExceeded {
    pub(crate) limit: ServerLimit,
    pub(crate) total: usize,
}

/// Reserved bytes of one budget, released on drop.
#[derive(Debug)]
struct Reservation {
    budget: Arc<MemoryBudget>,
    bytes: usize,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The memory for requests of all connections.
#[derive(Debug)]
pub(crate) struct RequestMemory {
    total: Arc<MemoryBudget>,
    tenant_bytes: usize,
    tenants: Mutex<HashMap<u64, Weak<MemoryBudget>>>,
}

impl RequestMemory {
    pub(crate) fn new(total_bytes: usize, tenant_bytes: usize) -> RequestMemory {
        RequestMemory {
            total: MemoryBudget::new(total_bytes, ServerLimit::TotalQueueBytes),
            tenant_bytes,
            tenants: Mutex::default(),
        }
    }

    /// The memory for requests of one tenant.
    pub(crate) fn of(&self, tenant_id: u64) -> TenantRequestMemory {
        let mut tenants = self.tenants.lock().unwrap_or_else(PoisonError::into_inner);
        let known = tenants.get(&tenant_id).and_then(Weak::upgrade);
        let tenant = known.unwrap_or_else(|| {
            if tenants.len() > SWEEP_ABOVE {
                tenants.retain(|_, tenant| tenant.strong_count() > 0);
            }
            let budget = MemoryBudget::new(self.tenant_bytes, ServerLimit::TenantQueueBytes);
            tenants.insert(tenant_id, Arc::downgrade(&budget));
            budget
        });
        TenantRequestMemory { tenant, total: self.total.clone() }
    }

    /// Reserved bytes.
    pub(crate) fn used(&self) -> usize {
        self.total.used.load(Ordering::Relaxed)
    }
}

/// The memory for requests of one tenant: limited by its own budget and by the total.
#[derive(Debug)]
pub(crate) struct TenantRequestMemory {
    tenant: Arc<MemoryBudget>,
    total: Arc<MemoryBudget>,
}

impl TenantRequestMemory {
    /// Reserves memory for a request that has arrived with this many bytes.
    pub(crate) fn request(&self, bytes: usize) -> Result<RequestReservation, BudgetExceeded> {
        self.reserve(bytes.saturating_add(REQUEST_BYTES), self.total.total)
    }

    /// Reserves memory for the missing bytes of a frame. Large frames cannot use the last quarter
    /// of the total, so that small requests still fit.
    pub(crate) fn frame(&self, bytes: usize) -> Result<RequestReservation, BudgetExceeded> {
        let total = self.total.total;
        self.reserve(bytes, if bytes > LARGE_BYTES { total / 4 * 3 } else { total })
    }

    fn reserve(&self, bytes: usize, most: usize) -> Result<RequestReservation, BudgetExceeded> {
        let of_tenant = self.tenant.reserve(bytes, self.tenant.total)?;
        let of_total = self.total.reserve(bytes, most)?;
        Ok(RequestReservation { of_tenant, _of_total: of_total })
    }
}

/// Memory reserved for a request, released on drop.
#[derive(Debug)]
pub(crate) struct RequestReservation {
    of_tenant: Reservation,
    _of_total: Reservation,
}

impl RequestReservation {
    /// The reserved bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.of_tenant.bytes
    }
}

/// The memory that all connections buffer: bytes received but not processed, and bytes waiting to
/// be sent.
#[derive(Debug)]
pub(crate) struct BufferMemory {
    used: AtomicUsize,
    total: usize,
}

impl BufferMemory {
    pub(crate) fn new(total: usize) -> Arc<BufferMemory> {
        Arc::new(BufferMemory { used: AtomicUsize::new(0), total })
    }

    /// Buffered bytes.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Whether the total is used up.
    pub(crate) fn is_full(&self) -> bool {
        self.used() >= self.total
    }

    /// The configured total.
    pub(crate) fn total(&self) -> usize {
        self.total
    }

    /// How much one connection may buffer at the moment.
    pub(crate) fn allowance(&self) -> usize {
        let free = self.total.saturating_sub(self.used());
        (free / BUFFER_FRACTION).clamp(MIN_BUFFER_BYTES, MAX_BUFFER_BYTES)
    }
}

/// The buffered bytes of one connection, released on drop.
#[derive(Debug)]
pub(crate) struct ConnectionBuffers {
    of: Arc<BufferMemory>,
    bytes: usize,
}

impl ConnectionBuffers {
    pub(crate) fn new(of: &Arc<BufferMemory>) -> ConnectionBuffers {
        ConnectionBuffers { of: of.clone(), bytes: 0 }
    }

    /// Updates the connection's buffered bytes and returns how much it may buffer now.
    pub(crate) fn set(&mut self, bytes: usize) -> usize {
        if bytes > self.bytes {
            self.of.used.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else if bytes < self.bytes {
            self.of.used.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
        self.of.allowance()
    }
}

impl Drop for ConnectionBuffers {
    fn drop(&mut self) {
        self.of.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reservations never exceed the total or the tenant's limit, large frames stay within three
    /// quarters of the total, and everything is released. A refusal names its limit and reserves
    /// nothing.
    #[test]
    fn reservations_are_bounded_and_released() {
        let requests = RequestMemory::new(1_000 << 10, 800 << 10);
        let (one, two) = (requests.of(1), requests.of(2));
        let large = one.frame(650 << 10).unwrap();
        let same = requests.of(1).request(150 << 10);
        assert_eq!(same.unwrap_err().limit, ServerLimit::TenantQueueBytes);
        assert_eq!(two.frame(129 << 10).unwrap_err().limit, ServerLimit::TotalQueueBytes);
        let small = two.frame(128 << 10).unwrap();
        let rest = two.request(221 << 10).unwrap();
        let refused = BudgetExceeded { limit: ServerLimit::TotalQueueBytes, total: 1_000 << 10 };
        assert_eq!(two.request(0).unwrap_err(), refused);
        assert!(two.request(usize::MAX).is_err());
        assert_eq!((large.bytes(), rest.bytes()), (650 << 10, 222 << 10));
        drop((large, small));
        assert_eq!(requests.used(), 222 << 10);
        drop(rest);
        assert_eq!(requests.used(), 0);
    }

    /// However many connections buffer as much as they may, the total is exceeded by no more than
    /// the guaranteed minimum of each, and a newcomer gets a fair share.
    #[test]
    fn buffers_are_shared() {
        let buffers = BufferMemory::new(64 << 20);
        let mut greedy: Vec<ConnectionBuffers> =
            (0..200).map(|_| ConnectionBuffers::new(&buffers)).collect();
        for _ in 0..50 {
            for one in &mut greedy {
                let allowance = one.set(one.bytes);
                let more = allowance.saturating_sub(one.bytes).min(64 << 10);
                one.set(one.bytes + more);
            }
        }
        let used = buffers.used();
        assert!(used > 48 << 20 && used <= 65 << 20, "{used}");
        let newcomer = ConnectionBuffers::new(&buffers).set(0);
        assert!(newcomer >= 64 << 10, "{newcomer}");
        drop(greedy);
        assert_eq!(buffers.used(), 0);
        assert_eq!(ConnectionBuffers::new(&buffers).set(0), MAX_BUFFER_BYTES);
    }
}

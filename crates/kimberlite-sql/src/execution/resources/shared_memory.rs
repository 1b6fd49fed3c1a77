//! Memory limits that queries share: each query may hold a little by itself, and takes what it
//! needs beyond that from its tenant's limit, which counts towards the total.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// With more tenants than this, those without queries are forgotten.
const MAX_TENANTS: usize = 64;

/// A memory limit that several queries share.
#[derive(Debug)]
pub struct SharedMemory {
    used: AtomicU64,
    limit: u64,
    /// The option that sets the limit.
    option: &'static str,
    total: Option<Arc<SharedMemory>>,
}

impl SharedMemory {
    fn new(
        limit: u64,
        option: &'static str,
        total: Option<Arc<SharedMemory>>,
    ) -> Arc<SharedMemory> {
        Arc::new(SharedMemory { used: AtomicU64::new(0), limit, option, total })
    }

    /// Takes bytes here and from the total, or nothing: then returns the limit that was exceeded.
    pub(crate) fn take(&self, bytes: u64) -> Result<(), &SharedMemory> {
        let fits = |used: u64| used.checked_add(bytes).filter(|sum| *sum <= self.limit);
        if self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_err() {
            return Err(self);
        }
        match &self.total {
            None => Ok(()),
            Some(total) => total.take(bytes).inspect_err(|_| self.give_here(bytes)),
        }
    }

    /// Returns bytes that were taken.
    pub(crate) fn give(&self, bytes: u64) {
        self.give_here(bytes);
        if let Some(total) = &self.total {
            total.give(bytes);
        }
    }

    fn give_here(&self, bytes: u64) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// How many bytes are taken.
    #[doc(hidden)]
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// The limit and its option, for errors.
    pub(super) fn limit(&self) -> (u64, &'static str) {
        (self.limit, self.option)
    }
}

/// The memory limits of a database's queries.
#[derive(Debug)]
pub struct QueryMemory {
    pub total: Arc<SharedMemory>,
    tenant_limit: u64,
    tenants: Mutex<HashMap<u64, Weak<SharedMemory>>>,
}

impl QueryMemory {
    pub fn new(total_bytes: u64, tenant_bytes: u64) -> QueryMemory {
        QueryMemory {
            total: SharedMemory::new(total_bytes, "query_total_memory_bytes", None),
            tenant_limit: tenant_bytes,
            tenants: Mutex::default(),
        }
    }

    /// The limit that the queries of this tenant share.
    pub fn of(&self, tenant_id: u64) -> Arc<SharedMemory> {
        let mut tenants = self.tenants.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = tenants.get(&tenant_id).and_then(Weak::upgrade) {
            return found;
        }
        if tenants.len() > MAX_TENANTS {
            tenants.retain(|_, tenant| tenant.strong_count() > 0);
        }
        let total = Some(self.total.clone());
        let made = SharedMemory::new(self.tenant_limit, "query_tenant_memory_bytes", total);
        tenants.insert(tenant_id, Arc::downgrade(&made));
        made
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Neither a tenant nor all together can take more than their limits, and what was returned can
    /// be taken again. A refusal takes nothing and names its option.
    #[test]
    fn tenants_and_the_total_are_limited() {
        let memory = QueryMemory::new(100, 70);
        let (one, two) = (memory.of(1), memory.of(2));
        one.take(70).unwrap();
        assert_eq!(memory.of(1).take(1).unwrap_err().limit(), (70, "query_tenant_memory_bytes"));
        assert_eq!(two.take(31).unwrap_err().limit(), (100, "query_total_memory_bytes"));
        two.take(30).unwrap();
        assert_eq!(memory.total.used(), 100);
        one.give(70);
        assert_eq!((memory.total.used(), one.used(), two.used()), (30, 0, 30));
        two.take(40).unwrap();
    }
}

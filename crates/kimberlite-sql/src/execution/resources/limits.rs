//! The limits of one query.

use std::fmt::Debug;
use std::sync::Arc;

use super::shared_memory::SharedMemory;
use super::temporary_space::TemporarySpace;

/// The size of the largest string or blob in a query, in bytes.
pub(crate) const VALUE_BYTES: u64 = 16 << 20;

/// The length of the longest pattern of `LIKE` or `GLOB`, in bytes.
pub(crate) const PATTERN_BYTES: u64 = 1_000;

/// The time of a run that its caller will repeat if it does not finish.
pub trait TimeSlice: Debug + Send + Sync {
    /// Whether the run must stop. Once true, it stays true. It is called as often as the deadline
    /// is checked.
    fn is_spent(&self) -> bool;
}

/// What one query may use.
#[derive(Clone, Debug)]
pub struct QueryLimits {
    /// How long it may take from `prepare` on before it fails with TIMEOUT.
    pub timeout_ms: u64,
    /// How much memory it may hold before it fails with LIMIT_EXCEEDED.
    pub memory_bytes: u64,
    /// How many rows it may return before it fails with LIMIT_EXCEEDED.
    pub rows: u64,
    /// The limit that it shares with other queries for memory beyond its first MiB; OVERLOADED if
    /// that is used up. Without it only `memory_bytes` counts.
    pub shared: Option<Arc<SharedMemory>>,
    /// Where it sorts and keeps what does not fit into SQLite's caches. Without it that counts as
    /// its memory.
    pub temporary: Option<Arc<TemporarySpace>>,
    /// It fails with CANCELLED once this is spent.
    #[doc(hidden)]
    pub time_slice: Option<Arc<dyn TimeSlice>>,
}

impl Default for QueryLimits {
    fn default() -> QueryLimits {
        QueryLimits {
            timeout_ms: 30_000,
            memory_bytes: 64 << 20,
            rows: 10_000_000,
            shared: None,
            temporary: None,
            time_slice: None,
        }
    }
}

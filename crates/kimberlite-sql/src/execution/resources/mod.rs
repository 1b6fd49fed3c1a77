//! What queries may use: their limits, memory per query and in total, and temporary files.
//!
//! A running query charges its `MemoryAccount` and opens files in its share of the temporary
//! space. Invariant: a query that exceeds a limit fails alone, and the log always has room on the
//! disk.

pub mod limits;
mod memory_account;
pub mod shared_memory;
pub mod temporary_space;

pub(super) use self::memory_account::MemoryAccount;

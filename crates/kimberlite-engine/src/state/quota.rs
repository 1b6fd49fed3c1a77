//! A tenant's storage quota, and the usage that counts toward it.
//!
//! Invariant: the usage is the sum of [`block_usage`] over the retained blocks of the tenant's own
//! streams. Applying a block adds to it. Only the index knows earlier blocks, so commands state
//! their sizes: once when the quota is set, and before each removal.

use kimberlite_log::{ENTRY_HEADER_BYTES, REQUEST_ROW_BYTES};
use kimberlite_wire::block::block_len;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use crate::sync::{AtomicU64, Ordering};

/// What a block counts for. Each block may have an entry of its own, and each event may be an
/// append with a request row, so small appends are charged for those.
#[inline]
pub(crate) fn block_usage(body_len: usize, count: u32) -> u64 {
    let rows = u64::from(count) * REQUEST_ROW_BYTES as u64;
    rows.max(block_len(body_len) as u64) + (ENTRY_HEADER_BYTES + REQUEST_ROW_BYTES) as u64
}

/// A step in the life of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuotaChange {
    /// Starts counting new blocks, without a limit, while the earlier ones are measured.
    Start,
    /// Sets the limit, or with 0 removes it. The first one adds the usage before the start.
    Set { max_bytes: u64, earlier_bytes: u64 },
    /// States what the next removal frees. It has no effect until the records of that are applied.
    Release { bytes: u64 },
}

#[derive(Debug, Default)]
pub(crate) struct Quota {
    /// 0 until the earlier usage is known.
    pub(crate) max_bytes: u64,
    /// The position after which it has counted blocks.
    pub(crate) started_at: u64,
    pub(super) used_bytes: AtomicU64,
    /// From the last [`QuotaChange::Release`], until its removal is applied.
    pub(super) releasing_bytes: u64,
}

impl Quota {
    pub(crate) fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn add(&self, bytes: u64) {
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Field for QuotaChange {
    fn put(&self, out: &mut Vec<u8>) {
        let (kind, numbers) = match *self {
            QuotaChange::Start => (1u8, [0, 0]),
            QuotaChange::Set { max_bytes, earlier_bytes } => (2, [max_bytes, earlier_bytes]),
            QuotaChange::Release { bytes } => (3, [bytes, 0]),
        };
        kind.put(out);
        numbers.iter().for_each(|number| number.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<QuotaChange, DecodeError> {
        match (u8::take(reader)?, u64::take(reader)?, u64::take(reader)?) {
            (1, ..) => Ok(QuotaChange::Start),
            (2, max_bytes, earlier_bytes) => Ok(QuotaChange::Set { max_bytes, earlier_bytes }),
            (3, bytes, _) => Ok(QuotaChange::Release { bytes }),
            _ => Err(DecodeError::new("has an unknown change of a quota")),
        }
    }
}

//! Estimates how much more a member's log can store, because a member cannot reject an entry.

/// Space that is left for the entries of elections and membership changes.
const CONTROL_BYTES: u64 = 32 << 10;

/// How many more bytes of entries a log can store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSpace {
    /// Without its reserve.
    pub bytes: u64,
    /// With its reserve, which is for audit and control entries.
    pub bytes_with_reserve: u64,
}

impl LogSpace {
    /// The space of a disk without a known limit.
    pub const UNLIMITED: LogSpace = LogSpace { bytes: u64::MAX, bytes_with_reserve: u64::MAX };
    /// The space of a disk that is only known to be full.
    pub const RESERVE_ONLY: LogSpace = LogSpace { bytes: 0, ..LogSpace::UNLIMITED };

    /// Unallocated space counts half, because an entry that starts a segment can leave as many
    /// preallocated bytes unused in the previous one.
    pub(super) fn estimate(free: u64, reserve: u64, preallocated: u64) -> LogSpace {
        let bytes_with_reserve = free / 2 + reserve / 2 + preallocated;
        LogSpace { bytes: free / 2, bytes_with_reserve }.after(CONTROL_BYTES)
    }

    /// What remains after entries of this size.
    pub fn after(self, bytes: u64) -> LogSpace {
        LogSpace {
            bytes: self.bytes.saturating_sub(bytes),
            bytes_with_reserve: self.bytes_with_reserve.saturating_sub(bytes),
        }
    }

    /// Whether entries of this size fit.
    pub fn holds(self, bytes: u64, may_use_reserve: bool) -> bool {
        bytes <= if may_use_reserve { self.bytes_with_reserve } else { self.bytes }
    }
}

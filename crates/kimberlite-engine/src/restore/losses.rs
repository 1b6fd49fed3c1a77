//! What a repeated expiry has taken although the restored database protects it.

use std::fmt;
use std::ops::Range;

/// The most ranges that a description lists.
const LISTED_RANGES: usize = 8;

/// Events that a summary, a unique value, a hold or a retention period may have protected. They are
/// gone already, or they cannot be told apart from events that had to be erased.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProtectedLoss {
    /// The tenant.
    pub tenant_id: u64,
    /// The expiry's position in the original database.
    pub position: u64,
    /// The stream's name.
    pub stream: String,
    /// The events, in ascending order.
    pub offsets: Vec<Range<u64>>,
}

impl fmt::Display for ProtectedLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stream {:?} of tenant {} (offsets: ", self.stream, self.tenant_id)?;
        for (index, range) in self.offsets.iter().take(LISTED_RANGES).enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            write!(f, "{separator}{}", range.start)?;
            if range.end - range.start > 1 {
                write!(f, " to {}", range.end - 1)?;
            }
        }
        if let Some(last) = self.offsets.last().filter(|_| self.offsets.len() > LISTED_RANGES) {
            let more = self.offsets.len() - LISTED_RANGES;
            write!(f, ", and {more} more ranges up to {}", last.end - 1)?;
        }
        write!(f, ")")
    }
}

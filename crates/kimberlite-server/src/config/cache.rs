//! The `[cache]` section.

use serde::{Deserialize, Serialize};

use super::problems::Problems;

const MIN_INDEX_BYTES: u64 = 16 << 20;

/// The sizes of caches. One that keeps its default follows the memory budget.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct CacheConfig {
    /// The memory for the index. Four other caches together can take 2.5 times as much.
    pub index_bytes: u64,
    /// The memory for the newest and repeatedly read small blocks.
    pub block_bytes: u64,
}

impl Default for CacheConfig {
    fn default() -> CacheConfig {
        CacheConfig { index_bytes: 128 << 20, block_bytes: 256 << 20 }
    }
}

impl CacheConfig {
    pub(super) fn find_problems(&self, problems: &mut Problems) {
        if let bytes @ ..MIN_INDEX_BYTES = self.index_bytes {
            problems.add(format!(
                "cache.index_bytes is {bytes}; it must be at least {MIN_INDEX_BYTES}"
            ));
        }
    }
}

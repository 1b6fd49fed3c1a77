//! The `[index]` section.

use serde::{Deserialize, Serialize};

/// The content of the index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct IndexConfig {
    /// Whether the index holds copies of small events.
    pub copies: IndexCopies,
}

/// Whether the index holds copies of small events. The data directory remembers `On` and `Off`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum IndexCopies {
    /// As the directory says: on, unless it was turned off.
    #[default]
    Auto,
    /// Copies are added in the background.
    On,
    /// Copies are dropped in the background.
    Off,
}

impl IndexCopies {
    pub(crate) fn enabled(self) -> Option<bool> {
        (self != IndexCopies::Auto).then_some(self == IndexCopies::On)
    }
}

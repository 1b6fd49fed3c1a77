//! The `[compression]` section.

use std::time::Duration;

use kimberlite_engine::CompressionSettings;
use serde::{Deserialize, Serialize};

/// Compression of cold segments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct CompressionConfig {
    /// Whether segments are compressed.
    pub mode: CompressionMode,
    /// The age of a segment's newest entry at which the segment is compressed.
    pub after_hours: u64,
}

/// Whether segments are compressed. The data directory remembers `On` and `Off`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CompressionMode {
    /// As the directory says: on if it is new, and off if an earlier release created it.
    Auto,
    /// Cold segments are compressed.
    On,
    /// No further segments are compressed.
    Off,
}

impl Default for CompressionConfig {
    fn default() -> CompressionConfig {
        let after_hours = CompressionSettings::default().after.as_secs() / 3_600;
        CompressionConfig { mode: CompressionMode::Auto, after_hours }
    }
}

impl CompressionConfig {
    pub(crate) fn settings(&self) -> CompressionSettings {
        let mut settings = CompressionSettings::default();
        settings.after = Duration::from_secs(self.after_hours.saturating_mul(3_600));
        settings.enabled =
            (self.mode != CompressionMode::Auto).then_some(self.mode == CompressionMode::On);
        settings
    }
}

//! The engine's methods for background jobs, compression and the index.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kimberlite_log::Scheduler;
use kimberlite_wire::Error;

use crate::engine::Engine;
use crate::sync::lock;
use crate::wait::block_on;

/// A single node may be a short-lived program, which would abandon the copy that it starts.
const START_DELAY: Duration = Duration::from_secs(2);

/// A stream's memory in the state, in the indexer's copy of it, and in an encoded checkpoint.
const BYTES_PER_STREAM: u64 = 1_300;

/// Whether and when an engine compresses its segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompressionSettings {
    /// Turns compression on or off, which the directory remembers. With `None`, it stays as it is:
    /// on in a new database, and off in one from a release without compression.
    pub enabled: Option<bool>,
    /// The age of a segment's newest entry at which the segment is compressed.
    pub after: Duration,
}

impl Default for CompressionSettings {
    fn default() -> CompressionSettings {
        CompressionSettings { enabled: None, after: Duration::from_secs(24 * 3_600) }
    }
}

impl Engine {
    /// The scheduler of the background jobs, which also reports their status.
    pub fn scheduler(&self) -> &Scheduler {
        self.removals().log.scheduler()
    }

    /// Applies compression settings, and compresses cold segments in the background if that is on.
    /// Does nothing in a read-only database.
    pub fn configure_compression(&self, settings: CompressionSettings) -> Result<(), Error> {
        let (path, compactor) = (self.removals(), self.compactor());
        if self.is_read_only() {
            return Ok(());
        }
        let mut current = lock(&path.compression_age);
        if let Some(enabled) = settings.enabled {
            compactor.set_compression_enabled(enabled)?;
        }
        let age = compactor.is_compression_enabled().then_some(settings.after);
        if age.is_some() && age != *current {
            let clock = path.clock.clone();
            let cold_before_ns = move || before(clock.wall_ns(), settings.after);
            let delay = if path.owns_log() { START_DELAY } else { Duration::ZERO };
            compactor.compress_in_background(delay, Box::new(cold_before_ns))?;
        }
        *current = age;
        Ok(())
    }

    /// Turns the index's copies of small events on or off, which the directory remembers. With
    /// `None`, they stay as they are, which is on by default. Does nothing in a read-only database.
    pub fn configure_index_copies(&self, enabled: Option<bool>) -> Result<(), Error> {
        let applied = &self.writes().applied;
        let Some(index) = applied.index.get().filter(|_| !self.is_read_only()) else {
            return Ok(());
        };
        enabled.map_or(Ok(()), |enabled| index.set_copies(enabled))?;
        applied.may_require_format_5.store(true, Ordering::Relaxed);
        // Any job makes the committer add the entry. A cluster waits for its next write.
        match self.removals().owns_log() && applied.awaits_format_5() {
            true => block_on(self.probe()),
            false => Ok(()),
        }
    }

    /// About how much memory the streams take while a checkpoint is written, in bytes.
    pub fn stream_memory_bytes(&self) -> u64 {
        self.writes().applied.catalogue().streams().len() as u64 * BYTES_PER_STREAM
    }

    /// Whether the index has copies of the small events in all complete segments.
    pub fn has_index_copies(&self) -> bool {
        self.writes().applied.index.get().is_some_and(|index| index.has_all_copies())
    }

    /// Compresses the complete segments whose entries have at least this age, without throttling,
    /// whether or not compression is on. It blocks, and calls `progress` with the bytes of each step
    /// and those that remain; `false` stops it. INVALID_ARGUMENT on a member or a read-only database.
    pub fn compress_now(
        &self,
        age: Duration,
        progress: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<(), Error> {
        let path = self.removals();
        if !path.owns_log() {
            return Err(Error::invalid("only a writable single node compresses on demand"));
        }
        let roll = |position| self.writes().roll(position);
        self.compactor().compress(before(path.clock.wall_ns(), age), &roll, progress)
    }
}

/// The time before which entries have at least this age.
fn before(now_ns: u64, age: Duration) -> u64 {
    now_ns.saturating_add(1).saturating_sub(age.as_nanos().try_into().unwrap_or(u64::MAX))
}

//! What members need to verify and repair each other's copies. Every method may block on the disk,
//! and none authorizes or audits: the member that received the client's request does that.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::{BlockLocation, DamagedRange, LogEntry};
use kimberlite_wire::{Error, ErrorCode, VerifyResponse};

use crate::engine::Engine;
use crate::read::{self, LogReads, ReadPath};
use crate::state::Stream;

/// How many bytes of entries one call returns, unless a single entry is longer.
const ENTRIES_BYTES: u64 = 1 << 20;

/// A member's copy of the applied log. It does not keep the engine open.
#[derive(Clone, Debug)]
pub struct Replica {
    reads: Arc<ReadPath>,
    log: Arc<LogReads>,
}

impl From<&Engine> for Replica {
    fn from(engine: &Engine) -> Replica {
        let (reads, log) = engine.read_paths();
        Replica { reads, log }
    }
}

impl Replica {
    /// The first entries of a range, as far as they are applied and intact. CORRUPTION if the first
    /// one is damaged.
    pub fn entries(&self, indexes: Range<u64>) -> Result<Vec<LogEntry>, Error> {
        self.reads.applied.check_open()?;
        let applied = indexes.start..indexes.end.min(self.reads.applied.position() + 1);
        if applied.is_empty() {
            return Ok(Vec::new());
        }
        self.log.entries.read(applied, ENTRIES_BYTES)
    }

    /// [`DamagedRange::repair`] with this database's block positions.
    pub fn repair(
        &self,
        range: &mut DamagedRange,
        copies: &[LogEntry],
    ) -> Result<Option<Range<u64>>, Error> {
        self.reads.applied.check_open()?;
        range.repair(copies, &|stream_id, offset| self.locate(stream_id, offset))
    }

    /// Verifies the next few MiB of a stream as of `from.position`, after the events that `from`
    /// has counted. Also returns whether the verification is complete.
    pub fn verify_part(
        &self,
        stream_id: u64,
        from: &VerifyResponse,
    ) -> Result<(VerifyResponse, bool), Error> {
        self.reads.applied.check_open()?;
        self.reads.applied.check_complete()?;
        let stream = self.stream(stream_id).ok_or_else(|| {
            Error::new(ErrorCode::StreamNotFound, format!("stream {stream_id} does not exist"))
        })?;
        read::verify_part(&stream, &self.reads.loader, from)
    }

    fn locate(&self, stream_id: u64, offset: u64) -> Result<Option<BlockLocation>, Error> {
        let Some(stream) = self.stream(stream_id).filter(|stream| offset < stream.head().0) else {
            return Ok(None);
        };
        Ok(self.reads.loader.find_blocks(&stream, &mut None, offset..offset + 1, 0)?.pop())
    }

    fn stream(&self, stream_id: u64) -> Option<Arc<Stream>> {
        self.reads.applied.catalogue().stream(stream_id).cloned()
    }
}

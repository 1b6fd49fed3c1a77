//! Damage in the log that opening, indexing and requests have found, for the operator: the caller
//! of such a request gets CORRUPTION, but cannot restore a file.

use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_log::{BlockLocation, LogReader, REPAIR_ADVICE, SegmentDamage, segment_file};
use kimberlite_wire::{Error, ErrorCode, ErrorReason};

/// Where a file of the log is damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedPlace {
    /// The name of the file in the database's folder: the one to restore.
    pub file: String,
    /// The byte at which the damaged block or group begins; 0 for a missing file.
    pub position: u64,
}

/// The damage that recovery, requests and the scrub have found, until it is repaired.
#[derive(Debug)]
pub struct Damage {
    log: LogReader,
    found: AtomicU64,
}

impl Damage {
    pub(super) fn new(log: LogReader) -> Damage {
        Damage { log, found: AtomicU64::new(0) }
    }

    /// How often a request found damaged data. The same block counts each time.
    pub fn met(&self) -> u64 {
        self.found.load(Ordering::Relaxed)
    }

    /// The damaged places that are known, in the order of the log; 1,000 at most.
    pub fn places(&self) -> Vec<DamagedPlace> {
        let place = |damage: &SegmentDamage| DamagedPlace {
            file: segment_file(damage.segment),
            position: damage.position,
        };
        self.log.damaged_places().iter().map(place).collect()
    }

    /// Notes a damaged block, and logs it the first time. Returns the caller's error.
    pub(crate) fn note(&self, block: &BlockLocation, stream_id: u64, why: &str) -> Error {
        self.note_block(block, stream_id, why, None)
    }

    /// The same, with the bytes of a block that was `rejected` although its checksums are valid.
    pub(super) fn note_block(
        &self,
        block: &BlockLocation,
        stream_id: u64,
        why: &str,
        rejected: Option<&[u8]>,
    ) -> Error {
        let (segment, position) = (u64::from(block.segment), u64::from(block.start));
        let (file, offset) = (segment_file(segment), block.first_offset);
        self.found.fetch_add(1, Ordering::Relaxed);
        if self.log.note_damage(block, why, rejected) {
            tracing::error!(
                file,
                position,
                stream_id,
                offset,
                why,
                "stored data is damaged: {REPAIR_ADVICE}"
            );
        }
        let detail = format!(
            "the events from offset {offset} of stream {stream_id} on are damaged ({why}), at \
             byte {position} of {file}; {REPAIR_ADVICE}"
        );
        Error::new(ErrorCode::Corruption, detail)
            .with_reason(ErrorReason::DamagedBlock)
            .with_value(offset)
    }

    /// Notes an error about damage whose block is unknown, such as that in a lost segment.
    pub(crate) fn note_error(&self, error: &Error) {
        if error.code == ErrorCode::Corruption && error.reason() != ErrorReason::DamagedBlock {
            self.found.fetch_add(1, Ordering::Relaxed);
            tracing::error!(%error, "stored data is damaged");
        }
    }
}

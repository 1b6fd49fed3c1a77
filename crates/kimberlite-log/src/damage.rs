//! Damage in a segment, and what its errors advise.

use kimberlite_wire::{Error, ErrorCode};

use crate::format::file_names;

/// What every error about damaged data advises.
pub const REPAIR_ADVICE: &str = "close the database, and take this file from a backup or another \
                                 member with `kimberlite repair DIRECTORY --from \
                                 BACKUP_OR_ADDRESS` (a running cluster member first tries to \
                                 repair it automatically); without a copy, `kimberlite repair \
                                 DIRECTORY --dry-run` shows whether its parity file can repair it";

/// Where a segment is damaged, or that it is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentDamage {
    /// The number of the segment.
    pub segment: u64,
    /// The first byte that is known to be bad; 0 for a missing file.
    pub position: u64,
    /// What is wrong, and what proves it.
    pub why: String,
}

impl std::fmt::Display for SegmentDamage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let SegmentDamage { segment, position, why } = self;
        let file = file_names::segment(*segment);
        write!(f, "segment {segment} (file {file}) is damaged at byte {position}: {why}")
    }
}

impl SegmentDamage {
    pub(crate) fn new(segment: u64, position: u64, why: impl ToString) -> SegmentDamage {
        SegmentDamage { segment, position, why: why.to_string() }
    }

    pub(crate) fn missing(segment: u64) -> SegmentDamage {
        SegmentDamage::new(segment, 0, "the file is missing")
    }

    /// CORRUPTION for a caller who wanted all of a log that ends before this damage.
    pub fn as_early_end(&self, last_index: u64) -> Error {
        let detail = format!("the database can be read only up to position {last_index}: {self}");
        Error::new(ErrorCode::Corruption, detail)
    }

    /// CORRUPTION for a caller who wanted these bytes; the error's value is the position.
    pub(crate) fn error(&self) -> Error {
        self.with_advice(REPAIR_ADVICE)
    }

    /// CORRUPTION for a log that cannot go on, because no checkpoint has the effects of the lost
    /// entries. A member may not end its log early: it has told others that it has them.
    pub(crate) fn refusal(&self, is_member: bool) -> Error {
        let remedy = match is_member {
            true => "or, if a majority of the others is intact, replace this member with a new one",
            false => {
                "or, if the directory is a copy of a running database, truncate the log here with \
                 `kimberlite repair DIRECTORY`, which keeps what it sets aside"
            }
        };
        self.with_advice(&format!(
            "take the file from a backup or a member with `kimberlite repair DIRECTORY --from \
             BACKUP_OR_ADDRESS`, {remedy}; `--read-only` shows what comes before the damage"
        ))
    }

    /// CORRUPTION for a log without any readable segment. A repair needs a checkpoint to identify
    /// the log, and cannot restore the end of a member's.
    pub(crate) fn without_segments(&self, is_member: bool, has_checkpoint: bool) -> Error {
        self.with_advice(match (is_member, has_checkpoint) {
            (true, _) => {
                "no readable segment is left, so move this member's data directory away and start \
                 it with an empty one; it then copies the log from the other members"
            }
            (false, true) => REPAIR_ADVICE,
            (false, false) => {
                "no readable segment is left, so restore a backup into a new directory with \
                 `kimberlite restore BACKUP DIRECTORY`"
            }
        })
    }

    fn with_advice(&self, advice: &str) -> Error {
        Error::new(ErrorCode::Corruption, format!("{self}; {advice}")).with_value(self.position)
    }
}

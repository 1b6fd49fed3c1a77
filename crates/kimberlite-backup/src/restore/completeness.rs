//! Fails a restore or a verification if the backup itself shows that it lacks something.

use std::ops::RangeInclusive;

use kimberlite_engine::format_utc;
use kimberlite_wire::{Error, ErrorCode};

use super::history::{RestorePoint, VerifiedHistory};
use super::later_log::LaterLog;

const NANOS_PER_MILLI: u64 = 1_000_000;

/// What the caller has asked for.
pub(super) struct RestoreTarget {
    pub location: String,
    pub point: RestorePoint,
    /// The position that the backup must reach; 0 for none.
    pub expected_position: u64,
}

impl RestoreTarget {
    /// Unreadable entries may contain holds, whatever the target. The caller accepts their loss by
    /// naming the last position before them.
    pub(super) fn check(&self, history: &VerifiedHistory, later: &LaterLog) -> Result<(), Error> {
        let intact_end = later.intact_end();
        let is_accepted = self.point == RestorePoint::Position(intact_end)
            || (self.point != RestorePoint::Latest && self.expected_position == intact_end);
        if !later.unreadable.is_empty() && !is_accepted {
            return Err(loss(&self.location, &later.unreadable, history.position()));
        }
        let RestorePoint::Time(wanted_ns) = self.point else { return Ok(()) };
        let last_ns = history.report(0).timestamp_ns;
        // Commands print times in milliseconds, and such a time includes all of its last one.
        if history.is_complete || wanted_ns / NANOS_PER_MILLI <= last_ns / NANOS_PER_MILLI {
            return Ok(());
        }
        let position = history.position();
        let what =
            if intact_end > position { "this generation of the backup" } else { "the backup" };
        let detail = format!(
            "{what} in {} ends at {}, before the requested time, so it may lack changes up to that \
             time. Update the backup, or restore what it has with --at-position {position}",
            self.location,
            format_utc(last_ns)
        );
        Err(Error::new(ErrorCode::OffsetOutOfRange, detail))
    }
}

/// CORRUPTION for the missing entries, with the options that restore `target` without them.
pub(super) fn loss(location: &str, missing: &[RangeInclusive<u64>], target: u64) -> Error {
    let intact_end = missing.first().map_or(target, |gap| gap.start() - 1);
    let ranges = Vec::from_iter(missing.iter().map(|it| format!("{} to {}", it.start(), it.end())));
    let mut options = format!("--at-position {target}");
    if target < intact_end {
        options += &format!(" --expect-position {intact_end}");
    }
    let detail = format!(
        "the backup in {location} is incomplete: the entries {} are missing, damaged or need \
         another key, with any events, legal holds and policies in them. Objects were lost, or a \
         run has not finished. Run the backup again or recover the objects, or restore without \
         those entries with {options}",
        ranges.join(", ")
    );
    Error::new(ErrorCode::Corruption, detail)
}

//! The names of the files in a log's folder. The log leaves all other files alone.

use super::run::RunId;

/// Locked while the log is open.
pub(crate) const LOCK: &str = "lock";
/// The next segment while it is filled with zeroes. Never holds entries.
pub(crate) const SPARE: &str = "spare";
/// Space reserved for audit and control entries on a full disk. Never holds entries.
pub(crate) const RESERVE: &str = "reserve";
/// Exists only in the folder of a cluster's member.
pub(crate) const VOTE: &str = "vote";
/// A member's record of lost entries and divergence.
pub(crate) const INTEGRITY: &str = "integrity";
/// The id and ancestors of a log whose history was changed.
pub(crate) const LINEAGE: &str = "lineage";
/// The copy of a file that is being converted to the current key.
pub(crate) const CONVERSION: &str = "conversion.unfinished";
/// The copies of segments that are being packed or unpacked.
pub(crate) const PACKING: &str = "packing.unfinished";
pub(crate) const UNPACKING: &str = "unpacking.unfinished";
/// The copy of a segment that is being repaired from its parity file.
pub(crate) const RECONSTRUCTING: &str = "repaired-from-parity.unfinished";
/// The run that a merge is writing.
pub(crate) const MERGING: &str = "index.unfinished";
/// The progress of compaction.
pub(crate) const COMPACTED: &str = ".compacted";
/// An empty file that enables compression.
pub(crate) const COMPRESS: &str = ".compress";
/// An empty file that turns the index's copies of events off.
pub(crate) const COPIES_OFF: &str = ".index-copies-off";
/// The position of the newest erasure or expiry.
pub(crate) const LAST_REMOVAL: &str = ".last-removal";
/// Copies of the segments' encryption headers.
pub(crate) const HEADERS: &str = ".headers";
/// The prefix of files that a repair has taken out of the log.
pub(crate) const SET_ASIDE: &str = "set-aside-";
/// Exists until a truncating repair is complete.
pub(crate) const REPAIRING: &str = ".repairing";
/// The prefix of segments that an offline repair is writing.
pub(crate) const REPAIRED: &str = "repaired-";
/// The prefix of files that were copied from another member, and are not part of the log yet.
pub(crate) const RECEIVED: &str = ".received-";
/// The list of the received files, while the log that they replace is being deleted.
pub(crate) const REPLACING: &str = ".replacing";
/// The same list, while the received files get their final names.
pub(crate) const PLACING: &str = ".placing";
/// The scrub's progress and the known damage.
pub(crate) const SCRUB: &str = ".scrub";
/// The subdirectory in which a migration builds the database. Earlier releases refuse a directory
/// with unknown files and list them, so the name is also their explanation.
pub const UNSEALED_MIGRATION: &str = "migration-not-sealed";
/// Its name while the files of the sealed database move out of it.
pub const SEALING_MIGRATION: &str = "migration-being-sealed";
/// The suffix of a file that is still being written.
const UNFINISHED: &str = ".unfinished";

/// The name of a segment's file.
pub(crate) fn segment(number: u64) -> String {
    format!("segment-{number:020}")
}

/// The number of the segment in a file with this name.
pub(crate) fn segment_number(name: &str) -> Option<u64> {
    let number = name.strip_prefix("segment-")?.parse().ok()?;
    (segment(number) == name).then_some(number)
}

/// The name of the file for the checkpoint at this index.
pub(crate) fn checkpoint(index: u64) -> String {
    format!("state-{index:020}")
}

/// The index of the checkpoint in a file with this name.
pub(crate) fn checkpoint_index(name: &str) -> Option<u64> {
    let index = name.strip_prefix("state-")?.parse().ok()?;
    (checkpoint(index) == name).then_some(index)
}

/// The name of a footer's file.
pub(crate) fn footer(segment: u64) -> String {
    format!("footer-0-{segment:020}")
}

/// The segment whose footer is in a file with this name.
pub(crate) fn footer_number(name: &str) -> Option<u64> {
    let segment = name.strip_prefix("footer-0-")?.parse().ok()?;
    (footer(segment) == name).then_some(segment)
}

/// The name of a segment's parity file.
pub(crate) fn parity(segment: u64) -> String {
    format!("parity-{segment:020}")
}

/// The segment whose parity is in a file with this name.
pub(crate) fn parity_number(name: &str) -> Option<u64> {
    let segment = name.strip_prefix("parity-")?.parse().ok()?;
    (parity(segment) == name).then_some(segment)
}

/// Whether this is a footer of many segments, which 0.1.0 wrote instead of runs. It is never read,
/// and must be deleted because it has the keys of subjects that may have been erased since.
pub(crate) fn is_merged_footer(name: &str) -> bool {
    let name = name.strip_suffix(UNFINISHED).unwrap_or(name);
    let Some((level, number)) = name.strip_prefix("footer-").and_then(|it| it.split_once('-'))
    else {
        return false;
    };
    matches!(level.as_bytes(), [b'1'..=b'7']) && number.len() == 20 && number.parse::<u64>().is_ok()
}

/// The name of a run's file.
pub(crate) fn run(RunId { first, last }: RunId) -> String {
    format!("index-{first:010}-{last:010}")
}

/// The name of a run's part, or with 0 that of its own file.
pub(crate) fn run_file(id: RunId, number: u32) -> String {
    if number == 0 { run(id) } else { format!("{}-{number}", run(id)) }
}

/// The inverse of [`run_file`].
pub(crate) fn run_file_id(name: &str) -> Option<(RunId, u32)> {
    let (first, rest) = name.strip_prefix("index-")?.split_once('-')?;
    let (last, number) = rest.split_once('-').unwrap_or((rest, "0"));
    let (id, number) =
        (RunId { first: first.parse().ok()?, last: last.parse().ok()? }, number.parse().ok()?);
    ((1..=id.last).contains(&id.first) && run_file(id, number) == name).then_some((id, number))
}

/// The segments of the run to which a file with this name belongs.
pub(crate) fn run_id(name: &str) -> Option<RunId> {
    Some(run_file_id(name)?.0)
}

/// The number of the repair that has set this file aside, and the file's original name.
pub(crate) fn set_aside(name: &str) -> Option<(u64, &str)> {
    let (repair, original) = name.strip_prefix(SET_ASIDE)?.split_once('-')?;
    Some((repair.parse().ok()?, original))
}

/// The number of the next repair in a directory with these files.
pub(crate) fn next_repair(listed: &[String]) -> u64 {
    listed.iter().filter_map(|name| set_aside(name)?.0.checked_add(1)).max().unwrap_or(1)
}

/// The name under which a version of another member's file is received.
pub(crate) fn received(source: u64, version: u64, name: &str) -> String {
    format!("{RECEIVED}{source:016x}.{version:016x}-{name}")
}

/// The member from which a file with this name was received.
pub(crate) fn received_source(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_prefix(RECEIVED)?.split_once('.')?.0, 16).ok()
}

/// The name that a file has while it is being written.
pub(crate) fn unfinished(name: &str) -> String {
    format!("{name}{UNFINISHED}")
}

/// Whether this is the name of a checkpoint, footer, parity file, run or vote that was never
/// finished.
pub(crate) fn is_unfinished(name: &str) -> bool {
    if [CONVERSION, MERGING, PACKING, RECONSTRUCTING, UNPACKING].contains(&name) {
        return true;
    }
    name.strip_suffix(UNFINISHED).is_some_and(|name| {
        name == INTEGRITY
            || name == LINEAGE
            || name == VOTE
            || checkpoint_index(name).is_some()
            || footer_number(name).is_some()
            || parity_number(name).is_some()
            || run_id(name).is_some()
    })
}

/// Whether a folder with a file of this name holds a database, or the remains of one.
pub(crate) fn is_data(name: &str) -> bool {
    segment_number(name).is_some()
        || checkpoint_index(name).is_some()
        || footer_number(name).is_some()
        || is_merged_footer(name)
        || parity_number(name).is_some()
        || run_id(name).is_some()
}

/// Whether this is the subdirectory of an unfinished migration.
pub(crate) fn is_migration(name: &str) -> bool {
    name == UNSEALED_MIGRATION || name == SEALING_MIGRATION
}

/// Whether a file proves that the folder has had a database. An interrupted creation leaves no such
/// file, because all of them are written after the first segment.
pub(crate) fn is_evidence(name: &str) -> bool {
    const OF_THE_LOG: [&str; 9] = [
        RESERVE,
        COMPRESS,
        COMPACTED,
        COPIES_OFF,
        LAST_REMOVAL,
        SCRUB,
        REPAIRING,
        REPLACING,
        PLACING,
    ];
    // The engine and the server keep records of their own in the folder.
    const PREFIXES: [&str; 3] = [RECEIVED, ".audited-", ".backup-"];
    is_data(name.strip_suffix(UNFINISHED).unwrap_or(name))
        || OF_THE_LOG.contains(&name)
        || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Whether only the process that writes this file ever reads it.
pub(crate) fn is_temporary(name: &str) -> bool {
    name.ends_with(UNFINISHED)
}

/// Whether a file can contain user data, and is therefore encrypted if there is a key.
pub(crate) fn is_encrypted(name: &str) -> bool {
    let labelled = name.strip_prefix(SET_ASIDE).or(name.strip_prefix(RECEIVED));
    let original = labelled.and_then(|rest| rest.split_once('-')).map_or(name, |(_, it)| it);
    is_data(original.strip_suffix(UNFINISHED).unwrap_or(original))
        || [SPARE, RESERVE, CONVERSION, MERGING, PACKING, UNPACKING].contains(&name)
        || (name.starts_with(REPAIRED) && is_temporary(name))
}

/// Whether a file of this name is no sign of a mistyped path: it belongs to the log, or file
/// systems and desktops put it into every folder.
pub(crate) fn is_harmless(name: &str) -> bool {
    const OTHERS: [&str; 5] =
        ["lost+found", "System Volume Information", "$RECYCLE.BIN", "desktop.ini", "Thumbs.db"];
    name.starts_with('.')
        || [LOCK, SPARE, RESERVE].contains(&name)
        || OTHERS.contains(&name)
        || is_unfinished(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names parse back to their numbers and sort like them; similar names do not parse.
    #[test]
    fn names_parse_and_sort() {
        assert_eq!(segment_number(&segment(17)), Some(17));
        assert_eq!(segment_number(&segment(u64::MAX)), Some(u64::MAX));
        assert_eq!(checkpoint_index(&checkpoint(9)), Some(9));
        assert_eq!(footer_number(&footer(9)), Some(9));
        let merged = footer(9).replace("-0-", "-2-");
        assert!(is_merged_footer(&merged) && is_merged_footer(&unfinished(&merged)));
        assert!(footer_number(&merged).is_none() && !is_merged_footer(&footer(9)));
        assert!(segment(9) < segment(10) && checkpoint(9) < checkpoint(10));
        assert!(is_unfinished(&unfinished(&checkpoint(1))) && !is_unfinished("mine.unfinished"));
        for other in ["segment-", "segment-1", "segment-+0000000000000000001", "state-1", "lock"] {
            assert_eq!(segment_number(other), None, "{other}");
            assert_eq!(checkpoint_index(other), None, "{other}");
            assert_eq!(footer_number(other), None, "{other}");
        }
    }
}

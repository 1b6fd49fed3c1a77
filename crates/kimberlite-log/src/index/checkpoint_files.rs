//! The files of checkpoints.

use std::io;

use kimberlite_wire::Error;

use crate::disk::Disk;
use crate::disk::atomic_write::{Throttle, write_parts_atomically};
use crate::disk::open_files::OpenFiles;
use crate::disk::replacement::remove_if_present;
use crate::errors::storage;
use crate::format::checkpoint::{CheckpointHeader, FIXED_BYTES};
use crate::format::entry::EntryView;
use crate::format::file_names;
use crate::format::segment::LogIdentity;
use crate::scan::FileWindow;

/// A longer file is not a checkpoint.
const MAX_CHECKPOINT_BYTES: u64 = 1 << 32;
/// This much of the state is written together with the header, which saves a small one a sync.
const JOINED_BYTES: usize = 1 << 20;
/// The newest checkpoint is kept, and one more in case it is damaged.
const KEPT_CHECKPOINTS: usize = 2;

/// The indexes of the checkpoints among these files, in ascending order.
pub(crate) fn indexes(listed: &[String]) -> Vec<u64> {
    let mut indexes: Vec<u64> =
        listed.iter().filter_map(|name| file_names::checkpoint_index(name)).collect();
    indexes.sort_unstable();
    indexes
}

/// The content of a checkpoint's file; `None` if it cannot be read. Memory is allocated only if
/// the file has the length that its header states, and a lack of memory does not abort the process.
pub(crate) fn read(disk: &dyn Disk, index: u64) -> Option<Vec<u8>> {
    let file = disk.open(&file_names::checkpoint(index)).ok()?;
    let len = file.len().ok().filter(|len| *len <= MAX_CHECKPOINT_BYTES)?;
    let mut fixed = [0; FIXED_BYTES];
    file.read_at(0, &mut fixed).ok()?;
    if CheckpointHeader::stated_len(&fixed) != Some(len) {
        return None;
    }
    let len = usize::try_from(len).ok()?;
    // Zeroed allocations cannot fail gracefully, and filling a reserved one costs another pass.
    let mut probe = Vec::<u8>::new();
    probe.try_reserve_exact(len).ok()?;
    drop(std::hint::black_box(probe));
    let mut bytes = vec![0; len];
    let read = file.read_at(0, &mut bytes).ok()?;
    (read == bytes.len()).then_some(bytes)
}

/// Writes a checkpoint. Returns `false` if the throttle has stopped the work.
pub(crate) fn write(
    disk: &dyn Disk,
    header: &CheckpointHeader,
    body: &[u8],
    throttle: Throttle<'_>,
) -> io::Result<bool> {
    let (start, rest) = body.split_at(body.len().min(JOINED_BYTES));
    let parts = [&[&header.encode_for(body), start].concat(), rest];
    write_parts_atomically(disk, &header.file_name(), &parts, throttle)
}

/// The frame after which a checkpoint inside a segment was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PrecedingFrame {
    Shutdown,
    /// The group that ends with the checkpoint's last entry.
    Group,
}

/// Finds the frame before the position of a checkpoint inside a segment. `None` if the segment is
/// damaged there, or is not the one that the checkpoint was made from.
pub(crate) fn preceding_frame(
    files: &OpenFiles,
    header: &CheckpointHeader,
) -> Result<Option<PrecedingFrame>, Error> {
    let CheckpointHeader { segment, position, index, last_timestamp_ns, .. } = *header;
    let file =
        files.segment(segment).map_err(|e| storage(format_args!("open segment {segment}"), &e))?;
    let mut window = FileWindow::new(segment, file)?.tolerant().ending_at(position);
    if window.file_len() < position {
        return Ok(None);
    }
    let Some((frame, mut content)) = window.last_frame(header.identity)? else { return Ok(None) };
    if content.is_empty() {
        return Ok((frame.committed == index).then_some(PrecedingFrame::Shutdown));
    }
    while let Ok((entry, len)) = EntryView::parse(content) {
        content = &content[len..];
        let is_last =
            (entry.header().index, entry.header().timestamp_ns) == (index, last_timestamp_ns);
        if is_last && content.is_empty() {
            return Ok(Some(PrecedingFrame::Group));
        }
    }
    Ok(None)
}

/// Removes all but the newest checkpoints.
pub(crate) fn remove_old(disk: &dyn Disk) {
    let indexes = indexes(&disk.list().unwrap_or_default());
    let old = indexes.len().saturating_sub(KEPT_CHECKPOINTS);
    for index in &indexes[..old] {
        // If this fails, the next checkpoint removes the file.
        let _ = disk.remove(&file_names::checkpoint(*index));
    }
}

/// Whether the log has an intact checkpoint at or after a position.
pub(super) fn covers(disk: &dyn Disk, identity: LogIdentity, position: u64) -> bool {
    let mut later = indexes(&disk.list().unwrap_or_default());
    later.retain(|index| *index >= position);
    later.into_iter().any(|index| {
        let bytes = read(disk, index).unwrap_or_default();
        CheckpointHeader::decode(&bytes)
            .is_some_and(|(header, _)| (header.identity, header.index) == (identity, index))
    })
}

/// Removes the checkpoints from before a complete compaction pass, which can describe removed
/// events. The pass has deleted them, so someone has copied them back.
pub(crate) fn remove_superseded(disk: &dyn Disk, identity: LogIdentity, pass: u64) {
    let oldest = indexes(&disk.list().unwrap_or_default()).first().copied();
    if let Some(oldest) = oldest.filter(|oldest| *oldest < pass && !disk.is_read_only())
        && covers(disk, identity, pass)
    {
        let (file, error) = (file_names::checkpoint(oldest), remove_before(disk, pass).err());
        tracing::warn!(file, ?error, "deleting a checkpoint from before the last compaction");
    }
}

/// Durably removes the checkpoints before a position, after the later ones are durable.
pub(super) fn remove_before(disk: &dyn Disk, position: u64) -> io::Result<()> {
    disk.sync_names()?;
    for index in indexes(&disk.list()?).into_iter().filter(|index| *index < position) {
        remove_if_present(disk, &file_names::checkpoint(index))?;
    }
    disk.sync_names()
}

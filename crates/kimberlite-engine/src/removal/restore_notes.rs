//! Carries the notes of later erasures over to a database that was restored to an earlier position.

use std::sync::Arc;

use kimberlite_log::{EntryKind, LogEntry};
use kimberlite_wire::Error;

use super::removal_path::RemovalPath;
use super::task::Task;
use crate::state::{CallProgress, Catalogue, Command, ErasureCall, ErasureNote};

pub(super) fn is_erasure_note(entry: &LogEntry) -> bool {
    entry.draft.kind == EntryKind::Command && Command::is_erasure_note(&entry.draft.command)
}

/// See [`crate::Engine::reapply_erasure_notes`].
pub(crate) async fn reapply_notes(
    path: &Arc<RemovalPath>,
    entries: &[LogEntry],
) -> Result<(), Error> {
    let restored = path.reads.applied.position();
    for entry in entries.iter().filter(|entry| is_erasure_note(entry)) {
        if let Command::NoteErasure { tenant_id, mut note } = Command::decode(&entry.draft.command)?
            && path.reads.applied.catalogue().tenant(tenant_id).is_some()
        {
            restrict(&mut note, &path.reads.applied.catalogue(), tenant_id);
            // Later records get new positions.
            note.settled.retain(|position| *position <= restored);
            let mut task = Task::local(path, tenant_id);
            task.notes.push(Command::NoteErasure { tenant_id, note });
            task.commit_notes().await?;
        }
    }
    Ok(())
}

/// Limits a note to the restored events, because later offsets and stream ids will be used again.
fn restrict(note: &mut ErasureNote, catalogue: &Catalogue, tenant_id: u64) {
    let end_of = |id| catalogue.client_stream(tenant_id, id).ok().map(|stream| stream.head().0);
    note.streams.retain_mut(|stream| {
        let Some(end) = end_of(stream.stream_id) else { return false };
        stream.kept.remove(end..u64::MAX);
        // Applications replay the writes that a restore has lost, including erased ones.
        stream.ids.iter_mut().for_each(|id| id.offset = id.offset.min(end));
        true
    });
    let ErasureCall { selection, progress, .. } = &mut note.call;
    if let CallProgress::At { stream_id, offset } = *progress
        && end_of(stream_id).is_none_or(|end| offset >= end)
    {
        *progress = CallProgress::Started;
    }
    let end = end_of(selection.stream_id);
    if selection.is_by_offset() {
        selection.offsets.remove(end.unwrap_or(0)..u64::MAX);
    }
    if selection.offsets.is_empty() || (selection.stream_id != 0 && end.is_none()) {
        *progress = CallProgress::Finished;
    }
}

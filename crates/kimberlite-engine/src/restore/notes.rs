//! Carries the notes of later erasures over to a database that was restored to an earlier position.

use std::collections::HashMap;
use std::sync::Arc;

use kimberlite_log::{EntryKind, LogEntry};
use kimberlite_proof::reference_hash;
use kimberlite_wire::Error;
use serde_json::json;

use crate::erasure::records::filings;
use crate::erasure::stored_subjects::{decode, encode};
use crate::removal::removal_path::RemovalPath;
use crate::removal::survivors::mark_newest;
use crate::removal::task::Task;
use crate::state::chains::each_block;
use crate::state::{
    CallProgress, Catalogue, Command, ErasureCall, ErasureNote, ExpiryNote, Filing, Stage,
    Transition, parse_block,
};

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
        let mut command = Command::decode(&entry.draft.command)?;
        let tenant_id = match (&mut command, &*path.reads.applied.catalogue()) {
            (Command::NoteErasure { tenant_id, note }, catalogue) => {
                restrict(note, catalogue, *tenant_id);
                // Later records get new positions.
                note.settled.retain(|position| *position <= restored);
                *tenant_id
            }
            (Command::SetFiling { tenant_id, filing, .. }, catalogue) => {
                restrict_filing(filing, catalogue, *tenant_id, restored);
                *tenant_id
            }
            // Repeating an erasure finds its survivors, unless redacted blocks hide their subjects.
            (Command::MarkGaps { tenant_id, marks }, catalogue) => {
                let stream = catalogue.client_stream(*tenant_id, marks.stream_id).ok();
                let Some(stream) =
                    stream.filter(|it| it.removed().is_some_and(|r| !r.is_complete()))
                else {
                    continue;
                };
                marks.offsets.remove(stream.head().0..u64::MAX);
                marks.searched_end = u64::MAX;
                *tenant_id
            }
            // So does repeating an expiry, unless compaction has emptied its blocks.
            (
                Command::MarkExpiries { tenant_id, notes }
                | Command::MarkInterruptions { tenant_id, notes },
                catalogue,
            ) => {
                notes.retain_mut(|note| restrict_expiry(note, catalogue, *tenant_id));
                if notes.is_empty() {
                    continue;
                }
                *tenant_id
            }
            // A value stays current if the event that has replaced it is not restored.
            (Command::ReleaseValues { tenant_id, releases }, catalogue) => {
                let stream = catalogue.client_stream(*tenant_id, releases.stream_id);
                let end = stream.map_or(0, |stream| stream.head().0);
                releases.values.retain(|value| value.erased < end);
                let exists =
                    catalogue.unique_indexes(*tenant_id).any(|it| it.id == releases.index_id);
                if !exists || releases.values.is_empty() {
                    continue;
                }
                *tenant_id
            }
            _ => continue,
        };
        if let Command::MarkGaps { marks, .. } = &mut command {
            let stream =
                path.reads.applied.catalogue().client_stream(tenant_id, marks.stream_id)?.clone();
            mark_newest(&path.reads.loader, &stream, &mut marks.offsets)?;
        }
        if path.reads.applied.catalogue().tenant(tenant_id).is_some() {
            let mut task = Task::local(path, tenant_id);
            task.notes.push(command);
            task.commit_notes().await?;
        }
    }
    Ok(())
}

/// See [`crate::Engine::restore_erasure_subjects`]. It must follow the later records, because they
/// name the offsets that the stored subjects had in the original log.
pub(crate) async fn restore_subjects(
    path: &Arc<RemovalPath>,
    entries: &[LogEntry],
) -> Result<(), Error> {
    let (mut places, mut events) = (HashMap::new(), HashMap::new());
    for entry in entries {
        if is_erasure_note(entry)
            && let Command::SetFiling { tenant_id, reference, filing } =
                Command::decode(&entry.draft.command)?
        {
            places.insert((filing.stored_in, filing.stored_at), (tenant_id, reference, filing.id));
        }
        each_block(entry, |header, bytes| {
            if let Some(key) = places.get(&(header.stream_id, header.first_offset))
                && !header.is_compacted()
            {
                let subjects = parse_block(bytes)?.events().next().and_then(|e| decode(key.2, e));
                events.extend(subjects.map(|subjects| (*key, subjects)));
            }
            Ok(true)
        })?;
    }
    let open = path.reads.applied.catalogue().removals.requests().open(None);
    for (tenant_id, reference) in open {
        let hash = reference_hash(&reference);
        for filing in filings(&path.reads, tenant_id, &reference) {
            if let Some(subjects) = events.get(&(tenant_id, hash, filing.id))
                && filing.stored_in == 0
                && filing.stage() < Stage::Searched
            {
                let audit = json!({ "event": "erasure_carried_over", "reference": reference });
                let event = Some(encode(filing.id, subjects)?);
                Task::local(path, tenant_id)
                    .file((hash, Vec::new()), vec![filing], event, audit)
                    .await?;
            }
        }
    }
    Ok(())
}

/// Limits an expiry's marks to the restored events, and returns whether the restore needs them.
fn restrict_expiry(note: &mut ExpiryNote, catalogue: &Catalogue, tenant_id: u64) -> bool {
    let Ok(stream) = catalogue.client_stream(tenant_id, note.stream_id) else { return false };
    let next_offset = stream.head().0;
    note.survivors.remove(next_offset..u64::MAX);
    note.end_offset <= next_offset && stream.awaits_record(note.first_offset..note.end_offset)
}

/// Limits a filing to the restored positions, streams and stored subjects.
fn restrict_filing(filing: &mut Filing, catalogue: &Catalogue, tenant_id: u64, restored: u64) {
    let stored = catalogue.tenant(tenant_id).and_then(|tenant| tenant.requests.as_ref());
    let has_subjects = stored
        .is_some_and(|s| s.identity.stream_id == filing.stored_in && filing.stored_at < s.head().0);
    let selection = &filing.selection;
    let end_offset = match catalogue.client_stream(tenant_id, selection.stream_id) {
        Ok(stream) if selection.is_by_offset() => stream.head().0,
        Err(_) if selection.stream_id != 0 => 0,
        _ => u64::MAX,
    };
    filing.apply(Transition::Restored { position: restored, has_subjects, end_offset });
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
    // The restored log numbers its entries anew, and its closing records may come from other calls.
    note.closing.iter_mut().for_each(|closing| closing.spares_until = 0);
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

//! Restores a database from a backup, or only verifies the backup. A move restores one tenant from
//! its running database.

mod completeness;
mod expected_end;
mod fetcher;
mod history;
pub(crate) mod known_backups;
mod later_log;
mod move_end;
mod removals;
mod staging;
mod tenant_move;
mod writer;

use std::path::Path;
use std::sync::Arc;

use kimberlite_engine::Clock;
use kimberlite_wire::{Error, ErrorCode};

use self::completeness::{RestoreTarget, loss};
pub use self::expected_end::ExpectedEnd;
use self::fetcher::ObjectFetcher;
use self::history::VerifiedHistory;
pub use self::history::{RestorePoint, RestoreReport};
use self::later_log::LaterLog;
pub use self::move_end::finish_move;
pub(crate) use self::removals::reapply;
use self::removals::{LaterRemovals, verify_copies};
pub use self::removals::{ReappliedRemoval, RestoreOutcome};
pub use self::tenant_move::{
    MoveOptions, MoveProgress, MoveStage, MoveState, cancel_move, describe_move, forget_copy,
    move_tenant,
};
use self::writer::RestoreWriter;
use crate::blocking::blocking;
use crate::encryption::Encryption;
use crate::source::Source;
use crate::store::Store;

/// The settings of [`restore_with`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// The encryption of the new database. If it is unspecified, the store's keys are used.
    pub encryption: Encryption,
    /// Does not reapply the erasures after this position. The audit trails record that.
    pub skip_erasures_after: Option<u64>,
    /// The clock for the records that the restore adds; `None` for the system's.
    pub clock: Option<Arc<dyn Clock>>,
    /// Restores only this tenant. TENANT_NOT_FOUND if it does not exist at the restore point.
    pub tenant_id: Option<u64>,
    /// CORRUPTION if the backup falls short of this; PROOF_INVALID if a checkpoint belongs to
    /// another database or history, or to another tenant than `tenant_id`.
    pub expected_end: ExpectedEnd,
}

/// Writes a single node's database into a new or empty folder. It has the backup's offsets, times,
/// hashes, positions and audit trails, but a new id: its history parts from the original's, so
/// clients, members and backups of that one must not take it for theirs. `progress` gets the
/// position that has been read and the backup's last.
///
/// Erasures, holds and locked policies after the point are reapplied; [`restore_with`] lists them.
/// REMOVED if the backup lacks events that expired later, or if a later erasure would make
/// protected events expire again.
///
/// CORRUPTION if any part of the backup is damaged or missing. To accept the loss of entries after
/// the point, name the last intact position: as the point, or for an earlier point, in
/// [`RestoreOptions::expected_end`].
///
/// OFFSET_OUT_OF_RANGE if there is no backup, or it ends before the point or has no streams there;
/// OFFSET_MISMATCH if the folder has files; STORAGE if the store or the disk fails. The folder is
/// unchanged after an error. After a store error or a cancellation, the next call resumes from
/// `FOLDER.restoring`.
pub async fn restore(
    store: &Store,
    folder: &Path,
    point: RestorePoint,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<RestoreReport, Error> {
    Ok(restore_with(store, folder, point, &RestoreOptions::default(), progress).await?.report)
}

/// The same as [`restore`], with options. KEY_UNAVAILABLE without the backup's key.
pub async fn restore_with(
    store: &Store,
    folder: &Path,
    point: RestorePoint,
    options: &RestoreOptions,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<RestoreOutcome, Error> {
    let keys = match &options.encryption {
        Encryption::Unspecified => store.encryption.keys(),
        chosen => chosen.keys(),
    };
    let mut objects = ObjectFetcher::open(store, point).await?;
    let RestoreOptions { skip_erasures_after, tenant_id, .. } = *options;
    let later =
        LaterRemovals::load(&objects.catalogue, point, skip_erasures_after, tenant_id).await?;
    let mut backup = Source::generation(objects.catalogue.clone());
    let scope = (tenant_id, options.expected_end.prefixes(tenant_id)?);
    let mut writer = RestoreWriter::open_hashing(folder, keys, &mut backup, point, scope).await?;
    let end = objects.end;
    loop {
        let fetched = objects.next(&writer.history).await.inspect_err(|error| {
            if matches!(error.code, ErrorCode::Corruption | ErrorCode::VersionMismatch) {
                writer.abandon();
            }
        });
        let Some((object, place)) = fetched? else { break };
        writer = blocking(move || writer.write(&object, &place).map(|()| writer)).await?;
        progress(writer.history.position(), end);
    }
    let catalogue = objects.catalogue.clone();
    drop(objects);
    writer.fetch_names(&mut backup).await?;
    let rest = LaterLog::read(&catalogue, &mut writer.history, end.max(later.copied_end), progress)
        .await?;
    let reached = options.expected_end.check(&catalogue, rest.intact_end(), &rest.changes);
    reached.inspect_err(|_| writer.abandon())?;
    let clock = options.clock.clone();
    let location = store.location().to_string();
    let target =
        RestoreTarget { location, point, expected_position: options.expected_end.position };
    let original = catalogue.generation.log_id;
    blocking(move || writer.finish(end, original, later, rest, &target, clock)).await
}

/// Reads every object that a restore needs, and checks its SHA-256, all checksums and all hash
/// chains. Nothing is written. `progress` and the errors are those of [`restore`].
///
/// CORRUPTION also if removal records prove that the log went further than the backup's last entry.
/// Either the newest objects are lost, or a backup run has not finished.
pub async fn verify(
    store: &Store,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<RestoreReport, Error> {
    verify_with(store, &ExpectedEnd::default(), progress).await
}

/// The same as [`verify`], but fails as [`RestoreOptions::expected_end`] does.
pub async fn verify_with(
    store: &Store,
    expected_end: &ExpectedEnd,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<RestoreReport, Error> {
    let mut objects = ObjectFetcher::open(store, RestorePoint::Latest).await?;
    let mut history = VerifiedHistory::new((None, expected_end.prefixes(None)?));
    while let Some((object, place)) = objects.next(&history).await? {
        let add =
            move || history.add_object(&object, &place, RestorePoint::Latest).and(Ok(history));
        history = blocking(add).await?;
        progress(history.position(), objects.end);
    }
    expected_end.check(&objects.catalogue, history.position(), &(&history.chains).into())?;
    let copied_end = verify_copies(&objects.catalogue, history.chains.last_removal()).await?;
    let later = LaterRemovals::load(&objects.catalogue, RestorePoint::Latest, None, None).await?;
    later.check_recorded(&mut history.chains)?;
    let position = history.position();
    // A generation that was selected by its number need not have the records of later ones.
    let proven_end = match store.generation {
        Some(_) => copied_end,
        None if later.lacks_all_removals(&history.chains) => position + 1,
        None => later.copied_end,
    };
    if proven_end > position && objects.catalogue.relist_until(proven_end).await?.end() < proven_end
    {
        let missing = position + 1..=proven_end;
        return Err(loss(store.location(), &[missing], position));
    }
    Ok(history.report(position))
}

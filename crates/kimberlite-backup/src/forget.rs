//! Tells a database that a backup was deleted, unless it is still there.

use kimberlite::core::query_backup;
use kimberlite::{CallOptions, Client};
use kimberlite_engine::UNLISTED_BACKUPS;
use kimberlite_wire::{BackupState, Error, ErrorCode, tag};

use crate::identity::{full_location, recorded_name};
use crate::inventory::remaining_generations;
use crate::layout::hex;
use crate::store::Store;

/// Tells a database that the backup at a location no longer exists. Returns whether the database
/// knew of it. `open` returns the store at a location, or `None` if this machine has no access.
///
/// OFFSET_MISMATCH if that backup is still there. Another backup at its location is no obstacle.
pub async fn forget(
    client: &Client,
    location: &str,
    open: impl Fn(&str) -> Option<Store>,
) -> Result<bool, Error> {
    // A `#` is either part of the path, or begins the id.
    let without_id = location.rsplit_once('#').map(|(path, _)| path);
    let paths = [location].into_iter().chain(without_id).filter(|path| *path != UNLISTED_BACKUPS);
    for store in paths.filter_map(open) {
        if is_in(client, location, &store).await? {
            let detail = format!(
                "the backup was not forgotten, because {} still contains it. Delete it first, or \
                 if you mean an earlier backup at that path, add the #ID that `kimberlite \
                 removals open` shows",
                store.location()
            );
            return Err(Error::new(ErrorCode::OffsetMismatch, detail));
        }
    }
    // The backup may have run on another machine, where paths resolve differently.
    for location in [location.to_string(), full_location(location)] {
        let backup = BackupState { location, ..BackupState::default() };
        if client.as_core().report_backup(backup, &CallOptions::default()).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the store has any generation of the backup that the database knows as `location`.
async fn is_in(client: &Client, location: &str, store: &Store) -> Result<bool, Error> {
    let names = match store.list("").await {
        Ok(names) => names,
        // The bucket was deleted, or these credentials are not for it.
        Err(_) if store.take_permanent_failure() => return Ok(false),
        Err(error) => return Err(error),
    };
    let call = CallOptions::default();
    let path = full_location(store.location());
    let at_path = query_backup(client.as_core(), &path, &call).await?;
    // A server of release 0.1.1 does not name its ids.
    let own_ids = at_path.tags.get(tag::LOG_IDS);
    for directory in names.into_keys() {
        let Ok(log_id) = u128::from_str_radix(&directory, 16).map(u128::to_be_bytes) else {
            continue;
        };
        let is_own =
            own_ids.as_ref().map_or(hex(&log_id) == directory, |it| it.contains(&directory));
        if !is_own || remaining_generations(store, log_id).await?.is_empty() {
            continue;
        }
        let name = recorded_name(store, &log_id).await?.unwrap_or_else(|| path.clone());
        let is_known = query_backup(client.as_core(), &name, &call).await?.body.was_known;
        let is_meant = if location != store.location() {
            is_known && name == full_location(location)
        } else if name != path && at_path.body.was_known {
            // The location names a backup that had no id. This one may have got its id since.
            !is_known
        } else {
            is_known
        };
        if is_meant {
            return Ok(true);
        }
    }
    Ok(false)
}

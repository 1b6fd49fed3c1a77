//! Tells a database which generations and removal records its backup has, so that it can show which
//! erasures are still incomplete.

use kimberlite_wire::{BackupGeneration, BackupState, Error, ErrorCode};

use crate::catalogue::Catalogue;
use crate::copier::check_history;
use crate::identity::assign_name;
use crate::inventory::{Inventory, remaining_generations, require_log_id};
use crate::layout::{Generation, hex};
use crate::source::Source;
use crate::store::Store;

/// Tells a database about a backup whose runs could not, without updating it.
///
/// OFFSET_MISMATCH if it is the backup of another database; KEY_UNAVAILABLE without its key.
pub async fn register(database: &mut Source, store: &Store) -> Result<(), Error> {
    let log_id = require_log_id(store).await?;
    if log_id != database.log_id() {
        let (location, found, own) = (store.location(), hex(&log_id), hex(&database.log_id()));
        let detail = format!("{location} is a backup of the database {found}, not of {own}");
        return Err(Error::new(ErrorCode::OffsetMismatch, detail));
    }
    let inventory = Inventory::list(store, log_id).await?;
    // A snapshot may have been written to. The positions of its removals then prove nothing here.
    let shared = match check_history(database, inventory.longest()).await {
        Ok(_) => inventory.longest().end(),
        Err(error) if matches!(error.code, ErrorCode::OffsetMismatch | ErrorCode::Corruption) => 0,
        Err(error) => return Err(error),
    };
    let mut report = describe(store, inventory.newest.generation, shared).await?;
    for generation in &mut report.generations {
        generation.clean_through = generation.clean_through.min(shared);
    }
    database.report(std::future::ready(Ok(report))).await
}

/// Records that an empty generation will contain nothing that was removed up to a position.
pub(crate) async fn mark_clean(
    store: &Store,
    generation: Generation,
    position: u64,
) -> Result<(), Error> {
    if position <= clean_through(store, generation).await? {
        return Ok(());
    }
    store.create(&format!("{}/{position}", generation.clean_folder()), Default::default()).await
}

/// The position that [`mark_clean`] has recorded, or 0.
pub(crate) async fn clean_through(store: &Store, generation: Generation) -> Result<u64, Error> {
    store.highest_number(&generation.clean_folder()).await
}

/// The report of a backup. It includes the generation that is being written, even if that is empty.
/// `last_removal` is the backup's last entry, before which it has every removal.
///
/// This reads no object of an earlier generation, because a lifecycle rule may have archived it.
pub(crate) async fn describe(
    store: &Store,
    written: Generation,
    last_removal: u64,
) -> Result<BackupState, Error> {
    let mut all = remaining_generations(store, written.log_id).await?;
    all.retain(|generation| *generation != written);
    let has_others = !all.is_empty();
    all.insert(all.partition_point(|generation| generation.number < written.number), written);
    let mut generations = Vec::new();
    let mut later_end = None;
    for generation in all.into_iter().rev() {
        let mut position = u64::MAX;
        if has_others {
            let catalogue = Catalogue::list(store, generation).await?;
            let end = Some(catalogue.end());
            // No run extends a generation once a later one has caught up with it.
            if generation != written && end <= later_end && !catalogue.has_hidden_objects().await? {
                position = catalogue.end();
            }
            if catalogue.check_whole().is_ok() {
                later_end = later_end.max(end);
            }
        }
        let clean_through = clean_through(store, generation).await?;
        generations.push(BackupGeneration { number: generation.number, position, clean_through });
    }
    generations.reverse();
    let location = assign_name(store, &written.log_id).await?;
    Ok(BackupState { location, last_removal, generations })
}

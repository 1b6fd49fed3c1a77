//! Tells a database which generations and removal records its backup has, so that it can show which
//! erasures are still incomplete.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use kimberlite::{CallOptions, Client};
use kimberlite_wire::{BackupGeneration, BackupState, Error};

use crate::inventory::{GenerationState, list_generations};
use crate::layout::{Generation, LogId, MAX_MARKER_BYTES, hex};
use crate::store::Store;

/// Tells a database that the backup at a location no longer exists. Returns whether the
/// database knew of it.
pub async fn forget(client: &Client, location: &str) -> Result<bool, Error> {
    // The backup may have run on another machine, where paths resolve differently.
    for location in [location.to_string(), full_location(location)] {
        let backup = BackupState { location, ..BackupState::default() };
        if client.as_core().report_backup(backup, &CallOptions::default()).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The report of a run that writes a generation.
pub(crate) async fn describe_run(
    store: &Store,
    generation: Generation,
    clean_through: u64,
    last_removal: u64,
) -> Result<BackupState, Error> {
    let Generation { log_id, number } = generation;
    let others = list_generations(store).await?.into_iter().filter(|g| g.number != number);
    let mut generations = Vec::from_iter(others.map(|other| BackupGeneration {
        number: other.number,
        position: match other.state {
            GenerationState::Deletable => other.position,
            _ => u64::MAX,
        },
        clean_through: 0,
    }));
    generations.push(BackupGeneration { number, position: u64::MAX, clean_through });
    if is_directory(store.location()) {
        let id = format!("{:08x}\n", RandomState::new().hash_one(()) >> 32);
        store.create_or_get(&id_path(&log_id), id.into(), MAX_MARKER_BYTES).await?;
    }
    let location = identity(store, &log_id).await?;
    Ok(BackupState { location, last_removal, generations })
}

fn is_directory(location: &str) -> bool {
    !location.contains("://")
}

fn id_path(log_id: &LogId) -> String {
    format!("{}/copy-id", hex(log_id))
}

/// A backup's name in reports. A directory's includes its id, because disks can share a path.
pub(crate) async fn identity(store: &Store, log_id: &LogId) -> Result<String, Error> {
    let mut name = full_location(store.location());
    if is_directory(&name)
        && let Some(id) = store.get(&id_path(log_id), MAX_MARKER_BYTES).await?
    {
        name.push('#');
        name.extend(id.iter().copied().map(char::from).filter(char::is_ascii_hexdigit).take(8));
    }
    Ok(name)
}

/// Makes a location independent of the working directory. It need not exist anymore.
pub(crate) fn full_location(location: &str) -> String {
    let Some(path) = std::path::absolute(location).ok().filter(|_| is_directory(location)) else {
        return location.trim_end_matches('/').to_string();
    };
    let resolve = |existing: &Path| {
        let mut full = existing.canonicalize().ok()?;
        full.extend(path.strip_prefix(existing).ok()?);
        Some(full)
    };
    path.ancestors().find_map(resolve).unwrap_or(path).display().to_string()
}

//! The evidence in a backup's names that its database has removed events.

use kimberlite_wire::Error;

use crate::inventory::all_generations;
use crate::layout::{LogId, ObjectName, Tier, hex, range};
use crate::store::Store;

/// An empty object outside the generations. It reveals the loss of a whole `erasures` directory,
/// even without keys.
const REMOVAL_MARKER: &str = "has-removals";

/// Records that the database has removed events.
pub(crate) async fn mark_removals(store: &Store, log_id: LogId) -> Result<(), Error> {
    if has_marker(store, log_id).await? {
        return Ok(());
    }
    store.create(&format!("{}/{REMOVAL_MARKER}", hex(&log_id)), Default::default()).await
}

/// A listing also shows an archived object.
pub(crate) async fn has_marker(store: &Store, log_id: LogId) -> Result<bool, Error> {
    Ok(store.list(&hex(&log_id)).await?.contains_key(REMOVAL_MARKER))
}

/// Whether any name outside the `erasures` directories shows that events were removed.
pub(crate) async fn shows_removals(store: &Store, log_id: LogId) -> Result<bool, Error> {
    if has_marker(store, log_id).await? {
        return Ok(true);
    }
    // Earlier releases wrote only the guard, whose other cause is a second generation.
    let ObjectName { generation, first, last, .. } = ObjectName::guard(log_id);
    Ok(all_generations(store, log_id).await?.len() == 1
        && store.list(&Tier::Large.folder(generation)).await?.contains_key(&range(first, last)))
}

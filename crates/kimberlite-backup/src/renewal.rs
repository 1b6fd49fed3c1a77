//! Decides when a backup needs a new generation, and starts it.

use kimberlite_wire::{Error, ErrorCode};

use crate::catalogue::Catalogue;
use crate::generation::{GenerationHeader, unusable_header};
use crate::inventory::{self, Inventory};
use crate::layout::{Generation, LogId, MAX_MARKER_BYTES, ObjectName};
use crate::object::encode_guard;
use crate::store::Store;

/// Whether the backup is new, or its newest generation lacks the store's current key.
///
/// Generation 0 has format 1. It is extended where it exists, so that an upgrade does not copy the
/// whole log again, but no backup starts with it.
pub(crate) fn is_required(store: &Store, newest: &Catalogue) -> bool {
    let is_new_backup = newest.generation.is_format_1() && newest.end() == 0;
    is_new_backup || newest.header.key != store.current_key()
}

/// Whether the generation is older than the renewal period.
pub(crate) fn is_due(store: &Store, header: &GenerationHeader) -> bool {
    store.renewal.is_some_and(|period| header.age() >= period)
}

/// An interrupted renewal is finished before another one starts.
pub(crate) fn is_in_progress(Inventory { newest, longer }: &Inventory) -> bool {
    let is_behind = longer.is_some() || newest.end() < newest.header.position.max(1);
    is_behind && newest.check_whole().is_ok()
}

/// Starts a generation that must reach `position`, or joins a concurrent run that has started it.
pub(crate) async fn start_generation(
    store: &Store,
    generation: Generation,
    position: u64,
) -> Result<Catalogue, Error> {
    let (path, key) = (generation.header_path(), store.current_key());
    let header = GenerationHeader::starting_now(position, key);
    store.create_or_get(&path, header.encode().into(), MAX_MARKER_BYTES).await?;
    match inventory::open(store, generation).await? {
        Some(catalogue) if catalogue.header.key == key => Ok(catalogue),
        Some(_) => {
            let detail = format!(
                "another backup writes to {} with different keys; give both the same keys",
                store.location()
            );
            Err(Error::new(ErrorCode::OffsetMismatch, detail))
        }
        None => Err(unusable_header(&store.place(&path))),
    }
}

/// Makes releases that know only generation 0 fail, instead of restoring an outdated state.
pub(crate) async fn exclude_old_releases(store: &Store, log_id: LogId) -> Result<(), Error> {
    let name = ObjectName::guard(log_id);
    store.create(&name.path(), encode_guard(&name).into()).await
}

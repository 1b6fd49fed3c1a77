//! Prepares the encrypted record of what a query has searched with values that its caller found.

use std::collections::BTreeSet;

use kimberlite_crypto::KeyRing;
use kimberlite_log::AttributeFilter;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use crate::read::{ReadPath, TenantSnapshot};
use crate::sql::{ALL_EVENTS, ScannedEvents, StreamDirectory};

/// The tenant's newest key, or a new one. `None` if none can be stored, as in a read-only database
/// or during an upgrade. The findings then remain unrecorded.
pub(super) async fn key(reads: &ReadPath, tenant_id: u64) -> Option<KeyRing> {
    KeyRing::parse(&reads.newest_key(tenant_id).await.ok()?).ok()
}

/// Removes the subjects that have no events from some scans, and the scans that this leaves empty.
///
/// A caller's table may still list an erased subject. Since the key is stored before this check,
/// the erasure of any remaining subject also erases the key.
pub(super) fn of_stored_subjects(
    reads: &ReadPath,
    (snapshot, tenant_id): (&TenantSnapshot, u64),
    mut scans: Vec<ScannedEvents>,
) -> Result<Vec<ScannedEvents>, Error> {
    for scan in scans.iter_mut().filter(|scan| !scan.subjects.is_empty()) {
        let filter = AttributeFilter::new(&[""; 0], &scan.subjects);
        let stream_ids = if *scan.table == *ALL_EVENTS {
            snapshot.streams_with(&filter, &|| true).map_or_else(|| snapshot.stream_ids(), Ok)?
        } else {
            let catalogue = reads.applied.catalogue();
            let stream = catalogue.live(tenant_id)?.by_name(&scan.table);
            Vec::from_iter(stream.map(|stream| stream.identity.stream_id))
        };
        let mut unseen = BTreeSet::from_iter(scan.subjects.iter().map(|it| it.as_bytes().to_vec()));
        for stream_id in stream_ids {
            let Some(table) = snapshot.open(stream_id)? else { continue };
            let searched = table.search(&filter, &|| Ok(()), &mut |_, view| {
                let subjects = view.attributes().column(Attribute::Subject);
                subjects.into_iter().flatten().for_each(|subject| _ = unseen.remove(subject));
                // A lookup with a LIMIT must not read the subject's whole history.
                if unseen.is_empty() { Err(Error::new(ErrorCode::Cancelled, "")) } else { Ok(()) }
            });
            if unseen.is_empty() {
                break;
            }
            searched?;
        }
        scan.subjects.retain(|subject| !unseen.contains(subject.as_bytes()));
        if scan.subjects.is_empty() {
            scan.offsets = Default::default();
        }
    }
    scans.retain(|scan| !scan.offsets.is_empty());
    Ok(scans)
}

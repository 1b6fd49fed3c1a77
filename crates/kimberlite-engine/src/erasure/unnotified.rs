//! The named readers and worker groups that may have copies of erased events, but take no removal
//! notices. They block no request, because the database cannot learn when the copies are gone.

use std::collections::{BTreeMap, BTreeSet};

use kimberlite_wire::Error;

use crate::read::{ReadPath, StreamFinder};
use crate::state::ErasureRequest;

/// The field that lists them in the audit records that close, preview or attest a request.
pub(super) const UNNOTIFIED: &str = "unnotified";

/// Their names, in order.
///
/// A reader that reaches an event after its erasure receives only a tombstone, so each call records
/// the names when it closes. The readers' current places decide only where that record is missing.
pub(super) fn unnotified_readers(
    reads: &ReadPath,
    tenant_id: u64,
    request: &ErasureRequest,
) -> Result<Vec<String>, Error> {
    let mut names = request.unnotified.clone();
    let mut unrecorded = BTreeMap::new();
    // A restore or an earlier release has closed a call without recording the names.
    if request.closings.iter().any(|closing| !closing.has_names) {
        unrecorded.extend(request.removed.iter().map(|(id, removed)| (*id, removed.lowest_offset)));
    }
    for (stream_id, first) in &request.unclosed {
        let lowest = unrecorded.entry(*stream_id).or_insert(*first);
        *lowest = (*lowest).min(*first);
    }
    add_receivers(reads, tenant_id, &unrecorded, &mut names)?;
    Ok(Vec::from_iter(names))
}

/// Adds the readers without notices that may have received the given offset of any of these
/// streams. The database stores no type or subject filters, so it assumes that they match.
fn add_receivers(
    reads: &ReadPath,
    tenant_id: u64,
    offsets: &BTreeMap<u64, u64>,
    names: &mut BTreeSet<String>,
) -> Result<(), Error> {
    if offsets.is_empty() {
        return Ok(());
    }
    let mut readers = Vec::new();
    for (name, reader) in
        reads.applied.catalogue().tenant(tenant_id).iter().flat_map(|tenant| &tenant.readers)
    {
        if !reader.record.removal_notices {
            let furthest = reader.current_places().into_iter().max().unwrap_or_default();
            readers.push((name.clone(), reader.record.clone(), furthest, reader.is_active()));
        }
    }
    let mut finder = StreamFinder::new(&reads.applied, &reads.loader, tenant_id);
    for (name, record, furthest, is_running) in readers {
        for (stream_id, offset) in offsets {
            // A running reader receives events before it commits them.
            if let Some(stream) = finder.find(*stream_id, 0)?
                && record.streams.passes_stream(&stream.identity.name, stream.identity.data_class)
                && record.scope.may_include(&stream.identity.name, stream.identity.data_class)
                && (is_running
                    || stream.has_ended()
                    || stream.has_expired(*offset)
                    || *offset < stream.offset_at(reads.loader.index(), furthest)?)
            {
                names.insert(name);
                break;
            }
        }
    }
    Ok(())
}

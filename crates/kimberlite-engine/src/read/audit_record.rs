//! Finds the audit record of a removal.

use kimberlite_wire::{Error, Place};
use serde_json::Value;

use super::read_path::ReadPath;
use crate::state::parse_block;

/// The audit record that was committed with the removal at a position; null if it has expired.
pub(crate) fn audit_record(
    reads: &ReadPath,
    tenant_id: u64,
    position: u64,
) -> Result<Value, Error> {
    let (trail, loader) = (reads.applied.catalogue().audit(tenant_id)?.clone(), &reads.loader);
    let offset = trail.offset_at(loader.index(), Place::before(position))?;
    if !(trail.first_offset()..trail.head().0).contains(&offset) {
        return Ok(Value::Null);
    }
    let blocks = loader.find_blocks(&trail, &mut None, offset..offset + 1, 0)?;
    let bytes = loader.load_checked(&trail, &blocks)?;
    let record = parse_block(&bytes)?.events().next();
    Ok(record.and_then(|record| serde_json::from_slice(record).ok()).unwrap_or_default())
}

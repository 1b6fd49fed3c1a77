//! Carries the records of accesses after a restore's target over to the restored trail.
//!
//! The restore's own record follows them. `_access` reads it first, and so learns that they cover
//! no event which is appended to the restored database.

use std::collections::BTreeMap;

use kimberlite_wire::{Error, EventBatch};
use serde_json::{Map, Value, json};

use super::recorder::AuditRecorder;
use super::records::encode_record;
use crate::caller::{LOCAL_PRINCIPAL, Requester};

/// Records are held in memory until the restored database opens. Beyond this, they are only
/// counted, and the marker of the gap, which makes every report `incomplete`, has their number.
const MAX_BYTES: usize = 1 << 30;
/// About this much is written in one entry.
const BATCH_BYTES: usize = 1 << 20;

/// The beginnings of the names of the records that are carried over. The others describe changes
/// which the restore undoes or repeats.
const CARRIED: [&str; 5] = ["access_", "query_", "log_read", "trail_read", "refusals_"];

/// Why a trail lacks its original's later records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TrailGap {
    /// The database was restored from a backup or a copy.
    Restored,
    /// A repair has cut off the end of its log.
    Truncated,
}

#[derive(Debug, Default)]
pub(crate) struct LaterAccesses {
    tenants: BTreeMap<u64, TenantAccesses>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct TenantAccesses {
    records: Vec<Box<str>>,
    dropped: u64,
}

impl LaterAccesses {
    /// Adds a tenant's record with its commit time and position, if it is about an access.
    pub(crate) fn add(
        &mut self,
        (tenant_id, timestamp_ns): (u64, u64),
        position: u64,
        record: &[u8],
    ) {
        let Ok(mut fields) = serde_json::from_slice::<Map<String, Value>>(record) else { return };
        let event = fields.get("event").and_then(Value::as_str).unwrap_or_default();
        if !CARRIED.iter().any(|prefix| event.starts_with(prefix)) {
            return;
        }
        let tenant = self.tenants.entry(tenant_id).or_default();
        if self.bytes >= MAX_BYTES {
            tenant.dropped += 1;
            return;
        }
        let clock_ns = fields.remove("clock_ns").as_ref().and_then(Value::as_u64).unwrap_or(0);
        // An earlier restore may have carried it over already.
        fields.entry("accessed_ns").or_insert(json!(timestamp_ns.max(clock_ns)));
        fields.entry("original_position").or_insert(json!(position));
        let record = Value::Object(fields).to_string();
        self.bytes += record.len();
        tenant.records.push(record.into());
    }

    /// Writes a tenant's records, and then the one that marks the gap after `kept_position`.
    pub(crate) async fn write(
        &self,
        audit: &AuditRecorder,
        tenant_id: u64,
        (gap, kept_position): (TrailGap, u64),
    ) -> Result<(), Error> {
        let none = TenantAccesses::default();
        let tenant = self.tenants.get(&tenant_id).unwrap_or(&none);
        let mut rest = &tenant.records[..];
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|record| {
                bytes += record.len();
                bytes <= BATCH_BYTES
            });
            let batch;
            (batch, rest) = rest.split_at(fitting.count().max(1));
            let events =
                EventBatch::from_events(Vec::from_iter(batch.iter().map(|it| it.as_bytes())));
            audit.write(tenant_id, events, false).await?;
        }
        if tenant.dropped > 0 {
            let records = tenant.dropped;
            tracing::warn!(tenant_id, records, "later accesses exceed 1 GiB, and were not copied");
        }
        let marker = tenant.marker(gap, kept_position);
        audit
            .write(tenant_id, encode_record(Requester::named(LOCAL_PRINCIPAL), marker), false)
            .await
    }
}

impl TenantAccesses {
    fn marker(&self, gap: TrailGap, kept_position: u64) -> Value {
        json!({
            "event": if gap == TrailGap::Restored { "database_restored" } else { "log_truncated" },
            "kept_position": kept_position,
            "carried": self.records.len(),
            "dropped": self.dropped,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records beyond the memory limit are counted in the record that makes reports incomplete.
    #[test]
    fn records_beyond_the_limit_are_counted() {
        let mut later = LaterAccesses { bytes: MAX_BYTES - 1, ..LaterAccesses::default() };
        for position in 5..8 {
            later.add((1, 9), position, br#"{"event":"query_executed"}"#);
        }
        let expected =
            json!({ "event": "database_restored", "kept_position": 4, "carried": 1, "dropped": 2 });
        assert_eq!(later.tenants[&1].marker(TrailGap::Restored, 4), expected);
    }
}

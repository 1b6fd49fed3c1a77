//! Replaces a statement's wide search with its findings, unless their key is erased.

use data_encoding::HEXLOWER;
use kimberlite_crypto::{Fingerprint, KeyRing, decrypt_object};
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::Error;

use super::record::{AuditRecord, RecordKind};
use super::sources::{AuditedStreams, FINDINGS_NAME};

pub(super) struct Findings {
    keys: Option<KeyRing>,
    /// The start record of a `query_found` before this id may have expired.
    orphans_end: u64,
}

impl Findings {
    pub(super) fn new(
        audited: &AuditedStreams,
        trail: &mut BlockReader,
    ) -> Result<Findings, Error> {
        let (first_id, mut orphans_end) = (trail.table().first_id(), 0);
        if (1..trail.table().count()).contains(&first_id) {
            let window_ns = audited.window_ms.saturating_mul(1_000_000);
            let end_ns = trail.timestamp_ns(first_id)?.saturating_add(window_ns);
            orphans_end = trail.table().first_id_at_or_after(end_ns)?;
        }
        Ok(Findings { keys: audited.findings_keys.clone(), orphans_end })
    }

    pub(super) fn parse<'a>(&self, id: u64, json: &'a [u8]) -> Result<AuditRecord<'a>, Error> {
        let mut record = AuditRecord::parse(id, json)?;
        let key = u64::from_str_radix(&record.findings_key, 16).ok();
        let key = key.map(|number| Fingerprint(number.to_be_bytes()));
        let keys = self.keys.as_ref().filter(|keys| keys.fingerprints().any(|it| Some(it) == key));
        if record.event != RecordKind::QueryFound {
            record.is_replaced = keys.is_some();
        } else if let Some(keys) = keys {
            // Damaged findings fail like any malformed record.
            let encrypted = HEXLOWER.decode(record.findings.as_bytes()).unwrap_or_default();
            let json = decrypt_object(keys, FINDINGS_NAME, &encrypted).unwrap_or_default();
            let found = AuditRecord::parse(id, &json)?;
            (record.subjects, record.types) = (found.subjects, found.types);
            (record.from_offset, record.end_offset) = (found.from_offset, found.end_offset);
            (record.scans, record.event) = (found.scans, RecordKind::QueryStarted);
        } else if id < self.orphans_end {
            // Without its findings, it covers all events of its streams.
            record.event = RecordKind::QueryStarted;
        }
        Ok(record)
    }
}

//! The writes that a member needs for its own reads and configuration, and so hands to its leader:
//! audit records and their keys, the passing of a time, tenants. Doing one twice is harmless.

use bytes::Bytes;
use kimberlite_wire::codec::{Field, Reader, put_bytes};
use kimberlite_wire::{Error, EventBatch};

use super::checks::check_tenant_id;
use crate::queue::WriteOperation;

const AUDIT: u8 = 1;
const PASS_TIME: u8 = 2;
const CREATE_TENANT: u8 = 3;
const FINDINGS_KEY: u8 = 4;

/// The operation for the leader; `None` for those that clients must send there themselves.
pub(super) fn encode(operation: &WriteOperation) -> Option<Vec<u8>> {
    let begin = |kind: u8, number: &u64| [&[kind][..], &number.to_le_bytes()].concat();
    let with_events = |kind: u8, tenant_id: &u64, events: &EventBatch| {
        let mut out = begin(kind, tenant_id);
        events.count().put(&mut out);
        events.crc().put(&mut out);
        put_bytes(&mut out, events.payload());
        out
    };
    let audit = |tenant_id, events, spares_reserve: bool, is_own: bool| {
        let mut out = with_events(AUDIT, tenant_id, events);
        spares_reserve.put(&mut out);
        is_own.put(&mut out);
        Some(out)
    };
    match operation {
        WriteOperation::Audit { tenant_id, events, spares_reserve } => {
            audit(tenant_id, events, *spares_reserve, false)
        }
        WriteOperation::OwnAudit { tenant_id, events } => audit(tenant_id, events, false, true),
        WriteOperation::FindingsKey { tenant_id, event } => {
            Some(with_events(FINDINGS_KEY, tenant_id, event))
        }
        WriteOperation::PassTime { timestamp_ns } => Some(begin(PASS_TIME, timestamp_ns)),
        WriteOperation::CreateTenant { caller: None, tenant_id } => {
            Some(begin(CREATE_TENANT, tenant_id))
        }
        _ => None,
    }
}

pub(crate) fn decode(bytes: &[u8]) -> Result<WriteOperation, Error> {
    let reader = &mut Reader::new(bytes);
    match (reader.required::<u8>("kind")?, reader.required::<u64>("number")?) {
        (AUDIT, tenant_id) => {
            let events = take_events(reader)?;
            let spares_reserve = reader.field("spares_reserve")?;
            Ok(match reader.field("is_own")? {
                true => WriteOperation::OwnAudit { tenant_id, events },
                false => WriteOperation::Audit { tenant_id, events, spares_reserve },
            })
        }
        (FINDINGS_KEY, tenant_id) => {
            Ok(WriteOperation::FindingsKey { tenant_id, event: take_events(reader)? })
        }
        (PASS_TIME, timestamp_ns) => Ok(WriteOperation::PassTime { timestamp_ns }),
        (CREATE_TENANT, tenant_id) => {
            check_tenant_id(tenant_id)?;
            Ok(WriteOperation::CreateTenant { caller: None, tenant_id })
        }
        (kind, _) => Err(Error::protocol(format!(
            "a member forwarded a write of the unknown kind {kind}; upgrade the leader"
        ))),
    }
}

fn take_events(reader: &mut Reader<'_>) -> Result<EventBatch, Error> {
    let (count, crc) = (reader.required("count")?, reader.required("crc")?);
    EventBatch::from_wire(count, Bytes::copy_from_slice(reader.take_bytes()?), crc)
}

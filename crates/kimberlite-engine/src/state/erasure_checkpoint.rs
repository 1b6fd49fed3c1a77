//! Erasure requests in checkpoints: today's section, and the two that earlier releases wrote.

use std::sync::Arc;

use kimberlite_proof::{Hash, reference_hash};
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::catalogue::Catalogue;
use super::erasure_request::{CallScope, Closing, ErasureRequest, Removed};
use super::erasure_requests::{DeletedGroup, TenantRequests};
use super::fields::{fields, put_list, put_pairs, take_list, take_optional, take_pairs};

pub(super) fn encode(catalogue: &Catalogue, out: &mut Vec<u8>) {
    let removals = &catalogue.removals;
    if !removals.requests().0.is_empty() {
        removals.notes.put(out);
        put_pairs(removals.requests().0.iter(), out);
    }
}

pub(super) fn decode(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    catalogue.removals.notes = Field::take(reader)?;
    catalogue.removals.requests().0 = take_pairs(reader)?;
    Ok(())
}

/// Decodes the notes of an earlier release. Their kept events include those that were removed
/// since, which the conversion of the ledger subtracts.
pub(super) fn decode_notes(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    for _ in 0..u64::take(reader)? {
        let tenant_id = u64::take(reader)?;
        let mut request = ErasureRequest {
            reference: Field::take(reader)?,
            started_ns: Field::take(reader)?,
            first_noted_at: Field::take(reader)?,
            unfinished: take_list(reader)?,
            listed: take_list(reader)?,
            settled: take_list(reader)?,
            audit_records: Field::take(reader)?,
            kept: take_pairs(reader)?,
            ..ErasureRequest::default()
        };
        request.first_position = request.first_noted_at;
        let mut requests = catalogue.removals.requests();
        let tenant = requests.0.entry(tenant_id).or_default();
        tenant.insert(reference_hash(&request.reference), request);
    }
    catalogue.removals.notes = Field::take(reader)?;
    Ok(())
}

/// Decodes the filings of release 0.1.1.
pub(super) fn decode_filings(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let mut requests = catalogue.removals.requests();
        let tenant = requests.0.entry(u64::take(reader)?).or_default();
        let hash = Hash::take(reader)?;
        let request = tenant.records.get_mut(&hash).map(Arc::make_mut);
        let request = request.ok_or(DecodeError::new("has filings of an unknown erasure"))?;
        request.first_filed_at = u64::take(reader)?;
        let _last_filed_at = u64::take(reader)?;
        request.filings = take_list(reader)?;
        tenant.update_open(hash);
    }
    Ok(())
}

impl Field for TenantRequests {
    fn put(&self, out: &mut Vec<u8>) {
        self.last_expiry.put(out);
        self.last_erasure.put(out);
        put_list(self.unconverted_from.iter(), out);
        put_list(self.deleted_groups.iter(), out);
        (self.records.len() as u64).put(out);
        for (hash, request) in &self.records {
            hash.put(out);
            request.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<TenantRequests, DecodeError> {
        let mut tenant = TenantRequests::default();
        tenant.last_expiry = u64::take(reader)?;
        tenant.last_erasure = u64::take(reader)?;
        tenant.unconverted_from = take_optional(reader)?;
        tenant.deleted_groups = take_list(reader)?;
        for _ in 0..u64::take(reader)? {
            tenant.insert(Hash::take(reader)?, ErasureRequest::take(reader)?);
        }
        Ok(tenant)
    }
}

impl Field for ErasureRequest {
    fn put(&self, out: &mut Vec<u8>) {
        self.reference.put(out);
        let numbers = [
            self.started_ns,
            self.first_position,
            self.erased,
            self.shared,
            self.unsalted,
            self.audit_records,
            self.position,
            self.earlier_removal,
            self.first_noted_at,
            self.first_filed_at,
            self.named_closings,
            self.next_spares_until,
        ];
        numbers.iter().for_each(|number| number.put(out));
        put_pairs(self.kept.iter(), out);
        put_pairs(self.removed.iter(), out);
        put_list(self.removed_subjects.iter(), out);
        put_list(self.closings.iter(), out);
        put_pairs(self.unclosed.iter(), out);
        put_list(self.unnotified.iter(), out);
        put_list(self.unfinished.iter(), out);
        put_list(self.unconverted.iter(), out);
        put_list(self.listed.iter(), out);
        put_list(self.settled.iter(), out);
        put_list(self.filings.iter(), out);
        self.filings.iter().for_each(|filing| filing.put_extension(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<ErasureRequest, DecodeError> {
        let mut request = ErasureRequest {
            reference: Field::take(reader)?,
            started_ns: Field::take(reader)?,
            first_position: Field::take(reader)?,
            erased: Field::take(reader)?,
            shared: Field::take(reader)?,
            unsalted: Field::take(reader)?,
            audit_records: Field::take(reader)?,
            position: Field::take(reader)?,
            earlier_removal: Field::take(reader)?,
            first_noted_at: Field::take(reader)?,
            first_filed_at: Field::take(reader)?,
            named_closings: Field::take(reader)?,
            next_spares_until: Field::take(reader)?,
            kept: take_pairs(reader)?,
            removed: take_pairs(reader)?,
            removed_subjects: take_optional(reader)?,
            closings: take_list(reader)?,
            unclosed: take_pairs(reader)?,
            unnotified: take_list(reader)?,
            unfinished: take_list(reader)?,
            unconverted: take_list(reader)?,
            listed: take_list(reader)?,
            settled: take_list(reader)?,
            filings: take_list(reader)?,
        };
        request.filings.iter_mut().try_for_each(|filing| filing.take_extension(reader))?;
        Ok(request)
    }
}

fields!(DeletedGroup: name, until_ns);
fields!(Removed: lowest_offset, position);

impl Field for Closing {
    fn put(&self, out: &mut Vec<u8>) {
        let numbers =
            [self.position, self.timestamp_ns, self.stream_id, self.kept, self.spares_until];
        numbers.iter().for_each(|number| number.put(out));
        [self.has_erased, self.is_counted, self.has_names].iter().for_each(|flag| flag.put(out));
        put_list(self.scope.iter(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Closing, DecodeError> {
        Ok(Closing {
            position: Field::take(reader)?,
            timestamp_ns: Field::take(reader)?,
            stream_id: Field::take(reader)?,
            kept: Field::take(reader)?,
            spares_until: Field::take(reader)?,
            has_erased: Field::take(reader)?,
            is_counted: Field::take(reader)?,
            has_names: Field::take(reader)?,
            scope: take_optional(reader)?,
        })
    }
}

impl Field for CallScope {
    fn put(&self, out: &mut Vec<u8>) {
        put_list(self.prefix.iter(), out);
        put_list(self.position.iter(), out);
        self.is_by_subject.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<CallScope, DecodeError> {
        Ok(CallScope {
            prefix: take_optional(reader)?,
            position: take_optional(reader)?,
            is_by_subject: Field::take(reader)?,
        })
    }
}

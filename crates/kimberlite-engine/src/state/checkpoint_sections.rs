//! The tagged sections at the end of a version 3 checkpoint. Each has a tag byte, a length and the
//! state of one feature. Empty sections are omitted.

use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};

use super::catalogue::Catalogue;
use super::deletions;
use super::erasure_checkpoint;
use super::migration;
use super::tenant_quotas;
use super::time_doubts;
use super::unique_index;
use super::worker_group::WorkerGroup;
use crate::sync::lock;

struct Section {
    tag: u8,
    encode: fn(&Catalogue, &mut Vec<u8>),
    decode: fn(&mut Catalogue, &mut Reader<'_>) -> Result<(), DecodeError>,
}

const SECTIONS: &[Section] = &[
    Section { tag: 1, encode: encode_retention, decode: decode_retention },
    Section { tag: 2, encode: encode_ledgers, decode: decode_ledgers },
    Section { tag: 3, encode: encode_expiry, decode: decode_expiry },
    Section { tag: 4, encode: encode_removals, decode: decode_removals },
    // Only earlier releases write the sections 5 and 41, which 48 replaces.
    Section { tag: 5, encode: |_, _| {}, decode: erasure_checkpoint::decode_notes },
    Section { tag: 6, encode: encode_backups, decode: decode_backups },
    Section { tag: 9, encode: time_doubts::encode, decode: time_doubts::decode },
    Section { tag: 10, encode: encode_groups, decode: decode_groups },
    Section { tag: 12, encode: encode_views, decode: decode_views },
    Section { tag: 13, encode: deletions::encode, decode: deletions::decode },
    Section { tag: 14, encode: tenant_quotas::encode, decode: tenant_quotas::decode },
    Section { tag: 15, encode: encode_group_extensions, decode: decode_group_extensions },
    Section { tag: 16, encode: deletions::encode_former, decode: deletions::decode_former },
    Section { tag: 17, encode: encode_indexes, decode: decode_indexes },
    Section { tag: 18, encode: deletions::encode_names, decode: deletions::decode_names },
    Section { tag: 19, encode: encode_append_rules, decode: decode_append_rules },
    Section {
        tag: 30,
        encode: |catalogue, out| catalogue.moves.encode(out),
        decode: |catalogue, reader| catalogue.moves.decode(reader),
    },
    Section { tag: 40, encode: encode_format_5, decode: decode_format_5 },
    Section { tag: 41, encode: |_, _| {}, decode: erasure_checkpoint::decode_filings },
    Section { tag: 45, encode: encode_writers, decode: decode_writers },
    Section { tag: 46, encode: encode_gaps, decode: decode_gaps },
    Section { tag: 47, encode: encode_format_1, decode: decode_format_1 },
    Section { tag: 48, encode: erasure_checkpoint::encode, decode: erasure_checkpoint::decode },
    Section { tag: 49, encode: encode_gap_extensions, decode: decode_gap_extensions },
    Section { tag: 50, encode: encode_format_6, decode: decode_format_6 },
    Section { tag: 51, encode: unique_index::encode, decode: unique_index::decode },
    Section { tag: 52, encode: migration::encode, decode: migration::decode },
    Section { tag: 53, encode: encode_summaries, decode: decode_summaries },
    Section { tag: 54, encode: encode_expired_ranges, decode: decode_expired_ranges },
];

pub(super) fn encode(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for section in SECTIONS {
        let mut bytes = Vec::new();
        (section.encode)(catalogue, &mut bytes);
        if !bytes.is_empty() {
            section.tag.put(out);
            put_bytes(out, &bytes);
        }
    }
}

/// An unknown section is an error, because the state would be incomplete without it.
pub(super) fn decode(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let tag = u8::take(reader)?;
        let section = SECTIONS.iter().find(|section| section.tag == tag);
        let section = section.ok_or(DecodeError::new("has a section from a newer release"))?;
        let content = &mut Reader::new(reader.take_bytes()?);
        (section.decode)(catalogue, content)?;
        if !content.is_empty() {
            return Err(DecodeError::new("has a section with trailing bytes"));
        }
    }
    if catalogue.ledgers().any(|ledger| ledger.state().tree.size() != ledger.stream.head().0) {
        return Err(DecodeError::new("has a ledger that does not match its tree"));
    }
    Ok(())
}

/// Marks a log without commands of format 2. Up to 0.1.1, version 3 implied such a command.
fn encode_format_1(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if !catalogue.has_format_2 {
        true.put(out);
    }
}

fn decode_format_1(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    bool::take(reader).map(|is_format_1| catalogue.has_format_2 = !is_format_1)
}

/// The section makes earlier releases reject a checkpoint that covers commands which they lack.
fn encode_format_5(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_format_5 {
        true.put(out);
    }
}

fn decode_format_5(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    bool::take(reader).map(|is_used| catalogue.has_format_5 = is_used)
}

fn encode_format_6(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_format_6 {
        true.put(out);
    }
}

fn decode_format_6(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    bool::take(reader).map(|is_used| catalogue.has_format_6 = is_used)
}

fn encode_writers(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if !catalogue.hashed_writers.is_empty() {
        catalogue.hashed_writers.put(out);
    }
}

fn decode_writers(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    Field::take(reader).map(|stream_ids| catalogue.hashed_writers = stream_ids)
}

fn encode_groups(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_format_3_readers {
        true.put(out);
    }
    for (tenant_id, name, reader) in catalogue.readers() {
        if let Some(group) = &reader.group {
            tenant_id.put(out);
            name.put(out);
            reader.record.put(out);
            group.changes_since(&WorkerGroup::default()).put(out);
        }
    }
}

fn decode_groups(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    catalogue.has_format_3_readers = bool::take(reader)?;
    while !reader.is_empty() {
        let (tenant_id, name) = (u64::take(reader)?, String::take(reader)?);
        if !catalogue.set_group(tenant_id, name, Field::take(reader)?, Field::take(reader)?) {
            return Err(DecodeError::new("has a worker group of an unknown tenant"));
        }
    }
    Ok(())
}

fn encode_group_extensions(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_format_4_groups {
        true.put(out);
    }
    for (tenant_id, _, reader) in catalogue.readers() {
        if let Some(group) = &reader.group
            && let Some(extension) = group.changes_since(&WorkerGroup::default()).extension
        {
            [tenant_id, group.id].iter().for_each(|id| id.put(out));
            extension.put(out);
        }
    }
}

fn decode_group_extensions(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    catalogue.has_format_4_groups = bool::take(reader)?;
    while !reader.is_empty() {
        let (id, extension) = ((u64::take(reader)?, u64::take(reader)?), Field::take(reader)?);
        if !catalogue.change_group(id, |group| group.extend(extension)) {
            return Err(DecodeError::new("has the failed events of an unknown worker group"));
        }
    }
    Ok(())
}

fn encode_views(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_views {
        true.put(out);
    }
    for tenant_id in catalogue.tenant_ids() {
        if let Some(tenant) = catalogue.tenant(tenant_id).filter(|t| t.views.version > 0) {
            tenant_id.put(out);
            tenant.views.put(out);
        }
    }
}

fn decode_views(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    catalogue.has_views = bool::take(reader)?;
    while !reader.is_empty() {
        let views = catalogue.views_mut(u64::take(reader)?);
        *views.ok_or(DecodeError::new("has views of an unknown tenant"))? = Field::take(reader)?;
    }
    Ok(())
}

fn encode_indexes(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_indexes {
        true.put(out);
    }
    for (tenant_id, index) in catalogue.indexes() {
        tenant_id.put(out);
        index.put(out);
    }
}

fn decode_indexes(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    catalogue.has_indexes = bool::take(reader)?;
    while !reader.is_empty() {
        if !catalogue.set_index(u64::take(reader)?, Field::take(reader)?, false) {
            return Err(DecodeError::new("has an index of an unknown tenant"));
        }
    }
    Ok(())
}

fn encode_append_rules(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_append_rules {
        true.put(out);
    }
    for tenant_id in catalogue.tenant_ids() {
        for rule in catalogue.append_rules(tenant_id) {
            tenant_id.put(out);
            rule.put(out);
        }
    }
}

fn decode_append_rules(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    catalogue.has_append_rules = bool::take(reader)?;
    while !reader.is_empty() {
        if !catalogue.set_append_rule(u64::take(reader)?, Field::take(reader)?) {
            return Err(DecodeError::new("has an append rule of an unknown tenant"));
        }
    }
    Ok(())
}

fn encode_ledgers(catalogue: &Catalogue, out: &mut Vec<u8>) {
    catalogue.ledgers().for_each(|ledger| ledger.state().put(out));
}

fn decode_ledgers(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    for ledger in catalogue.ledgers() {
        *ledger.state() = Field::take(reader)?;
    }
    Ok(())
}

fn encode_retention(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for tenant_id in catalogue.tenant_ids() {
        if let Some(tenant) = catalogue.tenant(tenant_id).filter(|t| t.retention.changed_at > 0) {
            tenant_id.put(out);
            tenant.retention.put(out);
        }
    }
}

fn decode_retention(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let retention = catalogue.retention_mut(u64::take(reader)?);
        *retention.map_err(|_| DecodeError::new("has holds or policies of an unknown tenant"))? =
            Field::take(reader)?;
    }
    Ok(())
}

fn encode_expiry(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for tenant_id in catalogue.tenant_ids() {
        if let Some(tenant) = catalogue.tenant(tenant_id).filter(|t| t.retention.changed_at > 0) {
            tenant_id.put(out);
            tenant.retention.put_expiry(out);
        }
    }
}

fn decode_expiry(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let retention = catalogue.retention_mut(u64::take(reader)?);
        retention
            .map_err(|_| DecodeError::new("has policies of an unknown tenant"))?
            .take_expiry(reader)?;
    }
    Ok(())
}

fn encode_summaries(catalogue: &Catalogue, out: &mut Vec<u8>) {
    let mut rules = Vec::new();
    for tenant_id in catalogue.tenant_ids() {
        if let Some(tenant) = catalogue.tenant(tenant_id)
            && tenant.retention.has_summary_rules()
        {
            tenant_id.put(&mut rules);
            tenant.retention.put_summary_rules(&mut rules);
        }
    }
    if !catalogue.summaries.is_empty() || !rules.is_empty() {
        catalogue.summaries.put(out);
        out.append(&mut rules);
    }
}

fn decode_summaries(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    catalogue.summaries = Field::take(reader)?;
    while !reader.is_empty() {
        let retention = catalogue.retention_mut(u64::take(reader)?);
        retention
            .map_err(|_| DecodeError::new("has summary types of an unknown tenant"))?
            .take_summary_rules(reader)?;
    }
    Ok(())
}

fn encode_removals(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if !catalogue.removals.is_empty() {
        catalogue.removals.put(out);
    }
}

fn decode_removals(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    catalogue.removals = Field::take(reader)?;
    for (stream_id, removed) in &catalogue.removals.streams {
        if let Some(stream) = catalogue.stream(*stream_id) {
            stream.removed.get_or_init(|| removed.clone());
            catalogue.count_emptied(stream);
        }
    }
    Ok(())
}

/// Writes the erasure marks. A log has none before its first command of member format 5.
fn encode_gaps(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if catalogue.has_format_5 {
        catalogue.removals.streams.values().for_each(|removed| lock(removed).gaps.put(out));
    }
}

fn decode_gaps(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    for removed in catalogue.removals.streams.values() {
        lock(removed).gaps = Field::take(reader)?;
    }
    Ok(())
}

/// Writes the expiry marks, and the counts of the erasure marks.
fn encode_gap_extensions(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for (stream_id, removed) in &catalogue.removals.streams {
        let removed = lock(removed);
        if removed.gaps.has_extension() {
            stream_id.put(out);
            removed.gaps.put_extension(out);
        }
    }
}

fn decode_gap_extensions(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let removed = catalogue.removals.streams.get(&u64::take(reader)?);
        let removed = removed.ok_or(DecodeError::new("has the marks of an unknown stream"))?;
        lock(removed).gaps.take_extension(reader)?;
    }
    Ok(())
}

fn encode_expired_ranges(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for (stream_id, removed) in &catalogue.removals.streams {
        let removed = lock(removed);
        if removed.has_ranges() {
            stream_id.put(out);
            removed.put_ranges(out);
        }
    }
}

fn decode_expired_ranges(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let removed = catalogue.removals.streams.get(&u64::take(reader)?);
        let removed = removed.ok_or(DecodeError::new("has expired ranges of an unknown stream"))?;
        lock(removed).take_ranges(reader)?;
    }
    Ok(())
}

fn encode_backups(catalogue: &Catalogue, out: &mut Vec<u8>) {
    catalogue.removals.backups.0.values().for_each(|backup| backup.put(out));
}

fn decode_backups(catalogue: &mut Catalogue, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        catalogue.removals.backups.set(Field::take(reader)?);
    }
    Ok(())
}

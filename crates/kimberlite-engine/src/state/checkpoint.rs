//! Checkpoints: the state machine as bytes, so that a start need not apply the whole log.
//!
//! A checkpoint holds a version, the members and terms of a cluster, the sequencer's epoch and
//! ordinal, the times and block locations that the log's index does not cover, the catalogue with
//! every stream's end and hash, the producers with the outcomes of their appends, and from version 2
//! on the numbered principals and named readers. Version 3 adds tagged sections. Audit windows are
//! not part of it: they end when the database closes, and a crash loses only their totals.
//!
//! Everything is ordered by id, so that the same log gives the same bytes.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use kimberlite_log::{
    BlockLocation, EntryLocation, EntryView, SequencerPosition, StateMachine,
    decode_block_locations, decode_timestamps, encode_block_locations, encode_timestamps,
};
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::applied::AppliedState;
use super::catalogue::{Catalogue, TenantState};
use super::checkpoint_sections;
use super::cluster_history::ClusterHistory;
use super::machine::{EngineStateMachine, EntryToApply};
use super::named_reader::ReaderRecord;
use super::producers::{AppendOutcome, Producers};
use super::recent_blocks::RecentBlocks;
use super::recent_times::RecentTimes;
use super::stream::{Stream, StreamBlocks, StreamIdentity};
use crate::sync::lock;

const FIRST_VERSION: u16 = 1;
const VERSION_WITH_NAMES: u16 = 2;
/// Adds the sections. The other versions are only read.
const VERSION: u16 = 3;

struct DecodedCheckpoint {
    cluster: Option<ClusterHistory>,
    sequence: SequencerPosition,
    times: RecentTimes,
    catalogue: Catalogue,
    producers: Producers,
}

impl StateMachine for EngineStateMachine {
    fn restore(&mut self, state: &[u8]) -> Result<(), Error> {
        let decoded = decode(state, self.cluster.is_some()).map_err(|e| {
            let detail = format!("a checkpoint of the database cannot be read: {e}");
            Error::new(ErrorCode::Corruption, detail)
        })?;
        self.replace(decoded);
        Ok(())
    }

    fn apply(&mut self, entry: &EntryView<'_>, location: EntryLocation) -> Result<(), Error> {
        let header = entry.header();
        EngineStateMachine::apply(
            self,
            EntryToApply {
                kind: header.kind,
                term: header.term,
                index: header.index,
                epoch: header.epoch,
                ordinal: header.ordinal,
                timestamp_ns: header.timestamp_ns,
                rows: entry.rows(),
                command: entry.command(),
                blocks: entry.blocks(),
                segment: location.segment,
                blocks_start: location.position + entry.blocks_position() as u64,
            },
        )?;
        self.forget_changed();
        Ok(())
    }

    fn encode(&self, first_segment: u64) -> Vec<u8> {
        let mut out = Vec::new();
        let catalogue = self.applied.catalogue();
        VERSION.put(&mut out);
        put_bytes(&self.cluster.as_ref().map(ClusterHistory::encode).unwrap_or_default(), &mut out);
        self.sequence.epoch.put(&mut out);
        self.sequence.ordinal.put(&mut out);
        encode_times_of_segments(&self.applied.times(), first_segment, &mut out);
        encode_catalogue(&catalogue, first_segment, &mut out);
        self.producers.encode(&mut out);
        encode_names(&catalogue, &mut out);
        checkpoint_sections::encode(&catalogue, &mut out);
        out
    }

    fn drop_block_locations(&mut self, upto_segment: u64) {
        self.applied.forget_segments(upto_segment);
    }

    fn note_replay(&mut self, done: u64, total: u64) {
        self.recovery.replayed_segments.store(done, Ordering::Relaxed);
        self.recovery.segments.store(total, Ordering::Relaxed);
    }
}

impl EngineStateMachine {
    fn replace(&mut self, decoded: DecodedCheckpoint) {
        let DecodedCheckpoint { cluster, sequence, times, catalogue, producers } = decoded;
        let applied: &AppliedState = &self.applied;
        {
            let mut by_segment = lock(&applied.streams_by_segment);
            by_segment.clear();
            for stream in catalogue.streams() {
                let blocks = stream.blocks();
                for (segment, _) in blocks.recent.segments_from(0) {
                    by_segment.entry(u64::from(segment)).or_default().push(stream.clone());
                }
            }
        }
        self.history_digest = catalogue.history_digest();
        let has_unique_indexes = catalogue.indexes().any(|(_, index)| index.unique.is_some());
        applied.has_unique_indexes.store(has_unique_indexes, Ordering::SeqCst);
        *applied.catalogue.write().unwrap_or_else(PoisonError::into_inner) = catalogue;
        *applied.times.write().unwrap_or_else(PoisonError::into_inner) = times;
        self.producers = producers;
        self.sequence = sequence;
        self.cluster = cluster;
    }
}

fn put_count(count: usize, out: &mut Vec<u8>) {
    (count as u64).put(out);
}

/// Reads a count, and calls `take` that many times.
fn take_each(
    reader: &mut Reader<'_>,
    mut take: impl FnMut(&mut Reader<'_>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    // Each element has at least one byte, so that a wrong count ends with the bytes.
    (0..u64::take(reader)?).try_for_each(|_| take(reader))
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

fn decode(state: &[u8], is_member: bool) -> Result<DecodedCheckpoint, DecodeError> {
    let reader = &mut Reader::new(state);
    let version = u16::take(reader)?;
    if !(FIRST_VERSION..=VERSION).contains(&version) {
        return Err(DecodeError::new("has another version"));
    }
    let cluster = reader.take_bytes()?;
    if !is_member && !cluster.is_empty() {
        // Without it the log is read, and refused at the entry that names the members.
        return Err(DecodeError::new("belongs to a cluster"));
    }
    let cluster = is_member.then(|| ClusterHistory::decode(cluster)).transpose()?;
    let sequence = SequencerPosition { epoch: u64::take(reader)?, ordinal: u64::take(reader)? };
    let times = decode_times_of_segments(reader)?;
    let mut catalogue = decode_catalogue(reader)?;
    catalogue.gaps.checkpoint_ns = times.last_ns();
    let producers = Producers::decode(reader)?;
    if version >= VERSION_WITH_NAMES && !reader.is_empty() {
        decode_names(reader, &mut catalogue)?;
    }
    if version == VERSION {
        catalogue.has_format_2 = true;
        checkpoint_sections::decode(&mut catalogue, reader)?;
    }
    if !reader.is_empty() {
        return Err(DecodeError::new("has trailing bytes"));
    }
    Ok(DecodedCheckpoint { cluster, sequence, times, catalogue, producers })
}

fn encode_names(catalogue: &Catalogue, out: &mut Vec<u8>) {
    put_count(catalogue.principals.names().len(), out);
    catalogue.principals.names().iter().for_each(|name| put_bytes(name.as_bytes(), out));
    put_count(catalogue.readers().count(), out);
    for (tenant_id, name, reader) in catalogue.readers() {
        tenant_id.put(out);
        name.put(out);
        reader.record.put(out);
    }
}

fn decode_names(reader: &mut Reader<'_>, catalogue: &mut Catalogue) -> Result<(), DecodeError> {
    take_each(reader, |reader| String::take(reader).map(|name| catalogue.principals.add(&name)))?;
    take_each(reader, |reader| {
        let (tenant_id, name) = (u64::take(reader)?, String::take(reader)?);
        let is_set = catalogue.set_reader(tenant_id, name, Some(ReaderRecord::take(reader)?));
        is_set.then_some(()).ok_or(DecodeError::new("has a reader whose tenant does not exist"))
    })
}

fn encode_times_of_segments(recent: &RecentTimes, first_segment: u64, out: &mut Vec<u8>) {
    recent.last_index().put(out);
    recent.last_ns().put(out);
    put_count(recent.segments_from(first_segment).count(), out);
    for (segment, first_index, times) in recent.segments_from(first_segment) {
        segment.put(out);
        first_index.put(out);
        let mut bytes = Vec::new();
        encode_timestamps(times.iter_from(0), &mut bytes);
        put_bytes(&bytes, out);
    }
}

fn decode_times_of_segments(reader: &mut Reader<'_>) -> Result<RecentTimes, DecodeError> {
    let mut recent = RecentTimes::after(u64::take(reader)?, u64::take(reader)?);
    take_each(reader, |reader| {
        let (segment, first_index) = (u64::take(reader)?, u64::take(reader)?);
        let times = decode_timestamps(reader.take_bytes()?);
        let times = times.ok_or(DecodeError::new("has invalid times"))?;
        let entries = (first_index..).zip(times);
        entries.for_each(|(index, time)| recent.restore(index, time, segment));
        Ok(())
    })?;
    Ok(recent)
}

fn encode_catalogue(catalogue: &Catalogue, first_segment: u64, out: &mut Vec<u8>) {
    catalogue.last_stream_id().put(out);
    put_count(catalogue.states().count(), out);
    for (tenant_id, state) in catalogue.states() {
        tenant_id.put(out);
        match state {
            TenantState::Live(tenant) => {
                0u8.put(out);
                tenant.created_at.put(out);
                tenant.audit.identity.stream_id.put(out);
            }
            TenantState::Deleted { position, audit } => {
                1u8.put(out);
                position.put(out);
                audit.identity.stream_id.put(out);
            }
        }
    }
    let mut streams: Vec<&Arc<Stream>> = catalogue.streams().collect();
    // Caching the ids saves two pointer dereferences, often cache misses, in every comparison.
    streams.sort_by_cached_key(|stream| stream.identity.stream_id);
    put_count(streams.len(), out);
    streams.into_iter().for_each(|stream| encode_stream(stream, first_segment, out));
}

fn encode_stream(stream: &Stream, first_segment: u64, out: &mut Vec<u8>) {
    let identity = &stream.identity;
    identity.stream_id.put(out);
    identity.tenant_id.put(out);
    identity.name.put(out);
    identity.data_class.number().put(out);
    identity.created_ns.put(out);
    identity.created_at.put(out);
    let blocks = stream.blocks();
    let words =
        [blocks.next_offset, blocks.data_bytes, blocks.last_timestamp_ns, blocks.last_index];
    words.into_iter().for_each(|word| word.put(out));
    blocks.head.put(out);
    put_count(blocks.recent.segments_from(first_segment).count(), out);
    for (segment, locations) in blocks.recent.segments_from(first_segment) {
        segment.put(out);
        let mut bytes = Vec::new();
        encode_block_locations(locations.iter_from(0), &mut bytes);
        put_bytes(&bytes, out);
    }
}

fn decode_catalogue(reader: &mut Reader<'_>) -> Result<Catalogue, DecodeError> {
    let last_stream_id = u64::take(reader)?;
    let mut tenants = Vec::new();
    take_each(reader, |reader| {
        let (tenant_id, kind) = (u64::take(reader)?, u8::take(reader)?);
        tenants.push((tenant_id, kind, u64::take(reader)?, u64::take(reader)?));
        Ok(())
    })?;
    let mut streams = Vec::new();
    take_each(reader, |reader| {
        streams.push(Arc::new(decode_stream(reader)?));
        Ok(())
    })?;
    let audits = streams.iter().filter(|stream| stream.is_audit());
    let by_id: HashMap<u64, _> = audits.map(|stream| (stream.identity.stream_id, stream)).collect();
    let mut catalogue = Catalogue::default();
    for (tenant_id, kind, position, audit_stream_id) in tenants {
        // Version 0.1.0 left out the audit streams of deleted tenants. The whole log is applied
        // then, which has them.
        let audit =
            by_id.get(&audit_stream_id).ok_or(DecodeError::new("lacks a tenant's audit stream"))?;
        match kind {
            1 => catalogue.restore_deleted(tenant_id, position, audit),
            _ => catalogue.restore_tenant(tenant_id, position, audit),
        }
    }
    for stream in &streams {
        if !stream.is_audit() && !catalogue.restore_stream(stream) {
            return Err(DecodeError::new("has a stream whose tenant does not exist"));
        }
    }
    catalogue.restore_last_stream_id(last_stream_id);
    Ok(catalogue)
}

fn decode_stream(reader: &mut Reader<'_>) -> Result<Stream, DecodeError> {
    let identity = StreamIdentity {
        stream_id: u64::take(reader)?,
        tenant_id: u64::take(reader)?,
        name: String::take(reader)?,
        data_class: DataClass::from_number(u8::take(reader)?)
            .ok_or(DecodeError::new("has an unknown data class"))?,
        created_ns: u64::take(reader)?,
        created_at: u64::take(reader)?,
    };
    let mut blocks = StreamBlocks {
        recent: RecentBlocks::default(),
        next_offset: u64::take(reader)?,
        data_bytes: u64::take(reader)?,
        last_timestamp_ns: u64::take(reader)?,
        last_index: u64::take(reader)?,
        head: <[u8; 32]>::take(reader)?,
    };
    take_each(reader, |reader| {
        let segment = u32::take(reader)?;
        let locations: Option<Vec<BlockLocation>> =
            decode_block_locations(segment, reader.take_bytes()?);
        let locations = locations.ok_or(DecodeError::new("has invalid block locations"))?;
        for location in locations {
            blocks.recent.push(location);
        }
        Ok(())
    })?;
    Ok(Stream::with_blocks(identity, blocks))
}

impl AppendOutcome {
    fn encode(&self, out: &mut Vec<u8>) {
        let words = [self.stream_id, self.first_offset, self.position, self.timestamp_ns];
        words.into_iter().for_each(|word| word.put(out));
        self.count.put(out);
        self.digest.put(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<AppendOutcome, DecodeError> {
        Ok(AppendOutcome {
            stream_id: u64::take(reader)?,
            first_offset: u64::take(reader)?,
            position: u64::take(reader)?,
            timestamp_ns: u64::take(reader)?,
            count: u32::take(reader)?,
            digest: u32::take(reader)?,
        })
    }
}

impl Producers {
    fn encode(&self, out: &mut Vec<u8>) {
        self.last_id().put(out);
        let producers = self.sorted();
        put_count(producers.len(), out);
        for (id, producer) in producers {
            id.put(out);
            producer.tenant_id.put(out);
            producer.principal.put(out);
            producer.acked_below.put(out);
            producer.last_used_ns.put(out);
            put_count(producer.outcomes().len(), out);
            for (sequence, outcome) in producer.outcomes() {
                sequence.put(out);
                outcome.encode(out);
            }
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Producers, DecodeError> {
        let mut producers = Producers::after(u64::take(reader)?);
        take_each(reader, |reader| {
            let (id, tenant_id) = (u64::take(reader)?, u64::take(reader)?);
            let principal = String::take(reader)?;
            let (acked_below, last_used_ns) = (u64::take(reader)?, u64::take(reader)?);
            let mut outcomes = VecDeque::new();
            take_each(reader, |reader| {
                outcomes.push_back((u64::take(reader)?, AppendOutcome::decode(reader)?));
                Ok(())
            })?;
            producers.restore(id, tenant_id, principal, (acked_below, last_used_ns), outcomes);
            Ok(())
        })?;
        Ok(producers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A checkpoint that names members would let a start skip the entry that does.
    #[test]
    fn a_clusters_checkpoint_is_not_restored() {
        let mut machine = EngineStateMachine::new(AppliedState::new().into());
        let mut checkpoint = machine.encode(1);
        machine.restore(&checkpoint).unwrap();
        let mut members = Vec::new();
        put_bytes(b"members", &mut members);
        checkpoint.splice(2..10, members);
        assert!(machine.restore(&checkpoint).unwrap_err().detail.contains("cluster"));
    }
}

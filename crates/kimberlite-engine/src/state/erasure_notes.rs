//! What the log records about erasure requests in addition to the ledger, which every role can read
//! and whose format verifiers depend on. Nothing here identifies a subject.

use std::collections::{BTreeMap, BTreeSet};

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::limit;
use kimberlite_wire::sha256::Sha256;

use super::fields::{fields, put_list, put_pairs, take_list, take_pairs};
use super::filing::Selection;

/// The key of a tenant's [`IdHash`] values.
pub(crate) type IdKey = [u8; 16];
pub(crate) type IdHash = [u8; 16];

/// The keyed hash of an event id. Truncation rules out length extension.
pub(crate) fn id_hash(key: &IdKey, stream_id: u64, id: &[u8]) -> IdHash {
    let mut hasher = Sha256::new();
    [key, &stream_id.to_le_bytes()[..], id].iter().for_each(|part| hasher.update(part));
    let hash = hasher.finish();
    std::array::from_fn(|at| hash[at])
}

/// How far a call without a filing has come. Only earlier releases write `At` and `Searched`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CallProgress {
    /// It has selected no event yet.
    #[default]
    Started,
    /// It has selected this event, and not erased it.
    At {
        stream_id: u64,
        offset: u64,
    },
    /// Every selected event is erased or listed as kept. Only the closing records are missing.
    Searched,
    Finished,
}

/// One call of a request. If it has a filing, its progress is always `Finished`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ErasureCall {
    /// A resent call has the same lower half.
    pub(crate) id: u64,
    pub(crate) selection: Selection,
    pub(crate) progress: CallProgress,
}

/// Says that notes list the events which a closing record only counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ListedCount {
    pub(crate) stream_id: u64,
    pub(crate) kept: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ErasedId {
    pub(crate) hash: IdHash,
    pub(crate) offset: u64,
}

/// What a step of a search found in one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamNote {
    pub(crate) stream_id: u64,
    /// Selected events that the step does not erase.
    pub(crate) kept: OffsetSet,
    /// The erased events within the idempotency window.
    pub(crate) ids: Vec<ErasedId>,
}

/// The progress of one call, or an operator's settlement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ErasureNote {
    pub(crate) reference: String,
    pub(crate) started_ns: u64,
    /// The tenant's first note determines its key.
    pub(crate) id_key: IdKey,
    pub(crate) call: ErasureCall,
    /// The ids of the unfinished calls that it takes over or settles.
    pub(crate) replaced: Vec<u64>,
    pub(crate) streams: Vec<StreamNote>,
    /// The count in the closing record that follows; 0 if none follows.
    pub(crate) closing_kept: u64,
    /// The number in the receipt; 0 before the last note.
    pub(crate) audit_records: u64,
    /// The positions of earlier closing records whose counts it settles.
    pub(crate) settled: Vec<u64>,
    /// If a closing record follows, the readers without notices that may have copies. This follows
    /// the fields of release 0.1.1, which has the names only in the closing audit record.
    pub(crate) unnotified: Option<Vec<String>>,
}

impl ErasureNote {
    pub(super) fn put_extension(&self, out: &mut Vec<u8>) {
        if let Some(names) = &self.unnotified {
            put_list(names.iter(), out);
        }
    }

    pub(super) fn take_extension(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.unnotified = Some(take_list(reader)?);
        Ok(())
    }
}

/// What conditional writes need to know about a stream's erased events.
#[derive(Debug, Default)]
pub(crate) struct ErasedWrites {
    stream_id: u64,
    key: IdKey,
    ids: BTreeSet<ErasedId>,
    /// The offset after the newest of the ids.
    pub(crate) ids_end: u64,
    /// The offset after the newest event that a call selected by offset.
    pub(crate) by_offset_end: u64,
}

impl ErasedWrites {
    /// The first offset, at or after `from`, at which an event with this id was erased.
    pub(crate) fn find(&self, id: &[u8], from: u64) -> Option<u64> {
        let hash = id_hash(&self.key, self.stream_id, id);
        let next = self.ids.range(ErasedId { hash, offset: from }..).next();
        next.filter(|erased| erased.hash == hash).map(|erased| erased.offset)
    }

    fn add(&mut self, ids: Vec<ErasedId>) {
        self.ids_end =
            ids.iter().map(|id| id.offset.saturating_add(1)).fold(self.ids_end, u64::max);
        self.ids.extend(ids);
        let start = self.ids_end.saturating_sub(limit::IDEMPOTENCY_WINDOW_EVENTS);
        self.ids.retain(|id| id.offset >= start);
    }
}

/// The erased event ids and offsets that the notes of all tenants list.
#[derive(Debug, Default)]
pub(crate) struct ErasureNotes {
    /// By tenant.
    pub(crate) keys: BTreeMap<u64, IdKey>,
    pub(crate) streams: BTreeMap<u64, ErasedWrites>,
}

impl ErasureNotes {
    /// Takes the ids out of a note. Its other fields belong to the request.
    pub(super) fn apply(&mut self, tenant_id: u64, note: &mut ErasureNote) {
        let key = *self.keys.entry(tenant_id).or_insert(note.id_key);
        let empty = |&stream_id: &u64| ErasedWrites { stream_id, key, ..Default::default() };
        for StreamNote { stream_id, ids, .. } in &mut note.streams {
            if !ids.is_empty() {
                self.streams.entry(*stream_id).or_insert_with_key(empty).add(std::mem::take(ids));
            }
        }
        let selection = &note.call.selection;
        if let Some(last) = selection.offsets.ranges().last().filter(|_| selection.is_by_offset()) {
            let writes = self.streams.entry(selection.stream_id).or_insert_with_key(empty);
            writes.by_offset_end = writes.by_offset_end.max(last.end);
        }
    }
}

fields!(ErasureCall: id, selection, progress);
fields!(ListedCount: stream_id, kept);
fields!(ErasedId: hash, offset);
fields!(StreamNote: stream_id, kept; ids);
fields!(ErasureNote: reference, started_ns, id_key, call, closing_kept,
    audit_records; replaced; settled; streams, ..);
fields!(ErasedWrites: stream_id, key, ids_end, by_offset_end; ids);

impl Field for CallProgress {
    fn put(&self, out: &mut Vec<u8>) {
        // No stream has the id 0.
        let pair = match *self {
            CallProgress::Started => [0, 0],
            CallProgress::Searched => [0, 1],
            CallProgress::Finished => [0, 2],
            CallProgress::At { stream_id, offset } => [stream_id, offset],
        };
        pair.iter().for_each(|number| number.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<CallProgress, DecodeError> {
        Ok(match (u64::take(reader)?, u64::take(reader)?) {
            (0, 1) => CallProgress::Searched,
            (0, 2) => CallProgress::Finished,
            (0, _) => CallProgress::Started,
            (stream_id, offset) => CallProgress::At { stream_id, offset },
        })
    }
}

impl Field for ErasureNotes {
    fn put(&self, out: &mut Vec<u8>) {
        put_pairs(self.keys.iter(), out);
        put_pairs(self.streams.iter(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<ErasureNotes, DecodeError> {
        Ok(ErasureNotes { keys: take_pairs(reader)?, streams: take_pairs(reader)? })
    }
}

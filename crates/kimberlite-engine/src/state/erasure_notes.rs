//! What the log records about erasure requests in addition to the ledger, which every role can read
//! and whose format verifiers depend on. Nothing here identifies a subject.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Hash, reference_hash};
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::limit;
use kimberlite_wire::sha256::Sha256;

use super::fields::{fields, put_list, take_list};
use super::filing::{Filing, Selection, Stage};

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
}

/// All notes with one reference.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestNotes {
    pub(crate) reference: String,
    pub(crate) started_ns: u64,
    /// The position of the first note.
    pub(crate) position: u64,
    pub(crate) unfinished: Vec<ErasureCall>,
    pub(crate) listed: Vec<ListedCount>,
    pub(crate) settled: Vec<u64>,
    /// The highest number in any note.
    pub(crate) audit_records: u64,
    /// By stream. This includes events that have been removed since.
    pub(crate) kept: BTreeMap<u64, OffsetSet>,
    /// These and the following positions have their own checkpoint section.
    pub(crate) filings: Vec<Filing>,
    /// The positions of the first and the last change to a filing; 0 without filings.
    pub(crate) first_filed_at: u64,
    pub(crate) last_filed_at: u64,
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

/// The applied notes of all tenants.
#[derive(Debug, Default)]
pub(crate) struct ErasureNotes {
    /// By tenant and reference hash.
    pub(crate) requests: BTreeMap<(u64, Hash), Arc<RequestNotes>>,
    /// By tenant.
    pub(crate) keys: BTreeMap<u64, IdKey>,
    pub(crate) streams: BTreeMap<u64, ErasedWrites>,
    /// The requests with a filing that is not done.
    open: BTreeSet<(u64, Hash)>,
}

impl ErasureNotes {
    /// A note always creates the request first, unless a restore could not read that note.
    pub(super) fn set_filing(&mut self, key: (u64, Hash), position: u64, filing: Filing) {
        let Some(request) = self.requests.get_mut(&key).map(Arc::make_mut) else { return };
        match request.filings.iter_mut().rfind(|other| other.id == filing.id) {
            Some(other) => *other = filing,
            None => request.filings.push(filing),
        }
        if request.first_filed_at == 0 {
            request.first_filed_at = position;
        }
        request.last_filed_at = position;
        self.update_open(key);
    }

    fn update_open(&mut self, key: (u64, Hash)) {
        match self.requests[&key].filings.iter().rev().any(|filing| filing.stage != Stage::Done) {
            true => self.open.insert(key),
            false => self.open.remove(&key),
        };
    }

    /// The tenants and references of the requests with a filing that is not done, by tenant.
    pub(crate) fn open_requests(&self, only: Option<u64>) -> Vec<(u64, String)> {
        let keys = self.open.iter().filter(|key| only.is_none_or(|tenant_id| tenant_id == key.0));
        keys.map(|key| (key.0, self.requests[key].reference.clone())).collect()
    }

    pub(super) fn put_filings(&self, out: &mut Vec<u8>) {
        for ((tenant_id, hash), request) in &self.requests {
            if !request.filings.is_empty() {
                tenant_id.put(out);
                hash.put(out);
                [request.first_filed_at, request.last_filed_at].iter().for_each(|at| at.put(out));
                put_list(request.filings.iter(), out);
            }
        }
    }

    pub(super) fn take_filings(&mut self, reader: &mut Reader<'_>) -> Result<(), DecodeError> {
        while !reader.is_empty() {
            let key = (u64::take(reader)?, Field::take(reader)?);
            let request = self.requests.get_mut(&key).map(Arc::make_mut);
            let request = request.ok_or(DecodeError::new("has filings of an unknown erasure"))?;
            (request.first_filed_at, request.last_filed_at) =
                (u64::take(reader)?, u64::take(reader)?);
            request.filings = take_list(reader)?;
            self.update_open(key);
        }
        Ok(())
    }

    pub(super) fn apply(&mut self, tenant_id: u64, position: u64, note: ErasureNote) {
        let ErasureNote { reference, started_ns, call, .. } = note;
        let key = *self.keys.entry(tenant_id).or_insert(note.id_key);
        let empty = |&stream_id: &u64| ErasedWrites { stream_id, key, ..Default::default() };
        let request = self.requests.entry((tenant_id, reference_hash(&reference)));
        let first = RequestNotes { reference, started_ns, position, ..Default::default() };
        let request = Arc::make_mut(request.or_insert(Arc::new(first)));
        for StreamNote { stream_id, kept, ids } in note.streams {
            kept.ranges().for_each(|kept| request.kept.entry(stream_id).or_default().insert(kept));
            if !ids.is_empty() {
                self.streams.entry(stream_id).or_insert_with_key(empty).add(ids);
            }
        }
        let (selection, stream_id) = (&call.selection, call.selection.stream_id);
        if let Some(last) = selection.offsets.ranges().last().filter(|_| selection.is_by_offset()) {
            let writes = self.streams.entry(stream_id).or_insert_with_key(empty);
            writes.by_offset_end = writes.by_offset_end.max(last.end);
        }
        if note.closing_kept > 0 {
            request.listed.push(ListedCount { stream_id, kept: note.closing_kept });
        }
        request.settled.extend(note.settled);
        request.audit_records = request.audit_records.max(note.audit_records);
        let unfinished = &mut request.unfinished;
        unfinished.retain(|other| other.id != call.id && !note.replaced.contains(&other.id));
        // Calls take turns, so the others have ended. A loop of failing retries must not add up.
        unfinished.dedup_by(|later, kept| {
            let is_alike = later.progress == kept.progress && later.selection == kept.selection;
            // Their subjects may differ, so a repeat of one must not finish both.
            kept.id = kept.id.wrapping_add(u64::from(is_alike) * (1 << 32 | 1));
            is_alike
        });
        unfinished.extend((call.progress != CallProgress::Finished).then_some(call));
    }
}

fields!(ErasureCall: id, selection, progress);
fields!(ListedCount: stream_id, kept);
fields!(ErasedId: hash, offset);
fields!(StreamNote: stream_id, kept; ids);
fields!(ErasureNote: reference, started_ns, id_key, call, closing_kept,
    audit_records; replaced; settled; streams);
fields!(ErasedWrites: stream_id, key, ids_end, by_offset_end; ids);

fn put_pairs<'a, T: Field + 'a>(
    pairs: impl ExactSizeIterator<Item = (&'a u64, &'a T)>,
    out: &mut Vec<u8>,
) {
    (pairs.len() as u64).put(out);
    for (number, value) in pairs {
        number.put(out);
        value.put(out);
    }
}

fn take_pairs<T: Field, C: FromIterator<(u64, T)>>(
    reader: &mut Reader<'_>,
) -> Result<C, DecodeError> {
    (0..u64::take(reader)?).map(|_| Ok((u64::take(reader)?, T::take(reader)?))).collect()
}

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

impl Field for RequestNotes {
    fn put(&self, out: &mut Vec<u8>) {
        self.reference.put(out);
        self.started_ns.put(out);
        self.position.put(out);
        put_list(self.unfinished.iter(), out);
        put_list(self.listed.iter(), out);
        put_list(self.settled.iter(), out);
        self.audit_records.put(out);
        put_pairs(self.kept.iter(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<RequestNotes, DecodeError> {
        Ok(RequestNotes {
            reference: Field::take(reader)?,
            started_ns: Field::take(reader)?,
            position: Field::take(reader)?,
            unfinished: take_list(reader)?,
            listed: take_list(reader)?,
            settled: take_list(reader)?,
            audit_records: Field::take(reader)?,
            kept: take_pairs(reader)?,
            ..RequestNotes::default()
        })
    }
}

impl Field for ErasureNotes {
    fn put(&self, out: &mut Vec<u8>) {
        put_pairs(self.requests.iter().map(|((tenant_id, _), notes)| (tenant_id, &**notes)), out);
        put_pairs(self.keys.iter(), out);
        put_pairs(self.streams.iter(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<ErasureNotes, DecodeError> {
        let requests: Vec<(u64, RequestNotes)> = take_pairs(reader)?;
        let requests = requests.into_iter().map(|(tenant_id, notes)| {
            ((tenant_id, reference_hash(&notes.reference)), Arc::new(notes))
        });
        let (keys, streams) = (take_pairs(reader)?, take_pairs(reader)?);
        Ok(ErasureNotes { requests: requests.collect(), keys, streams, open: BTreeSet::new() })
    }
}

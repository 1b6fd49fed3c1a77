//! Bodies of blocks: which batches of events are split, and which are joined.

use kimberlite_wire::block::{BLOCK_BODY_BYTES, BlockWriter, block_len, content_hash};
use kimberlite_wire::{Attribute, DataClass, EventBatch, limit};

use super::salts;
use crate::caller::Caller;
use crate::queue::{AppendEvents, BlockBodies, BlockBody, StreamEvents};
use crate::state::{AppliedState, Catalogue, Requirements};

/// Batches of up to this many bytes may share a block with others.
const SMALL_BATCH_BYTES: usize = 16 << 10;
/// The longest body, in bytes, of a block that batches share.
pub(super) const SHARED_BODY_BYTES: usize = 64 << 10;

/// What separate blocks may add to a request, which keeps entries well below the log's limit. Only
/// a writer with a name of hundreds of bytes can reach it.
const MAX_OVERHEAD_BYTES: usize = 64 << 20;

const _: () = assert!(limit::BATCH_EVENTS * 4 <= BLOCK_BODY_BYTES as u64);

/// Chooses the block layout of one append, and adds its overhead to `request_bytes`.
pub(super) fn lay_out(
    applied: &AppliedState,
    caller: &Caller,
    (stream_id, expected_offset): (u64, u64),
    batch: EventBatch,
    request_bytes: &mut usize,
) -> StreamEvents {
    let is_erasable = applied.is_removal_enabled();
    let dense = |batch| {
        let has_field =
            needs_field(caller, &batch) || hashes_writers(applied, &applied.catalogue(), stream_id);
        stream_events(has_field.then_some(caller), stream_id, expected_offset, batch)
    };
    let (mut blocks, mut last) = (0, None);
    for subject in batch.attributes().column(Attribute::Subject).into_iter().flatten() {
        blocks += usize::from(last.replace(subject) != Some(subject));
    }
    let is_split = match is_erasable {
        true => unpacked_class(&applied.catalogue(), stream_id).is_some(),
        false => blocks > 1 && separates_subjects(applied, stream_id),
    };
    if !is_split {
        return dense(batch);
    }
    let trailer = salts::trailer(caller.origin());
    if !add_overhead(request_bytes, blocks.max(1), &trailer) {
        return dense(batch);
    }
    let bytes = Vec::with_capacity(batch.stored_bytes() + blocks.max(1) * repeated_bytes(&trailer));
    let bodies = BlockBodies { events: batch, bytes, blocks: Vec::with_capacity(blocks) };
    let events = AppendEvents::Separate(Box::new(separate(bodies, &trailer)));
    let (writer, verified) = (Some(BlockWriter::Field(trailer)), Requirements::default());
    StreamEvents { stream_id, expected_offset, events, writer, verified, unique: Vec::new() }
}

/// Like [`lay_out`], but gives each event its own block in a stream that separates subjects.
/// Events without a subject may be about different people too.
pub(super) fn lay_out_singly(
    applied: &AppliedState,
    caller: &Caller,
    target: (u64, u64),
    batch: EventBatch,
    request_bytes: &mut usize,
) -> StreamEvents {
    let ((stream_id, expected_offset), count) = (target, batch.count() as usize);
    let trailer = salts::trailer(caller.origin());
    let is_split =
        separates_subjects(applied, stream_id) && add_overhead(request_bytes, count, &trailer);
    let Some(Ok(parts)) = is_split.then(|| batch.split_by_counts(&vec![1; count])) else {
        return lay_out(applied, caller, target, batch, request_bytes);
    };
    let has_field = applied.is_removal_enabled()
        || needs_field(caller, &batch)
        || hashes_writers(applied, &applied.catalogue(), stream_id);
    let writer = has_field.then_some(BlockWriter::Field(trailer));
    let events = hashed(parts, writer.as_ref().unwrap_or(&BlockWriter::Number(0)));
    StreamEvents {
        stream_id,
        expected_offset,
        events,
        writer,
        verified: Requirements::default(),
        unique: Vec::new(),
    }
}

/// Each block repeats the trailer, and the five-byte header of every column.
fn repeated_bytes(trailer: &[u8]) -> usize {
    trailer.len() + 5 * Attribute::ALL.len()
}

/// Adds the cost of separate blocks to `request_bytes`, unless the request would get too large.
fn add_overhead(request_bytes: &mut usize, blocks: usize, trailer: &[u8]) -> bool {
    let total = *request_bytes + blocks * block_len(repeated_bytes(trailer));
    let fits = total <= limit::BATCH_BYTES as usize + MAX_OVERHEAD_BYTES;
    if fits {
        *request_bytes = total;
    }
    fits
}

/// A stream's data class, unless a policy sets `pack_blocks` for it.
pub(super) fn unpacked_class(catalogue: &Catalogue, stream_id: u64) -> Option<DataClass> {
    // The stream's creation may not be applied yet, and it may have any class.
    let Some(stream) = catalogue.stream(stream_id) else { return Some(DataClass::Phi) };
    let identity = &stream.identity;
    let is_packed = catalogue.tenant(identity.tenant_id).is_some_and(|tenant| {
        tenant.retention.policies_of(stream_id, &identity.name).iter().any(|p| p.pack_blocks)
    });
    (!is_packed).then_some(identity.data_class)
}

/// Whether a stream's subjects get separate blocks, because a proof discloses its whole block. PHI
/// does even without a signing key, which the database may get later.
fn separates_subjects(applied: &AppliedState, stream_id: u64) -> bool {
    unpacked_class(&applied.catalogue(), stream_id)
        .is_some_and(|class| class == DataClass::Phi || applied.signs())
}

/// Whether even the blocks without attributes name their writer, so that the hash covers it. They
/// then also have a salt, without which the hashes in an earlier event's proof confirm a guess.
pub(super) fn hashes_writers(
    applied: &AppliedState,
    catalogue: &Catalogue,
    stream_id: u64,
) -> bool {
    (applied.signs() || catalogue.hashed_writers.contains(stream_id))
        && unpacked_class(catalogue, stream_id).is_some()
}

/// Adds the writer's field to events that were laid out without it, because a lagging member had
/// not applied their stream's creation or policy yet.
pub(super) fn with_field(
    caller: &Caller,
    events: &AppendEvents,
) -> Option<(AppendEvents, BlockWriter)> {
    let writer = BlockWriter::Field(salts::trailer(caller.origin()));
    let split =
        |body: &BlockBody| body.events.clone().split(BLOCK_BODY_BYTES - writer.body_bytes());
    let events = match events {
        AppendEvents::Small(batch) => AppendEvents::Small(batch.clone()),
        AppendEvents::Bodies(bodies) => hashed(bodies.iter().flat_map(split).collect(), &writer),
        AppendEvents::Separate(_) => return None,
    };
    Some((events, writer))
}

/// Whether all events of both batches have the same subject. An event without one can be about
/// anyone, so it matches no other.
pub(super) fn have_one_subject(a: &EventBatch, b: &EventBatch) -> bool {
    let columns = [a, b].map(|batch| batch.attributes().column(Attribute::Subject));
    let [Some(mut a), Some(b)] = columns else { return false };
    a.next().is_some_and(|first| !first.is_empty() && a.chain(b).all(|other| other == first))
}

/// Writes and hashes a salted body for each run of events with the same subject.
fn separate(mut bodies: BlockBodies, trailer: &[u8]) -> BlockBodies {
    let (BlockBodies { events, bytes, blocks }, mut start) = (&mut bodies, 0);
    events.split_by_subject(BLOCK_BODY_BYTES - trailer.len(), bytes, |bytes, count| {
        let trailer_at = bytes.len();
        bytes.extend_from_slice(trailer);
        salts::draw(&mut bytes[trailer_at..]);
        let body = &bytes[std::mem::replace(&mut start, bytes.len())..];
        blocks.push((bytes.len(), count, (content_hash(body), crc32c::crc32c(body))));
    });
    bodies
}

/// Events in the dense layout, in which a batch is split only by size. The blocks name `writer` in
/// a field, if there is one.
pub(super) fn stream_events(
    writer: Option<&Caller>,
    stream_id: u64,
    expected_offset: u64,
    batch: EventBatch,
) -> StreamEvents {
    let writer = writer.map(|caller| BlockWriter::Field(salts::trailer(caller.origin())));
    let events = prepare_events(batch, writer.as_ref().unwrap_or(&BlockWriter::Number(0)));
    StreamEvents {
        stream_id,
        expected_offset,
        events,
        writer,
        verified: Requirements::default(),
        unique: Vec::new(),
    }
}

/// Events that are only bytes stay readable for clients of version 1, which a field would end.
fn needs_field(caller: &Caller, batch: &EventBatch) -> bool {
    !batch.attributes().is_empty() || caller.actor().is_some()
}

/// Splits a large batch into bodies and hashes them. That takes a while, so the thread that
/// received the append does it. A small batch is left for the committer.
fn prepare_events(batch: EventBatch, writer: &BlockWriter) -> AppendEvents {
    if batch.stored_bytes() <= SMALL_BATCH_BYTES {
        return AppendEvents::Small(batch);
    }
    hashed(batch.split(BLOCK_BODY_BYTES - writer.body_bytes()), writer)
}

/// Makes each part the body of a block, with its own salt if the writer has a field for one.
pub(super) fn hashed(parts: Vec<EventBatch>, writer: &BlockWriter) -> AppendEvents {
    let bodies = parts.into_iter().map(|events| {
        let writer = salts::salted(writer);
        let digests = writer.digests(events.payload(), events.crc());
        BlockBody { events, digests, writer }
    });
    AppendEvents::Bodies(bodies.collect())
}

#[cfg(test)]
mod tests {
    use kimberlite_wire::block::content_hash;

    use super::*;

    fn prepare(batch: EventBatch) -> AppendEvents {
        prepare_events(batch, &BlockWriter::Number(0))
    }

    fn batch(events: &[Vec<u8>]) -> EventBatch {
        EventBatch::from_events(events).unwrap()
    }

    /// Joined batches are the same bytes as the one batch of all their events.
    #[test]
    fn joins_batches() {
        let parts = [vec![b"a".to_vec(), vec![]], vec![b"bcd".to_vec()], vec![vec![], vec![9; 70]]];
        let batches: Vec<EventBatch> = parts.iter().map(|part| batch(part)).collect();
        let mut body = Vec::new();
        EventBatch::join(&batches, &mut body);
        assert_eq!(body[..], batch(&parts.concat()).payload()[..]);
    }

    /// A large batch is split at event boundaries into bodies within the bound, an event that is
    /// larger alone, and nothing is lost or moved.
    #[test]
    fn splits_large_batches() {
        let mut events: Vec<Vec<u8>> = (0..3000u32).map(|i| vec![i as u8; 300]).collect();
        events.insert(1500, vec![7; 2 * BLOCK_BODY_BYTES]);
        events.push(vec![8; BLOCK_BODY_BYTES]);
        let whole = batch(&events);
        let AppendEvents::Bodies(bodies) = prepare(whole) else { panic!("a large batch") };
        let mut seen = Vec::new();
        for body in &bodies {
            let one = body.events.count() == 1;
            assert!(one || body.events.payload().len() <= BLOCK_BODY_BYTES);
            assert_eq!(body.digests, (content_hash(body.events.payload()), body.events.crc()));
            seen.extend(body.events.iter().map(<[u8]>::to_vec));
        }
        assert!(bodies.len() > 5 && seen == events);
    }

    /// A body's bound is used as far as it goes, and a small batch stays whole.
    #[test]
    fn small_and_exact_batches() {
        let small = prepare(batch(&[vec![1; SMALL_BATCH_BYTES - 4]]));
        assert!(matches!(small, AppendEvents::Small(_)));
        let exact = prepare(batch(&[vec![1; 100], vec![2; BLOCK_BODY_BYTES - 108]]));
        assert!(matches!(exact, AppendEvents::Bodies(bodies) if bodies.len() == 1));
        let over = prepare(batch(&[vec![1; 100], vec![2; BLOCK_BODY_BYTES - 107]]));
        assert!(matches!(over, AppendEvents::Bodies(bodies) if bodies.len() == 2));
    }
}

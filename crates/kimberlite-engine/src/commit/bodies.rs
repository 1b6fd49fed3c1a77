//! Bodies of blocks: which batches of events are split, and which are joined.

use kimberlite_wire::block::{BLOCK_BODY_BYTES, BlockWriter};
use kimberlite_wire::{EventBatch, limit};

use crate::caller::Caller;
use crate::queue::{AppendEvents, BlockBody, StreamEvents};

/// Batches of up to this many bytes may share a block with others.
const SMALL_BATCH_BYTES: usize = 16 << 10;
/// The longest body, in bytes, of a block that batches share.
pub(super) const SHARED_BODY_BYTES: usize = 64 << 10;

const _: () = assert!(limit::BATCH_EVENTS * 4 <= BLOCK_BODY_BYTES as u64);

/// The events of a caller, as the committer takes them.
pub(super) fn stream_events(
    caller: &Caller,
    stream_id: u64,
    expected_offset: u64,
    batch: EventBatch,
) -> StreamEvents {
    // Events that are only bytes stay readable for clients of version 1, which a field would end.
    let has_field = !batch.attributes().is_empty() || caller.actor().is_some();
    let writer = has_field.then(|| BlockWriter::Field(caller.origin().field()));
    let events = prepare_events(batch, writer.as_ref().unwrap_or(&BlockWriter::Number(0)));
    StreamEvents { stream_id, expected_offset, events, writer }
}

/// Splits a large batch into bodies and hashes them. That takes a while, so the thread that
/// received the append does it. A small batch is left for the committer.
fn prepare_events(batch: EventBatch, writer: &BlockWriter) -> AppendEvents {
    if batch.stored_bytes() <= SMALL_BATCH_BYTES {
        return AppendEvents::Small(batch);
    }
    let bodies = batch.split(BLOCK_BODY_BYTES - writer.body_bytes()).into_iter().map(|events| {
        let digests = writer.digests(events.payload(), events.crc());
        BlockBody { events, digests }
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

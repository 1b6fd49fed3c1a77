//! Bodies of blocks: splits large batches of events, and joins small ones.

use kimberlite_wire::block::{BLOCK_BODY_BYTES, content_hash};
use kimberlite_wire::{EventBatch, limit};

use crate::queue::{AppendEvents, BlockBody};

/// Batches of up to this many bytes may share a block with others.
const SMALL_BATCH_BYTES: usize = 16 << 10;
/// The longest body, in bytes, of a block that batches share.
pub(super) const SHARED_BODY_BYTES: usize = 64 << 10;

const _: () = assert!(limit::BATCH_EVENTS * 4 <= BLOCK_BODY_BYTES as u64);

/// Splits a large batch into bodies and hashes them. That takes a while, so the thread that
/// received the append does it. A small batch is left for the committer.
pub(super) fn prepare_events(batch: EventBatch) -> AppendEvents {
    if batch.payload().len() <= SMALL_BATCH_BYTES {
        return AppendEvents::Small(batch);
    }
    let bodies = split(&batch).map(|events| {
        let content = content_hash(events.payload());
        BlockBody { events, content }
    });
    AppendEvents::Bodies(bodies.collect())
}

/// Splits a batch into bodies that are as large as they may be. An event that is larger gets a body
/// of its own.
fn split(batch: &EventBatch) -> impl Iterator<Item = EventBatch> + '_ {
    let mut start = 0;
    std::iter::from_fn(move || {
        if start == batch.count() {
            return None;
        }
        let end = body_end(batch, start);
        // The end lies behind the start and within the batch.
        let part = batch.slice(start..end).expect("a part of the batch");
        start = end;
        Some(part)
    })
}

fn body_end(batch: &EventBatch, start: u32) -> u32 {
    if start == 0 && batch.payload().len() <= BLOCK_BODY_BYTES {
        return batch.count();
    }
    let mut bytes = 0;
    let mut end = start;
    while end < batch.count() {
        bytes += 4 + batch.event(end as usize).map_or(0, <[u8]>::len);
        if bytes > BLOCK_BODY_BYTES && end > start {
            break;
        }
        end += 1;
    }
    end
}

/// Writes the body with all events of these batches into `out`, which is empty.
pub(super) fn join_batches(batches: &[EventBatch], out: &mut Vec<u8>) {
    let mut base = 0u32;
    for batch in batches {
        let (ends, _) = ends_and_data(batch);
        for end in ends.as_chunks().0 {
            out.extend_from_slice(&(base + u32::from_le_bytes(*end)).to_le_bytes());
        }
        // The sum stays below SHARED_BODY_BYTES.
        base += batch.data_bytes() as u32;
    }
    batches.iter().for_each(|batch| out.extend_from_slice(ends_and_data(batch).1));
}

fn ends_and_data(batch: &EventBatch) -> (&[u8], &[u8]) {
    batch.payload().split_at(4 * batch.count() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(events: &[Vec<u8>]) -> EventBatch {
        EventBatch::from_events(events).unwrap()
    }

    /// Joined batches are the same bytes as the one batch of all their events.
    #[test]
    fn joins_batches() {
        let parts = [vec![b"a".to_vec(), vec![]], vec![b"bcd".to_vec()], vec![vec![], vec![9; 70]]];
        let batches: Vec<EventBatch> = parts.iter().map(|part| batch(part)).collect();
        let mut body = Vec::new();
        join_batches(&batches, &mut body);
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
        let AppendEvents::Bodies(bodies) = prepare_events(whole) else { panic!("a large batch") };
        let mut seen = Vec::new();
        for body in &bodies {
            let one = body.events.count() == 1;
            assert!(one || body.events.payload().len() <= BLOCK_BODY_BYTES);
            assert_eq!(body.content, content_hash(body.events.payload()));
            seen.extend(body.events.iter().map(<[u8]>::to_vec));
        }
        assert!(bodies.len() > 5 && seen == events);
    }

    /// A body's bound is used as far as it goes, and a small batch stays whole.
    #[test]
    fn small_and_exact_batches() {
        let small = prepare_events(batch(&[vec![1; SMALL_BATCH_BYTES - 4]]));
        assert!(matches!(small, AppendEvents::Small(_)));
        let exact = prepare_events(batch(&[vec![1; 100], vec![2; BLOCK_BODY_BYTES - 108]]));
        assert!(matches!(exact, AppendEvents::Bodies(bodies) if bodies.len() == 1));
        let over = prepare_events(batch(&[vec![1; 100], vec![2; BLOCK_BODY_BYTES - 107]]));
        assert!(matches!(over, AppendEvents::Bodies(bodies) if bodies.len() == 2));
    }
}

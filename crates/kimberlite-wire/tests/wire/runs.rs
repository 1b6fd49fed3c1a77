//! Runs: what is written is read, and nothing else is.

use kimberlite_wire::block::{BlockDraft, BlockView, content_hash, write_block};
use kimberlite_wire::run_batch::{RunBatch, RunBatchWriter};
use kimberlite_wire::runs::{RunSource, RunView, write_run};
use kimberlite_wire::{Actor, Attribute, EventBatch, NewEvent, Origin, Place};

/// A block with the events a, b and c from offset 10 on.
fn block() -> Option<Vec<u8>> {
    let batch =
        EventBatch::from_events(["a", "b", "c"].map(|x| NewEvent::new(x).subject(x))).ok()?;
    let (body, mut block) = (batch.payload(), Vec::new());
    let (content, body_crc) = (content_hash(body), batch.crc());
    let draft = BlockDraft {
        tenant_id: 1,
        stream_id: 2,
        first_offset: 10,
        timestamp_ns: 5,
        count: 3,
        content,
        body_crc,
    };
    write_block(&mut block, &[0; 32], &draft, body);
    Some(block)
}

fn run_of(indexes: Option<&[u32]>) -> Option<Vec<u8>> {
    let (block, mut run) = (block()?, Vec::new());
    let actor = Actor { user: "ann".into(), purpose: String::new() };
    let source = RunSource { position: 7, stream: "s", origin: Origin::new("app", Some(&actor)) };
    let is_written = write_run(&mut run, &source, &BlockView::parse(&block).ok()??.0, indexes);
    assert_eq!(is_written, !run.is_empty());
    is_written.then_some(run)
}

/// The chosen events come with their offsets, attributes and origin.
#[test]
fn a_run_has_the_chosen_events() {
    for (indexes, offsets, data) in
        [(None, &[10, 11, 12][..], "abc"), (Some(&[0, 2][..]), &[10, 12], "ac")]
    {
        let bytes = run_of(indexes).unwrap();
        let (run, len) = RunView::parse(&bytes).unwrap().unwrap();
        assert_eq!(
            (len, run.place),
            (bytes.len(), Place { position: 7, stream_id: 2, offset: 10 })
        );
        assert_eq!((run.stream, run.origin.written_by, run.origin.acting_for), ("s", "app", "ann"));
        assert_eq!(run.offsets().collect::<Vec<_>>(), offsets);
        assert_eq!(run.events.data(), data.as_bytes());
        assert!(run.attributes.column(Attribute::Subject).unwrap().eq(run.events.iter()));
    }
}

/// Indexes that the block lacks write nothing, and those that do not rise are not read.
#[test]
fn wrong_indexes_are_refused() {
    assert_eq!((run_of(Some(&[])), run_of(Some(&[3]))), (None, None));
    assert!(RunView::parse(&run_of(Some(&[1, 1])).unwrap()).is_err());
}

/// No part of a run and no run with a changed bit passes for a run.
#[test]
fn damage_is_noticed() {
    let bytes = run_of(Some(&[1])).unwrap();
    for at in 0..bytes.len() {
        assert!(RunView::parse(&bytes[..at]).unwrap().is_none());
        for bit in 0..8 {
            let mut changed = bytes.clone();
            changed[at] ^= 1 << bit;
            assert!(!matches!(RunView::parse(&changed), Ok(Some(_))), "byte {at}");
        }
    }
}

/// A batch with runs at the positions 7 and 300.
fn batch_until(next_position: u64) -> Vec<u8> {
    let (block, mut batch) = (block().unwrap(), RunBatchWriter::new(Vec::new()));
    let view = BlockView::parse(&block).unwrap().unwrap().0;
    assert!(batch.push((7, "s"), Some("app"), &view, None));
    assert!(!batch.push((8, "s"), None, &view, Some(&[3])));
    assert!(batch.push((300, "t"), None, &view, Some(&[0, 2])));
    batch.finish(next_position, 6)
}

/// A batch has the documented layout, and returns its runs and then its progress marker.
#[test]
fn a_batch_has_its_runs() {
    let bytes = batch_until(301);
    assert_eq!(bytes[56..77], *b"\x07\x05\x02\x0a\x06\x08\0\0\0\x1a\0\0\0\x01\0s\x03\0app");
    let mut batch = RunBatch::parse(&bytes).unwrap();
    for expected in [
        (7, 5, "s", "app", vec![10, 11, 12]),
        (300, 5, "t", "", vec![10, 12]),
        (301, 6, "", "", vec![]),
    ] {
        let run = batch.next_run().unwrap().unwrap();
        let RunSource { position, stream, origin } = run.source().unwrap();
        let offsets = run.offsets().collect();
        assert_eq!((position, run.timestamp_ns, stream, origin.written_by, offsets), expected);
    }
    assert!(batch.next_run().unwrap().is_none());
    assert!(RunView::parse(&bytes).is_err());
}

/// A batch is rejected if it is truncated or altered, or may end within a transaction.
#[test]
fn invalid_batches_are_rejected() {
    let bytes = batch_until(300);
    let mut batch = RunBatch::parse(&bytes).unwrap();
    assert!(batch.next_run().is_ok() && batch.next_run().is_err());
    for bit in 0..8 * bytes.len() {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(RunBatch::parse(&changed).is_err() && RunBatch::parse(&bytes[..bit / 8]).is_err());
    }
}

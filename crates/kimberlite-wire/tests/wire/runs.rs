//! Runs: what is written is read, and nothing else is.

use kimberlite_wire::block::{BlockDraft, BlockView, content_hash, write_block};
use kimberlite_wire::runs::{RunSource, RunView, write_run};
use kimberlite_wire::{Actor, Attribute, EventBatch, NewEvent, Origin, Place};

/// A run of a block with the events a, b and c from offset 10 on.
fn run_of(indexes: Option<&[u32]>) -> Option<Vec<u8>> {
    let batch =
        EventBatch::from_events(["a", "b", "c"].map(|x| NewEvent::new(x).subject(x))).ok()?;
    let (body, mut block, mut run) = (batch.payload(), Vec::new(), Vec::new());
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

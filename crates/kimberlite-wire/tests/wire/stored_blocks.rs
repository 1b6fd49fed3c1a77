//! Redacted and expired blocks, and the tombstones that readers receive.

use std::ops::Range;

use kimberlite_wire::attributes::ERASED_TYPE;
use kimberlite_wire::block::{BlockView, content_hash};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{EventBatch, NewEvent, Origin};
use proptest::prelude::*;

use crate::attributes::{block_of, new_event, unpacked};

const SALT: &[u8] = b"\x7e\x10\0\0\0sixteen-byte-nut";

fn block(events: &[NewEvent], is_salted: bool) -> Vec<u8> {
    let batch = EventBatch::from_events(events).unwrap();
    let fields = [SALT, &Origin::new("writer", None).field()].concat();
    block_of(&[&batch.payload()[..], if is_salted { &fields } else { &[] }].concat(), batch.count())
}

fn stored(bytes: &[u8]) -> StoredBlock<'_> {
    StoredBlock::parse(bytes).unwrap()
}

fn ranges(offsets: impl IntoIterator<Item = u64>) -> Vec<Range<u64>> {
    offsets.into_iter().map(|offset| offset..offset + 1).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::rounds(24, 1000)))]

    /// Two erasures give the same bytes with or without a compaction between them, and leave the
    /// other events unchanged.
    #[test] // slow
    fn erasures_commute_with_compaction(
        mut marked in proptest::collection::vec((new_event(), 0..4), 1..120),
        is_salted: bool,
    ) {
        marked[0].1 %= 2;
        let (mut events, rounds): (Vec<NewEvent>, Vec<i32>) = marked.into_iter().unzip();
        let of = |wanted: &[i32]| {
            ranges((0..rounds.len() as u64).filter(|n| wanted.contains(&rounds[*n as usize])))
        };
        let original = block(&events, is_salted);
        let first = stored(&original).redacted(&of(&[0])).unwrap();
        let both = stored(&first).redacted(&of(&[1])).unwrap();
        assert_eq!(both.len(), original.len());
        assert!(BlockView::parse(&both).is_err());
        let tombstone = stored(&both).tombstone(&[]).unwrap();
        for source in [&original, &first, &both].map(|bytes| stored(bytes)) {
            assert_eq!(source.redacted(&of(&[0, 1])).unwrap(), both);
            assert_eq!(source.tombstone(&of(&[0, 1])).unwrap(), tombstone);
            assert_eq!(source.expired(), stored(&original).expired());
        }
        let (view, _) = BlockView::parse(&tombstone).unwrap().unwrap();
        assert_eq!(view.erased().unwrap().ranges(), stored(&both).erased());
        for offset in of(&[0, 1]).into_iter().flatten() {
            events[offset as usize] = NewEvent::new("").event_type(ERASED_TYPE);
        }
        assert_eq!(unpacked(view.events(), view.attributes()), events);
    }
}

/// Ledgers contain hashes of tombstones, so their bytes are fixed. The salt does not survive.
#[test]
fn tombstones_are_canonical() {
    let original = block(&[NewEvent::new("a").subject("s"), NewEvent::new("b").subject("t")], true);
    let tombstone = stored(&original).tombstone(&ranges([0])).unwrap();
    let expected = [
        &b"\0\0\0\0\x01\0\0\0b"[..],
        b"\x01\x13\0\0\0\x22kimberlite.erased\0",
        b"\x02\x03\0\0\0\0\x02t",
        b"\x7d\x05\0\0\0\x35\0\0\0\x01",
        &SALT[..5],
        &content_hash(b"kmb-salt-1sixteen-byte-nut")[..16],
        b"\x7f\x08\0\0\0\x06\0writer",
    ];
    assert_eq!(stored(&tombstone).original().unwrap().body(), expected.concat());
    let nothing_left = stored(&original).redacted(&ranges([0, 1])).unwrap();
    assert!(nothing_left[128..].iter().all(|byte| *byte == 0));
    assert_eq!(nothing_left[64..128], original[64..128]);
}

/// The body reveals nothing about an erased event, not even that a survivor has its type.
#[test]
fn redacted_bodies_depend_only_on_survivors() {
    let body = |types: [&str; 3]| {
        let original = block(&types.map(|name| NewEvent::new("").event_type(name)), false);
        stored(&original).redacted(&ranges([0])).unwrap().split_off(128)
    };
    assert_eq!(body(["x", "x", "y"]), body(["y", "x", "y"]));
}

/// Survivors fit even if the erasure frees no byte, or takes the first use of a frequent type.
#[test]
fn survivors_always_fit() {
    let typed = |n: usize| match n {
        1..=70 => NewEvent::new("").event_type(n.to_string()),
        _ => NewEvent::new("").event_type("x".repeat(255)),
    };
    for events in [vec![NewEvent::new(""); 2], (0..200).map(typed).collect()] {
        let original = block(&events, false);
        let redacted = stored(&original).redacted(&ranges([0])).unwrap();
        assert_eq!(stored(&redacted).tombstone(&[]), stored(&original).tombstone(&ranges([0])));
    }
}

//! Proofs of events.

use kimberlite_proof::{Checkpoint, ProvenEvent, verify_checkpoint, verify_proof};
use kimberlite_wire::block::{BlockHeader, content_hash};
use kimberlite_wire::{DataClass, Error};

use crate::model::*;

fn verify(proof: &str) -> Result<ProvenEvent, Error> {
    verify_proof(proof, &key(1), ORIGIN)
}

/// Every event is provable against every later head, with its own attributes.
#[test]
fn every_event_is_provable() {
    let model = Model::visits();
    for (offset, data) in (0..).zip('a'..='h') {
        for index in offset / 4..2 {
            let event = verify(&model.prove(offset, index, |_| {})).unwrap();
            assert_eq!((event.offset, &event.data[..]), (offset, &[data as u8][..]));
            assert_eq!((event.subject, event.time_ns), (Some(format!("patient/{data}")), Some(-5)));
            assert_eq!(event.timestamp_ns, COMMITTED_NS + offset / 2);
            assert_eq!((&*event.stream_name, event.rewritten), ("Visits", false));
        }
    }
}

/// No bit can be flipped, no byte removed and no end cut off, except in the final newline.
#[test] // slow
fn every_altered_byte_is_rejected() {
    let (proof, key) = (Model::visits().prove(2, 1, |_| {}), key(1));
    let proof = proof.trim_end().as_bytes();
    for at in 0..proof.len() {
        let (before, after) = (&proof[..at], &proof[at + 1..]);
        let flipped = (0..8).map(|bit| [before, &[proof[at] ^ 1 << bit], after].concat());
        for altered in flipped.chain([[before, after].concat(), before.to_vec()]) {
            rejected(verify_proof(&String::from_utf8_lossy(&altered), &key, ORIGIN), "");
        }
    }
}

/// Recomputing checksums and hashes does not help a forger.
#[test]
fn forgeries_are_rejected() {
    let (model, other) = (Model::visits(), Model::new("Visits", "x b c d"));
    let differs = |proof: String| rejected(verify(&proof), "differs from what was signed");
    differs(model.prove(0, 1, |proof| proof.stream_name = "visits"));
    differs(model.prove(0, 1, |proof| proof.data_class = DataClass::NonPhi));
    differs(model.prove(0, 1, |proof| proof.previous[0] ^= 1));
    differs(model.prove(0, 1, |proof| proof.links[0].timestamp_ns += 1));
    differs(model.prove(0, 1, |proof| proof.links.truncate(1)));
    let (header, forged) = (model.header(0), body(&[event("x"), event("b")]));
    let mut blocks =
        [header.content, content_hash(&forged)].map(|h| model.block(0, &forged, h)).to_vec();
    for header in [
        BlockHeader { timestamp_ns: 1, ..header },
        BlockHeader { first_offset: 1, ..header },
        BlockHeader { stream_id: 6, ..header },
    ] {
        blocks.push([&header.encode(), &model.blocks[0][128..]].concat());
    }
    blocks.iter().for_each(|block| differs(model.prove(1, 1, |proof| proof.block = block)));
    for offset in [1, 4, u64::MAX] {
        rejected(verify(&model.prove(2, 1, |proof| proof.offset = offset)), "its offset");
    }
    let unsigned = model.prove(2, 0, |proof| proof.record = &other.ledger[0]);
    rejected(verify(&unsigned), "not in the signed checkpoint");

    let origin = format!("{ORIGIN}1");
    let signed = Checkpoint { origin: origin.clone(), ..model.checkpoint() }.sign(&signers(1));
    let moved = model.prove(0, 0, |_| {}).replace(&model.sign(), &signed);
    rejected(verify_proof(&moved, &key(1), &origin), "tenant 1");
}

/// A survivor is proved against the erase record and labelled; the erased event is not provable.
#[test]
fn survivors_are_labelled() {
    let mut model = Model::visits();
    model.erase(2, 3, &erased_body(&[tombstone(), event("d")], 0b01));
    let survivor = verify(&model.prove(3, 2, |_| {})).unwrap();
    assert_eq!((&survivor.data[..], survivor.rewritten), (&b"d"[..], true));
    assert_eq!((survivor.other_events, survivor.other_subjects), (0, 0));
    let intact = verify(&model.prove(0, 0, |_| {})).unwrap();
    assert_eq!((intact.rewritten, intact.other_events, intact.other_subjects), (false, 1, 1));
    rejected(verify(&model.prove(2, 2, |_| {})), "was erased");
    rejected(verify(&model.prove(3, 0, |_| {})), "differs");
    model.replace_body(1, &erased_body(&[tombstone(), event("x")], 0b01));
    rejected(verify(&model.prove(3, 2, |_| {})), "differs");
}

/// Files that editors, shells and mail programs changed either verify or name the cause.
#[test]
fn saved_files() {
    let model = Model::visits();
    let proof = model.prove(2, 0, |_| {});
    let windows = format!("\u{feff}{}", proof.replace('\n', "\r\n"));
    for saved in [&windows, windows.trim_end(), proof.trim_end(), &format!("\n{proof}\n\n")] {
        assert_eq!(verify(saved).unwrap(), verify(&proof).unwrap());
    }
    rejected(verify(&proof.replace('—', "â€”")), "UTF-8");
    rejected(verify(&proof.replace("", "\0")), "UTF-16");
    rejected(verify(&format!("{}\n{}", &proof[..99], &proof[99..])), "wrapped");
    rejected(verify(&proof[..200]), "truncated");
    rejected(verify(" \n"), "empty");
    rejected(verify(&model.sign()), "this is a signed checkpoint");
    rejected(verify_checkpoint(&proof, &key(1), ORIGIN), "this is a proof");
}

//! Whole histories.

use kimberlite_proof::{
    Deletion, EventRange, Expire, HistoryVerifier, LedgerEntry, Migration, Policy, Restore,
};
use kimberlite_wire::block::{BlockHeader, content_hash};
use kimberlite_wire::{DataClass, ErrorCode};

use crate::model::*;

fn range(first_offset: u64, end_offset: u64) -> Vec<EventRange> {
    vec![EventRange { stream_id: STREAM, first_offset, end_offset }]
}

fn policy(stream_id: u64, prefix: &str, keep_for_ms: u64, locked: bool) -> LedgerEntry {
    let prefix = prefix.to_string();
    LedgerEntry::Policy(Policy { stream_id, prefix, keep_for_ms, locked, ..Policy::default() })
}

fn all_erased() -> Vec<u8> {
    erased_body(&[tombstone(), tombstone()], 0b11)
}

/// Only signed events count, and an unreadable stream is not reported as verified.
#[test]
fn reports_what_is_signed() {
    let signed = Model::new("Visits", "a b c d").sign();
    let report = Model::visits().verify(&signed).unwrap();
    assert_eq!((report.checkpoint_size, report.streams, report.events), (1, 1, 4));
    let report = Model { name: "", ..Model::visits() }.verify(&signed).unwrap();
    assert_eq!((report.events, report.unverifiable), (0, range(0, 4)));
    rejected(HistoryVerifier::new(&signed, &key(1), LOG_ID, 2).map(drop), "tenant 2");
    rejected(HistoryVerifier::new(&signed, &key(2), LOG_ID, 1).map(drop), "not signed");
}

/// An operator who recomputes hashes is detected at each level.
#[test]
fn rewrites_and_rollbacks() {
    let (signed, rewritten) = (Model::visits().sign(), Model::new("Visits", "a b c d e x g h"));
    let short = Model::new("Visits", "a b c d");
    rejected(rewritten.verify(&signed), "history was rewritten");
    rejected(short.verify(&signed), "history was rolled back");
    let with_blocks = |blocks| Model { blocks, ..Model::visits() }.verify(&signed);
    rejected(with_blocks(rewritten.blocks), "offset 8: the events before it were rewritten");
    rejected(with_blocks(short.blocks), "offset 4: events are missing");
    rejected(Model { name: "other", ..Model::visits() }.verify(&signed), "another name");
    let mut model = Model::visits();
    model.ledger.push(model.ledger[0].clone());
    rejected(model.verify(&signed), "offset 4");
    model.replace_body(1, &body(&[event("c"), event("x")]));
    rejected(model.verify(&signed), "offset 2: the block was altered");
}

/// No byte of a signed record can change, and an unknown record is never skipped.
#[test]
fn altered_records() {
    let mut model = Model::visits();
    model.record(policy(0, "v", 5, true));
    let expire = model.expire(1);
    model.record(LedgerEntry::Expire(expire));
    model.erase(0, 2, &all_erased());
    let signed = model.sign();
    for (index, record) in model.ledger.iter().enumerate() {
        for at in 0..record.len() {
            let mut altered = model.clone();
            altered.ledger[index][at] ^= 1;
            assert!(altered.verify(&signed).is_err(), "record {index}, byte {at}");
            assert!(LedgerEntry::decode(&record[..at]).is_err());
        }
        assert!(LedgerEntry::decode(&[record, &[0][..]].concat()).is_err());
    }
    model.verify(&signed).unwrap();
    model.ledger.push(vec![99]);
    assert_eq!(model.verify(&signed).unwrap_err().code, ErrorCode::VersionMismatch);
}

/// Erasures are always listed, and survivors are unverifiable until their record is signed.
#[test]
fn erasures_are_listed() {
    let mut model = Model::visits();
    let before = model.sign();
    model.erase(0, 2, &all_erased());
    model.erase(2, 3, &erased_body(&[tombstone(), event("d")], 0b01));
    let (old, new) = (model.verify(&before).unwrap(), model.verify(&model.sign()).unwrap());
    assert_eq!((old.events, old.erased, new.events, new.erased), (4, range(0, 3), 4, range(0, 3)));
    assert_eq!((old.unverifiable, old.rewritten), (range(3, 4), vec![]));
    assert_eq!((new.unverifiable, new.rewritten), (vec![], range(3, 4)));

    let signed = model.sign();
    let forged = erased_body(&[tombstone(), event("x")], 0b01);
    model.replace_body(1, &forged);
    rejected(model.verify(&signed), "offset 3: the block was altered after an erasure");
    model.erase(2, 3, &forged);
    assert_eq!(model.verify(&signed).unwrap().unverifiable, range(3, 4));
    model.replace_body(1, &all_erased());
    rejected(model.verify(&signed), "offset 3: the event was erased without a record");
    model.erase(3, 4, &all_erased());
    let report = model.verify(&before).unwrap();
    assert_eq!((report.erased, report.unverifiable), (range(0, 4), vec![]));
}

/// An erase record permits only tombstones, and never in `_audit`.
#[test]
fn false_erasures() {
    let with_data = kimberlite_wire::NewEvent::new("x").event_type("kimberlite.erased");
    for forged in [with_data, tombstone().event_type("visit"), tombstone().subject("patient/x")] {
        let mut model = Model::visits();
        model.erase(0, 2, &erased_body(&[tombstone(), forged], 0b11));
        rejected(model.verify(&model.sign()), "the block was altered");
    }
    let mut audit = Model::new("_audit", "a b c d");
    audit.erase(0, 2, &all_erased());
    rejected(audit.verify(&audit.sign()), "_audit");
}

/// A locked policy can grow, but can be neither shortened nor unlocked.
#[test]
fn locks_hold() {
    for (next, is_valid) in [
        (policy(0, "vi", 11, true), true),
        (policy(0, "vis", 1, false), true),
        (policy(0, "VI", 9, true), false),
        (policy(0, "vi", 10, false), false),
    ] {
        let mut model = Model::visits();
        model.record(policy(0, "vi", 10, true));
        let signed = model.sign();
        model.record(next);
        match is_valid {
            true => assert_eq!(model.verify(&signed).unwrap().events, 8),
            false => rejected(model.verify(&signed), "record 3 shortens or lifts"),
        }
    }
}

/// The verifier's clock decides whether an erasure was early. Later policies do not apply.
#[test]
fn early_erasures() {
    for (locked, is_valid) in [
        (policy(0, "", 1001, true), false),
        (policy(0, "vISITS", u64::MAX, true), false),
        (policy(STREAM, "", 1001, true), false),
        (policy(STREAM, "", 1000, true), true),
        (policy(6, "", 1001, true), true),
        (policy(0, "visits-", 1001, true), true),
    ] {
        let mut model = Model::visits();
        model.record(locked);
        model.record(policy(0, "visit", 1, true));
        let signed = model.sign();
        model.erase(0, 2, &all_erased());
        model.record(policy(0, "", u64::MAX, true));
        match is_valid {
            true => assert_eq!(model.verify(&signed).unwrap().erased, range(0, 2)),
            false => rejected(model.verify(&signed), "a locked policy still retains it"),
        }
    }
}

/// Another log id needs a restore record that names the checkpoint's log and covers its size.
#[test]
fn restores() {
    let signed = Model::visits().sign();
    let restored = |previous_log_id, tree_size| {
        let mut model = Model { log_id: [1; 16], ..Model::visits() };
        model.record(LedgerEntry::Restore(Restore { previous_log_id, tree_size }));
        model.verify(&signed)
    };
    assert_eq!(restored(LOG_ID, 2).unwrap().restores, 1);
    rejected(restored(LOG_ID, 1), "earlier state");
    rejected(restored([2; 16], 2), "another database");
}

/// An expiry needs a record on the signed chain, whether it ends at a head or between two.
#[test]
fn expiries_are_listed_and_checked() {
    for blocks in 1..=4 {
        let mut model = Model::visits();
        let (signed, expire, end) = (model.sign(), model.expire(blocks), 2 * blocks as u64);
        let with = |mut model: Model, expire| {
            model.record(LedgerEntry::Expire(expire));
            model.verify(&signed)
        };
        rejected(model.verify(&signed), "offset 0: the event expired without a record");
        let report = with(model.clone(), expire).unwrap();
        assert_eq!((report.events, report.expired), (8 - end, range(0, end)));

        let foreign = Model::new("Visits", "x b c d e f g h").expire(blocks);
        for forged in [foreign, Expire { timestamp_ns: 1, ..expire }] {
            rejected(with(model.clone(), forged), "does not match the hash chain");
        }
        if blocks < 4 {
            // The first retained block keeps its chain hash, but has other events.
            let (mut altered, events) = (model.clone(), body(&[event("x"), event("y")]));
            altered.replace_body(blocks, &events);
            let header = BlockHeader { content: content_hash(&events), ..altered.header(blocks) };
            altered.blocks[blocks][..128].copy_from_slice(&header.encode());
            rejected(with(altered, expire), "does not match the hash chain");
        }
        model.record(policy(0, "", 1001, true));
        rejected(with(model, expire), "a locked policy still retains it");
    }
}

/// An invented old block after the last head does not excuse an early expiry.
#[test]
fn signed_heads_date_an_expiry() {
    let mut model = Model::visits();
    model.record(policy(0, "", 1001, true));
    let (signed, real) = (model.sign(), model.expire(4));
    let mut invented = BlockHeader { first_offset: 8, timestamp_ns: 1, ..model.header(3) };
    invented.chain = invented.chain_after(&real.chain);
    model.first_offset = 10;
    model.record(LedgerEntry::Expire(Expire::new(real.genesis, 0, real.chain, &invented)));
    rejected(model.verify(&signed), "a locked policy still retains it");
}

/// A missing stream needs a deletion and an expiry on its signed chain, which no lock forbids.
#[test]
fn deletions_are_checked() {
    let mut model = Model { is_deleted: true, ..Model::visits() };
    let (signed, early, expire) = (model.sign(), model.expire(2), model.expire(4));
    let real = Deletion {
        stream_id: STREAM,
        name: "Visits".into(),
        data_class: DataClass::Phi.number(),
        created_position: 1,
        last_position: 5,
        next_offset: 8,
        chain: expire.chain,
    };
    let with = |records: &[&LedgerEntry]| {
        let mut model = model.clone();
        records.iter().for_each(|record| model.record((*record).clone()));
        model.verify(&signed)
    };
    let (expired, deleted) = (LedgerEntry::Expire(expire), LedgerEntry::Delete(real.clone()));
    let report = with(&[&expired, &deleted]).unwrap();
    assert_eq!((report.events, report.expired, report.unverifiable), (0, range(0, 8), vec![]));
    rejected(with(&[&expired]), "is missing");
    rejected(with(&[&deleted]), "expired without a record");
    rejected(with(&[&policy(0, "vis", 1001, true), &expired, &deleted]), "a locked policy");
    for forged in [
        Deletion { name: "other".into(), ..real.clone() },
        Deletion { chain: early.chain, ..real.clone() },
        Deletion { next_offset: 4, chain: early.chain, ..real },
    ] {
        rejected(with(&[&expired, &LedgerEntry::Delete(forged)]), "delete record does not match");
    }
}

/// A block that was given up verifies like an erased one, but is listed apart.
#[test]
fn given_up_blocks_are_listed() {
    let mut model = Model::visits();
    let signed = model.sign();
    model.erase(0, 2, &all_erased());
    model.erase(2, 4, &all_erased());
    let Ok(LedgerEntry::Erase(mut erase)) = LedgerEntry::decode(&model.ledger.pop().unwrap())
    else {
        panic!("another record")
    };
    erase.reference = kimberlite_proof::GIVEN_UP_REFERENCE;
    model.record(LedgerEntry::Erase(erase));
    let report = model.verify(&signed).unwrap();
    assert_eq!((report.events, report.erased, report.given_up), (4, range(0, 2), range(2, 4)));
}

/// A ledger cannot call times supplied whose blocks are not marked, or claim a migration later.
#[test]
fn a_migration_must_match_the_blocks() {
    let with_record = |index: usize, last_ns: u64| {
        let sealed_ns = last_ns + 1;
        let migration = Migration { events: 1, first_ns: 1, last_ns, started_ns: 1, sealed_ns };
        let mut model = Model::visits();
        model.ledger.insert(index, LedgerEntry::Migration(migration).encode());
        model.verify(&model.sign())
    };
    let report = with_record(0, COMMITTED_NS - 1).unwrap();
    assert_eq!((report.migration.map(|it| it.events), report.supplied_times), (Some(1), 0));
    rejected(with_record(0, COMMITTED_NS), "offset 0: the block and the ledger disagree");
    rejected(with_record(1, COMMITTED_NS - 1), "not the first");
}

/// An outline has no writer. That neither contradicts a migration nor counts as an unhashed writer.
#[test]
fn outlines_need_no_writer() {
    let last_ns = COMMITTED_NS;
    let sealed_ns = last_ns + 1;
    let migration = Migration { events: 2, first_ns: last_ns, last_ns, started_ns: 1, sealed_ns };
    let mut model = Model::visits();
    model.ledger.insert(0, LedgerEntry::Migration(migration).encode());
    let header = model.header(0);
    model.blocks[0] = kimberlite_wire::stored_block::outline(&header);
    let chain = header.chain;
    model.record(LedgerEntry::ExpireRanges(kimberlite_proof::ExpireRanges {
        stream_id: STREAM,
        genesis: kimberlite_wire::block::genesis(1, STREAM, "Visits", DataClass::Phi),
        ranges: vec![kimberlite_proof::ErasedRange { first_offset: 0, end_offset: 2, chain }],
        prefix: None,
    }));
    let report = model.verify(&model.sign()).unwrap();
    assert_eq!((report.events, report.unhashed_writers, report.supplied_times), (6, 6, 0));
    assert_eq!(report.expired, range(0, 2));
}

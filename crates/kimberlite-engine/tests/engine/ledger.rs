//! The ledger, signed checkpoints and proofs.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_proof::tree::{leaf_hash, root_of};
use kimberlite_proof::{Checkpoint, LedgerEntry, verify_checkpoint, verify_proof};
use kimberlite_wire::*;

use crate::audit_subjects::run;
use crate::support::ledger::{public_key, signing, signing_keys};
use crate::support::*;

/// Appends blocks of one event each, which contains its offset.
pub fn append_blocks(by: &Client, stream: u64, count: u64) {
    let first = by.info(stream).unwrap().next_offset;
    for offset in first..first + count {
        by.append(stream, &[&offset.to_le_bytes()]).unwrap();
    }
}

/// Creates streams with one event each.
pub fn fill_streams(by: &Client, count: usize) -> Vec<u64> {
    let streams = Vec::from_iter((0..count).map(|number| by.stream(&format!("s{number}"))));
    streams.iter().for_each(|stream| append_blocks(by, *stream, 1));
    streams
}

/// The next offsets of each stream's heads.
fn heads(by: &Client) -> HashMap<u64, Vec<u64>> {
    let mut heads = HashMap::<u64, Vec<u64>>::new();
    for record in by.ledger() {
        let LedgerEntry::Head(head) = record else { panic!("{record:?}") };
        heads.entry(head.stream_id).or_default().push(head.next_offset);
    }
    heads
}

/// Compares checkpoints with roots that are computed from the ledger's records.
pub fn assert_prefixes(by: &Client, checkpoints: &[Checkpoint]) {
    let leaves = Vec::from_iter(by.raw_records(false).unwrap().iter().map(|r| leaf_hash(r)));
    for Checkpoint { size, root, .. } in checkpoints {
        assert_eq!(*root, root_of(&leaves[..*size as usize]), "size {size}");
    }
}

/// Changed streams get a head at their end and after every 256 blocks. Idle tenants write nothing.
#[test]
fn only_changes_add_heads() {
    let admin = root(&signing(memory()));
    assert_eq!(admin.sign().unwrap().size, 0);
    let [long, short, _empty] = ["long", "short", "empty"].map(|name| admin.stream(name));
    append_blocks(&admin, long, 1_030);
    admin.append(short, &[&b"x"[..]; 300]).unwrap();
    let (first, position) = (admin.sign().unwrap(), admin.engine.position());
    assert_eq!((admin.sign().unwrap(), admin.engine.position()), (first.clone(), position));
    append_blocks(&admin, long, 256);
    assert_prefixes(&admin, &[first, admin.sign().unwrap()]);
    let expected = [(long, vec![256, 512, 768, 1_024, 1_030, 1_286]), (short, vec![300])];
    assert_eq!(heads(&admin), HashMap::from(expected));
    for offset in [0, 1, 255, 256, 511, 512, 767, 768, 1_023, 1_024, 1_029, 1_030, 1_285] {
        assert_eq!(admin.proven(long, offset).unwrap().data, offset.to_le_bytes());
    }
    assert!(admin.proof(long, 0, 0).unwrap().len() < 24 << 10);
}

/// Signing spans several steps, and proofs work between any sizes, within and across tiles.
#[test] // slow
fn large_ledgers_are_consistent() {
    let admin = root(&signing(memory()));
    let (streams, position) = (fill_streams(&admin, 4_200), admin.engine.position());
    assert_eq!(admin.sign().unwrap().size, 4_200);
    assert_eq!(admin.engine.position() - position, 1 + 5, "the ledger's creation and five entries");
    append_blocks(&admin, streams[0], 1);
    let at = |size| Checkpoint::parse_unverified(&admin.sign_with(0, size).unwrap().checkpoint);
    let checkpoints = [1, 255, 256, 257, 1_000, 4_096, 4_100, 4_200].map(|size| at(size).unwrap());
    assert_prefixes(&admin, &checkpoints);
    for (index, new) in checkpoints.iter().enumerate() {
        for old in &checkpoints[..=index] {
            let proof = admin.sign_with(old.size, new.size).unwrap().consistency;
            old.check_extended_by(new, &proof).unwrap();
            let proof = admin.proof(streams[old.size as usize - 1], 0, new.size).unwrap();
            let event = verify_proof(&proof, &public_key(1), &new.origin).unwrap();
            assert_eq!(event.checkpoint_size, new.size);
        }
    }
    assert_eq!(code(admin.proof(streams[256], 0, 256)), ErrorCode::OffsetOutOfRange);
    assert_eq!(code(admin.proof(streams[0], 0, u64::MAX)), ErrorCode::OffsetOutOfRange);
    assert_eq!(code(admin.sign_with(0, 4_201)), ErrorCode::OffsetOutOfRange);
    assert!(admin.sign_with(u64::MAX, 0).unwrap().consistency.is_empty());
}

/// Concurrent and abandoned calls never repeat a head, and a checkpoint covers earlier appends.
#[test]
fn concurrent_calls_share_one_history() {
    let admin = root(&signing(memory()));
    let streams = fill_streams(&admin, 3);
    let work = |round: usize| {
        let stream = streams[round % streams.len()];
        let offset = admin.append(stream, &[b"x"]).unwrap().first_offset;
        let request = Request::SignLedger(SignLedgerRequest::default());
        let timeout = Some(Duration::from_micros(round as u64 * 50));
        if let Err(e) = block_on(admin.engine.execute(
            &admin.caller,
            request.into(),
            Bytes::new(),
            timeout,
            false,
        )) {
            assert!(e.code == ErrorCode::Timeout && e.detail.contains("retry"), "{e}");
        }
        let checkpoint = admin.sign().unwrap();
        admin.proof(stream, offset, checkpoint.size).unwrap();
        admin.proven(stream, offset).unwrap();
        checkpoint
    };
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| assert_prefixes(&admin, &Vec::from_iter((0..15).map(work))));
        }
    });
    assert!(heads(&admin).values().all(|offsets| offsets.is_sorted_by(|a, b| a < b)));
}

/// Errors tell a missing key, an unsigned event and a missing event apart.
#[test]
fn errors_say_what_to_do() {
    let admin = root(&memory());
    let (stream, position) = (fill_streams(&admin, 1)[0], admin.engine.position());
    assert_eq!(code(admin.sign()), ErrorCode::KeyUnavailable);
    assert_eq!(code(admin.proven(stream, 0)), ErrorCode::KeyUnavailable);
    admin.engine.set_signing_keys(signing_keys(&[1]));
    let rejects = |offset, words| {
        let error = admin.proven(stream, offset).unwrap_err();
        assert!(
            error.code == ErrorCode::OffsetOutOfRange && error.detail.contains(words),
            "{error}"
        );
    };
    rejects(0, "call signed_checkpoint");
    assert_eq!((admin.ledger(), admin.engine.position()), (vec![], position));
    admin.sign().unwrap();
    append_blocks(&admin, stream, 1);
    rejects(1, "call signed_checkpoint");
    rejects(2, "has 2 events");
    rejects(u64::MAX, "has 2 events");
}

/// During a rotation, either key verifies the checkpoint.
#[test]
fn every_configured_key_signs() {
    let admin = root(&memory());
    for seeds in [&[1][..], &[2, 1], &[2]] {
        admin.engine.set_signing_keys(signing_keys(seeds));
        let signed = admin.sign_with(0, 0).unwrap().checkpoint;
        for seed in [1, 2] {
            let verified = verify_checkpoint(&signed, &public_key(seed), &admin.origin());
            assert_eq!(verified.is_ok(), seeds.contains(&seed));
        }
    }
}

/// Clients can verify the ledger's stream, but not write, list, query or subscribe to it.
#[test]
fn the_ledger_is_not_an_ordinary_stream() {
    let options = kimberlite_engine::EngineOptions { streams_per_tenant: 2, ..small() };
    let admin = root(&signing(open(options)));
    let stream = fill_streams(&admin, 1)[0];
    admin.sign().unwrap();
    let ledger = admin.id_of("_ledger").unwrap();
    assert!(admin.verify(ledger).unwrap().valid);
    assert_eq!(code(admin.append(ledger, &[b"x"])), ErrorCode::StreamNotFound);
    assert_eq!(code(admin.read_all(ledger, 0)), ErrorCode::StreamNotFound);
    assert_eq!(code(admin.proven(ledger, 0)), ErrorCode::StreamNotFound);
    assert_eq!(admin.list(0, 0).unwrap().streams.len(), 1);
    assert_eq!(run(&admin, "SELECT name FROM _streams", &[]), ["s0"]);
    assert_eq!(admin.count("SELECT count(*) FROM _events"), 1);
    assert_eq!(admin.count("SELECT sum(length(data)) FROM _events"), 8);
    assert_eq!(admin.count(&format!("SELECT count(*) FROM _events WHERE subject = '{stream}'")), 0);

    admin.append(admin.stream("within the limit"), &[b"the last event"]).unwrap();
    let following = admin.call(Request::Follow(FollowRequest::default())).unwrap();
    let (mut payload, mut sent) = (following.payload.unwrap(), Vec::new());
    let contains = |bytes: &[u8], part: &[u8]| memchr::memmem::find(bytes, part).is_some();
    while !contains(&sent, b"the last event") {
        sent.extend(next_chunk(&mut *payload, 1 << 18).unwrap().unwrap());
    }
    assert!(!contains(&sent, &admin.ledger()[0].encode()));

    let other = client(&admin.engine, "other", 2, Role::Admin);
    assert_eq!(code(other.verify(ledger)), ErrorCode::StreamNotFound);
    assert_eq!((other.ledger(), other.sign().unwrap().size), (vec![], 0));
}

/// A proof is reported for every subject in its block, and needs a person if a read does.
#[test]
fn proofs_are_audited_reads() {
    let admin = root(&signing(memory()));
    let stream = admin.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    admin.pack_blocks("");
    for block in [&["p/0"][..], &["p/1", "p/2"], &["p/3"]] {
        let events = Vec::from_iter(block.iter().map(|name| NewEvent::new("x").subject(*name)));
        admin.append_with(stream, ANY, &EventBatch::from_events(events).unwrap(), NO_KEY).unwrap();
    }
    admin.sign().unwrap();
    let ann = client(&admin.engine, "ann", 1, Role::Reader);
    assert_eq!(ann.proven(stream, 2).unwrap().subject.unwrap(), "p/2");
    let sql = "SELECT subject, seen, principal, operation FROM _access \
               WHERE subject IN ('p/0', 'p/1', 'p/2', 'p/3') ORDER BY subject";
    assert_eq!(run(&admin, sql, &[]), ["p/1 certain ann prove", "p/2 certain ann prove"]);
    assert_eq!(code(ann.raw_records(true)), ErrorCode::PermissionDenied);
    let portal = Client { caller: admin.caller.requiring_actor(true).into(), ..admin };
    assert_eq!(code(portal.proven(stream, 2)), ErrorCode::PermissionDenied);
    assert_eq!(code(portal.raw_records(true)), ErrorCode::PermissionDenied);
}

/// After a tenant's deletion, an auditor can still extend its checkpoint and prove the deletion.
#[test]
fn the_ledger_outlives_its_tenant() {
    let admin = root(&signing(memory()));
    let stream = fill_streams(&admin, 1)[0];
    let before = admin.sign().unwrap();
    admin.delete_tenant(1).unwrap();
    let auditor = client(&admin.engine, "eve", 1, Role::Auditor);
    assert_prefixes(&auditor, &[before, auditor.sign().unwrap()]);
    let deletion = auditor.proven(auditor.id_of("_audit").unwrap(), 0).unwrap().data;
    assert!(String::from_utf8_lossy(&deletion).contains("tenant_deleted"));
    assert_eq!(auditor.raw_records(true).unwrap(), [deletion]);
    assert_eq!(code(admin.proven(stream, 0)), ErrorCode::TenantNotFound);
}

/// A backup that copies only heads adds no audit record, which would need another head in turn.
#[test]
fn backups_do_not_keep_the_ledger_growing() {
    let admin = root(&signing(memory()));
    fill_streams(&admin, 1);
    let (from_index, signed) = (admin.engine.position() + 1, admin.sign().unwrap());
    admin.call(Request::ReadLog(ReadLogRequest { from_index, ..Default::default() })).unwrap();
    assert_eq!(admin.sign().unwrap(), signed);
}

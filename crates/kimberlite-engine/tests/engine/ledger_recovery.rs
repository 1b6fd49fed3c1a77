//! The ledger across restarts, crashes, damage and restores.

use std::fs;
use std::io::Write;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_log::{DiskFault, FaultyDisk, UnsyncedWrites};
use kimberlite_proof::{LedgerEntry, Restore};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BLOCK_MAGIC, BlockHeader, content_hash};
use kimberlite_wire::*;

use crate::damage::flip;
use crate::ledger::{append_blocks, assert_prefixes, fill_streams};
use crate::state::{names, on, segments_only};
use crate::support::ledger::signing;
use crate::support::*;

fn admin(disk: &FaultyDisk) -> Client {
    let engine = Engine::open(on(disk)).unwrap();
    engine.ensure_tenant(1).unwrap();
    root(&signing(engine))
}

/// A start from a checkpoint and a full replay give the same signatures and proofs, add no heads,
/// and remember a restore.
#[test] // slow
fn replay_matches_checkpoints() {
    let disk = FaultyDisk::new(1);
    let first = admin(&disk);
    let streams = fill_streams(&first, 300);
    first.sign().unwrap();
    append_blocks(&first, streams[7], 600);
    let tree_size = first.sign().unwrap().size;
    first.create_tenant(2).unwrap();
    first.delete_tenant(2).unwrap();
    let deleted = |engine: &Engine| client(engine, "eve", 2, Role::Auditor).sign().unwrap();
    assert_eq!(deleted(&first.engine).size, 1);
    let observe = |by: &Client| {
        by.engine.record_restore([9; 16]).unwrap();
        let signed = by.sign_with(100, 0).unwrap();
        by.proven(streams[7], 300).unwrap();
        let proofs = [0, 1, 300, 600].map(|offset| by.proof(streams[7], offset, 0).unwrap());
        (signed.checkpoint, signed.consistency, proofs, deleted(&by.engine))
    };
    let expected = observe(&first);
    let restore = Restore { previous_log_id: [9; 16], tree_size };
    assert_eq!(first.ledger()[tree_size as usize], LedgerEntry::Restore(restore));
    assert_eq!(expected.3.size, 2);
    first.engine.close();
    assert_eq!(observe(&admin(&segments_only(&disk))), expected);
    // A replay would fail at this damage, so the next start must use a checkpoint.
    flip(&disk, b"s150");
    assert!(Engine::open(on(&segments_only(&disk))).is_err());
    assert_eq!(observe(&admin(&disk)), expected);
}

/// Whichever disk operation fails, the recovered ledger extends every checkpoint that was returned.
#[test] // slow
fn failures_never_fork_the_ledger() {
    let prepared = FaultyDisk::new(2);
    let streams = fill_streams(&admin(&prepared), 3);
    for fault in [DiskFault::Crash, DiskFault::Error, DiskFault::Full] {
        for operation in 0.. {
            let disk = prepared.duplicate();
            let (before, mut signed) = (admin(&disk), Vec::new());
            let failing = disk.operations() + operation;
            disk.fail_at(failing, fault);
            for stream in &streams {
                signed.extend(before.sign());
                drop(before.append(*stream, &[&[7; 30_000]]));
            }
            signed.extend(before.sign());
            if disk.operations() <= failing {
                assert!(signed.len() == 4 && operation > 10);
                break;
            }
            let after = admin(&disk.power_cycle(UnsyncedWrites::Random));
            signed.push(after.sign().unwrap());
            assert_prefixes(&after, &signed);
            for stream in after.list(0, 0).unwrap().streams {
                after.proven(stream.stream_id, stream.next_offset - 1).unwrap();
            }
        }
    }
}

/// A read-only copy serves the ledger but signs nothing, even if it has the key.
#[test]
fn read_only_copies_never_sign() {
    let disk = FaultyDisk::new(3);
    let writable = admin(&disk);
    let stream = fill_streams(&writable, 1)[0];
    let signed = writable.sign().unwrap();
    let copy =
        root(&signing(Engine::open(EngineOptions { read_only: true, ..on(&disk) }).unwrap()));
    assert_prefixes(&copy, &[signed]);
    assert_eq!(code(copy.sign()), ErrorCode::PermissionDenied);
    assert_eq!(code(copy.proven(stream, 0)), ErrorCode::PermissionDenied);
}

/// A restore creates no ledger.
#[test]
fn restores_without_a_ledger_write_nothing() {
    let engine = memory();
    let position = engine.position();
    engine.record_restore([9; 16]).unwrap();
    assert_eq!(engine.position(), position);
}

/// Changes the last byte of a stored event and recomputes its block's checksums.
fn forge(disk: &FaultyDisk, event: &[u8], with_content_hash: bool) {
    for name in names(disk, "segment-") {
        let mut bytes = disk.content(&name).unwrap();
        let Some(at) = memchr::memmem::find(&bytes, event) else { continue };
        bytes[at + event.len() - 1] ^= 1;
        let start = bytes[..at].windows(4).rposition(|w| w == BLOCK_MAGIC).unwrap();
        let mut header = BlockHeader::decode(&bytes[start..]).unwrap();
        let body = &bytes[start + BLOCK_HEADER_BYTES..][..header.body_len as usize];
        header.body_crc = crc32c::crc32c(body);
        header.content = if with_content_hash { content_hash(body) } else { header.content };
        bytes[start..][..BLOCK_HEADER_BYTES].copy_from_slice(&header.encode());
        return disk.set_content(&name, &bytes);
    }
    panic!("no segment contains the event");
}

/// Edits with valid checksums give CORRUPTION, never an invalid proof or a second history.
#[test]
fn edited_files_are_not_signed() {
    let disk = FaultyDisk::new(4);
    let admin = admin(&disk);
    let streams = fill_streams(&admin, 260);
    admin.append(streams[0], &[b"first secret"]).unwrap();
    admin.append(streams[1], &[b"second secret"]).unwrap();
    let signed = admin.sign().unwrap();
    forge(&disk, b"first secret", false);
    forge(&disk, b"second secret", true);
    forge(&disk, &admin.ledger()[5].encode(), true);
    for (stream, offset) in [(0, 1), (1, 0), (1, 1), (2, 0)] {
        assert_eq!(code(admin.proven(streams[stream], offset)), ErrorCode::Corruption);
    }
    assert_eq!(code(admin.sign_with(0, 100)), ErrorCode::Corruption);
    assert_eq!(admin.sign().unwrap(), signed);
    admin.proven(streams[0], 0).unwrap();
}

/// A stored ledger keeps producing the same signed proof, with and without its checkpoints. With
/// KIMBERLITE_WRITE_FIXTURE set, a missing fixture is created.
#[test]
fn the_stored_format_does_not_change() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures/ledger");
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        write_fixture(&fixture);
    }
    for keeps_checkpoints in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        for file in fs::read_dir(directory.path()).unwrap().map(Result::unwrap) {
            if !keeps_checkpoints && file.file_name().to_string_lossy().starts_with("state-") {
                fs::remove_file(file.path()).unwrap();
            }
        }
        let storage = Storage::Folder(directory.path().into());
        let admin = root(&signing(open(EngineOptions { storage, ..small() })));
        assert_eq!(admin.sign().unwrap().size, 260);
        let proof = admin.proof(admin.id_of("s0").unwrap(), 0, 0).unwrap();
        assert!(proof.lines().eq(fs::read_to_string(fixture.join("proof.txt")).unwrap().lines()));
    }
}

fn write_fixture(fixture: &Path) {
    let disk = FaultyDisk::new(5);
    let admin = admin(&disk);
    let streams = fill_streams(&admin, 10);
    for _ in 0..26 {
        streams.iter().for_each(|stream| append_blocks(&admin, *stream, 1));
        admin.sign().unwrap();
    }
    fs::create_dir_all(fixture.join("database")).unwrap();
    fs::write(fixture.join("proof.txt"), admin.proof(streams[0], 0, 0).unwrap()).unwrap();
    admin.engine.close();
    for name in
        ["segment-", "footer-", "index-", "state-"].iter().flat_map(|kind| names(&disk, kind))
    {
        let file = fs::File::create(fixture.join(format!("database/{name}.gz"))).unwrap();
        let mut packed = GzEncoder::new(file, Compression::best());
        packed.write_all(&disk.content(&name).unwrap()).unwrap();
        packed.finish().unwrap();
    }
}

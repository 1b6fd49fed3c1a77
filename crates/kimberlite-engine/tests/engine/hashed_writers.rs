//! The hash chain covers the writer of events without attributes, in a database that signs.

use bytes::Bytes;
use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::block::BLOCK_MAGIC;
use kimberlite_wire::*;
use memchr::memmem;

use crate::state::{names, on, segments_only};
use crate::support::*;

impl Client {
    fn execute(&self, request: Tagged<Request>) -> Tagged<Response> {
        let done = self.engine.execute(&self.caller, request, Bytes::new(), None, false);
        block_on(done).unwrap().split().0
    }

    /// Creates a stream as the clients of this release do.
    fn hashed_stream(&self, name: &str) -> u64 {
        let request = CreateStreamRequest { name: name.into(), data_class: 1 };
        self.execute(Tagged::from(Request::CreateStream(request)).with(tag::HASHES_WRITERS, true));
        self.id_of(name).unwrap()
    }

    fn unhashed_writers(&self, name: &str) -> u64 {
        let request = VerifyRequest { stream_id: self.id_of(name).unwrap() };
        let Tagged { body, tags } = self.execute(Request::Verify(request).into());
        assert!(matches!(body, Response::Verify(VerifyResponse { valid: true, .. })), "{name}");
        tags.get(tag::UNHASHED_WRITERS).unwrap()
    }

    /// Appends a small event and a large one, which take different paths to their blocks.
    fn append_both(&self, name: &str) {
        for data in [&b"small"[..], &[7; 20_000]] {
            self.append(self.id_of(name).unwrap(), &[data]).unwrap();
        }
    }
}

/// Writers are hashed while the database signs, unless a policy packs the blocks. A stream that
/// asked for it then keeps that without the key, whether or not it starts from a checkpoint.
#[test]
fn streams_keep_their_choice() {
    let disk = FaultyDisk::new(1);
    let admin = root(&open(on(&disk)));
    admin.hashed_stream("unsigned");
    ledger::signing(admin.engine.clone());
    admin.stream("released");
    admin.pack_blocks("packed");
    for name in ["hashed", "packed", "released"] {
        admin.hashed_stream(name);
    }
    let append_and_count = |admin: &Client| {
        ["hashed", "unsigned", "released", "packed"].map(|name| {
            admin.append_both(name);
            admin.unhashed_writers(name)
        })
    };
    assert_eq!(append_and_count(&admin), [0, 0, 0, 2]);
    assert_eq!(admin.unhashed_writers("_audit"), 0);
    admin.sign().unwrap();
    let proven = admin.proven(admin.id_of("hashed").unwrap(), 0).unwrap();
    assert_eq!(proven.written_by.as_deref(), Some(admin.caller.principal()));
    admin.engine.close();
    for disk in [disk.duplicate(), segments_only(&disk)] {
        assert_eq!(append_and_count(&root(&open(on(&disk)))), [0, 2, 2, 4]);
    }
}

/// A database that does not sign creates plain streams, whose blocks are smaller.
#[test]
fn without_a_key_streams_are_plain() {
    let disk = FaultyDisk::new(1);
    let admin = root(&open(on(&disk)));
    admin.hashed_stream("s");
    admin.engine.close();
    let (options, mut numbers) = (kimberlite_log::LogOptions::default(), Vec::new());
    kimberlite_log::open(std::sync::Arc::new(disk.duplicate()), options, &mut |entry, _| {
        numbers.extend(entry.command().get(1).copied());
        Ok(())
    })
    .unwrap();
    assert_eq!(numbers.into_iter().max(), Some(3));
}

/// Readers get the hashed name, whichever number the header has, and an edit of either one fails
/// the verification, even with corrected checksums.
#[test]
fn an_edited_writer_fails_verification() {
    for edits_name in [false, true] {
        let disk = FaultyDisk::new(1);
        let engine = ledger::signing(open(on(&disk)));
        let [ann, bob] = ["ann", "bob"].map(|name| client(&engine, name, 1, Role::Writer));
        bob.append(bob.stream("other"), &[b"gives bob number 1"]).unwrap();
        let stream_id = ann.hashed_stream("trades");
        ann.append(stream_id, &[b"<trade>"]).unwrap();

        let name = &names(&disk, "segment-")[0];
        let mut bytes = disk.content(name).unwrap();
        let at = memmem::find(&bytes, b"<trade>").unwrap();
        let start = memmem::rfind(&bytes[..at], &BLOCK_MAGIC).unwrap();
        let block = &mut bytes[start..];
        if edits_name {
            let end = 128 + u32::from_le_bytes(*block[12..].first_chunk().unwrap()) as usize;
            block[end - 3..end].copy_from_slice(b"bob");
            let crc = crc32c::crc32c(&block[128..end]);
            block[16..20].copy_from_slice(&crc.to_le_bytes());
        } else {
            block[60] = 1;
        }
        let crc = crc32c::crc32c(&block[8..128]);
        block[4..8].copy_from_slice(&crc.to_le_bytes());
        disk.set_content(name, &bytes);

        let by_ann = ann.count("SELECT count(*) FROM trades WHERE written_by = 'ann'");
        assert_eq!((by_ann, ann.verify(stream_id).unwrap().valid), ((!edits_name).into(), false));
    }
}

/// The recorded directory has the command, its checkpoint section, and a run of format 2 for a
/// compacted segment. A read-only database has a ready index only if it accepts the run.
#[test]
fn the_fixture_opens() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/hashed-writers");
    unpack(fixture.as_ref(), folder.path());
    let options = EngineOptions::folder(folder.path());
    let admin = root(&Engine::open(EngineOptions { read_only: true, ..options.clone() }).unwrap());
    assert_eq!(admin.count("SELECT count(*) FROM _indexes WHERE ready"), 1);
    let admin = root(&open(options));
    admin.append_both("trades");
    assert_eq!((admin.unhashed_writers("trades"), admin.engine.rejected_checkpoints()), (0, 0));
}

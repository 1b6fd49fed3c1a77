//! Searches every file for what an erased subject leaves, with decoders of the test's own.

use std::collections::BTreeSet;
use std::sync::Arc;

use kimberlite_engine::KeyRing;
use kimberlite_log::{
    Disk, EncryptedDisk, EntryDraft, EntryKind, FaultyDisk, LogOptions, LogWriter, segment_file,
};
use kimberlite_testbed::with_decompressed;
use kimberlite_wire::block::{BlockDraft, content_hash, write_block};
use kimberlite_wire::sha256::Sha256;
use kimberlite_wire::*;
use siphasher::sip::SipHasher13;

use super::mentions::{note, wait_for_footers};
use super::site::*;
use crate::state::names;
use crate::support::*;

const SUBJECT: &str = "patient/erased";
const TIME_NS: i64 = 500_000_000_000_000_000;
const MARKERS: [&str; 6] =
    [SUBJECT, "secret-data", "secret-type", "secret-id", "secret-meta", "secret-void"];

fn number(bytes: &[u8], at: usize, len: usize) -> usize {
    bytes[at..at + len].iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let number = bytes.split_off(..=bytes.iter().position(|byte| *byte < 0x80).unwrap()).unwrap();
    number.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f))
}

/// The keys in a run and its parts, each with a major and a minor part; none for a part itself.
pub fn run_keys(disk: &dyn Disk, name: &str) -> Vec<(u64, u64)> {
    if name.matches('-').count() > 2 {
        return Vec::new();
    }
    let part = |entry: &[u8], at| {
        let (start, len) = (number(entry, at, 8), number(entry, at + 8, 4));
        let file = if start >> 36 == 0 { name.into() } else { format!("{name}-{}", start >> 36) };
        content(disk, &file)[start % (1 << 36)..][..len].to_vec()
    };
    let parts_in = |entries: Vec<u8>| Vec::from_iter(entries.chunks(40).map(|it| part(it, 24)));
    let mut keys = Vec::new();
    for page in parts_in(part(&content(disk, name), 80)).into_iter().flat_map(parts_in) {
        let (mut page, mut major, mut minor) = (&page[..], 0, 0);
        if let Some(copies) = page.strip_prefix(&[0; 3]) {
            page = copies;
            for _ in 0..2 {
                let len = varint(&mut page);
                page = &page[len as usize..];
            }
        }
        while !page.is_empty() {
            let [step, next, len] = [0; 3].map(|_| varint(&mut page));
            (major, minor) = (major + step, if step == 0 { minor + next } else { next });
            keys.push((major, minor));
            page = &page[len as usize..];
        }
    }
    keys
}

/// The top 24 bits of the keys of spellings, which count as the field 1.
pub const SPELLING_KEYS: u64 = 0x08_0001;

/// Whether a key belongs to a declared field.
pub fn is_field_key((major, _): &(u64, u64)) -> bool {
    major >> 56 == 8 && major >> 40 != SPELLING_KEYS
}

fn content(disk: &dyn Disk, name: &str) -> Vec<u8> {
    let file = disk.open_for_reading(name).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_at(0, &mut bytes).unwrap();
    bytes
}

/// The major part of a key. The hash's secret comes from the header of the last segment.
fn major(disk: &dyn Disk, kind: u64, value: &[u8]) -> u64 {
    let last = disk.list().unwrap().into_iter().filter(|name| name.starts_with("segment-")).max();
    let (header, mut digest) = (content(disk, &last.unwrap()), Sha256::new());
    [&header[16..32], &header[12..16]].iter().for_each(|part| digest.update(part));
    kind << 56 | SipHasher13::new_with_key(digest.finish().first_chunk().unwrap()).hash(value) >> 24
}

/// The keys of the secret event's attributes.
fn secret_keys(disk: &dyn Disk, stream_id: u64) -> [(&'static str, (u64, u64)); 5] {
    let (period, key) = (TIME_NS.abs_diff(i64::MIN) >> 42, |kind, value: &str| {
        (major(disk, kind, value.as_bytes()), stream_id)
    });
    [
        ("subject", key(2, SUBJECT)),
        ("type", key(3, "secret-type")),
        ("id", key(4, "secret-id")),
        ("period", (6 << 56 | period, stream_id)),
        ("stream's period", (7 << 56 | stream_id, period)),
    ]
}

fn decrypted(disk: FaultyDisk, keys: Option<&KeyRing>) -> Arc<dyn Disk> {
    match keys {
        Some(keys) => Arc::new(EncryptedDisk::new(Arc::new(disk), keys.clone()).unwrap()),
        None => Arc::new(disk),
    }
}

/// Also returns the blocks and payload checksums of all entries, which packing may encode.
fn open_log(disk: Arc<dyn Disk>) -> (LogWriter, Vec<u8>) {
    let (options, mut bytes) =
        (LogOptions { segment_bytes: 1 << 16, ..Default::default() }, Vec::new());
    let opened = kimberlite_log::open(disk, options, &mut |entry, _| {
        bytes.extend(
            entry.rows().flat_map(|row| [row.count, row.digest]).flat_map(u32::to_le_bytes),
        );
        bytes.extend_from_slice(entry.blocks());
        Ok(())
    });
    (opened.unwrap().0, bytes)
}

/// What was found, and in which kind of file.
fn search(
    disk: Arc<dyn Disk>,
    needles: &[(String, Vec<u8>)],
    streams: [u64; 2],
) -> BTreeSet<String> {
    let (mut files, mut found) = (Vec::new(), BTreeSet::new());
    for name in disk.list().unwrap() {
        let bytes = content(&*disk, &name);
        if name.starts_with("index-") {
            let keys = run_keys(&*disk, &name);
            for id in streams {
                let listed = secret_keys(&*disk, id).into_iter().filter(|it| keys.contains(&it.1));
                found.extend(listed.map(|(what, _)| format!("{what} {id} in index")));
            }
            // Only the secret event has the indexed field.
            found
                .extend(keys.iter().find(|key| is_field_key(key)).map(|_| "field in index".into()));
        }
        files.push((name.split('-').next().unwrap().to_string(), with_decompressed(&bytes)));
    }
    files.push(("entries".into(), open_log(disk).1));
    for (kind, bytes) in files {
        let present = needles.iter().filter(|(_, needle)| contains(&bytes, needle));
        found.extend(present.map(|(what, _)| format!("{what} in {kind}")));
    }
    found
}

/// Writes an entry of a superseded epoch, as a deposed leader leaves it.
fn write_void_entry(disk: Arc<dyn Disk>, stream_id: u64) {
    let batch = EventBatch::from_events([event(SUBJECT, "secret-void")]).unwrap();
    let (content, body_crc, timestamp_ns) = (content_hash(batch.payload()), batch.crc(), START_NS);
    let block = BlockDraft {
        tenant_id: 1,
        stream_id,
        first_offset: 900,
        timestamp_ns,
        count: 1,
        content,
        body_crc,
    };
    let mut entry = EntryDraft {
        epoch: 1,
        ordinal: 1,
        timestamp_ns,
        block_count: 1,
        ..EntryDraft::of_kind(EntryKind::Append)
    };
    write_block(&mut entry.blocks, &[0; 32], &block, batch.payload());
    open_log(disk).0.commit(&[entry]).unwrap();
}

/// Appends the subject's events, and returns the bytes that betray them.
fn plant(site: &Site, streams: [u64; 2]) -> Vec<(String, Vec<u8>)> {
    let mut needles = Vec::from(MARKERS.map(|marker| (marker.to_string(), marker.into())));
    let secret =
        event(SUBJECT, r#"{"mrn":"secret-data"}"#).event_type("secret-type").event_id("secret-id");
    let both = [secret.time_ns(TIME_NS).metadata(r#"{"secret-meta":1}"#), event("other", "[]")];
    let (batch, producer) =
        (EventBatch::from_events(&both).unwrap(), site.open_producer().unwrap());
    needles.push(("payload CRC".into(), [2, batch.crc()].map(u32::to_le_bytes).concat()));
    for stream in streams {
        site.append_with(stream, ANY, &batch, key(producer, stream, 0)).unwrap();
        let block = site.raw_read(stream, 0, 1 << 18).unwrap();
        let salt = 5 + memchr::memmem::find(&block, &[126, 16, 0, 0, 0]).unwrap();
        needles.push((format!("salt {stream}"), block[salt..salt + 16].to_vec()));
        needles.push((format!("body CRC {stream}"), block[12..20].to_vec()));
    }
    needles
}

#[test] // slow
fn an_erasure_leaves_nothing_in_any_file() {
    let ring = KeyRing::parse(&"7".repeat(64)).unwrap();
    for (keys, compresses) in [(None, false), (None, true), (Some(&ring), true)] {
        let site = Site::open(FaultyDisk::new(1), START_NS, keys);
        let (streams, filler) =
            ([site.stream("separate"), site.packed_stream("packed")], site.stream("filler"));
        ["separate", "packed"]
            .iter()
            .for_each(|name| _ = site.set_index(name, "mrn", false).unwrap());
        let needles = plant(&site, streams);
        // Enough segments for a merged run, and one apart for the void entry.
        (0..36).for_each(|_| site.write(filler, &[NewEvent::new([b'x'; 40_000])]));
        site.engine.close();
        write_void_entry(decrypted(site.disk.clone(), keys), streams[0]);
        let site = Site::open(site.disk.restart(), START_NS, keys);
        (0..4).for_each(|_| site.write(filler, &[NewEvent::new([b'x'; 40_000])]));
        if compresses {
            site.engine.compress_now(std::time::Duration::ZERO, &mut |_, _| true).unwrap();
            let first = decrypted(site.disk.duplicate(), keys).open(&segment_file(1)).unwrap();
            assert!(first.len().unwrap() < 8_000, "the segment with the subject is compressed");
        }

        let residue = || search(decrypted(site.disk.duplicate(), keys), &needles, streams);
        let stored = needles
            .iter()
            .flat_map(|(what, _)| ["segment", "entries"].map(|kind| format!("{what} in {kind}")));
        let hashes = streams.iter().flat_map(|id| {
            let kinds = ["subject", "type", "id", "period", "stream's period"];
            kinds.map(|what| format!("{what} {id} in index"))
        });
        let mut expected = BTreeSet::from_iter(stored.chain(hashes));
        expected.extend(["payload CRC in state".into(), "field in index".into()]);
        // Next to an encrypted segment's padding, request rows are coded, and found only in entries.
        expected.retain(|what| !(compresses && keys.is_some() && what == "payload CRC in segment"));
        assert_eq!(residue(), expected);
        assert_eq!(site.stores(SUBJECT), keys.is_none());

        let done = site.erase(of_subject(SUBJECT)).unwrap();
        assert_eq!((done.erased, done.shared, done.unsalted), (2, 1, 0));
        site.compact();
        assert_eq!(residue(), BTreeSet::new());
        assert_eq!([site.texts("separate"), site.texts("packed")], ["-[]"; 2]);
        site.engine.close();
        assert_eq!(residue(), BTreeSet::new());
    }
}

/// Runs list the words of an audit record only as long as the record itself is stored.
#[test]
fn words_leave_the_index_with_their_records() {
    /// The hash of the words `patient` and `7` in sequence.
    const PAIR: u32 = 1_213_841_235;
    let site = Site::new(1);
    let (stream_id, filler) = (site.id_of("_audit").unwrap(), site.stream("filler"));
    note(&site, "about patient/7");
    (0..40).for_each(|_| _ = site.append(filler, &[&[0; 30_000]]).unwrap());
    let listing = || {
        wait_for_footers(&site.disk);
        let key = (major(&site.disk, 5, &PAIR.to_le_bytes()), stream_id);
        let runs = names(&site.disk, "index-").into_iter();
        runs.filter(|run| run_keys(&site.disk, run).contains(&key)).count()
    };
    assert_eq!(listing(), 1);
    site.policy(SetPolicyRequest { stream_id, ..expiring("", 1) });
    site.pass_hours(2);
    site.expire().unwrap();
    site.compact();
    assert_eq!((listing(), site.stores("patient/7")), (0, false));
}

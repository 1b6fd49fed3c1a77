//! Searches every file for what an erased subject leaves, with decoders of the test's own.

use std::collections::BTreeSet;
use std::sync::Arc;

use kimberlite_engine::KeyRing;
use kimberlite_log::{
    AttributeFilter, Disk, EncryptedDisk, EntryDraft, EntryKind, FaultyDisk, LogOptions, LogWriter,
    segment_file,
};
use kimberlite_testbed::with_decompressed;
use kimberlite_wire::block::{BlockDraft, content_hash, write_block};
use kimberlite_wire::*;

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

/// The keys in a footer's attribute list.
fn footer_keys(footer: &[u8]) -> Vec<u32> {
    let directory = number(footer, 112, 4);
    if directory == 0 {
        return Vec::new();
    }
    assert_eq!(number(footer, directory, 4), 1, "the list has one page");
    let page = &footer[directory - number(footer, directory + 12, 4)..directory];
    let varints = page.split_inclusive(|byte| *byte < 0x80);
    let values = varints.map(|v| v.iter().rev().fold(0, |n, byte| n << 7 | u32::from(byte & 0x7f)));
    let mut keys = vec![number(footer, directory + 8, 4) as u32];
    values.step_by(2).skip(1).for_each(|step| keys.push(keys[keys.len() - 1] + step));
    keys
}

fn key_in(stream_id: u64, hash: u32) -> u32 {
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    let product = u128::from(stream_id ^ MULTIPLIER.rotate_left(32)) * u128::from(MULTIPLIER);
    hash.wrapping_add((product ^ product >> 64) as u32)
}

/// The keys of the subject and of the period of its time.
fn secret_keys(stream_id: u64) -> [(&'static str, u32); 2] {
    let period = (TIME_NS.abs_diff(i64::MIN) >> 42) as u32;
    [("hash", AttributeFilter::hash_subject(SUBJECT.as_bytes())), ("period", period)]
        .map(|(what, hash)| (what, key_in(stream_id, hash)))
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
        let file = disk.open_for_reading(&name).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(0, &mut bytes).unwrap();
        if name.starts_with("footer-") {
            for (id, keys) in streams.map(|id| (id, secret_keys(id))) {
                let listed = keys.iter().filter(|(_, key)| footer_keys(&bytes).contains(key));
                found.extend(listed.map(|(what, _)| format!("{what} {id} in {}", &name[..8])));
            }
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
    let secret = event(SUBJECT, "secret-data").event_type("secret-type").event_id("secret-id");
    let both =
        [secret.time_ns(TIME_NS).metadata(r#"{"secret-meta":1}"#), event("other", "survivor")];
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

#[test]
fn an_erasure_leaves_nothing_in_any_file() {
    let ring = KeyRing::parse(&"7".repeat(64)).unwrap();
    for (keys, compresses) in [(None, false), (None, true), (Some(&ring), true)] {
        let site = Site::open(FaultyDisk::new(1), START_NS, keys);
        let (streams, filler) =
            ([site.stream("separate"), site.packed_stream("packed")], site.stream("filler"));
        let needles = plant(&site, streams);
        // Enough segments for a footer of the second level, and one apart for the void entry.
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
        let hashes = streams
            .iter()
            .flat_map(|id| [0, 1].map(|level| format!("{id} in footer-{level}")))
            .flat_map(|place| ["hash", "period"].map(|what| format!("{what} {place}")));
        let mut expected = BTreeSet::from_iter(stored.chain(hashes));
        expected.insert("payload CRC in state".into());
        // Next to an encrypted segment's padding, request rows are coded, and found only in entries.
        expected.retain(|what| !(compresses && keys.is_some() && what == "payload CRC in segment"));
        assert_eq!(residue(), expected);
        assert_eq!(site.stores(SUBJECT), keys.is_none());

        let done = site.erase(of_subject(SUBJECT)).unwrap();
        assert_eq!((done.erased, done.shared, done.unsalted), (2, 1, 0));
        site.compact();
        assert_eq!(residue(), BTreeSet::new());
        assert_eq!([site.texts("separate"), site.texts("packed")], ["-survivor"; 2]);
        site.engine.close();
        assert_eq!(residue(), BTreeSet::new());
    }
}

/// Footers list the words of an audit record only as long as the record itself is stored.
#[test]
fn words_leave_the_footers_with_their_records() {
    /// The hash of the words `patient` and `7` in sequence.
    const PAIR: u32 = 1_213_841_235;
    let site = Site::new(1);
    let (stream_id, filler) = (site.id_of("_audit").unwrap(), site.stream("filler"));
    note(&site, "about patient/7");
    (0..40).for_each(|_| _ = site.append(filler, &[&[0; 30_000]]).unwrap());
    let listing = || {
        wait_for_footers(&site.disk);
        let footers =
            names(&site.disk, "footer-").into_iter().filter_map(|n| site.disk.content(&n));
        footers.filter(|footer| footer_keys(footer).contains(&key_in(stream_id, PAIR))).count()
    };
    assert_eq!(listing(), 2);
    site.policy(SetPolicyRequest { stream_id, ..expiring("", 1) });
    site.pass_hours(2);
    site.expire().unwrap();
    site.compact();
    assert_eq!((listing(), site.stores("patient/7")), (0, false));
}

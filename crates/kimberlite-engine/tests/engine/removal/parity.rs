//! Parity files repair damage anywhere in a complete segment, without a copy and without loss.

use std::sync::Arc;
use std::time::Duration;

use kimberlite_engine::KeyRing;
use kimberlite_log::{Disk, EncryptedDisk, FaultyDisk, repair_from_parity, segment_file};
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;

use super::damage::{flip, request, restarted, second_tenant, settled, site_with_filler};
use super::site::*;
use crate::state::{names, segments_only};
use crate::support::*;

const PARITY: &str = "parity-00000000000000000001";
const SECTOR_BYTES: usize = 4096;
/// Where an encrypted file's data begins. Its header has copies of its own.
const ENCRYPTED_DATA: usize = 8192;

fn keys() -> KeyRing {
    KeyRing::parse(&format!("{:064}", 1)).unwrap()
}

/// The first segment of this closed database is complete, and has more pages than stripes. It holds
/// commands, `_audit`, `_ledger` and the events of two tenants.
fn stored(is_compressed: bool, keys: Option<&KeyRing>) -> FaultyDisk {
    let site = Site::open(FaultyDisk::new(1), START_NS, keys);
    let other = second_tenant(&site);
    let (visits, orders) = (site.stream("visits"), other.stream("orders"));
    site.policy(SetPolicyRequest { stream_id: visits, ..Default::default() });
    site.visit(visits, "a b");
    other.visit(orders, "x y");
    let scans = site.stream("scans");
    let mut number = 0u64;
    while names(&site.disk, "segment-").len() < 2 {
        let noise = (0..40).flat_map(|part| block::content_hash(&(number + part).to_le_bytes()));
        site.write(scans, &[NewEvent::new(Vec::from_iter(noise.chain([b'.'; 200])))]);
        number += 40;
    }
    // Like a server, this lets the engine exclude earlier releases.
    site.engine.configure_index_copies(Some(false)).unwrap();
    // The next segment makes the indexer run.
    while names(&site.disk, "segment-").len() < 3 {
        site.write(scans, &[NewEvent::new([b'.'; 8_000])]);
    }
    if is_compressed {
        site.engine.compress_now(Duration::ZERO, &mut |_, _| true).unwrap();
    }
    assert_eq!(names(&site.disk, PARITY), [PARITY]);
    site.engine.close();
    site.disk.duplicate()
}

fn repair(disk: &FaultyDisk, keys: Option<&KeyRing>, dry_run: bool) -> Vec<u64> {
    repair_from_parity(decrypting(disk, keys), dry_run).unwrap()
}

fn decrypting(disk: &FaultyDisk, keys: Option<&KeyRing>) -> Arc<dyn Disk> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    match keys {
        Some(keys) => Arc::new(EncryptedDisk::new(disk, keys.clone()).unwrap()),
        None => disk,
    }
}

fn content(disk: &FaultyDisk, keys: Option<&KeyRing>, name: &str) -> Vec<u8> {
    let file = decrypting(disk, keys).open_for_reading(name).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_sparse_at(0, &mut bytes).unwrap();
    bytes
}

/// The first segment without its preallocated zeroes.
fn first_segment(disk: &FaultyDisk, keys: Option<&KeyRing>) -> Vec<u8> {
    let mut bytes = content(disk, keys, &segment_file(1));
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1);
    bytes
}

fn invert(disk: &FaultyDisk, start: usize, len: usize) {
    let mut bytes = disk.content(&segment_file(1)).unwrap();
    bytes.iter_mut().skip(start).take(len).for_each(|byte| *byte = !*byte);
    disk.set_content(&segment_file(1), &bytes);
}

/// Each parity file must describe its segment as it is now. A search for removed events would miss
/// those that an older one has in the XOR of several pages.
pub fn assert_parity_is_current(disk: &FaultyDisk, keys: Option<&KeyRing>) {
    for name in names(disk, "parity-") {
        let parity = content(disk, keys, &name);
        let segment = content(disk, keys, &name.replace("parity", "segment"));
        let len = u64::from_le_bytes(*parity[8..].first_chunk().unwrap()) as usize;
        let pages = segment[..len].chunks(SECTOR_BYTES);
        let crcs = Vec::from_iter(pages.flat_map(|page| crc32c::crc32c(page).to_le_bytes()));
        assert!(parity[80..].starts_with(&crcs), "{name}");
    }
}

fn give_up(site: &Site, dry_run: bool) -> Result<u64, Error> {
    let request =
        GiveUpBlockRequest { stream_id: site.id_of("visits").unwrap(), offset: 0, dry_run };
    call!(site, GiveUpBlock, request).map(|response| response.events)
}

/// Both tenants' requests complete, their events leave every file, and the rest is intact.
fn check_erasures(site: &Site, keys: Option<&KeyRing>) {
    let other = second_tenant(site);
    site.erase(request("ours", "a")).unwrap();
    other.erase(request("theirs", "x")).unwrap();
    assert_eq!([settled(site), settled(&other)], ["ours complete", "theirs complete"]);
    site.engine.close();
    assert_eq!(names(&site.disk, PARITY), [PARITY]);
    assert_parity_is_current(&site.disk, keys);
    for name in names(&site.disk, "") {
        let bytes = kimberlite_testbed::with_decompressed(&content(&site.disk, keys, &name));
        assert!(!contains(&bytes, b"<a>") && !contains(&bytes, b"<x>"), "{name}");
    }
    let replayed = Site::open(segments_only(&site.disk), START_NS, keys);
    assert_eq!(replayed.texts("visits"), "-<b>");
    assert_eq!(second_tenant(&replayed).texts("orders"), "-<y>");
    let streams = replayed.list(0, 0).unwrap().streams;
    assert!(streams.iter().all(|stream| replayed.verify(stream.stream_id).unwrap().valid));
}

/// A byte or a sector anywhere in a segment gets its original content back, whether the segment is
/// compressed, encrypted, both or neither.
#[test]
fn any_byte_or_sector_is_repaired() {
    for (is_compressed, is_encrypted) in
        [(true, false), (true, true), (false, false), (false, true)]
    {
        let keys = is_encrypted.then(keys);
        let keys = keys.as_ref();
        let intact = stored(is_compressed, keys);
        let original = first_segment(&intact, keys);
        assert_eq!(original[12..16] == *b"PACK", is_compressed);
        assert!(original.len() > 9 * SECTOR_BYTES);
        assert_eq!(repair(&intact, keys, false), [0u64; 0]);
        let file = intact.content(&segment_file(1)).unwrap();
        let first = if is_encrypted { ENCRYPTED_DATA } else { 0 };
        let last = file.iter().rposition(|byte| *byte != 0).unwrap();
        for start in (first..last).step_by(rounds(1_499, 7) as usize).chain([first + 70, last]) {
            for len in [1, SECTOR_BYTES] {
                let case = format!("{len} bytes at {start}: {is_compressed}, {is_encrypted}");
                let disk = intact.duplicate();
                invert(&disk, start, len);
                assert_eq!(repair(&disk, keys, false), [1], "{case}");
                assert!(first_segment(&disk, keys) == original, "{case}");
            }
        }
        let disk = intact.duplicate();
        invert(&disk, first + 100, SECTOR_BYTES);
        let damaged = disk.content(&segment_file(1));
        assert_eq!(repair(&disk, keys, true), [1]);
        assert!(disk.content(&segment_file(1)) == damaged);
        repair(&disk, keys, false);
        check_erasures(&Site::open(disk, START_NS, keys), keys);
    }
}

/// `give_up_block` repairs an open database instead of erasing anything, so no hold prevents it.
#[test]
fn repairable_blocks_are_not_given_up() {
    for keys in [None, Some(keys())] {
        let keys = keys.as_ref();
        let disk = stored(true, keys);
        invert(&disk, keys.map_or(0, |_| ENCRYPTED_DATA) + 200, SECTOR_BYTES);
        let site = Site::open(disk, START_NS, keys);
        let is_valid = || site.verify(site.id_of("visits").unwrap()).is_ok_and(|it| it.valid);
        site.hold(0, "");
        assert_eq!((give_up(&site, true).unwrap(), is_valid()), (0, false));
        assert_eq!((give_up(&site, false).unwrap(), is_valid()), (0, true));
        assert_eq!(site.engine.damage().places(), []);
        assert_eq!(code(give_up(&site, false)), ErrorCode::InvalidArgument);
        site.release();
        check_erasures(&site, keys);
    }
}

/// The scrub of a single node repairs what it finds.
#[test]
fn the_scrub_repairs_a_single_node() {
    let disk = stored(true, None);
    let original = first_segment(&disk, None);
    invert(&disk, 20_000, 1);
    let site = Site::open(disk.with_background(), START_NS, None);
    site.engine.scrubber().start().unwrap();
    wait_until("the repair", || site.engine.scrubber().stats().repairs == 1);
    wait_until("the damage is forgotten", || site.engine.damage().places().is_empty());
    assert!(first_segment(&site.disk, None) == original);
}

/// Two damaged pages of one stripe exceed the parity file. Nothing changes, and the error says so.
#[test]
fn excessive_damage_stays() {
    let disk = stored(true, None);
    invert(&disk, 200, 9 * SECTOR_BYTES);
    let damaged = disk.content(&segment_file(1));
    assert_eq!(repair(&disk, None, false), [0u64; 0]);
    let site = Site::open(disk, START_NS, None);
    let error = give_up(&site, false).unwrap_err();
    assert!(error.detail.contains("no parity file that can repair it"), "{error}");
    assert!(site.disk.content(&segment_file(1)) == damaged);
}

/// A missing or damaged parity file is written again, as after an upgrade.
#[test]
fn parity_files_are_rebuilt() {
    let intact = stored(true, None);
    for is_missing in [true, false] {
        let disk = intact.duplicate();
        match is_missing {
            true => disk.remove(PARITY).unwrap(),
            false => assert!(disk.flip(PARITY, 500, 1)),
        }
        let site = Site::open(disk.with_background(), START_NS, None);
        if !is_missing {
            site.engine.scrubber().start().unwrap();
        }
        wait_until("the parity file", || site.disk.content(PARITY) == intact.content(PARITY));
    }
}

/// The parity file of a short segment is a copy of it, but never replaces another intact version.
/// One that a longer log has left behind is deleted before anything is written.
#[test]
fn outdated_parity_files_change_nothing() {
    let site = Site::new(1);
    site.visit(site.stream("visits"), "a b");
    let site = restarted(&site);
    let shorter = site.disk.duplicate();
    site.erase(request("first", "a")).unwrap();
    settled(&site);
    let outdated = site.disk.content(PARITY).unwrap();
    assert!(contains(&outdated, b"<b>") && !contains(&outdated, b"<a>"));
    site.erase(request("second", "b")).unwrap();
    settled(&site);
    site.engine.close();
    assert!(!site.stores("<b>"));

    site.disk.set_content(PARITY, &outdated);
    shorter.set_content(PARITY, &outdated);
    assert_eq!(repair(&site.disk, None, false), [0u64; 0]);
    assert_eq!(names(&site.on(shorter).disk, PARITY), [""; 0]);
}

/// Lets a reader with removal notices pass everything so far.
fn commit_notices(site: &Site) {
    let claim = ClaimReaderRequest { name: "mail".into(), owner: 1, ..Default::default() };
    let claim = Tagged::from(Request::ClaimReader(claim)).with(tag::REMOVAL_NOTICES, true);
    block_on(site.engine.execute(&site.caller, claim, Default::default(), None, true)).unwrap();
    let place = Place::before(site.engine.position() + 1);
    let commit = CommitReaderRequest { name: "mail".into(), owner: 1, place, release: true };
    call!(site, CommitReader, commit).unwrap();
}

/// A last search that damage has stopped says so, and runs once the block is given up.
#[test]
fn a_stopped_search_names_the_damage() {
    let site = site_with_filler();
    let visits = site.stream("visits");
    site.visit(visits, "a");
    // The search waits for this reader.
    commit_notices(&site);
    site.erase(request("r", "a")).unwrap();
    site.write(visits, &[event("a", "<late>")]);
    commit_notices(&site);
    let site = restarted(&site);
    flip(&site, "<late>", 1);
    let search =
        "SELECT group_concat(name || ': ' || detail) FROM _erasures WHERE blocker = 'search'";
    let detail = site.text(search);
    assert!(detail.starts_with("damaged: ") && detail.contains("offset 1 of"), "{detail}");
    assert!(!detail.contains("by itself"), "{detail}");
    let request = GiveUpBlockRequest { stream_id: visits, offset: 1, dry_run: false };
    assert_eq!(call!(site, GiveUpBlock, request).unwrap().events, 1);
    commit_notices(&site);
    assert_eq!(settled(&site), "r complete");
}

//! Removals free a disk on which appends already fail.

use kimberlite_engine::{KeyRing, RemovalSettings};
use kimberlite_log::{Disk, FaultyDisk};
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;

use super::site::*;

/// Appends until not even the smallest event fits.
fn fill(site: &Site, stream: u64) {
    // With encryption, each small segment, footer and run still takes 12 KiB after compaction.
    site.disk.set_capacity(Some(site.disk.used() + (1280 << 10)));
    for bytes in [10_000, 500, 1] {
        while site.append(stream, &[&vec![7; bytes][..]]).is_ok() {}
    }
    site.pass_hours(1);
}

fn assert_freed(site: &Site, stream: u64) {
    for count in 0..50 {
        site.append(stream, &[&[7; 10_000]]).unwrap_or_else(|error| {
            let size = |name: String| (site.disk.content(&name).map(|bytes| bytes.len()), name);
            let files = Vec::from_iter(site.disk.list().unwrap().into_iter().map(size));
            panic!("after {count} appends: {error}\n{files:?}")
        });
    }
    assert!(site.verify(stream).unwrap().valid && site.disk.open("reserve").is_ok());
}

/// The policy is set only once the disk is full, and the process may restart before compaction.
#[test] // slow
fn expiry_frees_it() {
    let keys = KeyRing::parse(&"1f4e9a07c35b8d21".repeat(4)).unwrap();
    for (disk, keys, restarts) in [
        (FaultyDisk::new(1), None, true),
        (FaultyDisk::new(1).with_copies(), None, false),
        (FaultyDisk::new(1).with_background(), Some(&keys), false),
    ] {
        let mut site = Site::open(disk, START_NS, keys);
        let stream = site.stream("s");
        fill(&site, stream);
        site.policy(expiring("", 1));
        assert!(site.expire().unwrap().expired > 50);
        if restarts {
            site = site.on(site.disk.restart());
        }
        site.compact();
        assert_freed(&site, stream);
    }
}

/// The erasure gets its receipt, and a server does not wait hours for its next batch.
#[test]
fn an_erasure_is_compacted_at_once() {
    let site = Site::new(1);
    let stream = site.stream("s");
    fill(&site, stream);
    site.engine.configure_removal(RemovalSettings { enabled: true, ..Default::default() }).unwrap();
    assert_ne!(site.erase(at_offsets(stream, &[])).unwrap().audit_stream_id, 0);
    wait_until("compaction", || site.engine.compacted_through() == site.engine.last_removal());
    assert_freed(&site, stream);
}

/// If another program takes the released space, the error and the status name enough space.
#[test]
fn the_missing_space_is_reported() {
    let site = Site::new(1);
    let stream = site.stream("s");
    fill(&site, stream);
    site.policy(expiring("", 1));
    site.expire().unwrap();
    site.disk.set_capacity(Some(0));
    let Error { code, detail, .. } = site.engine.compact_now().unwrap_err();
    assert_eq!(code, ErrorCode::Storage);
    assert_eq!(
        site.engine.compaction_status(None, site.engine.last_removal(), false).obstacle,
        detail
    );
    let rejected = (0..1_000).find_map(|_| site.expire().err()).unwrap();
    assert!(rejected.detail.contains("free at least 16 MiB"), "{rejected}");
    let figure = detail.split_once("up to ").and_then(|(_, rest)| rest.split_once(" MiB more"));
    let missing: u64 = figure.expect(&detail).0.parse().unwrap();
    site.disk.set_capacity(Some(site.disk.used() + (missing << 20)));
    site.compact();
    assert_freed(&site, stream);
}

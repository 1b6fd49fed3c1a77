//! Compression in released databases, and its stored format.

use std::fs;
use std::time::Duration;

use kimberlite_engine::{CompressionSettings, Engine};
use kimberlite_wire::*;

use super::site::*;
use super::stored::{fixture, open_directory, save};
use crate::released::fixture::{describe, open_released};
use crate::support::*;

fn compress(engine: &Engine) {
    engine.compress_now(Duration::ZERO, &mut |_, _| true).unwrap();
}

/// A released database shows the same after compression. An upgrade does not turn that on.
#[test]
fn released_data_can_be_compressed() {
    for version in crate::released::versions() {
        let [plain, compressed] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        [&plain, &compressed].iter().for_each(|to| unpack(&version.join("closed"), to.path()));
        let configure = |enabled| {
            let (engine, mut settings) =
                (open_released(compressed.path()), CompressionSettings::default());
            settings.enabled = enabled;
            engine.configure_compression(settings).unwrap();
            engine.compactor().is_compression_enabled()
        };
        let settings = [None, Some(true), None, Some(false), None];
        let was_on = plain.path().join(".compress").exists();
        assert_eq!(settings.map(configure), [was_on, true, true, false, false]);

        compress(&open_released(compressed.path()));
        let first = |of: &tempfile::TempDir| of.path().join(kimberlite_log::segment_file(1));
        let [before, after] = [&plain, &compressed].map(|of| first(of).metadata().unwrap().len());
        assert!(after < before / 4, "{before} bytes became {after}");
        let [expected, found] = [&plain, &compressed].map(|of| describe(&open_released(of.path())));
        assert_eq!(found, expected);
    }
}

/// Chunks of every form are read from a stored segment: plain, with expired blocks, and verbatim.
/// With KIMBERLITE_WRITE_FIXTURE set, a missing fixture is created.
#[test]
fn the_compressed_format_does_not_change() {
    let fixture = fixture("compressed");
    let noise =
        (0..1100u32).flat_map(|n| block::content_hash(&n.to_le_bytes())).collect::<Vec<u8>>();
    if std::env::var_os("KIMBERLITE_WRITE_FIXTURE").is_some() && !fixture.exists() {
        let site = Site::new(1);
        let [visits, scans, old] = ["visits", "scans", "old"].map(|name| site.stream(name));
        site.write(scans, &[NewEvent::new(&noise[..])]);
        site.write(old, &[NewEvent::new([b'x'; 5_000])]);
        (0..20).for_each(|_| site.visit(visits, "a b c d"));
        site.policy(expiring("old", 1));
        site.pass_hours(1);
        site.expire().unwrap();
        site.erase(of_subject("a")).unwrap();
        site.compact();
        compress(&site.engine);
        save(&site, &fixture);
    }
    for only_segments in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        unpack(&fixture.join("database"), directory.path());
        let first = fs::read(directory.path().join(kimberlite_log::segment_file(1))).unwrap();
        assert_eq!(first[8..16], *b"\x02\0\x01\0PACK");
        let admin = open_directory(directory.path(), only_segments);
        assert_eq!(admin.texts("visits"), "-<b><c><d>".repeat(20));
        assert_eq!(admin.data(admin.id_of("scans").unwrap()), [&noise[..]]);
        let streams = admin.list(0, 0).unwrap().streams;
        assert!(streams.iter().all(|stream| admin.verify(stream.stream_id).unwrap().valid));
    }
}

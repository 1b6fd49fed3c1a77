//! A failure at every disk operation of a removal and its compaction.

use kimberlite_log::{DiskFault, UnsyncedWrites};
use kimberlite_testbed::test_size;
use kimberlite_wire::*;

use super::site::*;

const INTACT: &str = "<a><b><a><c>";

/// After the failure, the removal is either absent or whole, and a repeat completes it.
fn survives_failures(remove: fn(&Site) -> Result<(), Error>, expected: &str) {
    let prepared = Site::new(1);
    let (streams, filler) =
        ([prepared.stream("s1"), prepared.packed_stream("s2")], prepared.stream("filler"));
    prepared.policy(expiring("s", 2));
    for subjects in ["a b", "a", "c"] {
        prepared.pass_hours(2);
        streams.iter().for_each(|stream| prepared.visit(*stream, subjects));
        prepared.write(filler, &[NewEvent::new([b'x'; 40_000])]);
    }
    prepared.engine.close();
    for fault in &[DiskFault::Crash, DiskFault::Full, DiskFault::Error][..test_size(1, 3)] {
        for operation in 0.. {
            let before = prepared.on(prepared.disk.duplicate());
            let failing = before.disk.operations() + operation;
            before.disk.fail_at(failing, *fault);
            let is_removed = remove(&before).is_ok();
            let is_compacted = is_removed && before.engine.compact_now().is_ok();
            if before.disk.operations() <= failing {
                assert!(is_compacted && operation > 20);
                break;
            }
            let (after, case) =
                (before.on(before.disk.power_cycle(UnsyncedWrites::Random)), (fault, operation));
            let texts = || [after.texts("s1"), after.texts("s2")];
            assert!(
                texts() == [expected; 2] || (!is_removed && texts() == [INTACT; 2]),
                "{case:?}"
            );
            let reports_done =
                (1..=after.engine.compacted_through()).contains(&after.engine.last_removal());
            assert!(!((is_compacted || reports_done) && after.stores("<a>")), "{case:?}");
            remove(&after).unwrap();
            after.compact();
            assert!(texts() == [expected; 2] && !after.stores("<a>"), "{case:?}");
            assert!(
                [streams[0], streams[1], filler].iter().all(|s| after.verify(*s).unwrap().valid)
            );
            assert_eq!(after.engine.damage().places(), [], "{case:?}");
        }
    }
}

#[test] // slow
fn erasure() {
    survives_failures(
        |site| site.erase(of_subject("a")).map(|r| assert_eq!(r.erased, 4)),
        "-<b>-<c>",
    );
}

#[test] // slow
fn expiry() {
    survives_failures(|site| site.expire().map(drop), "<c>");
}

//! Giving up damaged blocks that no copy can repair.

use kimberlite_proof::LedgerEntry;
use kimberlite_wire::block::BLOCK_HEADER_BYTES;
use kimberlite_wire::*;

use super::damage::{flip, request, restarted, settled, site_with_filler};
use super::requests::{reapply, reopened};
use super::site::*;
use crate::support::*;

/// The distances from a single event's data to its block's header, and to the content hash there.
const HEADER: isize = -4 - BLOCK_HEADER_BYTES as isize;
const CONTENT_HASH: isize = HEADER + 64;

fn give_up(site: &Site, offset: u64, dry_run: bool) -> Result<GiveUpBlockResponse, Error> {
    let stream_id = site.id_of("visits").unwrap();
    call!(site, GiveUpBlock, GiveUpBlockRequest { stream_id, offset, dry_run })
}

/// The number of events that a successful verification reports as given up.
fn verified(site: &Site) -> u64 {
    let stream_id = site.id_of("visits").unwrap();
    let response = site.call(Request::Verify(VerifyRequest { stream_id })).unwrap();
    assert!(matches!(response.body, Response::Verify(VerifyResponse { valid: true, .. })));
    response.tags.or_default(tag::GIVEN_UP)
}

/// `visits` has a block for each of the subjects `a` to `d`. The erasure of `a` may have completed
/// and packed their segment.
fn visits(is_complete: bool) -> Site {
    let site = site_with_filler();
    let stream_id = site.stream("visits");
    ["a", "b", "c", "d"].iter().for_each(|subject| site.visit(stream_id, subject));
    site.erase(request("old", "a")).unwrap();
    if is_complete {
        assert_eq!(settled(&site), "old complete");
    }
    site
}

/// An erasure that has failed at the block passes afterwards, and all requests finish. The record
/// is no request, and survives a restart, a replay and a restore.
#[test]
fn requests_finish_once_the_block_is_given_up() {
    for is_complete in [false, true] {
        let site = restarted(&visits(is_complete));
        let backup = site.disk.duplicate();
        flip(&site, "<c>", 1);
        assert_eq!(code(site.erase(request("failed", "c"))), ErrorCode::Corruption);
        assert_eq!(site.verify(site.id_of("visits").unwrap()).unwrap().first_bad_offset, 2);

        site.erase(at_offsets(site.id_of("filler").unwrap(), &[0])).unwrap();
        let error = site.engine.compact_now().unwrap_err();
        assert!(error.detail.contains("--offset 2`"), "{error}");

        assert_eq!(give_up(&site, 2, true).unwrap().events, 1);
        assert!(!site.verify(site.id_of("visits").unwrap()).unwrap().valid);
        let done = give_up(&site, 2, false).unwrap();
        assert_eq!((done.first_offset, done.end_offset, done.events), (2, 3, 1));
        assert_eq!((site.texts("visits"), verified(&site)), ("-<b>-<d>".into(), 1));
        assert_eq!(site.engine.damage().places(), []);
        assert_eq!(give_up(&site, 2, false).unwrap().events, 0);
        let audited = site.audited().into_iter().filter(|it| it["event"] == "block_given_up");
        assert_eq!(Vec::from_iter(audited.map(|it| it["first_offset"].clone())), [2]);
        let ledger = site.ledger();
        let is_given_up = |record: &&_| matches!(record, LedgerEntry::Erase(e) if e.is_given_up());
        assert_eq!(ledger.iter().filter(is_given_up).count(), 1);

        site.erase(request("failed", "c")).unwrap();
        site.erase(request("next", "b")).unwrap();
        settled(&site);
        assert_eq!(site.count("SELECT count(DISTINCT reference_hash) FROM _erasures"), 4);
        assert_eq!(site.count("SELECT count(*) FROM _erasures WHERE blocker = 'member'"), 0);
        assert!(!site.stores("<b>") && !site.stores("<c>"));

        let restored = site.on(backup);
        reapply(&site, &restored, true);
        assert!(!restored.stores("<c>"));
        for site in reopened(&site).iter().chain([&restored]) {
            assert_eq!((site.texts("visits"), verified(site)), ("---<d>".into(), 1));
        }
    }
}

/// The chain survives damage to any one byte of a block, even to its hashes, and in the last block.
#[test] // slow
fn any_byte_of_a_block_may_be_damaged() {
    let intact = restarted(&visits(false));
    let head = intact.verify(intact.id_of("visits").unwrap()).unwrap().head;
    intact.engine.close();
    for (text, offset) in [("<c>", 2), ("<d>", 3)] {
        for distance in (HEADER..16).step_by(rounds(7, 1) as usize) {
            let site = intact.on(intact.disk.duplicate());
            flip(&site, text, distance);
            assert_eq!(give_up(&site, offset, false).unwrap().events, 1, "{text} {distance}");
            assert_eq!(site.verify(site.id_of("visits").unwrap()).unwrap().head, head);
            assert_eq!((settled(&site), verified(&site)), ("old complete".into(), 1));
        }
    }
}

/// Nothing is recorded for a block that is intact, that may be protected, or that has lost its link
/// in the chain.
#[test]
fn only_unprotected_damage_is_given_up() {
    for is_complete in [false, true] {
        let site = restarted(&visits(is_complete));
        let stream_id = site.id_of("visits").unwrap();
        flip(&site, "<d>", CONTENT_HASH);
        flip(&site, "<d>", 1);
        flip(&site, "<c>", 1);
        for (offset, expected) in [(1, ErrorCode::InvalidArgument), (4, ErrorCode::InvalidArgument)]
        {
            assert_eq!(code(give_up(&site, offset, false)), expected);
        }
        for (scope, subject) in [(stream_id, ""), (0, ""), (stream_id, "c"), (0, "c")] {
            site.hold(scope, subject);
            assert_eq!(code(give_up(&site, 2, false)), ErrorCode::Retained, "{scope} {subject}");
            site.release();
        }
        site.policy(SetPolicyRequest { stream_id, keep_for_ms: HOUR_MS, ..Default::default() });
        assert_eq!(code(give_up(&site, 2, false)), ErrorCode::Retained);
        site.pass_hours(2);
        // Only the index of a complete segment knows that the block has no other subject.
        site.hold(0, "b");
        assert_eq!(give_up(&site, 2, true).is_ok(), is_complete);
        site.release();
        assert_eq!(give_up(&site, 2, false).unwrap().events, 1);
        assert!(give_up(&site, 3, false).unwrap_err().detail.contains("destroyed its hashes"));
        assert_eq!(site.count("SELECT count(*) FROM _removals WHERE stream = 'visits'"), 2);
    }
}

/// Damage to events that await their compaction loses nothing, so no rule and no record applies.
#[test]
fn removed_blocks_are_only_replaced() {
    for is_expiry in [false, true] {
        let site = visits(true);
        if is_expiry {
            site.policy(expiring("visits", 1));
            site.pass_hours(2);
            assert!(site.expire().unwrap().expired > 0);
        } else {
            site.erase(request("next", "c")).unwrap();
        }
        site.hold(0, "");
        flip(&site, "<c>", 1);
        let error = site.engine.compact_now().unwrap_err();
        assert!(error.detail.contains("--offset 2`"), "{error}");
        assert_eq!(give_up(&site, 2, false).unwrap().events, 0);
        site.compact();
        assert_eq!(verified(&site), 0);
    }
}

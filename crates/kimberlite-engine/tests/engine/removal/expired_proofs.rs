//! Proofs and signed histories of streams that have expired ranges.

use std::sync::Arc;

use kimberlite_engine::{EngineOptions, MigrationOptions, MigrationWriter};
use kimberlite_log::FaultyDisk;
use kimberlite_proof::{EventRange, HistoryInput, HistoryReport, HistoryVerifier};
use kimberlite_wire::block::{BlockHeader, BlockView};
use kimberlite_wire::stored_block::outline;
use kimberlite_wire::*;

use super::expired_ranges::with_due_events;
use super::requests::reopened;
use super::site::*;
use crate::state::on;
use crate::support::ledger::public_key;
use crate::support::*;

/// Returns the block that a dishonest database sends instead of the one with this header, if any.
type Forgery = fn(&BlockHeader) -> Option<Vec<u8>>;

const HONEST: Forgery = |_| None;

fn sign(site: &Site) -> String {
    site.sign_with(0, 0).unwrap().checkpoint
}

/// Verifies the stream `s` as a client does, but without the audit trail.
fn verify_history(site: &Site, checkpoint: &str, forge: Forgery) -> Result<HistoryReport, Error> {
    let mut verifier = HistoryVerifier::new(checkpoint, &public_key(1), site.engine.log_id(), 1)?;
    for record in site.raw_records(false)? {
        verifier.add_record(&record)?;
        loop {
            match verifier.needs() {
                HistoryInput::Record(_) => break,
                HistoryInput::StreamName(_) => verifier.add_stream("s", DataClass::NonPhi)?,
                HistoryInput::AuditBlocks(_) => verifier.skip_stream()?,
                HistoryInput::Blocks(range) => add_block(site, &mut verifier, range, forge)?,
            }
        }
    }
    verifier.finish(START_NS)
}

fn add_block(
    site: &Site,
    verifier: &mut HistoryVerifier,
    range: EventRange,
    forge: Forgery,
) -> Result<(), Error> {
    let EventRange { stream_id, first_offset: from_offset, .. } = range;
    let read = ReadRequest { stream_id, from_offset, max_events: 1, ..Default::default() };
    let request = Tagged::from(Request::Read(read)).with(tag::EXPIRED_OUTLINES, true);
    let stored = match site.call(request) {
        Err(error) if error.code == ErrorCode::Removed => {
            return verifier.skip_expired(error.value);
        }
        response => drain(response?.payload.unwrap(), 1 << 18)?,
    };
    let header = blocks(&stored).next().unwrap().header;
    let sent = forge(&header).unwrap_or(stored);
    let (block, _) = BlockView::parse(&sent).unwrap().unwrap();
    verifier.add_block(&block)
}

fn expired(report: &HistoryReport) -> Vec<(u64, u64)> {
    report.expired.iter().map(|range| (range.first_offset, range.end_offset)).collect()
}

/// Checkpoints from before and after an expiry verify, and cover exactly the kept events.
#[test]
fn the_history_verifies_around_the_ranges() {
    let site = Site::new(1);
    with_due_events(&site, "a held b c held d");
    let before = sign(&site);
    site.expire().unwrap();
    let after = sign(&site);
    let check = |site: &Site| {
        for checkpoint in [&before, &after] {
            let report = verify_history(site, checkpoint, HONEST).unwrap();
            assert_eq!(expired(&report), [(0, 1), (2, 4), (5, 6)]);
            assert_eq!((report.events, report.unhashed_writers), (2, 0));
            assert!(report.erased.is_empty());
        }
    };
    check(&site);
    for site in reopened(&site) {
        check(&site);
        site.release();
        site.expire().unwrap();
        let report = verify_history(&site, &before, HONEST).unwrap();
        assert_eq!((expired(&report), report.events), (vec![(0, 6)], 0));
    }
}

/// An outline can neither hide an event that no record has expired, nor differ from its block.
#[test]
fn a_forged_outline_fails_verification() {
    let site = Site::new(1);
    with_due_events(&site, "held a b held");
    site.expire().unwrap();
    let checkpoint = sign(&site);
    verify_history(&site, &checkpoint, HONEST).unwrap();
    let forgeries: [(u64, &str, Forgery); 4] = [
        (0, "without a record", |it| (it.first_offset == 0).then(|| outline(it))),
        (3, "without a record", |it| (it.first_offset == 3).then(|| outline(it))),
        (1, "altered", |it| {
            let earlier = BlockHeader { timestamp_ns: it.timestamp_ns - 1, ..*it };
            (it.first_offset == 1).then(|| outline(&earlier))
        }),
        (2, "altered", |it| {
            let other = BlockHeader { content: [7; 32], ..*it };
            (it.first_offset == 2).then(|| outline(&other))
        }),
    ];
    for (offset, cause, forge) in forgeries {
        let error = verify_history(&site, &checkpoint, forge).unwrap_err();
        assert_eq!((error.code, error.value), (ErrorCode::ProofInvalid, offset), "{error}");
        assert!(error.detail.contains(cause), "{error}");
    }
}

/// A kept event's proof passes the ranges on either side, also if only expired blocks were signed
/// after it. An expired event has no proof.
#[test]
fn kept_events_have_proofs() {
    for is_signed_first in [false, true] {
        let site = Site::new(1);
        let stream = with_due_events(&site, "a held b held c");
        if is_signed_first {
            sign(&site);
        }
        site.expire().unwrap();
        sign(&site);
        let check = |site: &Site| {
            for offset in [1, 3] {
                assert_eq!(site.proven(stream, offset).unwrap().data, b"<held>");
            }
            for offset in [0, 2, 4] {
                assert_eq!(code(site.proof(stream, offset, 0)), ErrorCode::Removed, "{offset}");
            }
        };
        check(&site);
        reopened(&site).iter().for_each(check);
    }
}

/// An outline has no mark of a migration, and needs none.
#[test]
fn a_migrated_history_verifies_around_the_ranges() {
    let disk = FaultyDisk::new(1);
    let engine = EngineOptions { clock: Arc::new(ManualClock(START_NS.into())), ..on(&disk) };
    let options = MigrationOptions { engine, signs: true, ..Default::default() };
    let mut writer = MigrationWriter::open(options, None).unwrap();
    for subject in ["held", "a", "held", "b"] {
        writer.add("s", DataClass::NonPhi, START_NS / 2, &event(subject, "data")).unwrap();
    }
    writer.seal().unwrap();
    writer.close().unwrap();
    let site = Site::open(disk, START_NS, None);
    site.hold(0, "held");
    super::summaries::set_policy(&site, expiring("s", 1), &[], true).unwrap();
    assert_eq!(site.expire().unwrap().expired, 2);
    let report = verify_history(&site, &sign(&site), HONEST).unwrap();
    assert_eq!((expired(&report), report.supplied_times), (vec![(1, 2), (3, 4)], 2));
}

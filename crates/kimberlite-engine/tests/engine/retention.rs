//! Legal holds and retention policies.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_wire::ErrorCode::{InvalidArgument, LimitExceeded, PermissionDenied, Retained};
use kimberlite_wire::*;

use crate::support::*;

const DAY_MS: u64 = 86_400_000;
const HOLDS: &str = "SELECT concat_ws(' ', name, stream, subject, placed_by) FROM _holds";
const POLICIES: &str = "SELECT concat_ws(' ', stream, prefix, keep_for_ms / 86400000, locked) \
                        FROM _policies";

fn officer(engine: &Engine) -> Client {
    let admin = client(engine, "officer", 1, Role::Admin);
    Client { caller: Arc::new(admin.caller.allowing_removal(true)), ..admin }
}

fn keep(prefix: &str, days: u64) -> SetPolicyRequest {
    SetPolicyRequest { prefix: prefix.into(), keep_for_ms: days * DAY_MS, ..Default::default() }
}

fn lock(prefix: &str, days: u64) -> SetPolicyRequest {
    SetPolicyRequest { locked: true, ..keep(prefix, days) }
}

fn set(client: &Client, policy: SetPolicyRequest) -> Result<u64, Error> {
    match client.call(Request::SetPolicy(policy))?.body {
        Response::SetPolicy(done) => Ok(done.streams),
        other => panic!("{other:?}"),
    }
}

fn place(client: &Client, name: &str, stream_id: u64, subject: &str) -> Result<bool, Error> {
    let request = PlaceHoldRequest { name: name.into(), stream_id, subject: subject.into() };
    match client.call(Request::PlaceHold(request))?.body {
        Response::PlaceHold(done) => Ok(done.created),
        other => panic!("{other:?}"),
    }
}

fn release(client: &Client, name: &str) -> Result<bool, Error> {
    match client.call(Request::ReleaseHold(ReleaseHoldRequest { name: name.into() }))?.body {
        Response::ReleaseHold(done) => Ok(done.released),
        other => panic!("{other:?}"),
    }
}

fn lines(client: &Client, sql: &str) -> Vec<String> {
    let text = |row: Vec<Value>| match &row[0] {
        Value::String(text) => text.clone(),
        other => panic!("{other:?}"),
    };
    client.query(sql).unwrap().into_iter().map(text).collect()
}

/// An admin without `allow_removal` cannot delete a tenant, even an unprotected one.
#[test]
fn deleting_a_tenant_needs_the_right() {
    let engine = memory();
    let delete = || Request::DeleteTenant(DeleteTenantRequest { tenant_id: 1 });
    let error = root(&engine).call(delete()).unwrap_err();
    assert_eq!((error.code, error.reason()), (PermissionDenied, ErrorReason::RemovalNotAllowed));
    assert!(engine.tenant_exists(1));
    officer(&engine).call(delete()).unwrap();
    assert!(engine.tenant_was_deleted(1));
}

/// A policy's prefix may contain `*` only where the names of streams do, and never at its end.
#[test]
fn a_pattern_is_no_prefix() {
    let engine = memory();
    let officer = officer(&engine);
    for name in ["visits-1", "a*b"] {
        writer(&engine).stream(name);
    }
    for prefix in ["visits-*", "*", "*-1", "a*", "visits%", "^visits"] {
        let error = set(&officer, keep(prefix, 1)).unwrap_err();
        assert!(error.code == InvalidArgument && error.detail.contains("not a pattern"), "{error}");
    }
    assert_eq!(set(&officer, keep("A*b", 1)), Ok(1));
    assert_eq!(set(&officer, keep("visits-*", 0)), Ok(0));
}

/// Any admin places a hold, which blocks deletion until a caller with the flag releases it.
#[test]
fn a_hold_blocks_deletion() {
    let engine = memory();
    let (root, officer) = (root(&engine), officer(&engine));
    assert_eq!(place(&root, "case-12", 0, "patient/9"), Ok(true));
    assert_eq!(place(&root, "case-12", 0, "patient/9"), Ok(false));
    assert_eq!(code(place(&root, "case-12", 0, "patient/8")), InvalidArgument);
    let error = root.delete_tenant(1).unwrap_err();
    assert!(error.code == Retained && error.detail.contains("case-12"), "{error}");
    assert!(lines(&client(&engine, "other", 2, Role::Admin), HOLDS).is_empty());
    assert_eq!(code(release(&root, "case-12")), PermissionDenied);
    assert_eq!(release(&officer, "case-12"), Ok(true));
    assert_eq!(release(&officer, "case-12"), Ok(false));
    let sql = "SELECT concat_ws(' ', event, principal, data ->> '$.scope.subject') FROM _audit";
    assert_eq!(
        lines(&root, sql),
        ["hold_placed root patient/9", "access_refused root", "hold_released officer patient/9"]
    );
    assert_eq!(root.count("SELECT count(*) FROM _access WHERE subject = 'patient/9'"), 0);
    root.delete_tenant(1).unwrap();
}

/// The longest matching period applies, counted from the newest event, and also to later streams.
#[test]
fn a_period_blocks_deletion_until_it_ends() {
    let clock = Arc::new(ManualClock((1 << 60).into()));
    let wait_ms = |ms: u64| clock.0.fetch_add(ms * 1_000_000, Ordering::SeqCst);
    let engine = open(EngineOptions { clock: clock.clone(), ..small() });
    let officer = officer(&engine);
    assert_eq!(set(&officer, lock("TRADE", 10)), Ok(0));
    let [stream_id, other, _] = ["Trades-ü", "trad", "empty"].map(|name| officer.stream(name));
    assert_eq!(set(&officer, keep("empty", 100)), Ok(1));
    assert_eq!(set(&officer, keep("trades-", 2)), Ok(1));
    assert_eq!(set(&officer, SetPolicyRequest { stream_id, ..keep("", 1) }), Ok(1));
    for _ in 0..2 {
        officer.append(stream_id, &[b"x"]).unwrap();
        wait_ms(10 * DAY_MS - 1);
        assert_eq!(code(officer.delete_tenant(1)), Retained);
    }
    officer.append(other, &[b"x"]).unwrap();
    wait_ms(2);
    assert_eq!(code(officer.delete_tenant(1)), Retained);
    officer.call(Request::ConfirmClock(ConfirmClockRequest { date: "2006-08-03".into() })).unwrap();
    officer.delete_tenant(1).unwrap();
}

/// A locked policy can only be extended, in any spelling of its prefix. A dry run changes nothing.
#[test]
fn a_locked_period_only_grows() {
    let engine = memory();
    let officer = officer(&engine);
    set(&officer, lock("Trade", 10)).unwrap();
    let position = engine.position();
    for weaker in [lock("trade", 9), keep("TRADE", 11), keep("trade", 0)] {
        let dry = SetPolicyRequest { dry_run: true, ..weaker.clone() };
        assert_eq!((code(set(&officer, dry)), code(set(&officer, weaker))), (Retained, Retained));
    }
    set(&officer, lock("trade", 10)).unwrap();
    set(&officer, SetPolicyRequest { dry_run: true, ..lock("trade", 50) }).unwrap();
    assert_eq!(engine.position(), position);
    for policy in [lock("trade", 11), keep("", 5), keep("cart", 5), keep("cart", 0)] {
        set(&officer, policy).unwrap();
    }
    assert_eq!(lines(&officer, POLICIES), ["5 0", "trade 11 1"]);
}

/// Invalid requests log nothing, and the flag does not replace the role.
#[test]
fn requests_are_validated() {
    let engine = memory();
    let officer = officer(&engine);
    let stream_id = officer.stream("visits");
    let foreign = client(&engine, "other", 2, Role::Admin).stream("visits");
    let position = engine.position();
    for (policy, expected) in [
        (SetPolicyRequest { stream_id, ..keep("v", 1) }, InvalidArgument),
        (SetPolicyRequest { stream_id: foreign, ..keep("", 1) }, ErrorCode::StreamNotFound),
        (lock("", 0), InvalidArgument),
        (keep("a\n", 1), InvalidArgument),
        (keep("", limit::KEEP_FOR_DAYS + 1), LimitExceeded),
    ] {
        assert_eq!(code(set(&officer, policy.clone())), expected, "{policy:?}");
    }
    assert_eq!(code(place(&officer, "", 0, "")), InvalidArgument);
    assert_eq!(code(place(&officer, "case", 0, &"x".repeat(1 << 16))), LimitExceeded);
    assert_eq!(engine.position(), position);
    set(&officer, keep("", limit::KEEP_FOR_DAYS)).unwrap();
    let caller = Arc::new(writer(&engine).caller.allowing_removal(true));
    assert_eq!(code(set(&Client { caller, ..officer }, keep("", 1))), PermissionDenied);
}

/// A cached statement does not reveal holds to a reader, and the past never shows today's holds.
#[test]
fn the_tables_check_role_and_position() {
    let engine = memory();
    let (root, before) = (root(&engine), engine.position());
    place(&root, "case-12", 0, "patient/9").unwrap();
    let auditor = client(&engine, "auditor", 1, Role::Auditor);
    assert_eq!(auditor.count("SELECT count(*) FROM _holds WHERE placed > '2020-01-01'"), 1);
    for sql in [HOLDS, POLICIES] {
        auditor.query(sql).unwrap();
        assert_eq!(code(writer(&engine).query(sql)), PermissionDenied);
        assert_eq!(code(root.query_at(sql, AtKind::Position, before)), InvalidArgument);
        root.query_at(sql, AtKind::Position, engine.position()).unwrap();
    }
}

/// Rules are recovered from a checkpoint, and from the log alone.
#[test]
fn rules_survive_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let storage = Storage::Folder(directory.path().into());
    let reopen = || officer(&open(EngineOptions { storage: storage.clone(), ..small() }));
    let first = reopen();
    let stream_id = first.stream("Visits");
    place(&first, "case-12", stream_id, "patient/9").unwrap();
    place(&first, "closed", 0, "").unwrap();
    release(&first, "closed").unwrap();
    set(&first, SetPolicyRequest { stream_id, ..lock("", 7) }).unwrap();
    first.engine.close();
    for _ in 0..2 {
        let again = reopen();
        assert_eq!(lines(&again, HOLDS), ["case-12 Visits patient/9 officer"]);
        assert_eq!(lines(&again, POLICIES), ["Visits 7 1"]);
        again.engine.close();
        let files = std::fs::read_dir(directory.path()).unwrap().map(Result::unwrap);
        for file in files.filter(|file| file.file_name().to_string_lossy().starts_with("state-")) {
            std::fs::remove_file(file.path()).unwrap();
        }
    }
}

//! Rules that reject appends without valid JSON or without a subject.

use std::sync::Arc;

use kimberlite_engine::{EngineOptions, Storage};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use crate::support::*;

fn set(client: &Client, streams: &str, json: bool, subject: bool) -> Result<bool, Error> {
    let (streams, require_json, require_subject) = (streams.into(), json, subject);
    let request = SetAppendRuleRequest { streams, require_json, require_subject };
    let response = client.call(Request::SetAppendRule(request))?;
    Ok(matches!(response.body, Response::SetAppendRule(body) if body.changed))
}

/// The index of the event that a rule rejected.
fn rejected<T>(result: Result<T, Error>) -> Option<u64> {
    let error = result.err()?;
    assert_eq!(error.reason(), ErrorReason::RuleViolated, "{error}");
    assert!(!error.detail.contains("secret"), "{error}");
    Some(error.value)
}

/// Only one complete value in strict JSON and UTF-8 passes.
#[test]
fn json_is_strict() {
    let engine = memory();
    let (admin, deep) = (root(&engine), "[".repeat(100_000));
    let stream = admin.stream("visits");
    set(&admin, "visits", true, false).unwrap();
    assert_eq!(rejected(admin.append(stream, &[b"{}", b" [1] \n", b"7", b"null", b"\"a\""])), None);
    let invalid: [&[u8]; 9] = [
        b"",
        b"secret",
        b"{\"secret\": 1",
        b"{secret: 1}",
        b"[1,]",
        b"{} {}",
        b"\"\xff\"",
        b"\xef\xbb\xbf{}",
        deep.as_bytes(),
    ];
    for data in invalid {
        assert_eq!(rejected(admin.append(stream, &[b"{}", data])), Some(1));
    }
    assert_eq!(admin.data(stream).len(), 5);
}

/// The index counts across blocks, whichever way the append is split, and in every kind of write.
#[test]
fn every_write_is_checked() {
    let engine = memory();
    let admin = root(&engine);
    set(&admin, "*", false, true).unwrap();
    let event = |n: u32| {
        let event = NewEvent::new("secret".repeat(500)).event_id(n.to_string());
        if n == 199 { event } else { event.subject((n % 3).to_string()) }
    };
    let batch = EventBatch::from_events((0..200).map(event)).unwrap();
    let (count, payload_crc) = (batch.count(), batch.crc());
    for (name, class) in [("split", DataClass::Phi), ("dense", DataClass::NonPhi)] {
        let stream_id = admin.create_stream(name, class).unwrap().stream_id;
        let appends = vec![StreamAppend { stream_id, expected_offset: ANY, count }];
        let plain =
            TransactRequest { appends: appends.clone(), count, payload_crc, ..Default::default() };
        let idempotent =
            AppendIfRequest { appends, idempotent: true, count, payload_crc, ..Default::default() };
        for request in [Request::Transact(plain), Request::AppendIf(idempotent)] {
            assert_eq!(
                rejected(block_on(admin.start(request, batch.payload().clone()))),
                Some(199)
            );
        }
        assert_eq!(rejected(admin.append_with(stream_id, ANY, &batch, NO_KEY)), Some(199));
        assert!(admin.data(stream_id).is_empty());
    }
}

/// Rules add up, stay in their tenant and survive a restart. A retry gets its original result.
#[test]
fn rules_apply_to_new_events_of_their_streams() {
    let disk = Arc::new(FaultyDisk::new(1));
    let options = || EngineOptions { storage: Storage::Disk(disk.clone()), ..small() };
    let engine = open(options());
    let admin = root(&engine);
    let [visits, vitals, labs] = ["visits", "vitals", "labs"].map(|name| admin.stream(name));
    let (old, first) = (events(["x"]), key(admin.open_producer().unwrap(), 1, 1));
    let appended = admin.append_with(visits, ANY, &old, first).unwrap();
    set(&admin, "VI*", true, false).unwrap();
    set(&admin, "visits", false, true).unwrap();
    assert_eq!(admin.audited().last().unwrap()["event"], "append_rule_set");
    drop(admin);
    engine.close();

    let engine = open(options());
    let (admin, other) = (root(&engine), client(&engine, "other", 2, Role::Admin));
    assert_eq!(admin.append_with(visits, ANY, &old, first), Ok(appended));
    let outcomes =
        |data: &[u8]| [visits, vitals, labs].map(|id| rejected(admin.append(id, &[data])));
    assert_eq!(outcomes(b"x"), [Some(0), Some(0), None]);
    assert_eq!(outcomes(b"{}"), [Some(0), None, None]);
    other.append(other.stream("visits"), &[b"x"]).unwrap();
    assert_eq!(other.count("SELECT count(*) FROM _append_rules"), 0);
    assert_eq!([0; 2].map(|_| set(&admin, "vi*", false, false)), [Ok(true), Ok(false)]);
    assert_eq!(outcomes(b"x"), [Some(0), None, None]);
    assert_eq!(admin.text("SELECT streams || created_by FROM _append_rules"), "visitsroot");
}

/// Only admins set rules, and their names and number are checked.
#[test]
fn invalid_rules_are_rejected() {
    let engine = memory();
    let admin = root(&engine);
    assert_eq!(code(set(&writer(&engine), "*", true, true)), ErrorCode::PermissionDenied);
    let listed = writer(&engine).query("SELECT * FROM _append_rules");
    assert_eq!(code(listed), ErrorCode::PermissionDenied);
    assert_eq!(code(set(&admin, "missing", true, true)), ErrorCode::StreamNotFound);
    for streams in ["", "_audit", "a\n*"] {
        assert_eq!(code(set(&admin, streams, true, true)), ErrorCode::InvalidArgument);
    }
    for n in 0..limit::APPEND_RULES_PER_TENANT {
        assert_eq!(set(&admin, &format!("{n}*"), true, true), Ok(true));
    }
    assert_eq!(code(set(&admin, "*", true, true)), ErrorCode::LimitExceeded);
    assert_eq!(set(&admin, "0*", true, false), Ok(true));
}

//! Grants narrow a role on every path, and a stream without a grant appears not to exist.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_engine::{Engine, Grants};
use kimberlite_wire::ErrorCode::{EventIdConflict, PermissionDenied, QuerySyntax, StreamNotFound};
use kimberlite_wire::*;

use crate::conditional::Write;
use crate::matrix::{Target, request};
use crate::support::*;

fn admin(engine: &Engine) -> Client {
    let root = root(engine);
    Client { caller: Arc::new(root.caller.allowing_removal(true)), ..root }
}

/// A caller whom nothing but its grants restricts.
fn granted(engine: &Engine, grants: &[&str]) -> Client {
    let caller = engine.caller("ann", 1, Role::Admin, true).allowing_removal(true);
    let caller = Arc::new(caller.restricted_to(Some(Grants::parse(grants).unwrap())));
    Client { caller, ..root(engine) }
}

fn event(data: &str) -> NewEvent {
    NewEvent::new(data).subject("patient").event_id(data)
}

/// The PHI streams `ward/1` and `lab`, and the non-PHI stream `stock`. Each has one event.
fn database(ward_tenant: u64) -> (Engine, [u64; 3]) {
    use DataClass::{NonPhi, Phi};
    let engine = ledger::signing(memory());
    engine.enable_removal();
    let streams = [("ward/1", Phi, ward_tenant), ("lab", Phi, 1), ("stock", NonPhi, 1)];
    let ids = streams.map(|(name, class, tenant_id)| {
        let writer = client(&engine, "writer", tenant_id, Role::Writer);
        let id = writer.create_stream(name, class).unwrap().stream_id;
        let batch = EventBatch::from_events([event(name)]).unwrap();
        writer.append_with(id, ANY, &batch, NO_KEY).unwrap();
        id
    });
    root(&engine).sign_with(0, 0).unwrap();
    (engine, ids)
}

/// Only a caller who may see a stream learns its spelling from a name in another case.
#[test]
fn spellings_of_hidden_streams_stay_hidden() {
    let (engine, _) = database(1);
    let ann = granted(&engine, &["read:stock", "create@NonPHI:*"]);
    let error = ann.id_of("LAB").unwrap_err();
    assert_eq!(error.code, StreamNotFound);
    assert_eq!(error.detail.replace("LAB", "LAX"), ann.id_of("LAX").unwrap_err().detail);
    let error = ann.create_stream("LAB", DataClass::NonPhi).unwrap_err();
    assert!(error.code == PermissionDenied && !error.detail.contains("lab"), "{error}");
    assert_eq!(ann.id_of("STOCK").unwrap_err().reason(), ErrorReason::NameCaseMismatch);
}

/// Runs an operation on `ward/1` in a new database.
fn attempt(operation: Operation, ward_tenant: u64, grants: Option<&[&str]>) -> Result<(), Error> {
    let (engine, [ward, ..]) = database(ward_tenant);
    let caller = grants.map_or_else(|| admin(&engine), |grants| granted(&engine, grants));
    let payload =
        if operation.has_events() { events(["x"]).payload().clone() } else { Bytes::new() };
    let request = request(operation, Target::Own, (ward, "ward/1".to_string()));
    block_on(caller.start(request, payload)).map(drop)
}

/// Every operation of the contract against each kind of grant. The contract's role and fields
/// determine the expected result, so a new operation is covered without a row here.
#[test] // slow
fn every_operation_obeys_grants() {
    // The grants, and whether they allow reading `ward/1` and appending to it.
    let cases: [(&[&str], bool, bool); 6] = [
        (&["read,append:WARD/*"], true, true),
        (&["read@PHI:ward/1"], true, false),
        (&["append:ward/1", "read:lab"], false, true),
        (&["read,append@NonPHI,Deidentified:*"], false, false),
        (&["read,append:ward/", "read,append:ward/10*"], false, false),
        (&[], false, false),
    ];
    for operation in Operation::ALL.into_iter().filter(|o| *o != Operation::Hello) {
        let unrestricted = attempt(operation, 1, None).map_err(|error| error.code);
        let request = format!("{:?}", request(operation, Target::Own, (77, String::new())));
        let names_stream = request.contains("stream_id: 77") || operation == Operation::Query;
        for (grants, reads, appends) in cases {
            let (found, case) = (attempt(operation, 1, Some(grants)), (operation, grants));
            let is_allowed = match (operation.role(), operation) {
                (Role::Admin, _) | (_, Operation::ReadLedger | Operation::CreateStream) => false,
                (_, Operation::ListStreams | Operation::OpenProducer) => true,
                (_, Operation::DescribePermissions) => true,
                (_, Operation::StreamInfo) => reads || appends,
                // The request has a subject condition, or a version.
                (_, Operation::AppendIf | Operation::CommitCommand) => reads && appends,
                (Role::Writer, _) => appends,
                _ if names_stream => reads,
                _ => !grants.is_empty(),
            };
            if !reads && !appends {
                assert_eq!(found, attempt(operation, 2, Some(grants)), "{case:?}");
            }
            let found = found.map_err(|error| error.code);
            if is_allowed {
                assert_eq!(found, unrestricted, "{case:?}");
            } else if reads || appends || !names_stream {
                assert_eq!(found, Err(PermissionDenied), "{case:?}");
            } else {
                let codes = [PermissionDenied, StreamNotFound, QuerySyntax].map(Err);
                assert!(codes.contains(&found), "{case:?}: {found:?}");
            }
        }
    }
}

fn column(client: &Client, sql: &str) -> Vec<String> {
    let text = |row: Vec<Value>| match &row[0] {
        Value::String(text) => text.clone(),
        other => panic!("{other:?}"),
    };
    client.query(sql).unwrap().into_iter().map(text).collect()
}

/// Each statement runs for an admin first, so that the analyst finds it in the cache.
#[test]
fn sql_shows_only_granted_streams() {
    let (engine, _) = database(1);
    let (admin, analyst) = (admin(&engine), granted(&engine, &["read@NonPHI:*"]));
    let check = |sql| {
        assert_eq!(column(&admin, sql).len(), 3, "{sql}");
        assert_eq!(column(&analyst, sql), ["stock"], "{sql}");
    };
    check("SELECT name FROM _streams");
    check("SELECT text FROM _events");
    check("SELECT text FROM _events WHERE subject = 'patient'");
    check("SELECT text FROM _events WHERE stream IN ('lab', 'stock', 'ward/1')");
    for (sql, expected) in [
        ("SELECT count(*) FROM lab", QuerySyntax),
        ("DESCRIBE SELECT * FROM lab", QuerySyntax),
        ("SELECT * FROM _audit", PermissionDenied),
        ("SELECT * FROM _access WHERE subject = 'patient'", PermissionDenied),
        ("SELECT * FROM _holds", PermissionDenied),
        ("SELECT * FROM _policies", PermissionDenied),
    ] {
        admin.query(sql).unwrap();
        assert_eq!(code(analyst.query(sql)), expected, "{sql}");
    }
    let past = analyst.query_at("SELECT * FROM lab", AtKind::Position, 2).unwrap_err();
    assert_eq!(Err(past), analyst.query("SELECT * FROM lab"));
    let (reference, subject) = ("case".to_string(), "patient".to_string());
    admin.call(Request::Erase(EraseRequest { reference, subject, ..Default::default() })).unwrap();
    check("SELECT stream FROM _removals");
}

/// Lists, lookups by name, subscriptions to all streams and named readers skip hidden streams.
#[test]
fn lists_and_subscriptions_skip_hidden_streams() {
    let (engine, [_, lab, _]) = database(1);
    let (admin, ann) = (admin(&engine), granted(&engine, &["read:lab"]));
    let page = ann.list(0, 1).unwrap();
    assert_eq!((page.streams[0].stream_id, page.more), (lab, false));
    for name in ["stock", "_ledger"] {
        assert_eq!(code(ann.id_of(name)), StreamNotFound);
        assert_eq!(code(ann.verify(admin.id_of(name).unwrap())), StreamNotFound);
    }
    let mut runs = ann.call(Request::Follow(FollowRequest::default())).unwrap().payload.unwrap();
    admin.append(lab, &[b"the last one"]).unwrap();
    let mut received = String::new();
    while !received.contains("the last one") {
        received += &String::from_utf8_lossy(&next_chunk(&mut *runs, 1 << 18).unwrap().unwrap());
    }
    assert!(!received.contains("ward/1") && !received.contains("stock"));

    let named = |operation, name: &str| request(operation, Target::Own, (0, name.to_string()));
    admin.call(named(Operation::ClaimReader, "theirs")).unwrap();
    ann.call(named(Operation::ClaimReader, "own")).unwrap();
    let denied = ann.call(named(Operation::DeleteReader, "theirs")).unwrap_err();
    assert!(denied.code == PermissionDenied && !denied.detail.contains("root"), "{denied}");
    let listed = ann.call(named(Operation::ListReaders, "")).unwrap().body;
    let Response::ListReaders(ListReadersResponse { readers, .. }) = listed else { panic!() };
    assert_eq!(Vec::from_iter(readers.iter().map(|r| (&*r.name, r.lag_events))), [("own", 2)]);
}

/// An append-only device can retry its own events, but cannot confirm guesses about others.
#[test]
fn appending_reveals_no_content() {
    let (engine, [ward, lab, _]) = database(1);
    let device = granted(&engine, &["append:ward/*"]);
    let info = device.info(ward).unwrap();
    assert_eq!((info.next_offset, info.head, info.data_bytes), (1, [0; 32], 0));
    let idempotent = |event| {
        let mut write = Write::default().to(ward, &[event]);
        write.request.idempotent = true;
        write.run(&device)
    };
    assert_eq!(idempotent(event("own")).unwrap(), idempotent(event("own")).unwrap());
    let right_guess = idempotent(event("ward/1"));
    assert_eq!(right_guess, idempotent(event("wrong").event_id("ward/1")));
    let advice = right_guess.as_ref().unwrap_err().to_string();
    assert!(advice.contains("read grant") && !advice.contains("new ids"), "{advice}");
    assert_eq!(code(right_guess), EventIdConflict);

    let write = || Write::default().to(ward, &[event("new")]);
    let mut unchanged = write();
    unchanged.request.is_transaction = true;
    unchanged.request.unchanged = vec![StreamOffset { stream_id: lab, offset: 1 }];
    for write in [unchanged, write().unless(lab, "patient", 0), write().to(lab, &[event("x")])] {
        assert_eq!(code(write.run(&device)), StreamNotFound);
    }
    assert_eq!(device.info(ward).unwrap().next_offset, 2);
    let records = admin(&engine).audited();
    assert!(records.iter().any(|r| r["event"] == "access_refused" && r["principal"] == "ann"));
}

/// Creating needs a grant for the name and the class. Any grant finds an existing stream.
#[test]
fn creating_needs_a_grant() {
    let grants = ["create@PHI:new/*", "append:lab"];
    let ((engine, [_, lab, _]), (other, _)) = (database(1), database(2));
    let create = |engine, name, class| granted(engine, &grants).create_stream(name, class);
    assert!(create(&engine, "new/1", DataClass::Phi).unwrap().created);
    assert_eq!(code(create(&engine, "new/2", DataClass::NonPhi)), PermissionDenied);
    assert_eq!(create(&engine, "lab", DataClass::Phi).unwrap().stream_id, lab);
    for class in DataClass::ALL {
        assert_eq!(create(&engine, "ward/1", class), create(&other, "ward/1", class));
    }
}

/// A query of `_events` counts as a disclosure of exactly the streams that its grants allowed.
#[test]
fn disclosures_follow_grants() {
    let (engine, _) = database(1);
    let auditor = granted(&engine, &["read:_audit"]);
    for (grant, seen) in [("read@NonPHI:*", ""), ("read:lab", "lab"), ("read:w*", "lab ward/1")] {
        granted(&engine, &[grant]).query("SELECT text FROM _events").unwrap();
        let sql = "SELECT stream FROM _access WHERE subject = 'patient' ORDER BY 1";
        assert_eq!(column(&auditor, sql).join(" "), seen);
    }
    auditor.sign().unwrap();
}

/// One entry's role never combines with another entry's streams.
#[test]
fn combining_roles_adds_no_rights() {
    use Role::{Admin, Auditor, Reader, Writer};
    let of = |text: &str| {
        (!text.is_empty()).then(|| Grants::parse(&Vec::from_iter(text.split(' '))).unwrap())
    };
    for (a, b, expected) in [
        ((Reader, ""), (Writer, "append:a"), (Writer, "read:* append:a")),
        ((Reader, "read:a"), (Writer, ""), (Writer, "")),
        ((Reader, "read,append:a read:_audit"), (Admin, "create:b"), (Admin, "read:a create:b")),
        ((Auditor, ""), (Reader, "read:a"), (Reader, "read:a")),
        ((Writer, ""), (Admin, "read:_audit"), (Admin, "read,append,create:* read:_audit")),
    ] {
        let combined = Grants::combine(&[a, b].map(|(role, grants)| (role, of(grants))));
        assert_eq!(combined, (expected.0, of(expected.1)));
    }
}

/// A comma in a name must be escaped, because it looks like a list of streams.
#[test]
fn commas_in_names_are_escaped() {
    for list in ["read:a,b", "read:a/*, b/*", "read:a,append:b"] {
        assert!(Grants::parse(&[list]).unwrap_err().detail.contains("one grant for each"));
    }
    let ((engine, _), grants) = (database(1), [r"create:a\,b", r"create:c\\,*"]);
    assert_eq!(Grants::parse(&grants).unwrap().to_strings(), grants);
    for (name, is_allowed) in [("a,b", true), (r"c\,d", true), ("a", false), ("c,d", false)] {
        let created = granted(&engine, &grants).create_stream(name, DataClass::Phi);
        assert_eq!(created.is_ok(), is_allowed, "{name}");
    }
}

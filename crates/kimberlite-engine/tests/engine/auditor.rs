//! The auditor role reads the audit trail, changes nothing, and still reads the trail of a deleted
//! tenant.

use kimberlite_wire::*;

use crate::support::*;

const TRAIL: &str = "SELECT text FROM _audit ORDER BY id";

/// An auditor queries `_audit`, and lists, describes and verifies every stream. No way leads to an
/// event, not even a statement that another caller has left compiled.
#[test]
fn an_auditor_reads_only_the_trail() {
    let engine = memory();
    let writer = writer(&engine);
    let visits = writer.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    writer.append(visits, &[b"x"]).unwrap();
    writer.data(visits);
    let auditor = client(&engine, "eve", 1, Role::Auditor);
    assert_eq!(auditor.audited()[0]["event"], "access_started");
    let request = StreamInfoRequest { stream_id: 0, name: "_audit".to_string() };
    let Response::StreamInfo(found) = auditor.call(Request::StreamInfo(request)).unwrap().body
    else {
        panic!("another response")
    };
    assert!(auditor.verify(found.stream.stream_id).unwrap().valid);
    assert_eq!(auditor.list(0, 0).unwrap().streams, [auditor.info(visits).unwrap()]);
    assert_eq!(auditor.count("SELECT next_offset FROM _streams WHERE name = 'visits'"), 1);
    assert!(auditor.verify(visits).unwrap().valid);
    auditor.call(Request::ListReaders(ListReadersRequest {})).unwrap();
    for name in ["subject", "type", "written_by"] {
        let error = auditor.query(&format!("SELECT 1 FROM _audit WHERE {name} = 'x'")).unwrap_err();
        assert!(error.detail.contains(&format!("no such column: {name}")), "{error}");
    }
    let joined = "SELECT (SELECT subject FROM visits) FROM _audit, _streams";
    for sql in [
        "SELECT * FROM visits",
        "SELECT count(*) FROM visits",
        joined,
        "SELECT * FROM missing",
        "DESCRIBE SELECT * FROM _events",
    ] {
        let _ = root(&engine).query(sql);
        assert_eq!(code(auditor.query(sql)), ErrorCode::PermissionDenied, "{sql}");
    }
    let (stream_id, name) = (visits, "own".to_string());
    for request in [
        Request::Subscribe(SubscribeRequest { stream_id, ..Default::default() }),
        Request::ReadFiltered(ReadFilteredRequest {
            stream_id,
            max_events: 1,
            ..Default::default()
        }),
        Request::Follow(FollowRequest::default()),
        Request::ClaimReader(ClaimReaderRequest { name, owner: 1, ..Default::default() }),
        Request::ReadLog(ReadLogRequest { from_index: 1, ..Default::default() }),
    ] {
        assert_eq!(code(auditor.call(request.clone())), ErrorCode::PermissionDenied, "{request:?}");
    }
    assert_eq!(code(auditor.read_all(visits, 0)), ErrorCode::PermissionDenied);
    assert_eq!(code(auditor.append(visits, &[b"forged"])), ErrorCode::PermissionDenied);
    assert_eq!(code(auditor.delete_tenant(1)), ErrorCode::PermissionDenied);
}

/// After a tenant is deleted, its admins and auditors can still read its audit trail, the deletion
/// included, and verify that it is complete. Nothing else of the tenant is found.
#[test]
fn the_trail_outlives_its_tenant() {
    let folder = tempfile::tempdir().unwrap();
    let options = || kimberlite_engine::EngineOptions::folder(folder.path());
    let engine = open(options());
    let ward = client(&engine, "ward", 2, Role::Writer);
    let visits = ward.create_stream("visits", DataClass::Phi).unwrap().stream_id;
    ward.append(visits, &[b"x"]).unwrap();
    ward.data(visits);
    root(&engine).delete_tenant(2).unwrap();
    engine.close();
    drop((engine, ward));

    let engine = kimberlite_engine::Engine::open(options()).unwrap();
    assert!(engine.tenant_was_deleted(2) && !engine.tenant_exists(2));
    assert!(!engine.tenant_was_deleted(1) && !engine.tenant_was_deleted(9));
    for role in [Role::Admin, Role::Auditor] {
        let client = client(&engine, "eve", 2, role);
        let trail = client.audited();
        assert_eq!(trail[0]["principal"], "ward");
        assert_eq!(trail.last().unwrap()["event"], "tenant_deleted");
        let request = StreamInfoRequest { stream_id: 0, name: "_audit".to_string() };
        let Response::StreamInfo(found) = client.call(Request::StreamInfo(request)).unwrap().body
        else {
            panic!("another response")
        };
        assert!(client.verify(found.stream.stream_id).unwrap().valid);
        for sql in ["SELECT 1", "SELECT * FROM visits", "SELECT name FROM _streams"] {
            assert_eq!(code(client.query(sql)), ErrorCode::TenantNotFound, "{sql}");
        }
        assert_eq!(code(client.info(visits)), ErrorCode::TenantNotFound);
        assert_eq!(code(client.verify(visits)), ErrorCode::TenantNotFound);
        assert_eq!(code(client.list(0, 0)), ErrorCode::TenantNotFound);
    }
    for role in [Role::Reader, Role::Writer] {
        let client = client(&engine, "bob", 2, role);
        assert_eq!(code(client.query(TRAIL)), ErrorCode::TenantNotFound);
    }
}

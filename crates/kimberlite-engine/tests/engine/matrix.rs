//! Who may do what with which stream of which tenant, and what the audit records of it: every role,
//! operation, target and data class. The expected results are written out here and not derived from
//! the contract, so that a mistake there shows.

use bytes::Bytes;
use kimberlite_engine::{Engine, TaggedResponse};
use kimberlite_wire::*;

use crate::support::*;

/// The call's tenant and stream, as the caller sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A stream of the caller's tenant.
    Own,
    /// A stream of another tenant, requested by its id or name.
    Others,
    /// The audit stream of the caller's tenant.
    Audit,
    /// The caller's tenant never existed.
    Missing,
    /// The caller's tenant was deleted.
    Deleted,
}

const TARGETS: [Target; 5] =
    [Target::Own, Target::Others, Target::Audit, Target::Missing, Target::Deleted];
const CLASSES: [DataClass; 3] = [DataClass::Phi, DataClass::NonPhi, DataClass::Deidentified];

/// Each operation and the minimum role for it.
const OPERATIONS: [(Operation, Role); 50] = [
    (Operation::CreateStream, Role::Writer),
    (Operation::Append, Role::Writer),
    (Operation::Read, Role::Reader),
    (Operation::Subscribe, Role::Reader),
    (Operation::Query, Role::Reader),
    (Operation::Verify, Role::Reader),
    (Operation::SignLedger, Role::Admin),
    (Operation::Prove, Role::Reader),
    (Operation::ReadLedger, Role::Reader),
    (Operation::ListStreams, Role::Reader),
    (Operation::StreamInfo, Role::Reader),
    (Operation::DescribePermissions, Role::Reader),
    (Operation::OpenProducer, Role::Writer),
    (Operation::Transact, Role::Writer),
    (Operation::AppendIf, Role::Writer),
    (Operation::CommitCommand, Role::Writer),
    (Operation::LoadHistories, Role::Reader),
    (Operation::ReadFiltered, Role::Reader),
    (Operation::ReadBackwards, Role::Reader),
    (Operation::CheckHistory, Role::Reader),
    (Operation::CheckReader, Role::Reader),
    (Operation::Follow, Role::Reader),
    (Operation::ClaimReader, Role::Reader),
    (Operation::CommitReader, Role::Reader),
    (Operation::ListReaders, Role::Reader),
    (Operation::DeleteReader, Role::Reader),
    (Operation::GroupHeartbeat, Role::Reader),
    (Operation::DescribeGroup, Role::Reader),
    (Operation::ResolveParked, Role::Reader),
    (Operation::RewindReader, Role::Reader),
    (Operation::WaitForReader, Role::Reader),
    (Operation::SetView, Role::Admin),
    (Operation::SetIndex, Role::Admin),
    (Operation::SetAppendRule, Role::Admin),
    (Operation::SetPolicy, Role::Admin),
    (Operation::PlaceHold, Role::Admin),
    (Operation::ReleaseHold, Role::Admin),
    (Operation::Erase, Role::Admin),
    (Operation::SettleErasure, Role::Admin),
    (Operation::Expire, Role::Admin),
    (Operation::DeleteStream, Role::Admin),
    (Operation::GiveUpBlock, Role::Admin),
    (Operation::RemovalStatus, Role::Admin),
    (Operation::PendingReaders, Role::Admin),
    (Operation::ClockStatus, Role::Admin),
    (Operation::ConfirmClock, Role::Admin),
    (Operation::ListTenants, Role::Admin),
    (Operation::TenantUsage, Role::Admin),
    (Operation::CreateTenant, Role::Admin),
    (Operation::DeleteTenant, Role::Admin),
];

/// The operations about the whole database.
const FOR_OPERATORS: [Operation; 7] = [
    Operation::MoveTenant,
    Operation::SetQuota,
    Operation::CopyRemovals,
    Operation::ReportBackup,
    Operation::ReadLog,
    Operation::ClusterStatus,
    Operation::ChangeCluster,
];

/// Two tenants with a stream of every data class, and one deleted tenant.
struct TestDatabase {
    engine: Engine,
    /// For each data class, the streams of tenants 1 and 2.
    streams: [(u64, u64); 3],
}

fn stream_name(class: DataClass, tenant_id: u64) -> String {
    format!("{}_{tenant_id}", class.name())
}

fn test_database() -> TestDatabase {
    let engine = memory();
    let root = root(&engine);
    for tenant_id in [3, 4] {
        root.create_tenant(tenant_id).unwrap();
    }
    root.delete_tenant(3).unwrap();
    let make = |class, tenant_id| {
        let writer = client(&engine, "maker", tenant_id, Role::Writer);
        let made = writer.create_stream(&stream_name(class, tenant_id), class).unwrap();
        writer.append(made.stream_id, &[b"secret"]).unwrap();
        made.stream_id
    };
    let streams = CLASSES.map(|class| (make(class, 1), make(class, 2)));
    TestDatabase { engine, streams }
}

/// The same, with a signing key and a ledger if the operation uses them.
fn database_for(operation: Operation) -> TestDatabase {
    let database = test_database();
    if matches!(operation, Operation::SignLedger | Operation::Prove | Operation::ReadLedger) {
        root(&ledger::signing(database.engine.clone())).sign_with(0, 0).unwrap();
    }
    database
}

/// The id and the name of the target stream. Audit streams have the first ids.
fn stream_of(database: &TestDatabase, target: Target, at: usize) -> (u64, String) {
    let (own, others) = database.streams[at];
    match target {
        Target::Audit => (1, "_audit".to_string()),
        Target::Others => (others, stream_name(CLASSES[at], 2)),
        _ => (own, stream_name(CLASSES[at], 1)),
    }
}

pub fn request(operation: Operation, target: Target, (stream_id, name): (u64, String)) -> Request {
    let other_tenant = match target {
        Target::Others => 4,
        Target::Missing => 77,
        Target::Deleted => 3,
        _ => 1,
    };
    match operation {
        Operation::CreateStream => {
            let name = if target == Target::Audit { name } else { "new".to_string() };
            Request::CreateStream(CreateStreamRequest { name, data_class: 1 })
        }
        Operation::Append => Request::Append(AppendRequest {
            stream_id,
            expected_offset: ANY,
            count: 1,
            payload_crc: events(["x"]).crc(),
            ..Default::default()
        }),
        Operation::Read => {
            Request::Read(ReadRequest { stream_id, max_events: 1, ..Default::default() })
        }
        Operation::Subscribe => {
            Request::Subscribe(SubscribeRequest { stream_id, ..Default::default() })
        }
        Operation::Query => {
            let sql = format!("SELECT count(*), min(data) FROM \"{name}\"");
            Request::Query(QueryRequest { sql, ..Default::default() })
        }
        Operation::Verify => Request::Verify(VerifyRequest { stream_id }),
        Operation::SignLedger => Request::SignLedger(SignLedgerRequest::default()),
        Operation::Prove => Request::Prove(ProveRequest { stream_id, ..Default::default() }),
        Operation::ReadLedger => {
            let audit = target == Target::Audit;
            Request::ReadLedger(ReadLedgerRequest { audit, ..Default::default() })
        }
        Operation::ListStreams => Request::ListStreams(ListStreamsRequest::default()),
        Operation::StreamInfo => {
            Request::StreamInfo(StreamInfoRequest { stream_id, ..Default::default() })
        }
        Operation::DescribePermissions => Request::DescribePermissions(Default::default()),
        Operation::OpenProducer => Request::OpenProducer(OpenProducerRequest::default()),
        Operation::SetPolicy => {
            Request::SetPolicy(SetPolicyRequest { stream_id, ..Default::default() })
        }
        Operation::PlaceHold => {
            Request::PlaceHold(PlaceHoldRequest { name, stream_id, ..Default::default() })
        }
        Operation::SetView => Request::SetView(kimberlite_wire::SetViewRequest {
            name: "view".into(),
            sql: "SELECT 1".into(),
            ..Default::default()
        }),
        Operation::SetIndex => Request::SetIndex(kimberlite_wire::SetIndexRequest {
            streams: "*".into(),
            path: "mrn".into(),
            is_dropped: false,
        }),
        Operation::SetAppendRule => Request::SetAppendRule(kimberlite_wire::SetAppendRuleRequest {
            streams: "*".into(),
            ..Default::default()
        }),
        Operation::ReleaseHold => Request::ReleaseHold(ReleaseHoldRequest { name }),
        Operation::ListTenants => Request::ListTenants(ListTenantsRequest {}),
        Operation::SetQuota => Request::SetQuota(SetQuotaRequest { tenant_id: 1, quota_bytes: 0 }),
        Operation::TenantUsage => {
            Request::TenantUsage(TenantUsageRequest { tenant_id: other_tenant })
        }
        Operation::CreateTenant => {
            Request::CreateTenant(CreateTenantRequest { tenant_id: other_tenant })
        }
        Operation::DeleteTenant => {
            Request::DeleteTenant(DeleteTenantRequest { tenant_id: other_tenant })
        }
        Operation::ReadLog => {
            Request::ReadLog(ReadLogRequest { from_index: 1, ..Default::default() })
        }
        Operation::ClusterStatus => Request::ClusterStatus(ClusterStatusRequest {}),
        Operation::ChangeCluster => {
            let action = ClusterChange::Transfer.number();
            Request::ChangeCluster(ChangeClusterRequest { action, member: String::new() })
        }
        Operation::AppendIf => Request::AppendIf(AppendIfRequest {
            appends: vec![StreamAppend { stream_id, expected_offset: ANY, count: 1 }],
            conditions: vec![SubjectCondition::new("patient/1", 0u64)],
            count: 1,
            payload_crc: events(["x"]).crc(),
            ..Default::default()
        }),
        Operation::LoadHistories => Request::LoadHistories(LoadHistoriesRequest {
            parts: vec![CommandPart { stream_id, stream: name, ..Default::default() }],
            ..Default::default()
        }),
        Operation::CommitCommand => {
            let known = HistoryVersion { is_whole: true, ..Default::default() };
            let part =
                CommandPart { stream_id, stream: name, known, count: 1, ..Default::default() };
            Request::CommitCommand(CommitCommandRequest {
                parts: vec![CommandPart { subject: "patient/1".into(), ..part }],
                count: 1,
                payload_crc: events(["x"]).crc(),
                ..Default::default()
            })
        }
        Operation::Transact => Request::Transact(TransactRequest {
            appends: vec![StreamAppend { stream_id, expected_offset: ANY, count: 1 }],
            count: 1,
            payload_crc: events(["x"]).crc(),
            ..Default::default()
        }),
        Operation::ReadFiltered => Request::ReadFiltered(ReadFilteredRequest {
            stream_id,
            max_events: 1,
            ..Default::default()
        }),
        Operation::ReadBackwards => Request::ReadBackwards(ReadBackwardsRequest {
            stream_id,
            before_offset: ANY,
            max_events: 1,
            ..Default::default()
        }),
        Operation::CheckHistory => {
            let place = Place { position: 0, stream_id, offset: 1 };
            Request::CheckHistory(CheckHistoryRequest { place, ..Default::default() })
        }
        Operation::CheckReader => Request::CheckReader(CheckReaderRequest { name, owner: 1 }),
        Operation::Follow => Request::Follow(FollowRequest { stream_id, ..Default::default() }),
        Operation::ClaimReader => {
            Request::ClaimReader(ClaimReaderRequest { name, owner: 1, ..Default::default() })
        }
        Operation::CommitReader => {
            Request::CommitReader(CommitReaderRequest { name, owner: 1, ..Default::default() })
        }
        Operation::ListReaders => Request::ListReaders(ListReadersRequest {}),
        Operation::DeleteReader => Request::DeleteReader(DeleteReaderRequest { name }),
        Operation::GroupHeartbeat => {
            Request::GroupHeartbeat(GroupHeartbeatRequest { name, worker: 1, ..Default::default() })
        }
        Operation::DescribeGroup => Request::DescribeGroup(DescribeGroupRequest { name }),
        Operation::WaitForReader => {
            Request::WaitForReader(WaitForReaderRequest { name, ..Default::default() })
        }
        Operation::ResolveParked => {
            Request::ResolveParked(ResolveParkedRequest { name, ..Default::default() })
        }
        Operation::RewindReader => {
            Request::RewindReader(RewindReaderRequest { name, to_position: 0 })
        }
        Operation::Erase => {
            Request::Erase(EraseRequest { reference: name, stream_id, ..Default::default() })
        }
        Operation::ClockStatus => Request::ClockStatus(ClockStatusRequest {}),
        Operation::ConfirmClock => Request::ConfirmClock(ConfirmClockRequest::default()),
        Operation::SettleErasure => Request::SettleErasure(Default::default()),
        Operation::DeleteStream => {
            Request::DeleteStream(DeleteStreamRequest { stream_id, dry_run: false })
        }
        Operation::GiveUpBlock => {
            Request::GiveUpBlock(GiveUpBlockRequest { stream_id, offset: 0, dry_run: false })
        }
        Operation::Expire => Request::Expire(ExpireRequest::default()),
        Operation::PendingReaders => {
            Request::PendingReaders(PendingReadersRequest { reference: "r".into() })
        }
        Operation::RemovalStatus => Request::RemovalStatus(RemovalStatusRequest::default()),
        Operation::ReportBackup => Request::ReportBackup(ReportBackupRequest {
            backup: BackupState { location: name, ..Default::default() },
        }),
        Operation::CopyRemovals => Request::CopyRemovals(CopyRemovalsRequest::default()),
        Operation::MoveTenant => Request::MoveTenant(MoveTenantRequest::default()),
        Operation::Hello => unreachable!("the server handles it"),
    }
}

/// The result that the caller must get.
fn expected(operation: Operation, minimum_role: Role, role: Role, target: Target) -> ErrorCode {
    use ErrorCode::*;
    use Operation::*;
    let missing = matches!(target, Target::Missing | Target::Deleted);
    let role = match (role, operation, target) {
        (Role::Auditor, Query | Verify | StreamInfo, Target::Audit) => return Ok,
        (Role::Auditor, Verify | StreamInfo | ListStreams | ListReaders | DescribeGroup, _) => {
            Role::Reader
        }
        (
            Role::Admin | Role::Auditor,
            SignLedger | ReadLedger | RemovalStatus | ClockStatus | DescribePermissions,
            _,
        ) if target != Target::Missing => {
            return Ok;
        }
        (Role::Admin | Role::Auditor, Prove, Target::Audit) => return Ok,
        // There is no such erasure.
        (Role::Admin | Role::Auditor, PendingReaders, _) if target != Target::Missing => {
            return InvalidArgument;
        }
        // Beyond that, an auditor may do nothing.
        (Role::Auditor, ..) => Role::None,
        _ => role,
    };
    match operation {
        // An admin creates the tenant of the own token, but the id of a deleted tenant is never
        // reused.
        CreateTenant if role < minimum_role || target == Target::Others => PermissionDenied,
        CreateTenant if target == Target::Deleted => InvalidArgument,
        CreateTenant => Ok,
        // An admin may repeat a deletion, so for an admin the deleted tenant exists.
        DeleteTenant if target == Target::Deleted && role >= minimum_role => PermissionDenied,
        DeleteTenant if missing => TenantNotFound,
        DeleteTenant => PermissionDenied,
        _ if missing => TenantNotFound,
        _ if role < minimum_role => PermissionDenied,
        TenantUsage if target == Target::Others => PermissionDenied,
        // The request has no date.
        ConfirmClock => InvalidArgument,
        // No role includes allow_removal.
        SetPolicy | ReleaseHold | Erase | SettleErasure | Expire => PermissionDenied,
        DeleteStream | GiveUpBlock => PermissionDenied,
        PlaceHold if target != Target::Own => StreamNotFound,
        // Names that begin with an underscore are reserved.
        CreateStream if target == Target::Audit => InvalidArgument,
        // An admin may look up and verify the audit stream.
        Verify | StreamInfo if target == Target::Audit && role == Role::Admin => Ok,
        Verify | StreamInfo if target == Target::Audit => PermissionDenied,
        Append | Read | Subscribe | Verify | StreamInfo if target != Target::Own => StreamNotFound,
        AppendIf | Transact | ReadFiltered | ReadBackwards | Follow if target != Target::Own => {
            StreamNotFound
        }
        LoadHistories | CommitCommand if target != Target::Own => StreamNotFound,
        Prove | ReadLedger if target == Target::Audit => PermissionDenied,
        Prove | CheckHistory if target != Target::Own => StreamNotFound,
        // Nobody has claimed it.
        CommitReader => ReaderTaken,
        DescribeGroup | ResolveParked | RewindReader => InvalidArgument,
        Query if target == Target::Others => QuerySyntax,
        Query if target == Target::Audit && role < Role::Admin => PermissionDenied,
        _ => Ok,
    }
}

/// Runs a request to its end and returns its error code, or OK.
fn outcome(client: &Client, request: Request) -> ErrorCode {
    let payload = match request {
        _ if request.operation().has_events() => events(["x"]).payload().clone(),
        _ => Bytes::new(),
    };
    let streams = matches!(request, Request::Subscribe(_));
    let follows = request.operation().is_endless() && !streams;
    match block_on(client.start(request, payload)) {
        Err(error) => error.code,
        Ok(TaggedResponse { payload: Some(mut payload), .. }) if follows => {
            next_chunk(&mut *payload, 1 << 18).unwrap().map_or_else(|e| e.code, |_| ErrorCode::Ok)
        }
        Ok(TaggedResponse { payload: Some(payload), .. }) if !streams => {
            drain(payload, 1 << 18).map_or_else(|error| error.code, |_| ErrorCode::Ok)
        }
        Ok(_) => ErrorCode::Ok,
    }
}

/// Every combination of role, operation, target and data class has exactly the result written
/// above.
#[test] // slow
fn every_combination_has_the_expected_result() {
    let mut checked = 0;
    for (operation, minimum_role) in OPERATIONS {
        for target in TARGETS {
            for role in Role::ALL {
                for (at, class) in CLASSES.into_iter().enumerate() {
                    // Each operation gets a new database, because some of them change it.
                    let database = database_for(operation);
                    let tenant_id = match target {
                        Target::Missing => 77,
                        Target::Deleted => 3,
                        _ => 1,
                    };
                    let caller = client(&database.engine, "someone", tenant_id, role);
                    let request = request(operation, target, stream_of(&database, target, at));
                    let found = outcome(&caller, request);
                    let wanted = expected(operation, minimum_role, role, target);
                    assert_eq!(found, wanted, "{operation:?} {target:?} {role:?} {class:?}");
                    checked += 1;
                }
            }
        }
    }
    assert_eq!(checked, OPERATIONS.len() * 5 * 5 * 3);
    let known =
        Operation::ALL.iter().filter(|o| **o != Operation::Hello && !FOR_OPERATORS.contains(o));
    assert!(
        known.clone().all(|o| OPERATIONS.iter().any(|(listed, _)| listed == o)),
        "an operation is missing"
    );
}

/// `require_actor` applies to exactly the operations that read or write events, or can cause their
/// removal.
#[test]
fn require_actor_covers_access_and_removal() {
    use Operation::*;
    let reads = [Read, ReadFiltered, ReadBackwards, LoadHistories, Query, Prove, ReadLog];
    let follows = [Subscribe, Follow];
    let claims = [ClaimReader, GroupHeartbeat];
    let writes = [Append, AppendIf, Transact, CommitCommand];
    let removals =
        [Erase, SettleErasure, Expire, DeleteStream, GiveUpBlock, DeleteTenant, MoveTenant];
    let rules = [SetPolicy, ReleaseHold, ConfirmClock];
    let covered = [&reads[..], &follows, &claims, &writes, &removals, &rules].concat();
    for operation in OPERATIONS.map(|(operation, _)| operation).into_iter().chain(FOR_OPERATORS) {
        let database = database_for(operation);
        let service = root(&database.engine);
        let service = Client { caller: service.caller.requiring_actor(true).into(), ..service };
        let request = request(operation, Target::Own, stream_of(&database, Target::Own, 0));
        let reason = block_on(service.start(request, Bytes::new())).err().map(|e| e.reason());
        let is_denied = reason == Some(ErrorReason::ActorRequired);
        assert_eq!(is_denied, covered.contains(&operation), "{operation:?}");
    }
}

/// The record of a denial has the streams that the request names, in whichever field.
#[test]
fn denials_are_audited_with_their_streams() {
    let stream_id = 7;
    let transact = |ids: &[u64]| {
        let append = |id: &u64| StreamAppend { stream_id: *id, ..Default::default() };
        let appends = ids.iter().map(append).collect();
        Request::Transact(TransactRequest { appends, ..Default::default() })
    };
    let place = Place { stream_id, ..Place::default() };
    let one = ("stream_id", serde_json::json!(7));
    for (request, (field, expected)) in [
        (Request::SetPolicy(SetPolicyRequest { stream_id, ..Default::default() }), one.clone()),
        (
            Request::ResolveParked(ResolveParkedRequest { stream_id, ..Default::default() }),
            one.clone(),
        ),
        (Request::CheckHistory(CheckHistoryRequest { place, ..Default::default() }), one.clone()),
        (transact(&[7]), one),
        (transact(&[7, 9]), ("stream_ids", serde_json::json!([7, 9]))),
    ] {
        let database = test_database();
        let stranger = client(&database.engine, "someone", 1, Role::None);
        assert_eq!(outcome(&stranger, request.clone()), ErrorCode::PermissionDenied);
        let record = root(&database.engine).audited().pop().unwrap();
        assert_eq!(record[field], expected, "{request:?}");
    }
}

/// No role on a single tenant allows an operation about the whole database.
#[test]
fn the_whole_database_needs_an_admin_of_all_tenants() {
    let database = test_database();
    for operation in FOR_OPERATORS {
        let request = request(operation, Target::Own, (0, String::new()));
        for role in Role::ALL {
            let caller = client(&database.engine, "someone", 1, role);
            let found = outcome(&caller, request.clone());
            assert_eq!(found, ErrorCode::PermissionDenied, "{operation:?} {role:?}");
        }
        assert_ne!(outcome(&root(&database.engine), request), ErrorCode::PermissionDenied);
    }
}

/// Only the tenant's admins and auditors find the audit stream, also by name. What they get is
/// enough to verify it, which adds no record and changes nothing.
#[test]
fn the_audit_stream_is_verified_by_admins() {
    let database = test_database();
    for role in Role::ALL {
        let caller = client(&database.engine, "someone", 1, role);
        for (name, found) in [("_audit", ErrorCode::Ok), ("_AUDIT", ErrorCode::StreamExists)] {
            let name = name.to_string();
            let request = Request::StreamInfo(StreamInfoRequest { stream_id: 0, name });
            let wanted = match role {
                Role::Admin | Role::Auditor => found,
                _ => ErrorCode::PermissionDenied,
            };
            assert_eq!(outcome(&caller, request), wanted, "{role:?}");
        }
    }
    let admin = client(&database.engine, "admin", 1, Role::Admin);
    let info = || {
        let name = "_audit".to_string();
        let request = Request::StreamInfo(StreamInfoRequest { stream_id: 0, name });
        match block_on(admin.start(request, Bytes::new())).unwrap().body {
            Response::StreamInfo(info) => info.stream,
            other => panic!("{other:?}"),
        }
    };
    let verified = |stream_id| {
        let request = Request::Verify(VerifyRequest { stream_id });
        match block_on(admin.start(request, Bytes::new())).unwrap().body {
            Response::Verify(verified) => verified,
            other => panic!("{other:?}"),
        }
    };
    let others = client(&database.engine, "admin", 2, Role::Admin);
    for phi in 0..2 {
        let stream = info();
        let found = verified(stream.stream_id);
        assert_eq!((stream.name.as_str(), stream.data_class), ("_audit", 1), "{phi}");
        assert_eq!(stream.next_offset, admin.count("SELECT count(*) FROM _audit") as u64);
        assert!(found.valid && found.head == stream.head, "{found:?}");
        assert_eq!(found.count, stream.next_offset);
        let verify = Request::Verify(VerifyRequest { stream_id: stream.stream_id });
        assert_eq!(outcome(&others, verify), ErrorCode::StreamNotFound);
        // An access to health data adds one record.
        let read = request(Operation::Read, Target::Own, stream_of(&database, Target::Own, 0));
        assert_eq!(outcome(&admin, read), ErrorCode::Ok);
    }
    assert_eq!(info().next_offset, verified(info().stream_id).count);
}

/// The audit trail records every denied request and every successful read of health data, but no
/// reads of other data classes or of the audit stream itself.
#[test] // slow
fn exactly_the_access_to_health_data_is_recorded() {
    use Operation::*;
    for (operation, minimum_role) in OPERATIONS {
        for target in [Target::Own, Target::Others, Target::Audit] {
            for role in Role::ALL {
                for (at, class) in CLASSES.into_iter().enumerate() {
                    let database = database_for(operation);
                    let auditor = client(&database.engine, "auditor", 1, Role::Admin);
                    let before = auditor.audited().len();
                    let caller = client(&database.engine, "someone", 1, role);
                    let request = request(operation, target, stream_of(&database, target, at));
                    let code = outcome(&caller, request);
                    let (succeeded, is_refused) =
                        (code == ErrorCode::Ok, code == ErrorCode::PermissionDenied);
                    if succeeded && matches!(operation, PlaceHold | SetView | SetIndex) {
                        continue; // These add a record of their own.
                    }
                    let added = auditor.audited().split_off(before);
                    let reads = matches!(
                        operation,
                        Read | ReadFiltered
                            | ReadBackwards
                            | LoadHistories
                            | Subscribe
                            | Follow
                            | Query
                            | Verify
                            | Prove
                    );
                    let health = target == Target::Own && class == DataClass::Phi;
                    let wanted = usize::from((succeeded && reads && health) || is_refused);
                    let case = format!("{operation:?} {target:?} {role:?} {class:?}");
                    assert_eq!(added.len(), wanted, "{case}: {added:?}");
                    for record in added {
                        assert_eq!(record["principal"], "someone", "{case}");
                        assert!(!record.to_string().contains("secret"), "{case}");
                    }
                    assert!(role >= minimum_role || !succeeded, "{case}");
                }
            }
        }
    }
}

//! kimberlite-engine: opening a database, and requests of every kind.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite::core::block_on;
use kimberlite_engine::sql::{EventTable, QueryLimits, Snapshot, TemporarySpace, prepare};
use kimberlite_engine::{
    AdminAct, Caller, ChainCheck, Engine, EngineOptions, Grants, Histogram, Storage, check_folder,
    make_folder, member,
};
use kimberlite_log::{EntryDraft, EntryKind, LogEntry};
use kimberlite_wire::*;

use super::table::Table;

/// Every function of kimberlite-engine rejects bad input.
#[test] // slow
fn engine() {
    let mut table = Table::new("kimberlite-engine");
    let engine = Engine::open(EngineOptions::default()).expect("opens");
    opening(&mut table, &engine);
    engine.ensure_tenant(1).expect("tenant 1");
    let caller = engine.caller("local", 1, Role::Admin, true);
    requests(&mut table, &engine, &caller);
    statements(&mut table, &engine, &caller);
    let (invalid, words) = (ErrorCode::InvalidArgument, ["previous_log_id"]);
    table.refused("Engine::record_restore", "its own log id", invalid, &words, || {
        engine.record_restore(engine.log_id())
    });
    table.holds("Engine::carry_over", "no changes", || {
        engine.carry_over(&Default::default()).is_ok_and(|rules| rules.is_empty())
    });
    table.refused("leave_backup_report", "no generations", invalid, &["generations"], || {
        let disk = kimberlite_log::MemoryDisk::new();
        kimberlite_engine::leave_backup_report(&disk, [0; 16], BackupState::default())
    });
    table.holds("Engine::report_files", "the name of another file", || {
        engine.report_files(&["../lock".into()]).is_ok_and(|files| files.is_empty())
    });
    removal(&mut table, &engine);
    membership(&mut table);
    grants(&mut table, &caller);
    engine.close();
    chains(&mut table);
    table.refused("Engine::execute", "a closed engine", ErrorCode::Closed, &["closed"], || {
        let request = Request::ListTenants(ListTenantsRequest {});
        block_on(engine.execute(&caller, request.into(), Bytes::new(), None, false)).map(drop)
    });
    let own = "takes what the committer itself has given, or any error and any time";
    table.refused("Caller::acting_for", "nobody", ErrorCode::InvalidArgument, &["user"], || {
        caller.acting_for(Arc::default())
    });
    table.refused(
        "EngineOptions::with_keys",
        "memory",
        ErrorCode::InvalidArgument,
        &["memory"],
        || {
            let keys = kimberlite_engine::KeyRing::parse(&"1".repeat(64))?;
            EngineOptions::default().with_keys(Some(&keys))
        },
    );
    table.holds("format_utc", "the last time", || {
        kimberlite_engine::format_utc(u64::MAX).starts_with("2554-")
    });
    table.finish(&[
        ("TaggedResponse::new", "takes any response"),
        ("TaggedResponse::streaming", "takes any response and any payload"),
        ("Caller::allowing_removal", "takes both values"),
        ("member::MemberCommitter::set_member_below_format_6", own),
        ("member::MemberCommitter::set_outdated_member", own),
        ("Caller::may", "takes every operation"),
        ("Engine::set_member_survey", "takes any survey"),
        ("Engine::reapply_erasure_notes", "decodes commands as recovery does"),
        ("Caller::requiring_actor", "takes both values"),
        ("Caller::restricted_to", "takes grants, which were validated"),
        ("Grants::combine", "takes grants, which were validated"),
        ("member::ForwardedWrite::finish", own),
        ("member::MemberCommitter::abandon", own),
        ("member::MemberCommitter::close", own),
        ("member::MemberCommitter::confirm", own),
        ("member::MemberCommitter::decide_within", own),
        ("member::MemberCommitter::poll_waiting", "compares every number"),
        ("member::MemberCommitter::refuse", own),
        ("member::MemberCommitter::retract", own),
        ("member::MemberCommitter::take_forwarded", own),
        ("member::Replica::repair", "rejects what DamagedRange::repair does"),
        ("Engine::caller", "the backend has checked the caller; handle checks the request"),
        ("Engine::set_signing_keys", "takes keys that were already parsed"),
        ("Engine::set_block_cache_bytes", "every number is a valid limit"),
        ("Engine::set_max_open_files", "every number is a valid limit"),
        ("Engine::tenant_exists", "compares every number"),
        ("Engine::tenant_was_deleted", "compares every number"),
        ("sql::PreparedStatement::run", "runs what prepare has judged"),
    ]);
}

fn membership(t: &mut Table) {
    let (disk, storage) = (Arc::new(kimberlite_log::MemoryDisk::new()), ErrorCode::Storage);
    let other = EngineOptions::folder(env!("CARGO_MANIFEST_DIR"));
    t.refused("member::folder_kind", "other files", storage, &["Cargo.toml"], || {
        member::folder_kind(&other)
    });
    t.refused("member::found", "other files", storage, &["Cargo.toml"], || member::found(&other));
    let options = EngineOptions { storage: Storage::Disk(disk), ..EngineOptions::default() };
    t.refused("member::open", "an empty folder", storage, &["vote"], || member::open(&options));
    t.refused("member::truncate_at_damage", "an empty folder", storage, &["vote"], || {
        member::truncate_at_damage(&options)
    });
    t.refused("member::reset_log", "an empty folder", storage, &["vote"], || {
        member::reset_log(&options)
    });
    t.refused("member::read_history", "an empty folder", storage, &["vote"], || {
        member::read_history(&options)
    });
    member::found(&options).expect("founds");
    t.refused("member::join", "a database", storage, &["empty"], || {
        member::join(&options, [1; 16], [2; 16])
    });
    let mut opened = member::open(&options).expect("opens");
    for bytes in [&[][..], &[9; 9], &[1; 30]] {
        t.refused("member::commit_forwarded", "other bytes", ErrorCode::Protocol, &[], || {
            block_on(member::commit_forwarded(&opened.engine, bytes))
        });
    }
    let replica = member::Replica::from(&opened.engine);
    t.refused(
        "member::Replica::entries",
        "entry 0",
        ErrorCode::InvalidArgument,
        &["from 1"],
        || replica.entries(0..u64::MAX),
    );
    t.refused(
        "member::Replica::verify_part",
        "no stream",
        ErrorCode::StreamNotFound,
        &["77"],
        || replica.verify_part(77, &Default::default()),
    );
    let (entry, location) =
        opened.reader.entries(1..2).expect("reads").flatten().next().expect("one");
    t.refused(
        "member::MemberCommitter::apply",
        "a repeat",
        ErrorCode::Corruption,
        &["entry 1"],
        || opened.committer.apply(&entry, location),
    );
    t.refused(
        "member::position_reached",
        "an engine that failed",
        ErrorCode::Corruption,
        &[],
        || block_on(member::position_reached(&opened.engine, u64::MAX)),
    );
}

fn chains(t: &mut Table) {
    let draft = EntryDraft {
        kind: EntryKind::Append,
        epoch: 0,
        ordinal: 1,
        timestamp_ns: 0,
        rows: Vec::new(),
        command: Vec::new(),
        blocks: vec![7; 9],
        block_count: 1,
    };
    let entry = LogEntry { term: 1, index: 1, segment: 1, draft: Arc::new(draft) };
    t.refused("ChainCheck::check_contents", "no block", ErrorCode::Corruption, &["block"], || {
        ChainCheck::check_contents(&entry)
    });
    t.refused("ChainCheck::add_reapplied", "empty", ErrorCode::ProofInvalid, &["record"], || {
        ChainCheck::default().add_reapplied(1, &[])
    });
    t.refused("ChainCheck::add_record", "empty", ErrorCode::ProofInvalid, &["record"], || {
        ChainCheck::default().add_record(1, &[])
    });
    t.refused("ChainCheck::check_links", "no block", ErrorCode::Corruption, &["block"], || {
        ChainCheck::default().check_links(&entry)
    });
}

fn opening(t: &mut Table, engine: &Engine) {
    let (invalid, storage) = (ErrorCode::InvalidArgument, ErrorCode::Storage);
    for segment_bytes in [0, u64::MAX] {
        let words = [&format!("segment_bytes is {segment_bytes}")[..], "from"];
        t.refused("Engine::open", "a segment of another size", invalid, &words, || {
            Engine::open(EngineOptions { segment_bytes, ..EngineOptions::default() }).map(drop)
        });
    }
    let words = ["no database", "create = false"];
    t.refused("Engine::open", "no database, and none to be made", storage, &words, || {
        let folder = EngineOptions::folder("/no such folder/data");
        Engine::open(EngineOptions { create: false, ..folder }).map(drop)
    });
    t.refused("EngineOptions::folder", "a file", ErrorCode::Storage, &["Cargo.toml"], || {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        Engine::open(EngineOptions::folder(file)).map(drop)
    });
    t.refused("check_folder", "a folder of other files", storage, &["Cargo.toml"], || {
        check_folder(Path::new(env!("CARGO_MANIFEST_DIR")), true)
    });
    t.refused("make_folder", "a folder below a file", ErrorCode::Storage, &["Cargo.toml"], || {
        make_folder(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml/folder")))
    });
    t.refused("Engine::ensure_tenant", "tenant 0", invalid, &["tenant_id is 0"], || {
        engine.ensure_tenant(0)
    });
    t.refused("Engine::record_act", "no such tenant", ErrorCode::TenantNotFound, &["77"], || {
        block_on(engine.record_act(77, None, "", &AdminAct::Reloaded))
    });
    t.refused(
        "Engine::refuse_hello",
        "no such tenant",
        ErrorCode::PermissionDenied,
        &["no role"],
        || {
            let error = Error::new(ErrorCode::PermissionDenied, "no role");
            Err::<(), _>(block_on(engine.refuse_hello(
                &engine.caller("", 77, Role::None, false),
                error,
                None,
            )))
        },
    );
    t.refused("Engine::reject", "no such tenant", invalid, &["no actor"], || {
        let caller = engine.caller("", 77, Role::None, false);
        let request = Request::ListTenants(Default::default());
        block_on(engine.reject(&caller, &request, Error::invalid("no actor"), None)).map(drop)
    });
    let missing = Path::new("/no such folder");
    t.holds("Engine::record_options", "no such directory", || {
        engine.record_options(Some(missing), "", &engine.audited_options()).is_ok()
    });
    t.holds("Engine::record_embedded_options", "no such directory", || {
        engine.record_embedded_options(missing);
        !missing.exists()
    });
    let histogram = Histogram::of_counts();
    t.holds("Histogram::observe", "the largest number", || {
        histogram.observe(u64::MAX);
        histogram.observe(u64::MAX);
        true
    });
    t.holds("Histogram::observe_duration", "the longest time", || {
        histogram.observe_duration(Duration::MAX);
        true
    });
}

fn requests(t: &mut Table, engine: &Engine, caller: &Arc<Caller>) {
    use ErrorCode::*;
    let create = CreateStreamRequest { name: "s".into(), data_class: 1 };
    let create = Request::CreateStream(create);
    let answer = block_on(engine.execute(caller, create.into(), Bytes::new(), None, false))
        .expect("a stream");
    let Response::CreateStream(CreateStreamResponse { stream_id, .. }) = answer.body else {
        panic!("another answer");
    };
    let batch = EventBatch::from_events(["x"]).expect("fits");
    let append = AppendRequest {
        stream_id,
        expected_offset: constant::ANY_OFFSET,
        count: 1,
        payload_crc: batch.crc(),
        ..AppendRequest::default()
    };
    let read = ReadRequest { stream_id, max_events: 1, ..ReadRequest::default() };
    let rows: Vec<(&str, ErrorCode, &[&str], Request)> = vec![
        ("hello", Protocol, &["hello"], Request::Hello(HelloRequest::default())),
        (
            "an unknown class",
            InvalidDataClass,
            &["data_class", "9", "PHI"],
            Request::CreateStream(CreateStreamRequest { name: "x".into(), data_class: 9 }),
        ),
        (
            "no name",
            InvalidArgument,
            &["name", "255"],
            Request::CreateStream(CreateStreamRequest::default()),
        ),
        (
            "another count",
            Protocol,
            &["payload of append"],
            Request::Append(AppendRequest { count: 2, ..append.clone() }),
        ),
        (
            "another checksum",
            Protocol,
            &["payload_crc"],
            Request::Append(AppendRequest { payload_crc: 0, ..append.clone() }),
        ),
        (
            "another stream",
            StreamNotFound,
            &["7"],
            Request::Append(AppendRequest { stream_id: 7, ..append.clone() }),
        ),
        (
            "another offset",
            OffsetMismatch,
            &["expected_offset", "5", "0"],
            Request::Append(AppendRequest { expected_offset: 5, ..append.clone() }),
        ),
        (
            "a producer without a sequence",
            InvalidArgument,
            &["sequence is 0"],
            Request::Append(AppendRequest { producer_id: 1, ..append.clone() }),
        ),
        (
            "another producer",
            ProducerExpired,
            &["9"],
            Request::Append(AppendRequest { producer_id: 9, sequence: 1, ..append.clone() }),
        ),
        (
            "no events",
            InvalidArgument,
            &["max_events is 0"],
            Request::Read(ReadRequest { max_events: 0, ..read.clone() }),
        ),
        (
            "an offset beyond the end",
            OffsetOutOfRange,
            &["from_offset", "9", "0"],
            Request::Read(ReadRequest { from_offset: 9, ..read.clone() }),
        ),
        (
            "stream 0",
            StreamNotFound,
            &["0"],
            Request::Read(ReadRequest { stream_id: 0, ..read.clone() }),
        ),
        (
            "an offset beyond the end",
            OffsetOutOfRange,
            &["from_offset", "9"],
            Request::Subscribe(SubscribeRequest { stream_id, from_offset: 9, credit_bytes: 0 }),
        ),
        (
            "an unknown cut",
            InvalidArgument,
            &["at_kind is 9"],
            Request::Query(QueryRequest {
                sql: "SELECT 1".into(),
                at_kind: 9,
                ..Default::default()
            }),
        ),
        (
            "no statement",
            QuerySyntax,
            &["statement is empty"],
            Request::Query(QueryRequest::default()),
        ),
        ("another stream", StreamNotFound, &["9"], Request::Verify(VerifyRequest { stream_id: 9 })),
        (
            "another name",
            StreamNotFound,
            &["nope"],
            Request::StreamInfo(StreamInfoRequest { stream_id: 0, name: "nope".into() }),
        ),
        ("no name", InvalidArgument, &["name"], Request::StreamInfo(StreamInfoRequest::default())),
        (
            "tenant 0",
            InvalidArgument,
            &["tenant_id is 0"],
            Request::CreateTenant(CreateTenantRequest { tenant_id: 0 }),
        ),
        (
            "tenant 0",
            InvalidArgument,
            &["tenant_id is 0"],
            Request::DeleteTenant(DeleteTenantRequest { tenant_id: 0 }),
        ),
    ];
    for (input, code, words, request) in rows {
        let payload = match &request {
            Request::Append(_) => batch.payload().clone(),
            _ => Bytes::new(),
        };
        let input = format!("{} with {input}", request.operation().name());
        for timeout in [None, Some(Duration::MAX)] {
            let (request, payload) = (request.clone(), payload.clone());
            t.refused("Engine::execute", &input, code, words, || {
                block_on(engine.execute(caller, request.into(), payload, timeout, false)).map(drop)
            });
        }
    }
    let nobody = engine.caller("", 9, Role::None, false);
    t.refused("Engine::execute", "another tenant", TenantNotFound, &["9"], || {
        let request = Request::OpenProducer(OpenProducerRequest {});
        block_on(engine.execute(&nobody, request.into(), Bytes::new(), None, false)).map(drop)
    });
    t.refused("Engine::execute", "no role", PermissionDenied, &["Writer", "has None"], || {
        let nobody = engine.caller("bob", 1, Role::None, false);
        let request = Request::OpenProducer(OpenProducerRequest {});
        block_on(engine.execute(&nobody, request.into(), Bytes::new(), None, false)).map(drop)
    });
    t.refused("Engine::execute", "another tenant", TenantNotFound, &["9"], || {
        let request = Request::OpenProducer(OpenProducerRequest {});
        block_on(engine.execute(&nobody, request.into(), Bytes::new(), None, true)).map(drop)
    });
    let words = ["read_log", "all tenants"];
    t.refused("Caller::check_admin_of_all", "one tenant's admin", PermissionDenied, &words, || {
        let admin = engine.caller("ann", 1, Role::Admin, false);
        admin.check_admin_of_all(kimberlite_wire::Operation::ReadLog)
    });
    t.holds("Engine::execute", "the largest numbers of a list, which its limit bounds", || {
        let request = ListStreamsRequest { after_stream_id: u64::MAX, max_streams: u32::MAX };
        let request = Request::ListStreams(request);
        block_on(engine.execute(caller, request.into(), Bytes::new(), None, false)).is_ok()
    });
}

/// SQL that no statement may contain.
fn statements(t: &mut Table, engine: &Engine, caller: &Arc<Caller>) {
    let mut query = |code, words: &[&str], sql: &str| {
        let request = QueryRequest { sql: sql.into(), ..QueryRequest::default() };
        t.refused("Engine::execute", sql, code, words, || {
            let request = Request::Query(request);
            block_on(engine.execute(caller, request.into(), Bytes::new(), None, false)).map(drop)
        });
    };
    query(ErrorCode::QuerySyntax, &["nope"], "SELECT nope FROM s");
    query(ErrorCode::QueryExecution, &["ATTACH"], "ATTACH 'x' AS y");
    query(ErrorCode::QueryExecution, &["PRAGMA"], "PRAGMA user_version");
    query(ErrorCode::InvalidArgument, &["params holds 0", "takes 1"], "SELECT ?");
    let limits = QueryLimits::default();
    t.refused("sql::prepare", "another table", ErrorCode::QuerySyntax, &["nope"], || {
        prepare(Arc::new(Nothing), "SELECT * FROM nope", &[], &limits).map(drop)
    });
    let tiny = QueryLimits { memory_bytes: 1, ..QueryLimits::default() };
    t.refused("sql::prepare", "no memory", ErrorCode::LimitExceeded, &["memory", "1"], || {
        prepare(Arc::new(Nothing), "SELECT 1", &[], &tiny).map(drop)
    });
    t.holds("sql::TemporarySpace::new", "a folder that is not there", || {
        let temporary = Some(TemporarySpace::new("/nowhere/to/be/found", 0));
        let limits = QueryLimits { temporary, ..QueryLimits::default() };
        prepare(Arc::new(Nothing), "SELECT 1", &[], &limits).is_ok()
    });
}

/// A cut without streams.
struct Nothing;

impl Snapshot for Nothing {
    fn stream(&self, _name: &str) -> Result<Option<Arc<dyn EventTable>>, Error> {
        Ok(None)
    }

    fn streams(&self) -> Result<Vec<StreamInfo>, Error> {
        Ok(Vec::new())
    }

    fn audit(&self) -> Result<Option<Arc<dyn EventTable>>, Error> {
        Ok(None)
    }
}

fn removal(table: &mut Table, engine: &Engine) {
    let stalled = kimberlite_engine::RemovalSettings { bytes_per_second: 0, ..Default::default() };
    table.refused(
        "Engine::configure_removal",
        "no rate",
        ErrorCode::InvalidArgument,
        &["bytes_per_second"],
        || engine.configure_removal(stalled),
    );
    table.holds("Engine::configure_compression", "an endless age", || {
        let mut settings = kimberlite_engine::CompressionSettings::default();
        (settings.enabled, settings.after) = (Some(true), std::time::Duration::MAX);
        engine.configure_compression(settings).is_ok()
    });
    table.holds("Engine::configure_index_copies", "no complete segment", || {
        [Some(true), Some(false), None].iter().all(|it| engine.configure_index_copies(*it).is_ok())
    });
    table.holds("Engine::compress_now", "an endless age", || {
        engine.compress_now(std::time::Duration::MAX, &mut |_, _| false).is_ok()
    });
    table.refused(
        "Engine::reapply_erasures",
        "an empty record",
        ErrorCode::Corruption,
        &["malformed"],
        || engine.reapply_erasures(&[Default::default()], &Default::default(), &[]),
    );
    table.refused(
        "Engine::record_skipped_erasures",
        "no tenant",
        ErrorCode::TenantNotFound,
        &["77"],
        || engine.record_skipped_erasures(77, 0, 0),
    );
    table.holds("Engine::record_gap", "a position beyond the log", || {
        let gap = kimberlite_engine::TrailGap::Restored;
        engine.record_gap(gap, u64::MAX, &Default::default()).is_ok()
    });
    table.holds("Engine::removal_records", "no position", || {
        engine.removal_records(u64::MAX) == Ok(vec![])
    });
    table.holds("Engine::compaction_status", "no position", || {
        !engine.compaction_status(None, u64::MAX, false).is_removed
    });
}

fn grants(t: &mut Table, caller: &Caller) {
    let invalid = ErrorCode::InvalidArgument;
    for text in ["", "read", "read:", "write:a", "read@:a", "read:a*b", "read:_*", "append:_audit"]
    {
        t.refused("Grants::parse", text, invalid, &["grant 2"], || {
            Grants::parse(&["read:a", text])
        });
    }
    t.refused("Grants::check", "more than the role", invalid, &["grant 1", "Reader"], || {
        Grants::parse(&["append:a"])?.check(Role::Reader)
    });
    t.holds("Grants::check", "256 grants, then 257", || {
        let check = |count| Grants::parse(&vec!["read:a"; count])?.check(Role::Reader);
        check(256).is_ok() && check(257).is_err()
    });
    t.holds("Caller::connected_with", "any text", || {
        let connected = caller.connected_with("", "\"\0");
        (connected.fingerprint(), connected.peer()) == ("", "\"\0")
    });
    t.refused("Caller::authenticated_as", "nobody", invalid, &["user"], || {
        caller.authenticated_as("")
    });
}

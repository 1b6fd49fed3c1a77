//! kimberlite-client: the asynchronous and the blocking client, on a server and in memory.

use std::task::{Context, Waker};
use std::time::Duration;

use kimberlite::core::{
    AppendOptions, At, CallOptions, Client, Config, ConnectOptions, ExpectedOffset, StreamId,
    VerifiedHead, block_on, blocking, genesis_of, verify_blocks,
};
use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig};
use kimberlite_wire::constant::ANY_OFFSET;
use kimberlite_wire::{AppendKey, DataClass, ErrorCode, EventBatch, Role, Value, limit};

use super::table::Table;

const NONE: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };
const NO_TIME: CallOptions = CallOptions::timeout_ms(0);
const TOO_LONG: CallOptions = CallOptions::timeout_ms(u64::MAX);
/// A stream that does not exist.
const NOWHERE: StreamId = StreamId(77);

/// Why the functions of `host` have no row here.
const HOST: &str = "exists in WebAssembly only, where sdks/wasm/test covers it";

/// Starts a server whose token `secret` is admin of every tenant; it runs until it is dropped.
pub fn server() -> (Server, Config) {
    let server = Server::start(ServerConfig::development("secret")).expect("starts");
    let config = Config::new([server.local_addr().to_string()]).token("secret");
    (server, config)
}

/// Every function of kimberlite-client rejects bad input, remote and embedded.
#[test] // slow
fn client() {
    let mut table = Table::new("kimberlite-client");
    let (server, remote) = server();
    for config in [Config::new(["memory:"]), remote] {
        let client = block_on(Client::connect(config.clone())).expect("connects");
        let clients = Clients { client: &client, blocking: &client.clone().into() };
        let stream = clients.blocking.create_stream("events", DataClass::NonPhi, &NONE);
        let stream = stream.expect("a stream");
        streams_and_tenants(&mut table, &clients);
        appends(&mut table, &clients, stream);
        super::typed::of_client(&mut table, &client, stream);
        reads(&mut table, &clients, stream);
        queries(&mut table, &clients);
        results(&mut table, &client);
        super::imports::of_client(&mut table, &client);
        pages_and_subscriptions(&mut table, &clients, stream);
        closing(&mut table, config);
    }
    reader_appends(&mut table, &server);
    configurations(&mut table);
    proofs(&mut table);
    server.shutdown(Duration::from_secs(5)).expect("stops");
    super::generated_admin::of_client(&mut table);
    super::attributes::of_client(&mut table);
    super::following::of_client(&mut table);
    let (config, path) = (|| Config::new(["memory:"]).token("a"), std::path::Path::new("token"));
    let (code, both) = (ErrorCode::InvalidArgument, ["auth_token", "token_file"]);
    table.refused("Client::connect_with", "two tokens", code, &both, || {
        block_on(Client::connect_with(config(), ConnectOptions::default().token_file(path)))
    });
    table.refused("blocking::Client::connect_with", "two tokens", code, &both, || {
        blocking::Client::connect_with(config(), ConnectOptions::default().token_file(path))
    });
    table.refused("ConnectOptions::set_string", "an unknown value", code, &["if_missing"], || {
        ConnectOptions::default().set_string(&mut config().options, "if_missing", "no")
    });
    table.finish(&[
        ("ConnectOptions::key_sources", "accepts every source; connect_with reads it"),
        ("ConnectOptions::token_file", "accepts every path; connect_with validates it"),
        ("process::inherited", "only formats an error"),
        ("host::install_clock", HOST),
        ("host::install_spawner", HOST),
        ("Page::of_batch", "takes a batch, which was checked"),
        ("CallOptions::timeout_ms", "takes every number; the call judges it"),
        ("ExpectedOffset::from_number", "takes every number"),
        ("StreamId", "names a stream; the call judges it"),
        ("*::expire_with_reasons", "takes only a boolean"),
        ("bind_labeled", "leaves names and counts to bind_params"),
        ("*::skip_expired", "takes both values"),
        ("*::removal_notices", "takes both values"),
        ("is_embedded_address", "answers for every text"),
        ("export::TimeText::of_attribute", "formats every number"),
        ("export::TimeText::of_commit", "formats every number"),
        ("export::for_each_attribute", "accepts all attributes"),
        ("export::for_each_writer_field", "accepts every origin"),
        ("export::is_unsafe", "classifies every character"),
        ("export::push_escaped", "writes every text"),
        ("export::push_event", "writes every event"),
        ("export::push_json_string", "writes every text"),
        ("import::ImportEvent::is_stored", "compares every event"),
        ("import::event_bytes", "measures every event"),
        ("import::identity", "accepts every event and number"),
        ("import::never_null", "is called by serde, which reports the error"),
        ("block_on", "runs every future"),
        ("block_on_for", "accepts every future and duration"),
        ("Poller::for_event_loop", "returns None for an invalid descriptor"),
        ("Poller::enter", "accepts every function"),
        ("Poller::wait", "accepts every duration"),
        ("Poller::receive", "ignores sockets that it has not borrowed"),
        ("Client::direct", "accepts every executor; the server's tests send it bad requests"),
        ("sleep", "accepts every duration"),
        ("before_blocking", "accepts every function"),
        ("Config::options", "takes every option; connect judges them, as the other rows show"),
        ("PackedCells::of", "takes every result but one of 4 GiB"),
        ("host::install", HOST),
        ("host::connected", HOST),
        ("host::received", HOST),
        ("host::disconnected", HOST),
    ]);
}

/// One client in both forms.
struct Clients<'a> {
    client: &'a Client,
    blocking: &'a blocking::Client,
}

/// Adds one row for each client.
macro_rules! refused {
    (
        $table:ident, $clients:ident, $method:ident $args:tt,
        $input:expr, $code:ident, $words:expr
    ) => {
        $table.refused(
            concat!("Client::", stringify!($method)),
            $input,
            ErrorCode::$code,
            &$words,
            || block_on($clients.client.$method $args),
        );
        $table.refused(
            concat!("blocking::Client::", stringify!($method)),
            $input,
            ErrorCode::$code,
            &$words,
            || $clients.blocking.$method $args,
        );
    };
}

fn streams_and_tenants(t: &mut Table, f: &Clients<'_>) {
    let class = DataClass::NonPhi;
    let long = "x".repeat(256);
    refused!(t, f, create_stream("", class, &NONE), "no name", InvalidArgument, ["name", "255"]);
    let or_find = "Client::create_or_find_stream";
    t.refused(or_find, "no name", ErrorCode::InvalidArgument, &["name", "255"], || {
        block_on(f.client.create_or_find_stream("", class, &NONE))
    });
    refused!(
        t,
        f,
        create_stream(&long, class, &NONE),
        "a long name",
        LimitExceeded,
        ["name", "256", "255"]
    );
    refused!(
        t,
        f,
        create_stream("a\nb", class, &NONE),
        "a control character",
        InvalidArgument,
        ["name", "control"]
    );
    refused!(
        t,
        f,
        create_stream("_x", class, &NONE),
        "a reserved name",
        InvalidArgument,
        ["name", "\"_\"", "reserved"]
    );
    refused!(
        t,
        f,
        create_stream("events", DataClass::Phi, &NONE),
        "another class",
        StreamExists,
        ["events", "NonPHI"]
    );
    refused!(
        t,
        f,
        create_stream("x", class, &NO_TIME),
        "no time",
        InvalidArgument,
        ["timeout_ms is 0", "1 to 86400000"]
    );
    refused!(
        t,
        f,
        stream_info(StreamId(0), &NONE),
        "stream 0",
        InvalidArgument,
        ["stream_id is 0"]
    );
    refused!(t, f, stream_info(NOWHERE, &NONE), "another stream", StreamNotFound, ["77"]);
    refused!(t, f, stream_by_name("nope", &NONE), "another name", StreamNotFound, ["nope"]);
    refused!(t, f, stream_by_name("", &NONE), "no name", InvalidArgument, ["name"]);
    refused!(
        t,
        f,
        list_streams(&TOO_LONG),
        "too much time",
        InvalidArgument,
        ["timeout_ms is 18446744073709551615", "86400000"]
    );
    refused!(t, f, create_tenant(0, &NONE), "tenant 0", InvalidArgument, ["tenant_id is 0"]);
    refused!(t, f, delete_tenant(0, &NONE), "tenant 0", InvalidArgument, ["tenant_id is 0"]);
    refused!(t, f, delete_tenant(9, &NONE), "another tenant", TenantNotFound, ["9"]);
    refused!(t, f, set_quota(9, 1, &NONE), "another tenant", TenantNotFound, ["9"]);
    refused!(t, f, tenant_usage(9, &NONE), "another tenant", TenantNotFound, ["9"]);
    refused!(t, f, list_tenants(&NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    refused!(t, f, list_views(&NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    refused!(t, f, clock_status(&NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    let zero = kimberlite::CopyLogRequest::default();
    refused!(t, f, backup_position("", &NO_TIME), "no time", InvalidArgument, ["0"]);
    refused!(t, f, report_backup(Default::default(), &NO_TIME), "no time", InvalidArgument, ["0"]);
    refused!(
        t,
        f,
        move_tenant(Default::default(), &NONE),
        "no action",
        InvalidArgument,
        ["action"]
    );
    t.refused("move_step", "no action", ErrorCode::InvalidArgument, &["action"], || {
        let request =
            kimberlite_wire::Tagged { body: Default::default(), tags: Default::default() };
        block_on(kimberlite::core::move_step(f.client, request, &NONE))
    });
    t.refused("query_backup", "no time", ErrorCode::InvalidArgument, &["0"], || {
        block_on(kimberlite::core::query_backup(f.client, "", &NO_TIME))
    });
    refused!(t, f, copy_removals(0, &NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    let nobody = kimberlite_client::ExpireOptions::default().deleted_tenant(0_u64);
    refused!(t, f, expire(&nobody, &NO_TIME), "tenant 0", InvalidArgument, ["deleted_tenant"]);
    refused!(t, f, copy_log(&zero, &NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    refused!(t, f, copy_packed_log(&zero, &NONE), "entry 0", InvalidArgument, ["from_index is 0"]);
    refused!(t, f, read_log(1, 0, 0, &NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    refused!(t, f, ledger_size(&NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    refused!(t, f, consistency_proof(2, 1, &NONE), "shrinking", InvalidArgument, ["old_size 2"]);
    let (add, alone) = (kimberlite_client::ClusterChange::Add, ["not in a cluster"]);
    refused!(t, f, cluster_status(&NONE), "a single node", InvalidArgument, alone);
    refused!(t, f, change_cluster(add, "db2:5433", &NONE), "a single node", InvalidArgument, alone);
    refused!(t, f, accept_cluster_loss(&NONE), "a single node", InvalidArgument, alone);
    refused!(t, f, change_cluster(add, "", &NONE), "nobody", InvalidArgument, ["member is empty"]);
}

fn batch() -> EventBatch {
    EventBatch::from_events(["x"]).expect("fits")
}

fn appends(t: &mut Table, f: &Clients<'_>, stream: StreamId) {
    let any = ExpectedOffset::Any;
    let last = ExpectedOffset::Exact(ANY_OFFSET);
    refused!(t, f, append(NOWHERE, any, batch(), &NONE), "another stream", StreamNotFound, ["77"]);
    refused!(t, f, append(StreamId(0), any, batch(), &NONE), "stream 0", StreamNotFound, ["0"]);
    refused!(
        t,
        f,
        append(stream, ExpectedOffset::Exact(5), batch(), &NONE),
        "another offset",
        OffsetMismatch,
        ["expected_offset", "5", "0"]
    );
    refused!(
        t,
        f,
        append(stream, last, batch(), &NONE),
        "the number of any",
        InvalidArgument,
        ["expected_offset is 18446744073709551615"]
    );
    refused!(
        t,
        f,
        append(stream, any, batch(), &NO_TIME),
        "no time",
        InvalidArgument,
        ["timeout_ms is 0"]
    );
    let key = |producer_id, sequence| AppendKey { producer_id, sequence };
    for (key, input, code, words) in [
        (key(0, 1), "producer 0", ErrorCode::InvalidArgument, "key.producer_id is 0"),
        (key(1, 0), "sequence 0", ErrorCode::InvalidArgument, "key.sequence is 0"),
        (
            key(u64::MAX, u64::MAX),
            "another producer",
            ErrorCode::ProducerExpired,
            "18446744073709551615",
        ),
    ] {
        let options = AppendOptions::default().key(key);
        t.refused("Client::append_with", input, code, &[words], || {
            block_on(f.client.append_with(&Default::default(), stream, batch(), &options, &NONE))
        });
    }
    let stop = kimberlite::core::Stop::default();
    let until = "Client::append_until";
    let invalid = ErrorCode::InvalidArgument;
    t.refused(until, "producer 0", invalid, &["key.producer_id is 0"], || {
        let key = Some(key(0, 1));
        block_on(f.client.append_until(&stop, key, stream, any, batch(), &NONE))
    });
    t.refused(until, "the number of any", invalid, &["expected_offset"], || {
        block_on(f.client.append_until(&stop, None, stream, last, batch(), &NONE))
    });
    refused!(t, f, open_producer(&NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    t.holds("Stop::poll", "a request before the first poll, made twice", || {
        stop.request();
        stop.request();
        stop.poll(&Context::from_waker(Waker::noop())).is_ready()
    });
}

fn reads(t: &mut Table, f: &Clients<'_>, stream: StreamId) {
    let future = CallOptions { min_position: u64::MAX, timeout_ms: Some(30), stale: false };
    refused!(
        t,
        f,
        read(stream, 0, 0, 0, &NONE),
        "no events",
        InvalidArgument,
        ["max_events is 0", "at least 1"]
    );
    refused!(
        t,
        f,
        read(stream, 1, 1, 0, &NONE),
        "an offset beyond the end",
        OffsetOutOfRange,
        ["from_offset", "1", "0"]
    );
    refused!(
        t,
        f,
        read(stream, u64::MAX, u64::MAX, u64::MAX, &NONE),
        "the last offset",
        OffsetOutOfRange,
        ["18446744073709551615", "0"]
    );
    refused!(t, f, read(NOWHERE, 0, 1, 0, &NONE), "another stream", StreamNotFound, ["77"]);
    refused!(t, f, read(stream, 0, 1, 0, &future), "a future position", Timeout, []);
    refused!(
        t,
        f,
        read_blocks(stream, 0, 0, 0, &NONE),
        "no events",
        InvalidArgument,
        ["max_events is 0"]
    );
    refused!(
        t,
        f,
        read_blocks(stream, 1, 1, 0, &NONE),
        "an offset beyond the end",
        OffsetOutOfRange,
        ["from_offset", "1", "0"]
    );
    refused!(
        t,
        f,
        subscribe(stream, 1, &NONE),
        "an offset beyond the end",
        OffsetOutOfRange,
        ["from_offset", "1", "0"]
    );
    refused!(t, f, subscribe(NOWHERE, 0, &NONE), "another stream", StreamNotFound, ["77"]);
    refused!(t, f, subscribe(stream, 0, &NO_TIME), "no time", InvalidArgument, ["timeout_ms is 0"]);
    refused!(t, f, verify(NOWHERE, &NONE), "another stream", StreamNotFound, ["77"]);
    refused!(t, f, verify_members(NOWHERE, &NONE), "another stream", StreamNotFound, ["77"]);
    t.refused(
        "Client::verify_tagged",
        "another stream",
        ErrorCode::StreamNotFound,
        &["77"],
        || block_on(f.client.verify_tagged(NOWHERE, &NONE)),
    );
    refused!(
        t,
        f,
        verify_history_in_detail("x", "x", &Default::default(), &NONE),
        "no key",
        InvalidArgument,
        ["key"]
    );
    refused!(t, f, verify_locally(NOWHERE, &NONE), "another stream", StreamNotFound, ["77"]);
    let invalid = ErrorCode::InvalidArgument;
    t.refused("Client::pages", "no events", invalid, &["page_events is 0", "at least 1"], || {
        block_on(f.client.pages(stream, 0, 0).next())
    });
    t.refused("blocking::Client::pages", "no events", invalid, &["page_events is 0"], || {
        f.blocking.pages(stream, 0, 0).next().unwrap_or(Ok(no_page()))
    });
    t.refused("Pages::with_options", "no time", invalid, &["timeout_ms is 0"], || {
        block_on(f.client.pages(stream, 0, 1).with_options(NO_TIME).next())
    });
    t.refused("blocking::Pages::with_options", "no time", invalid, &["timeout_ms is 0"], || {
        f.blocking.pages(stream, 0, 1).with_options(NO_TIME).next().unwrap_or(Ok(no_page()))
    });
}

/// A page for the type only; the call that needs it fails.
fn no_page() -> kimberlite::core::Page {
    let client = blocking::Client::connect(Config::new(["memory:"])).expect("connects");
    let stream = client.create_stream("s", DataClass::NonPhi, &NONE).expect("a stream");
    client.read(stream, 0, 1, 0, &NONE).expect("a page")
}

fn queries(t: &mut Table, f: &Clients<'_>) {
    let long = " ".repeat(limit::SQL_BYTES as usize + 1);
    let many = vec![Value::Null; limit::QUERY_PARAMS as usize + 1];
    macro_rules! both {
        (
            $sql:expr, $params:expr, $at:expr, $options:expr,
            $input:expr, $code:ident, $words:expr
        ) => {
            refused!(t, f, query($sql, $params, $at, $options), $input, $code, $words);
            refused!(t, f, query_cursor($sql, $params, $at, $options), $input, $code, $words);
        };
    }
    t.refused("bind_params", "a name only", ErrorCode::InvalidArgument, &["0 values"], || {
        kimberlite_client::bind_params("SELECT :a", &["a".to_string()], Vec::new())
    });
    t.holds("from_cloud_event", "no object", || {
        ["", "[]", "{"].iter().all(|json| kimberlite_client::from_cloud_event(json).is_err())
    });
    t.holds("is_portable_json", "no JSON", || {
        !["", "]", "\"\\", "1e"].into_iter().any(kimberlite_client::is_portable_json)
    });
    t.holds("mask_sql", "unfinished tokens, and too much text", || {
        let long = "é".repeat(2046);
        ["'a", "/*a", "--a", "[a", "$é(a", "1."].map(kimberlite_client::mask_sql) == ["?"; 6]
            && kimberlite_client::mask_sql(&format!("{long}'secret', a")) == long + "?"
    });
    t.holds("param_names", "unfinished tokens", || {
        let texts = ["", ":", "$é(", "':a", "/*/:a", "[:a", "--:a", "é::"];
        texts.map(|sql| kimberlite_client::param_names(sql).len()) == [0, 0, 1, 0, 0, 0, 0, 0]
    });
    both!("", &[], At::Now, &NONE, "no statement", QuerySyntax, ["statement is empty"]);
    both!("SELEC 1", &[], At::Now, &NONE, "no SQL", QuerySyntax, ["SELEC"]);
    both!("SELECT 1; SELECT 2", &[], At::Now, &NONE, "two statements", QuerySyntax, ["one"]);
    both!("SELECT * FROM nope", &[], At::Now, &NONE, "another table", QuerySyntax, ["nope"]);
    both!("DELETE FROM events", &[], At::Now, &NONE, "a change", QueryExecution, ["read"]);
    both!("SELECT 1\0", &[], At::Now, &NONE, "a NUL", QuerySyntax, ["NUL"]);
    both!(
        &long,
        &[],
        At::Now,
        &NONE,
        "a long statement",
        LimitExceeded,
        ["sql", "1048577", "1048576"]
    );
    both!(
        "SELECT ?",
        &[],
        At::Now,
        &NONE,
        "a missing parameter",
        InvalidArgument,
        ["params", "1", "0"]
    );
    both!(
        "SELECT 1",
        &[Value::Null],
        At::Now,
        &NONE,
        "a parameter too many",
        InvalidArgument,
        ["params", "0", "1"]
    );
    both!(
        "SELECT 1",
        &many,
        At::Now,
        &NONE,
        "too many parameters",
        LimitExceeded,
        ["params", "32767", "32766"]
    );
    both!(
        "SELECT 1",
        &[],
        At::TimestampNs(u64::MAX),
        &NONE,
        "a future time",
        InvalidArgument,
        ["2554-07-21", "the database's clock"]
    );
    both!(
        "SELECT 1",
        &[],
        At::Position(u64::MAX),
        &NONE,
        "a future position",
        InvalidArgument,
        ["position 18446744073709551615"]
    );
    both!("SELECT 1", &[], At::Now, &NO_TIME, "no time", InvalidArgument, ["timeout_ms is 0"]);
}

/// Missing rows and cells, and cells of other types.
fn results(t: &mut Table, client: &Client) {
    let invalid = ErrorCode::InvalidArgument;
    let sql = "SELECT 'x' AS name, 1.5 AS half, x'00' AS data";
    let result = block_on(client.query(sql, &[], At::Now, &NONE)).expect("a result");
    let row = result.row(0).expect("a row");
    t.holds("QueryResult::row", "an index past the end", || {
        result.row(1).is_none() && result.row(usize::MAX).is_none()
    });
    t.holds("QueryResult::column_index", "another name", || result.column_index("nope").is_none());
    t.refused("QueryResult::from_rows", "no columns", invalid, &["names is empty"], || {
        kimberlite_client::QueryResult::from_rows(&[], &[])
    });
    t.refused("QueryResult::from_rows", "a short row", invalid, &["row 0 has 0 cells"], || {
        kimberlite_client::QueryResult::from_rows(&["id"], &[Vec::new()])
    });
    t.refused("QueryResult::find_column", "another name", invalid, &["nope"], || {
        result.find_column("nope")
    });
    t.refused("QueryResult::value", "a row past the end", invalid, &["row is 1", "1 rows"], || {
        result.value(1, 0).map(drop)
    });
    let words = ["column is 3", "3 columns"];
    t.refused("QueryResult::value", "a column past the end", invalid, &words, || {
        result.value(0, 3).map(drop)
    });
    t.refused("Row::value", "a column past the end", invalid, &words, || row.value(3));
    t.refused("Row::is_null", "a column past the end", invalid, &words, || row.is_null(3));
    t.refused("Row::value_by_name", "another name", invalid, &["nope"], || {
        row.value_by_name("nope")
    });
    t.refused("Row::get", "another name", invalid, &["nope"], || row.get::<i64>("nope"));
    t.refused("Row::get", "another type", invalid, &["name", "String"], || row.get::<i64>("name"));
    t.refused("Parsed", "other text", invalid, &["column 0", "u8"], || {
        row.get::<kimberlite::Parsed<u8>>(0)
    });
    t.refused("Row::i64", "text", invalid, &["column 0", "name", "String", "integer"], || {
        row.i64(0)
    });
    t.refused("Row::f64", "bytes", invalid, &["column 2", "data", "Bytes", "number"], || {
        row.f64(2)
    });
    t.refused("Row::str", "a number", invalid, &["column 1", "half", "text"], || row.str(1));
    t.refused("Row::bytes", "a number", invalid, &["column 1", "half", "bytes"], || row.bytes(1));
    t.refused("Row::bool", "text", invalid, &["column 0", "name", "boolean"], || row.bool(0));
    for column in [3, usize::MAX] {
        t.refused("Row::i64", "a column past the end", invalid, &["column is"], || row.i64(column));
    }
    t.refused("QueryResult::rows_as", "another width", invalid, &["3 columns", "2"], || {
        result.rows_as::<(String, f64)>()
    });
    t.holds("RowCursor::column_index", "another name", || {
        let cursor = block_on(client.query_cursor(sql, &[], At::Now, &NONE)).expect("a cursor");
        cursor.column_index("nope").is_none()
    });
    t.refused("RowCursor::find_column", "an ambiguous name", invalid, &["a", "AS"], || {
        let sql = "SELECT 1 AS a, 2 AS a";
        block_on(client.query_cursor(sql, &[], At::Now, &NONE))?.find_column("a")
    });
}

/// Pages and subscriptions: indexes past the end and extreme timeouts.
fn pages_and_subscriptions(t: &mut Table, f: &Clients<'_>, stream: StreamId) {
    f.blocking.append(stream, ExpectedOffset::Any, batch(), &NONE).expect("appended");
    let page = f.blocking.read(stream, 0, 10, 0, &NONE).expect("a page");
    t.holds("Page::event", "an index past the end", || {
        page.event(0) == Some(b"x") && page.event(1).is_none() && page.event(usize::MAX).is_none()
    });
    t.holds("Subscription::next", "the longest time", || {
        let subscription = block_on(f.client.subscribe(stream, 0, &NONE)).expect("subscribed");
        block_on(subscription.next(Some(Duration::MAX))).is_ok_and(|page| page.is_some())
    });
    t.holds("blocking::Subscription::next", "the longest time, and none", || {
        let subscription = f.blocking.subscribe(stream, 0, &NONE).expect("subscribed");
        let first = subscription.next(Some(Duration::MAX));
        let then = subscription.next(Some(Duration::ZERO));
        first.is_ok_and(|page| page.is_some()) && then.is_ok_and(|page| page.is_none())
    });
}

/// Closing with extreme timeouts, closing twice, and calls after it.
fn closing(t: &mut Table, config: Config) {
    let client = block_on(Client::connect(config)).expect("connects");
    let blocking: blocking::Client = client.clone().into();
    t.holds("Client::close", "no time", || {
        block_on(client.close(0)).is_ok_and(|()| true) || block_on(client.close(5_000)).is_ok()
    });
    t.holds("blocking::Client::close", "the longest time", || blocking.close(u64::MAX).is_ok());
    t.refused("Client::list_streams", "a closed client", ErrorCode::Closed, &["closed"], || {
        blocking.list_streams(&NONE)
    });
}

/// If a reader appends, the error names the append, not the producer that is opened for it.
fn reader_appends(t: &mut Table, server: &Server) {
    let mut config = ServerConfig::development("secret");
    let tenants = Tenants::Some(vec![1]);
    let reader = TokenConfig::new("ann", Role::Reader, tenants, "look").expect("a token");
    config.tokens.push(reader);
    server.reload(&config).expect("reloaded");
    let config = Config::new([server.local_addr().to_string()]).token("look");
    let client = block_on(Client::connect(config)).expect("connects");
    let words = ["append", "needs the role Writer", "tenant 1", "\"ann\" has Reader"];
    let denied = ErrorCode::PermissionDenied;
    t.refused("Client::append", "a reader's client", denied, &words, || {
        block_on(client.append(StreamId(1), ExpectedOffset::Any, batch(), &NONE))
    });
}

/// Connect checks the configuration.
fn configurations(t: &mut Table) {
    let (invalid, limit) = (ErrorCode::InvalidArgument, ErrorCode::LimitExceeded);
    let memory = || Config::new(["memory:"]);
    let tls = || Config::new(["tls://127.0.0.1:1"]);
    let mut connect = |row: &str, input: &str, code, words: &[&str], config: Config| {
        for name in [row, "Client::connect", "blocking::Client::connect"] {
            let input = format!("{row} with {input}");
            t.refused(name, &input, code, words, || match name {
                "blocking::Client::connect" => blocking::Client::connect(config.clone()).map(drop),
                _ => block_on(Client::connect(config.clone())).map(drop),
            });
        }
    };
    let none: [&str; 0] = [];
    connect("Config::new", "no address", invalid, &["addresses"], Config::new(none));
    connect("Config::new", "65", limit, &["addresses", "65", "64"], Config::new(vec!["a"; 65]));
    for odd in ["", ":1", "a:0", "a:65536", "a:b", "http://a", "embedded:", "tls://"] {
        connect("Config::new", odd, invalid, &[&format!("{odd:?}")], Config::new([odd]));
    }
    connect("Config::new", "a mixture", invalid, &["memory:"], Config::new(["memory:", "a:1"]));
    connect("Config::tenant", "0", invalid, &["tenant_id is 0"], memory().tenant(0));
    let long = "x".repeat(32_769);
    connect(
        "Config::token",
        "32769 bytes",
        limit,
        &["auth_token", "32769", "32768"],
        memory().token(long),
    );
    connect(
        "Config::timeout_ms",
        "0",
        invalid,
        &["timeout_ms is 0", "1 to"],
        memory().timeout_ms(0),
    );
    let config = memory().connect_timeout_ms(86_400_001);
    let words = ["connect_timeout_ms is 86400001", "86400000"];
    connect("Config::connect_timeout_ms", "too much", invalid, &words, config);
    let config = tls().tls_ca_file("/nowhere.pem");
    connect("Config::tls_ca_file", "no file", invalid, &["tls_ca_file", "/nowhere.pem"], config);
    let config = tls().tls_client_cert("/nowhere.pem", "");
    let words = ["tls_client_cert_file", "tls_client_key_file"];
    connect("Config::tls_client_cert", "no key", invalid, &words, config);
    let config = tls().tls_server_name("a b");
    connect("Config::tls_server_name", "no name", invalid, &["tls_server_name", "a b"], config);
    let config = Config::new(["127.0.0.1:1"]).tls_server_name("a");
    connect("Config::tls_server_name", "no TLS", invalid, &["tls_server_name", "tls://"], config);
    t.refused("Config::for_member", "another host without TLS", invalid, &["TLS"], || {
        Config::new(["tcp://a"]).for_member("tcp://b:1")
    });
}

fn proofs(t: &mut Table) {
    let class = kimberlite_wire::StreamInfo { data_class: 9, ..Default::default() };
    let words = ["data_class", "9"];
    t.refused("genesis_of", "an unknown class", ErrorCode::InvalidDataClass, &words, || {
        genesis_of(1, &class)
    });
    let proven = VerifiedHead { head: [0; 32], next_offset: 4 };
    let corruption = ErrorCode::Corruption;
    t.refused("verify_blocks", "other bytes", corruption, &["offset 4", "magic"], || {
        verify_blocks(proven, b"garbage")
    });
    t.refused("verify_blocks", "a cut block", corruption, &["offset 4", "truncated"], || {
        verify_blocks(proven, b"KMBK")
    });
}

//! The admin port: metrics that follow real traffic, health checks, and its own limits.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kimberlite_testbed::{TIMEOUT, wait_until};
use kimberlite_wire::{
    ClaimReaderRequest, CommitReaderRequest, CreateStreamRequest, DataClass, ErrorCode,
    QueryRequest, ReadRequest, Request, Response, SetQuotaRequest, SubscribeRequest,
};

use crate::common::{RawClient, assert_closes, assert_error};
use crate::process::{ServerProcess, TOKEN, http};

/// The metrics page is valid for Prometheus: a parser accepts every line, every metric is
/// described, names and labels follow the conventions, and no label reveals tenants or streams.
#[test]
fn metrics_are_in_the_format() {
    let server = ServerProcess::start("");
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    let stream_id = raw.create_stream("a-private-name");
    raw.append(stream_id, &[b"one"]).unwrap();
    let answer = server.get("/metrics");
    let (head, page) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200 ") && head.contains("version=0.0.4"), "{head}");
    let scrape = prometheus_parse::Scrape::parse(page.lines().map(|l| Ok(l.to_string()))).unwrap();
    let values = page.lines().filter(|line| !line.starts_with('#')).count();
    let parsed: usize = scrape
        .samples
        .iter()
        .map(|sample| match &sample.value {
            // A histogram's sum and count are samples of their own to this parser.
            prometheus_parse::Value::Histogram(buckets) => buckets.len(),
            _ => 1,
        })
        .sum();
    assert_eq!(parsed, values, "a line is not in the format");
    for sample in &scrape.samples {
        let name = sample.metric.as_str();
        let base = ["_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
        let described = |name: &str| scrape.docs.contains_key(name);
        assert!(described(name) || base.is_some_and(described), "{name} is not described");
        assert!(name.starts_with("kimberlite_") || name.starts_with("process_"), "{name}");
        let labels: Vec<&String> = sample.labels.keys().collect();
        for label in labels {
            let known =
                "state error bound outcome operation held_by version commit log_id task reason";
            assert!(known.split(' ').any(|known| known == label), "{name} has the label {label}");
        }
    }
    assert!(!page.contains("a-private-name") && !page.contains(TOKEN));
}

/// Each named reader has its lag and says whether it is open, under a name that may need escaping.
#[test]
fn readers_have_metrics() {
    let server = ServerProcess::start("tenants = [1, 2]\n");
    let mut raw = RawClient::open(server.address, 2, TOKEN);
    let stream_id = raw.create_stream("visits");
    raw.append(stream_id, &[b"one", b"two", b"three"]).unwrap();
    let name = r#"a\"b"#.to_string();
    let claim = ClaimReaderRequest { name: name.clone(), owner: 1, ..Default::default() };
    let metrics = || {
        // A page that had to leave the reader out says so.
        let is_whole =
            |now: &BTreeMap<String, f64>| now["kimberlite_reader_unlisted_tenants"] == 0.0;
        let now = (0..30).map(|_| server.metrics()).find(is_whole).expect("a page has the reader");
        let of = |name| now[&format!(r#"kimberlite_reader_{name}{{tenant="2",reader="a\\\"b"}}"#)];
        (of("lag_events"), of("lag_seconds") > 0.0, of("active"))
    };
    // The lease may end before a slow machine has made the page.
    let claimed =
        (0..30).map(|_| raw.call(&Request::ClaimReader(claim.clone())).map(|_| metrics()));
    assert!(claimed.flatten().any(|found| found == (3.0, true, 1.0)), "{:?}", metrics());
    let position = raw.append(stream_id, &[b"four"]).unwrap().position;
    let place = kimberlite_wire::Place { position, stream_id, offset: 4 };
    let commit = CommitReaderRequest { name, owner: 1, place, release: true };
    raw.call(&Request::CommitReader(commit)).unwrap();
    assert_eq!(metrics(), (0.0, false, 0.0));
}

/// A worker group reports its parked events, even after its last worker has left.
#[test]
fn groups_have_metrics() {
    use kimberlite_wire::{EventOutcome, GroupHeartbeatRequest, Response};
    let server = ServerProcess::start("tenants = [1, 2]\n");
    let mut raw = RawClient::open(server.address, 2, TOKEN);
    let join = GroupHeartbeatRequest { name: "g".into(), worker: 1, ..Default::default() };
    let (joined, _) = raw.call(&Request::GroupHeartbeat(join.clone())).unwrap();
    let Response::GroupHeartbeat(joined) = joined else { panic!("{joined:?}") };
    let outcomes = vec![EventOutcome { epoch: joined.owned[0].epoch, ..Default::default() }];
    let leave = GroupHeartbeatRequest { outcomes, leave: true, ..join };
    raw.call(&Request::GroupHeartbeat(leave)).unwrap();
    let metrics = server.metrics();
    let of = |name| metrics[&format!(r#"kimberlite_reader_{name}{{tenant="2",reader="g"}}"#)];
    assert_eq!((of("workers"), of("parked_events")), (0.0, 1.0));
}

/// Every metric and label in the alert rules and in the dashboard exists. The only certificate is
/// that for members.
#[test]
fn alerts_and_dashboard_name_metrics_that_exist() {
    let folder = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_string()]).unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    std::fs::write(path("server.pem"), made.cert.pem()).unwrap();
    std::fs::write(path("server.key"), made.signing_key.serialize_pem()).unwrap();
    let server = ServerProcess::start_on_disk(&format!(
        "[cluster]\ncertificate_file = {0:?}\nkey_file = {1:?}\nca_file = {0:?}\n\
         members = [{only:?}]\naddress = {only:?}\nlisten = \"127.0.0.1:0\"\n",
        path("server.pem"),
        path("server.key"),
        // The only member of a cluster dials nobody.
        only = "localhost:1",
    ));
    // Some metrics exist only with a quota or a named reader.
    wait_until("it is ready", || server.get("/readyz").contains(" 200 "));
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    raw.call(&Request::SetQuota(SetQuotaRequest { tenant_id: 1, quota_bytes: 900 })).unwrap();
    let claim = ClaimReaderRequest { name: "r".into(), owner: 1, ..Default::default() };
    raw.call(&Request::ClaimReader(claim)).unwrap();
    let page = kimberlite_testbed::wait_for("the reader is listed", || {
        Some(server.get("/metrics")).filter(|page| page.contains("reader=\"r\""))
    });
    check_dashboard(&page);
    let rules = include_str!("../../../../packaging/server/alerts.yml");
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    let mut named = 0;
    for line in rules.lines() {
        let words = line.split(|c: char| !is_name(c));
        for word in words.filter(|w| w.starts_with("kimberlite_") || w.starts_with("process_")) {
            let exists = page.lines().any(|l| l.split(['{', ' ']).next() == Some(word));
            assert!(exists, "{word} in {line:?} is not a metric");
            named += 1;
        }
        // `up` comes from Prometheus itself, labelled with the job.
        let labels = line.split(['{', ',', '}']).filter(|part| part.contains("=\""));
        for label in labels.filter(|label| !label.starts_with("job=")) {
            assert!(page.contains(label), "{label} in {line:?} is not a label");
        }
    }
    assert!(named >= 10, "{named}");
}

/// Each query names only existing metrics, which have the labels that it selects, groups and shows.
fn check_dashboard(page: &str) {
    let dashboard = include_str!("../../../../packaging/server/dashboard.json");
    let dashboard: serde_json::Value = serde_json::from_str(dashboard).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let queries = Vec::from_iter(panels.filter_map(|panel| panel["targets"].as_array()).flatten());
    assert!(queries.len() >= 20);
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    for query in queries {
        let [expr, legend] = ["expr", "legendFormat"].map(|key| query[key].as_str().unwrap());
        let names = expr.split(is_separator);
        let mut series = String::from("{job=,instance=");
        for name in names.filter(|it| it.starts_with("kimberlite_") || it.starts_with("process_")) {
            let line = page.lines().find(|line| line.split(['{', ' ']).next() == Some(name));
            series += line.unwrap_or_else(|| panic!("{name} in {expr} is not a metric"));
        }
        let enclosed = |text: &'_ str, open: &str, close: &str| -> Vec<String> {
            let parts = text.split(open).skip(1).map(|rest| rest.split(close).next().unwrap());
            parts.flat_map(|list| list.split(',')).map(|it| it.trim().to_string()).collect()
        };
        let used =
            [enclosed(expr, "{", "}"), enclosed(expr, "by (", ")"), enclosed(legend, "{{", "}}")];
        for label in used.iter().flatten().filter_map(|it| it.split(is_separator).next()) {
            let exists = ['{', ','].iter().any(|it| series.contains(&format!("{it}{label}=")));
            assert!(exists, "{label} in {expr} is not a label");
        }
    }
}

/// Each counter increases exactly by what was done.
#[test]
fn counters_move_with_traffic() {
    let server = ServerProcess::start(
        "[limits]\nauth_failures_burst = 1\nauth_failures_per_minute = 1\nmax_connections = 2\n",
    );
    let before = server.metrics();
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    let name = "patients".to_string();
    let data_class = DataClass::Phi.number();
    let created = raw.call(&Request::CreateStream(CreateStreamRequest { name, data_class }));
    let Response::CreateStream(created) = created.unwrap().0 else { panic!() };
    let stream_id = created.stream_id;
    for _ in 0..3 {
        raw.append(stream_id, &[b"one", b"two"]).unwrap();
    }
    let read = ReadRequest { stream_id, max_events: 10, ..ReadRequest::default() };
    raw.call(&Request::Read(read)).unwrap();
    let sql = "SELECT count(*) FROM patients".to_string();
    raw.call(&Request::Query(QueryRequest { sql, ..QueryRequest::default() })).unwrap();
    let missing = ReadRequest { stream_id: 99, max_events: 1, ..ReadRequest::default() };
    assert_error(raw.call(&Request::Read(missing)), ErrorCode::StreamNotFound, "");
    let subscribe = SubscribeRequest { stream_id, from_offset: 0, credit_bytes: 0 };
    let subscribed = raw.send(&Request::Subscribe(subscribe), &[]);
    raw.receive_for(subscribed);
    let _second = RawClient::open(server.address, 1, TOKEN);
    assert_error(
        RawClient::connect(server.address).hello(1, TOKEN),
        ErrorCode::Overloaded,
        "limits.max_connections",
    );
    drop(_second);
    server.wait_for_metrics("the second is gone", |now| {
        now[r#"kimberlite_connections{state="open"}"#] == 1.0
    });
    assert!(RawClient::connect(server.address).hello(1, "a guess").is_err());
    assert!(RawClient::connect(server.address).hello(1, TOKEN).is_err());
    let exact = [
        (r#"kimberlite_requests_total{operation="append",outcome="ok"}"#, 3.0),
        (r#"kimberlite_requests_total{operation="create_stream",outcome="ok"}"#, 1.0),
        (r#"kimberlite_requests_total{operation="read",outcome="ok"}"#, 1.0),
        (r#"kimberlite_requests_total{operation="read",outcome="STREAM_NOT_FOUND"}"#, 1.0),
        (r#"kimberlite_requests_total{operation="query",outcome="ok"}"#, 1.0),
        (r#"kimberlite_requests_total{operation="subscribe",outcome="ok"}"#, 1.0),
        (r#"kimberlite_request_duration_seconds_count{operation="append"}"#, 3.0),
        ("kimberlite_subscriptions", 1.0),
        ("kimberlite_requests_inflight", 1.0),
        ("kimberlite_auth_failures_total", 1.0),
        ("kimberlite_connections_accepted_total", 5.0),
        ("kimberlite_connections_opened_total", 2.0),
        (r#"kimberlite_connections_refused_total{error="AUTH_FAILED"}"#, 1.0),
        (r#"kimberlite_connections_refused_total{error="OVERLOADED"}"#, 2.0),
        (r#"kimberlite_bound_reached_total{bound="limits.max_connections"}"#, 1.0),
        (r#"kimberlite_bound_reached_total{bound="limits.auth_failures_burst"}"#, 1.0),
    ];
    let start_of = |name: &str| before.get(name).unwrap_or(&0.0);
    // Some things are counted after their client has got its answer.
    for (name, wanted) in exact {
        server
            .wait_for_metrics(name, |now| now.get(name).unwrap_or(&0.0) - start_of(name) >= wanted);
    }
    server.wait_for_metrics("only the subscription is left", |now| {
        now["kimberlite_requests_inflight"] == 1.0
    });
    let now = server.metrics();
    let moved = |name: &str| now.get(name).unwrap_or(&0.0) - start_of(name);
    for (name, wanted) in exact {
        assert_eq!(moved(name), wanted, "{name}");
    }
    // Audit records are counted separately.
    assert_eq!(moved("kimberlite_events_total"), 6.0);
    let growing = [
        "kimberlite_appends_total",
        "kimberlite_commits_total",
        "kimberlite_block_bytes_total",
        "kimberlite_audit_records_total",
        "kimberlite_commit_requests_count",
        "kimberlite_commit_duration_seconds_count",
        "kimberlite_fdatasync_duration_seconds_count",
        "kimberlite_log_position",
        "kimberlite_received_bytes_total",
        "kimberlite_sent_bytes_total",
    ];
    for name in growing {
        assert!(moved(name) > 0.0, "{name} did not increase");
    }
    for name in ["process_resident_memory_bytes", "process_open_fds", "process_max_fds"] {
        assert!(now[name] > 0.0, "{name}");
    }
}

/// Only tenants with a quota have its metrics.
#[test]
fn quotas_have_metrics() {
    let server = ServerProcess::start("");
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    let names = ["quota", "used"].map(|n| format!(r#"kimberlite_tenant_{n}_bytes{{tenant="1"}}"#));
    for (quota_bytes, expected) in [(900, [Some(900.0), Some(0.0)]), (0, [None, None])] {
        raw.call(&Request::SetQuota(SetQuotaRequest { tenant_id: 1, quota_bytes })).unwrap();
        server.wait_for_metrics("they show the quota", |now| {
            names.each_ref().map(|name| now.get(name).copied()) == expected
        });
    }
}

/// Health checks report the server's state, even during a shutdown; reloads are counted.
#[test]
fn health_is_reported() {
    let server = ServerProcess::start("shutdown_grace_ms = 600000\n[query]\ntimeout_ms = 600000\n");
    for path in ["/healthz", "/readyz"] {
        assert!(server.get(path).starts_with("HTTP/1.1 200 "), "{path}");
    }
    assert!(server.get("/nothing").starts_with("HTTP/1.1 404 "));
    let post =
        "POST /metrics HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    assert!(http(server.admin, post).starts_with("HTTP/1.1 405 "));
    server.signal("HUP");
    server.wait_for_metrics("it was reloaded", |now| {
        now[r#"kimberlite_reloads_total{outcome="ok"}"#] == 1.0
    });
    // A running statement delays the shutdown.
    let mut raw = RawClient::open(server.address, 1, TOKEN);
    let sql = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
               SELECT count(*) FROM n"
        .to_string();
    raw.send(&Request::Query(QueryRequest { sql, ..QueryRequest::default() }), &[]);
    server.wait_for_metrics("it runs", |now| now[r#"kimberlite_queries{state="running"}"#] == 1.0);
    server.signal("TERM");
    wait_until("it is no longer ready", || server.get("/readyz").starts_with("HTTP/1.1 503 "));
    assert!(server.get("/healthz").starts_with("HTTP/1.1 200 "));
}

/// The admin port enforces its limits: overlong or unfinished request heads do no harm, and surplus
/// idle connections are evicted, so that it continues to respond.
#[test]
fn the_admin_port_has_limits() {
    let server = ServerProcess::start("");
    let long = format!("GET /metrics HTTP/1.1\r\nHost: {}\r\n\r\n", "x".repeat(40_000));
    let mut stream = TcpStream::connect(server.admin).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let _ = stream.write_all(long.as_bytes());
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    assert!(!answer.starts_with(b"HTTP/1.1 200"));
    let held: Vec<TcpStream> = (0..40)
        .map(|_| {
            let mut stream = TcpStream::connect(server.admin).unwrap();
            let _ = stream.write_all(b"GET /met");
            stream
        })
        .collect();
    for _ in 0..40 {
        assert!(server.get("/healthz").starts_with("HTTP/1.1 200 "));
    }
    // The timeout for request heads must close them, not the connection limit of one minute.
    held.into_iter().for_each(|stream| assert_closes(stream, Duration::from_secs(45)));
    assert!(server.get("/healthz").starts_with("HTTP/1.1 200 "));
    // Clients of the other port are served all the time.
    RawClient::open(server.address, 1, TOKEN);
}

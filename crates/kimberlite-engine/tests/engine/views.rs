//! Saved views: their definitions, names, grants, audit records and durability.

use std::sync::Arc;

use kimberlite_engine::{EngineOptions, Grants, Storage};
use kimberlite_wire::ErrorCode::{
    InvalidArgument, LimitExceeded, PermissionDenied, QueryExecution, QuerySyntax,
};
use kimberlite_wire::{
    AtKind, DataClass, Error, EventBatch, NewEvent, Request, Response, Role, SetViewRequest, limit,
};

use crate::audit_subjects::run;
use crate::support::*;

impl Client {
    /// Creates, replaces or drops a view, and returns whether that changed anything.
    pub fn set_view(&self, name: &str, sql: &str, columns: &str) -> Result<bool, Error> {
        let (name, sql, columns) = (name.into(), sql.into(), columns.into());
        let request = Request::SetView(SetViewRequest { name, sql, columns, replace: true });
        self.call(request).map(|r| matches!(r.body, Response::SetView(body) if body.changed))
    }

    fn define(&self, name: &str, sql: &str) {
        self.set_view(name, sql, "").unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
}

/// The PHI streams `visits` and `labs`, each with one event for ann and one for bob.
fn clinic() -> Client {
    let admin = root(&memory());
    for name in ["visits", "labs"] {
        let stream = admin.create_stream(name, DataClass::Phi).unwrap().stream_id;
        let event = |subject| NewEvent::new(r#"{"n": 1}"#).subject(subject).event_type(name);
        let batch = EventBatch::from_events(["ann", "bob"].map(event)).unwrap();
        admin.append_with(stream, ANY, &batch, NO_KEY).unwrap();
    }
    admin
}

/// An invalid definition is explained and not saved.
#[test]
fn definitions_are_validated() {
    let admin = clinic();
    let unclear = "SELECT 'a' AS type WHERE EXISTS (SELECT 1 FROM labs WHERE data ->> 't' = type)";
    for (name, sql, columns, expected, words) in [
        ("v", "SELECT missing FROM labs", "", QuerySyntax, "byte 7 of the statement"),
        ("v", "SELECT unknown(1)", "", QuerySyntax, "no such function"),
        ("v", "SELECT 1) UNION SELECT (2", "", QuerySyntax, "syntax error"),
        ("v", "SELECT * FROM v", "", QuerySyntax, "no such table"),
        ("v", unclear, "", QuerySyntax, "ambiguous"),
        ("v", " \n", "", QuerySyntax, "empty"),
        ("v", "DELETE FROM labs", "", QueryExecution, "not allowed"),
        ("v", "SELECT ?", "", InvalidArgument, "without parameters"),
        ("v", "DESCRIBE SELECT 1", "", InvalidArgument, "one SELECT"),
        ("v", "SELECT * FROM labs, visits", "", InvalidArgument, "selected twice"),
        ("v", "SELECT 1 AS a", "b real", InvalidArgument, "not selected"),
        ("v", "SELECT 1 AS a", "a real, A text", InvalidArgument, "declared twice"),
        ("v", "SELECT 1 AS a", "a float", InvalidArgument, "byte 2"),
        ("v", "SELECT 1 AS a", "a real not null", InvalidArgument, "byte 7"),
        ("v", "SELECT 1 AS a", "a real,", InvalidArgument, "byte 7"),
        ("LABS", "SELECT * FROM labs", "", InvalidArgument, "a stream named"),
        ("_audit", "SELECT 1", "", InvalidArgument, "reserved"),
    ] {
        let error = admin.set_view(name, sql, columns).unwrap_err();
        assert!(error.code == expected && error.detail.contains(words), "{sql}: {error}");
    }
    assert_eq!(admin.count("SELECT count(*) FROM _views"), 0);
    admin.define("v", "SELECT 1 -- comment");
    assert_eq!(code(admin.create_stream("V", DataClass::Phi)), InvalidArgument);
}

/// No change leaves a cycle or breaks another view.
#[test]
fn dependent_views_keep_working() {
    let admin = clinic();
    admin.define("a", "SELECT id FROM labs");
    admin.define("b", "SELECT * FROM a");
    admin.define("c", "SELECT id FROM b");
    for (sql, words) in [
        ("", "break view \"b\""),
        ("SELECT 1 AS n", "break view \"c\""),
        ("SELECT * FROM c", "itself"),
    ] {
        let error = admin.set_view("a", sql, "").unwrap_err();
        assert!(error.detail.contains(words), "{error}");
    }
    ["c", "b", "a"].iter().for_each(|name| admin.define(name, ""));
    assert_eq!(code(admin.query("SELECT * FROM a")), QuerySyntax);
}

/// A query's own names do not reach into a view, which works wherever a table does.
#[test]
fn expansion_is_hygienic() {
    let admin = clinic();
    admin.set_view("my \"v\"", "SELECT id || '' AS n FROM labs", "n integer").unwrap();
    for (sql, expected) in [
        ("WITH labs(id) AS (SELECT 7) SELECT max(n) FROM $", 1),
        ("WITH $ AS (SELECT n + 5 AS n FROM main.$) SELECT max(n) FROM $", 6),
        ("SELECT count(*) FROM $ JOIN $ b USING (n)", 2),
        ("SELECT count(*) FROM visits WHERE data ->> 'n' IN $", 2),
        ("SELECT sum((SELECT count(*) FROM $ WHERE n < labs.id)) FROM labs", 1),
    ] {
        assert_eq!(admin.count(&sql.replace('$', "[MY \"V\"]")), expected, "{sql}");
    }
}

/// A cached statement follows its tenant's current definition, also on past data.
#[test]
fn queries_use_the_current_definition() {
    let admin = clinic();
    let (past, other) = (admin.engine.position(), client(&admin.engine, "eve", 2, Role::Admin));
    admin.append(admin.create_stream("labs", DataClass::Phi).unwrap().stream_id, &[b"{}"]).unwrap();
    other.define("v", "SELECT 7");
    for (column, first, rows) in [("id integer", 0, 3), ("id text", 1, 2)] {
        admin.set_view("v", &format!("SELECT id FROM labs WHERE id >= {first}"), column).unwrap();
        assert_eq!(run(&admin, "DESCRIBE SELECT * FROM v", &[]), [column]);
        assert_eq!(run(&other, "SELECT * FROM v", &[]), ["7"]);
        assert_eq!(admin.count("SELECT count(*) FROM v"), rows as i64);
        let earlier = admin.query_at("SELECT * FROM v", AtKind::Position, past).unwrap();
        assert_eq!(earlier.rows.len(), rows - 1);
    }
}

/// A view grants nothing, and does not exist for callers who may not read its tables.
#[test]
fn views_run_with_the_callers_grants() {
    let admin = clinic();
    for (name, table) in
        [("a", "labs"), ("b", "visits"), ("c", "b"), ("d", "_audit"), ("e", "_events")]
    {
        admin.define(name, &format!("SELECT id FROM {table}"));
    }
    let reader = client(&admin.engine, "ann", 1, Role::Reader);
    let grants = Grants::parse(&["read:labs"]).unwrap();
    let ann =
        Client { caller: Arc::new(reader.caller.restricted_to(Some(grants))), ..reader.clone() };
    let auditor = client(&admin.engine, "eve", 1, Role::Auditor);
    for (caller, names) in [(&auditor, "abcde"), (&reader, "abce"), (&ann, "ae")] {
        assert_eq!(run(caller, "SELECT name FROM _views", &[]).concat(), names);
    }
    for (name, rows) in [("a", Some(2)), ("b", None), ("c", None), ("d", None), ("e", Some(2))] {
        let sql = format!("SELECT * FROM {name}");
        admin.query(&sql).unwrap();
        let missing = format!("no such table: {name} (at byte 14 of the statement)");
        assert_eq!(ann.query(&sql).map(|r| r.len()).map_err(|e| e.detail), rows.ok_or(missing));
    }
    assert_eq!(code(auditor.query("SELECT * FROM a")), PermissionDenied);
}

/// The trail shows which definition each query used, even within one audit window.
#[test]
fn the_trail_links_queries_to_definitions() {
    let admin = clinic();
    for sql in ["SELECT id FROM labs", "SELECT id FROM labs", "SELECT id FROM visits"] {
        admin.define("v", sql);
        admin.query("SELECT * FROM v").unwrap();
    }
    admin.define("v", "");
    let trail = "SELECT event, coalesce(stream, sql), coalesce(data ->> '$.views.v', \
        data ->> 'version'), data ->> '$.previous.version' FROM _audit ORDER BY id";
    let expected = [
        "view_created SELECT id FROM labs 1 -",
        "query_started labs 1 -",
        "view_created SELECT id FROM visits 2 1",
        "query_started visits 2 -",
        "view_dropped - - 2",
    ];
    assert_eq!(run(&admin, trail, &[]), expected);
}

/// `_access` omits bob from a query for ann only if his events cannot affect its outcome.
#[test]
fn the_access_report_sees_through_views() {
    let admin = clinic();
    admin.set_view("base", "SELECT subject AS who, data FROM labs", "who text").unwrap();
    admin.define("only_ann", "SELECT * FROM base WHERE who = 'ann'");
    for (number, (sql, bob)) in [
        ("SELECT subject AS who, data ->> 'n' FROM labs WHERE type = 'labs'", 0),
        ("SELECT who FROM base", 0),
        ("SELECT lower(who) AS who FROM only_ann", 0),
        ("SELECT who, count(*) FROM base", 1),
        ("SELECT who, lead(data) OVER () FROM base", 1),
        ("SELECT who FROM base LIMIT 1 OFFSET 1", 1),
        ("SELECT who COLLATE NOCASE AS who FROM base", 0),
        ("SELECT who FROM base WHERE abs(data ->> 'n')", 0),
        ("SELECT who, (SELECT data FROM labs WHERE id = 1) FROM only_ann", 1),
        ("SELECT who, labs.data FROM only_ann, labs", 1),
        ("SELECT who FROM only_ann UNION ALL SELECT 'ann' FROM base", 1),
    ]
    .into_iter()
    .enumerate()
    {
        admin.define("v", sql);
        let principal = format!("reader{number}");
        let reader = client(&admin.engine, &principal, 1, Role::Reader);
        run(&reader, "SELECT * FROM v WHERE who = ?", &["ann"]);
        let report = "SELECT stream FROM _access WHERE subject = ? AND principal = ?";
        assert_eq!(run(&admin, report, &["ann", &principal]), ["labs"], "{sql}");
        assert_eq!(run(&admin, report, &["bob", &principal]).len(), bob, "{sql}");
    }
}

/// Size, nesting and expansion are bounded, and a deep view is safe in a short statement.
#[test]
fn definitions_are_bounded() {
    let admin = root(&memory());
    let longest = format!("{:1$}", "SELECT 1 AS n", limit::VIEW_BYTES as usize);
    admin.define("v1", &longest);
    assert_eq!(code(admin.set_view("v1", &longest, " ")), LimitExceeded);
    for level in 2..=17 {
        let saved =
            admin.set_view(&format!("v{level}"), &format!("SELECT n FROM v{}", level - 1), "");
        assert_eq!(saved.err().map(|error| error.code), (level == 17).then_some(LimitExceeded));
    }
    let copies = (limit::SQL_BYTES / limit::VIEW_BYTES) as usize;
    let union = |copies| admin.query(&vec!["SELECT n FROM v1"; copies].join(" UNION ALL "));
    assert_eq!(union(copies).unwrap().len(), copies);
    assert_eq!(code(union(copies + 1)), LimitExceeded);
    admin.define("deep", &format!("SELECT 0{} AS n", " + 1".repeat(400)));
    assert_eq!(admin.count("SELECT n FROM deep"), 400);
}

/// Concurrent changes all take effect, up to the limit, at which views can still be replaced.
#[test]
fn a_tenant_has_a_limited_number_of_views() {
    let admin = &root(&memory());
    // Only the long tests reach the limit, which takes seconds.
    let count = u64::from(rounds(65, u32::MAX)).clamp(65, limit::VIEWS_PER_TENANT);
    std::thread::scope(|scope| {
        for first in 0..2 {
            let numbers = (first..count).step_by(2);
            scope.spawn(move || numbers.for_each(|n| admin.define(&format!("v{n}"), "SELECT 1")));
        }
    });
    assert_eq!(admin.count("SELECT count(DISTINCT version) FROM _views"), count as i64);
    let rejected = admin.set_view("more", "SELECT 1", "").err().map(|error| error.code);
    assert_eq!(rejected, (count == limit::VIEWS_PER_TENANT).then_some(LimitExceeded));
    admin.define("v0", "SELECT 2");
    let union =
        |count| Vec::from_iter((0..count).map(|n| format!("SELECT * FROM v{n}"))).join(" UNION ");
    assert_eq!(admin.query(&union(64)).unwrap().len(), 2);
    assert_eq!(code(admin.query(&union(65))), LimitExceeded);
}

/// Views survive a restart, and the versions of dropped ones are not reused.
#[test]
fn views_are_durable() {
    let directory = tempfile::tempdir().unwrap();
    let storage = || Storage::Folder(directory.path().into());
    let admin = root(&open(EngineOptions { storage: storage(), ..small() }));
    admin.set_view("a", "SELECT '7' AS n", "n integer").unwrap();
    ["SELECT 1", ""].iter().for_each(|sql| admin.define("b", sql));
    admin.engine.close();
    let admin = root(&open(EngineOptions { storage: storage(), ..small() }));
    admin.define("b", "SELECT n FROM a");
    assert_eq!(admin.count("SELECT n FROM b"), 7);
    let listed = "SELECT name, version, created_by FROM _views WHERE created > '2020-01-01'";
    assert_eq!(run(&admin, listed, &[]), ["a 1 root", "b 4 root"]);
}

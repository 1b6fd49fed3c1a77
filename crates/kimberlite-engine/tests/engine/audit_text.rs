//! The records of statements keep no value of the caller, and show no subject's result.

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::block::content_hash;
use kimberlite_wire::*;

use crate::audit_subjects::run;
use crate::sql_index::Random;
use crate::state::on;
use crate::support::*;

/// `labs` has an event for `p/0` and for `p/1`, whose result is given. `results` is a view of it.
fn clinic(options: EngineOptions, result: &str) -> Engine {
    let engine = open(options);
    let stream = writer(&engine).create_stream("labs", DataClass::Phi).unwrap().stream_id;
    let event = |subject: &str, result: &str| {
        NewEvent::new(format!(r#"{{"result":"{result}"}}"#)).subject(subject)
    };
    let events = EventBatch::from_events([event("p/0", "unknown"), event("p/1", result)]).unwrap();
    writer(&engine).append_with(stream, ANY, &events, NO_KEY).unwrap();
    let view = r#"SELECT subject, data ->> 'result' AS "test result" FROM labs"#;
    root(&engine).set_view("results", view, "").unwrap();
    engine
}

/// Runs a statement that is recorded even if it fails, and returns the text in its record.
fn recorded(engine: &Engine, sql: &str) -> String {
    let request = Request::Query(QueryRequest { sql: sql.into(), ..Default::default() });
    let request = Tagged::from(request).with(tag::AUDITED_READ_ONLY, true);
    if let Ok(response) = writer(engine).call(request) {
        drain(response.payload.unwrap(), 1 << 16).unwrap();
    }
    let last = "SELECT text FROM _audit WHERE event GLOB 'query_*' ORDER BY id DESC LIMIT 1";
    let record: serde_json::Value =
        serde_json::from_str(&run(&root(engine), last, &[])[0]).unwrap();
    let text = record["sql"].as_str().unwrap();
    let hash = data_encoding::HEXLOWER.encode(&content_hash(text.as_bytes()));
    assert_eq!(record["sql_sha256"], hash);
    text.into()
}

/// Literals, comments and quoted aliases are masked. The names of tables and columns stay.
#[test]
fn a_record_has_no_literals() {
    let engine = clinic(small(), "positive");
    for (sql, expected) in [
        (
            "SELECT id FROM labs l WHERE l.data ->> 'name' = 'Ada O''Brien'",
            "SELECT id FROM labs l WHERE l.data ->> ? = ?",
        ),
        (
            "SELECT x'416461', 1815, 18.15e2, .5, 0x717, 1_815, TRUE, NULL, id FROM labs",
            "SELECT ?, ?, ?, ?, ?, ?, ?, NULL, id FROM labs",
        ),
        ("SELECT /* Ada */ id -- Ada\nFROM labs; /* Ada", "SELECT ? id ?\nFROM labs; ?"),
        (
            r#"SELECT "ID" AS "Ada", [type] AS [Ada L], `text` AS 'Ada M' FROM "main"."Labs""#,
            r#"SELECT "ID" AS ?, [type] AS ?, `text` AS ? FROM "main"."Labs""#,
        ),
        (
            r#"SELECT "test result" FROM "results" WHERE "test result" = 'positive'"#,
            r#"SELECT "test result" FROM "results" WHERE "test result" = ?"#,
        ),
        (
            "EXPLAIN QUERY PLAN SELECT id FROM labs WHERE text = 'Ada'",
            "EXPLAIN QUERY PLAN SELECT id FROM labs WHERE text = ?",
        ),
        ("DESCRIBE SELECT 'Ada' AS n FROM labs", "DESCRIBE SELECT ? AS n FROM labs"),
        ("SELECT 'Ada' AS greeting", "SELECT ? AS greeting"),
    ] {
        assert_eq!(recorded(&engine, sql), expected);
    }
    run(&root(&engine), "SELECT id FROM _audit WHERE instr(text, 'Ada')", &[]);
    assert_eq!(
        run(&root(&engine), "SELECT id FROM _audit WHERE instr(text, ?)", &["Ada"]),
        [""; 0]
    );
}

/// In a statement that fails, any word may be a value. Only those that the database knows stay.
#[test]
fn a_failed_statement_keeps_only_known_words() {
    let engine = clinic(small(), "positive");
    for (sql, expected) in [
        ("SELECT id FROM labs WHERE text = Ada", "SELECT id FROM labs WHERE text = ?"),
        (
            r#"SELECT max(id) FROM labs WHERE text = "Ada""#,
            "SELECT max(id) FROM labs WHERE text = ?",
        ),
        (
            "SELECT * FROM results WHERE subject = 'O'Brien'",
            "SELECT * FROM results WHERE subject = ?",
        ),
        ("SELECT 'Ada", "SELECT ?"),
        ("SELECT “Ada Lovelace”, :ada", "SELECT ? ?, ?"),
        ("show Ada Lovelace from labs", "? ? ? from labs"),
        ("DELETE FROM labs WHERE subject = 'Ada'", "DELETE FROM labs WHERE subject = ?"),
        ("SELECT * FROM _audit WHERE text = 'Ada'", "SELECT * FROM _audit WHERE text = ?"),
    ] {
        assert_eq!(recorded(&engine, sql), expected);
    }
}

/// Any sequence of tokens gets a record. That of an invalid one has no name, even if a stray quote
/// turns the strings inside out.
#[test]
fn arbitrary_text_is_masked() {
    const PARTS: [&str; 24] = [
        "'Ada'",
        "'Ada",
        "\"Ada\"",
        "\"Ada",
        "[Ada]",
        "`Ada`",
        "--Ada",
        "/*Ada",
        "*/",
        "\n",
        "'",
        "\"",
        "\"\"",
        "[",
        " ",
        "é",
        "x",
        ",",
        ":",
        "$a(",
        ")",
        "1.",
        " AS ",
        " FROM labs ",
    ];
    let engine = open(EngineOptions { audit_window_ms: 0, ..small() });
    writer(&engine).create_stream("labs", DataClass::Phi).unwrap();
    let mut random = Random(1);
    for _ in 0..300 {
        let parts = String::from_iter((0..4).map(|_| random.of(&PARTS)));
        let sql = format!("SELECT {parts}");
        let text = recorded(&engine, &sql);
        // In `SELECT ''Ada`, the name is an alias of the empty string.
        let is_alias = writer(&engine).query(&sql).is_ok();
        assert!(text.starts_with("SELECT") && (is_alias || !text.contains("Ada")), "{sql}: {text}");
    }
}

/// A statement is masked before it is truncated, so no field shows the length of a literal.
#[test]
fn a_long_statement_is_masked_first() {
    let engine = clinic(small(), "positive");
    let sql = format!("SELECT '{}' FROM labs", "Ada ".repeat(2_000));
    assert_eq!(recorded(&engine, &sql), "SELECT ? FROM labs");
    assert!(root(&engine).audited().pop().unwrap()["sql_bytes"].is_null());
    let with = |value: &str| format!("SELECT {value} AS {} FROM labs", "ä".repeat(9_000));
    let kept = recorded(&engine, &with("'Ada'"));
    assert!(with("?").starts_with(&kept) && (4_095..=4_096).contains(&kept.len()));
    assert_eq!(root(&engine).audited().pop().unwrap()["sql_bytes"], with("?").len());
}

/// Statements that differ only in a literal are no repeats, although their records have one text.
#[test]
fn other_literals_get_their_own_record() {
    let engine = clinic(small(), "positive");
    for name in ["Ada", "Eve", "Ada"] {
        run(&writer(&engine), &format!("SELECT id FROM labs WHERE text = '{name}'"), &[]);
    }
    let sql = "SELECT count(*), count(DISTINCT sql) FROM _access WHERE subject = 'p/1'";
    assert_eq!(run(&root(&engine), sql, &[]), ["2 1"]);
}

/// The records of a statement that selects a subject or an offset are the same whether or not that
/// patient matches, including the existence of the record that closes its window.
#[test]
fn records_do_not_show_whether_a_patient_matched() {
    let trail = |result: &str, condition: &str, calls: usize| {
        let disk = FaultyDisk::new(1);
        let engine = clinic(on(&disk), result);
        let sql =
            format!("SELECT id FROM labs WHERE {condition} AND data ->> 'result' = 'positive'");
        for _ in 0..calls {
            let rows = run(&client(&engine, "ann", 1, Role::Reader), &sql, &[]);
            assert_eq!(rows.len(), usize::from(result == "positive"));
        }
        engine.close();
        drop(engine);
        let sql = "SELECT json_remove(text, '$.params_sha256', '$.until_ns', '$.findings', \
                   '$.findings_key') FROM _audit WHERE principal = 'ann'";
        run(&root(&open(on(&disk))), sql, &[])
    };
    for calls in [1, 2] {
        for condition in [
            "subject = 'p/1'",
            "subject = 'p/1'/*found*/",
            "id = 1",
            "id >= 1",
            "(subject = 'p/1' OR id = 0)",
        ] {
            let positive = trail("positive", condition, calls);
            assert!(!positive.is_empty() && !positive.concat().contains("rows"), "{positive:?}");
            assert_eq!(positive, trail("negative", condition, calls), "{condition}");
        }
    }
    // A search of the whole stream singles out nobody.
    assert!(trail("positive", "length(data)", 1)[0].contains(r#""rows":1"#));
    assert!(trail("positive", "length(data)", 2)[1].contains(r#""rows":2"#));
}

/// A denied statement names no unknown table either, because that name may be a value.
#[test]
fn a_refusal_has_no_value() {
    let engine = clinic(small(), "positive");
    let grants = kimberlite_engine::Grants::parse(&["read:other"]).unwrap();
    let caller = engine.caller("ann", 1, Role::Reader, true).restricted_to(Some(grants));
    let restricted = Client { caller: caller.into(), ..root(&engine) };
    restricted.query("SELECT 1 WHERE 'x' IN 'Ada Lovelace'").unwrap_err();
    let trail = run(&root(&engine), "SELECT text FROM _audit", &[]).concat();
    assert!(trail.contains("access_refused") && !trail.contains("Lovelace"), "{trail}");
}

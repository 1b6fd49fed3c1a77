//! The command `mcp`. The TypeScript tests also run it with the official client.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdout};

use chrono::DateTime;
use kimberlite_server::{Server, ServerConfig, TokenHash};
use kimberlite_testbed::wait_until;
use serde_json::{Value, json};

use crate::common::{Home, TOKEN, failed, json_lines, with_removal, words};

const WITHOUT_PHI: &str = "grants = ['read@NonPHI,Deidentified:*']";
const WITH_PHI: &str = "--allow-phi --purpose care";
const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)";

/// A running `kimberlite mcp`.
struct Assistant {
    child: Child,
    responses: BufReader<ChildStdout>,
}

impl Assistant {
    fn start(home: &Home, options: &str) -> Assistant {
        let mut child = home.spawn(&words(&format!("mcp --acting-for dr-lee {options}")));
        let responses = BufReader::new(child.stdout.take().unwrap());
        let mut assistant = Assistant { child, responses };
        let client = json!({"name": "test", "version": "1"});
        let params =
            json!({"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": client});
        assistant
            .send(&json!({"jsonrpc": "2.0", "id": 0, "method": "initialize", "params": params}));
        assert_eq!(assistant.receive()["result"]["serverInfo"]["name"], "kimberlite");
        assistant.send(&json!({"jsonrpc": "2.0", "method": "notifications/initialized"}));
        assistant
    }

    fn send(&mut self, message: &Value) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{message}").unwrap();
    }

    fn receive(&mut self) -> Value {
        let mut line = String::new();
        self.responses.read_line(&mut line).unwrap();
        serde_json::from_str(&line).expect("a response")
    }

    /// The result of a tool, or the text of its error.
    fn call(&mut self, tool: &str, arguments: Value) -> Result<Value, String> {
        self.send(&call(1, tool, &arguments));
        let response = self.receive();
        let text = response["result"]["content"][0]["text"].as_str();
        let text = text.ok_or_else(|| response.to_string())?;
        assert!(text.len() <= 32 << 10);
        match response["result"]["isError"] == true {
            true => Err(text.to_string()),
            false => Ok(serde_json::from_str(text).unwrap()),
        }
    }

    fn query(&mut self, sql: &str) -> Result<Value, String> {
        self.call("query", json!({"sql": sql}))
    }

    /// One column of a tool's rows.
    fn column(&mut self, tool: &str, arguments: Value, index: usize) -> Value {
        let result = self.call(tool, arguments).unwrap();
        result["rows"].as_array().unwrap().iter().map(|row| row[index].clone()).collect()
    }
}

impl Drop for Assistant {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
    }
}

fn call(id: u32, tool: &str, arguments: &Value) -> Value {
    let params = json!({"name": tool, "arguments": arguments});
    json!({"jsonrpc": "2.0", "id": id, "method": "tools/call", "params": params})
}

#[track_caller]
fn rejected(outcome: Result<Value, String>, words: &str) {
    let error = outcome.expect_err(words);
    assert!(error.contains(words) && !error.contains("asthma"), "{error}");
}

/// A server with a PHI stream, another stream, a view of each, and a second token `own`.
fn clinic(role: &str, options: &str) -> (Server, Home) {
    let hash = TokenHash::of("own").unwrap();
    let entry = format!("name = 'own'\nrole = '{role}'\ntenants = [1]\nhash = '{hash}'");
    let own = ServerConfig::from_toml(&format!("[[token]]\n{entry}\n{options}")).unwrap();
    let mut settings = with_removal(ServerConfig::development(TOKEN));
    settings.tokens.extend(own.tokens);
    let server = Server::start(settings).unwrap();
    let home = Home::of(&server);
    home.ok(&words(r#"append visits {"reason":"asthma"} --create phi --subject p7"#));
    home.ok(&words(r#"append prices {"cost":12} --create non-phi --subject p7"#));
    home.ok(&["views", "create", "reasons", "SELECT data->>'reason' AS reason FROM visits"]);
    let costs = "SELECT data->>'cost' AS cost FROM prices";
    home.ok(&["views", "create", "costs", costs, "--columns", "cost integer"]);
    (server, home)
}

fn rows(home: &Home, sql: &str) -> Vec<Value> {
    json_lines(&home.ok(&["query", sql, "--format", "ndjson"]))
}

/// It starts only for a person, and with a purpose or a token that excludes PHI.
#[test]
fn phi_needs_the_flag_and_a_purpose() {
    for (role, options) in [
        ("reader", ""),
        ("reader", "grants = ['read:*']"),
        ("writer", "grants = ['read:prices', 'append:visits']"),
        ("admin", "grants = ['read:prices', 'read:_audit']"),
    ] {
        let (_server, home) = clinic(role, options);
        let ran = home.run(&words("mcp --acting-for dr-lee --token own"));
        failed(&ran, 4, &["--allow-phi", "read@NonPHI,Deidentified:*"]);
        assert_eq!(ran.out, "");
    }
    let home = Home::new();
    failed(&home.run(&["mcp"]), 2, &["--acting-for"]);
    failed(&home.run(&words("mcp --acting-for dr-lee --allow-phi")), 2, &["--purpose"]);
    failed(&home.run(&words("mcp --acting-for dr-lee")), 3, &["no database"]);
    home.ok(&words("append prices 12 --create non-phi"));
    failed(&home.run(&words("mcp --acting-for dr-lee")), 4, &["--allow-phi"]);
}

/// Without the flag, no tool, table or view has PHI, also of a stream that is created later.
#[test]
fn phi_is_hidden_without_the_flag() {
    let (_server, home) = clinic("admin", WITHOUT_PHI);
    let mut assistant = Assistant::start(&home, "--token own");
    let listed = assistant.call("list_streams", json!({})).unwrap();
    assert_eq!((&listed["rows"][0][4], &listed["rows"][1]), (&json!(["cost"]), &Value::Null));
    assert!(listed["notice"].as_str().unwrap().contains("are hidden"));
    home.ok(&words("append later asthma --create phi --subject p7"));
    let views = assistant.call("list_views", json!({})).unwrap();
    assert_eq!(views["rows"], json!([["costs", [["cost", "integer"]]]]));
    let subject = json!({"subject": "p7"});
    assert_eq!(assistant.column("subject_timeline", subject.clone(), 0), json!(["prices"]));
    rejected(assistant.call("subject_access_report", subject), "unknown tool");
    for table in ["visits", "later", "reasons", "prices, (SELECT data FROM 'VISITS')"] {
        rejected(assistant.query(&format!("SELECT * FROM {table}")), "no such table");
    }
    for table in ["_audit", "_access WHERE subject = 'p7'", "_holds", "_erasures"] {
        rejected(assistant.query(&format!("SELECT * FROM {table}")), "PERMISSION_DENIED");
    }
    assert_eq!(assistant.query("SELECT stream FROM _events").unwrap()["rows"], json!([["prices"]]));
    let denied = "SELECT DISTINCT purpose FROM _audit WHERE event = 'access_refused'";
    assert_eq!(rows(&home, denied), [json!({"purpose": "AI assistant"})]);
}

/// A grant that comes to cover a PHI stream stops every tool.
#[test]
fn a_token_that_gains_phi_is_rejected() {
    let (_server, home) = clinic("reader", "grants = ['read:pri*']");
    let mut assistant = Assistant::start(&home, "--token own");
    assert_eq!(assistant.query("SELECT cost FROM costs").unwrap()["rows"], json!([[12]]));
    home.ok(&words("append private asthma --create phi --subject p7"));
    rejected(assistant.query("SELECT * FROM private"), "do not exclude PHI");
    rejected(assistant.call("list_streams", json!({})), "do not exclude PHI");
    rejected(assistant.call("subject_timeline", json!({"subject": "p7"})), "do not exclude PHI");
}

/// The flag adds nothing to the token's grants, and listing provokes no denial.
#[test]
fn grants_apply_to_every_tool() {
    let (_server, home) = clinic("writer", "grants = ['read:visits', 'append:prices']");
    home.ok(&words("append other x --create phi --subject p7"));
    let mut assistant = Assistant::start(&home, &format!("--token own {WITH_PHI}"));
    assert_eq!(assistant.column("list_streams", json!({}), 0), json!(["prices", "visits"]));
    assert_eq!(assistant.column("list_views", json!({}), 0), json!(["reasons"]));
    assert!(rows(&home, "SELECT id FROM _audit WHERE event = 'access_refused'").is_empty());
    let subject = json!({"subject": "p7"});
    assert_eq!(assistant.column("subject_timeline", subject.clone(), 0), json!(["visits"]));
    // The admin's report leaves its statement in the cache.
    Assistant::start(&home, WITH_PHI).call("subject_access_report", subject.clone()).unwrap();
    rejected(assistant.call("subject_access_report", subject), "Auditor");
    let reads = "SELECT id FROM _audit WHERE principal = 'own' AND event = 'trail_read'";
    assert!(rows(&home, reads).is_empty());
    rejected(assistant.query("SELECT * FROM prices"), "PERMISSION_DENIED");
    rejected(assistant.query("SELECT * FROM other"), "no such table");
}

/// A report covers one exact subject's PHI, and says which of the person's events that may omit.
#[test]
fn an_access_report_warns_of_omissions() {
    let (_server, home) = clinic("reader", "");
    home.ok(&words("append visits cough --subject p9"));
    let mut assistant = Assistant::start(&home, WITH_PHI);
    let mut warnings = |subject: &str| {
        let report = assistant.call("subject_access_report", json!({"subject": subject})).unwrap();
        Vec::from_iter(report["warnings"].as_array().into_iter().flatten().map(|it| it.to_string()))
    };
    assert_eq!(warnings("p9"), [""; 0]);
    let [unaudited] = &warnings("p7")[..] else { panic!() };
    assert!(unaudited.contains("whose reads are not audited: prices"), "{unaudited}");
    home.ok(&words("append visits fever --subject P9"));
    let [spelling] = &warnings("p9")[..] else { panic!() };
    assert!(spelling.contains("P9") && spelling.contains("not included"), "{spelling}");

    home.ok(&words("read visits --subject p9"));
    let erased = home.run(&words("erase --subject p9 --subject P9 --reference r1 --yes"));
    assert_eq!(erased.code, 0, "{erased:?}");
    let after_erasure = warnings("p9");
    assert!(after_erasure[0].contains("may be incomplete"), "{after_erasure:?}");
    let misspelled = assistant.call("subject_access_report", json!({"subject": "P7"}));
    rejected(misspelled, "did you mean \"p7\"?");
}

/// A timeline is audited as the assistant's access to that subject alone, and follows an erasure.
#[test]
fn reads_are_audited_and_erasure_applies() {
    let (_server, home) = clinic("reader", "");
    home.ok(&words("append visits cough --subject p9"));
    let mut assistant = Assistant::start(&home, WITH_PHI);
    let (p7, p9) = (json!({"subject": "p7"}), json!({"subject": "p9"}));
    assert_eq!(assistant.column("list_streams", json!({}), 4), json!([["cost"], null]));
    let data = assistant.column("subject_timeline", p7.clone(), 6);
    assert_eq!(data, json!([r#"{"reason":"asthma"}"#, r#"{"cost":12}"#]));
    let rest = assistant.column("subject_timeline", json!({"subject": "p7", "skip": 1}), 0);
    assert_eq!(rest, json!(["prices"]));
    let report = assistant.call("subject_access_report", p7.clone()).unwrap();
    assert_eq!(report["rows"][0].as_array().unwrap()[4..6], ["dr-lee", "AI assistant: care"]);
    assert_eq!(assistant.column("subject_access_report", p9, 0), json!([]));
    rejected(assistant.call("subject_access_report", json!({"subject": "P7"})), "has no event");

    let sql = "SELECT text FROM visits";
    let position = assistant.query(sql).unwrap()["position"].clone();
    home.ok(&words("append visits later --subject p9"));
    assert_eq!(home.run(&words("erase --subject p7 --reference r1 --yes")).code, 0);
    assert_eq!(assistant.column("subject_timeline", p7, 6), json!([]));
    let past = assistant.column("query", json!({"sql": sql, "at_position": position}), 0);
    assert_eq!(past, json!([null, "cough"]));
    rejected(assistant.call("query", json!({"sql": sql, "at_time": "2001-01-01"})), "not exist");
}

/// Each call without PHI is in the trail before its result arrives, without its values. Such
/// records are no accesses in the report, and other callers' queries of the same data have none.
#[test]
fn every_call_is_audited() {
    let (_server, home) = clinic("reader", WITHOUT_PHI);
    let mut assistant = Assistant::start(&home, "--token own");
    let logged = "FROM _audit WHERE event = 'query_logged'";
    let count = || rows(&home, &format!("SELECT id {logged}")).len();
    rows(&home, "SELECT * FROM prices");
    assert_eq!(count(), 0);
    let sql = "SELECT cost FROM costs WHERE ? <> ''";
    for (tool, arguments) in [
        ("query", json!({"sql": sql, "params": ["private"]})),
        ("query", json!({"sql": "SELECT count(*) FROM prices"})),
        ("list_streams", json!({})),
        ("list_views", json!({})),
        ("subject_timeline", json!({"subject": "p7"})),
    ] {
        let before = count();
        assistant.call(tool, arguments).unwrap();
        assert!(count() > before, "{tool}");
    }
    let columns = "principal, acting_for, purpose, operation, stream, sql, rows";
    let expected = json!({
        "principal": "own", "acting_for": "dr-lee", "purpose": "AI assistant",
        "operation": "query", "stream": "prices", "rows": 1,
        "sql": "SELECT cost FROM costs WHERE ? <> ?",
    });
    assert_eq!(rows(&home, &format!("SELECT {columns} {logged} LIMIT 1")), [expected]);
    for (sql, recorded) in [
        ("DELETE FROM prices", "DELETE FROM prices"),
        ("SELEC private", "? ?"),
        ("SELECT 'private' FROM visits", "SELECT ? FROM visits"),
    ] {
        assert!(assistant.query(sql).is_err());
        let failed =
            format!("SELECT id {logged} AND sql = '{recorded}' AND data ->> 'error' NOTNULL");
        assert_eq!(rows(&home, &failed).len(), 1, "{sql}");
    }
    assert!(rows(&home, &format!("SELECT id {logged} AND instr(text, 'private')")).is_empty());
    assert!(rows(&home, "SELECT id FROM _access WHERE acting_for = 'dr-lee'").is_empty());
}

/// Even an admin's token writes nothing, not even the attestation that a query can record.
#[test]
fn nothing_is_written() {
    let (_server, home) = clinic("reader", "");
    let mut assistant = Assistant::start(&home, WITH_PHI);
    for sql in ["DELETE FROM visits", "DROP VIEW costs", "SELECT 1; DROP TABLE visits"] {
        rejected(assistant.query(sql), "QUERY_");
    }
    let attest = format!("SELECT id FROM _Attestations WHERE manifest = '{}'", "0a".repeat(32));
    rejected(assistant.query(&attest), "_attestations");
    home.ok(&["views", "create", "indirect", &attest]);
    rejected(assistant.query("SELECT * FROM indirect"), "_attestations");
    assert!(rows(&home, "SELECT id FROM _audit WHERE event = 'manifest_attested'").is_empty());
}

/// Values survive JavaScript in both directions, and results say where they were truncated.
#[test]
fn results_are_exact_and_bounded() {
    let (_server, home) = clinic("reader", WITHOUT_PHI);
    let mut assistant = Assistant::start(&home, "--token own");
    let params = json!([{"int64": "-9007199254740993"}, {"base64": "/w=="}, null, "7", 7, 0.5]);
    let echo = json!({"sql": "SELECT ?, ?, ?, ?, ?, ?", "params": params});
    assert_eq!(assistant.call("query", echo).unwrap()["rows"][0], params);
    assert_eq!(assistant.query("SELECT 9e999").unwrap()["rows"], json!([[{"float64": "inf"}]]));
    let long =
        assistant.column("query", json!({"sql": "SELECT ?", "params": ["€".repeat(2000)]}), 0);
    assert_eq!(long, json!([{"starts_with": "€".repeat(1365), "total_bytes": 6000}]));
    for (select, count, is_truncated) in [
        ("i FROM n LIMIT 200", 200, false),
        ("i FROM n", 200, true),
        ("zeroblob(2000) FROM n", 2, true),
    ] {
        let result = assistant.query(&format!("{ENDLESS} SELECT {select}")).unwrap();
        assert_eq!(result["rows"].as_array().unwrap().len(), count);
        assert_eq!(result["truncated"], is_truncated);
    }
    rejected(assistant.query("SELECT zeroblob(4000), zeroblob(4000)"), "first row");
    rejected(assistant.query(&format!("SELECT 1 AS {}", "n".repeat(40_000))), "column names");
    rejected(assistant.query(&format!("SELECT {}", "n".repeat(40_000))), "no such column");
    rejected(assistant.query("SELECT cost FROM prices"), "write data->>'cost'");
    for (arguments, words) in [
        (json!({}), "missing field `sql`"),
        (json!({"sql": "SELECT 1", "purpose": "other"}), "unknown field `purpose`"),
        (json!({"sql": "SELECT ?", "params": [1u64 << 53]}), "int64"),
        (json!({"sql": "SELECT ?", "params": [{"base64": "?"}]}), "base64"),
        (json!({"sql": "SELECT 1", "at_time": "noon"}), "noon"),
        (json!({"sql": "SELECT 1", "at_time": "2026-01-01", "at_position": 1}), "either"),
    ] {
        rejected(assistant.call("query", arguments), words);
    }
}

/// Each statement of the tools' descriptions about booleans, times and erased events is true.
#[test]
fn descriptions_say_how_values_appear() {
    let (_server, home) = clinic("reader", "");
    let noon = "2026-03-01T12:00:00Z";
    let data = r#"{"ok":true,"at":"2026-03-01T13:00:00+01:00"}"#;
    home.ok(&["append", "labs", data, "--create", "phi", "--subject", "p1", "--time", noon]);
    home.ok(&words(r#"append labs {"ok":false} --subject p2 --type result"#));
    home.ok(&words(r#"append labs {"ok":true} --subject p3 --type result"#));
    let select = "SELECT data->>'ok' AS ok, data->>'at' AS at FROM labs";
    home.ok(&["views", "create", "results", select, "--columns", "ok boolean, at timestamp"]);
    let mut assistant = Assistant::start(&home, WITH_PHI);
    let last = assistant.query("SELECT timestamp FROM labs WHERE id = 2").unwrap()["rows"].take();
    let last = last[0][0].as_i64().unwrap();
    assert_eq!(home.run(&words("erase --subject p3 --reference r1 --yes")).code, 0);
    assistant.send(&json!({"jsonrpc": "2.0", "id": 1, "method": "tools/list"}));
    let described = assistant.receive().to_string();
    let mut check = |words: &str, sql: &str, expected: Value| {
        assert!(described.contains(words), "{words}");
        assert_eq!(assistant.query(sql).unwrap()["rows"], expected, "{sql}");
    };
    let ids = |condition| format!("SELECT id FROM labs WHERE {condition}");
    check("are 1 and 0", "SELECT data->>'ok' FROM labs WHERE id < 2", json!([[1], [0]]));
    check("write = true", &ids("data->>'ok' = true"), json!([[0]]));
    check("or = false", &ids("data->>'ok' = false"), json!([[1]]));
    check("try_number(x) skips", &ids("try_number(data->>'at') > 0"), json!([]));
    check(
        "or NULL) are Unix seconds",
        "SELECT time FROM labs",
        json!([[1772366400], [null], [null]]),
    );
    let sql = "SELECT time_ns, timestamp_ns / 1000000000 = timestamp FROM labs LIMIT 1";
    check("are nanoseconds", sql, json!([[{"int64": "1772366400000000000"}, 1]]));
    let condition = "time = '2026-03-01T13:00+01:00' AND time_ns < '2026-03-02' \
        AND timestamp > '2001-01-01' AND timestamp_ns > '2001-01-01'";
    check("with ISO 8601 strings", &ids(condition), json!([[0]]));
    let sql = "SELECT datetime(time) FROM labs LIMIT 1";
    check("which is in UTC", sql, json!([["2026-03-01 12:00:00"]]));
    let sql = "SELECT data->>'at' FROM labs LIMIT 1";
    check("stays as it was written", sql, json!([["2026-03-01T13:00:00+01:00"]]));
    let sql = "SELECT id, timestamp, data, subject FROM labs WHERE type = 'kimberlite.erased'";
    check("An erased event remains a row", sql, json!([[2, last, null, null]]));
    check("count(*) includes it", "SELECT count(*) FROM labs", json!([[3]]));
    check("with type IS NOT", &ids("type IS NOT 'kimberlite.erased'"), json!([[0], [1]]));
    check("<> also drops", &ids("type <> 'kimberlite.erased'"), json!([[1]]));
    let sql = "SELECT ok, at FROM results LIMIT 2";
    check("shown as true or false, and", sql, json!([[true, noon], [false, null]]));
    let sql = "SELECT count(*) FROM results WHERE ok = true AND at = '2026-03-01T12:00:00Z'";
    check("columns as RFC 3339 strings", sql, json!([[1]]));

    let seconds =
        |time: &Value| DateTime::parse_from_rfc3339(time.as_str().unwrap()).unwrap().timestamp();
    assert!(described.contains("events includes erased events. last_event is an RFC 3339 string"));
    let labs = assistant.call("list_streams", json!({})).unwrap()["rows"][0].take();
    assert_eq!((&labs[2], seconds(&labs[3])), (&json!(3), last));
    assert!(described.contains("occurred are RFC 3339 strings in UTC. It omits erased"));
    let first =
        assistant.call("subject_timeline", json!({"subject": "p1"})).unwrap()["rows"].take();
    assert!(seconds(&first[0][3]) <= last && first[0][4] == noon, "{first}");
    assert_eq!(assistant.column("subject_timeline", json!({"subject": "p3"}), 0), json!([]));
}

/// Stored JSON is a string in results, so an event that parsers reject affects no other value.
#[test]
fn results_have_only_valid_unicode() {
    let (_server, home) = clinic("reader", WITHOUT_PHI);
    let data = r#"{"cost":"\ud83d","\ud83d":1e999}"#;
    home.ok(&["append", "prices", data, "--subject", "p8"]);
    let mut assistant = Assistant::start(&home, "--token own");
    let result = assistant.query("SELECT data, data->>'cost' FROM prices WHERE id = 1").unwrap();
    assert_eq!(result["rows"], json!([[data, {"base64": "7aC9"}]]));
    assert_eq!(assistant.column("subject_timeline", json!({"subject": "p8"}), 6), json!([data]));
    assert_eq!(assistant.column("list_streams", json!({}), 4), json!([["cost"]]));
}

/// Cancelled calls get no response and free their places, and an endless one times out.
#[test] // slow
fn calls_end() {
    let (_server, home) = clinic("reader", WITHOUT_PHI);
    let endless = json!({"sql": format!("{ENDLESS} SELECT max(i) FROM n")});
    let mut assistant = Assistant::start(&home, "--token own --timeout-ms 86400000");
    (10..26).for_each(|id| assistant.send(&call(id, "query", &endless)));
    rejected(assistant.query("SELECT 1"), "16 calls are running");
    for id in 10..26 {
        let params = json!({"requestId": id});
        assistant.send(
            &json!({"jsonrpc": "2.0", "method": "notifications/cancelled", "params": params}),
        );
    }
    wait_until("a call succeeds", || assistant.query("SELECT 1").is_ok());
    assert!(assistant.child.wait().unwrap().success());
    assert!(assistant.responses.fill_buf().unwrap().is_empty());

    let home = Home::new();
    home.ok(&words("append prices 12 --create non-phi"));
    let mut assistant = Assistant::start(&home, &format!("{WITH_PHI} --timeout-ms 1500"));
    rejected(assistant.call("query", endless), " ms");
}

/// A signal ends it while its input is open.
#[cfg(unix)]
#[test]
fn a_signal_ends_it() {
    let (_server, home) = clinic("reader", WITHOUT_PHI);
    let mut assistant = Assistant::start(&home, "--token own");
    let _input = assistant.child.stdin.take();
    crate::common::signal(&assistant.child, rustix::process::Signal::TERM);
    assert_eq!(assistant.child.wait().unwrap().code(), Some(143));
}

/// The session survives malformed messages, and even the most verbose log has no values.
#[test]
fn malformed_messages_are_survived() {
    let (_server, home) = clinic("reader", WITHOUT_PHI);
    let mut assistant = Assistant::start(&home, "--token own -vvv");
    let oversized = call(2, "query", &json!({"sql": " ".repeat(3 << 20)})).to_string();
    for line in ["{", &"[".repeat(1000), "[]", r#"{"id":2,"method":"ping"}"#, &oversized] {
        writeln!(assistant.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }
    assistant.send(&call(3, "query", &json!({"sql": "SELECT ?", "params": ["private"]})));
    let mut responses = std::iter::repeat_with(|| assistant.receive());
    let first_success = responses.find(|response| response["error"].is_null()).unwrap();
    assert_eq!(
        (&first_success["id"], &first_success["result"]["isError"]),
        (&json!(3), &json!(false))
    );
    drop(assistant.child.stdin.take());
    let log = io::read_to_string(assistant.child.stderr.take().unwrap()).unwrap();
    assert!(log.contains("DEBUG") && !log.contains("private"), "{log}");
}

//! The command `migrate`, and the databases that it builds.

use std::time::{Duration, SystemTime};

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, CommandOptions, EventCodec, execute_all_blocking};
use kimberlite::{Config, Error, ErrorCode};
use kimberlite_server::{Server, ServerConfig};
use serde::{Deserialize, Serialize};

use crate::common::{CommandResult, Home, TOKEN, failed, has_residue, json_lines, words};

const HEADER: &str = "stream,subject,type,data,at,request\n";
const OPTIONS: &str = "--config db.toml --create non-phi --stream-from stream --subject-from \
    subject --type-from type --data-from data --commit-time-from at --request-id-from request \
    --allow-missing request-id --aggregate subject";

fn home() -> Home {
    let home = Home::new();
    home.write("db.toml", "data_dir = 'db'\n");
    home
}

/// A row that moves an amount. `account` is a stream and a subject, such as `accounts/7`.
fn row(account: &str, amount: i64, time: &str, request: &str) -> String {
    let (stream, _) = account.split_once('/').unwrap();
    format!("{stream},{account},Moved,\"{{\"\"amount\"\":{amount}}}\",{time},{request}\n")
}

/// Rows with the amounts in a range, a second apart.
fn rows(amounts: std::ops::Range<i64>) -> String {
    let time = |amount: i64| (1_500_000_000 + amount).to_string();
    amounts.map(|amount| row("accounts/1", amount, &time(amount), "")).collect()
}

fn import(home: &Home, file: &str, more: &[&str]) -> CommandResult {
    home.run(&[&["migrate", "import", file], &words(OPTIONS)[..], more].concat())
}

fn import_rows(home: &Home, file: &str, rows: &str, more: &[&str]) -> CommandResult {
    home.write(file, format!("{HEADER}{rows}"));
    import(home, file, more)
}

#[track_caller]
fn added(ran: &CommandResult, events: u64) {
    assert!(ran.code == 0 && ran.out.starts_with(&format!("new events: {events}\n")), "{ran:?}");
}

fn seal(home: &Home) -> String {
    home.ok(&words("migrate seal --config db.toml"))
}

/// The rows of a query's result, separated by spaces.
fn query(home: &Home, sql: &str, more: &[&str]) -> String {
    let out = home.ok(&[&["query", "--format", "csv", sql], more].concat());
    Vec::from_iter(out.lines().skip(1)).join(" ")
}

const AMOUNTS: &str = "SELECT data ->> '$.amount' FROM accounts ORDER BY id";

/// Rows keep their data, attributes and times, in streams of the classes that the options give.
#[test]
fn events_keep_their_values_and_times() {
    let home = home();
    let lines = [
        r#"{"s":"visits","who":"p/7","t":"seen","id":"e1","body":{"n": 1.50},"meta":{"by":"ann"},
            "at":"2015-03-01T08:00:00.000001+01:00"}"#,
        r#"{"s":"rooms","who":"r/1","t":"used","id":"e2","body":"text","meta":null,
            "at":"2015-03-01T07:00:00.000001Z"}"#,
        r#"{"s":"visits","who":"p/7","t":"seen","id":"e3","body":[],"meta":{},"req":"r1",
            "at":"2024-06-01T00:00:00Z"}"#,
    ];
    home.write("old.ndjson", lines.map(|line| line.replace('\n', "")).join("\n"));
    let command = "migrate import old.ndjson --config db.toml --create phi --create room*=non-phi \
        --stream-from s --subject-from who --type-from t --event-id-from id --data-from body \
        --metadata-from meta --commit-time-from at --request-id-from req --allow-missing \
        metadata,request-id";
    failed(&home.run(&words(&format!("{command} --dry-run"))), 2, &["line 3", "--aggregate"]);
    let command = &format!("{command} --aggregate subject");
    let dry_run = home.run(&words(&format!("{command} --dry-run")));
    assert_eq!(dry_run.out, "new events: 3; nothing was written\n", "{dry_run:?}");
    assert!(!home.path("db").exists());
    added(&home.run(&words(command)), 3);
    let range = "from 2015-03-01T07:00:00.000Z to 2024-06-01T00:00:00.000Z";
    assert_eq!(seal(&home), format!("migrated events: 3 (streams: 2), {range}\nsealed\n"));

    let visits = json_lines(&home.ok(&words("read visits --format ndjson")));
    let expected = serde_json::json!({
        "offset": 0,
        "timestamp": "2015-03-01T07:00:00.000001000Z",
        "data": r#"{"n": 1.50}"#,
        "type": "seen",
        "subject": "p/7",
        "event_id": "e1",
        "metadata": r#"{"by":"ann"}"#,
    });
    assert_eq!(visits[0], expected);
    assert_eq!(visits[1]["metadata"], r#"{"originaleventid":"e3"}"#);
    assert!(visits[1]["event_id"].as_str().unwrap().starts_with("r1/"));
    assert_eq!(query(&home, "SELECT text FROM rooms", &[]), "text");
    let classes = query(&home, "SELECT name, data_class FROM _streams ORDER BY name", &[]);
    assert_eq!(classes, "rooms,NonPHI visits,PHI");
    let count_at = |time| query(&home, "SELECT count(*) FROM visits", &["--at-time", time]);
    assert_eq!(["2015-03-02", "2024-05-31", "2024-06-02"].map(count_at), ["1", "1", "2"]);
    // The audit trail does not know who read these events in the old system.
    let gaps = "SELECT stream FROM _access WHERE subject = 'p/7' AND seen = 'incomplete'";
    assert_eq!(query(&home, gaps, &[]), "_audit");
    // The seal leaves no progress, whose digests could confirm a guess.
    assert!(!home.path("db/.progress").exists() && !home.path("db/migration-not-sealed").exists());
}

/// Nothing else opens an unsealed database, and no migration opens a live one.
#[test]
fn only_an_unsealed_database_accepts_times() {
    let home = home();
    added(&import_rows(&home, "a.csv", &rows(0..2), &[]), 2);
    for command in [
        "read accounts",
        "append accounts x --create non-phi",
        "read accounts --address embedded:db?read_only=true",
        "read accounts --address embedded:db/migration-not-sealed",
        "backup copy",
        "compress db",
    ] {
        failed(&home.run(&words(command)), 1, &["not sealed", "kimberlite migrate seal"]);
    }
    let config = || ServerConfig::development(TOKEN).with_data_dir(home.path("db"));
    assert!(Server::start(config()).unwrap_err().detail.contains("not sealed"));

    // A kill has interrupted the move of the files.
    seal(&home);
    std::fs::create_dir(home.path("db/migration-being-sealed")).unwrap();
    let segment = kimberlite_log::segment_file(1);
    let moved = home.path(&format!("db/migration-being-sealed/{segment}"));
    std::fs::rename(home.path(&format!("db/{segment}")), moved).unwrap();
    failed(&home.run(&words("read accounts")), 1, &["not sealed"]);
    failed(&import(&home, "a.csv", &[]), 6, &["migrate seal"]);
    assert_eq!(seal(&home), "sealed\n");

    failed(&import_rows(&home, "b.csv", &rows(2..3), &[]), 6, &["live database"]);
    Server::start(config()).unwrap().shutdown(Duration::from_secs(60)).unwrap();
    assert_eq!(query(&home, AMOUNTS, &[]), "0 1");
    // Not even if its files are moved back.
    std::fs::rename(home.path("db"), home.path("live")).unwrap();
    std::fs::create_dir(home.path("db")).unwrap();
    std::fs::rename(home.path("live"), home.path("db/migration-not-sealed")).unwrap();
    assert_ne!(import(&home, "b.csv", &[]).code, 0);
}

/// A time may repeat, moves forward only within the tolerance, and is never guessed.
#[test]
fn times_must_be_in_order_and_past() {
    let home = home();
    let at = |seconds: &[&str]| {
        let time = |second| format!("2020-01-01T00:00:{second}Z");
        String::from_iter(seconds.iter().map(|it| row("accounts/1", 1, &time(it), "")))
    };
    let backwards = at(&["10", "10", "08.5", "11"]);
    let named = ["a.csv, line 4", "00:00:08.500Z", "1.5s before that of line 3", "00:00:10Z"];
    failed(&import_rows(&home, "a.csv", &backwards, &[]), 2, &named);
    failed(&import(&home, "a.csv", &["--time-tolerance", "1499ms"]), 2, &named);
    failed(&home.run(&words("migrate seal --config db.toml")), 6, &["did not reach"]);
    let moved = import(&home, "a.csv", &["--time-tolerance", "2s"]);
    added(&moved, 4);
    assert!(moved.err.contains("moved forward: 1"), "{moved:?}");
    failed(&import_rows(&home, "b.csv", &at(&["09"]), &[]), 2, &["the last row of \"a.csv\""]);
    for (time, problem) in [
        ("2200-01-01T00:00:00Z", "in the future"),
        ("1969-12-31T00:00:00Z", "before 1970"),
        ("2021-05", "only a year or a month"),
        ("2021-05-01 10:00", "without a time zone"),
        ("", "no value for --commit-time-from"),
    ] {
        let rows = row("accounts/1", 1, time, "");
        let ran = import_rows(&home, "c.csv", &rows, &["--time-tolerance", "100y"]);
        failed(&ran, 2, &["c.csv, line 2", problem]);
    }
    home.ok(&words("migrate seal --config db.toml --allow-unfinished"));
    let sql = "SELECT timestamp % 60, metadata ->> '$.originalcommittime' FROM accounts";
    assert_eq!(query(&home, sql, &[]), "10, 10, 10,2020-01-01T00:00:08.500000000Z 11,");
}

/// Files are recognized by their content, so no row is imported twice or left out.
#[test]
fn top_ups_add_each_row_once() {
    let home = home();
    added(&import_rows(&home, "a.csv", &rows(0..3), &[]), 3);
    added(&import_rows(&home, "renamed.csv", &rows(0..3), &[]), 0);
    let incomplete = rows(0..5) + &rows(5..6)[..25];
    added(&import_rows(&home, "a.csv", &incomplete, &[]), 2);
    failed(&home.run(&words("migrate seal --config db.toml")), 6, &["\"a.csv\" did not reach"]);
    failed(&import_rows(&home, "b.csv", &rows(6..8), &[]), 6, &["\"a.csv\" did not reach"]);
    added(&import_rows(&home, "a.csv", &rows(0..6), &[]), 1);

    let edited = rows(0..7).replace(":2}", ":9}");
    failed(&import_rows(&home, "a.csv", &edited, &[]), 6, &["has changed"]);
    let other_ids = ["--event-id-from", "at"];
    failed(&import_rows(&home, "a.csv", &rows(0..7), &other_ids), 6, &["other events"]);
    let tolerant = ["--time-tolerance", "1m"];
    failed(&import_rows(&home, "b.csv", &rows(3..8), &tolerant), 6, &["line 4", "repeats"]);
    added(&import_rows(&home, "b.csv", &rows(6..8), &[]), 2);
    added(&import_rows(&home, "b.csv", &rows(8..9), &[]), 1);
    added(&import_rows(&home, "a.csv", &rows(0..6), &[]), 0);
    failed(&import(&home, "b.csv", &["--tenant", "2"]), 2, &["tenant 1"]);
    assert!(home.ok(&words("migrate status --config db.toml")).starts_with("migrated events: 9 "));
    seal(&home);
    assert_eq!(query(&home, AMOUNTS, &[]), "0 1 2 3 4 5 6 7 8");
}

/// Kills at any moment lose and repeat nothing, and a request's ids do not depend on them.
#[test] // slow
fn a_killed_import_resumes() {
    const ROWS: usize = 1_500;
    let home = home();
    let padding = "x".repeat(12_000);
    let line = |at: usize| {
        let (time, request) = (1_500_000_000 + at / 2, at / 500);
        format!(r#"{{"n":{at},"at":{time},"req":"r{request}","padding":"{padding}"}}"#) + "\n"
    };
    home.write("a.ndjson", String::from_iter((0..ROWS).map(line)));
    let command = words(
        "migrate import a.ndjson --config db.toml --create non-phi --stream s --commit-time-from \
         at --request-id-from req",
    );
    let progress = || std::fs::read(home.path("db/migration-not-sealed/.progress")).ok();
    for saves in [2, 2, 3, 2] {
        let mut child = home.spawn(&command);
        // Each save precedes a write, so the kill comes during or shortly after that.
        for _ in 0..saves {
            let before = progress();
            while progress() == before && child.try_wait().unwrap().is_none() {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        std::thread::sleep(Duration::from_millis(fastrand::u64(0..40)));
        let _ = child.kill();
        child.wait().unwrap();
    }
    home.ok(&command);
    seal(&home);
    let sql = "SELECT count(*), count(CASE WHEN CAST(data ->> '$.n' AS INTEGER) = id \
               AND event_id = 'r' || (id / 500) || '/' || (id % 500) THEN 1 END) FROM s";
    assert_eq!(query(&home, sql, &[]), format!("{ROWS},{ROWS}"));
}

#[derive(Serialize, Deserialize)]
enum Change {
    Moved { amount: i64 },
    Closed { amount: i64 },
}

fn accounts() -> Aggregate<i64, Change> {
    let evolve = |sum: &mut i64, change| match change {
        Change::Moved { amount } => *sum += amount,
        Change::Closed { amount } => *sum = amount,
    };
    Aggregate::new(EventCodec::new().unwrap(), || 0, evolve).summary_type("Closed").unwrap()
}

fn connect(home: &Home) -> Client {
    let address = format!("embedded:{}?allow_removal=true", home.path("db").display());
    Client::connect(Config::new([address])).unwrap()
}

/// A migrated request is a repeat, also if its rows have different times or are not adjacent.
#[test]
fn a_retry_of_a_migrated_request_is_a_repeat() {
    let home = home();
    let history = [
        row("accounts/1", 100, "2020-01-01", "open"),
        row("accounts/1", -30, "2020-01-02", "t1"),
        row("cards/2", 30, "2020-01-02", "t1"),
        row("accounts/1", -5, "2020-01-03", "t2"),
        row("journal/3", 1, "2020-01-03", "whole"),
        row("cards/2", 5, "2020-01-04", "t2"),
    ];
    added(&import_rows(&home, "a.csv", &history.concat(), &["--aggregate", "journal=stream"]), 6);
    seal(&home);
    let (client, accounts) = (connect(&home), accounts());
    let transfer = |request: &str| {
        let parts = [("accounts", "accounts/1"), ("cards", "cards/2")].map(|it| accounts.part(it));
        let options = CommandOptions::default().request_id(request).fingerprint("body");
        let done = execute_all_blocking(&client, Vec::from(parts), &options, |parts| {
            parts[0].emit(Change::Moved { amount: -1 });
            parts[1].emit(Change::Moved { amount: 1 });
            Ok::<_, Error>(())
        });
        done.map(|done| (done.repeated, *done.parts[0].state())).map_err(|error| error.code)
    };
    assert_eq!([transfer("t1"), transfer("t2")], [Ok((true, 65)); 2]);
    assert_eq!(transfer("open"), Err(ErrorCode::EventIdConflict));
    assert_eq!(transfer("t3"), Ok((false, 64)));
    let options = CommandOptions::default().request_id("whole");
    let decide = |_: &i64| Ok::<_, Error>(vec![Change::Moved { amount: 1 }]);
    assert!(accounts.execute_with_blocking(&client, "journal", &options, decide).unwrap().repeated);
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_577_966_400);
    let then = accounts.load_as_of_time_blocking(&client, ("accounts", "accounts/1"), time);
    assert_eq!(then.unwrap().state, 70);
}

/// A policy counts from the original times at once, although the history has gaps of years. A
/// balance is then right or REMOVED.
#[test]
fn policies_count_from_the_original_times() {
    let home = home();
    let yesterday = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() - 86_400;
    let recent = yesterday.to_string();
    let history = [
        row("accounts/1", 100, "2010-01-01", ""),
        row("accounts/1", 100, &recent, "").replace("Moved", "Closed"),
        row("accounts/1", 7, &recent, ""),
        row("accounts/2", 3, &recent, ""),
    ];
    added(&import_rows(&home, "a.csv", &history.concat(), &[]), 4);
    seal(&home);
    let home = Home { address: "embedded:db?allow_removal=true".into(), ..home };
    let policy = "policies set --stream accounts --keep-for 5y --expire-after 5y --yes \
                  --summary-types Closed";
    assert_eq!(home.run(&words(policy)).code, 0);
    let client = connect(&home);
    assert_eq!(client.clock_status().unwrap().suspension, "");
    client.close().unwrap();
    assert_eq!(home.run(&words("expire --yes")).code, 0);
    assert_eq!(query(&home, "SELECT min(id) FROM accounts", &[]), "1");
    let client = connect(&home);
    let load = |subject| accounts().load_blocking(&client, ("accounts", subject)).unwrap().state;
    assert_eq!([load("accounts/1"), load("accounts/2")], [107, 3]);
}

/// The database has the server's keys. Proofs and verification show which times were supplied, also
/// after an erasure and a restore.
#[test] // slow
fn supplied_times_are_marked() {
    let home = Home {
        address: "embedded:db?allow_removal=true&key_file=data.keys&signing_key_file=sign.key"
            .into(),
        ..Home::new()
    };
    assert_eq!(home.run(&words("key new data.keys")).code, 0);
    home.write("sign.pub", home.run(&words("key new --signing bank.example sign.key")).out);
    let keys = "[encryption]\nkey_file = 'data.keys'\n[signing]\nkey_file = 'sign.key'";
    home.write("db.toml", format!("data_dir = 'db'\n{keys}"));
    let history = row("accounts/2", 2, "2015-01-01", "") + &rows(0..2);
    added(&import_rows(&home, "a.csv", &history, &[]), 3);
    assert!(!has_residue(&home.path("db/migration-not-sealed"), "accounts/1"));
    seal(&home);
    home.ok(&words("append accounts new --subject accounts/1"));
    assert_eq!(home.run(&words("erase --subject accounts/2 --reference r --yes --now")).code, 0);
    let checkpoint = home.ok(&["sign"]);
    home.write("checkpoint", &checkpoint);
    let origin = checkpoint.lines().next().unwrap();
    for (offset, is_supplied) in [("1", true), ("3", false)] {
        home.write("proof", home.ok(&["prove", "accounts", offset]));
        let verify = format!("verify --proof proof --public-key sign.pub --origin {origin}");
        assert_eq!(home.ok(&words(&verify)).contains("a migration supplied"), is_supplied);
    }
    // The erased event is among the offsets, but not among the events that a checkpoint counts.
    assert!(home.ok(&words("verify accounts")).contains("commit times up to offset 2\n"));
    let signed = output_of(&home, "verify --signed-checkpoint checkpoint --public-key sign.pub");
    assert!(signed.contains("remaining events whose commit time a migration supplied: 2\n"));
    let sealed = "SELECT data ->> '$.events' FROM _audit WHERE data ->> '$.event' = \
                  'migration_sealed' AND timestamp > 1700000000";
    assert_eq!(query(&home, sealed, &[]), "3");

    assert_eq!(home.run(&words("backup copy --key-file data.keys")).code, 0);
    let early = home.run(&words("restore copy early --key-file data.keys --at-time 2016-01-01"));
    failed(&early, 1, &["a target after the seal"]);
    assert_eq!(home.run(&words("restore copy restored --key-file data.keys")).code, 0);
    for directory in ["db", "restored"] {
        let verify = "verify --signed-checkpoint checkpoint --public-key sign.pub --address";
        let out = home.ok(&words(&format!("{verify} embedded:{directory}?key_file=data.keys")));
        assert!(out.contains("supplied: 2\n") && out.contains("end at 2017-07-14"), "{out}");
    }
}

/// An ordinary import also takes the data and the metadata from fields, exactly as written.
#[test]
fn imports_take_data_and_metadata_from_fields() {
    let home = Home::new();
    home.write("a.csv", "who,body,meta\n7,\" 1,5 \",\"{\"\"a\"\": 1}\"\n9,x,\n");
    let command = "import s a.csv --create non-phi --subject-from who --data-from body \
                   --metadata-from meta";
    failed(&home.run(&words(command)), 2, &["line 3", "--allow-missing metadata"]);
    assert_eq!(home.run(&words(&format!("{command} --allow-missing metadata"))).code, 0);
    let events = json_lines(&home.ok(&words("read s --format ndjson")));
    let values = |name: &str| Vec::from_iter(events.iter().map(|event| event[name].as_str()));
    assert_eq!(values("data"), [Some(" 1,5 "), Some("x")]);
    assert_eq!(values("metadata"), [Some(r#"{"a": 1}"#), None]);
    home.write("b.ndjson", r#"{"event": {"body": {"n": 1e2}, "meta": [1]}}"#);
    let command = "import t b.ndjson --create non-phi --data-from event.body";
    let invalid = home.run(&words(&format!("{command} --metadata-from event.meta")));
    failed(&invalid, 2, &["line 1", "not a JSON object"]);
    home.ok(&words(command));
    assert_eq!(home.ok(&words("read t --format lines")), "{\"n\": 1e2}\n");
}

/// Runs a command that must succeed, whatever it notes, and returns its output.
#[track_caller]
fn output_of(home: &Home, line: &str) -> String {
    let ran = home.run(&words(line));
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    ran.out
}

/// No command has registered summary types when the first expiry runs. A dormant account keeps its
/// balance then, and also once the policy names the types.
#[test]
fn a_dormant_account_keeps_its_balance() {
    let home = home();
    let history = [
        row("accounts/1", 70, "2010-01-01", ""),
        row("accounts/2", 5, "2010-01-02", ""),
        row("accounts/2", 5, "2010-01-03", "").replace("Moved", "Closed"),
    ];
    added(&import_rows(&home, "a.csv", &history.concat(), &[]), 3);
    seal(&home);
    let home = Home { address: "embedded:db?allow_removal=true".into(), ..home };
    for (setting, expired, kept) in [("--expire-after 5y", 0, 3), ("--summary-types Closed", 1, 2)]
    {
        output_of(&home, &format!("policies set --stream accounts {setting} --yes"));
        let out = output_of(&home, "expire --yes");
        assert!(out.contains(&format!("expired: {expired} ")), "{out}");
        assert!(out.contains(&format!("kept until a later summary: {kept}\n")), "{out}");
        let client = connect(&home);
        let load =
            |subject| accounts().load_blocking(&client, ("accounts", subject)).unwrap().state;
        assert_eq!([load("accounts/1"), load("accounts/2")], [70, 5]);
        client.close().unwrap();
    }
}

/// A signing database with four migrated events, of which a hold has kept the offsets 1 and 3.
fn expired_around_a_hold() -> Home {
    let address = "embedded:db?allow_removal=true&signing_key_file=sign.key".into();
    let home = Home { address, ..Home::new() };
    home.write("sign.pub", output_of(&home, "key new --signing bank.example sign.key"));
    home.write("db.toml", "data_dir = 'db'\n[signing]\nkey_file = 'sign.key'\n");
    let day = |day: i64| row(&format!("accounts/{}", day % 2), day, &format!("2010-01-0{day}"), "");
    added(&import_rows(&home, "a.csv", &String::from_iter((1..5).map(day)), &[]), 4);
    seal(&home);
    home.write("checkpoint", output_of(&home, "sign"));
    output_of(&home, "holds place case --subject accounts/0");
    output_of(&home, "policies set --stream accounts --expire-after 5y --expire-summaries --yes");
    output_of(&home, "expire --yes");
    assert_eq!(query(&home, AMOUNTS, &[]), "2 4");
    home
}

/// The blocks that expire after a kept one lose their mark, and the history still verifies.
#[test] // slow
fn a_migrated_history_verifies_after_an_expiry_around_a_hold() {
    let home = expired_around_a_hold();
    let out = output_of(&home, "verify --signed-checkpoint checkpoint --public-key sign.pub");
    assert!(out.contains("a migration supplied: 2\n") && !out.contains("not hashed"), "{out}");
}

/// The total of a resumed export counts the events in its file, and not the gaps between them.
#[test] // slow
fn a_resumed_export_counts_no_expired_event() {
    let home = expired_around_a_hold();
    let files = ["a.ndjson", "a.ndjson.gz", "a.raw -f raw", "a.json -f cloudevents"];
    let export =
        |file| output_of(&home, &format!("export accounts {file} --resume --skip-expired"));
    assert_eq!(files.map(export), ["exported: 2 events, 2 in this run\n"; 4]);
    home.ok(&words("append accounts new"));
    assert_eq!(files.map(export), ["exported: 3 events, 1 in this run\n"; 4]);
    assert_eq!(files.map(export), ["exported: 3 events, 0 in this run\n"; 4]);
}

/// The warning about an incomplete access report names the migration among its causes.
#[test]
fn an_access_report_warns_of_the_migration() {
    let home = home();
    added(&import_rows(&home, "a.csv", &rows(0..1), &["--create", "accounts=phi"]), 1);
    seal(&home);
    let ran = home.run(&words("audit --subject accounts/1"));
    assert!(ran.code == 0 && ran.err.contains("expiry, migration, restore"), "{ran:?}");
}

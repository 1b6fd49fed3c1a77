//! What users guess: commands, earlier spellings of flags, output formats, and fields as columns.

use crate::common::{Home, failed, json_lines, words};

fn shop() -> Home {
    let home = Home::new();
    let price = r#"{"Cost":12,"unit price":3}"#;
    home.ok(&["append", "prices", price, "=1+2", "--create", "non-phi", "--type", "set"]);
    home.ok(&words(r#"append visits {"reason":"asthma"} --create phi --subject p7"#));
    home
}

/// Commands of other programs lead to ours.
#[test]
fn guesses_are_corrected() {
    let home = shop();
    failed(&home.run(&["sql", "SELECT 1"]), 2, &["`kimberlite query`"]);
    failed(&home.run(&["-v", "serve"]), 2, &["`kimberlite dev`", "`kimberlite-server`"]);
    failed(&home.run(&["status"]), 2, &["`kimberlite cluster status`"]);
    assert_eq!(home.ok(&["streams"]), home.ok(&words("streams list --format text")));
    for count in ["--limit", "-n", "-l"] {
        assert_eq!(home.ok(&["tail", "prices", count, "1", "--format", "lines"]), "=1+2\n");
    }
    failed(&home.run(&words("backup b --follow --every 2h")), 2, &["1ms to 1h"]);
    failed(&home.run(&words("backup b --follow --every 30s")), 2, &["--timeout-ms"]);
}

/// Events, streams and generations are written in the formats of `query`.
#[test]
fn listings_share_formats() {
    let home = shop();
    let with_formula = |line: &str| {
        let ran = home.run(&words(line));
        failed(&ran, 0, &["as a formula"]);
        ran.out
    };
    let csv = with_formula("read prices --from 1 --format csv");
    assert!(csv.starts_with("offset,timestamp,data,type,subject,event_id,time,metadata\r\n1,20"));
    assert!(csv.ends_with("Z,=1+2,set,,,,\r\n"), "{csv}");
    assert!(home.ok(&words("tail prices --format excel")).contains("'=1+2"));
    assert!(home.ok(&words("read prices --format table")).ends_with("(2 rows)\n"));
    assert_eq!(home.ok(&words("read prices --limit 0 --format csv")).lines().count(), 1);
    assert!(home.ok(&words("read prices --format parquet")).ends_with("PAR1"));
    let followed = with_formula("follow --limit 3 --reader r --format csv");
    assert!(followed.contains(",visits,0,") && followed.ends_with(",p7,,,,local,,\r\n"));
    assert!(home.ok(&words("follow --limit 3 --format arrow")).ends_with("ARROW1"));
    failed(&home.run(&words("follow --format table")), 2, &["--limit"]);
    failed(&home.run(&words("follow --limit 1 --reader r --format parquet")), 2, &["--reader"]);
    failed(&home.run(&words("tail prices -f --format arrow")), 2, &["never ends"]);

    assert!(home.ok(&words("streams list --format csv")).contains(",prices,NonPHI,2,"));
    assert!(home.ok(&words("streams info visits --format json")).starts_with("[\n  {\"id\":"));
    home.ok(&words("backup copy"));
    let generations = json_lines(&home.ok(&words("backup copy --list --format ndjson")));
    assert_eq!((generations.len(), &generations[0]["state"]), (1, &"needed".into()));
}

/// An unknown column gets a hint if it may be a field. Finding that out accesses no PHI.
#[test]
fn unknown_columns_suggest_fields() {
    let home = shop();
    let run = |sql: &str| home.run(&["query", sql]);
    for (sql, hint) in [
        ("SELECT cost FROM prices", "prices have that field: write data->>'Cost'"),
        ("SELECT cost, other FROM prices", "write data->>'Cost'"),
        ("SELECT 'é' FROM prices p WHERE p.cost > 1", "write p.data->>'Cost'"),
        (r#"SELECT "unit price" FROM prices"#, r#"write data->>'$."unit price"'"#),
        ("SELECT reason FROM visits", "if it is a JSON field, write data->>'reason'"),
        ("SELECT reason FROM _events", "if it is a JSON field"),
    ] {
        failed(&run(sql), 2, &["no such column", "^\n", hint]);
    }
    for sql in [
        "SELECT other FROM prices",
        "SELECT reason",
        "SELECT id, FROM visits",
        "SELECT id FORM visits",
        "SELECT * FROM reason",
        "SELECT reason(id) FROM visits",
        "SELECT x.reason FROM visits",
        "SELECT id FROM visits WHERE timestamp = '2026-01-31'",
    ] {
        let ran = run(sql);
        assert!(ran.code != 0 && !ran.err.contains("->>"), "{sql}: {ran:?}");
    }
    assert_eq!(home.ok(&words("audit --subject p7 --format ndjson")), "");
}

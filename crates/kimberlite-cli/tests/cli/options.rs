//! Invalid values of every option: exit code 2, and a message that names the option and its bounds.

use crate::common::Home;

/// A row for each option that is validated before anything is done.
#[test] // slow
fn bad_values_are_named() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "x", "y", "z"]);
    home.write("empty", "");
    home.write("text", "not json\n");
    home.write("both", "{\"data\":\"a\",\"data_base64\":\"YQ==\"}\n");
    let rows: &[(&[&str], &[&str])] = &[
        (&[], &["Usage"]),
        (&["nonsense"], &["nonsense"]),
        (&["read"], &["<STREAM>"]),
        (&["read", "s", "--tenant", "0"], &["--tenant", "0 is not in 1.."]),
        (&["read", "s", "--timeout-ms", "0"], &["--timeout-ms", "1..=86400000"]),
        (&["read", "s", "-a", "ho st"], &["address", "ho st"]),
        (&["read", "s", "-a", "localhost", "-a", "embedded:db"], &["only address"]),
        (&["read", "s", "-a", "localhost:0"], &["1 to 65535"]),
        (&["read", "s", "--token-file", "empty"], &["--token-file", "empty"]),
        (&["read", "s", "--token", "a", "--token-file", "b"], &["--token", "--token-file"]),
        (&["read", "s", "-a", "localhost:1", "--tls-ca", "x.pem"], &["tls_ca_file", "tls://"]),
        (&["read", "s", "--tls-cert", "x"], &["--tls-key"]),
        (&["read", "s", "--tls-key", "x"], &["--tls-cert"]),
        (&["read", "s", "--from", "-1"], &["-1"]),
        (&["read", "s", "--from", "2", "--to", "1"], &["--to is 1", "--from, 2"]),
        (&["read", "s", "--format", "xml"], &["--format", "text, json, ndjson, lines, raw"]),
        (&["append", "s", "--batch", "0", "e"], &["--batch", "1..=65536"]),
        (&["append", "s", "--batch", "65537", "e"], &["--batch", "1..=65536"]),
        (&["append", "s", "--expected-offset", "x", "e"], &["--expected-offset"]),
        (&["append", "s", "--create", "secret", "e"], &["--create", "phi, non-phi, deidentified"]),
        (&["append", "s", "e", "--file", "text"], &["--file"]),
        (&["append", "s", "--file", "."], &["is a directory"]),
        (&["append", "s", "-f", "ndjson", "-F", "text"], &["text, line 1", "JSON"]),
        (&["append", "_s", "--create", "phi", "e"], &["INVALID_ARGUMENT"]),
        (&["tail", "s", "-n", "many"], &["--limit", "many"]),
        (&["tail", "-f", "s", "--format", "json"], &["--format ndjson"]),
        (&["read", "s", "--acting-for", ""], &["--acting-for"]),
        (&["read", "s", "--acting-for", "a\nb"], &["--acting-for", "control character"]),
        (&["read", "s", "--purpose", "care"], &["--purpose", "--acting-for USER"]),
        (&["read", "s", "--type", ""], &["--type"]),
        (&["tail", "s", "--subject", "a\tb"], &["--subject", "control character"]),
        (&["export", "s", "--subject", "a"], &["--subject"]),
        (&["follow", "--from", "-1"], &["--from", "or now"]),
        (&["follow", "--from", "18446744073709551615"], &["--from", "or now"]),
        (&["follow", "--prefix", ""], &["--prefix"]),
        (&["follow", "--reader", ""], &["--reader"]),
        (&["follow", "--class", "x"], &["--class", "phi, non-phi"]),
        (&["follow", "--format", "json"], &["--limit", "--format ndjson"]),
        (&["readers", "delete", ""], &["<NAME>"]),
        (&["readers", "--tenant", "2", "delete", "r"], &["delete"]),
        (&["transact"], &["standard input", "EOF"]),
        (&["transact", "--append", "s"], &["--append <STREAM> <EVENT>"]),
        (&["transact", "--append", "", "e"], &["name is empty"]),
        (&["transact", "--append", "s", "text"], &["name of a file", "--text"]),
        (&["transact", "--append", "s", "e", "--file", "text"], &["--file"]),
        (&["transact", "--append", "s", "e", "--unchanged", "s"], &["--unchanged", "stock=4"]),
        (&["transact", "--append", "s", "e", "--expected-offset", "t=0"], &["--unchanged"]),
        (&["transact", "--file", "."], &["is a directory"]),
        (&["transact", "--file", "text", "--type", "t"], &["--append"]),
        (&["query", ""], &["no statement"]),
        (&["query", "SELEC 1"], &["QUERY_SYNTAX", "SELEC 1\n  ^"]),
        (&["query", "SELECT 1", "--at-position", "x"], &["--at-position"]),
        (&["query", "SELECT 1", "--at-time", "noon"], &["--at-time", "Unix seconds"]),
        (&["query", "SELECT 1", "--at-time", "1", "--at-position", "1"], &["--at-position"]),
        (&["query", "SELECT ?", "-p", "int:x"], &["--param", "64-bit"]),
        (&["query", "SELECT 1; SELECT 2", "-f", "arrow"], &["one statement"]),
        (&["streams", "create", "t"], &["--class"]),
        (&["streams", "create", "t", "--class", "x"], &["--class", "phi, non-phi"]),
        (&["import", "s", "text"], &["text, line 1", "JSON", "--format"]),
        (&["import", "s", "both", "--progress", "p"], &["both data and data_base64"]),
        (&["import", "s", "text", "--format", "raw"], &["not in the raw format", "ndjson"]),
        (&["import", "s", "-", "--progress", "p"], &["--progress"]),
        (&["import", "s", "text", "--batch", "0"], &["--batch", "1..=65536"]),
        (&["export", "s", "--resume"], &["--output"]),
        (&["export", "s", "--resume", "-o", "text"], &["text", "not from an export"]),
        (&["bench", "--seconds", "0"], &["--seconds", "1..=3600"]),
        (&["bench", "--in-flight", "1025"], &["--in-flight", "1..=1024"]),
        (&["bench", "--rate", "0"], &["--rate", "1..=1000000"]),
        (&["bench", "--batch", "65536", "--event-bytes", "8388608"], &["--batch", "16777216"]),
        (&["bench", "--event-bytes", "8388609"], &["--event-bytes", "0..=8388608"]),
        (&["dev", "--tenant", "0"], &["--tenant", "1.."]),
        (&["dev", "--listen", "nowhere"], &["listen"]),
        (&["completions", "dos"], &["bash"]),
    ];
    for (args, words) in rows {
        let ran = home.run(args);
        assert_eq!(ran.code, 2, "{args:?}: {ran:?}");
        for word in *words {
            assert!(ran.err.contains(word), "{args:?}: {word:?} is not in {}", ran.err);
        }
    }
    // None of these commands wrote anything.
    assert_eq!(home.ok(&["read", "s", "--format", "lines"]), "x\ny\nz\n");
}

/// Errors name invalid environment variables; options take precedence.
#[test]
fn variables() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "x", "--tenant", "2"]);
    let run = |args: &[&str], tenant: &str| {
        let output = home.command(args).env("KIMBERLITE_TENANT", tenant).output();
        crate::common::ran(output.expect("runs"))
    };
    let bad = run(&["read", "s"], "none");
    assert!(bad.code == 2 && bad.err.contains("KIMBERLITE_TENANT is \"none\""), "{bad:?}");
    assert_eq!(run(&["read", "s"], "2").code, 0);
    assert_eq!(run(&["read", "s", "--tenant", "2"], "1").code, 0);
}

/// A statement may begin with a comment. Misspelt options are still errors.
#[test]
fn statements_begin_with_comments() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "x"]);
    for sql in ["-- all = one\nSELECT 7 AS n", "--all\nSELECT 7 AS n"] {
        assert_eq!(home.ok(&["query", "--format", "csv", sql]), "n\r\n7\r\n");
        assert_eq!(home.ok(&["query", sql, "--format", "csv"]), "n\r\n7\r\n");
    }
    for args in [&["query", "--fromat", "csv"][..], &["query", "SELECT 1", "--fromat", "csv"]] {
        let ran = home.run(args);
        assert!(ran.code == 2 && ran.err.contains("--fromat"), "{ran:?}");
    }
}

/// Parameters that look like numbers are numbers; likely keys and names stay text.
#[test]
fn numbers_are_numbers() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "longer than half a byte"]);
    let sql = "SELECT typeof(?), typeof(?), typeof(?), typeof(?), typeof(?)";
    let params = ["1.5", "1.0", "-0.5", "-7", "007"].map(|value| ["--param", value]).concat();
    let types = home.ok(&[&["query", sql, "--format", "csv"][..], &params].concat());
    assert!(types.trim_end().ends_with("real,real,real,integer,text"), "{types}");
    let none = "SELECT count(*) AS n FROM s WHERE length(data) < ?";
    let none = home.ok(&["query", none, "--param", "0.50", "--format", "csv"]);
    assert_eq!(none.lines().last(), Some("0"));
}

/// A parameter finds only the subject with its spelling, and still the JSON number that it spells.
#[test]
fn parameters_keep_their_spelling() {
    let home = Home::new();
    let keys = "250.1 250.10 250 250.0 250.00 0250 2.5e2 .5 0.5 0 0.0 0.000999 0.00001 1.0e-05 \
                true 1 1234567.12345678 1234567.123456781 99999999999999.9 100000000000000.0";
    for key in keys.split(' ') {
        let data = r#"{"amount": 250.1}"#;
        home.ok(&["append", "s", "--create", "non-phi", "--subject", key, data]);
    }
    let last_line = |sql: &str, option: &str, value: &str| {
        let rows = home.ok(&["query", sql, option, value, "--format", "csv"]);
        rows.lines().last().unwrap().to_string()
    };
    for key in keys.split(' ') {
        let sql = "SELECT group_concat(subject, ' ') FROM s WHERE subject = ?";
        assert_eq!(last_line(sql, "--param", key), key);
    }
    let sql = "SELECT data ->> 'amount' = :a AND data ->> 'amount' + 1 > :a FROM s LIMIT 1";
    assert_eq!(last_line(sql, "--bind", "a=250.10"), "1");
}

/// An event that is too large is refused with its position and the limit.
#[test]
fn too_large() {
    let home = Home::new();
    home.ok(&["streams", "create", "s", "--class", "non-phi"]);
    let large = vec![b'x'; (8 << 20) + 1];
    let line = home.run_with(&["append", "s"], &large);
    assert!(
        line.code == 2 && line.err.contains("line 1") && line.err.contains("8388608"),
        "{line:?}"
    );
    let whole = home.run_with(&["append", "s", "-f", "binary"], &large);
    assert!(whole.code == 2 && whole.err.contains("8388608"), "{whole:?}");
    assert_eq!(home.run_with(&["append", "s"], &large[1..]).code, 0);
}

/// Negative numbers are accepted as events and refused as offsets; a future time and a database
/// without streams get specific messages.
#[test]
fn what_new_users_try() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "-5", "-7.5"]);
    assert_eq!(home.ok(&["read", "s", "--format", "lines"]), "-5\n-7.5\n");
    let below = home.run(&["read", "s", "--from", "-1"]);
    assert!(below.code == 2 && below.err.contains("'-1' for '--from <OFFSET>'"), "{below:?}");
    let late = home.run(&["query", "SELECT 1", "--at-time", "2500-01-01"]);
    assert!(late.code == 2 && late.err.contains("in the future"), "{late:?}");
    let server = crate::common::server();
    let none = Home::of(&server).run(&["verify"]);
    assert_eq!((none.code, none.err.as_str()), (0, "there are no streams\n"));
}

/// A mistyped tenant gives an error instead of an empty result, and is not created.
#[test]
fn commands_need_an_existing_embedded_tenant() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "x"]);
    for args in [
        &["query", "SELECT count(*) FROM _events"][..],
        &["audit", "--subject", "p/1"],
        &["export", "s"],
        &["read", "s"],
        &["append", "s", "y"],
        &["verify"],
        &["streams", "list"],
        &["erase", "--subject", "p/1", "--reference", "r", "--dry-run"],
    ] {
        let ran = home.run(&[args, &["--tenant", "2"]].concat());
        assert!(ran.code == 3 && ran.err.contains("no tenant 2"), "{args:?}: {ran:?}");
    }
}

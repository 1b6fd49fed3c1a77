//! Tables as written by spreadsheets: each row is an event, with the column names of the first row.

use crate::common::{CommandResult, Home, failed};

fn import(home: &Home, text: impl AsRef<[u8]>, options: &[&str]) -> CommandResult {
    home.write("f.csv", text);
    let _ = std::fs::remove_file(home.path("f.csv.progress"));
    home.run(&[&["import", "s", "f.csv", "--create", "non-phi"], options].concat())
}

/// The events of a table.
fn rows(text: &str, options: &[&str]) -> Vec<String> {
    let home = Home::new();
    let ran = import(&home, text, options);
    assert_eq!(ran.code, 0, "{text:?}: {ran:?}");
    home.ok(&["read", "s", "--format", "lines"]).lines().map(str::to_string).collect()
}

/// All variants of separators, quotes, empty rows and columns, and a declared separator, yield the
/// same events.
#[test] // slow
fn as_spreadsheets_write_them() {
    let expected = [
        r#"{"id":"007","name":"Müller, Jürgen","note":"said \"no\"\nand left"}"#,
        r#"{"id":"9","name":"Zoë","note":null}"#,
    ];
    let commas = "id,name,note\n007,\"Müller, Jürgen\",\"said \"\"no\"\"\nand left\"\n9,Zoë,\n";
    let other = |separator: &str| {
        commas
            .replace("Müller, Jürgen", "\u{1}")
            .replace(',', separator)
            .replace('\u{1}', "Müller, Jürgen")
    };
    let semicolons = other(";");
    for text in [
        commas.to_string(),
        commas.trim_end().to_string(),
        semicolons.clone(),
        other("\t"),
        other("|"),
        format!("sep=;\r\n{semicolons}"),
        format!("\u{feff}{semicolons}"),
        semicolons.replace("note\n", "note;;\n").replace("left\"\n", "left\";;\n") + ";;;;\n\n;;\n",
        semicolons.replace("id;", " id ;") + "\n",
        semicolons.replace("Zoë;", "Zoë"),
    ] {
        assert_eq!(rows(&text, &[]), expected, "{text:?}");
    }
    let spaces = rows("id, name, note\n007, Zoë,\n9,  Ana, x y\n", &[]);
    assert_eq!(spaces[0], r#"{"id":"007","name":"Zoë","note":null}"#);
    assert_eq!(spaces[1], r#"{"id":"9","name":"Ana","note":"x y"}"#);
    let quoted_empty = rows("a,b\n\"\",x\n", &[]);
    assert_eq!(quoted_empty, [r#"{"a":"","b":"x"}"#]);
    let windows = rows(&commas.replace('\n', "\r\n"), &[]);
    assert_eq!(windows[0], expected[0].replace("\\n", "\\r\\n"));
}

/// Cells are text, unless options declare numbers and times.
#[test]
fn numbers_and_times() {
    let text = "id;amount;at\n007;1.234,50;1.3.2026 8:15\n8;0,5;02.03.2026\n";
    let of = |options: &[&str]| rows(text, options).first().cloned().expect("a row");
    assert_eq!(
        of(&["--decimal", "comma", "--number", "amount", "--time", "at"]),
        r#"{"id":"007","amount":1234.50,"at":"2026-03-01T08:15:00"}"#
    );
    assert_eq!(
        of(&["--decimal", "text"]),
        r#"{"id":"007","amount":"1.234,50","at":"1.3.2026 8:15"}"#
    );
    // If some columns are declared as numbers, the others are not, whatever they look like.
    let text = "code;ip;amount\n250.001;10.000.100.200;1.234,50\n";
    assert_eq!(
        rows(text, &["--decimal", "comma", "--number", "amount"]),
        [r#"{"code":"250.001","ip":"10.000.100.200","amount":1234.50}"#]
    );
    // French, Swiss and Swedish thousands.
    for amount in ["1\u{a0}234,50", "1\u{202f}234,50", "1 234,50", "1'234.50", "1’234,50"] {
        let decimal = if amount.contains(',') { "comma" } else { "point" };
        let text = format!("id;amount\n7;{amount}\n");
        let expected = r#"{"id":"7","amount":1234.50}"#;
        assert_eq!(rows(&text, &["--decimal", decimal, "--number", "amount"]), [expected]);
    }
}

/// A bank statement's credits and debits get one notation, and add up in a proposed view.
#[test]
fn signed_amounts_add_up() {
    let home = Home::new();
    let text =
        "phone;amount\n+4917123;-337,49\n(12);+1.250,75\n+4917124;(750,00)\n+4917125;4,20-\n";
    let ran = import(&home, text, &["--decimal", "comma", "--view", "v"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let query = |sql| home.ok(&["query", sql, "-f", "csv"]);
    let stored = query("SELECT data ->> 'phone' AS p, data ->> 'amount' AS a FROM s");
    let expected = "p,a +4917123,-337.49 (12),+1250.75 +4917124,-750.00 +4917125,-4.20 ";
    assert_eq!(stored.replace("\r\n", " "), expected);
    assert_eq!(query("SELECT sum(amount) AS total FROM v"), "total\r\n159.06\r\n");
}

/// Before anything is written, the columns that hold only numbers are named, with the options that
/// store them as numbers.
#[test]
fn numbers_as_text_are_named() {
    let home = Home::new();
    let text = "id,name,body weight,zip\n7,Ana,82.5,01069\n8,Bob,1.1E+02,\n9,Cid,9.5,10115\n";
    let ran = import(&home, text, &[]);
    let options = r#"--number "id" --number "body weight" stores numbers"#;
    assert!(ran.code == 0 && ran.err.contains(options), "{ran:?}");
    let again = home.run(&["import", "s", "f.csv"]);
    assert_eq!((again.code, again.err.as_str()), (0, ""));
    for quiet in [&["--decimal", "text"], &["--number", "body weight"]] {
        assert_eq!(import(&home, text, quiet).err, "");
    }
    let sql = "SELECT max(data ->> 'body weight') FROM s WHERE id >= 6";
    assert!(home.ok(&["query", sql, "-f", "csv"]).ends_with("110.0\r\n"));
    let gaps = "name,n\nAna,n/a\nBob,-\nCid,5\n";
    assert!(import(&home, gaps, &[]).err.contains(r#"--number "n" "#));
    let refused = import(&home, gaps, &["--number", "n"]);
    assert!(refused.code == 2 && refused.err.contains("--null TEXT"), "{refused:?}");
    let nulls = rows(gaps, &["--number", "n", "--null", "n/a", "--null", "-"]);
    let expected = ["Ana\",\"n\":null", "Bob\",\"n\":null", "Cid\",\"n\":5"];
    assert_eq!(nulls, expected.map(|row| format!("{{\"name\":\"{row}}}")));
}

/// Blanks that only look like spaces become spaces in column names, so that queries find them.
#[test]
fn blanks_in_column_names() {
    let text = "\u{200b}Patient\u{a0}ID,\u{2009}Last\u{202f}name\u{a0}\nA\u{a0}7,Zoë\n";
    let expected = ["{\"Patient ID\":\"A\u{a0}7\",\"Last name\":\"Zoë\"}"];
    assert_eq!(rows(text, &[]), expected);
    assert_eq!(rows(text, &["--number", "Last\u{a0}name", "--null", "Zoë"]).len(), 1);
}

/// Files that were put together from several repeat the column names, and the byte order mark
/// before them. Those rows are not events, and a note names them.
#[test]
fn column_names_are_repeated() {
    let home = Home::new();
    for names in ["a;b c", "\"a\";\"b c\"", "\u{feff}a;b c", "\u{feff}\"a\";\"b c\""] {
        let part = |row: &str| format!("{names}\r\n{row}\r\n");
        let text = [part("x;y"), part("x;z"), part("a;y")].concat();
        let stream = format!("s{}", names.len());
        let from_file = import(&home, &text, &[]);
        assert!(from_file.err.starts_with("f.csv: lines 3, 5 repeat the column names"));
        let args = ["import", &stream, "-", "--format", "csv", "--create", "non-phi"];
        let from_pipe = home.run_with(&args, text.as_bytes());
        assert!(from_pipe.err.contains(": lines 3, 5 repeat the column names"), "{from_pipe:?}");
        let stored = home.ok(&["read", &stream, "--format", "lines"]);
        let expected = [["x", "y"], ["x", "z"], ["a", "y"]];
        let expected = expected.map(|[a, b]| format!("{{\"a\":\"{a}\",\"b c\":\"{b}\"}}\n"));
        assert_eq!(stored, expected.concat(), "{names}");
    }
    let text = "sep=;\r\na;b\r\nx;y\r\n".repeat(2);
    let ran = import(&home, &text, &["--dry-run"]);
    assert!(ran.out.contains("; 2 events, "), "{ran:?}");
}

/// Ambiguous tables are refused with line and column, before anything is written.
#[test]
fn ambiguous_tables_are_refused() {
    let home = Home::new();
    let rows: [(&str, &[&str], &str); 18] = [
        ("code\n250.001\n", &["--decimal", "comma"], "contains numbers with thousands separators"),
        (
            "id;amount\n7;1\u{a0}234,50\n",
            &[],
            "line 2: column \"amount\" contains a number with a comma",
        ),
        ("4711;Ana\n4712;Zoë\n", &[], "line 1: \"4711\" is not a column name"),
        ("Ana,2026-03-01\n", &[], "line 1: \"2026-03-01\" is not a column name"),
        ("a, b\n1, \"x, y\"\n", &[], "line 2: there is a space before a quote"),
        ("id;amount\n7;12,50\n", &[], "line 2: column \"amount\" contains a number with a comma"),
        ("a,b\n1,\"x\n2,y\n3,z\n", &[], "a quote is not closed"),
        ("a,b\n1,\"x\"y\n", &[], "line 2: a quote is not closed, or is followed by text"),
        ("a,,c\n1,2,3\n", &[], "line 2: column 2 has a value, but no name in line 1"),
        ("Report,,\na,b,c\n1,2,3\n", &[], "the table seems to start in line 2"),
        ("a,b\n1,2\n1,2,3\n", &[], "line 3: column 3 has a value, but no name"),
        ("a,b,c\n4", &[], "line 2: the file ends after 1 of 3 cells"),
        ("a,b;c\n1,2;3\n", &[], "several characters could be the separator"),
        ("a,b\n1,2\n", &["--number", "c"], "no column \"c\""),
        ("a,b\nx,2\n", &["--number", "a"], "line 2: column \"a\" must contain numbers"),
        ("a,b\n1/2/2026,2\n", &["--time", "a"], "day and month are ambiguous"),
        ("a,b\n,2\n", &["--time", "a"], "line 2: column \"a\" does not contain a time"),
        ("a,b\n1,2\n", &["--separator", "ab"], "--separator must be one character"),
    ];
    for (text, options, words) in rows {
        let ran = import(&home, text, options);
        assert!(ran.code == 2 && ran.err.contains(words), "{text:?}: {ran:?}");
        assert!(!crate::common::exists(home.path("db")), "{text:?}");
    }
}

/// For spreadsheets neither cells nor column names are formulas; texts that look like numbers stay
/// texts, and numbers stay numbers.
#[test]
fn spreadsheets_show_what_is_stored() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "=HYPERLINK(\"http://x\",\"y\")"]);
    let sql =
        "SELECT text, -1.5 AS n, '007' AS \"@name\", 1797884151123456789 AS ns, 'a;b' AS t FROM s";
    let text = home.ok(&["query", sql, "--format", "excel"]);
    let link = "\"'=HYPERLINK(\"\"http://x\"\",\"\"y\"\")\"";
    let cells = format!("{link},-1.5,\"\t007\",\"\t1797884151123456789\",\"a;b\"");
    assert_eq!(text, format!("\u{feff}text,n,'@name,ns,t\r\n{cells}\r\n"));
    let ran = home.run(&["query", "SELECT 1", "--format", "excel", "--output", "report.xlsx"]);
    assert!(ran.code == 2 && ran.err.contains(".csv"), "{ran:?}");
    assert_eq!(home.run(&["audit", "--subject", "p", "--output", "report.xlsx"]).code, 2);
    assert!(!home.path("report.xlsx").exists());
    let text = home.ok(&["query", "SELECT 1 AS a, 2.5 AS b, NULL AS c", "--format", "excel-comma"]);
    assert_eq!(text, "\u{feff}a;b;c\r\n1;\"2,5\";\r\n");
    let exact = home.run(&["query", sql, "--format", "csv"]);
    assert!(exact.code == 0 && exact.out.contains("\n\"=HYPERLINK("), "{exact:?}");
    assert_eq!(exact.err.matches("--format excel").count(), 1, "{exact:?}");
}

/// Reports disable a reader's formula and keep an amount, however CSV is chosen. A query of the
/// same strings returns them exactly.
#[test]
fn reports_are_safe_in_spreadsheets() {
    let home = Home::new();
    home.ok(&["append", "s", "e", "--create", "phi", "--subject", "p"]);
    home.ok(&["read", "s", "--acting-for=-40.00", "--purpose", "@A1;=2+3"]);
    home.ok(&["audit", "--subject", "p", "--output", "report.csv"]);
    let saved = String::from_utf8(home.file("report.csv")).unwrap();
    for report in [saved, home.ok(&["audit", "--subject", "p", "--format", "csv"])] {
        assert!(report.contains(",-40.00,\"'@A1;'=2+3\","), "{report}");
    }
    let sql = "SELECT acting_for, purpose AS \"=p\" FROM _access WHERE subject = 'p'";
    assert_eq!(home.run(&["query", sql, "--output", "data.csv"]).code, 0);
    assert_eq!(home.file("data.csv"), b"acting_for,=p\r\n-40.00,@A1;=2+3\r\n");
    assert!(home.ok(&["query", sql, "--format", "excel"]).contains("'@A1;'=2+3"));
}

/// CSV written by `query` can be imported with its empty texts and NULLs.
#[test]
fn there_and_back() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "a,\"b\"\nc", "=1+1"]);
    let sql = "SELECT text, '' AS empty, NULL AS none FROM s ORDER BY id";
    assert_eq!(home.run(&["query", sql, "-f", "csv", "-o", "f.csv"]).code, 0);
    home.ok(&["import", "t", "f.csv", "--create", "non-phi"]);
    let lines = home.ok(&["read", "t", "--format", "lines"]);
    let expected = "{\"text\":\"a,\\\"b\\\"\\nc\",\"empty\":\"\",\"none\":null}\n\
                    {\"text\":\"=1+1\",\"empty\":\"\",\"none\":null}\n";
    assert_eq!(lines, expected);
}

/// A first row of data is never taken for names; options name the columns or confirm the header.
#[test]
fn tables_without_a_header() {
    let home = Home::new();
    for [first, second] in [
        ["12/31/25", "x"],
        ["5 Jan 2026", "x"],
        ["-4,20 €", "x"],
        ["($1,200)", "x"],
        ["p7", "p12"],
        ["1975", "1980"],
        ["14MAR2026", "02APR2026"],
        ["4.20 EUR", "5 EUR"],
        ["1", "2"],
    ] {
        failed(&import(&home, format!("Ana;{first}\nBo;{second}\n"), &[]), 2, &["--no-header"]);
    }
    let text = "p7,Ana\np9,Bo\n";
    failed(&import(&home, text, &["--columns", "a,b,c"]), 2, &["has 2 columns"]);
    failed(&import(&home, text, &["--columns", "a"]), 2, &["column 2 has a value"]);
    failed(&import(&home, "x,y\nAna,1.5\n", &["--columns", "a,b"]), 2, &["--skip-lines"]);
    assert!(!home.path("db").exists());
    assert!(import(&home, "Ana,in\nBo,in\n", &[]).err.contains("also one of its values"));
    assert_eq!(rows(text, &["--no-header"])[0], r#"{"column1":"p7","column2":"Ana"}"#);
    assert_eq!(rows(text, &["--columns", "a,b"])[0], r#"{"a":"p7","b":"Ana"}"#);
    assert_eq!(rows(text, &["--header"]), [r#"{"p7":"p9","Ana":"Bo"}"#]);
    assert_eq!(rows("ward,2025,1,2,65+,q1\nA,1,2,3,4,5\n", &[]).len(), 1);
}

/// Repeated names are numbered without taking another column's name.
#[test]
fn columns_with_the_same_name() {
    let text = "a,a,a_2,a\nw,5,y,z\na,a,a_2,a\n";
    assert_eq!(rows(text, &["--number", "a_3"]), [r#"{"a":"w","a_3":5,"a_2":"y","a_4":"z"}"#]);
    assert!(import(&Home::new(), text, &[]).err.contains(r#"column 2 is stored as "a_3""#));
}

const STATEMENT: &str =
    "day;payee;amount\n10.01.2026;Rent;500\n11.01.2026;Total;40\n12.01.2026;;\n";

/// A preamble or a footer is rejected with the option that yields exactly the table's rows.
#[test] // slow
fn preambles_and_footers() {
    let (home, expected) = (Home::new(), rows(STATEMENT, &[]));
    assert_eq!(expected.len(), 3);
    for (before, after, option) in [
        ("Statement\n", "", ["--skip-lines", "1"]),
        ("Statement, January\n\n", "", ["--skip-lines", "2"]),
        ("sep=;\nOwner;Ana;\nBalance;12,50;\n;;\n", "", ["--skip-lines", "4"]),
        ("Account;Owner;Kind;Balance\nDE1;Ana;Giro;500\n\n", "", ["--skip-lines", "3"]),
        ("Account;Owner;Balance\nDE1;Ana;500\n", "", ["--skip-lines", "2"]),
        ("", "EOF", ["--skip-footer", "1"]),
        ("", "3;T;540\n", ["--skip-footer", "1"]),
        ("", "31.01.2026;Closing balance;540\n", ["--skip-footer", "1"]),
        ("", "-- end of file --", ["--skip-footer", "1"]),
        ("", "(3 rows)\n\n", ["--skip-footer", "1"]),
        ("", ";;540\n", ["--skip-footer", "1"]),
        ("", ";Total:;540\n", ["--skip-footer", "1"]),
        ("", "\nSolde;EUR;1,50\n\nPrinted on 1 May\n", ["--skip-footer", "2"]),
    ] {
        let text = format!("{before}{STATEMENT}{after}");
        failed(&import(&home, &text, &[]), 2, &[&option.join(" ")]);
        assert!(!home.path("db").exists(), "{text}");
        assert_eq!(rows(&text.replace('\n', "\r\n"), &option), expected, "{text}");
    }
    failed(&import(&home, STATEMENT, &["--skip-lines", "1"]), 2, &["not a column name"]);
    failed(&import(&home, STATEMENT, &["--skip-lines", "9"]), 2, &["has 4 lines"]);
    assert_eq!(rows(&format!("{STATEMENT}pending;;7\n"), &["--skip-footer", "0"]).len(), 4);
    let within = import(&home, format!("{STATEMENT}pending;;7\n13.01.2026;Tea;3\n"), &[]);
    assert!(within.out.contains("5 events") && within.err.contains("line 5 is imported"));
}

/// A footer is held back from a pipe too, and a file may grow between its preamble and its footer.
#[test]
fn footers_in_pipes_and_growing_files() {
    let home = Home::new();
    let piped = format!("{STATEMENT}Total;;540\n");
    let ran =
        home.run_with(&["import", "p", "-", "-f", "csv", "--create", "phi"], piped.as_bytes());
    failed(&ran, 2, &["line 5 looks like a footer", "3 events were imported"]);
    let import = "import s f.csv --create phi --skip-lines 1 --skip-footer 1";
    for added in [0, 0, 2] {
        let more = "13.01.2026;Tea;3\n".repeat(added);
        home.write("f.csv", format!("\"Title\n{STATEMENT}{more}Total;;540"));
        let ran = home.run(&import.split(' ').collect::<Vec<_>>());
        assert!(ran.err.contains(&format!("line {} is skipped", 6 + added)), "{ran:?}");
        assert_eq!(home.ok(&["read", "s"]).lines().count(), 3 + added);
    }
}

/// A header that nothing distinguishes from data is quoted, unless an option confirms it.
#[test]
fn a_header_of_plain_words_is_shown() {
    let (home, text) = (Home::new(), "Ana,Berlin\nBo,Paris\n");
    let ran = import(&home, text, &[]);
    assert!(ran.err.contains(r#"line 1 is taken as the header ("Ana", "Berlin")"#), "{ran:?}");
    assert!(ran.code == 0 && ran.err.contains("--no-header"), "{ran:?}");
    assert_eq!(import(&home, text, &["--header"]).err, "");
    assert_eq!(import(&home, "nurse,ward\nBo,B7\n", &[]).err, "");
}

/// A last row with a column's sum stops the import, or gets a note if that could be chance.
#[test]
fn totals_shaped_like_data() {
    let home = Home::new();
    let run = |amounts: &str, options: &[&str]| {
        let rows: String = amounts.split(' ').map(|n| format!("31.01.2026;Rent;{n}\n")).collect();
        let options = [&["--decimal", "text"], options].concat();
        import(&home, format!("day;payee;amount\n{rows}"), &options)
    };
    for amounts in ["1.200,5 40 -3,25 1.237,25", "-10.25 -7 -1,000.00 -1017.25"] {
        failed(&run(amounts, &[]), 2, &["line 5 looks like a footer", "--skip-footer 1"]);
        assert!(run(amounts, &["--skip-footer", "0"]).out.contains("4 events"));
    }
    for amounts in ["500 40 540", "19.99 -19.99 19.99 19.99"] {
        let ran = run(amounts, &[]);
        assert!(ran.code == 0 && ran.err.contains("the sum of a column"), "{ran:?}");
    }
    for amounts in ["1 2 3", "0 0 0 0", "12.34 12.34", "500 40 540 7"] {
        assert_eq!(run(amounts, &[]).err, "", "{amounts}");
    }
}

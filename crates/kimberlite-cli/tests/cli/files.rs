//! Files as written by people, Windows and spreadsheets: each yields its events, or is refused
//! before anything is written.

use std::io::Write;
use std::process::Stdio;

use crate::common::{Home, exists, ran};

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(bytes).and_then(|()| packed.finish()).expect("packed")
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    zstd::encode_all(bytes, 1).unwrap()
}

fn utf16(text: &str, mark: bool, big: bool) -> Vec<u8> {
    let text = if mark { format!("\u{feff}{text}") } else { text.to_string() };
    let bytes = |unit: u16| if big { unit.to_be_bytes() } else { unit.to_le_bytes() };
    text.encode_utf16().flat_map(bytes).collect()
}

/// A text in every encoding and compression that is detected automatically.
fn forms(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let windows = text.replace('\n', "\r\n");
    vec![
        ("plain", text.as_bytes().to_vec()),
        ("no end", text.trim_end().as_bytes().to_vec()),
        ("CR LF", windows.as_bytes().to_vec()),
        ("CR", text.replace('\n', "\r").into_bytes()),
        ("mark", format!("\u{feff}{windows}").into_bytes()),
        ("end mark of DOS", format!("{windows}\x1a").into_bytes()),
        ("UTF-16LE", utf16(&windows, true, false)),
        ("UTF-16BE", utf16(text, true, true)),
        ("gzip", gzip(text.as_bytes())),
        ("gzip in two parts", [gzip(&text.as_bytes()[..9]), gzip(&text.as_bytes()[9..])].concat()),
        ("zstd", zstd(text.as_bytes())),
        ("gzip of UTF-16", gzip(&utf16(&windows, true, false))),
    ]
}

fn events(home: &Home, stream: &str) -> Vec<String> {
    let json = home.ok(&["read", stream, "--format", "ndjson"]);
    let event = |line: &str| {
        let value: serde_json::Value = serde_json::from_str(line).expect("JSON");
        value["data"].as_str().expect("text").to_string()
    };
    json.lines().map(event).collect()
}

const VISITS: &str = "{\"patient\": 7, \"name\": \"Jürgen Müller\"}\n\
                      {\"patient\": 9, \"name\": \"Zoë Brown\"}\n";

/// Every form of a file yields the same events, whether given by path, `-`, pipe or redirection, to
/// `append` and to `import`.
#[test] // slow
fn forms_of_lines() {
    let home = Home::new();
    let expected: Vec<&str> = VISITS.lines().collect();
    for (number, (form, bytes)) in forms(VISITS).iter().enumerate() {
        home.write("f", bytes);
        let name = |kind: &str| format!("{kind}{number}");
        let names = ["a", "b", "c", "d", "e", "f_", "g"].map(name);
        let [a, b, c, d, e, f, g] = names.each_ref().map(String::as_str);
        let create = ["--create", "non-phi"];
        home.ok(&[&["append", a, "--format", "ndjson", "--file", "f"][..], &create].concat());
        home.ok(&[&["append", b, "--file", "f"][..], &create].concat());
        home.ok(&[&["import", c, "f"][..], &create].concat());
        for args in [&["append", d][..], &["append", e, "-"], &["import", f, "-"]] {
            let ran = home.run_with(&[args, &create].concat(), bytes);
            assert_eq!(ran.code, 0, "{form}: {ran:?}");
        }
        let mut command = home.command(&[&["import", g, "-"][..], &create].concat());
        command.stdin(Stdio::from(std::fs::File::open(home.path("f")).expect("it is there")));
        assert_eq!(ran(command.output().expect("runs")).code, 0, "{form}");
        for stream in names {
            assert_eq!(events(&home, &stream), expected, "{form}, {stream}");
        }
        std::fs::remove_file(home.path("f.progress")).expect("the import's progress");
    }
}

/// Lines of other programs are stored unchanged, whatever fields they have; exported lines are
/// converted back to events.
#[test]
fn foreign_lines_are_whole() {
    let home = Home::new();
    let foreign = [
        r#"{"specversion":"1.0","type":"clinic.opened","id":"A-1","data":"record opened"}"#,
        r#"{"resourceType":"Binary","id":"b1","data":"SGVsbG8="}"#,
        r#"{"offset":3,"timestamp":"2026-03-01T08:15:00Z","data":"x","key":"y"}"#,
    ];
    home.write("f.ndjson", foreign.join("\n"));
    assert_eq!(home.run(&["import", "s", "f.ndjson", "--create", "non-phi"]).code, 0);
    assert_eq!(events(&home, "s"), foreign);
    home.ok(&["export", "s", "-o", "export.ndjson"]);
    home.ok(&["import", "t", "export.ndjson", "--create", "non-phi"]);
    assert_eq!(events(&home, "t"), foreign);
}

/// Ambiguous files are refused with line and hint, and leave neither a stream nor a database
/// behind.
#[test]
fn ambiguous_files_are_refused() {
    let home = Home::new();
    let latin: Vec<u8> = VISITS.chars().map(|c| c as u8).collect();
    let workbook = b"PK\x03\x04\x14\0\x06\0 and so on".to_vec();
    let cut = gzip(VISITS.repeat(9).as_bytes());
    let rows: [(&[u8], &str); 7] = [
        (&latin, "f, line 1 is not valid UTF-8"),
        (&workbook, "a ZIP archive or a workbook"),
        (&cut[..cut.len() / 2], "damaged or truncated"),
        (&cut[..cut.len() - 4], "damaged or truncated"),
        (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        (&[VISITS.as_bytes(), b"oops\n", VISITS.as_bytes()].concat(), "f, line 3"),
        (b"[\n {\"a\": 1}\n]\n", "--records '$[*]'"),
    ];
    for (bytes, words) in rows {
        home.write("f", bytes);
        for args in [&["append", "s", "-f", "ndjson", "-F", "f"][..], &["import", "s", "f"]] {
            let ran = home.run(&[args, &["--create", "phi"]].concat());
            assert!(ran.code == 2 && ran.err.contains(words), "{words}: {ran:?}");
            assert!(!exists(home.path("db")) && !exists(home.path("f.progress")), "{words}");
        }
    }
    home.write("f", latin);
    home.ok(&["import", "s", "f", "--encoding", "cp1252", "--create", "phi"]);
    assert_eq!(events(&home, "s"), VISITS.lines().collect::<Vec<_>>());
    home.write("g", b"caf\xe9\n");
    home.ok(&["append", "s", "-F", "g", "--encoding", "bytes"]);
    assert!(home.ok(&["read", "s", "--from", "2"]).ends_with("\tcaf\\xe9\n"));
}

/// Text in another encoding is rejected with its line and the option, and so is a wrong option.
#[test]
fn encodings_are_checked() {
    let home = Home::new();
    let mixed = b"id;name\n1;J\xc3\xbcrgen\n2;Zo\xc3\xab\n3;M\xfcller\n";
    let late = b"id;name\n3;M\xfcller\n1;J\xc3\xbcrgen\n";
    let hl7 = b"MSH|^~\\&|A||||||||||||||8859/1\rPID|1||M\xfcller\r\
                MSH|^~\\&|A||||||||||||||UNICODE UTF-8\rPID|1||J\xc3\xbcrgen\r";
    let windows = ["--encoding", "windows-1252"];
    let unmarked = utf16("name\nMüller\n", false, false);
    let rows: [(&[u8], &[&str], &[&str]); 12] = [
        (
            b"name\nAnn\nB\n\n",
            &["--encoding", "utf-16le"],
            &["line 1 has UTF-8", "omit --encoding"],
        ),
        (b"name\nZo\xc3\xab\n", &["--encoding", "utf-16be"], &["has UTF-8, not UTF-16BE"]),
        (mixed, &[], &["line 4 is not valid UTF-8", "--encoding"]),
        (late, &[], &["line 2 is not valid UTF-8", "--encoding"]),
        (mixed, &windows, &["line 2 has UTF-8, not windows-1252", "--encoding utf-8,NAME"]),
        (hl7, &[], &["line 2 is not valid UTF-8"]),
        (hl7, &windows, &["line 4 has UTF-8"]),
        (b"name\na\nb\nc\0d\n", &[], &["line 4 has a NUL", "--encoding bytes"]),
        (&unmarked, &[], &["line 1 has a NUL", "--encoding utf-16le"]),
        (&unmarked, &windows, &["line 1 has a NUL"]),
        (b"name\nRen\x82e\n", &windows, &["line 2 is not valid windows-1252", "iconv"]),
        (b"a;b\nJ\xc3\xbcrgen;M\xfcller\n", &windows, &["line 2 has UTF-8"]),
    ];
    for (bytes, options, words) in rows {
        let name = if bytes == hl7 { "f.hl7" } else { "f.csv" };
        home.write(name, bytes);
        let ran = home.run(&[&["import", "s", name, "--create", "phi"], options].concat());
        assert_eq!(ran.code, 2, "{words:?}: {ran:?}");
        assert!(words.iter().all(|word| ran.err.contains(word)), "{words:?}: {ran:?}");
        assert!(!exists(home.path("db")), "{words:?}");
    }
    let names = |stream: &str| -> Vec<String> {
        let sql = format!("SELECT data ->> 'name' FROM {stream} ORDER BY id");
        home.ok(&["query", &sql, "-f", "csv"]).lines().skip(1).map(str::to_string).collect()
    };
    for (stream, mark) in [("plain", &b""[..]), ("marked", b"\xef\xbb\xbf")] {
        home.write("f.csv", [mark, mixed].concat());
        let import = ["import", stream, "f.csv", "--create", "phi"];
        let options = ["--encoding", "utf-8,windows-1252", "--decimal", "text"];
        home.ok(&[&import[..], &options].concat());
        assert_eq!(names(stream), ["Jürgen", "Zoë", "Müller"]);
        std::fs::remove_file(home.path("f.csv.progress")).expect("the import's progress");
    }
    home.write("wide.csv", &unmarked);
    home.ok(&["import", "wide", "wide.csv", "--create", "phi", "--encoding", "utf-16le"]);
    assert_eq!(names("wide"), ["Müller"]);
}

/// What was added to an imported file is validated like the rest, although reading starts there.
#[test]
fn added_text_is_validated() {
    let home = Home::new();
    let import = ["import", "s", "f", "--format", "lines", "--create", "phi"];
    home.write("f", "a\nb\n");
    home.ok(&import);
    for added in [&b"M\xfcller\n"[..], b"c\0\n"] {
        home.write("f", [b"a\nb\n", added].concat());
        crate::common::failed(&home.run(&import), 2, &["f, line 3 ", "--encoding"]);
    }
    home.ok(&[&import[..], &["--encoding", "bytes"]].concat());
    assert_eq!(events(&home, "s"), ["a", "b", "c\0"]);
}

/// Messages in two encodings are read in theirs.
#[test]
fn hl7_in_two_encodings() {
    let home = Home::new();
    home.write(
        "f.hl7",
        b"MSH|^~\\&|8859/1\rPID|M\xfcller\rMSH|^~\\&|UNICODE UTF-8\rPID|J\xc3\xbcrgen\r",
    );
    home.ok(&["import", "s", "f.hl7", "--create", "phi", "--encoding", "utf-8,latin1"]);
    let expected = ["MSH|^~\\&|8859/1\rPID|Müller", "MSH|^~\\&|UNICODE UTF-8\rPID|Jürgen"];
    assert_eq!(events(&home, "s"), expected);
}

/// HL7 messages are events, whatever their line ends and framing.
#[test] // slow
fn hl7_messages() {
    let message = |id: u32| {
        format!("MSH|^~\\&|LAB|A|EHR|B|20260301||ORU^R01|{id}|P|2.5\rPID|1||7\rOBX|1|NM|K||4.{id}")
    };
    let expected: Vec<String> = (1..=3).map(message).collect();
    let plain = expected.join("\r") + "\r";
    let framed: String = expected.iter().map(|m| format!("\x0b{m}\r\x1c\r")).collect();
    let batch = format!("FHS|^~\\&|LAB\rBHS|^~\\&|LAB\r{plain}BTS|3\rFTS|1\r");
    let home = Home::new();
    let one_a_line = expected.join("\n") + "\n";
    let forms = [
        plain.clone(),
        plain.replace('\r', "\n"),
        plain.replace('\r', "\r\n"),
        plain.trim_end().to_string(),
        framed,
        batch,
        one_a_line,
    ];
    for (number, text) in forms.iter().enumerate() {
        home.write("f.hl7", text);
        let (a, b) = (format!("a{number}"), format!("b{number}"));
        home.ok(&["append", &a, "-F", "f.hl7", "--create", "non-phi"]);
        assert_eq!(home.run_with(&["import", &b, "-", "--create", "phi"], text.as_bytes()).code, 0);
        assert_eq!((events(&home, &a), events(&home, &b)), (expected.clone(), expected.clone()));
    }
    let none = home.run_with(&["append", "a0", "--format", "hl7"], b"PID|1||7\rMSH|^~\\&|\r");
    assert!(none.code == 2 && none.err.contains("line 1: the segment does not belong"), "{none:?}");
}

/// If the segments of an HL7 message end with CR alone, a line feed is a part of the text, whatever
/// follows it. Messages may still be lines.
#[test]
fn hl7_texts_have_line_feeds() {
    let home = Home::new();
    let head = "MSH|^~\\&|LAB|A|EHR|B|20260301||ORU^R01|1|P|2.5";
    let first = format!("{head}\rOBX|1|TX|||one\nPID|7 is next\n\n \nMSH too, BTS\rOBX|2|TX|||x");
    let second = format!("{head}\rOBX|1|TX|||two\n\nlines");
    for (number, end) in ["\r", "\n", "\r\n", "\r\n\n", "\n\n"].into_iter().enumerate() {
        let stream = format!("s{number}");
        home.write("f.hl7", format!("{first}{end}{second}{end}BTS|2{end}"));
        home.ok(&["append", &stream, "--file", "f.hl7", "--create", "phi"]);
        assert_eq!(events(&home, &stream), [first.as_str(), &second], "{end:?}");
    }
}

/// `append` recognizes JSON lines by the file's name. A table stays lines, with a note.
#[test]
fn append_knows_formats() {
    let home = Home::new();
    home.write("w.csv", "name,note\nAna,\"a\nb\"\n");
    home.ok(&["append", "s", "--file", "w.csv", "--format", "csv", "--create", "phi"]);
    let lines = home.run(&["append", "lines", "--file", "w.csv", "--create", "phi"]);
    assert!(lines.code == 0 && lines.err.contains("--format csv"), "{lines:?}");
    assert_eq!(events(&home, "lines").len(), 3);
    home.write("w.ndjson", "{\"data\":\"x\"}\n");
    home.ok(&["append", "s", "--file", "w.ndjson"]);
    assert_eq!(events(&home, "s"), [r#"{"name":"Ana","note":"a\nb"}"#, r#"{"data":"x"}"#]);
    home.write("cut.ndjson", "{\"a\":1}\n{\"a\":");
    let cut = home.run(&["append", "s", "--file", "cut.ndjson"]);
    assert!(cut.code == 2 && cut.err.contains("cut.ndjson, line 2"), "{cut:?}");
    home.ok(&["append", "s", "--file", "cut.ndjson", "--format", "lines"]);
    assert_eq!(events(&home, "s").len(), 4);
}

/// A byte 0x1A within a file is text, also where the first part that is read ends with it.
#[test]
fn marks_within_a_file() {
    let home = Home::new();
    let mut text = b"line\n".repeat(30_000);
    text[(64 << 10) - 1] = 0x1a;
    let lines = text.iter().filter(|byte| **byte == b'\n').count();
    home.write("f", text);
    let output = home.ok(&["append", "s", "--file", "f", "--dry-run"]);
    assert!(output.contains(&format!("; {lines} events, ")), "{output}");
}

/// A byte order mark between the parts of a file that was put together is not part of an event.
#[test]
fn marks_between_parts() {
    let home = Home::new();
    for (name, part, second) in [
        ("f.ndjson", "{\"a\":1}\n", "  line 2  {"),
        ("f.hl7", "MSH|^~\\&|A\rPID|1\r", "  line 3  MSH"),
    ] {
        home.write(name, format!("\u{feff}{part}").repeat(2));
        let output = home.ok(&["import", "s", name, "--dry-run"]);
        assert!(output.contains("; 2 events, ") && output.contains(second), "{output}");
    }
}

/// The lines of a document are not events, and could not be deleted. Lines that are complete
/// documents stay events, and so does everything with an explicit format.
#[test]
fn documents_are_not_lines() {
    let home = Home::new();
    let xml = "<?xml version=\"1.0\"?>\n<Document>\n <Stmt/>\n</Document>\n";
    let statement =
        |number: u32| format!(":20:START\r\n:25:1/2\r\n:28C:{number}\r\n:86:x\r\n-\r\n");
    let statements = statement(1) + &statement(2);
    for (name, text) in [("x.xml", xml), ("x.sta", &statements), ("x.fin", "{1:F}{4:\n:20:1\n-}")] {
        home.write(name, text);
        let append = ["append", "s", "--file", name, "--create", "non-phi"];
        for args in [&append[..], &["import", "s", name, "--create", "non-phi"]] {
            let ran = home.run(args);
            assert!(ran.code == 2 && ran.err.contains("over several lines"), "{ran:?}");
            assert!(ran.err.contains("--format binary"), "{ran:?}");
            assert!(!exists(home.path("db")));
        }
    }
    let append = |file: &str, options: &[&str]| {
        home.ok(&[&["append", file, "--file", file, "--create", "non-phi"], options].concat());
        events(&home, file)
    };
    assert_eq!(append("x.xml", &["--format", "binary"]), [xml]);
    let divided = append("x.sta", &["--separator", "\\r\\n-\\r\\n"]);
    assert_eq!(divided, [1, 2].map(|n| statement(n).replace("\r\n-\r\n", "")));
    assert_eq!(append("x.fin", &["--format", "lines"]).len(), 3);
    home.write("lines.xml", "<a>1</a>\n<a>2</a>\n");
    assert_eq!(append("lines.xml", &[]), ["<a>1</a>", "<a>2</a>"]);
}

/// An event that looks like a file's name, or `-` among others, is probably a mistake.
#[test]
fn names_of_files() {
    let home = Home::new();
    home.write("visits.ndjson", VISITS);
    for name in ["visits.ndjson", "@visits.ndjson"] {
        let ran = home.run(&["append", "s", "--create", "non-phi", name]);
        assert!(ran.code == 2 && ran.err.contains("--file visits.ndjson "), "{ran:?}");
    }
    std::fs::create_dir(home.path("hello")).expect("a directory");
    for name in ["visitss.ndjson", "w.CSV", "w.csv.gz", "@w.json", "*.csv", "hello/"] {
        for command in [&["append", "names"][..], &["transact", "--append", "names"]] {
            let ran = home.run(&[command, &[name]].concat());
            assert!(ran.code == 2 && ran.err.contains("--text"), "{ran:?}");
        }
    }
    assert!(!exists(home.path("db")));
    home.ok(&["append", "names", "--create", "non-phi", "--text", "w.csv"]);
    home.ok(&[
        "append",
        "texts",
        "--create",
        "non-phi",
        "hello",
        "http://x/y.csv",
        "@ noon",
        "see w.csv",
        "1.5",
    ]);
    for events in [&["visits.ndjson"][..], &["a", "-"]] {
        let args = [&["append", "s", "--create", "non-phi"], events].concat();
        let ran = home.run(&args);
        assert!(ran.code == 2 && ran.err.contains("--text"), "{ran:?}");
        home.ok(&[&args[..], &["--text"]].concat());
    }
    assert_eq!(events(&home, "s"), ["visits.ndjson", "a", "-"]);
}

/// A dry run shows the events and writes nothing.
#[test]
fn dry_runs() {
    let home = Home::new();
    home.write("f.csv", "id;note\n7;\"a\x1b[2J\"\n".to_string() + &"9;b\n".repeat(8));
    let output = home.ok(&["import", "s", "f.csv", "--create", "phi", "--dry-run"]);
    assert!(output.starts_with("f.csv: a table with `;` between cells; 9 events, "), "{output}");
    assert!(output.contains("line 2  {\"id\":\"7\",\"note\":\"a\\u001b[2J\"}\n"), "{output}");
    assert!(output.contains("…\nf.csv: columns with only numbers"), "{output}");
    assert!(output.ends_with("\nnothing was written\n"), "{output}");
    home.write("f", gzip(b"one\ntwo\n"));
    let output = home.ok(&["append", "s", "-F", "f", "--create", "phi", "--dry-run"]);
    assert!(output.starts_with("f: lines, gzip; 2 events, 6 bytes\n  line 1  one\n"), "{output}");
    assert!(!exists(home.path("db")) && !exists(home.path("f.csv.progress")));
}

/// Events may have other separators than line ends.
#[test]
fn separators() {
    let home = Home::new();
    let args = ["append", "s", "--create", "non-phi", "--separator"];
    assert_eq!(home.run_with(&[&args[..], &["\\0"]].concat(), b"a\nb\0c\0\0d").code, 0);
    assert_eq!(home.run_with(&[&args[..], &["\\n--\\n"]].concat(), b"e\n--\n-\n--\n").code, 0);
    assert_eq!(events(&home, "s"), ["a\nb", "c", "d", "e", "-"]);
}

/// The import of a growing file continues where it stopped, in every format and compression.
#[test] // slow
fn every_format_resumes() {
    let home = Home::new();
    let lines = |n: u32| (0..n).map(|i| format!("{{\"n\":{i}}}\n")).collect::<String>();
    let table = |n: u32| {
        let rows = (0..n).map(|i| format!("n{i},\"a\nb {i}\"\n"));
        format!("n,note\n{}", rows.collect::<String>())
    };
    let messages = |n: u32| (0..n).map(|i| format!("MSH|^~\\&|{i}\rPID|{i}\r")).collect::<String>();
    let plain: fn(&str) -> Vec<u8> = |text| text.as_bytes().to_vec();
    let packed: fn(&str) -> Vec<u8> = |text| gzip(text.as_bytes());
    let wide: fn(&str) -> Vec<u8> = |text| utf16(text, true, false);
    for (number, save) in [plain, packed, wide].into_iter().enumerate() {
        let texts: [(&str, &dyn Fn(u32) -> String); 3] =
            [("ndjson", &lines), ("csv", &table), ("hl7", &messages)];
        for (format, text) in texts {
            let (stream, file) = (format!("{format}{number}"), format!("f{number}.{format}"));
            let import = ["import", &stream, &file, "--format", format, "--create", "non-phi"];
            for count in [1, 4, 9] {
                home.write(&file, save(&text(count)));
                let done = home.ok(&import);
                assert!(done.starts_with(&format!("imported: {count} event")), "{file}: {done}");
                assert!(home.ok(&import).starts_with("was imported before"), "{file}");
            }
            // After a kill before the progress was saved, the events are found in the stream.
            let progress = format!("{file}.progress");
            std::fs::remove_file(home.path(&progress)).expect("it is there");
            home.write(&file, save(&text(3)));
            let (stream, all) = (format!("{stream}_again"), save(&text(9)));
            let import = ["import", &stream, &file, "--format", format, "--create", "non-phi"];
            home.ok(&import);
            let early = home.file(&progress);
            home.write(&file, &all);
            home.ok(&import);
            home.write(&progress, early);
            let again = home.ok(&import);
            assert!(again.contains("9 events, offsets 0 to 8"), "{file}: {again}");
            assert_eq!(events(&home, &stream).len(), 9, "{file}");
        }
    }
}

/// An error after previously imported events names the correct line, even with an old progress
/// file.
#[test]
fn errors_name_the_line() {
    let home = Home::new();
    home.write("f", VISITS);
    home.ok(&["import", "s", "f", "--create", "non-phi"]);
    home.write("f", format!("{VISITS}\n\noops\n{VISITS}"));
    let ran = home.run(&["import", "s", "f"]);
    assert!(ran.code == 2 && ran.err.contains("f, line 5: "), "{ran:?}");
    let progress = String::from_utf8(home.file("f.progress")).expect("text");
    let mut progress: serde_json::Value = serde_json::from_str(&progress).expect("JSON");
    progress.as_object_mut().expect("an object").remove("last_line");
    home.write("f.progress", progress.to_string());
    let ran = home.run(&["import", "s", "f"]);
    assert!(ran.code == 2 && ran.err.contains("f, line 5: "), "{ran:?}");
    let long = format!("{VISITS}{{\"data\":\"{}\"}}\n", "x".repeat(9 << 20));
    home.write("long", long);
    let ran = home.run(&["import", "t", "long", "--create", "non-phi"]);
    assert!(ran.code == 2 && ran.err.contains("long, line 3: "), "{}", ran.err);
    assert_eq!(home.run(&["read", "t"]).code, 3, "no stream is left behind");
}

/// Lines of which the first release imported only the data are recognized; later lines are not
/// stored differently after them.
#[test]
fn data_only_imports_are_recognized() {
    let home = Home::new();
    home.write("f", "{\"id\":1,\"data\":\"a\"}\n{\"id\":2,\"data\":\"b\"}\n");
    home.ok(&["append", "s", "--create", "non-phi", "a", "b"]);
    home.ok(&["import", "other", "f", "--create", "non-phi"]);
    let json = |text: &[u8]| serde_json::from_slice::<serde_json::Value>(text).expect("JSON");
    let mut progress = json(&home.file("f.progress"));
    let info = home.ok(&["streams", "info", "s", "--format", "ndjson"]);
    progress["stream_id"] = json(info.as_bytes())["id"].clone();
    home.write("f.progress", progress.to_string());
    let again = home.ok(&["import", "s", "f"]);
    assert!(again.starts_with("was imported before: 2 events"), "{again}");
    home.write(
        "f",
        "{\"id\":1,\"data\":\"a\"}\n{\"id\":2,\"data\":\"b\"}\n{\"id\":3,\"data\":\"c\"}\n",
    );
    let more = home.run(&["import", "s", "f"]);
    assert!(more.code == 6 && more.err.contains("only the `data`"), "{more:?}");
    assert_eq!(events(&home, "s"), ["a", "b"]);
}

/// Scripts and tokens written by PowerShell are read too.
#[test]
fn scripts_and_tokens() {
    let home = Home::new();
    home.ok(&["append", "s", "--create", "non-phi", "x"]);
    let sql = utf16("SELECT 'Zoë' AS n;\r\n", true, false);
    assert_eq!(home.run_with(&["query", "-f", "csv"], &sql).out, "n\r\nZoë\r\n");
    let server = crate::common::server();
    let home = Home::of(&server);
    home.write("token", utf16("secret\r\n", true, false));
    let mut command = home.command(&["streams", "list", "--token-file", "token"]);
    assert_eq!(ran(command.env_remove("KIMBERLITE_TOKEN").output().expect("runs")).code, 0);
}

/// Events since a time, by the database's clock.
#[test]
fn since() {
    for (home, _server) in Home::backends() {
        home.ok(&["append", "a b", "--create", "phi", "1", "2"]);
        std::thread::sleep(std::time::Duration::from_millis(5));
        home.ok(&["append", "a b", "3"]);
        home.ok(&["append", "a b", "4"]);
        let json = home.ok(&["read", "a b", "--from", "2", "--limit", "1", "--format", "json"]);
        let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
        let time = json[0]["timestamp"].as_str().expect("a time");
        for command in ["read", "tail"] {
            let since =
                |time: &str| home.ok(&[command, "a b", "--since", time, "--format", "lines"]);
            assert_eq!(since(time), "3\n4\n");
            assert_eq!((since("1h").as_str(), since("2500-01-01").as_str()), ("1\n2\n3\n4\n", ""));
        }
    }
}

/// Likely mistakes are refused and leave nothing behind.
#[test]
fn refusals_leave_nothing_behind() {
    let home = Home::new();
    home.write("list.json", r#"[{"a":1},{"a":2}]"#);
    let list = home.run(&["import", "s", "list.json", "--create", "non-phi"]);
    assert!(list.code == 2 && list.err.contains("--records '$[*]'"), "{list:?}");
    home.write("times.ndjson", "{\"a\":1}\n");
    let time = home.run(&["import", "s", "times.ndjson", "--create", "non-phi", "--time", "at"]);
    assert!(time.code == 2 && time.err.contains("--time must name the field"), "{time:?}");
    home.write("value.json", "{\n \"a\": 1\n}\n");
    let lines = home.run(&["append", "s", "--create", "non-phi", "--file", "value.json"]);
    assert!(lines.code == 2 && lines.err.contains("--format binary"), "{lines:?}");
    assert!(!exists(home.path("db")));
    home.ok(&["import", "s", "times.ndjson", "--create", "non-phi"]);
    home.ok(&["export", "s", "out.csv.gz"]);
    assert!(exists(home.path("out.csv.gz")));
    // The progress file belongs to the stream `s`.
    let other = home.run(&["import", "other", "times.ndjson", "--create", "non-phi"]);
    assert!(other.code == 6 && other.err.contains("--progress"), "{other:?}");
    assert!(!home.ok(&["streams", "list"]).contains("other"));
}

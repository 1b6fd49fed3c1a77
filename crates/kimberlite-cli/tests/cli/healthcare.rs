//! HL7 messages, FHIR resources and database exports get the right patient, or are rejected.

use serde_json::json;

use crate::common::failed;
use crate::mapping::{column, import, run};

fn message(sent: &str, identifiers: &str) -> String {
    format!("MSH|^~\\&|LAB|A|EHR|A|{sent}||ADT^A01^ADT_A01|m|P|2.5\rPID|1||{identifiers}\r")
}

fn utc(minute: &str) -> String {
    format!("{minute}:00.000000000Z")
}

/// Messages get attributes from a file and from an export. Ten digits are an hour, and the offset
/// of MSH-7 applies to the other times.
#[test]
fn hl7_messages_get_attributes() {
    let text = message("20260110120000-0500", "55^^^SSA^SS~007^^^A^MR")
        + "EVN||202601100900\r"
        + &message("2026011012", "9^^^A^MR");
    let (home, _) = import("f.hl7", &text, "");
    run(&home, "export s exported");
    let options = "--create phi --subject-from patient/{PID-3[5=MR]} --type-from MSH-9 \
                   --time-from EVN-2 --time-from MSH-7 --time-zone +01";
    for (stream, command) in [("a", "append a -F f.hl7"), ("b", "import b exported")] {
        let ran = run(&home, &format!("{command} {options}"));
        assert_eq!((ran.code, ran.err.as_str()), (0, ""));
        assert_eq!(column(&home, stream, "subject"), json!(["patient/007", "patient/9"]));
        assert_eq!(column(&home, stream, "type"), json!(["ADT^A01", "ADT^A01"]));
        let times = json!(["2026-01-10T14:00", "2026-01-10T11:00"].map(utc));
        assert_eq!(column(&home, stream, "time"), times);
    }
}

/// Fallbacks, partial dates and every form of reference work in one file, which can be resumed.
#[test]
fn fhir_resources_get_attributes() {
    let condition = |reference: &str, onset: Option<&str>| {
        let subject = json!({"reference": reference});
        json!({"resourceType": "Condition", "id": "c", "subject": subject, "onset": onset})
    };
    let ids = json!([{"system": "a", "value": "1"}, {"system": "http://b.org", "value": "2"}]);
    let resources = [
        condition("Patient/7/_history/2", Some("2019-05")),
        json!({"resourceType": "Patient", "id": "7", "identifier": ids, "birthDate": "1985"}),
        condition("#p", Some("2016-12-31T23:00:00+14:00")),
        condition("https://b.org/Patient/7", None),
    ];
    let text = resources.map(|resource| format!("{resource}\n")).concat();
    let options = "--subject-from subject.reference --subject-from {resourceType}/{id} \
                   --time-from onset --time-from birthDate --allow-missing time \
                   --fhir-base https://a.org \
                   --type-from identifier[system=http://b.org].value --type-from =other";
    let (home, ran) = import("f", &text, options);
    for note in ["lines 1, 2 have only a year or a month", "line 4 has a URL"] {
        assert!(ran.err.contains(note), "{ran:?}");
    }
    assert!(run(&home, &format!("import s f {options}")).out.contains("imported before"));
    let subjects = json!(["Patient/7", "Patient/7", "Condition/c", "https://b.org/Patient/7"]);
    assert_eq!(column(&home, "s", "subject"), subjects);
    assert_eq!(column(&home, "s", "type"), json!(["other", "2", "other", "other"]));
    let [a, b, c] = ["2019-05-01T00:00", "1985-01-01T00:00", "2016-12-31T09:00"].map(utc);
    assert_eq!(column(&home, "s", "time"), json!([a, b, c, null]));
}

const STRAY: &str = "id\tnote\np1\t\"I feel dizzy\np2\tstable\np3\twound of 2\"\np4\tstable\n";

/// Whatever could file an event under the wrong patient stops the import before it writes.
#[test]
fn doubtful_patients_write_nothing() {
    let hl7 = |identifiers| message("202601101200", "1^^^^MR") + &message("2026", identifiers);
    let (pid, id) = ("--subject-from PID-3", "--subject-from p/{id}");
    for (name, text, options, why) in [
        ("f", hl7("7~8"), pid, "line 3: PID-3 has several values"),
        ("f", hl7("7\rPID|2||8"), pid, "line 3: PID-3 has several values"),
        ("f", hl7("\"\""), pid, "line 3: \"PID-3\" has no value"),
        ("f", hl7("7\rOBX|1\nPID|2||8"), pid, "PID-3 has several values"),
        ("f", hl7("7\rPID|2|8"), pid, "line 3: only some of the message's PID"),
        ("f", hl7("7^^^^MR\rPID|2||8^^^^PI"), "--subject-from PID-3[5=MR]", "only some"),
        ("f", message("2026", "7~^^^SSA"), "--subject-from {PID-3.4}/{PID-3}", "no value"),
        ("f", hl7("7").replace("\rMSH", "MSH"), "--subject-from PID[1]-3", "second MSH"),
        ("f", hl7("7").replace("\rMSH", "\r MSH"), "--type-from MSH-9", "second MSH"),
        ("f", r#"{"id":"Patient/null"}"#.into(), id, "--null 'Patient/null'"),
        ("f", r#"{"a":{"reference":"Group/"}}"#.into(), "--subject-from a.reference", "missing"),
        (
            "f",
            r#"{"resourceType":"Goal","id":"9"}"#.into(),
            "--subject-from Patient/{id}",
            "of a Patient",
        ),
        ("f.csv", "id,a\n7,x\n####,y\n8,z\n".into(), id, "line 3"),
        ("f.csv", "id,doctor\n7,1\n8,2\ndoctor,id\n3,9\n".into(), "", "line 4 looks like a header"),
        ("f.csv", "id,a,b\n7,first\nsecond,x\n9,y,z\n".into(), id, "line 3: the row has too few"),
        ("f.csv", "a,id,b\nx,6,\ny, z,7,\nx,9,\n".into(), id, "line 3: the row has too few"),
        ("f", hl7("UNKNOWN"), pid, "--null 'UNKNOWN'"),
        ("f", hl7("7"), "--subject PID-3", "--subject-from 'PID-3'"),
        ("f", hl7("7"), "--subject-from PID3", "not a field of an HL7 message"),
        ("f", hl7("7"), "--time-from MSH-7", "--time-zone"),
        ("f", r#"{"a":[{"k":1},{"k":1}],"b":2}"#.into(), "--subject-from a[k=1].k", "several"),
        ("f", r#"{"id":"undefined"}"#.into(), id, "line 1"),
        ("f.csv", "id,a\n7,x\nNULL,y\n8,z\n".into(), id, "line 3: \"p/{id}\" contains NULL"),
        ("f.csv", "id,a\n7,x\n\\N,y".into(), "--event-id-from id", "--null '\\N'"),
        ("f.tsv", STRAY.into(), id, "line 2: a quote joins 3 lines"),
        ("f.csv", STRAY.replace('\t', ";").replace('\n', "\r\n"), "", "line 2: a quote joins 3"),
        ("f.csv", "id,a,b\n6,w,w\n7,\"x,y\n8,2\",z".into(), "", "line 3: a quote joins 2"),
        ("f.csv", "id,a,b\n7,x,\"y\n8,2\",\n".into(), "", "line 2: a quote joins 2"),
        ("f.csv", "id,a\nAnn,\"x\nBo,y\nCy,2\"\n".into(), "", "line 2: a quote joins 3"),
    ] {
        let (home, ran) = import(name, &text, options);
        failed(&ran, 2, &[why]);
        assert!(!home.path("db").exists(), "{text}");
    }
}

/// Each suggested option settles the doubt in its direction.
#[test]
fn options_settle_doubts() {
    for (text, options, subjects) in [
        (STRAY, "--quotes literal", json!(["p1", "p2", "p3", "p4"])),
        (STRAY, "--quotes standard", json!(["p1", "p4"])),
        ("id,b\nNA,x\n\\N,y\n", "--not-null NA --null \\N --subject-from b", json!(["NA", "y"])),
    ] {
        let (home, ran) = import("f.csv", text, &format!("--subject-from id {options}"));
        assert_eq!((ran.code, ran.err.as_str()), (0, ""));
        assert_eq!(column(&home, "s", "subject"), subjects);
    }
}

/// Weaker signs are notes, so that valid files need no option.
#[test]
fn weak_signs_are_notes() {
    let one = message("2026", "7");
    let (unclosed, joined) = (format!("BHS|^~\\&\r{one}"), one.trim_end().repeat(2));
    for (name, text, options, note) in [
        ("f", unclosed.as_str(), "", "line 1 starts a batch without"),
        ("f.csv", "id,a\np1,\"1 Elm St\nSalem, OR\"\n", "", "line 2 has a quoted cell"),
        ("f", joined.as_str(), "", "line 1 starts an event with several MSH"),
        ("f", one.trim_end(), "", "line 2 ends the file within"),
        ("f", r#"{"a":{"reference":"urn:uuid:1"}}"#, "--subject-from a.reference", "a URN"),
        ("f", r#"{"a":1}"#, "--subject-from A --subject-from a", "the first --subject-from"),
        ("f.csv", "id,a\n'007,x\n=7,y\n", "--subject-from id", "lines 2, 3 have a subject"),
        ("f.csv", "id,a,b\n7,x\nAnn,x\n9,y,z\n", "--subject-from id --not-null Ann", "too few"),
        ("f.csv", "id,a\np1,none\n", "--type-from a", "line 2 has a type"),
    ] {
        let (_, ran) = import(name, text, &format!("{options} --dry-run"));
        assert!(ran.code == 0 && ran.out.contains(note), "{ran:?}");
    }
}

/// An underline is not a patient, and a row that merely contains column names is not a header.
#[test]
fn headers_are_told_from_patients() {
    for (text, options) in [
        ("id,ward\n--,----\np7,a\np9,b\n", ""),
        (" id | ward\n----+-----\n p7 | a\n p9 | b\n(2 rows)\n", "--skip-footer 1"),
        ("id,cough,fever\np7,cough,fever\np9,,fever\n", "--header"),
        ("id,a,b\np7,b,a\np9,a,b\n", "--header --skip-footer 0"),
    ] {
        let (home, ran) = import("f.csv", text, &format!("--subject-from id {options}"));
        assert_eq!((ran.code, ran.err.contains("underline")), (0, text.contains('-')), "{ran:?}");
        assert_eq!(column(&home, "s", "subject"), json!(["p7", "p9"]));
    }
}

/// With their unit, Unix times near 1970 are unambiguous.
#[test]
fn birth_dates_in_milliseconds() {
    let text = "{\"born\":170812800000}\n{\"born\":-86400000}\n";
    failed(&import("f", text, "--time-from born").1, 2, &["s, ms, us or ns"]);
    let (home, _) = import("f", text, "--time-from born --time-format ms");
    assert_eq!(
        column(&home, "s", "time"),
        json!(["1975-06-01T00:00", "1969-12-31T00:00"].map(utc))
    );
}

//! Two patients never share a subject, and one patient never gets two, within and across imports.

use kimberlite_server::{Server, ServerConfig, TokenHash};
use serde_json::json;

use crate::common::{CommandResult, Home, TOKEN, client, failed, has_residue, server, words};
use crate::mapping::{column, import, run};

const PLAIN: &str = "--subject-from p/{PID-3}";
const QUALIFIED: &str = "--subject-from p/{PID-3.4}/{PID-3}";
const REFERENCES: &str = "--subject-from subject.reference";
const SHARED: &str = "two patients may share a subject";
const SPLIT: &str = "a patient may get two subjects";
const URN: &str = "urn:uuid:9ebc49b9-c651-41a3-a2c1-7f8a55374fbe";

/// One message for each value of PID-3.
fn hl7(identifiers: &[&str]) -> String {
    let message = |id| format!("MSH|^~\\&|LAB|SITE|||2026||ADT^A01|m|P|2.5\rPID|1||{id}||Doe\r");
    identifiers.iter().map(message).collect()
}

/// One resource for each reference.
fn fhir(references: &[&str]) -> String {
    let resource = |to| json!({"resourceType": "Condition", "subject": {"reference": to}});
    references.iter().map(|to| format!("{}\n", resource(to))).collect()
}

fn patient(system: &str) -> String {
    let identifier = json!([{"system": system, "value": "7"}]);
    format!("{}\n", json!({"resourceType": "Patient", "id": "7", "identifier": identifier}))
}

/// Imports a new file into the stream of the same name.
fn load(home: &Home, name: &str, text: &str, options: &str) -> CommandResult {
    home.write(name, text);
    run(home, &format!("import {name} {name} --create phi {options}"))
}

fn exists(home: &Home, stream: &str) -> bool {
    home.run(&["read", stream]).code == 0
}

/// Pairs of inputs that are each valid alone, with the options and the doubt that they raise.
fn contradictions() -> Vec<(String, String, &'static str, &'static str)> {
    let ids = |a, b, options, why| (hl7(&[a]), hl7(&[b]), options, why);
    let references = |a, b| (fhir(&[a]), fhir(&[b]), REFERENCES, SPLIT);
    let by_id = "--subject-from subject.reference --subject-from patient/{id}";
    vec![
        ids("7^^^A", "8^^^B", PLAIN, SHARED),
        ids("7^^^A^MR", "7^^^A^SS", QUALIFIED, SHARED),
        ids("7^^^A&1.2&ISO", "7^^^A&1.3&ISO", QUALIFIED, SHARED),
        ids("7^^^^^^^^OR", "7^^^^^^^^WA", PLAIN, SHARED),
        ids("23^^^H1", "123^^^H", "--subject-from {PID-3.4}{PID-3}", SHARED),
        ids("7^^^A&1.2&ISO", "7^^^B&1.2&ISO", QUALIFIED, SPLIT),
        ids("7^^^North", "7^^^NORTH", QUALIFIED, SPLIT),
        ids("007^^^A", "7^^^A", QUALIFIED, "leading zeros"),
        (hl7(&["7"]), hl7(&["7"]).replace("SITE", "OTHER"), PLAIN, SHARED),
        references("Patient/7", "https://a.org/fhir/Patient/7/_history/1"),
        references("http://a.org/Patient/7", "https://A.org:443/Patient/7"),
        references("Patient/7", URN),
        references("Patient/7", "Patient?identifier=urn:mrn|7"),
        references("Patient/7", "/Patient/7"),
        (fhir(&["Patient/7"]), patient("a"), by_id, SPLIT),
        (patient("a"), patient("b"), "--subject-from identifier[0].value", SHARED),
    ]
}

/// A contradiction within a file writes nothing, and names both lines.
#[test]
fn contradictions_in_one_file() {
    for (first, second, options, why) in contradictions() {
        let (home, ran) = import("f", &(first + &second), options);
        failed(&ran, 2, &[why, "because line 1 "]);
        assert!(!home.path("db").exists(), "{second}");
    }
}

/// The same contradictions are found from another machine and in another stream.
#[test] // slow
fn contradictions_between_imports() {
    for (first, second, options, why) in contradictions() {
        let server = server();
        let (one, other) = (Home::of(&server), Home::of(&server));
        assert_eq!(load(&one, "a", &first, options).code, 0, "{first}");
        failed(&load(&other, "b", &second, options), 2, &[why, "an earlier import"]);
        assert!(!exists(&other, "b"), "{second}");
        assert_eq!(load(&other, "c", &first, options).code, 0, "{first}");
    }
}

/// Identifiers and batches that are damaged or incomplete write nothing.
#[test]
fn damaged_input_is_rejected() {
    let (one, id) = (hl7(&["7"]), "--subject-from id");
    let cut = one.strip_suffix("||Doe\r").unwrap();
    for (name, text, options, why) in [
        ("f", hl7(&["a7", "A7"]), PLAIN, "the case of identifiers"),
        ("f", hl7(&["7&1"]), PLAIN, "subcomponent separator"),
        ("f", hl7(&["\\H\\7\\N\\"]), PLAIN, "formatting"),
        ("f", hl7(&["7^^^A\rPID|2||7^^^B"]), PLAIN, SHARED),
        ("f", cut.to_string(), PLAIN, "ends within the subject"),
        ("f", format!("{cut}\rADD|1"), PLAIN, "ends within the subject"),
        ("f", format!("{cut}\rADD\rDSC|next\r"), PLAIN, "continues in another message"),
        ("f", format!("BHS|^~\\&\r{one}BTS|2\r"), "", "line 4: BTS-1 is 2"),
        ("f", format!("{one}BTS|1\r{one}{one}BTS|1\r"), "", "line 8: BTS-1 is 1"),
        ("f", format!("FHS|^~\\&\rBHS|^~\\&\r{one}BTS|1\rFTS|2"), "", "FTS-1 is 2"),
        ("f", fhir(&["urn:uuid:patient"]), REFERENCES, "not a UUID"),
        ("f", fhir(&["Patient?name=Doe"]), REFERENCES, "several patients"),
        ("f", fhir(&["Patient/7?_format=json"]), REFERENCES, "more than an id"),
        ("f", fhir(&["Patient/7/"]), REFERENCES, "missing value"),
        ("f.csv", "id,a\n7,x\n1.2E+15,y\n".into(), id, "line 3: the subject is a rounded"),
        ("f.csv", "id,a\n7\u{200b},y\n".into(), id, "invisible"),
    ] {
        let (home, ran) = import(name, &text, options);
        failed(&ran, 2, &[why]);
        assert!(!home.path("db").exists(), "{text}");
    }
}

/// Every spelling of one patient gives one subject, and different patients stay apart.
#[test]
fn equivalent_spellings_share_a_subject() {
    let spellings = [
        "71^^^A",
        "7\rADD|1^^\rADD|^A",
        " 71 ^^^A&1.2&ISO",
        "\\X37\\1^^^A^MR",
        "71^^^A^MR~71^^^A^PI",
        "71^^^B",
    ];
    let batches = format!("FHS|^~\\&\rBHS|^~\\&\rBTS|0\r{}BTS|6\rFTS|2\r", hl7(&spellings));
    let (home, ran) = import("f", &batches, QUALIFIED);
    assert_eq!((ran.code, ran.err.as_str()), (0, ""));
    let subjects = json!(["p/A/71", "p/A/71", "p/A/71", "p/A/71", "p/A/71", "p/B/71"]);
    assert_eq!(column(&home, "s", "subject"), subjects);
    assert!(column(&home, "s", "data")[1].as_str().unwrap().contains("\rADD|1"));

    let text =
        fhir(&["Patient/7", "http://A.org/r4/Patient/7/_history/2", "https://b.org/Patient/7"]);
    let options = format!("{REFERENCES} --fhir-base https://a.org/r4/");
    assert_eq!(load(&home, "r", &text, &options).code, 0);
    let subjects = json!(["Patient/7", "Patient/7", "https://b.org/Patient/7"]);
    assert_eq!(column(&home, "r", "subject"), subjects);
    let (text, other) = (fhir(&["Patient/7"]), "--fhir-base https://c.org");
    failed(&load(&home, "c", &text, &format!("{REFERENCES} {other}")), 2, &[SHARED]);
    failed(&load(&home, "c", &text, REFERENCES), 2, &["--fhir-base"]);
    failed(
        &load(&home, "c", &text, &format!("--subject-from c/{{subject.reference}} {other}")),
        0,
        &[],
    );

    let (home, _) = import("f.csv", "to,a\nPatient/7/_history/2,x\n", "--subject-from to");
    assert_eq!(column(&home, "s", "subject"), json!(["Patient/7"]));
}

/// A growing batch is resumed without a false alarm about its count.
#[test]
fn a_batch_is_resumed() {
    let start = format!("BHS|^~\\&\r{}", hl7(&["1", "2"]));
    let (home, _) = import("f", &start, PLAIN);
    home.write("f", format!("{start}{}BTS|3\rFTS|1\r", hl7(&["3"])));
    assert!(run(&home, &format!("import s f {PLAIN}")).out.contains("imported: 3 events"));
}

/// A confirmation covers only the authorities that it names, and is remembered.
#[test]
fn confirmed_authorities() {
    let (home, _) = import("f", &hl7(&["7^^^A"]), PLAIN);
    let both = format!("{PLAIN} --confirm-authority A --confirm-authority B");
    let (second, third) = (hl7(&["7^^^B"]), hl7(&["7^^^C"]));
    failed(&load(&home, "b", &second, &format!("{PLAIN} --confirm-authority A")), 2, &[SHARED]);
    failed(&load(&home, "b", &second, &both), 0, &[]);
    failed(&load(&home, "c", &third, &both), 2, &[SHARED]);
    failed(&load(&home, "d", &hl7(&["70^^^B"]), PLAIN), 0, &[]);
    failed(&load(&home, "e", &hl7(&["7^^^A", "7^^^B"]), &both), 0, &[]);
    failed(&load(&home, "g", &hl7(&["7^^^A"]), QUALIFIED), 2, &[SPLIT]);
}

/// Pipes and `append` are checked too, also if the doubtful message is not the first.
#[test]
fn every_way_in_is_checked() {
    let (home, _) = import("f", &hl7(&["7^^^A&1.2&ISO"]), QUALIFIED);
    let text = hl7(&["7^^^B", "7^^^A&1.3&ISO"]);
    home.write("second", &text);
    for command in ["append s -F second", "append s", "import s -", "import s - --batch 1"] {
        let ran = home.run_with(&words(&format!("{command} {QUALIFIED}")), text.as_bytes());
        failed(&ran, 2, &[SHARED]);
    }
    let subjects = column(&home, "s", "subject");
    assert_eq!(subjects.as_array().unwrap().iter().filter(|s| *s == "p/A/7").count(), 1);
    home.write("other", hl7(&["7^^^C"]));
    let ran = run(&home, &format!("append t -F f -F other --create phi {PLAIN}"));
    failed(&ran, 2, &["other: ", "an earlier file"]);
}

/// Events that no import has registered, such as those of an earlier release, keep their subjects.
#[test]
fn unregistered_events_are_compared() {
    let home = Home::new();
    home.ok(&["append", "s", &hl7(&["55^^^SSA~7^^^A"]), "--subject", "p/7", "--create", "phi"]);
    home.ok(&["append", "s", "without a subject"]);
    failed(&load(&home, "s", &hl7(&["7^^^B"]), PLAIN), 2, &[SHARED, "offset 0"]);
    failed(&load(&home, "s", &hl7(&["7^^^A"]), QUALIFIED), 2, &[SPLIT, "offset 0"]);
    failed(&load(&home, "s", &hl7(&["7^^^A"]), PLAIN), 0, &[]);
    assert_eq!(column(&home, "s", "subject"), json!(["p/7", null, "p/7"]));
}

/// A merge message names a patient who is not its subject, which a note reports.
#[test]
fn merges_get_a_note() {
    let text = format!("{}MRG|9^^^A\r", hl7(&["7^^^A", "8^^^A"])).replace('\r', "\n");
    failed(&load(&Home::new(), "s", &text, QUALIFIED), 0, &["line 3 has an MRG"]);
}

/// Of concurrent imports from different hospitals, exactly one gets the subjects.
#[test]
fn concurrent_imports() {
    let server = server();
    let home = Home::of(&server);
    let start = |name: &str| {
        home.write(name, hl7(&[&format!("7^^^{name}")]));
        home.spawn(&words(&format!("import {name} {name} --create phi {PLAIN}")))
    };
    let children = ["a", "b", "c", "d"].map(start);
    let mut codes = children.map(|child| child.wait_with_output().unwrap().status.code());
    codes.sort_unstable();
    assert_eq!(codes, [0, 2, 2, 2].map(Some));
    assert_eq!(client(&server).list_streams().unwrap().len(), 2);
}

/// The comparison leaves no identifier behind after an erasure, even if the subject has other
/// personal data.
#[test]
fn erasure_leaves_no_identifier() {
    let home = Home { address: "embedded:db?allow_removal=true".to_string(), ..Home::new() };
    failed(&load(&home, "s", &hl7(&["mrn-90417^^^A"]), PLAIN), 0, &[]);
    failed(&load(&home, "t", &hl7(&["mrn-90417^^^B"]), PLAIN), 2, &[SHARED]);
    failed(&load(&home, "u", &hl7(&["8^^^B"]), "--subject-from {PID-5}/{PID-3}"), 0, &[]);
    assert!(!home.ok(&["read", "import_authorities"]).contains("Doe"));
    assert!(has_residue(&home.path("db"), "90417"));
    assert_eq!(run(&home, "erase --subject p/mrn-90417 --reference r --yes --now").code, 0);
    assert!(!has_residue(&home.path("db"), "90417"));
}

/// A token that cannot use the registry imports only subjects that need no comparison, and then
/// leaves no denial in the audit trail.
#[test]
fn restricted_tokens() {
    let mut config = ServerConfig::development(TOKEN);
    for (name, more) in [
        ("narrow", ""),
        ("blind", ", 'create,append:import_authorities'"),
        ("wide", ", 'create,read,append:import_authorities'"),
    ] {
        let hash = TokenHash::of(name).unwrap();
        let entry = format!(
            "[[token]]\nname = '{name}'\nrole = 'writer'\ntenants = [1]\nhash = '{hash}'\n\
             grants = ['create,append:s*'{more}]"
        );
        config.tokens.extend(ServerConfig::from_toml(&entry).unwrap().tokens);
    }
    let server = Server::start(config).unwrap();
    let (home, text) = (Home::of(&server), hl7(&["7^^^NORTH"]));
    let skipped = ["without the grant create,read,append:import_authorities"];
    failed(&load(&home, "s1", &text, &format!("{QUALIFIED} --token narrow")), 0, &skipped);
    let confirmed = format!("{PLAIN} --token narrow --confirm-authority NORTH");
    failed(&load(&home, "s2", &text, &confirmed), 0, &skipped);
    failed(&load(&home, "s3", &text, &format!("{PLAIN} --token wide")), 0, &[]);
    let denials = "SELECT detail FROM _audit WHERE event = 'access_refused'";
    assert_eq!(home.ok(&["query", denials, "-f", "ndjson"]), "");
    // The subjects contain this name, but only by chance.
    let (text, plain) = (hl7(&["7^^^AT"]), "--subject-from patient/{PID-3} --token narrow");
    failed(&load(&home, "s4", &text, plain), 4, &["omit the assigning authority"]);
    let text = hl7(&["7^^^SOUTH"]);
    for (token, code, why) in [("narrow", 4, "grant"), ("blind", 4, "grant"), ("wide", 2, SHARED)] {
        failed(&load(&home, "s4", &text, &format!("{PLAIN} --token {token}")), code, &[why]);
    }
    assert!(!exists(&home, "s4"));
}

//! The command `subject-request`, holds and erasures of several subjects, and signed statements.

use std::sync::atomic::{AtomicBool, Ordering};

use kimberlite::{DataClass, NewEvent, StreamId};
use kimberlite_proof::Signer;
use kimberlite_server::{Server, ServerConfig, TokenHash};
use serde_json::{Value, json};

use crate::common::{CommandResult, Home, TOKEN, client, exists, failed, json_lines, words};

const REQUEST: &str = "subject-request --subject p7 --subject lab7 --reference r1 --output";
const FILES: [&str; 4] = ["accesses.csv", "events.json", "manifest.json", "manifest.tlog-proof"];

/// An embedded database in which one person has the subjects `p7` and `lab7`.
fn clinic() -> Home {
    let address = "embedded:db?allow_removal=true&signing_key_file=sign.key".to_string();
    let home = Home { address, ..Home::new() };
    home.write("sign.pub", home.ok(&words("key new --signing clinic sign.key")));
    for line in [
        r#"append visits {"reason":"asthma"} --create phi --subject p7"#,
        r#"append visits {"reason":"fracture"} --subject p9"#,
        "append labs pending --create phi --subject lab7",
    ] {
        home.ok(&words(line));
    }
    home
}

/// A server with a signing key, and a second token `own` with this role and these options.
pub fn signing_server(role: &str, options: &str) -> (Server, Home) {
    let hash = TokenHash::of("own").unwrap();
    let entry = format!("name = 'own'\nrole = '{role}'\ntenants = [1]\nhash = '{hash}'");
    let own = ServerConfig::from_toml(&format!("[[token]]\n{entry}\n{options}")).unwrap();
    let mut config = ServerConfig::development(TOKEN);
    config.tokens.extend(own.tokens);
    let server = Server::start(config).unwrap();
    let key = Signer::key_file("clinic", &[1; 32]).unwrap();
    server.engine().set_signing_keys(Signer::parse_list(&key).unwrap());
    let home = Home::of(&server);
    home.write("sign.pub", server.engine().public_keys().concat());
    (server, home)
}

/// Runs `verify` with an address at which there is no database.
fn verify_offline(home: &Home, what: &str) -> CommandResult {
    let checkpoint = home.ok(&["sign"]);
    let origin = checkpoint.lines().next().unwrap();
    home.run(&words(&format!(
        "verify {what} --public-key sign.pub --origin {origin} -a embedded:no"
    )))
}

fn text(home: &Home, name: &str) -> String {
    String::from_utf8(home.file(name)).unwrap()
}

/// The directory has the events of both subjects and nobody else's, and the earlier accesses only.
#[test]
fn a_request_covers_several_subjects() {
    let home = clinic();
    home.ok(&words("read labs --acting-for =nurse"));
    let out = home.ok(&words(&format!("{REQUEST} out --subject p7 --acting-for officer")));
    assert!(out.starts_with("events: 2, accesses: 1;"), "{out}");
    let events: Value = serde_json::from_slice(&home.file("out/events.json")).unwrap();
    assert_eq!(events.as_array().unwrap().len(), 2);
    assert_eq!(
        (&events[0]["data"]["reason"], &events[1]["text"]),
        (&json!("asthma"), &json!("pending"))
    );
    let read = json_lines(&home.ok(&words("read visits --limit 1 --format ndjson")));
    assert_eq!(events[0]["recorded"], read[0]["timestamp"]);
    let accesses = text(&home, "out/accesses.csv");
    assert!(accesses.contains("nurse") && !accesses.contains("officer"), "{accesses}");
    let manifest: Value = serde_json::from_slice(&home.file("out/manifest.json")).unwrap();
    let subjects = json!([{ "subject": "p7", "events": 1 }, { "subject": "lab7", "events": 1 }]);
    assert_eq!(manifest["subjects"], subjects);
    let verified = verify_offline(&home, "--manifest out");
    assert!(verified.code == 0 && verified.out.contains("acting_for  officer"), "{verified:?}");

    failed(&home.run(&words(&format!("{REQUEST} out"))), 6, &["already exists"]);
}

/// Nothing is written or signed for a subject without events and accesses, unless that is accepted.
#[test]
fn an_unmatched_subject_needs_a_confirmation() {
    let home = clinic();
    let request = |subject: &str, options: &[&str]| {
        let line = words("subject-request --reference r -o out --subject lab7 --subject");
        home.run(&[&line[..], &[subject], options].concat())
    };
    let count = |rows: &str| {
        let sql = format!("SELECT count(*) AS n FROM {rows}");
        json_lines(&home.ok(&["query", &sql, "-f", "ndjson"]))[0]["n"].clone()
    };
    let files = || home.folder.path().read_dir().unwrap().count();
    let before = files();
    for typo in ["P7", " p7 ", "p 7"] {
        let unmatched = format!("{typo:?} has no event");
        failed(&request(typo, &[]), 2, &[&unmatched, "did you mean \"p7\"?", "--accept-unmatched"]);
    }
    assert_eq!(files(), before);
    assert_eq!(count("_audit WHERE event = 'manifest_attested'"), 0);
    // The search for similar spellings has read no other subject's events.
    assert_eq!(count("_access WHERE subject IN ('p9', 'lab7')"), 0);

    failed(&request("P7", &["--accept-unmatched"]), 0, &["no event has the subject \"P7\""]);
    assert!(exists(home.path("out/manifest.tlog-proof")));
}

/// Both reports name the other spellings of a subject that has events, but omit their events.
#[test]
fn other_spellings_are_named() {
    let home = clinic();
    for subject in ["P7", " p 7"] {
        home.ok(&["append", "labs", "secret", "--subject", subject]);
    }
    for line in ["audit --subject p7", "subject-request --reference r -o out --subject p7"] {
        let ran = home.run(&words(line));
        failed(&ran, 0, &["\"P7\" has events and is not included", "\" p 7\" has events"]);
        assert_eq!(ran.err.lines().count(), 2, "{ran:?}");
    }
    assert!(!text(&home, "out/events.json").contains("secret"));
    // Nothing is left to name once the report includes every spelling.
    home.ok(&["audit", "--subject", "p7", "--subject", "P7", "--subject", " p 7"]);
}

/// An erased subject needs no confirmation if an access named it. A mere gap in the report is none.
#[test]
fn an_access_alone_needs_no_confirmation() {
    let home = clinic();
    home.ok(&words("read visits --subject p7"));
    home.ok(&words("read visits"));
    home.ok(&words("erase --subject p7 --subject p9 --reference erasure --yes"));
    let request = |subject: &str| {
        home.run(&words(&format!("subject-request --reference r -o {subject} --subject {subject}")))
    };
    assert!(request("p7").out.starts_with("events: 0, accesses: 1;"));
    // Nor is the query of an earlier attempt.
    for subject in ["p9", "p9", "Lab7", "Lab7"] {
        failed(&request(subject), 2, &["--accept-unmatched"]);
    }
}

/// Numbers, text that only resembles JSON, bytes, times before 1970 and the largest event survive.
#[test]
fn the_export_preserves_every_value() {
    let (server, home) = signing_server("reader", "");
    let client = client(&server);
    let stream = client.create_stream("visits", DataClass::Phi).unwrap();
    let exact = r#"{"n": 12345678901234567890123.10, "n": 2}"#;
    let largest = vec![0xff; kimberlite::limit::EVENT_BYTES as usize];
    for data in [exact.as_bytes(), b"{}\0x", b"{a:1}", b"", b"\"\xff\"", &largest] {
        let event = NewEvent::new(data).subject("p7").time_ns(-750_000_000);
        client.append(stream, [event]).unwrap();
    }
    home.ok(&words("subject-request --subject p7 --reference r -o out"));
    let file = text(&home, "out/events.json");
    assert!(file.contains(&format!("\"data\": {exact}\n")));
    let events: Vec<Value> = serde_json::from_str(&file).unwrap();
    assert_eq!(events[0]["occurred"], "1969-12-31T23:59:59.250000000Z");
    assert_eq!([1, 2, 3].map(|n| events[n]["text"].as_str().unwrap()), ["{}\0x", "{a:1}", ""]);
    assert_eq!(events[4]["data_base64"], "Iv8i");
    assert_eq!(events[5]["data_base64"].as_str().unwrap().len(), largest.len().div_ceil(3) * 4);
}

/// A changed, missing or added file fails, and so does a proof of anything but the manifest.
#[test]
fn a_manifest_detects_every_change() {
    let home = clinic();
    home.ok(&words(&format!("{REQUEST} out")));
    let rejects = |words: &str| failed(&verify_offline(&home, "--manifest out"), 7, &[words]);
    for name in FILES {
        let path = format!("out/{name}");
        let original = home.file(&path);
        home.write(&path, [b" ", &original[..]].concat());
        if name != "manifest.tlog-proof" {
            rejects(name);
        }
        std::fs::remove_file(home.path(&path)).unwrap();
        rejects(name);
        home.write(&path, original);
    }
    home.write("out/note.txt", "");
    rejects("\"note.txt\" was added");
    std::fs::remove_file(home.path("out/note.txt")).unwrap();
    std::fs::create_dir(home.path("out/more")).unwrap();
    rejects("not a file");
    std::fs::remove_dir(home.path("out/more")).unwrap();
    assert_eq!(verify_offline(&home, "--manifest out").code, 0);

    let sql = "SELECT text FROM _audit WHERE event = 'manifest_attested'";
    let record = json_lines(&home.ok(&["query", sql, "-f", "ndjson"])).remove(0);
    home.ok(&["append", "forged", record["text"].as_str().unwrap(), "--create", "phi"]);
    home.ok(&["sign"]);
    home.write("out/manifest.tlog-proof", home.ok(&words("prove forged 0")));
    rejects("proves something else");
    home.ok(&words(&format!("{REQUEST} other")));
    home.write("out/manifest.tlog-proof", home.file("other/manifest.tlog-proof"));
    rejects("differs from the signed one");
}

/// A request that would be partial or unsigned leaves no files.
#[test]
fn a_request_is_never_partial() {
    let grants = "grants = ['read:visits', 'read:_audit']";
    for (role, options) in [("reader", ""), ("auditor", ""), ("admin", grants)] {
        let (_server, home) = signing_server(role, options);
        failed(&home.run(&words(&format!("{REQUEST} out --token own"))), 4, &["without grants"]);
        assert_eq!(home.folder.path().read_dir().unwrap().count(), 1);
    }
    let home = Home { address: "embedded:db".into(), ..clinic() };
    failed(&home.run(&words(&format!("{REQUEST} out"))), 4, &["--unsigned"]);
    home.ok(&words(&format!("{REQUEST} out --unsigned")));
    assert!(
        exists(home.path("out/manifest.json")) && !exists(home.path("out/manifest.tlog-proof"))
    );
}

/// Only an auditor or admin can attest, only a hash, and only once in a statement.
#[test]
fn attestations_are_guarded() {
    let (_server, home) = signing_server("writer", "");
    let (select, hash) = ("SELECT id FROM _attestations", "0a".repeat(32));
    let valid = format!("{select} WHERE manifest = '{hash}'");
    failed(&home.run(&["query", &valid, "--token", "own"]), 4, &["Auditor"]);
    failed(&home.run(&["query", &valid, "--at-position", "1"]), 2, &["past"]);
    let rejects = |condition: &str, code, words| {
        failed(&home.run(&["query", &format!("{select} {condition}")]), code, &[words]);
    };
    rejects("", 1, "exactly one");
    rejects("WHERE manifest = 'the database owes me money'", 2, "SHA-256");
    rejects("WHERE erasure = 'r1'", 2, "no erasure");
    let count = "SELECT count(*) FROM _audit WHERE event LIKE '%attested'";
    assert_eq!(home.ok(&["query", count, "-f", "csv"]).lines().last(), Some("0"));
    rejects(&format!("WHERE manifest IN ('{hash}', '{}')", "0b".repeat(32)), 1, "exactly one");
}

/// The proof of an attestation contains no other record, although reads are audited meanwhile.
#[test]
fn an_attestation_discloses_no_neighbour() {
    let (server, _home) = signing_server("reader", "");
    let (client, is_done) = (client(&server), AtomicBool::new(false));
    let stream = client.create_stream("visits", DataClass::Phi).unwrap();
    client.append(stream, ["seen"]).unwrap();
    let attest = |number: u32| {
        let sql = "SELECT id FROM _attestations WHERE manifest = ?";
        client.query_as::<(u64,)>(sql, (format!("{number:064}"),))
    };
    let attested = std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                client.query(&format!("SELECT data, {number} FROM visits"), ()).unwrap();
            }
        });
        let threads = Vec::from_iter((0..16).map(|number| scope.spawn(move || attest(number))));
        let results = Vec::from_iter(threads.into_iter().map(|thread| thread.join()));
        is_done.store(true, Ordering::Relaxed);
        results
    });
    let origin = client.signed_checkpoint(&Default::default()).unwrap();
    let (origin, key) = (origin.lines().next().unwrap(), server.engine().public_keys().concat());
    let trail = StreamId(client.stream_by_name("_audit").unwrap().stream_id);
    for (number, rows) in attested.into_iter().enumerate() {
        let (offset,) = rows.unwrap().unwrap()[0];
        let proof = client.prove(trail, offset).unwrap();
        let proven = kimberlite::verify_proof(&proof, &key, origin).unwrap();
        let record: Value = serde_json::from_slice(&proven.data).unwrap();
        assert_eq!((proven.other_events, &record["sha256"]), (0, &json!(format!("{number:064}"))));
    }
}

/// Several subjects are held and erased together, and only a complete erasure gets a statement.
#[test]
fn a_completed_erasure_gets_a_statement() {
    let home = clinic();
    let placed = home.ok(&words("holds place case --subject p7 --subject lab7 --subject p7"));
    let names = placed.lines().map(|line| line.split(';').next().unwrap());
    assert_eq!(Vec::from_iter(names), ["placed hold case/1", "placed hold case/2"]);
    let erase = words("erase --subject p7 --subject lab7 --reference r1 --yes");
    failed(&home.run(&erase), 6, &["were not erased: 2"]);
    let statement = words("removals statement r1 --output statement");
    failed(&home.run(&statement), 6, &["still open", "case/1"]);
    assert!(!exists(home.path("statement")));

    let released = home.run(&words("holds release case/1 case/2 case/3"));
    failed(&released, 3, &["case/3"]);
    assert_eq!(released.out, "released hold case/1\nreleased hold case/2\n");
    // A subject that is rejected prevents the erasure of those before it.
    failed(&home.run(&[&erase[..], &["--subject", "r1"]].concat()), 2, &["reference"]);
    let erased = home.ok(&erase);
    assert!(erased.contains("dry run for \"lab7\": events to erase: 1"), "{erased}");
    assert!(erased.contains("erased: 2, kept: 0"), "{erased}");
    // Only the preview of a repeat lists the events of the request's other subjects.
    let repeated = home.run(&[&erase[..], &["--dry-run"]].concat()).out;
    assert_eq!([&erased, &repeated].map(|out| out.contains("its other subjects")), [false, true]);
    assert_eq!(home.ok(&statement), "request: complete\n");
    let verified = verify_offline(&home, "--proof statement");
    assert_eq!((verified.code, verified.err.as_str()), (0, ""));
    assert!(verified.out.contains(r#""erased":2,"event":"erasure_attested""#), "{verified:?}");
    assert!(home.ok(&words("export visits")).contains("fracture"));
}

/// The statement and its verification show the events that no search can find.
#[test]
fn a_statement_shows_events_without_a_subject() {
    let home = clinic();
    home.ok(&words("append visits first second"));
    home.ok(&words("erase --subject p7 --reference r1 --yes"));
    let line = "that have no subject, so no search finds them: 2\n";
    let stated = home.ok(&words("removals statement r1 --output statement"));
    assert!(stated.starts_with("request: complete\n") && stated.ends_with(line), "{stated}");
    let verified = verify_offline(&home, "--proof statement");
    assert!(verified.out.ends_with(line), "{verified:?}");
}

/// Exactly the readers without notices that had passed an erased event are named, also later.
#[test]
fn readers_without_notices_are_named() {
    let home = clinic();
    let follow = |options: &str| home.ok(&words(&format!("follow --reader {options}")));
    follow("warehouse --limit 3");
    follow("behind --limit 1");
    follow("other-streams --prefix labs --limit 1");
    follow("notified --removal-notices --limit 3");
    let named = |line: &str| {
        let out = home.run(&words(line)).out;
        let lines = out.lines().filter(|line| line.contains("takes no removal notices"));
        Vec::from_iter(lines.map(|line| line.split('"').nth(1).unwrap())).join(" ")
    };
    let erase = "erase --subject p9 --reference r1";
    assert_eq!(named(&format!("{erase} --dry-run")), "warehouse");
    assert_eq!(named(&format!("{erase} --yes --receipt receipt")), "warehouse warehouse");
    let receipt = verify_offline(&home, "--proof receipt").out;
    assert!(receipt.contains(r#""unnotified":["warehouse"]"#), "{receipt}");
    // This reader receives only the tombstone, and the deleted one may still have its copies.
    follow("behind --limit 2");
    home.ok(&words("readers delete warehouse"));
    assert_eq!(named("removals status r1"), "warehouse");
    assert_eq!(named(&format!("{erase} --dry-run")), "warehouse");
}

//! Signing keys, `sign`, `prove`, and `verify` against signatures.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kimberlite_wire::block::content_hash;

use crate::common::{CommandResult, Home, exists, failed};

const HISTORY: &str = "verify --public-key sign.pub --signed-checkpoint";

fn run(home: &Home, line: &str) -> CommandResult {
    home.run(&line.split(' ').collect::<Vec<_>>())
}

fn ok(home: &Home, line: &str) -> String {
    home.ok(&line.split(' ').collect::<Vec<_>>())
}

fn address(directory: &str) -> String {
    format!("embedded:{directory}?signing_key_file=sign.key")
}

/// A database with one event and the signed checkpoint `first`.
fn signed() -> Home {
    let home = Home { address: address("db"), ..Home::new() };
    home.write("sign.pub", ok(&home, "key new --signing clinic.example sign.key"));
    ok(&home, "append visits check-up --create phi --subject patient/7");
    ok(&home, "sign --output first");
    home
}

fn trust(home: &Home, checkpoint: &str) -> String {
    let text = String::from_utf8(home.file(checkpoint)).unwrap();
    format!("--public-key sign.pub --origin {}", text.lines().next().unwrap())
}

fn copy_files(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Issued files keep verifying without a database, also as PowerShell saves them.
#[test]
fn the_fixtures_verify_offline() {
    let home = Home::new();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../test-fixtures/proofs");
    copy_files(&fixtures, home.folder.path());
    let trust = trust(&home, "visits.checkpoint");
    let shown = ok(&home, &format!("verify --proof visit.tlog-proof {trust}"));
    assert!(shown.contains("patient/7") && shown.contains("Zoë") && !shown.contains('\u{202e}'));
    let proof = String::from_utf8(home.file("visit.tlog-proof")).unwrap();
    let windows = format!("\u{feff}{}", proof.trim_end().replace('\n', "\r\n"));
    home.write("wide", windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    assert_eq!(ok(&home, &format!("verify --proof wide {trust}")), shown);
    ok(&home, &format!("verify --signed-checkpoint visits.checkpoint --offline {trust}"));
    let wrong = run(&home, &format!("verify --proof wide {trust}1"));
    failed(&wrong, 7, &["origin", "PROOF_INVALID"]);
    assert!(wrong.out.is_empty() && !exists(home.path("db")));
}

/// An imported event has its own block in every class, even without a subject. An admin opts out,
/// and back in, without `allow_removal`, but cannot clear another setting that way.
#[test]
fn imports_keep_other_events_out_of_proofs() {
    let home = signed();
    home.write("rows.csv", "id,note\nx,a\nx,b\ny,c\n");
    let exit_code = |stream: &str, options: &str| {
        ok(&home, &format!("import {stream} rows.csv --progress {stream}.progress {options}"));
        ok(&home, "sign");
        run(&home, &format!("prove {stream} 1")).code
    };
    ok(&home, "policies set --prefix packed --pack-blocks");
    assert_eq!(exit_code("plain", "--create phi"), 0);
    assert_eq!(exit_code("mapped", "--create phi --subject-from p/{id}"), 0);
    assert_eq!(exit_code("other", "--create non-phi"), 0);
    assert_eq!(exit_code("packed1", "--create phi --subject-from p/{id}"), 2);
    ok(&home, "policies set --prefix packed --replace");
    assert_eq!(exit_code("packed2", "--create phi"), 0);
    ok(&home, "verify");

    let officer = format!("--address {}&allow_removal=true", address("db"));
    ok(&home, &format!("policies set --all --keep-for 1d {officer}"));
    ok(&home, "policies set --all --pack-blocks");
    for options in ["--replace", "--pack-blocks --replace", "--pack-blocks --keep-for 0"] {
        failed(&run(&home, &format!("policies set --all --yes {options}")), 4, &["allow_removal"]);
    }
}

/// Mistakes are named, and neither overwrite a file nor skip a check.
#[test]
fn mistakes() {
    let home = signed();
    home.write("empty", "");
    ok(&home, "append visits a b");
    for (line, code, words) in [
        ("key new --signing other sign.key", 6, "exists"),
        ("key new --signing a+b new.key", 2, "key name"),
        ("sign --output first", 6, "exists"),
        ("sign --since empty", 2, "is empty"),
        ("sign --every 0s", 2, "--every"),
        ("sign --every 1h --output new", 2, "directory"),
        ("sign --witness x --witness-key sign.pub", 2, "cosignature"),
        ("prove visits 1 --output new", 3, "not been signed"),
        ("prove visits 3", 3, "3 events"),
        ("verify --proof first --public-key sign.pub", 2, "--origin"),
        ("verify --public-key sign.pub", 2, "--proof"),
        ("verify visits --public-key sign.pub", 2, "--public-key"),
        ("verify visits --signed-checkpoint first --public-key sign.pub", 2, "cannot be used"),
        ("verify --signed-checkpoint first --public-key sign.key", 2, "private key"),
        ("verify --signed-checkpoint first --public-key typo", 2, "neither"),
        ("verify --signed-checkpoint first --public-key sign.pub --origin x", 7, "origin"),
    ] {
        failed(&run(&home, line), code, &[words]);
    }
    assert!(!exists(home.path("new")) && !exists(home.path("new.key")));
    ok(&home, "sign");
    failed(&run(&home, "prove visits 1 --output new"), 2, &["1 other event", "--allow-other"]);
    assert!(!exists(home.path("new")));
    ok(&home, "prove visits 1 --allow-other-subjects --output new");
    let shown = ok(&home, &format!("verify --proof new {}", trust(&home, "first")));
    assert!(shown.contains("other events in the proof: 1 (other subjects: 1)"), "{shown}");
    ok(&home, "prove visits 0 --single-subject");
}

/// An earlier copy, a diverged copy and another database all have valid chains, but are detected.
#[test]
fn replaced_histories() {
    let mut home = signed();
    copy_files(&home.path("db"), &home.path("copy"));
    ok(&home, "append visits original");
    ok(&home, "sign --since first --output second");
    assert!(ok(&home, &format!("{HISTORY} second")).starts_with("ok "));

    home.address = address("copy");
    failed(&run(&home, &format!("{HISTORY} second")), 7, &["rolled back"]);
    for (directory, words) in [("copy", "rewritten"), ("other", "another database")] {
        home.address = address(directory);
        ok(&home, "append visits forged --create phi");
        ok(&home, "verify");
        failed(&run(&home, "sign --since second --output third"), 7, &[words]);
        failed(&run(&home, &format!("{HISTORY} second")), 7, &[words]);
    }
    assert!(!exists(home.path("third")));
}

fn against(proof: &str, checkpoint: &str) -> String {
    format!("verify --public-key sign.pub --proof {proof} --signed-checkpoint {checkpoint}")
}

/// A proof matches an earlier, an equal and a later checkpoint, without the database.
#[test]
fn proofs_match_checkpoints_of_any_size() {
    let mut home = signed();
    for name in ["second", "third"] {
        ok(&home, "append visits more");
        ok(&home, &format!("sign --output {name}"));
        ok(&home, &format!("prove visits 0 --output old-{name}"));
        ok(&home, &format!("prove visits 1 --output new-{name}"));
    }
    ok(&home, "prove --between first old-second --output earlier");
    ok(&home, "prove --between third old-second --output later");
    home.address = address("missing");
    for (proof, checkpoint, option, words) in [
        ("old-second", "first", " --consistency earlier", "your checkpoint covers"),
        ("new-second", "first", " --consistency earlier", "does not cover"),
        ("new-second", "second", "", "your checkpoint covers"),
        ("new-second", "third", " --consistency later", "your checkpoint covers"),
    ] {
        assert!(ok(&home, &(against(proof, checkpoint) + option)).contains(words), "{checkpoint}");
    }
    let earlier = String::from_utf8(home.file("earlier")).unwrap();
    home.write("short", earlier.trim_end().rsplit_once('\n').unwrap().0);
    let first = String::from_utf8(home.file("first")).unwrap();
    home.write("edited", first.replacen('\n', "\n1", 1));
    for (checkpoint, option, words) in [
        ("first", "", "prove --between"),
        ("third", "", "prove --between"),
        ("first", " --consistency later", "links the sizes"),
        ("first", " --consistency short", "damaged"),
        ("first", " --consistency first", "not a consistency proof"),
        ("edited", "", "edited: the signature"),
        ("old-second", "", "this is a proof"),
    ] {
        let ran = run(&home, &(against("old-second", checkpoint) + option));
        failed(&ran, 7, &[words]);
        assert_eq!(ran.out, "");
    }
    let unused =
        format!("verify --proof old-second --consistency earlier {}", trust(&home, "first"));
    failed(&run(&home, &unused), 2, &["--signed-checkpoint"]);
}

/// A diverged copy's proofs have valid signatures, but fail against the auditor's checkpoint,
/// whatever their size and whichever copy provides the hashes.
#[test] // slow
fn proofs_of_a_diverged_copy_fail() {
    let mut home = signed();
    copy_files(&home.path("db"), &home.path("copy"));
    for (directory, dose) in [("db", "5000mg"), ("copy", "500mg")] {
        home.address = address(directory);
        for round in 0..2 {
            ok(&home, &format!("append visits {dose}"));
            ok(&home, &format!("sign --output {directory}{round}"));
            ok(&home, &format!("prove visits 1 --output {directory}{round}.proof"));
        }
        ok(&home, &format!("prove --between {directory}0 {directory}1 --output {directory}.link"));
    }
    ok(&home, &format!("verify --proof copy0.proof {}", trust(&home, "db0")));
    for (proof, checkpoint, option) in [
        ("copy0.proof", "db0", ""),
        ("copy1.proof", "db0", " --consistency copy.link"),
        ("copy1.proof", "db0", " --consistency db.link"),
        ("copy0.proof", "db1", " --consistency copy.link"),
        ("copy0.proof", "db1", " --consistency db.link"),
    ] {
        let ran = run(&home, &(against(proof, checkpoint) + option));
        failed(&ran, 7, &["diverged"]);
        assert_eq!(ran.out, "");
        let line = format!("prove --between {checkpoint} {proof} --output link");
        failed(&run(&home, &line), 7, &["diverged"]);
    }
    assert!(!exists(home.path("link")));
}

/// A restored database continues the checkpoints that its backup covers, and no later ones.
#[test]
fn restored_histories() {
    let mut home = signed();
    ok(&home, "backup backup --address embedded:db");
    ok(&home, "append visits lost");
    ok(&home, "sign --output second");
    failed(&run(&home, "restore backup restored"), 0, &[]);
    home.address = address("restored");
    assert!(ok(&home, &format!("{HISTORY} first")).contains("restores since the checkpoint: 1"));
    ok(&home, "sign --since first --output third");
    assert_ne!(trust(&home, "first"), trust(&home, "third"));
    ok(&home, "prove visits 0 --output proof");
    ok(&home, "prove --between first proof --output link");
    let line = against("proof", "first") + " --consistency link";
    failed(&run(&home, &line), 7, &["origin"]);
    ok(&home, &format!("{line} {}", trust(&home, "third")));
    failed(&run(&home, &format!("{HISTORY} second")), 7, &["earlier state"]);
    failed(&run(&home, "sign --since second"), 7, &["earlier state"]);
}

/// A restored copy gets a new origin on request, and can be verified before it is written to.
#[test]
fn a_copy_gets_a_new_origin() {
    let home = signed();
    assert!(ok(&home, "repair db --new-origin --dry-run").contains("would get a new id"));
    assert!(!exists(home.path("db/lineage")));
    assert!(ok(&home, "repair db --new-origin").contains("has the new id"));
    let verified = run(&home, &format!("{HISTORY} first -a embedded:db --read-only"));
    assert!(verified.out.contains("restores since the checkpoint: 1"), "{verified:?}");
    ok(&home, "sign --since first --output second");
    assert_ne!(trust(&home, "first"), trust(&home, "second"));
}

/// Options for a mock witness that sends these responses and then stops listening.
fn mock_witness(responses: Vec<(u16, String)>) -> String {
    let address = crate::common::dead_address();
    let listener = TcpListener::bind(&address).unwrap();
    std::thread::spawn(move || {
        for ((status, body), socket) in responses.into_iter().zip(listener.incoming()) {
            let mut reader = BufReader::new(socket.unwrap());
            let lines = reader.by_ref().lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            assert_eq!(head[0], "POST /w/add-checkpoint HTTP/1.1");
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            reader.read_exact(&mut vec![0; length.unwrap().parse().unwrap()]).unwrap();
            // The client disconnects from an oversized response.
            let _ = write!(reader.get_mut(), "HTTP/1.0 {status} x\r\nlocation: /\r\n\r\n{body}");
        }
    });
    let id =
        u32::from_be_bytes(*content_hash(&[&b"w\n"[..], &[4; 33]].concat()).first_chunk().unwrap());
    format!("--witness http://{address}/w/ --witness-key w+{id:08x}+{}", STANDARD.encode([4; 33]))
}

/// A failing witness sets the exit code, and the checkpoint is written without its line.
#[test]
fn failing_witnesses() {
    let home = signed();
    for (responses, code, words) in [
        (&[(200, "— w AAAAAAAA\n")][..], 7, "did not sign"),
        (&[(200, &*"x".repeat(2 << 20))], 1, "exceeds"),
        (&[(307, "")], 1, "307"),
        (&[(404, "")], 3, "register the origin clinic.example/"),
        (&[(409, "999\n")], 7, "rolled back"),
        (&[(409, "1\n"), (422, "")], 7, "contradicts"),
        (&[(503, "")], 5, "unavailable"),
    ] {
        let witness = mock_witness(responses.iter().map(|(s, b)| (*s, b.to_string())).collect());
        let result = run(&home, &format!("sign {witness}"));
        failed(&result, code, &["witness w", words]);
        assert_eq!(result.out.lines().count(), 5);
    }
}

/// `--every` continues after an outage, stops at a contradiction, and writes a file each time.
#[test]
fn periodic_signing() {
    let home = signed();
    std::fs::create_dir(home.path("signed")).unwrap();
    let witness = mock_witness(vec![(503, String::new()), (422, String::new())]);
    let result = run(&home, &format!("sign --every 1s --output signed {witness}"));
    failed(&result, 7, &["unavailable", "contradicts"]);
    let files: Vec<_> = std::fs::read_dir(home.path("signed")).unwrap().collect();
    assert_eq!(files.len(), 2);
    for file in files {
        ok(&home, &format!("{HISTORY} signed/{}", file.unwrap().file_name().display()));
    }
}

/// Every form of `verify` counts the events whose writer is not hashed: those that were appended
/// while the database had no key.
#[test]
fn verify_counts_unhashed_writers() {
    const LINE: &str = "     events whose writer is not hashed: 1\n";
    let home = signed();
    ok(&home, "append earlier a --create non-phi --address embedded:db");
    ok(&home, "append later a --create non-phi");
    ok(&home, "streams create created --class non-phi");
    ok(&home, "append created a");
    ok(&home, "sign --output second");
    for line in ["verify earlier", "verify --local", "verify", &format!("{HISTORY} second")] {
        let shown = ok(&home, line);
        assert!(shown.contains(LINE) && shown.matches("not hashed").count() == 1, "{shown}");
    }
    assert!(!ok(&home, &format!("{HISTORY} first")).contains("not hashed"));
}

/// A client asks for hashed writers whether it creates a stream explicitly or with an append, in an
/// embedded database and on a server.
#[test]
fn every_creation_hashes_writers() {
    use kimberlite::blocking::Client;
    use kimberlite::{AppendOptions, Config, DataClass, StreamId};

    let (home, server) = (signed(), crate::common::server());
    let key = String::from_utf8(home.file("sign.key")).unwrap();
    server.engine().set_signing_keys(kimberlite_proof::Signer::parse_list(&key).unwrap());
    let embedded = format!("memory:writers?signing_key_file={}", home.path("sign.key").display());
    for client in
        [crate::common::client(&server), Client::connect(Config::new([embedded])).unwrap()]
    {
        client.create_stream("explicit", DataClass::NonPhi).unwrap();
        for name in ["explicit", "implicit"] {
            let options = AppendOptions::default().create_stream(DataClass::NonPhi);
            client.append_named(name, ["a"], &options).unwrap();
            let stream = StreamId(client.stream_by_name(name).unwrap().stream_id);
            assert_eq!(client.verify_cluster(stream).unwrap().unhashed_writers, 0, "{name}");
        }
    }
}

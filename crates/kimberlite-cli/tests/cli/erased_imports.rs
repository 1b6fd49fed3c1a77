//! An import does not bring back events that were exported from its database and then erased.

use kimberlite_server::{Server, ServerConfig, TokenHash};

use crate::common::{Home, TOKEN, failed, has_residue, json_lines, with_removal, words};

const ERASE: &str = "erase --subject p7 --reference r1 --yes";
const REFUSAL: [&str; 2] = ["has since been erased", "--skip-erased"];

/// Each file: the command that prints it, its import options, and the place of the erased event.
const FILES: [(&str, &str, &str, &str); 7] = [
    ("n", "export visits", "", "n, line 2:"),
    ("r", "export visits -f raw", "", "r, event 1:"),
    ("c", "export visits -f cloudevents", " -f cloudevents", "c, line 2:"),
    ("whole", "export visits -f cloudevents", "", "whole, line 2:"),
    ("selection", "read visits --subject p7 -f ndjson", "", "selection, line 1:"),
    ("followed", "follow -l 4 -f ndjson", " --subject-from subject", "followed, line 2:"),
    ("rows", "read visits -f csv", " -f csv", "rows, line 3:"),
];

fn run(home: &Home, line: &str) -> String {
    let ran = home.run(&words(line));
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    ran.out
}

/// Writes four events, of which those at offsets 1 and 3 are about `p7`, and exports them.
fn exported(home: Home) -> Home {
    for event in ["a --subject p1", "secret-b --subject p7 --event-id e1", "c --subject p2"] {
        run(&home, &format!("append visits {event} --create phi"));
    }
    run(&home, "append visits secret-d --subject p7");
    for (name, command, ..) in FILES {
        home.write(name, home.command(&words(command)).output().unwrap().stdout);
    }
    home
}

fn embedded() -> Home {
    exported(Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() })
}

fn data(home: &Home, stream: &str) -> String {
    run(home, &format!("read {stream} -f lines")).replace('\n', ",")
}

/// Every format is refused before its stream is created, and imported only with placeholders.
#[test] // slow
fn every_format_is_refused_or_skipped() {
    let home = embedded();
    run(&home, ERASE);
    for (name, _, options, place) in FILES {
        let import = format!("import {name} {name}{options} --create phi --batch 1");
        failed(&home.run(&words(&import)), 2, &[place, REFUSAL[0], REFUSAL[1]]);
        failed(&home.run(&words(&format!("read {name}"))), 3, &[]);
        let skipped = home.run(&words(&format!("{import} --skip-erased")));
        failed(&skipped, 0, &["erased events were skipped", ": 2"]);
        // A later run recognizes the placeholder that ends the stream.
        assert!(run(&home, &import).starts_with("was imported before"), "{name}");
    }
    assert_eq!(["n", "r", "c"].map(|name| data(&home, name)), ["a,,c,,"; 3]);
    failed(&home.run(&words("append visits --file r")), 2, &REFUSAL);
    let piped = home.run_with(&words("import piped - --create phi --batch 1"), &home.file("n"));
    failed(&piped, 2, &["line 2:", REFUSAL[0], "1 events were imported"]);
    assert!(!has_residue(&home.path("db"), "secret"));
}

/// The refusal outlasts the stream and a restore. Another database accepts the export, although it
/// has erased the same offsets.
#[test] // slow
fn only_this_database_and_its_copies_refuse() {
    let (home, other) = (embedded(), embedded());
    run(&home, ERASE);
    run(&other, ERASE);
    other.write("foreign", home.file("n"));
    run(&other, "import copy foreign --create phi");
    assert_eq!(data(&other, "copy"), "a,secret-b,c,secret-d,");

    run(&home, "erase --stream visits --reference r2 --yes");
    run(&home, "streams delete visits --yes");
    run(&home, "backup offsite");
    run(&home, "restore offsite restored");
    // A moved tenant's database starts as such a restore.
    run(&home, "restore offsite moved --tenant 1");
    for address in ["db", "restored", "moved"] {
        let import = format!("import visits n --create phi --address embedded:{address}");
        failed(&home.run(&words(&import)), 2, &["n, line 1:", REFUSAL[0]]);
    }
}

/// An event is not mistaken for an erased one with the same offset and commit time.
#[test]
fn the_other_event_of_a_transaction_is_imported() {
    let home = Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() };
    run(&home, "transact --append orders kept --append outbox secret --create phi");
    run(&home, "export orders orders");
    run(&home, "export outbox outbox");
    run(&home, "erase --stream outbox --reference r1 --yes");
    failed(&home.run(&words("import copy outbox --create phi")), 2, &REFUSAL);
    run(&home, "import copy orders --create phi");
    assert_eq!(data(&home, "copy"), "kept,");
}

/// The database also checks for a token that cannot see the exported stream, even if the stream was
/// deleted before its segment was indexed. The check is neither denied nor audited as a read.
#[test]
fn a_token_that_can_only_append_is_checked() {
    let mut settings = with_removal(ServerConfig::development(TOKEN));
    let entry = format!(
        "[[token]]\nname = 'loader'\nrole = 'writer'\ntenants = [1]\nhash = '{}'\n\
         grants = ['create,append:copy']",
        TokenHash::of("loader").unwrap()
    );
    settings.tokens.extend(ServerConfig::from_toml(&entry).unwrap().tokens);
    let server = Server::start(settings).unwrap();
    let home = exported(Home::of(&server));
    let import = || home.run(&words("import copy n --create phi --token loader"));
    run(&home, ERASE);
    failed(&import(), 2, &["n, line 2:", REFUSAL[0]]);
    run(&home, "erase --stream visits --reference r2 --yes");
    run(&home, "streams delete visits --yes");
    failed(&import(), 2, &["n, line 1:", REFUSAL[0]]);
    let sql = "SELECT id FROM _audit WHERE principal = 'loader'";
    assert_eq!(home.ok(&["query", sql, "-f", "ndjson"]), "");
}

/// An export whose CloudEvents lack the extension with the commit time can be continued.
#[test]
fn cloud_events_without_the_commit_time_are_resumed() {
    let home = embedded();
    let whole = String::from_utf8(home.file("c")).unwrap();
    let lines = Vec::from_iter(whole.split_inclusive('\n'));
    let earlier = lines[1].split_once(",\"kimberlitecommit\"").unwrap().0;
    home.write("c", format!("{}{earlier}}}\n", lines[0]));
    run(&home, "export visits c -f cloudevents --resume");
    assert_eq!(json_lines(&String::from_utf8(home.file("c")).unwrap()).len(), 4);
}

//! The findings of `erase`, and the decisions of `removals resolve`.

use kimberlite::{CallOptions, SubscribeOptions};
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::TIMEOUT;

use crate::common::{
    CommandResult, Home, TOKEN, client, exists, failed, has_residue, with_removal, words,
};

fn clinic() -> Home {
    filled(Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() })
}

fn filled(home: Home) -> Home {
    for (subject, data) in [("p7", "twin-of-p9"), ("lab7", "sample"), ("p9", "cough")] {
        append(&home, subject, data);
    }
    home
}

fn append(home: &Home, subject: &str, data: &str) {
    home.ok(&words(&format!("append visits {data} --create phi --subject {subject}")));
}

fn run(home: &Home, line: &str) -> CommandResult {
    home.run(&words(line))
}

/// The subjects of the events that are still readable.
fn remaining(home: &Home) -> String {
    let sql = "SELECT subject FROM visits WHERE subject IS NOT NULL ORDER BY id";
    Vec::from_iter(home.ok(&["query", sql, "-f", "csv"]).lines().skip(1)).join(" ")
}

fn assert_complete(home: &Home, reference: &str) {
    let status = home.ok(&["removals", "status", reference]);
    assert!(status.ends_with("request: complete\n"), "{status}");
}

/// One call carries all subjects, and a misspelled one keeps the request open until it is accepted.
#[test]
fn an_unmatched_subject_needs_a_confirmation() {
    let home = clinic();
    let erased = run(&home, "erase --subject p7 --subject LAB7 --subject p7 --reference r1 --yes");
    let preview = "dry run for \"p7\": events to erase: 1\n\
        dry run for \"LAB7\": events to erase: 0\n\
        dry run: events to erase: 1\n";
    assert!(erased.code == 0 && erased.out.starts_with(preview), "{erased:?}");
    for words in ["no event has the subject \"LAB7\"", "did you mean \"lab7\"?"] {
        assert!(erased.err.contains(words), "{erased:?}");
    }
    let calls = "SELECT count(*) AS n FROM _audit WHERE event = 'erasure_previewed'";
    assert_eq!(home.ok(&["query", calls, "-f", "ndjson"]), "{\"n\":1}\n");
    failed(&run(&home, "removals status r1 --now"), 6, &["--accept-unmatched"]);

    assert_eq!(run(&home, "erase --subject lab7 --reference r1 --yes").code, 0);
    home.ok(&words("removals resolve r1 --accept-unmatched --dry-run"));
    failed(&run(&home, "removals resolve r1 --accept-unmatched"), 2, &["--yes"]);
    failed(&run(&home, "removals resolve r1 --keep-new --yes"), 6, &["--accept-unmatched"]);
    home.ok(&words("removals resolve r1 --accept-unmatched --yes --now"));
    assert_complete(&home, "r1");
    assert_eq!(remaining(&home), "p9");
}

/// A repeat is recognized while the request stores its subjects. A later one must be accepted.
#[test]
fn a_late_repeat_needs_a_confirmation() {
    let home = clinic();
    let erase = || run(&home, "erase --subject p7 --subject lab7 --reference r1 --yes");
    home.ok(&words("holds place case --subject p7"));
    failed(&erase(), 6, &["were not erased: 1"]);
    home.ok(&words("holds release case"));
    let recognized = erase();
    assert!(recognized.code == 0 && !recognized.err.contains("no event has"), "{recognized:?}");
    assert_complete(&home, "r1");

    let late = erase();
    assert!(late.code == 0 && late.err.contains("you need not repeat it"), "{late:?}");
    failed(&run(&home, "removals status r1"), 6, &["--accept-unmatched"]);
    home.ok(&words("removals resolve r1 --accept-unmatched --yes"));
    assert_complete(&home, "r1");
}

/// A similar spelling of a matched subject keeps the request open until it is erased or accepted.
#[test]
fn a_similar_spelling_needs_a_decision() {
    for (decision, left) in [
        ("removals resolve r1 --accept-similar --yes", "lab7 p9 P7"),
        ("erase --subject P7 --reference r1 --yes", "lab7 p9"),
    ] {
        let home = clinic();
        append(&home, "P7", "other");
        let erased = run(&home, "erase --subject p7 --reference r1 --yes");
        assert_eq!(erased.code, 0, "{erased:?}");
        for words in ["the subject \"P7\", similar to \"p7\"", "--accept-similar"] {
            assert!(erased.err.contains(words), "{erased:?}");
        }
        let status = run(&home, "removals status r1");
        failed(&status, 6, &["--accept-similar"]);
        assert!(status.out.contains("events with a similar spelling: 1; "), "{status:?}");
        assert_eq!(run(&home, decision).code, 0);
        assert_complete(&home, "r1");
        assert_eq!(remaining(&home), left);
    }
}

/// Kept and new events each need their own decision, for which the reference is enough.
#[test] // slow
fn kept_and_new_events_need_decisions() {
    for (flag, left) in [("--erase-new", "lab7 p9"), ("--keep-new", "lab7 p9 p7")] {
        let home = clinic();
        home.ok(&words("holds place case --subject p7"));
        let held = run(&home, "erase --subject p7 --reference r1 --yes --now");
        failed(&held, 6, &["were not erased: 1", "--erase-kept"]);
        append(&home, "p7", "returned");
        failed(&run(&home, "removals resolve r1 --erase-kept --yes --now"), 6, &["not erased: 1"]);
        home.ok(&words("holds release case"));
        failed(&run(&home, "removals status r1 --now"), 6, &["--erase-kept"]);

        failed(&run(&home, "removals resolve r1 --yes"), 2, &["--erase-kept"]);
        failed(&run(&home, "removals resolve r1 --erase-new --keep-new --yes"), 2, &["--keep-new"]);
        failed(&run(&home, "removals resolve r2 --erase-kept --yes"), 2, &["no such erasure"]);
        let unsigned = run(&home, "removals resolve r1 --erase-kept --yes --receipt receipt");
        assert!(unsigned.err.contains("nothing was erased") && !exists(home.path("receipt")));
        let preview = home.ok(&words("removals resolve r1 --erase-kept --dry-run"));
        assert!(preview.contains("events to erase: 1\n  erase visits: offset 0\n"), "{preview}");
        assert_eq!(remaining(&home), "p7 lab7 p9 p7");

        let resolved = run(&home, "removals resolve r1 --erase-kept --yes");
        failed(&resolved, 6, &["--erase-new or --keep-new"]);
        assert_eq!(remaining(&home), "lab7 p9 p7");
        failed(&run(&home, "removals status r1 --now"), 6, &["--erase-new or --keep-new"]);
        home.ok(&words(&format!("removals resolve r1 {flag} --yes --now")));
        assert_eq!(remaining(&home), left);
        assert_complete(&home, "r1");
    }
}

/// The preview reports events that mention a held subject, however they are selected.
#[test]
fn the_preview_reports_mentions_of_held_subjects() {
    let home = clinic();
    let preview =
        |selection| home.ok(&words(&format!("erase {selection} --reference r --dry-run")));
    assert!(!preview("--subject p7").contains("held"));
    home.ok(&words("holds place case --subject p9"));
    assert!(preview("--subject p7").contains("mentions a held subject: visits: offset 0\n"));
    for selection in ["--subject p7 --subject lab7", "--stream visits --offset 0,1"] {
        assert!(preview(selection).contains("mention a held subject: 1\n"), "{selection}");
    }
    assert!(!preview("--stream visits --offset 1").contains("held"));
    let mixed = preview("--subject p7 --subject p9");
    assert!(mixed.contains("for \"p9\": events to erase or keep: 1\n"), "{mixed}");
}

/// Offsets restrict all of the subjects.
#[test]
fn subjects_can_be_combined_with_offsets() {
    let home = clinic();
    append(&home, "p7", "later");
    let selection = "--subject p7 --subject lab7 --stream visits --offset 1,2,3";
    home.ok(&words(&format!("erase {selection} --reference r1 --yes")));
    assert_eq!(remaining(&home), "p7 p9");
}

/// `--now` does not wait for a reader. Afterwards, it waits for the last search and compacts again.
#[test] // slow
fn now_waits_only_for_the_database() {
    let home = Home::new();
    let data_dir = home.path("db");
    let config = ServerConfig::development(TOKEN).with_data_dir(data_dir);
    let server = Server::start(with_removal(config)).unwrap();
    let home = filled(Home { address: server.local_addr().to_string(), ..home });
    append(&home, "rare-subject", "visit");
    let follow = "follow --reader archive --removal-notices -f raw -l";
    home.ok(&words(&format!("{follow} 4")));
    assert_eq!(run(&home, "erase --subject rare-subject --reference r1 --yes --now").code, 0);
    failed(&run(&home, "removals status r1 --now"), 5, &["pending readers: 1"]);
    home.ok(&words(&format!("{follow} 1")));
    let status = run(&home, "removals status r1 --now");
    assert!(status.code == 0 && status.out.ends_with("request: complete\n"), "{status:?}");
    assert!(!has_residue(&home.path("db"), "rare-subject"));
}

/// A worker without notices that still holds an event keeps the request open.
#[test] // slow
fn a_running_group_is_pending() {
    let home = Home::new();
    let config = ServerConfig::development(TOKEN).with_data_dir(home.path("db"));
    let server = Server::start(with_removal(config)).unwrap();
    let home = filled(Home { address: server.local_addr().to_string(), ..home });
    let client = client(&server);
    let worker = client.subscribe_with(SubscribeOptions::group("mailer").partitions(1)).unwrap();
    assert!(worker.next(Some(TIMEOUT)).unwrap().is_some());
    assert_eq!(run(&home, "erase --subject p7 --reference r1 --yes --now").code, 0);
    failed(&run(&home, "removals status r1 --now"), 5, &["waits for a worker group"]);
    worker.settle(None).unwrap();
    worker.leave(&CallOptions::default()).unwrap();
    let status = run(&home, "removals status r1 --now");
    assert!(status.code == 0 && status.out.ends_with("request: complete\n"), "{status:?}");
}

/// While removal is disabled, the last search stays pending, and `--now` does not wait for it.
#[test] // slow
fn now_does_not_wait_while_removal_is_disabled() {
    let home = Home::new();
    let data_dir = home.path("db");
    let config = ServerConfig::development(TOKEN).with_data_dir(data_dir);
    let home = filled(Home { address: "embedded:db?allow_removal=true".into(), ..home });
    home.ok(&words("follow --reader archive --removal-notices -f raw -l 3"));
    assert_eq!(run(&home, "erase --subject p7 --reference r1 --yes").code, 0);
    let mut settings = with_removal(config);
    settings.removal.enabled = false;
    let server = Server::start(settings).unwrap();
    let home = Home { address: server.local_addr().to_string(), ..home };
    home.ok(&words("readers delete archive"));
    failed(&run(&home, "removals status r1 --now"), 5, &["while removal is enabled"]);
}

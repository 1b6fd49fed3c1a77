//! The commands `erase`, `expire` and `removals`, and the others after a removal.

use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::wait_until;

use crate::common::{
    Home, TOKEN, client, exists, failed, has_residue, json_lines, with_removal, words,
};

const VISITS: &str = "who,why\np7,secret-a\np9,cough\np7,secret-b\n";
const IMPORT: &str = "import visits visits.csv --create phi --subject-from {who}";
const ERASE: &str = "erase --subject p7 --reference r1";

fn embedded() -> Home {
    imported(Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() })
}

fn imported(home: Home) -> Home {
    home.write("visits.csv", VISITS);
    succeeds(&home, IMPORT);
    home
}

/// The output of a command that may also print notes.
fn succeeds(home: &Home, line: &str) -> String {
    let result = home.run(&words(line));
    assert_eq!(result.code, 0, "{line}: {result:?}");
    result.out
}

/// Nothing is erased without permission, confirmation and a usable receipt file, or under a hold.
#[test] // slow
fn an_erasure_is_guarded() {
    let home = embedded();
    let erase = |more: &str| home.run_with(&words(&format!("{ERASE} {more}")), b"y\n");
    let preview =
        "dry run: events to erase: 2\n  erase visits: offset 0\n  erase visits: offset 2\n";
    assert_eq!(erase("--dry-run").out, preview);
    failed(&erase("--now"), 2, &["--yes"]);
    failed(&erase("--yes --address embedded:db"), 4, &["allow_removal"]);
    failed(&erase("--yes --offset 0"), 2, &["--stream"]);
    failed(&erase("--yes --offset 0 --prefix vi"), 2, &["stream"]);
    failed(&erase("--yes --receipt visits.csv"), 6, &["already exists"]);
    assert!(erase("--yes --receipt receipt").err.contains("nothing was erased"));
    failed(
        &home.run(&words("erase --reference r --yes --stream visits --subject ")),
        2,
        &["empty"],
    );
    failed(&home.run(&words("removals status r1")), 2, &["no such erasure"]);
    succeeds(&home, "holds place case --subject p7");
    failed(&erase("--yes"), 6, &["were not erased: 2"]);
    let status = home.run(&words("removals status r1")).out;
    assert!(status.contains("kept in visits: 2; the hold \"case\""), "{status}");
    assert!(succeeds(&home, "removals open -f csv").contains(",hold,case,visits,2,"));
    assert!(has_residue(&home.path("db"), "secret-a") && !exists(home.path("receipt")));

    succeeds(&home, "holds release case");
    assert!(erase("--yes").out.ends_with("compaction is complete\n"));
    assert!(!has_residue(&home.path("db"), "secret"));
    assert!(succeeds(&home, "removals -f csv").contains("erased,visits,2,3"));
    let other = succeeds(&home, "erase --subject typo --reference r1 --yes");
    assert!(other.contains("erased: 0,") && other.contains("this reference: 2"), "{other}");
}

/// Restores to an earlier position, also of a restored database, keep a request's state.
#[test]
fn restores_keep_a_request_open() {
    let mut home = embedded();
    succeeds(&home, "append bills fee --create phi --subject p7");
    succeeds(&home, "holds place case --stream bills");
    let first = succeeds(&home, "backup copy-1");
    let position = first.split_whitespace().find_map(|word| word.parse::<u64>().ok()).unwrap();
    failed(&home.run(&words(&format!("{ERASE} --yes"))), 6, &["were not erased: 1"]);
    for round in 1..=2 {
        succeeds(&home, &format!("backup copy-{round}"));
        succeeds(&home, &format!("restore copy-{round} db-{round} --at-position {position}"));
        home.address = format!("embedded:db-{round}");
        let open = succeeds(&home, "removals open -f csv");
        assert!(
            open.lines().filter(|row| !row.contains(",backup,")).count() == 2
                && open.contains(",hold,case,bills,1,"),
            "{open}"
        );
    }
}

/// A restore to just before an erasure undoes it, although the backup lacks the request's stored
/// subject. The database does not resume the request.
#[test]
fn an_undone_request_is_withdrawn() {
    let mut home = embedded();
    for line in ["backup copy", &format!("{ERASE} --yes"), "backup copy"] {
        succeeds(&home, line);
    }
    let before = json_lines(&succeeds(&home, "removals -f ndjson"))[0]["position"].as_u64();
    let before = before.unwrap() - 1;
    succeeds(
        &home,
        &format!("restore copy new --at-position {before} --skip-erasures-after {before}"),
    );
    home.address = "embedded:new?allow_removal=true".into();
    failed(&home.run(&words("removals status r1")), 2, &["no such erasure"]);
    assert_eq!(succeeds(&home, "read visits --subject p7").lines().count(), 2);
}

fn blocking_backups(home: &Home) -> usize {
    succeeds(home, "removals open -f csv").matches(",backup,").count()
}

/// An embedded database knows its backups, even two at one path.
#[test]
fn backups_of_a_directory_block_requests() {
    let home = embedded();
    succeeds(&home, "backup bk");
    succeeds(&home, "backup old/bk");
    succeeds(&home, &format!("{ERASE} --yes"));
    std::fs::rename(home.path("bk"), home.path("disk-a")).unwrap();
    succeeds(&home, "backup bk");
    assert_eq!(blocking_backups(&home), 2);
    for location in ["bk", "./old/bk/"] {
        failed(&home.run(&["removals", "forget-backup", location]), 6, &["still contains it"]);
    }
    std::fs::remove_dir_all(home.path("old")).unwrap();
    succeeds(&home, "removals forget-backup ./old/bk/");
    assert_eq!(blocking_backups(&home), 1);

    // The blocker names the backup that has left the path, so the one there is no obstacle.
    let open = succeeds(&home, "removals open -f csv");
    let id = &open[open.find("bk#").unwrap()..][..11];
    std::fs::rename(home.path("bk"), home.path("disk-b")).unwrap();
    failed(&home.run(&words("removals forget-backup bk")), 2, &["several backups"]);
    std::fs::rename(home.path("disk-a"), home.path("bk")).unwrap();
    failed(&home.run(&["removals", "forget-backup", id]), 6, &["still contains it"]);
    std::fs::remove_dir_all(home.path("bk")).unwrap();
    std::fs::rename(home.path("disk-b"), home.path("bk")).unwrap();
    home.ok(&["removals", "forget-backup", id]);
    assert_eq!(blocking_backups(&home), 0);
}

fn delete_old_generations(home: &Home, backup: &str) {
    let list = succeeds(home, &format!("backup {backup} --list"));
    for line in list.lines().filter(|line| line.starts_with("can be")) {
        // Not every listed directory exists.
        _ = std::fs::remove_dir_all(home.path(line.split_once(": ").unwrap().1));
    }
}

/// Of two disks that take turns at one path, each reports only for itself, even if one is a clone.
#[test]
fn a_cloned_backup_does_not_report_for_its_original() {
    let home = embedded();
    let rename = |from, to| std::fs::rename(home.path(from), home.path(to)).unwrap();
    succeeds(&home, "backup mnt");
    succeeds(&home, &format!("{ERASE} --yes"));
    rename("mnt", "shelf");
    let paths = [home.path("shelf"), home.path("mnt")];
    assert!(std::process::Command::new("cp").arg("-a").args(paths).status().unwrap().success());
    for left in [1, 0] {
        succeeds(&home, "backup mnt --renew now");
        assert_eq!(blocking_backups(&home), left + 1);
        delete_old_generations(&home, "mnt");
        succeeds(&home, "backup mnt");
        assert_eq!(blocking_backups(&home), left);
        rename("mnt", "swapped");
        rename("shelf", "mnt");
        rename("swapped", "shelf");
    }
}

/// A backup of a read-only source can be added, and blocks until it is renewed.
#[test]
fn an_unreported_backup_can_be_added() {
    let home = embedded();
    let (backup, add) =
        ("backup bk --read-only --key-file keys", "removals add-backup bk --key-file keys");
    succeeds(&home, "key new keys");
    failed(&home.run(&words(add)), 3, &["no backup"]);
    assert!(home.run(&words(backup)).err.contains("removals add-backup"));
    succeeds(&home, "append visits x --create phi --address embedded:other");
    failed(&home.run(&words(&format!("{add} --address embedded:other"))), 6, &["not of"]);
    failed(&home.run(&words(&format!("{add} --read-only"))), 4, &["read-only"]);
    succeeds(&home, add);
    succeeds(&home, &format!("{ERASE} --yes"));
    succeeds(&home, &format!("{backup} --renew now"));
    delete_old_generations(&home, "bk");
    assert_eq!(blocking_backups(&home), 1);
    succeeds(&home, add);
    assert_eq!(blocking_backups(&home), 0);
}

/// The removals of a diverged snapshot do not count for the live database's requests.
#[test]
fn a_backup_of_another_history_blocks_requests() {
    let home = embedded();
    let paths = [home.path("db"), home.path("snapshot")];
    assert!(std::process::Command::new("cp").arg("-a").args(paths).status().unwrap().success());
    succeeds(&home, &format!("{ERASE} --yes"));
    for line in ["append visits x", "erase --subject p9 --reference r2 --yes", "backup fork"] {
        succeeds(&home, &format!("{line} --address embedded:snapshot?allow_removal=true"));
    }
    for _ in 0..5 {
        succeeds(&home, "append visits y");
    }
    succeeds(&home, "removals add-backup fork");
    assert_eq!(blocking_backups(&home), 1);
}

/// A backup needs neither the lock nor `allow_removal` to report, and warns if it must not write.
#[test]
fn backups_of_an_open_directory_block_requests() {
    let home = embedded();
    let address = format!("embedded:{}?allow_removal=true", home.path("db").display());
    let application =
        kimberlite::blocking::Client::connect(kimberlite::Config::new([address])).unwrap();
    assert_eq!(home.run(&words("backup bk --address embedded:db")).err, "");
    let result = home.run(&words("backup unknown --read-only"));
    assert!(result.code == 0 && result.err.contains("not recorded this run"), "{result:?}");
    application.erase_subject("r1", "p7", &Default::default()).unwrap();
    let blockers = application.query_as::<(String,)>("SELECT blocker FROM _erasures", ());
    assert_eq!(blockers.unwrap(), [("backup".into(),)]);
}

/// A restored database waits for its source and for backups that it cannot know, even if it enables
/// removal only later. Each restore raises that doubt again.
#[test] // slow
fn a_restore_waits_for_unlisted_backups() {
    let mut home = imported(Home { address: "embedded:db".into(), ..Home::new() });
    for (round, subject) in [(1, "p7"), (2, "p9")] {
        succeeds(&home, &format!("backup nightly-{round}"));
        succeeds(&home, &format!("backup weekly-{round}"));
        assert_eq!(home.run(&words(&format!("restore nightly-{round} db-{round}"))).err, "");
        home.address = format!("embedded:db-{round}?allow_removal=true");
        succeeds(&home, &format!("erase --subject {subject} --reference r1 --yes"));
        assert_eq!(blocking_backups(&home), 2);
        std::fs::remove_dir_all(home.path(&format!("nightly-{round}"))).unwrap();
        succeeds(&home, &format!("removals forget-backup nightly-{round}"));
        assert!(succeeds(&home, "removals status r1").contains("forget-backup unlisted-backups"));
        succeeds(&home, "removals forget-backup unlisted-backups");
        assert_eq!(blocking_backups(&home), 0);
    }
}

/// A restored database knows its source, even an unreported one, and the reports after its target.
#[test] // slow
fn restores_know_the_backups() {
    let mut home = embedded();
    let unreported = "backup source --read-only";
    let first = succeeds(&home, unreported);
    let position = first.split_whitespace().find_map(|word| word.parse::<u64>().ok()).unwrap();
    let erase = format!("{ERASE} --yes");
    for line in ["backup other", "backup gone", &erase, "backup clean", "backup clean"] {
        succeeds(&home, line);
    }
    std::fs::remove_dir_all(home.path("gone")).unwrap();
    home.ok(&words("removals forget-backup gone"));
    succeeds(&home, unreported);
    succeeds(&home, &format!("restore source new --at-position {position}"));
    home.address = "embedded:new".into();
    for (left, name) in [(3, "unlisted-backups"), (2, "source"), (1, "other"), (0, "clean")] {
        assert_eq!(blocking_backups(&home), left);
        let forget = ["removals", "forget-backup", name];
        if exists(home.path(name)) {
            failed(&home.run(&forget), 6, &["still contains it"]);
            std::fs::remove_dir_all(home.path(name)).unwrap();
        }
        home.ok(&forget);
    }
}

/// Exports and imports keep their offsets, a resumed import does not repeat erased events, and
/// local verification does not hide them.
#[test]
fn commands_work_after_an_erasure() {
    let home = embedded();
    succeeds(&home, &format!("{ERASE} --yes"));
    home.write("visits.csv", format!("{VISITS}p9,fever\n"));
    assert_eq!(succeeds(&home, IMPORT), "imported: 4 events, offsets 0 to 3\n");
    assert!(!has_residue(&home.path("db"), "secret"));
    for format in ["ndjson", "raw", "cloudevents"] {
        succeeds(&home, &format!("export visits {format} -f {format}"));
        succeeds(&home, &format!("import {format} {format} -f {format} --create phi"));
        let copy = succeeds(&home, &format!("read {format} --type kimberlite.placeholder"));
        assert_eq!(Vec::from_iter(copy.lines().map(|line| &line[..1])), ["0", "2"]);
    }
    assert!(succeeds(&home, "tail visits --type kimberlite.erased -n 1").starts_with("2\t"));
    succeeds(&home, "verify");
    failed(&home.run(&words("verify --local")), 7, &["--signed-checkpoint"]);
}

/// Deletion needs an empty stream and a confirmation, and frees the name.
#[test]
fn erased_streams_can_be_deleted() {
    let home = embedded();
    failed(&home.run(&words("streams delete visits --yes")), 2, &["it has events"]);
    succeeds(&home, "append cart item --create phi --subject shopper");
    succeeds(&home, "erase --subject shopper --reference r --yes");
    failed(&home.run(&words("streams delete cart")), 2, &["--yes"]);
    assert!(succeeds(&home, "streams delete cart --yes").starts_with("deleted stream cart"));
    succeeds(&home, "streams create cart --class non-phi");
    succeeds(&home, "policies set --prefix cart --expire-after 1s --delete-empty --yes");
    wait_until("it is due", || succeeds(&home, "expire --dry-run").contains("to delete: 1\n"));
    assert!(succeeds(&home, "expire --yes").contains("deleted streams: 1\n"));
    succeeds(&home, "verify");
}

/// Commands that would omit expired events need `--skip-expired`.
#[test] // slow
fn commands_work_after_an_expiry() {
    let home = embedded();
    succeeds(&home, "follow --reader slow --limit 1");
    succeeds(&home, "policies set --all --expire-after 1s --yes");
    wait_until("the events are due", || succeeds(&home, "expire --dry-run").contains("expire: 3"));
    failed(&home.run(&["expire"]), 2, &["--yes"]);
    let out = succeeds(&home, "expire --yes");
    assert!(out.contains("reader slow") && out.contains("expired: 3"), "{out}");
    assert!(!has_residue(&home.path("db"), "secret"));
    assert_eq!(succeeds(&home, "read visits --skip-expired"), "");
    home.write("visits.csv", format!("{VISITS}p9,fever\n"));
    succeeds(&home, IMPORT);
    let info = succeeds(&home, "streams info visits");
    assert!(info.contains("events    1\n") && info.contains("expired   3 "), "{info}");
    assert_eq!(succeeds(&home, "streams list").split_whitespace().nth(6), Some("1"));
    let listed = &json_lines(&succeeds(&home, "streams list -f ndjson"))[0];
    assert!(listed["first_offset"] == 3 && listed["next_offset"] == 4, "{listed}");
    let has_new_event = |out: String| out.lines().count() == 1 && out.contains("fever");
    for line in [
        "read visits",
        "read visits --since 1h",
        "read visits --subject p9",
        "export visits",
        "follow --limit 1",
        "follow --reader slow --limit 1",
    ] {
        failed(&home.run(&words(line)), 3, &["visits", "--skip-expired"]);
        assert!(has_new_event(succeeds(&home, &format!("{line} --skip-expired"))), "{line}");
    }
    for line in ["tail visits", "tail visits --since 1h", "read visits --from 3"] {
        assert!(has_new_event(succeeds(&home, line)), "{line}");
    }
    assert_eq!(succeeds(&home, "read visits --to 2 --skip-expired"), "");
    assert!(succeeds(&home, "verify").contains("visits: 4 events (3 expired),"));
}

/// A server compacts on request, also a deleted tenant's events, and knows what is backed up.
#[test] // slow
fn a_server_reports_pending_removals() {
    let home = Home::new();
    let mut config = ServerConfig::development(TOKEN).with_data_dir(home.path("db"));
    config.tenants = vec![1, 2];
    let server = Server::start(with_removal(config)).unwrap();
    let home = imported(Home { address: server.local_addr().to_string(), ..home });
    succeeds(&home, "append notes secret-c --create phi --tenant 2");
    let before = server.engine().position();
    succeeds(&home, "backup copy");
    assert!(succeeds(&home, &format!("{ERASE} --yes")).contains("compaction is pending"));
    failed(&home.run(&words("removals status r1")), 5, &["--now"]);
    succeeds(&home, "backup copy");
    let status = succeeds(&home, "removals status r1 --now");
    let mut lines = Vec::from_iter(status.lines());
    assert_eq!(lines.pop(), Some("request: open"));
    assert!(lines.remove(1).starts_with("  backup generation 1 of "), "{status}");
    assert_eq!(
        lines,
        ["erased: 2, kept: 0", "the database: removed", "backup: has the removal's records"]
    );
    client(&server).delete_tenant(2).unwrap();
    succeeds(&home, "expire --deleted-tenant 2 --yes --now");
    assert!(!has_residue(&home.path("db"), "secret-"));

    let restore = format!("restore copy --at-position {before}");
    assert!(succeeds(&home, &format!("{restore} erased")).contains("reapplied the erasure"));
    succeeds(&home, &format!("{restore} undone --skip-erasures-after {before}"));
    assert_eq!(
        ["erased", "undone"].map(|name| has_residue(&home.path(name), "secret-a")),
        [false, true]
    );
    succeeds(&home, "backup copy --renew now --verify");
    succeeds(&home, "restore copy latest");
    assert!(!has_residue(&home.path("latest"), "secret-"));
}

/// A token that cannot query `_erasures` is told that the request's state is unknown, and why.
#[test]
fn an_unreadable_state_is_unknown() {
    let mut config = ServerConfig::development(TOKEN);
    config.tokens[0].require_actor = true;
    let server = Server::start(with_removal(config)).unwrap();
    let home = Home::of(&server);
    home.write("visits.csv", VISITS);
    succeeds(&home, &format!("{IMPORT} --acting-for ann"));
    succeeds(&home, &format!("{ERASE} --yes --now --acting-for ann"));
    let status = home.run(&words("removals status r1"));
    assert!(status.out.ends_with("request: unknown\n"), "{status:?}");
    assert!(status.err.contains("require_actor"), "{status:?}");
    let status = succeeds(&home, "removals status r1 --acting-for ann");
    assert!(status.ends_with("request: complete\n"), "{status}");
}

/// A request stays open until a reader has shown its notice.
#[test]
fn a_request_waits_for_a_reader() {
    let home = embedded();
    let follow = "follow --reader archive --removal-notices -f raw -l";
    succeeds(&home, &format!("{follow} 3"));
    assert!(succeeds(&home, &format!("{ERASE} --yes")).contains("reader \"archive\" has not"));
    assert!(succeeds(&home, "removals open -f csv").contains(",reader,archive,"));
    failed(&home.run(&words("removals status r1")), 5, &["pending readers: 1"]);
    failed(&home.run(&words("follow --reader archive -l 0")), 2, &["notices"]);
    let notice = succeeds(&home, &format!("{follow} 1"));
    assert!(notice.contains(r#""ranges":[[0,1],[2,3]],"reference":"r1""#), "{notice}");
    assert!(succeeds(&home, "removals status r1").ends_with("request: complete\n"));
}

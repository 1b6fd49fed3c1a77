//! Copies of the folder of a running server, and reading that folder itself.

use kimberlite::DataClass;
use kimberlite_server::{Server, ServerConfig};

use crate::common::{Home, TOKEN, client, exists};

/// A server whose folder is the home's embedded database, with small segments.
fn server_in(home: &Home) -> Server {
    let mut config = ServerConfig::development(TOKEN);
    (config.memory, config.data_dir, config.storage.segment_bytes) =
        (false, home.path("db"), 32 << 20);
    Server::start(config).expect("a server starts")
}

/// `--read-only` reads the folder of a running server, shows the audit record that it cannot store,
/// and refuses what would write.
#[test]
fn the_folder_of_a_running_server_is_read() {
    let home = Home::new();
    let server = server_in(&home);
    let client = client(&server);
    let visits = client.create_stream("visits", DataClass::Phi).unwrap();
    client.append(visits, ["well"]).unwrap();
    assert!(home.run(&["read", "visits"]).err.contains("has this directory open"));
    let flag = home.run(&["read", "visits", "--read-only"]);
    for ran in [flag, home.run(&["read", "visits", "-a", "embedded:db?read_only=true"])] {
        assert!(ran.code == 0 && ran.out.contains("well"), "{ran:?}");
        assert!(ran.err.contains("access_started"), "{ran:?}");
    }
    let address = server.local_addr().to_string();
    for (args, code, words) in [
        (&["append", "visits", "more"][..], 4, "read-only"),
        (&["read", "visits", "--tenant", "2"], 3, "no tenant 2"),
        (&["streams", "create", "a", "--class", "phi", "-a", "embedded:new"], 1, "cannot list"),
        (&["read", "visits", "-a", &address], 2, "needs a directory"),
    ] {
        let ran = home.run(&[args, &["--read-only"]].concat());
        assert!(ran.code == code && ran.err.contains(words), "{args:?}: {ran:?}");
    }
    assert!(!exists(home.path("new")));
}

/// Copies the files that a folder had before `meanwhile` ran, as `cp` does while a server writes.
fn copy(home: &Home, to: &str, meanwhile: impl FnOnce()) {
    let names: Vec<_> =
        home.path("db").read_dir().unwrap().map(|e| e.unwrap().file_name()).collect();
    meanwhile();
    std::fs::create_dir(home.path(to)).unwrap();
    for name in names {
        // Checkpoints and the spare may have vanished.
        let _ = std::fs::copy(home.path("db").join(&name), home.path(to).join(&name));
    }
}

/// A copy whose last segment was completed after the files were listed names the repair. It can be
/// read before that, and after it has all that was acknowledged before, and goes on.
#[test]
fn a_copy_of_a_running_server_is_repaired() {
    let home = Home { address: "embedded:copy".to_string(), ..Home::new() };
    let server = server_in(&home);
    let client = client(&server);
    let visits = client.create_stream("visits", DataClass::NonPhi).unwrap();
    client.append(visits, ["before"]).unwrap();
    copy(&home, "copy", || _ = client.append(visits, [vec![7; 2 << 20]]).unwrap());
    let refused = home.run(&["read", "visits"]);
    assert!(
        refused.code == 7 && refused.err.contains("`kimberlite repair DIRECTORY`"),
        "{refused:?}"
    );
    let shown = home.run(&["read", "visits", "--read-only"]);
    assert!(shown.out.contains("before") && shown.err.contains("only up to"), "{shown:?}");
    assert!(home.ok(&["repair", "copy", "--dry-run"]).contains("would end with position"));
    assert_eq!(home.run(&["read", "visits"]).code, 7);
    assert!(home.ok(&["repair", "copy"]).contains("now ends with position"));
    assert!(home.ok(&["repair", "copy"]).contains("nothing was changed"));
    home.ok(&["append", "visits", "after"]);
    assert!(home.ok(&["verify", "visits"]).contains("2 events"));
    assert!(home.run(&["repair", "db"]).err.contains("has this directory open"));
    assert!(home.run(&["repair", "typo"]).code == 1 && !exists(home.path("typo")));
}

/// Damage that the database opens around is only listed, unless the log is to end there. What is
/// set aside then is named and kept.
#[test]
fn a_repair_gives_nothing_up_unasked() {
    let home = Home::new();
    home.ok(&["streams", "create", "visits", "--class", "non-phi"]);
    ["first", "second", "third"]
        .iter()
        .for_each(|event| drop(home.ok(&["append", "visits", event])));
    let segment = "segment-00000000000000000001";
    let mut bytes = home.file(&format!("db/{segment}"));
    let at = bytes.windows(6).position(|window| window == b"second").unwrap();
    bytes[at] ^= 1;
    home.write(&format!("db/{segment}"), &bytes);
    let listed = home.run(&["repair", "db"]);
    assert!(listed.code == 7 && listed.out.contains(segment), "{listed:?}");
    assert!(listed.err.contains("--from") && home.file(&format!("db/{segment}")) == bytes);
    let kept = format!("set-aside-1-{segment}");
    let repaired = home.run(&["repair", "db", "--at-first-damage"]);
    assert!(repaired.code == 0 && repaired.out.contains(&kept), "{repaired:?}");
    assert!(repaired.err.contains("warning: unreadable entries: "), "{repaired:?}");
    assert!(home.file(&format!("db/{kept}")) == bytes);
    assert!(home.ok(&["verify", "visits"]).contains("1 events"));
}

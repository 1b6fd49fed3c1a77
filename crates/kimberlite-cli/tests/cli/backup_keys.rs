//! The key options of `backup`, `restore` and `repair`.

use std::io::{BufRead, BufReader};
use std::time::Duration;

use kimberlite::ErrorCode;
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::wait_until;

use crate::backup::visits;
use crate::common::{CommandResult, Home, TOKEN, client, dead_address, failed, server};

fn run(home: &Home, line: &str) -> CommandResult {
    home.run(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn ok(home: &Home, line: &str) -> String {
    let result = run(home, line);
    assert_eq!(result.code, 0, "{result:?}");
    result.out
}

/// An encrypted server is copied only by a program that knows it and is told how, and each command
/// keeps the backup's keys apart from the directory's.
#[test] // slow
fn an_encrypted_server_is_backed_up_restored_and_repaired() {
    let mut home = Home::new();
    ok(&home, "key new data.keys");
    ok(&home, "key new backup.keys");
    let mut settings = ServerConfig::development(TOKEN).with_data_dir(home.path("db"));
    settings.encryption.key_file = home.path("data.keys");
    let server = Server::start(settings).unwrap();
    home.address = server.local_addr().to_string();
    ok(&home, "append visits first --create phi");
    let expected = visits(&home, &home.address);
    assert_eq!(client(&server).read_log(1, 0, 0).unwrap_err().code, ErrorCode::VersionMismatch);
    for (line, words) in [
        ("backup backup", "--plaintext"),
        ("backup backup --plaintext --key-file backup.keys", "cannot be used with"),
        ("backup backup --plaintext --data-key-file data.keys", "embedded:DIRECTORY"),
        ("backup backup --key-command 'cat", "not closed"),
        ("backup backup --renew soon", "--renew"),
    ] {
        failed(&run(&home, line), 2, &[words]);
    }
    assert!(!home.path("backup").exists());
    home.ok(&["backup", "backup", "--verify", "--key-command", "sh -c 'cat \"backup.keys\"' ''"]);
    server.shutdown(Duration::from_secs(1)).unwrap();
    ok(&home, "backup backup -a embedded:db?key_file=data.keys --key-file backup.keys --renew now");
    ok(&home, "backup plain -a embedded:db --data-key-file data.keys --plaintext");
    let listing = ok(&home, "backup backup --list");
    assert!(listing.contains("needed") && listing.ends_with("/0000000001\n"), "{listing}");

    std::fs::remove_file(home.path("db/segment-00000000000000000001")).unwrap();
    for (line, words) in [
        ("restore backup new", "--key-file"),
        ("restore backup new --key-file data.keys", "add that key"),
        ("backup . --key-file backup.keys", "inside"),
        ("repair db --from backup --key-file backup.keys", "--data-key-file"),
        ("repair db", "--data-key-file"),
    ] {
        let result = run(&home, line);
        assert!(result.code != 0 && result.err.contains(words), "{line}: {result:?}");
    }
    let (backup, data) = ("--key-file backup.keys", "--data-key-file data.keys");
    for (line, address) in [
        (format!("repair db --from backup {backup} {data}"), "db?key_file=data.keys"),
        (format!("restore backup a {backup}"), "a?key_file=backup.keys"),
        (format!("repair a {backup}"), "a?key_file=backup.keys"),
        (format!("restore backup b {backup} --plaintext --generation 1"), "b"),
        (format!("restore plain c {data}"), "c?key_file=data.keys"),
    ] {
        ok(&home, &line);
        assert_eq!(visits(&home, &format!("embedded:{address}")), expected);
    }
}

/// A directory whose keys come only from commands can be written, read, signed and converted.
#[test]
fn key_commands_replace_key_files() {
    let mut home = Home::new();
    home.address = "embedded:db".to_string();
    ok(&home, "key new data.keys");
    ok(&home, "key new --signing clinic.example/db sign.key");
    let (data, signing) =
        ("--data-key-command=cat data.keys", "--signing-key-command=cat sign.key");
    home.ok(&["append", "visits", "first", "--create", "phi", data]);
    failed(&run(&home, "read visits"), 4, &["key"]);
    assert!(ok(&home, "read visits --data-key-file data.keys --read-only").contains("first"));
    assert!(home.ok(&["sign", data, signing]).contains("clinic.example/db"));
    home.ok(&["key", "convert", "db", "--data-key-command=cat data.keys"]);
    assert!(
        home.ok(&["key", "status", "db", "--data-key-command=cat data.keys"]).contains("current")
    );
    failed(&home.run(&["read", "visits", "-a", "memory:", data]), 2, &["embedded:DIRECTORY"]);
}

/// A continuous backup survives an unusable key list, and then moves to a rotated key, which alone
/// restores it.
#[test] // slow
fn a_continuous_backup_applies_a_rotated_key() {
    for option in ["--key-file=backup.keys", "--key-command=cat backup.keys"] {
        let server = server();
        let home = Home::of(&server);
        ok(&home, "key new old.keys");
        ok(&home, "key new new.keys");
        home.write("backup.keys", home.file("old.keys"));
        ok(&home, "append visits first --create non-phi");
        let mut follower = home.spawn(&["backup", "backup", "-f", "--every=2ms", option]);
        wait_until("the first run", || server.engine().backup_progress().is_some());
        let mut notes = BufReader::new(follower.stderr.take().unwrap()).lines();
        let mut replace = |keys: Vec<u8>, words| {
            home.write("backup.keys", keys);
            assert!(notes.any(|line| line.unwrap().contains(words)), "{words}");
        };
        replace(b"no key".into(), "still uses the key");
        replace([home.file("new.keys"), home.file("old.keys")].concat(), "keys have changed");
        ok(&home, "append visits last");
        let last = server.engine().position();
        wait_until("the backup catches up", || {
            server.engine().backup_progress().is_some_and(|backup| backup.position >= last)
        });
        follower.kill().and_then(|()| follower.wait()).unwrap();
        ok(&home, "restore backup new --key-file new.keys --plaintext");
        assert_eq!(visits(&home, "embedded:new"), visits(&home, &home.address));
    }
}

/// No file with credentials is read without a limit.
#[cfg(unix)]
#[test]
fn endless_credential_files_are_rejected() {
    let (home, address) = (Home::new(), dead_address());
    for option in ["--token-file", "--tls-ca", "--key-file"] {
        let result = run(&home, &format!("backup backup -a tls://{address} {option} /dev/zero"));
        assert!(result.code != 0 && result.err.contains("exceeds the limit"), "{result:?}");
    }
}

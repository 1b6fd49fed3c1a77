//! The account and the systemd unit that the packages install.

use std::process::Command;

const ACCOUNT: &str = include_str!("../../../../packaging/server/account.sh");
const UNIT: &str = include_str!("../../../../packaging/server/kimberlite.service");

fn values(key: &str) -> Vec<&'static str> {
    let lines = UNIT.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    lines.flat_map(str::split_whitespace).collect()
}

/// The service waits for the clock, and has a writable home outside the data directory.
#[test]
fn the_unit_has_a_clock_and_its_own_home() {
    assert!(["After", "Wants"].iter().all(|key| values(key).contains(&"time-sync.target")));
    let home = ACCOUNT.lines().find_map(|line| line.strip_prefix("home=/var/lib/")).unwrap();
    assert_eq!(values("Environment"), [format!("HOME=/var/lib/{home}")]);
    assert_eq!(values("StateDirectory"), ["kimberlite", home]);
    let marker = format!("/var/lib/{home}/database-marker");
    assert!(values("ExecStart").ends_with(&["--database-marker", marker.as_str()]));
}

/// A start never creates a database, even with an earlier package's configuration, and `init` finds
/// the unit's marker in the packaged one. No part of a package runs `init`.
#[test]
fn only_the_operator_creates_a_database() {
    let config = include_str!("../../../../packaging/server/kimberlite.toml");
    let config = kimberlite_server::ServerConfig::from_toml(config).unwrap();
    let start = values("ExecStart");
    assert!(start.contains(&"--config"));
    assert_eq!(config.database_marker.to_str(), start.last().copied());
    let postinst = include_str!("../../../../packaging/server/deb/postinst");
    let spec = include_str!("../../../../packaging/server/kimberlite.spec");
    for script in [UNIT, ACCOUNT, postinst, spec] {
        assert!(!script.split_whitespace().any(|word| word == "init"), "{script}");
    }
}

/// An upgrade moves credentials out of the data directory, overwrites none, and succeeds although
/// the account is in use. Functions replace the account tools, which need root.
#[test]
fn an_upgrade_moves_the_home() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    for name in ["/.aws/credentials", "/.audited-tokens", "/.vault-token", "-home/.vault-token"] {
        let file = path(&format!("kimberlite{name}"));
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, name).unwrap();
    }
    let tools = "getent() { echo kimberlite:x:9:9::/var/lib/kimberlite:/bin/false; }\n\
                 usermod() { echo \"tried $*\"; return 8; }\n";
    let script = format!("{tools}{ACCOUNT}").replace("/var/lib/", "./");
    let ran = Command::new("sh").args(["-ec", &script]).current_dir(&root).output().unwrap();
    let said = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
    assert!(ran.status.success(), "{said}");
    for words in ["tried --home ./kimberlite-home", "run: usermod", ".vault-token may contain"] {
        assert!(said.contains(words), "{said}");
    }
    assert!(path("kimberlite-home/.aws/credentials").exists() && !path("kimberlite/.aws").exists());
    assert!(path("kimberlite/.audited-tokens").exists());
    assert_eq!(std::fs::read(path("kimberlite-home/.vault-token")).unwrap(), b"-home/.vault-token");
}

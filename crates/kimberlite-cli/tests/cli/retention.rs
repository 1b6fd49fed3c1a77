//! The commands `holds` and `policies`.

use crate::common::{Home, failed, words};

fn home() -> Home {
    let home = Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() };
    home.ok(&words("streams create trades --class phi"));
    home
}

/// Placing a hold needs no flag, but releasing it does. An empty subject is not a wider hold.
#[test]
fn holds_are_placed_listed_and_released() {
    let home = home();
    home.ok(&words("append trades sale --subject client/9"));
    home.ok(&words("holds place case-12 --stream trades --subject client/9 --address embedded:db"));
    failed(&home.run(&words("holds place case-13 --subject ")), 2, &["subject"]);
    assert!(home.ok(&words("holds -f csv")).contains("case-12,trades,client/9,local,20"));
    let denied = home.run(&words("holds release case-12 --address embedded:db"));
    failed(&denied, 4, &["allow_removal=true"]);
    assert_eq!(home.ok(&words("holds release case-12")), "released hold case-12\n");
    failed(&home.run(&words("holds release case-12")), 3, &["case-12"]);
}

/// A lock needs confirmation and an explicit scope, and cannot be shortened afterwards.
#[test]
fn a_lock_is_confirmed_and_permanent() {
    let home = home();
    let set = |more: &str| home.run_with(&words(&format!("policies set --locked {more}")), b"y\n");
    failed(&set("--all --keep-for 6y"), 2, &["--yes"]);
    failed(&set("--keep-for 6y --yes"), 2, &["--all"]);
    failed(&set("--all --keep-for 6m --yes"), 2, &["184d"]);
    let dry = set("--prefix tr --keep-for 6y --dry-run").out;
    assert_eq!(dry, "dry run: keep for 2192d, locked; matching streams: 1\n");
    home.ok(&words("policies set --all --keep-for 1d"));
    failed(&home.run(&words("policies set --all --keep-for 1h")), 2, &["shortens", "--yes"]);
    home.ok(&words("policies set --all --keep-for 0 --yes"));
    assert_eq!(home.ok(&words("policies -f ndjson")), "");
    assert_eq!(set("--stream trades --keep-for 6y --yes").code, 0);
    failed(&set("--stream trades --keep-for 2191d --yes"), 6, &["RETAINED", "2192"]);
    assert!(home.ok(&words("policies -f csv")).contains("trades,,2192"));
}

/// A prefix that was written as a pattern is rejected, and one that ends with a digit gets a
/// warning, because it matches longer numbers too.
#[test]
fn a_pattern_as_a_prefix_is_reported() {
    let home = home();
    let set = |prefix| home.run(&["policies", "set", "--prefix", prefix, "--keep-for", "6y"]).err;
    failed(&home.run(&words("policies set --prefix tr* --keep-for 6y")), 2, &["not a pattern"]);
    assert!(set("ward/1").contains("also matches longer numbers"));
    assert_eq!(set("tr") + &set("future-") + &set("ward/1/"), "");
}

/// Neither expiry nor a lock reaches another ward by accident, even with `--yes`.
#[test]
fn a_permanent_policy_does_not_extend_to_longer_numbers() {
    let home = home();
    let set = |more: &str| home.run(&words(&format!("policies set --yes --prefix {more}")));
    for stream in ["Ward/10", "ward/2"] {
        home.ok(&["streams", "create", stream, "--class", "phi"]);
    }
    for settings in ["--expire-after 1y", "--keep-for 1y --locked"] {
        failed(&set(&format!("ward/1 {settings}")), 2, &["\"Ward/10\"", "--longer-numbers"]);
    }
    assert_eq!(home.ok(&words("policies -f ndjson")), "");
    assert_eq!(set("ward/2 --expire-after 1y").code, 0);
    let confirmed = set("ward/1 --expire-after 1y --longer-numbers");
    assert_eq!((confirmed.code, confirmed.err.as_str()), (0, ""));
}

/// A table shows a short period in seconds, and CSV keeps the number of days.
#[test]
fn short_periods_are_listed_in_seconds() {
    let home = home();
    home.ok(&words("policies set --all --keep-for 12h"));
    assert!(home.ok(&["policies"]).contains(" 43200s "));
    assert_eq!(home.ok(&words("policies -f csv")).lines().nth(1), Some(",,0.5,0,0.0,0,0"));
}

/// Expiry needs confirmation, and setting one period keeps the other.
#[test]
fn settings_are_merged() {
    let home = home();
    home.ok(&words("policies set --all --keep-for 1d"));
    failed(&home.run(&words("policies set --all")), 2, &["--expire-after"]);
    failed(&home.run(&words("policies set --all --expire-after 2d")), 2, &["--yes"]);
    home.ok(&words("policies set --all --expire-after 2d --whole-stream --yes"));
    home.ok(&words("policies set --all --pack-blocks"));
    assert_eq!(home.ok(&words("policies -f csv")).lines().nth(1), Some(",,1.0,0,2.0,1,1"));
    home.ok(&words("policies set --all --expire-after 2d --delete-empty --yes"));
    home.ok(&words("policies set --all --expire-after 3d --yes"));
    assert_eq!(home.ok(&words("policies -f csv")).lines().nth(1), Some(",,1.0,0,3.0,1,1,1"));
    home.ok(&words("policies set --all --replace --yes"));
    assert_eq!(home.ok(&words("policies -f ndjson")), "");
}

/// A quota takes units, shows in the list and rejects appends. Zero does not remove it by mistake.
#[test]
fn quotas_are_set_listed_and_cleared() {
    let home = home();
    assert_eq!(home.ok(&words("quotas set 1 2KiB")), "tenant 1 uses 0 of 2048 bytes\n");
    assert_eq!(home.ok(&words("quotas -f csv")), "tenant,used_bytes,quota_bytes\r\n1,0,2048\r\n");
    let append = format!("append trades {}", "x".repeat(3_000));
    assert!(home.run(&words(&append)).err.contains("quota of 2048 bytes"));
    for size in ["0", "1.5GB", "5XB", "GB", "99999999999TB"] {
        failed(&home.run(&["quotas", "set", "1", size]), 2, &["500MB"]);
    }
    assert_eq!(home.ok(&words("quotas clear 1")), "tenant 1 uses 0 bytes and has no quota\n");
    home.ok(&words(&append));
}

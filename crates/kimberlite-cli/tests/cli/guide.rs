//! Runs the examples of the guides, which are cut from examples/cli.

use std::path::Path;
use std::process::Command;

use crate::common::{BINARY, Home, ran};

/// Runs a script that must succeed, and returns its output.
#[cfg(unix)]
fn run_script(name: &str) -> String {
    let home = Home::new();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/cli").join(name);
    let mut command = Command::new("sh");
    command.arg("-eu").arg(script);
    home.environment(&mut command);
    let bin = Path::new(BINARY).parent().expect("a folder").display().to_string();
    let path = format!("{bin}:{}", std::env::var("PATH").unwrap_or_default());
    let ran = ran(command.env("PATH", path).output().expect("sh runs"));
    assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{}", ran.out);
    ran.out
}

/// The whole script succeeds and prints the expected results.
#[cfg(unix)]
#[test] // slow
fn the_tour_runs() {
    let out = run_script("tour.sh");
    for words in [
        "check-up",
        "\"reason\":\"fracture\"",
        "ok   visits: 5 events",
        "exported: 5",
        "Zoë",
        "subject=patient/7",
        "orders: 1 event at offset 1",
        "acting_for=dr-lee\tpurpose=treatment",
        "deleted reader billing",
    ] {
        assert!(out.contains(words), "{words}: {out}");
    }
}

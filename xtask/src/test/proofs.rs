//! Checks signed checkpoints and proofs with independent implementations of their formats.

use std::path::Path;

use crate::process::{run, target, words};
use crate::{go, native};

const TORCHWOOD: &str = "v0.11.0";

/// Go's `sumdb/note` and `sumdb/tlog`.
pub fn test(root: &Path) -> Result<(), String> {
    go_test(root, "")
}

/// Also litewitness and `transparency-dev/formats`.
pub fn witnesses(root: &Path) -> Result<(), String> {
    for program in ["litewitness", "witnessctl"] {
        let package = format!("filippo.io/torchwood/cmd/{program}@{TORCHWOOD}");
        run(go::plain(root, ["install", &package]).env("GOBIN", target(root).join("tools/bin")))?;
    }
    go_test(root, "witnesses")
}

fn go_test(root: &Path, tags: &str) -> Result<(), String> {
    run(go::plain(
        &root.join("reliability/proofs"),
        words!("test -count=1 -vet=all -tags={tags} ."),
    )
    .env("GOBIN", target(root).join("tools/bin"))
    .env("KIMBERLITE_CLI", native::build_program(root, "kimberlite")?))
}

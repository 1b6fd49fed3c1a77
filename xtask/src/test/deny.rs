//! Dependencies: cargo-deny checks licences, sources and bans against deny.toml.
//!
//! Advisories are left to the hosted workflow: they need a database from the network, and would
//! make a test fail that passed before.

use std::path::Path;

use crate::process::{cmd, exists, run};
use crate::tools;

const CARGO_DENY: &str = "0.19.0";

/// Checks the lock file, with conda-forge's build of the tool where micromamba is installed.
pub fn check(root: &Path) -> Result<(), String> {
    let tool = if exists("micromamba") {
        tools::from_conda(root, &[&format!("cargo-deny={CARGO_DENY}")])?.join("bin/cargo-deny")
    } else {
        tools::installed(root, "cargo-deny", CARGO_DENY, &tools::QUICKLY_BUILT)?
    };
    // The many warnings, such as those about two versions of one crate, do not affect the result.
    let mut deny = cmd!("{tool} --locked --all-features --log-level error");
    run(deny.args(["check", "licenses", "bans", "sources"]).current_dir(root))
}

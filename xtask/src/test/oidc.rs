//! Tests single sign-on against the provider in test-fixtures/oidc.

use std::path::Path;

use crate::once::once;
use crate::process::run;
use crate::{rust, typescript};

const PACKAGE: &str = "test-fixtures/oidc";

/// Runs the Rust tests that plain `cargo test` ignores because they need Node.
pub fn test(root: &Path) -> Result<(), String> {
    install(root)?;
    rust::run(&rust::build(root, &["--test", "client"])?, &["oidc::", "--include-ignored"])
}

/// Type-checks the provider's script.
pub fn lint(root: &Path) -> Result<(), String> {
    install(root)?;
    run(typescript::script(&root.join(PACKAGE), "check"))
}

fn install(root: &Path) -> Result<(), String> {
    once("oidc provider", || typescript::install(&root.join(PACKAGE)))
}

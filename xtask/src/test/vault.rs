//! Runs the test of `key_command`, which starts a Vault server.

use std::path::Path;

use crate::process::{cargo, path_with, run, words};
use crate::tools::from_conda;

pub fn test(root: &Path) -> Result<(), String> {
    let path = path_with(&[from_conda(root, &["vault"])?.join("bin")])?;
    let test = words!("test --workspace --test cli -- --ignored vault::");
    run(cargo(root, test).env("PATH", path))
}

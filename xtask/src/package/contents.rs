//! What several packages hold.

use std::path::Path;

use crate::files;
use crate::process::{cmd, quiet};

/// An SDK's README for those who have no repository: its links lead to the public one.
pub fn readme(from: &Path, to: &Path) -> Result<(), String> {
    let text = files::read(&from.join("README.md"))?;
    let public = concat!("](", env!("CARGO_PKG_REPOSITORY"), "/blob/main/");
    files::write(&to.join("README.md"), &text.replace("](../../", public))
}

/// Copies a library without the names that only debuggers read. This machine's `strip` cannot read
/// those of other platforms, which are built without such names.
pub fn copy_stripped(from: &Path, to: &Path) -> Result<(), String> {
    files::copy(from, to)?;
    if cfg!(target_os = "linux") {
        let _ = quiet(cmd!("strip --strip-unneeded {to}"));
    }
    Ok(())
}

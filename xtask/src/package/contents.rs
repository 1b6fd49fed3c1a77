//! What several packages hold.

use std::path::Path;

use super::notices;
use crate::cross::Artifact;
use crate::files;
use crate::targets::Target;

/// The file with the notices of others' code in a package.
pub const NOTICES: &str = "THIRD-PARTY-NOTICES.txt";

/// An SDK's README for those who have no repository: its links lead to the public one.
pub fn readme(from: &Path, to: &Path) -> Result<(), String> {
    let text = files::read(&from.join("README.md"))?;
    let public = concat!("](", env!("CARGO_PKG_REPOSITORY"), "/blob/main/");
    files::write(&to.join("README.md"), &text.replace("](../../", public))
}

/// The notices of what an artifact has inside on a platform.
pub fn notices_of(root: &Path, artifact: Artifact, target: &Target) -> Result<String, String> {
    notices::text(root, artifact.crates(), &target.triple)
}

/// Writes our licence and those notices into a folder.
pub fn licences(root: &Path, artifact: Artifact, target: &Target, to: &Path) -> Result<(), String> {
    files::copy(&root.join("LICENSE"), &to.join("LICENSE"))?;
    files::write(&to.join(NOTICES), &notices_of(root, artifact, target)?)
}

//! What several packages hold.

use std::path::Path;

use xtask::files;
use xtask::native::Artifact;
use xtask::targets::Target;

use super::{VERSION, notices};

/// The file with the notices of others' code in a package.
pub const NOTICES: &str = "THIRD-PARTY-NOTICES.txt";

/// Writes the README of a folder such as `sdks/go` for those who have no repository.
pub fn readme(root: &Path, folder: &str, to: &Path) -> Result<(), String> {
    let text = files::read(&root.join(folder).join("README.md"))?;
    files::write(&to.join("README.md"), &with_public_links(&text, folder))
}

/// Links out of a folder on the second level lead to this version in the public repository.
pub fn with_public_links(text: &str, folder: &str) -> String {
    let public = &format!("]({}/blob/v{VERSION}/", env!("CARGO_PKG_REPOSITORY"));
    let parent = folder.split('/').next().unwrap_or_default();
    text.replace("](../../", public).replace("](../", &format!("{public}{parent}/"))
}

/// The notices of what a package with an artifact holds on a platform.
pub fn notices_of(root: &Path, artifact: Artifact, target: &Target) -> Result<String, String> {
    notices::text(root, artifact.packaged_crates(), &target.triple)
}

/// Writes our licence and those notices into a folder.
pub fn licences(root: &Path, artifact: Artifact, target: &Target, to: &Path) -> Result<(), String> {
    files::copy(&root.join("LICENSE"), &to.join("LICENSE"))?;
    files::write(&to.join(NOTICES), &notices_of(root, artifact, target)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_out_of_a_package_lead_to_the_repository() {
        let text = with_public_links("[a](../../docs/a.md) [b](../c/README.md) [c](#c)", "sdks/go");
        let text = text.replace(&format!("{}/blob/v{VERSION}", env!("CARGO_PKG_REPOSITORY")), "");
        assert_eq!(text, "[a](/docs/a.md) [b](/sdks/c/README.md) [c](#c)");
    }
}

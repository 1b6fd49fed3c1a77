//! How errors name a file of credentials. A key or a token is easily given in place of its path.

use std::path::Path;

use kimberlite_wire::secrets::{HIDDEN, may_be_secret};

/// A token that someone has chosen need not look random. File names this long have an extension.
const MIN_TOKEN_BYTES: usize = 20;

/// The path as a message may show it. The part that does not exist is hidden if it may be a secret.
#[doc(hidden)]
pub fn shown_path(path: &Path) -> String {
    let exists = |ancestor: &&Path| ancestor.symlink_metadata().is_ok();
    let existing = path.ancestors().find(exists).unwrap_or(Path::new(""));
    let missing = path.strip_prefix(existing).unwrap_or(path).to_string_lossy();
    let name = missing.rsplit(std::path::is_separator).next().unwrap_or_default();
    let is_token = name.len() >= MIN_TOKEN_BYTES && !name.contains('.');
    if is_token || missing.contains("PRIVATE+KEY+") || may_be_secret(&missing) {
        let shown = existing.join(HIDDEN);
        return format!("{} (it looks like a key or a token, not a path)", shown.display());
    }
    path.display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Existing files and mistyped names are shown, but secrets are not, even after a directory.
    #[test]
    fn only_secrets_are_hidden() {
        let directory = tempfile::tempdir().unwrap();
        let random = "q7Zr2LwX9fKd/4TnB8vYc1HsM6pJ3aGe5UoN0xRiW/E=";
        let existing = directory.path().join(random.replace('/', "_"));
        std::fs::write(&existing, "").unwrap();
        for path in [existing, directory.path().join("secrets/kimberlite/production-server.key")] {
            assert_eq!(shown_path(&path), path.display().to_string());
        }
        for secret in [random, "correct-horse-battery-staple", "-----BEGIN X-----\nAQID.pem"] {
            for path in [secret.into(), directory.path().join(secret)] {
                let shown = shown_path(&path);
                assert!(shown.contains(HIDDEN) && !shown.contains(&secret[..8]), "{shown}");
            }
        }
    }
}

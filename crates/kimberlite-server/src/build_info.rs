//! The version and the commit of the running program.

use std::sync::OnceLock;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Programs supply the commit, so that this library does not depend on the state of a repository.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit that the program was compiled from, for the metrics of its servers. Returns
/// the text that follows the program's name in `--version`.
#[doc(hidden)]
pub fn register_commit(commit: &'static str) -> &'static str {
    static TEXT: OnceLock<String> = OnceLock::new();
    TEXT.get_or_init(|| version_text(COMMIT.get_or_init(|| commit)))
}

/// Returns the program's commit, which is empty if it is unknown.
pub(crate) fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}

/// Scripts take the version from the second word of `--version`, or from the last, so the text
/// starts and ends with it.
fn version_text(commit: &str) -> String {
    if commit.is_empty() {
        return VERSION.into();
    }
    format!("{VERSION} (commit {commit}), engine {VERSION}")
}

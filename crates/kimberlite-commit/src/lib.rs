//! The Git commit that a Kimberlite program is compiled from. This crate is internal.
//!
//! A build script would have to watch the repository, and Cargo would then recompile the server's
//! library and its dependents after every commit. A macro runs whenever its caller is compiled, and
//! Cargo compiles a program whenever any of its sources has changed. In a program's own crate, the
//! result therefore always describes the code that the program contains.
#![forbid(unsafe_code)]

use std::path::Path;
use std::process::Command;

use proc_macro::TokenStream;

/// Names the commit explicitly, for packages and for sources without a repository.
const VARIABLE: &str = "KIMBERLITE_COMMIT";

/// Git's own abbreviations depend on the size of the clone, which would make builds irreproducible.
const DIGITS: usize = 8;

const DIRTY: &str = "-dirty";

/// Expands to a `&'static str`: the abbreviated commit, followed by `-dirty` if tracked files
/// differ from it. The string is empty if the commit is unknown.
///
/// Call it only in a binary crate. A library is not recompiled when its callers change.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let package = std::env::var_os("CARGO_MANIFEST_DIR");
    let commit = match std::env::var(VARIABLE) {
        Ok(value) if value.is_empty() => Some(value),
        Ok(value) => abbreviate(&value),
        Err(_) => Some(package.and_then(|path| of_checkout(path.as_ref())).unwrap_or_default()),
    };
    let code = match commit {
        // `option_env!` makes Cargo recompile the caller when the variable changes.
        Some(commit) => format!("{{ let _ = option_env!({VARIABLE:?}); {commit:?} }}"),
        None => format!(
            "compile_error!(\"{VARIABLE} must be empty, or a commit hash of at least {DIGITS} \
             hexadecimal digits, optionally followed by {DIRTY}\")"
        ),
    };
    code.parse().expect("the generated code is valid")
}

/// Shortens a hash and keeps its `-dirty` suffix. Returns `None` if the text is not a hash.
fn abbreviate(text: &str) -> Option<String> {
    let hash = text.strip_suffix(DIRTY).unwrap_or(text);
    let is_hash = hash.len() >= DIGITS && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| hash[..DIGITS].to_ascii_lowercase() + &text[hash.len()..])
}

/// Returns the commit of the checkout that has this package in its directory `crates`.
fn of_checkout(package: &Path) -> Option<String> {
    let root = package.parent().filter(|parent| parent.ends_with("crates"))?.parent()?;
    let git = |arguments: &[&str]| {
        // Without `--git-dir`, Git would find an unrelated repository around an unpacked archive.
        let mut git = Command::new("git");
        git.args(["--git-dir=.git", "--work-tree=.", "--no-optional-locks"]).args(arguments);
        // Git sets this variable for its hooks, which may run a build.
        let output = git.env_remove("GIT_INDEX_FILE").current_dir(root).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    };
    git(&["ls-files", "--error-unmatch", &format!("crates/{}", package.file_name()?.to_str()?)])?;
    let is_clean = git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty();
    let commit = abbreviate(git(&["rev-parse", "HEAD"])?.trim())?;
    Some(if is_clean { commit } else { commit + DIRTY })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn git(directory: &Path, arguments: &str) -> String {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=test", "-c", "user.email=test@example.com"]);
        git.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        let output = git.args(arguments.split(' ')).current_dir(directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn write(root: &Path, package: &str, text: &str) {
        fs::create_dir_all(root.join(package)).unwrap();
        fs::write(root.join(package).join("Cargo.toml"), text).unwrap();
    }

    /// Commits all files, and returns the first digits of the commit.
    fn commit_all(root: &Path) -> String {
        git(root, "add --all");
        git(root, "commit --message=change");
        git(root, "rev-parse HEAD")[..DIGITS].into()
    }

    /// A checkout and its worktree each report their own commit and their own uncommitted changes.
    #[test]
    fn a_checkout_reports_its_commit() {
        let directory = tempfile::tempdir().unwrap();
        let (main, linked) = (directory.path().join("main"), directory.path().join("linked"));
        let found = || [&main, &linked].map(|root| of_checkout(&root.join("crates/cli")).unwrap());
        write(&main, "crates/cli", "first");
        git(&main, "init");
        let first = commit_all(&main);
        git(&main, "worktree add ../linked");
        fs::write(main.join("untracked"), "").unwrap();
        assert_eq!(found(), [first.as_str(); 2]);
        write(&linked, "crates/cli", "second");
        assert_eq!(found(), [first.clone(), format!("{first}-dirty")]);
        let second = commit_all(&linked);
        assert_eq!(found(), [first, second]);
    }

    /// Archives and vendored crates have no commit, even inside another project's repository.
    #[test]
    fn another_repository_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        git(root, "init");
        write(root, "archive/crates/cli", "");
        write(root, "vendor/cli", "");
        commit_all(root);
        write(root, "crates/untracked", "");
        for package in ["archive/crates/cli", "vendor/cli", "crates/untracked"] {
            assert_eq!(of_checkout(&root.join(package)), None, "{package}");
        }
    }

    /// The variable must hold a hash, because its value goes into logs and metrics.
    #[test]
    fn only_hashes_are_accepted() {
        assert_eq!(abbreviate("0123ABCD4567").as_deref(), Some("0123abcd"));
        assert_eq!(abbreviate("0123abcd4567-dirty").as_deref(), Some("0123abcd-dirty"));
        for text in ["0123abc", "main", "0123abcd\n", "0123abcé", "-dirty"] {
            assert_eq!(abbreviate(text), None, "{text}");
        }
    }
}

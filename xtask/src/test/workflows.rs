//! The hosted workflows: actionlint checks their keys, expressions, runners and the inputs of their
//! actions, and ShellCheck their commands and scripts.

use std::path::Path;

use crate::process::{cmd, run, target};
use crate::{files, go};

const ACTIONLINT: &str = "github.com/rhysd/actionlint/cmd/actionlint@v1.7.12";

pub fn check(root: &Path) -> Result<(), String> {
    let tools = target(root).join("tools/bin");
    run(go::plain(root, ["install", ACTIONLINT]).env("GOBIN", &tools))?;
    // No workflow has a step in Python.
    run(cmd!("{tools}/actionlint -pyflakes=").current_dir(root))?;
    let mut scripts = files::inside(&root.join(".github/scripts"), ".sh")?;
    scripts.extend(files::inside(&root.join("packaging"), ".sh")?);
    scripts.extend(files::inside(&root.join(".ci"), "")?);
    run(cmd!("shellcheck {scripts...}"))
}

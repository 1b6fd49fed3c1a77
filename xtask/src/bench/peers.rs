//! The other databases that `cargo xtask bench --peers` measures: where they come from.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::files;
use crate::process::{cmd, exists, run, target};

/// The version of nats-server that is built where none is installed.
const NATS: &str = "github.com/nats-io/nats-server/v2@v2.15.2";

/// Installs what is missing and builds the program that measures; returns its path.
pub fn build(root: &Path) -> Result<PathBuf, String> {
    if !exists("go") {
        return Err("the peers are measured by a Go program: install Go 1.27 or newer".into());
    }
    let has_postgres = exists("initdb") || Path::new("/usr/lib/postgresql").is_dir();
    if !(has_postgres && exists("etcd")) {
        if !exists("apt-get") {
            return Err("install PostgreSQL and etcd: they are measured too".into());
        }
        run(cmd!("apt-get install --yes --quiet=2 postgresql etcd-server"))?;
    }
    let tools = tools(root);
    files::create(&tools)?;
    if !exists("nats-server") && !tools.join("nats-server").is_file() {
        run(Command::new("go").args(["install", NATS]).env("GOBIN", &tools))?;
    }
    run(cmd!("go build -o {tools}/peers .").current_dir(root.join("benches/peers")))?;
    Ok(tools.join("peers"))
}

/// The folder of what is built here.
pub fn tools(root: &Path) -> PathBuf {
    target(root).join("tools")
}

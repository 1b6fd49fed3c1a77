//! Go: the module with its libraries is a tagged commit in a repository of its own.

use std::path::Path;
use std::process::Command;

use base64::prelude::*;
use xtask::files;
use xtask::go::OTEL_MODULE;
use xtask::process::{Arguments, command, quiet, words};

use super::{Found, Release, Step, VERSION, archive, inventory};
use crate::package::go::MODULE;

pub fn step(release: &Release) -> Result<Step<'_>, String> {
    let (folder, name) = (release.staging.join("go"), format!("{MODULE}@v{VERSION}"));
    let module = release.names.of_last(MODULE);
    for mut entry in archive::read(&release.packages.path(&inventory::go_archive()))? {
        entry.replace(MODULE, &module, usize::MAX);
        let path = entry.path.strip_prefix(&format!("{name}/"));
        let path = folder.join(path.ok_or_else(|| format!("{} is not of {name}", entry.path))?);
        path.parent().map_or(Ok(()), files::create)?;
        std::fs::write(&path, entry.bytes).map_err(files::named(&path))?;
    }
    // The nested module has only sources, and a tag of its own on the same commit.
    files::copy_tracked(&release.root.join("sdks/go"), &[OTEL_MODULE], &folder)?;
    for path in files::below(&folder.join(OTEL_MODULE), "", &[]) {
        files::write(&path, &files::read(&path)?.replace(MODULE, &module))?;
    }
    // Without a parent: nobody fetches the libraries of earlier versions along with it.
    for arguments in [
        words!("init --quiet"),
        words!("-c core.autocrlf=false add --all --force"),
        words!("commit --quiet --no-gpg-sign --no-verify --message v{VERSION}"),
    ] {
        quiet(git(&folder, arguments))?;
    }
    let commit = quiet(git(&folder, ["rev-parse", "HEAD"]))?;
    let (url, tag) = (&release.hosts.go_repository, format!("refs/tags/v{VERSION}"));
    let list = words!("ls-remote {url} {tag}");
    let push = words!("push --atomic {url} HEAD:{tag} HEAD:refs/tags/{OTEL_MODULE}/v{VERSION}");
    let remote = move |arguments: &[_]| {
        let login = format!("x-access-token:{}", release.secret("GO_REPOSITORY_TOKEN"));
        let header = format!("Authorization: Basic {}", BASE64_STANDARD.encode(login));
        let mut git = git(&folder, arguments);
        git.env("GIT_CONFIG_COUNT", "1").env("GIT_CONFIG_KEY_0", "http.extraHeader");
        quiet(git.env("GIT_CONFIG_VALUE_0", header).env("GIT_TERMINAL_PROMPT", "0"))
    };
    // Anyone can list a public repository's tags, but a dry run needs write access.
    let (rehearse, dry_run) = (remote.clone(), words!("push --dry-run {url} HEAD:{tag}"));
    let check = move || rehearse(&dry_run).map(drop);
    let ask = remote.clone();
    let find = move || Ok(Found::by(ask(&list)?.split_whitespace().next(), commit.trim()));
    Ok(Step::new(format!("Go: {module}@v{VERSION}"), find, check, move || remote(&push).map(drop)))
}

/// Git with a fixed author and time, so that the same files give the same commit.
pub fn git(folder: &Path, arguments: impl Arguments) -> Command {
    let mut git = command("git", arguments);
    for role in ["AUTHOR", "COMMITTER"] {
        git.env(format!("GIT_{role}_NAME"), env!("CARGO_PKG_AUTHORS"));
        git.env(format!("GIT_{role}_EMAIL"), "");
        git.env(format!("GIT_{role}_DATE"), "2026-01-01T00:00:00Z");
    }
    git.current_dir(folder);
    git
}

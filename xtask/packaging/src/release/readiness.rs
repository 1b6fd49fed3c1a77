//! What must hold of the repository and the environment before anything is published.

use std::collections::BTreeMap;
use std::path::Path;

use xtask::files;
use xtask::process::{cmd, or_all, quiet};

use super::{Registry, Release, VERSION, trusted};
use crate::names::{self, Names};
use crate::version::UNRELEASED;

/// It is empty for a key that has none.
pub const PASSPHRASE: &str = "MAVEN_GPG_PASSPHRASE";

const UNPUBLISHED: &str = "published yet";

/// The variables that an upload to a registry needs, with or without trusted publishing.
pub fn secrets(registry: Registry, is_trusted: bool) -> &'static [&'static str] {
    match registry {
        Registry::Crates | Registry::Pypi | Registry::Npm if is_trusted => &[],
        Registry::Nuget if is_trusted => &["NUGET_USER"],
        Registry::Maven => &["MAVEN_CENTRAL_TOKEN", "MAVEN_GPG_KEY"],
        Registry::Crates => &["CARGO_REGISTRY_TOKEN"],
        Registry::Pypi => &["PYPI_TOKEN"],
        Registry::Npm => &["NPM_TOKEN"],
        Registry::Nuget => &["NUGET_API_KEY"],
        Registry::Go => &["GO_REPOSITORY_TOKEN"],
        Registry::Github => &["GITHUB_TOKEN"],
    }
}

pub fn secrets_of_environment() -> BTreeMap<String, String> {
    let names = or_all(&[]).iter().flat_map(|&one| [secrets(one, false), secrets(one, true)]);
    let names = names.flatten().chain(&[PASSPHRASE, trusted::REQUEST_URL, trusted::REQUEST_TOKEN]);
    names.filter_map(|&name| Some((name.into(), std::env::var(name).ok()?))).collect()
}

/// Everything that is in the way, each with its cure.
pub fn obstacles(release: &Release, registries: &[Registry]) -> Vec<String> {
    let mut obstacles = obstacles_of_commit(&release.root, &release.names);
    let is_trusted = trusted::is_available(release);
    let needed = registries.iter().flat_map(|&registry| secrets(registry, is_trusted)).copied();
    let unset: Vec<&str> = needed.filter(|name| release.secret(name).is_empty()).collect();
    if !unset.is_empty() {
        obstacles.push(format!("these variables are empty; set them: {}", unset.join(", ")));
    }
    obstacles
}

/// Those that can be seen before any package is made.
pub fn obstacles_of_commit(root: &Path, names: &Names) -> Vec<String> {
    let mut obstacles = Vec::new();
    if !names.settled {
        obstacles.push(format!(
            "the names are not settled; see docs/guides/releasing.md, then set `settled` in {}",
            names::FILE
        ));
    }
    obstacles.extend(notes(root).err());
    // A registry shows a package's README, and never lets it be replaced.
    let mut search =
        cmd!("git grep --files-with-matches {UNPUBLISHED} -- *README.md *quickstart-*.md");
    if let Ok(pages) = quiet(search.current_dir(root)) {
        let pages = Vec::from_iter(pages.lines()).join(", ");
        obstacles
            .push(format!("these say that nothing is {UNPUBLISHED}; say how to install: {pages}"));
    }
    let tags = quiet(cmd!("git tag --points-at HEAD").current_dir(root));
    if !tags.is_ok_and(|tags| tags.lines().any(|tag| tag == format!("v{VERSION}"))) {
        obstacles.push(format!("this commit is not the one of the tag v{VERSION}; tag it"));
    }
    let mut status = cmd!("git status --porcelain --untracked-files=no");
    if !quiet(status.current_dir(root)).is_ok_and(|changes| changes.is_empty()) {
        obstacles.push("files differ from the commit; commit or undo the changes".into());
    }
    obstacles
}

/// This version's section of the changelog.
pub fn notes(root: &Path) -> Result<String, String> {
    let changelog = files::read(&root.join("CHANGELOG.md"))?;
    let start = format!("{VERSION}, ");
    let section = changelog.split("\n## ").find(|section| section.starts_with(&start));
    match section.and_then(|section| section.split_once('\n')) {
        Some((heading, notes)) if !heading.ends_with(UNRELEASED) => Ok(notes.trim().into()),
        _ => Err(format!("CHANGELOG.md has no section `## {VERSION}, DATE`; write it")),
    }
}

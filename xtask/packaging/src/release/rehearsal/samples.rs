//! A small repository and its packages, in the real formats, so that no platform must be built.

use std::path::Path;

use serde_json::json;
use xtask::process::{quiet, words};
use xtask::{files, targets};

use crate::package::go::MODULE;
use crate::package::{RELEASE_PROFILE, checksums, profile_note};
use crate::release::archive::{self, Entry};
use crate::release::hosts::REPOSITORY;
use crate::release::inventory;
use crate::release::{VERSION, go};

/// Writes every package of a release, and their checksums.
pub fn packages(folder: &Path) -> Result<(), String> {
    let names = inventory::required(&targets::all()?)?;
    for name in &names {
        archive::write(&folder.join(name), &contents(name))?;
        if !inventory::is_metadata(name) {
            files::write(&profile_note(folder, Path::new(name))?, RELEASE_PROFILE)?;
        }
    }
    list(folder, &names)
}

/// Writes the checksums of these files.
pub fn list(folder: &Path, names: &[String]) -> Result<(), String> {
    checksums::write(folder, &names.iter().map(|name| folder.join(name)).collect::<Vec<_>>())
}

fn contents(name: &str) -> Vec<Entry> {
    let stem = format!("kimberlite-{VERSION}");
    let metadata = format!(
        "Metadata-Version: 2.1\nName: kimberlite\nVersion: {VERSION}\n\
         Description-Content-Type: text/markdown\n\nA sample.\n"
    );
    if let Some(tags) = name.strip_suffix(".whl").and_then(|name| name.strip_prefix(&stem)) {
        let tags = tags.trim_start_matches('-');
        let wheel = format!("Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: {tags}\n");
        vec![
            Entry::new("kimberlite/__init__.py", ""),
            Entry::new(format!("{stem}.dist-info/METADATA"), metadata),
            Entry::new(format!("{stem}.dist-info/WHEEL"), wheel),
            Entry::new(format!("{stem}.dist-info/RECORD"), ""),
        ]
    } else if name == inventory::sdist() {
        let project = "[project]\nname = \"kimberlite\"\n";
        vec![
            Entry::new(format!("{stem}/PKG-INFO"), metadata),
            Entry::new(format!("{stem}/pyproject.toml"), project),
        ]
    } else if let Some(package) = name.strip_suffix(&format!("-{VERSION}.tgz")) {
        let package = package.replace("kimberlite-", "@kimberlite/");
        let manifest = json!({ "name": package, "version": VERSION });
        vec![Entry::new("package/package.json", format!("{manifest:#}"))]
    } else if name == inventory::nupkg() {
        let manifest = format!(
            "<package><metadata><id>Kimberlite.Client</id><version>{VERSION}</version>\
             <projectUrl>{REPOSITORY}</projectUrl></metadata></package>"
        );
        vec![Entry::new("Kimberlite.Client.nuspec", manifest)]
    } else if name == inventory::go_archive() {
        vec![Entry::new(format!("{MODULE}@v{VERSION}/go.mod"), format!("module {MODULE}\n"))]
    } else {
        vec![Entry::new("name", name)]
    }
}

/// A repository at the version's tag, with the real POM and two crates for the registry at `index`.
/// The crate that comes first by name depends on the other.
pub fn repository(real: &Path, root: &Path, index: &str) -> Result<(), String> {
    let package = |name: &str| {
        format!(
            "[package]\nname = \"{name}\"\nversion = \"{VERSION}\"\nedition = \"2024\"\n\
             description = \"A sample\"\nlicense = \"Apache-2.0\"\n"
        )
    };
    let dependent = format!(
        "{}[dependencies]\nkimberlite-wire = \
         {{ path = \"../wire\", version = \"{VERSION}\", registry = \"stand-in\" }}\n",
        package("kimberlite-cli")
    );
    for (path, text) in [
        ("Cargo.toml", "[workspace]\nresolver = \"3\"\nmembers = [\"cli\", \"wire\"]\n".into()),
        (".cargo/config.toml", format!("[registries.stand-in]\nindex = \"sparse+{index}/\"\n")),
        ("cli/Cargo.toml", dependent),
        ("cli/src/main.rs", "fn main() { kimberlite_wire::call() }\n".into()),
        ("wire/Cargo.toml", package("kimberlite-wire")),
        ("wire/src/lib.rs", "pub fn call() {}\n".into()),
        ("LICENSE", files::read(&real.join("LICENSE"))?),
        ("sdks/go/otelkimberlite/go.mod", format!("module {MODULE}/otelkimberlite\n")),
        ("sdks/java/pom.xml", files::read(&real.join("sdks/java/pom.xml"))?),
        (
            "CHANGELOG.md",
            format!("# Changelog\n\n## {VERSION}, 2027-01-05\n\nThe \"news\".\n\n## 0\n"),
        ),
    ] {
        files::write(&root.join(path), &text)?;
    }
    for arguments in [
        words!("init --quiet"),
        words!("add --all"),
        words!("commit --quiet --no-gpg-sign --no-verify --message sample"),
        words!("tag --no-sign v{VERSION}"),
    ] {
        quiet(go::git(root, arguments))?;
    }
    Ok(())
}

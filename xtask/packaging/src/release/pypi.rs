//! PyPI: the wheels, by twine.

use std::path::{Path, PathBuf};

use base64::prelude::*;
use serde_json::json;
use sha2::{Digest, Sha256};
use xtask::process::{cmd, quiet};
use xtask::python;

use super::archive::{self, Entry};
use super::{Found, Release, Step, VERSION, http, inventory, trusted};
use crate::names::{BUILT, Names};
use crate::package::checksums::sha256;

/// Earlier versions refuse the metadata of our wheels, which is of version 2.5.
const TWINE: &str = "twine==7.0.0";

pub fn install_twine(root: &Path) -> Result<PathBuf, String> {
    Ok(python::install(root, &[TWINE])?.join("twine"))
}

pub fn steps(release: &Release) -> Result<Vec<Step<'_>>, String> {
    let Release { packages, names, staging, twine, .. } = release;
    let mut built: Vec<String> = packages.targets.iter().map(inventory::wheel).collect();
    // Last: while a platform has no wheel, pip would compile the sources there.
    built.push(inventory::sdist());
    let (mut steps, mut paths) = (Vec::new(), Vec::new());
    for built in built {
        let file = built.replacen(BUILT, &names.python_file(), 1);
        let path = staging.join("pypi").join(&file);
        archive::copy_renamed(&packages.path(&built), &path, |entries| rename(entries, names))?;
        paths.push(path.clone());
        let checksum = sha256(&path)?;
        let what = format!("PyPI: {file}");
        let find = move || find(release, &file, &checksum);
        steps.push(Step::new(what, find, || check_token(release), move || send(release, &path)));
    }
    quiet(cmd!("{twine} --no-color check --strict {paths...}"))?;
    Ok(steps)
}

/// Renames the distribution of a wheel or an sdist, and not the package that programs import.
fn rename(entries: &mut Vec<Entry>, names: &Names) {
    let (old, new) = (format!("{BUILT}-{VERSION}"), format!("{}-{VERSION}", names.python_file()));
    for entry in entries.iter_mut() {
        let Some(rest) = entry.path.strip_prefix(&old).map(String::from) else { continue };
        let field = match rest.as_str() {
            ".dist-info/METADATA" | "/PKG-INFO" => Some("\nName: NAME\n"),
            "/pyproject.toml" => Some("\nname = \"NAME\"\n"),
            _ => None,
        };
        if let Some(field) = field {
            entry.replace(&field.replace("NAME", BUILT), &field.replace("NAME", &names.name), 1);
        }
        entry.path = format!("{new}{rest}");
    }
    let record = format!("{new}.dist-info/RECORD");
    if let Some(i) = entries.iter().position(|entry| entry.path == record) {
        entries.remove(i);
        let line = |Entry { path, bytes, .. }: &Entry| {
            let digest = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(bytes));
            format!("{path},sha256={digest},{}\n", bytes.len())
        };
        let lines: String = entries.iter().map(line).collect();
        entries.push(Entry::new(&record, format!("{lines}{record},,\n")));
    }
}

fn find(release: &Release, file: &str, checksum: &str) -> Result<Found, String> {
    let url = format!("{}/{}/{VERSION}/json", release.hosts.pypi_projects, release.names.name);
    let Some(page) = http::get(&url)? else { return Ok(Found::Nothing) };
    let page = http::json(&page)?;
    let entry = page["urls"].as_array().into_iter().flatten().find(|one| one["filename"] == file);
    Ok(Found::by(entry.and_then(|entry| entry["digests"]["sha256"].as_str()), checksum))
}

fn token(release: &Release) -> Result<String, String> {
    if !trusted::is_available(release) {
        return Ok(release.secret("PYPI_TOKEN").into());
    }
    trusted::exchange(release, "pypi", &release.hosts.pypi_tokens, "token", |request, identity| {
        request.json(&json!({ "token": identity }))
    })
}

fn check_token(release: &Release) -> Result<(), String> {
    let token = token(release)?;
    if trusted::is_available(release) {
        return Ok(());
    }
    // Tokens work only for uploads. An empty one fails with 400, or with 403 for an unknown token.
    http::request("POST", &format!("{}/", release.hosts.pypi_upload))
        .option("user", &format!("__token__:{token}"))
        .option("form-string", ":action=file_upload")
        .require(|status, _| status == 400)
}

fn send(release: &Release, path: &Path) -> Result<(), String> {
    let (twine, url) = (&release.twine, &release.hosts.pypi_upload);
    let mut upload = cmd!("{twine} --no-color upload --non-interactive --disable-progress-bar");
    upload.args(["--repository-url", &format!("{url}/")]).arg(path);
    upload.env("TWINE_USERNAME", "__token__").env("TWINE_PASSWORD", token(release)?);
    quiet(upload).map(drop)
}

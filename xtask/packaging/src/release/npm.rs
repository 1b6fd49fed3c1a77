//! npm: the packages of the platforms, then the ones that users name.

use std::path::Path;

use xtask::files;
use xtask::process::{quiet, words};
use xtask::typescript::npm;

use super::{Found, Release, Step, VERSION, archive, http, inventory, trusted};
use crate::names::BUILT;

pub fn steps(release: &Release) -> Result<Vec<Step<'_>>, String> {
    let Release { packages, names, staging, .. } = release;
    let (old, scope) = (format!("@{BUILT}/"), format!("@{}/", names.name));
    let mut steps = Vec::new();
    for package in inventory::npm_packages(&packages.targets) {
        let built = inventory::npm_tarball(&package);
        let path = staging.join("npm").join(names.of(&built));
        // The loader and its messages name the platforms' packages, too.
        archive::copy_renamed(&packages.path(&built), &path, |entries| {
            entries.iter_mut().for_each(|entry| entry.replace(&old, &scope, usize::MAX));
        })?;
        let (name, checksum) = (format!("{scope}{package}"), inventory::sha1(&path)?);
        let what = format!("npm: {name}@{VERSION}");
        let (checked, sent) = (name.clone(), name.clone());
        let check = move || check_token(release, &checked);
        let find = move || find(release, &name, &checksum);
        steps.push(Step::new(what, find, check, move || send(release, &sent, &path)));
    }
    Ok(steps)
}

fn find(release: &Release, name: &str, checksum: &str) -> Result<Found, String> {
    let url = format!("{}/{}", release.hosts.npm, name.replace('/', "%2f"));
    let Some(page) = http::get(&url)? else { return Ok(Found::Nothing) };
    Ok(Found::by(http::json(&page)?["versions"][VERSION]["dist"]["shasum"].as_str(), checksum))
}

/// npm 11.5.1 and later can do the exchange too, but only while publishing, and ignores its errors.
fn token(release: &Release, name: &str) -> Result<String, String> {
    if !trusted::is_available(release) {
        return Ok(release.secret("NPM_TOKEN").into());
    }
    let (registry, name) = (&release.hosts.npm, name.replace('/', "%2f"));
    let url = format!("{registry}/-/npm/v1/oidc/token/exchange/package/{name}");
    trusted::exchange(release, "npm:registry.npmjs.org", &url, "token", |request, identity| {
        request.bearer(identity).header("Content-Length", "0")
    })
}

fn check_token(release: &Release, name: &str) -> Result<(), String> {
    let token = token(release, name)?;
    if trusted::is_available(release) {
        return Ok(());
    }
    http::request("GET", &format!("{}/-/whoami", release.hosts.npm)).bearer(&token).send().map(drop)
}

fn send(release: &Release, name: &str, path: &Path) -> Result<(), String> {
    let (registry, config) = (&release.hosts.npm, release.staging.join("npm/npmrc"));
    let host = registry.split_once("//").map_or("", |(_, host)| host);
    // npm fills in the variable, so that the token is in no file.
    files::write(&config, &format!("//{host}/:_authToken=${{NPM_TOKEN}}\n"))?;
    let mut publish = npm(&release.staging, words!("publish {path} --access public"));
    publish.args(words!("--registry {registry}/ --userconfig {config} --no-update-notifier"));
    // With these, a recent npm adds a provenance attestation.
    publish.envs([trusted::REQUEST_URL, trusted::REQUEST_TOKEN].map(|v| (v, release.secret(v))));
    quiet(publish.env("NPM_TOKEN", token(release, name)?)).map(drop)
}

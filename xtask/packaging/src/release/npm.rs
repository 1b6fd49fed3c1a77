//! npm: the packages of the platforms, then the ones that users name.

use std::path::Path;

use xtask::files;
use xtask::process::{quiet, words};
use xtask::typescript::npm;

use super::{Found, Release, Step, VERSION, archive, http, inventory};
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
        let find = move || find(release, &name, &checksum);
        steps.push(Step::new(what, find, move || send(release, &path)));
    }
    Ok(steps)
}

fn find(release: &Release, name: &str, checksum: &str) -> Result<Found, String> {
    let url = format!("{}/{}", release.hosts.npm, name.replace('/', "%2f"));
    let Some(page) = http::get(&url)? else { return Ok(Found::Nothing) };
    Ok(Found::by(http::json(&page)?["versions"][VERSION]["dist"]["shasum"].as_str(), checksum))
}

fn send(release: &Release, path: &Path) -> Result<(), String> {
    let (registry, config) = (&release.hosts.npm, release.staging.join("npm/npmrc"));
    let host = registry.split_once("//").map_or("", |(_, host)| host);
    // npm fills in the variable, so that the token is in no file.
    files::write(&config, &format!("//{host}/:_authToken=${{NPM_TOKEN}}\n"))?;
    let mut publish = npm(&release.staging, words!("publish {path} --access public"));
    publish.args(words!("--registry {registry}/ --userconfig {config} --no-update-notifier"));
    quiet(publish.env("NPM_TOKEN", release.secret("NPM_TOKEN"))).map(drop)
}

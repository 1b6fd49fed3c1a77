//! npm: the packages of the platforms, then the ones that users name.

use std::path::Path;

use serde_json::Value as Json;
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
        let mut entries = archive::read(&packages.path(&built))?;
        for entry in entries.iter_mut().filter(|entry| entry.path == "package/package.json") {
            entry.bytes = with_addons_as_dependencies(&entry.bytes, &old)?.into();
        }
        // The loader and its messages name the platforms' packages, too.
        entries.iter_mut().for_each(|entry| entry.replace(&old, &scope, usize::MAX));
        archive::write(&path, &entries)?;
        let (name, checksum) = (format!("{scope}{package}"), inventory::sha1(&path)?);
        let what = format!("npm: {name}@{VERSION}");
        let (checked, sent) = (name.clone(), name.clone());
        let check = move || check_token(release, &checked);
        let find = move || find(release, &name, &checksum);
        steps.push(Step::new(what, find, check, move || send(release, &sent, &path)));
    }
    Ok(steps)
}

/// A built package names the platforms' packages as optional peers, which users install from files.
/// From a registry, a package manager installs the matching one only as an optional dependency.
fn with_addons_as_dependencies(manifest: &[u8], scope: &str) -> Result<String, String> {
    let mut manifest: Json = serde_json::from_slice(manifest).map_err(|e| e.to_string())?;
    let peers = manifest["peerDependencies"].as_object().cloned().unwrap_or_default();
    for (name, version) in peers.into_iter().filter(|(name, _)| name.starts_with(scope)) {
        for table in ["peerDependencies", "peerDependenciesMeta"] {
            manifest[table].as_object_mut().and_then(|table| table.remove(&name));
        }
        manifest["optionalDependencies"][&name] = version;
    }
    Ok(format!("{manifest:#}\n"))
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Only the platforms' packages become dependencies.
    #[test]
    fn the_registry_installs_the_addon() {
        let built = json!({
            "optionalDependencies": { "@types/node": ">=18" },
            "peerDependencies": { "@own/client-linux": "1.0.0", "@other/api": "^1" },
            "peerDependenciesMeta": { "@own/client-linux": {}, "@other/api": {} },
        });
        let published = json!({
            "optionalDependencies": { "@types/node": ">=18", "@own/client-linux": "1.0.0" },
            "peerDependencies": { "@other/api": "^1" },
            "peerDependenciesMeta": { "@other/api": {} },
        });
        let text = with_addons_as_dependencies(built.to_string().as_bytes(), "@own/").unwrap();
        assert_eq!(serde_json::from_str::<Json>(&text).unwrap(), published);
    }
}

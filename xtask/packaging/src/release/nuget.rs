//! NuGet: one package with the library of every platform.

use std::path::Path;

use serde_json::json;

use super::archive::{self, Entry};
use super::hosts::REPOSITORY;
use super::{Found, Release, Step, VERSION, http, inventory, trusted};

const BUILT_ID: &str = "Kimberlite.Client";

pub fn step(release: &Release) -> Result<Step<'_>, String> {
    let id = release.names.nuget();
    let path = release.staging.join("nuget").join(format!("{id}.{VERSION}.nupkg"));
    archive::copy_renamed(&release.packages.path(&inventory::nupkg()), &path, |entries| {
        entries.iter_mut().for_each(|entry| rename(entry, &id));
    })?;
    let what = format!("NuGet: {id} {VERSION}");
    let find = move || find(release, &id.to_lowercase());
    Ok(Step::new(what, find, || check_key(release), move || send(release, &path)))
}

/// Renames the package, and neither the assembly nor its namespace.
fn rename(entry: &mut Entry, id: &str) {
    let end = entry.path.rsplit('.').next().unwrap_or_default().to_string();
    match end.as_str() {
        "nuspec" | "psmdcp" => entry.replace(&format!(">{BUILT_ID}</"), &format!(">{id}</"), 1),
        "rels" => entry.replace(&format!("/{BUILT_ID}.nuspec"), &format!("/{id}.nuspec"), 1),
        _ => {}
    }
    // NuGet finds these files by the package's name.
    if ["nuspec", "props", "targets"].contains(&end.as_str()) {
        entry.path = entry.path.replace(BUILT_ID, id);
    }
}

/// The registry adds its signature to a package, so that only the manifest can be recognised.
fn find(release: &Release, id: &str) -> Result<Found, String> {
    Ok(match http::get(&format!("{}/{id}/{VERSION}/{id}.nuspec", release.hosts.nuget_files))? {
        None => Found::Nothing,
        Some(manifest) if manifest.contains(REPOSITORY) => Found::Same,
        Some(_) => Found::Other,
    })
}

pub fn key(release: &Release) -> Result<String, String> {
    if !trusted::is_available(release) {
        return Ok(release.secret("NUGET_API_KEY").into());
    }
    let url = format!("{}/token", release.hosts.nuget_api);
    let body = json!({ "username": release.secret("NUGET_USER"), "tokenType": "ApiKey" });
    trusted::exchange(release, "https://www.nuget.org", &url, "apiKey", |request, identity| {
        request.bearer(identity).json(&body)
    })
}

fn request(release: &Release, method: &str, path: &str) -> Result<http::Request, String> {
    Ok(http::request(method, &format!("{}/{path}", release.hosts.nuget_api))
        .header("X-NuGet-ApiKey", &key(release)?)
        .header("X-NuGet-Protocol-Version", "4.1.0"))
}

fn check_key(release: &Release) -> Result<(), String> {
    if trusted::is_available(release) {
        return key(release).map(drop);
    }
    // Only a key that may push gets a verification key.
    let path = format!("package/create-verification-key/{}", release.names.nuget());
    request(release, "POST", &path)?.header("Content-Length", "0").send().map(drop)
}

fn send(release: &Release, path: &Path) -> Result<(), String> {
    request(release, "PUT", "package")?.form("package", path).send().map(drop)
}

//! NuGet: one package with the library of every platform.

use std::path::Path;

use super::archive::{self, Entry};
use super::hosts::REPOSITORY;
use super::{Found, Release, Step, VERSION, http, inventory};

const BUILT_ID: &str = "Kimberlite.Client";

pub fn step(release: &Release) -> Result<Step<'_>, String> {
    let id = release.names.nuget();
    let path = release.staging.join("nuget").join(format!("{id}.{VERSION}.nupkg"));
    archive::copy_renamed(&release.packages.path(&inventory::nupkg()), &path, |entries| {
        entries.iter_mut().for_each(|entry| rename(entry, &id));
    })?;
    let what = format!("NuGet: {id} {VERSION}");
    Ok(Step::new(what, move || find(release, &id.to_lowercase()), move || send(release, &path)))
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

fn send(release: &Release, path: &Path) -> Result<(), String> {
    let push = http::request("PUT", &release.hosts.nuget_push)
        .header("X-NuGet-ApiKey", release.secret("NUGET_API_KEY"))
        .header("X-NuGet-Protocol-Version", "4.1.0");
    push.form("package", path).send().map(drop)
}

//! crates.io: the crates, each after those that it depends on, from a copy of the workspace.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use toml::{Table, Value};
use xtask::files;
use xtask::process::{Arguments, cargo, quiet, run, words};

use super::{Found, Release, Step, VERSION, http, trusted};
use crate::names::{BUILT, Names};
use crate::package::checksums::sha256;
use crate::package::contents::with_public_links;

/// crates.io takes five new crates at once, and then one in ten minutes.
const PAUSE: Duration = Duration::from_secs(125);
const MAX_PAUSES: u32 = 6;

/// What `cargo metadata` tells of a member of the workspace.
#[derive(Deserialize)]
struct Member {
    name: String,
    description: Option<String>,
    manifest_path: PathBuf,
    /// An empty list if it is not published.
    publish: Option<Vec<String>>,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// `*` without a version; Cargo leaves such a dependency of tests out of the package.
    req: String,
}

pub fn steps(release: &Release) -> Result<Vec<Step<'_>>, String> {
    let folder = release.staging.join("crates");
    let names = stage(&release.root, &folder, &release.names)?;
    let selection = &names.iter().flat_map(|name| ["--package", name]).collect::<Vec<_>>();
    quiet(cargo_in(release, words!("package --no-verify {selection...}")))?;
    let mut check = cargo_in(release, words!("publish --dry-run {selection...}"));
    if release.verify_crates {
        run(check)?
    } else {
        _ = quiet(check.arg("--no-verify"))?
    }
    let mut steps = Vec::new();
    for name in names {
        let path = folder.join(format!("target/package/{name}-{VERSION}.crate"));
        let (what, checksum) = (format!("crates.io: {name} {VERSION}"), sha256(&path)?);
        let (checked, sent) = (name.clone(), name.clone());
        steps.push(Step::new(
            what,
            move || find(release, &name, &checksum),
            move || check_token(release, &checked),
            move || patiently(PAUSE, || send(release, &sent)),
        ));
    }
    Ok(steps)
}

/// Trusted publishing cannot create a crate.
fn is_trusted(release: &Release, name: &str) -> Result<bool, String> {
    Ok(trusted::is_available(release) && versions(release, name)?.is_some())
}

fn token(release: &Release, name: &str) -> Result<String, String> {
    if is_trusted(release, name)? {
        let url = format!("{}/trusted_publishing/tokens", release.hosts.crates_api);
        return trusted::exchange(release, "crates.io", &url, "token", |request, identity| {
            request.json(&json!({ "jwt": identity }))
        });
    }
    match release.secret("CARGO_REGISTRY_TOKEN") {
        "" => Err("trusted publishing cannot create a crate; set CARGO_REGISTRY_TOKEN".into()),
        token => Ok(token.into()),
    }
}

fn check_token(release: &Release, name: &str) -> Result<(), String> {
    let (api, token) = (&release.hosts.crates_api, token(release, name)?);
    let request = |method, path| {
        http::request(method, &format!("{api}/{path}")).header("Authorization", &token)
    };
    if !is_trusted(release, name)? {
        // This endpoint authenticates a token before it declines to serve it. The request below
        // would count against the user's rate limit for new crates.
        return request("GET", "me").require(|status, body| {
            status == 200 || body.contains("only be performed on the crates.io website")
        });
    }
    // A token covers only the crates that trust the workflow, and does not say which. An upload
    // of an empty archive fails with 403 for the others, and with 400 for these.
    let metadata = json!({ "name": name, "vers": VERSION }).to_string();
    let body = [&(metadata.len() as u32).to_le_bytes(), metadata.as_bytes(), &[0; 4]].concat();
    let path = release.staging.join("crate-metadata");
    std::fs::write(&path, body).map_err(files::named(&path))?;
    request("PUT", "crates/new").file(&path).require(|status, _| status == 400)
}

fn send(release: &Release, name: &str) -> Result<(), String> {
    let variable = match release.hosts.crates_registry {
        "crates-io" => "CARGO_REGISTRY_TOKEN".into(),
        other => format!("CARGO_REGISTRIES_{}_TOKEN", other.to_uppercase().replace('-', "_")),
    };
    let mut publish = cargo_in(release, words!("publish --no-verify --package {name}"));
    quiet(publish.env(variable, token(release, name)?)).map(drop)
}

/// Repeats an upload that the registry has refused for coming too soon.
fn patiently(
    pause: Duration,
    mut upload: impl FnMut() -> Result<(), String>,
) -> Result<(), String> {
    for _ in 0..MAX_PAUSES {
        match upload() {
            Err(error) if error.contains("status 429") => println!("crates.io asks to wait"),
            result => return result,
        }
        std::thread::sleep(pause);
    }
    upload()
}

fn cargo_in(release: &Release, arguments: impl Arguments) -> Command {
    let folder = release.staging.join("crates");
    let mut cargo = cargo(&folder, arguments);
    // The copy may lie within a repository that knows none of its files.
    cargo.args(["--allow-dirty", "--registry", release.hosts.crates_registry]);
    cargo.env("CARGO_TARGET_DIR", folder.join("target"));
    cargo.envs(release.variables.iter().filter(|(name, _)| name.starts_with("CARGO_")));
    cargo
}

/// Copies the repository and renames its crates; returns their names in the order of publishing.
fn stage(root: &Path, folder: &Path, names: &Names) -> Result<Vec<String>, String> {
    for path in files::tracked(root)? {
        files::copy(&root.join(&path), &folder.join(&path))?;
    }
    #[derive(Deserialize)]
    struct Metadata {
        packages: Vec<Member>,
    }
    let metadata = quiet(cargo(folder, words!("metadata --no-deps --format-version 1")))?;
    let Metadata { packages } =
        serde_json::from_str(&metadata).map_err(|e| format!("cargo metadata: {e}"))?;
    let published = ordered(&packages)?;
    for member in packages.iter().filter(|member| published.contains(&member.name.as_str())) {
        add_pages(root, member, names)?;
    }
    if names.name != BUILT {
        let members = packages.iter().map(|member| member.manifest_path.clone());
        for manifest in members.chain([folder.join("Cargo.toml")]) {
            rename(&manifest, &published, names)?;
        }
    }
    Ok(published.iter().map(|name| names.of(name)).collect())
}

/// Gives a crate the licence, and a README for its page if it has none.
fn add_pages(root: &Path, member: &Member, names: &Names) -> Result<(), String> {
    files::copy(&root.join("LICENSE"), &member.manifest_path.with_file_name("LICENSE"))?;
    let readme = member.manifest_path.with_file_name("README.md");
    let text = match files::read(&readme) {
        Ok(text) => with_public_links(&text, "crates"),
        Err(_) => format!(
            "# {}\n\n{}.\n\nA part of [Kimberlite]({}), an event database.\n",
            names.of(&member.name),
            member.description.as_deref().unwrap_or_default().trim_end_matches('.'),
            env!("CARGO_PKG_REPOSITORY"),
        ),
    };
    files::write(&readme, &text)
}

fn ordered(members: &[Member]) -> Result<Vec<&str>, String> {
    let is_published = |member: &&Member| member.publish.as_ref().is_none_or(|to| !to.is_empty());
    let mut waiting: Vec<&Member> = members.iter().filter(is_published).collect();
    let mut order = Vec::new();
    while !waiting.is_empty() {
        let is_waiting =
            |one: &Dependency| one.req != "*" && waiting.iter().any(|m| m.name == one.name);
        let next = waiting.iter().position(|member| !member.dependencies.iter().any(is_waiting));
        let next = next.ok_or_else(|| {
            let names: Vec<&str> = waiting.iter().map(|member| member.name.as_str()).collect();
            format!(
                "{} wait for each other; name a dependency of tests by its path alone",
                names.join(", ")
            )
        })?;
        order.push(waiting.remove(next).name.as_str());
    }
    Ok(order)
}

/// Gives a package its new name. Its library and its program keep theirs.
fn rename(path: &Path, published: &[&str], names: &Names) -> Result<(), String> {
    let mut manifest: Table =
        files::read(path)?.parse().map_err(|e| format!("{}: {e}", path.display()))?;
    let name = manifest.get("package").and_then(|package| package.get("name")?.as_str());
    if let Some(&name) = published.iter().find(|one| Some(**one) == name) {
        manifest["package"]["name"] = names.of(name).into();
        let library = name.replace('-', "_");
        if path.with_file_name("src/lib.rs").exists()
            && let Value::Table(lib) = manifest.entry("lib").or_insert(Table::new().into())
        {
            lib.entry("name").or_insert(library.into());
        }
        if path.with_file_name("src/main.rs").exists() {
            let program = toml::toml! { name = name path = "src/main.rs" };
            manifest.entry("bin").or_insert(vec![program].into());
        }
    }
    rename_dependencies(&mut manifest, published, names);
    files::write(path, &manifest.to_string())
}

/// Dependencies lie at several depths: those of the workspace, of tests, of one platform.
fn rename_dependencies(table: &mut Table, published: &[&str], names: &Names) {
    for (key, value) in table.iter_mut() {
        let Value::Table(inner) = value else { continue };
        if published.contains(&key.as_str()) && inner.contains_key("path") {
            // One that names its package is another crate under this name.
            inner.entry("package").or_insert(names.of(key).into());
        }
        rename_dependencies(inner, published, names);
    }
}

/// A crate's file within an index.
pub fn index_path(name: &str) -> String {
    match name.len() {
        length @ (1 | 2) => format!("{length}/{name}"),
        3 => format!("3/{}/{name}", &name[..1]),
        _ => format!("{}/{}/{name}", &name[..2], &name[2..4]),
    }
}

fn versions(release: &Release, name: &str) -> Result<Option<String>, String> {
    http::get(&format!("{}/{}", release.hosts.crates_index, index_path(name)))
}

fn find(release: &Release, name: &str, checksum: &str) -> Result<Found, String> {
    for line in versions(release, name)?.unwrap_or_default().lines() {
        let entry = http::json(line)?;
        if entry["vers"] == VERSION {
            return Ok(Found::by(entry["cksum"].as_str(), checksum));
        }
    }
    Ok(Found::Nothing)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the limit of the rate is waited out, and not for ever.
    #[test]
    fn an_upload_that_came_too_soon_is_repeated() {
        let tries = |error: &str, refusals: u32| {
            let mut count = 0;
            let result = patiently(Duration::ZERO, || {
                count += 1;
                if count <= refusals { Err(error.into()) } else { Ok(()) }
            });
            (result.is_ok(), count)
        };
        let too_soon = "the remote server responded with an error (status 429 Too Many Requests)";
        assert_eq!(tries(too_soon, 2), (true, 3));
        assert_eq!(tries(too_soon, u32::MAX), (false, MAX_PAUSES + 1));
        assert_eq!(tries("status 403 Forbidden", 2), (false, 1));
    }
}

//! The release's page on GitHub, which has every package as a file.

use serde_json::{Value as Json, json};

use super::http::{self, Request};
use super::inventory::CHECKSUMS;
use super::{Found, Release, Step, VERSION, readiness};
use crate::package::checksums::sha256;

/// Uploads the files to a page that only the repository's owners see.
pub fn draft(release: &Release) -> Step<'_> {
    let find = || {
        let Some(page) = page(release)? else { return Ok(Found::Nothing) };
        Ok(match (missing(release, &page)?.is_empty(), page["draft"] == true) {
            (true, _) => Found::Same,
            (false, true) => Found::Nothing,
            (false, false) => Found::Other,
        })
    };
    let what = format!("GitHub: the {} files of v{VERSION}", files(release).count());
    Step::new(what, find, || check_token(release), || upload(release))
}

/// Makes the page public.
pub fn announcement(release: &Release) -> Step<'_> {
    let find = || {
        let is_public = page(release)?.is_some_and(|page| page["draft"] == false);
        Ok(if is_public { Found::Same } else { Found::Nothing })
    };
    let send = || {
        let page = page(release)?.ok_or("the draft is gone")?;
        let request = request(release, "PATCH", text(&page["url"]));
        request.json(&json!({ "draft": false })).send().map(drop)
    };
    Step::new(format!("GitHub: the page of v{VERSION}"), find, || check_token(release), send)
}

/// Generating notes needs the same permission as publishing a release, and stores nothing.
fn check_token(release: &Release) -> Result<(), String> {
    let url = format!("{}/generate-notes", release.hosts.github_releases);
    let body = json!({ "tag_name": format!("v{VERSION}") });
    request(release, "POST", &url).json(&body).send().map(drop)
}

fn request(release: &Release, method: &str, url: &str) -> Request {
    http::request(method, url).bearer(release.secret("GITHUB_TOKEN"))
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}

/// A draft cannot be asked for by its tag; it is among the newest of the list.
fn page(release: &Release) -> Result<Option<Json>, String> {
    let pages = http::json(&request(release, "GET", &release.hosts.github_releases).send()?)?;
    let mut pages = pages.as_array().into_iter().flatten();
    Ok(pages.find(|page| page["tag_name"] == format!("v{VERSION}")).cloned())
}

/// A page has no folders.
fn files(release: &Release) -> impl Iterator<Item = &str> {
    let names = release.packages.checksums.keys().map(String::as_str);
    names.filter(|name| !name.contains('/')).chain([CHECKSUMS])
}

fn asset<'a>(page: &'a Json, name: &str) -> Option<&'a Json> {
    page["assets"].as_array()?.iter().find(|asset| asset["name"] == name)
}

/// The files that the page does not have as they are here.
fn missing<'a>(release: &'a Release, page: &Json) -> Result<Vec<&'a str>, String> {
    let mut missing = Vec::new();
    for name in files(release) {
        let digest = format!("sha256:{}", sha256(&release.packages.path(name))?);
        if asset(page, name).is_none_or(|asset| asset["digest"] != digest) {
            missing.push(name);
        }
    }
    Ok(missing)
}

fn upload(release: &Release) -> Result<(), String> {
    let page = match page(release)? {
        Some(page) => page,
        None => {
            let (tag, notes) = (format!("v{VERSION}"), readiness::notes(&release.root)?);
            let page = json!({ "tag_name": tag, "name": VERSION, "body": notes, "draft": true });
            let create = request(release, "POST", &release.hosts.github_releases);
            http::json(&create.json(&page).send()?)?
        }
    };
    // The address ends with a template of its parameters.
    let address = text(&page["upload_url"]).split('{').next().unwrap_or_default();
    for name in missing(release, &page)? {
        // What an interrupted upload left holds the name.
        if let Some(asset) = asset(&page, name) {
            request(release, "DELETE", text(&asset["url"])).send()?;
        }
        let upload = request(release, "POST", &format!("{address}?name={name}"));
        upload.file(&release.packages.path(name)).send()?;
    }
    Ok(())
}

//! An invalid credential for any registry stops the release before its first upload.

use std::time::Duration;

use serde_json::json;

use super::stand_in::{READ_ONLY_TOKEN, StandIn, TOKEN};
use super::{NAME, attempt, ensure};
use crate::release::crates::index_path;
use crate::release::readiness::PASSPHRASE;
use crate::release::trusted::{REQUEST_TOKEN, REQUEST_URL, Tokens};
use crate::release::{Release, VERSION, nuget};

const REPLACED_TOKENS: [&str; 3] = ["PYPI_TOKEN", "NPM_TOKEN", "NUGET_API_KEY"];

/// Runs a release with changed variables. It must report exactly these failed checks, and upload
/// nothing.
fn rejected(
    release: &mut Release,
    stand_in: &StandIn,
    changes: &[(&str, &str)],
    expected: &[&str],
) -> Result<(), String> {
    let valid = release.variables.clone();
    release.variables.extend(changes.iter().map(|&(name, value)| (name.into(), value.into())));
    let error = attempt(release).err().unwrap_or_default();
    release.variables = valid;
    let failed = Vec::from_iter(error.lines().filter(|line| line.contains("credential check")));
    ensure(
        expected.iter().all(|part| failed.iter().any(|line| line.contains(part)))
            && failed.iter().all(|line| expected.iter().any(|part| line.contains(part))),
        &format!("the failed checks are {expected:?}: {error}"),
    )?;
    ensure(stand_in.state().uploads.is_empty(), "nothing is uploaded with an invalid credential")
}

pub fn stored_tokens_are_checked(release: &mut Release, stand_in: &StandIn) -> Result<(), String> {
    rejected(release, stand_in, &[(PASSPHRASE, "wrong")], &["MAVEN_GPG_KEY"])?;

    // Git can list this repository, but cannot push to it.
    stand_in.state().pages.insert("/go/info/refs?service=git-upload-pack".into(), Vec::new());
    let read_only = format!("{}/go", stand_in.url);
    let writable = std::mem::replace(&mut release.hosts.go_repository, read_only);
    let expired =
        REPLACED_TOKENS.into_iter().chain(["MAVEN_CENTRAL_TOKEN", "CARGO_REGISTRY_TOKEN"]);
    let mut changes = Vec::from_iter(expired.map(|name| (name, "expired")));
    changes.push(("GITHUB_TOKEN", READ_ONLY_TOKEN));
    let all = ["GitHub:", "Maven Central:", "crates.io:", "PyPI:", "npm:", "NuGet:", "Go:"];
    rejected(release, stand_in, &changes, &all)?;
    release.hosts.go_repository = writable;
    Ok(())
}

/// Sets the variables of release.yml. One crate has an earlier version, and the other is new.
pub fn use_trusted_publishing(release: &mut Release, stand_in: &StandIn) {
    release.variables.retain(|name, _| !REPLACED_TOKENS.contains(&name.as_str()));
    let issuer = format!("{}/github/oidc?v=1", stand_in.url);
    for (name, value) in [(REQUEST_TOKEN, TOKEN), (REQUEST_URL, &issuer), ("NUGET_USER", "owner")] {
        release.variables.insert(name.into(), value.into());
    }
    let name = format!("{NAME}-cli");
    let entry = json!({ "name": name, "vers": "0.0.0", "deps": [], "features": {}, "cksum": "" });
    let path = format!("/crates/index/{}", index_path(&name));
    stand_in.state().pages.insert(path, entry.to_string().into());
}

pub fn trusted_publishers_are_checked(
    release: &mut Release,
    stand_in: &StandIn,
) -> Result<(), String> {
    stand_in.state().untrusted =
        vec![format!("{NAME}-cli"), format!("@{NAME}%2fwasm"), "pypi".into(), "nuget".into()];
    let cli = format!("{NAME}-cli {VERSION}");
    let expected = ["cannot create a crate", &cli, "/wasm@", "PyPI:", "NuGet:"];
    rejected(release, stand_in, &[("CARGO_REGISTRY_TOKEN", "")], &expected)?;
    stand_in.state().untrusted.clear();

    release.tokens = Tokens::reused_for(Duration::MAX);
    let first = nuget::key(release)?;
    ensure(nuget::key(release)? == first, "a recent NuGet key is reused")?;
    release.tokens = Tokens::reused_for(Duration::ZERO);
    Ok(())
}

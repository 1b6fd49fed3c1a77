//! The tests of a release: the real clients publish sample packages under another name to a
//! stand-in of the registries, and the real crates pass Cargo's dry run.

mod credentials;
pub(super) mod samples;
mod stand_in;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use xtask::process::{or_all, quiet, target, words};
use xtask::{files, python, targets};

use super::hosts::Hosts;
use super::inventory::{self, Inventory};
use super::maven::Keyring;
use super::{Registry, Release, VERSION, dry_run, go, publish, pypi, readiness, trusted};
use crate::names::Names;
use crate::package::python::WHEEL_TAGS;
use stand_in::{StandIn, TOKEN, unzipped};

const NAME: &str = "blue-ground";

fn ensure(holds: bool, what: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("the release's rehearsal expected that {what}")) }
}

/// Fails unless a release ends with an error that says this.
fn refused(release: &Release, reason: &str) -> Result<(), String> {
    match attempt(release) {
        Err(error) if error.contains(reason) => Ok(()),
        other => Err(format!("the release should have failed with {reason:?}: {other:?}")),
    }
}

/// One run of the command.
fn attempt(release: &Release) -> Result<(), String> {
    files::fresh(release.staging.clone())?;
    publish(release, or_all(&[]))
}

pub fn test(root: &Path) -> Result<(), String> {
    let folder = files::fresh(target(root).join("rehearsal"))?;
    let stand_in = StandIn::start().map_err(|e| format!("the registries' stand-in: {e}"))?;
    println!("every upload below goes to a stand-in on loopback, {}", stand_in.url);
    let keyring = Keyring::new("a passphrase")?;
    let mut release = sample_release(root, &folder, &stand_in.url, &keyring)?;
    println!("--- a dry run, and releases that must not begin");
    nothing_is_sent_too_early(&mut release, &stand_in)?;
    println!("--- invalid credentials");
    credentials::stored_tokens_are_checked(&mut release, &stand_in)?;
    credentials::use_trusted_publishing(&mut release, &stand_in);
    credentials::trusted_publishers_are_checked(&mut release, &stand_in)?;
    println!("--- a release that is interrupted three times");
    is_taken_up(&release, &stand_in)?;
    println!("--- what arrived");
    bundle_is_signed(&stand_in, &keyring, &folder)?;
    renamed_wheel_installs(root, &release)?;
    println!("--- this repository's crates, under their own names and under another");
    release.hosts = Hosts::public(&release.names);
    (release.root, release.verify_crates) = (root.into(), false);
    release.variables.clear();
    for names in [Names::load(root)?, release.names.clone()] {
        files::fresh(release.staging.clone())?;
        release.names = names;
        dry_run(&release, &[Registry::Crates])?;
    }
    Ok(())
}

fn sample_release(
    root: &Path,
    folder: &Path,
    url: &str,
    keyring: &Keyring,
) -> Result<Release, String> {
    let hosts = Hosts {
        maven_files: format!("{url}/maven/files"),
        maven_portal: format!("{url}/maven"),
        crates_registry: "stand-in",
        crates_index: format!("{url}/crates/index"),
        crates_api: format!("{url}/crates/api/v1"),
        pypi_tokens: format!("{url}/pypi/mint-token"),
        pypi_projects: format!("{url}/pypi"),
        pypi_upload: format!("{url}/pypi/legacy"),
        npm: format!("{url}/npm"),
        nuget_files: format!("{url}/nuget/files"),
        nuget_api: format!("{url}/nuget"),
        go_repository: folder.join("module.git").display().to_string(),
        github_releases: format!("{url}/github/releases"),
    };
    quiet(go::git(folder, words!("init --quiet --bare module.git")))?;
    samples::repository(root, &folder.join("repository"), &hosts.crates_index)?;
    samples::packages(&folder.join("packages"))?;
    keyring.gpg(words!("--quick-generate-key rehearsal ed25519 sign never"))?;
    let tokens = or_all(&[]).iter().flat_map(|&registry| readiness::secrets(registry, false));
    let mut variables: BTreeMap<String, String> =
        tokens.map(|&name| (name.into(), TOKEN.into())).collect();
    for (name, value) in [
        ("MAVEN_GPG_KEY", keyring.gpg(words!("--armor --export-secret-keys"))?),
        (readiness::PASSPHRASE, "a passphrase".into()),
        // The user's would keep an index for every port that the stand-in ever had.
        ("CARGO_HOME", folder.join("cargo").display().to_string()),
    ] {
        variables.insert(name.into(), value);
    }
    Ok(Release {
        root: folder.join("repository"),
        packages: Inventory::check(&folder.join("packages"), NAME)?,
        staging: folder.join("staging"),
        names: Names { name: NAME.into(), maven_group: "org.example".into(), settled: true },
        hosts,
        variables,
        tokens: trusted::Tokens::reused_for(Duration::ZERO),
        twine: pypi::install_twine(root)?,
        verify_crates: true,
    })
}

fn nothing_is_sent_too_early(release: &mut Release, stand_in: &StandIn) -> Result<(), String> {
    // It compiles the renamed crates, one of which imports the other by its old name.
    dry_run(release, or_all(&[]))?;
    release.verify_crates = false;
    let requests = stand_in.state().requests;

    release.names.settled = false;
    refused(release, "the names are not settled")?;
    release.names.settled = true;
    release.variables.remove("NUGET_API_KEY");
    refused(release, "set them: NUGET_API_KEY")?;
    release.variables.insert("NUGET_API_KEY".into(), TOKEN.into());
    let git = |arguments| quiet(go::git(&release.root, arguments));
    files::write(&release.root.join("CHANGELOG.md"), "")?;
    refused(release, "CHANGELOG.md has no section")?;
    refused(release, "files differ from the commit")?;
    git(words!("commit --quiet --all --no-gpg-sign --no-verify --message later"))?;
    refused(release, "not the one of the tag")?;
    git(words!("reset --quiet --hard v{VERSION}"))?;
    ensure(stand_in.state().requests == requests, "no registry is asked before all is ready")?;

    let path = format!("/npm/@{NAME}%2fwasm");
    let foreign = json!({ "versions": { VERSION: { "dist": { "shasum": "another" } } } });
    stand_in.state().pages.insert(path.clone(), foreign.to_string().into());
    refused(release, &format!("@{NAME}/wasm@{VERSION} exists with different contents"))?;
    stand_in.state().pages.remove(&path);
    ensure(stand_in.state().uploads.is_empty(), "nothing is uploaded so far")
}

/// The stand-in refuses what it has, so that a run fails if it sends anything twice.
fn is_taken_up(release: &Release, stand_in: &StandIn) -> Result<(), String> {
    let targets = &release.packages.targets;
    for upload in [
        format!("asset {}", inventory::npm_tarball("client")),
        format!("{NAME}-cli.crate"),
        format!("@{NAME}/client-{}", targets[1].node),
    ] {
        stand_in.state().refused = Some(upload.clone());
        refused(release, "Run the same command again")?;
        ensure(stand_in.state().refused.is_none(), &format!("the run ends at {upload}"))?;
    }
    attempt(release)?;
    attempt(release)?;

    let mut expected = vec!["draft".to_string()];
    let assets = release.packages.checksums.keys().filter(|name| !name.starts_with("go/"));
    expected.extend(assets.map(|name| format!("asset {name}")));
    expected.extend(["asset SHA256SUMS", "bundle.zip"].map(String::from));
    expected.extend(["wire", "cli"].map(|name| format!("{NAME}-{name}.crate")));
    let python = format!("blue_ground-{VERSION}");
    expected.extend(targets.iter().map(|one| format!("{python}-{WHEEL_TAGS}-{}.whl", one.wheel)));
    expected.push(format!("{python}.tar.gz"));
    expected.extend(targets.iter().map(|one| format!("@{NAME}/client-{}", one.node)));
    expected.extend(["client", "wasm"].map(|name| format!("@{NAME}/{name}")));
    expected.extend([format!("BlueGround.Client.{VERSION}.nupkg"), "announcement".into()]);
    let state = stand_in.state();
    let uploads: Vec<&String> = state.uploads.iter().map(|(name, _)| name).collect();
    ensure(
        uploads == expected.iter().collect::<Vec<_>>(),
        &format!("{uploads:?} is {expected:?}"),
    )?;
    let page = state.release.clone().unwrap_or_default();
    ensure(page["draft"] == false && page["body"] == "The \"news\".", "the page has the notes")?;
    let module = Path::new(&release.hosts.go_repository);
    let show = words!("show otelkimberlite/v{VERSION}:otelkimberlite/go.mod");
    let nested = quiet(go::git(module, show))?;
    ensure(nested.contains(&format!("/{NAME}-go/")), "the nested Go module has its tag")?;
    let manifest = quiet(go::git(module, words!("show v{VERSION}:go.mod")))?;
    ensure(manifest.contains(&format!("/{NAME}-go\n")), "the tag has the renamed Go module")
}

/// The POM has the new coordinates, and every file its checksums and a valid signature.
fn bundle_is_signed(stand_in: &StandIn, keyring: &Keyring, folder: &Path) -> Result<(), String> {
    let state = stand_in.state();
    let bundle = state.uploads.iter().find(|(name, _)| name == "bundle.zip");
    let bundle = bundle.and_then(|(_, bytes)| unzipped(bytes)).ok_or("no bundle arrived")?;
    let stem = format!("org/example/{NAME}-client/{VERSION}/{NAME}-client-{VERSION}");
    let files = inventory::jars(&targets::all()?).len() + 1;
    ensure(bundle.len() == 4 * files, "each file has a signature and two checksums")?;
    let text = |end: &str| {
        let bytes = bundle.get(&format!("{stem}{end}")).ok_or(format!("no {stem}{end} arrived"))?;
        Ok::<_, String>(String::from_utf8_lossy(bytes).into_owned())
    };
    let coordinates = format!("<groupId>org.example</groupId>\n  <artifactId>{NAME}-client<");
    ensure(text(".pom")?.contains(&coordinates), "the POM has the new coordinates")?;
    files::write(&folder.join("pom"), &text(".pom")?)?;
    files::write(&folder.join("pom.asc"), &text(".pom.asc")?)?;
    keyring.gpg(words!("--verify {folder}/pom.asc {folder}/pom")).map(drop)
}

/// pip finds it by the new name, and it holds the package that programs import.
fn renamed_wheel_installs(root: &Path, release: &Release) -> Result<(), String> {
    let (staging, platform) = (&release.staging, &release.packages.targets[0].wheel);
    let mut pip = python::plain(root)?;
    pip.args(words!("-m pip install --quiet --no-index --only-binary :all: --platform {platform}"));
    quiet(pip.args(words!("--find-links {staging}/pypi --target {staging}/installed {NAME}")))?;
    ensure(staging.join("installed/kimberlite/__init__.py").exists(), "the import keeps its name")
}

//! Maven Central: the jars and the POM, signed, as one bundle for its Publisher Portal, which
//! publishes all of them or none.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use md5::{Digest, Md5};

use super::archive::{self, Entry};
use super::inventory::{self, sha1};
use super::readiness::PASSPHRASE;
use super::{Found, Release, Step, VERSION, http};
use crate::files;
use crate::process::{Arguments, cmd, quiet, words};
use crate::server::hex;

/// How long the portal may take to check and publish a bundle, and how often it is asked.
const TIMEOUT: Duration = Duration::from_secs(90 * 60);
const PAUSE: Duration = Duration::from_secs(20);

pub fn step(release: &Release) -> Result<Step<'_>, String> {
    let Release { root, packages, names, staging, .. } = release;
    let (group, artifact) = (&names.maven_group, names.of("kimberlite-client"));
    let place = format!("{}/{artifact}/{VERSION}", group.replace('.', "/"));
    let folder = staging.join("maven").join(&place);
    for jar in inventory::jars(&packages.targets) {
        files::copy(&packages.path(&jar), &folder.join(names.of(&jar)))?;
    }
    // The project's own coordinates come before those of its dependencies.
    let pom = files::read(&root.join("sdks/java/pom.xml"))?
        .replacen("<groupId>com.kimberlite<", &format!("<groupId>{group}<"), 1)
        .replacen("<artifactId>kimberlite-client<", &format!("<artifactId>{artifact}<"), 1);
    if !pom.contains(&format!("<version>{VERSION}</version>")) {
        return Err(format!("sdks/java/pom.xml is not of version {VERSION}"));
    }
    files::write(&folder.join(format!("{artifact}-{VERSION}.pom")), &pom)?;
    let jar = format!("{artifact}-{VERSION}.jar");
    let checksum = sha1(&folder.join(&jar))?;
    let url = format!("{}/{place}/{jar}.sha1", release.hosts.maven_files);
    let find = move || Ok(Found::by(http::get(&url)?.as_deref().map(str::trim), &checksum));
    let send = move || send(release, &bundle(release, &folder, &place)?);
    Ok(Step::new(format!("Maven Central: {group}:{artifact}:{VERSION}"), find, send))
}

/// GnuPG with a folder of its own, which leaves neither a key nor an agent behind.
pub struct Keyring(tempfile::TempDir);

impl Keyring {
    pub fn new(passphrase: &str) -> Result<Keyring, String> {
        let keyring = Keyring(tempfile::tempdir().map_err(|e| format!("a keyring: {e}"))?);
        files::write(&keyring.0.path().join("passphrase"), passphrase)?;
        Ok(keyring)
    }

    pub fn gpg(&self, arguments: impl Arguments) -> Result<String, String> {
        let home = self.0.path();
        let mut gpg = cmd!("gpg --batch --homedir {home} --pinentry-mode loopback");
        quiet(gpg.args(words!("--passphrase-file {home}/passphrase")).args(arguments))
    }

    fn import(&self, key: &str) -> Result<(), String> {
        let path = self.0.path().join("key");
        files::write(&path, key)?;
        self.gpg(words!("--import {path}")).map(drop)
    }
}

impl Drop for Keyring {
    fn drop(&mut self) {
        let home = self.0.path();
        // The agent also ends by itself when its folder is gone.
        let _ = quiet(cmd!("gpgconf --homedir {home} --kill gpg-agent"));
    }
}

/// Packs the folder's files, each with its signature and checksums, below `place`.
fn bundle(release: &Release, folder: &Path, place: &str) -> Result<PathBuf, String> {
    let keyring = Keyring::new(release.secret(PASSPHRASE))?;
    keyring.import(release.secret("MAVEN_GPG_KEY")).map_err(|e| format!("MAVEN_GPG_KEY: {e}"))?;
    let mut entries = Vec::new();
    for path in files::inside(folder, "")? {
        let name = format!("{place}/{}", path.file_name().unwrap_or_default().to_string_lossy());
        let bytes = files::read_bytes(&path)?;
        let signature = keyring.gpg(words!("--armor --output - --detach-sign {path}"))?;
        entries.push(Entry::new(format!("{name}.asc"), signature));
        entries.push(Entry::new(format!("{name}.md5"), hex(&Md5::digest(&bytes))));
        entries.push(Entry::new(format!("{name}.sha1"), sha1(&path)?));
        entries.push(Entry::new(name, bytes));
    }
    let path = release.staging.join("maven/bundle.zip");
    archive::write(&path, &entries)?;
    Ok(path)
}

/// Waits until the bundle is published: before that, a second run could not find it.
fn send(release: &Release, bundle: &Path) -> Result<(), String> {
    let post = |path: &str| {
        let url = format!("{}/{path}", release.hosts.maven_portal);
        http::request("POST", &url).bearer(release.secret("MAVEN_CENTRAL_TOKEN"))
    };
    let id = post("upload?publishingType=AUTOMATIC").form("bundle", bundle).send()?;
    let (id, start) = (id.trim(), Instant::now());
    while start.elapsed() < TIMEOUT {
        let status = http::json(&post(&format!("status?id={id}")).send()?)?;
        match status["deploymentState"].as_str() {
            Some("PUBLISHED") => return Ok(()),
            Some("FAILED") => return Err(format!("the portal refused it: {:#}", status["errors"])),
            _ => std::thread::sleep(PAUSE),
        }
    }
    let minutes = TIMEOUT.as_secs() / 60;
    Err(format!("deployment {id} is not published after {minutes} minutes; wait until it is"))
}

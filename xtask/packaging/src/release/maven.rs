//! Maven Central: the jars and the POM, signed, as one bundle for its Publisher Portal, which
//! publishes all of them or none.

use std::path::Path;
use std::time::{Duration, Instant};

use md5::{Digest, Md5};
use xtask::files;
use xtask::files::hex;
use xtask::process::{Arguments, cmd, quiet, words};

use super::archive::{self, Entry};
use super::inventory::{self, sha1};
use super::readiness::PASSPHRASE;
use super::{Found, Release, Step, VERSION, http};
use crate::package::zip_entries;

/// How long the portal may take to check and publish a bundle, and how often it is asked.
const TIMEOUT: Duration = Duration::from_secs(90 * 60);
const PAUSE: Duration = Duration::from_secs(20);

/// The coordinates that the jars are built with.
const BUILT_GROUP: &str = "com.kimberlite";
const BUILT_ARTIFACT: &str = "kimberlite-client";

const BUNDLE: &str = "maven/bundle.zip";

pub fn step(release: &Release) -> Result<Step<'_>, String> {
    let Release { root, packages, names, staging, .. } = release;
    let (group, artifact) = (&names.maven_group, names.of(BUILT_ARTIFACT));
    let place = format!("{}/{artifact}/{VERSION}", group.replace('.', "/"));
    let folder = staging.join("maven").join(&place);
    for jar in inventory::jars(&packages.targets) {
        copy_jar(&packages.path(&jar), &folder.join(names.of(&jar)), group, &artifact)?;
    }
    let pom = renamed(&files::read(&root.join("sdks/java/pom.xml"))?, group, &artifact);
    if !pom.contains(&format!("<version>{VERSION}</version>")) {
        return Err(format!("sdks/java/pom.xml is not of version {VERSION}"));
    }
    files::write(&folder.join(format!("{artifact}-{VERSION}.pom")), &pom)?;
    let jar = format!("{artifact}-{VERSION}.jar");
    let checksum = sha1(&folder.join(&jar))?;
    let url = format!("{}/{place}/{jar}.sha1", release.hosts.maven_files);
    let find = move || Ok(Found::by(http::get(&url)?.as_deref().map(str::trim), &checksum));
    let query = format!("published?namespace={group}&name={artifact}&version={VERSION}");
    // Signing the bundle is the check of the key and its passphrase.
    let check = move || {
        request(release, "GET", &query).send()?;
        bundle(release, &folder, &place)
    };
    let send = || send(release, &release.staging.join(BUNDLE));
    Ok(Step::new(format!("Maven Central: {group}:{artifact}:{VERSION}"), find, check, send))
}

/// A POM, its properties or their path under other coordinates. The project's own come before those of its
/// dependencies.
fn renamed(text: &str, group: &str, artifact: &str) -> String {
    text.replacen(BUILT_GROUP, group, 1).replacen(BUILT_ARTIFACT, artifact, 1)
}

/// Maven and scanners read a jar's coordinates from the POM inside it, so that one is renamed too.
fn copy_jar(from: &Path, to: &Path, group: &str, artifact: &str) -> Result<(), String> {
    files::copy(from, to)?;
    if (group, artifact) == (BUILT_GROUP, BUILT_ARTIFACT) {
        return Ok(());
    }
    let mut entries = zip_entries::read(to)?;
    for (name, bytes) in entries.iter_mut().filter(|(name, _)| name.starts_with("META-INF/maven/"))
    {
        *name = renamed(name, group, artifact);
        *bytes = renamed(&String::from_utf8_lossy(bytes), group, artifact).into();
    }
    zip_entries::write(to, &entries)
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
fn bundle(release: &Release, folder: &Path, place: &str) -> Result<(), String> {
    let keyring = Keyring::new(release.secret(PASSPHRASE))?;
    keyring.import(release.secret("MAVEN_GPG_KEY")).map_err(|e| format!("MAVEN_GPG_KEY: {e}"))?;
    let mut entries = Vec::new();
    for path in files::inside(folder, "")? {
        let name = format!("{place}/{}", path.file_name().unwrap_or_default().to_string_lossy());
        let bytes = files::read_bytes(&path)?;
        let signature = keyring
            .gpg(words!("--armor --output - --detach-sign {path}"))
            .map_err(|e| format!("cannot sign with MAVEN_GPG_KEY and {PASSPHRASE}: {e}"))?;
        entries.push(Entry::new(format!("{name}.asc"), signature));
        entries.push(Entry::new(format!("{name}.md5"), hex(&Md5::digest(&bytes))));
        entries.push(Entry::new(format!("{name}.sha1"), sha1(&path)?));
        entries.push(Entry::new(name, bytes));
    }
    archive::write(&release.staging.join(BUNDLE), &entries)
}

fn request(release: &Release, method: &str, path: &str) -> http::Request {
    let url = format!("{}/{path}", release.hosts.maven_portal);
    http::request(method, &url).bearer(release.secret("MAVEN_CENTRAL_TOKEN"))
}

/// Waits until the bundle is published: before that, a second run could not find it.
fn send(release: &Release, bundle: &Path) -> Result<(), String> {
    let post = |path: &str| request(release, "POST", path);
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The classes keep their package, which programs import.
    #[test]
    fn a_jar_has_its_new_coordinates_inside() {
        let jar = |group: &str, artifact: &str| {
            let properties = format!("artifactId={artifact}\ngroupId={group}\n");
            vec![
                ("com/kimberlite/Client.class".to_string(), b"com.kimberlite".to_vec()),
                (format!("META-INF/maven/{group}/{artifact}/pom.properties"), properties.into()),
            ]
        };
        let work = tempfile::tempdir().unwrap();
        let (from, to) = (work.path().join("built.jar"), work.path().join("renamed.jar"));
        zip_entries::write(&from, &jar(BUILT_GROUP, BUILT_ARTIFACT)).unwrap();
        copy_jar(&from, &to, "org.example", "blue-client").unwrap();
        assert_eq!(zip_entries::read(&to).unwrap(), jar("org.example", "blue-client"));
    }
}

//! The folder of the packages: all of them are there, unchanged, and of this version.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use sha1::{Digest, Sha1};
use xtask::files;
use xtask::files::hex;
use xtask::targets::{self, Target};

use super::{VERSION, archive};
use crate::package::checksums::sha256;
use crate::package::go::MODULE;
use crate::package::python::WHEEL_TAGS;
use crate::package::{INSTALLED_NAME, PARTIAL, RELEASE_PROFILE, profile_note, system};

pub const CHECKSUMS: &str = "SHA256SUMS";

/// A folder that has passed the check.
pub struct Inventory {
    folder: PathBuf,
    /// The SHA-256 of each file, by its path in the folder.
    pub checksums: BTreeMap<String, String>,
    pub targets: Vec<Target>,
}

pub fn wheel(target: &Target) -> String {
    format!("kimberlite-{VERSION}-{WHEEL_TAGS}-{}.whl", target.wheel)
}

pub fn sdist() -> String {
    format!("kimberlite-{VERSION}.tar.gz")
}

/// npm's packages without their scope. Each comes after those that it depends on.
pub fn npm_packages(targets: &[Target]) -> Vec<String> {
    let addons = targets.iter().map(|target| format!("client-{}", target.node));
    addons.chain(["client", "wasm"].map(String::from)).collect()
}

pub fn npm_tarball(package: &str) -> String {
    format!("kimberlite-{package}-{VERSION}.tgz")
}

pub fn jars(targets: &[Target]) -> Vec<String> {
    let classifiers = targets.iter().map(|target| format!("-{}", target.java));
    let classifiers = ["", "-sources", "-javadoc"].map(String::from).into_iter().chain(classifiers);
    classifiers.map(|end| format!("kimberlite-client-{VERSION}{end}.jar")).collect()
}

pub fn nupkg() -> String {
    format!("Kimberlite.Client.{VERSION}.nupkg")
}

pub fn go_archive() -> String {
    format!("go/{MODULE}/@v/v{VERSION}.zip")
}

/// Every file that a release must have.
pub fn required(targets: &[Target]) -> Result<Vec<String>, String> {
    let mut names = vec![nupkg(), go_archive(), sdist()];
    names.extend(npm_packages(targets).iter().map(|package| npm_tarball(package)));
    names.extend(jars(targets));
    for target in targets {
        let end = if target.is_windows() { "zip" } else { "tar.gz" };
        let archive = |kind| format!("kimberlite{kind}-{VERSION}-{}.{end}", target.java);
        names.extend(["", "-c", "-cpp"].map(archive));
        names.push(wheel(target));
        let architecture = system::architecture(target)?;
        if target.has_glibc() {
            let processor = target.triple.split('-').next().unwrap_or_default();
            names.push(format!("kimberlite_{VERSION}-1_{architecture}.deb"));
            names.push(format!("kimberlite-{VERSION}-1.{processor}.rpm"));
        } else if target.is_musl() {
            names.push(format!("kimberlite-image-{VERSION}-linux-{architecture}.tar"));
        }
    }
    let has_native_code = |name: &&String| {
        let ends = [&sdist(), &npm_tarball("client"), "-sources.jar", "-javadoc.jar"];
        !ends.iter().any(|end| name.ends_with(end))
    };
    let bills = names.iter().filter(has_native_code).map(|name| format!("{name}.cdx.json"));
    Ok(bills.chain(names.clone()).collect())
}

/// Whether a file only describes a package, as an SBOM or a Go proxy's index files do.
pub fn is_metadata(name: &str) -> bool {
    [".cdx.json", ".mod", ".info"].iter().any(|end| name.ends_with(end))
}

pub fn sha1(path: &Path) -> Result<String, String> {
    Ok(hex(&Sha1::digest(files::read_bytes(path)?)))
}

impl Inventory {
    /// Fails with everything that is wrong with the folder for a release under the name `product`.
    pub fn check(folder: &Path, product: &str) -> Result<Inventory, String> {
        let refusal = |wrong: &str| {
            format!(
                "nothing was published, because {} does not hold a whole release:\n  {wrong}\n\
                 Make it with `cargo xtask package --all-targets`.",
                folder.display()
            )
        };
        let list = files::read(&folder.join(CHECKSUMS)).map_err(|e| refusal(&e))?;
        let (mut checksums, mut wrong) = (BTreeMap::new(), Vec::new());
        for line in list.lines() {
            match line.split_once("  ") {
                Some((checksum, name)) => _ = checksums.insert(name.into(), checksum.into()),
                None => wrong.push(format!("{CHECKSUMS} has a line without a name: {line:?}")),
            }
        }
        let inventory = Inventory { folder: folder.into(), checksums, targets: targets::all()? };
        for name in required(&inventory.targets)? {
            if !inventory.checksums.contains_key(&name) {
                let is_there = inventory.path(&name).exists();
                wrong.push(format!(
                    "{name} {}",
                    if is_there { "has no checksum" } else { "is missing" }
                ));
            }
        }
        let names = inventory.checksums.keys();
        wrong.extend(names.filter_map(|name| inventory.check_file(name, product).err()));
        if wrong.is_empty() { Ok(inventory) } else { Err(refusal(&wrong.join("\n  "))) }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    fn check_file(&self, name: &str, product: &str) -> Result<(), String> {
        let path = self.path(name);
        if !path.is_file() {
            return Err(format!("{name} is missing"));
        }
        if self.checksums.get(name) != Some(&sha256(&path)?) {
            return Err(format!("{name} differs from its checksum"));
        }
        if !name.contains(VERSION) {
            return Err(format!("{name} is not of version {VERSION}"));
        }
        if is_metadata(name) {
            return Ok(());
        }
        let note = files::read(&profile_note(&self.folder, &path)?)
            .map_err(|e| format!("{name} has no profile note, so it may be a test build: {e}"))?;
        let profile = note.lines().next().ok_or(format!("{name} has an empty profile note"))?;
        if profile != RELEASE_PROFILE {
            return Err(format!("{name} is left from a build of the profile {profile}; delete it"));
        }
        // A jar or a module has the same name however few platforms it holds.
        if note.contains(PARTIAL) {
            return Err(format!("{name} is left from a run without --all-targets; delete it"));
        }
        let installed = note.lines().find_map(|line| line.strip_prefix(INSTALLED_NAME));
        if let Some(old) = installed.filter(|installed| *installed != product) {
            return Err(format!("{name} was made under the name {old}, not {product}"));
        }
        // A registry goes by the manifest, whatever the file is called.
        let (manifest, field) = match name.rsplit('.').next() {
            Some("whl") => (".dist-info/METADATA", format!("\nVersion: {VERSION}\n")),
            Some("tgz") => ("package/package.json", format!("\"version\": \"{VERSION}\"")),
            Some("nupkg") => (".nuspec", format!("<version>{VERSION}</version>")),
            _ => return Ok(()),
        };
        let entries = archive::read(&path)?;
        let entry = entries.iter().find(|entry| entry.path.ends_with(manifest));
        if entry.is_some_and(|entry| String::from_utf8_lossy(&entry.bytes).contains(&field)) {
            return Ok(());
        }
        Err(format!("the manifest inside {name} is not of version {VERSION}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::release::archive::Entry;
    use crate::release::rehearsal::samples;

    /// What the check says of a whole folder after this change.
    fn refusal(change: impl FnOnce(&Path, &mut Vec<String>)) -> String {
        let folder = tempfile::tempdir().unwrap();
        samples::packages(folder.path()).unwrap();
        let check = || Inventory::check(folder.path(), "blue");
        change(folder.path(), &mut check().unwrap().checksums.into_keys().collect());
        check().err().unwrap()
    }

    /// One file that is missing, unlisted or changed stops the release, and each is named.
    #[test]
    fn a_release_is_whole_or_refused() {
        let [wheel, wasm] = [wheel(&targets::all().unwrap()[7]), npm_tarball("wasm")];
        let error = refusal(|folder, names| {
            names.retain(|name| *name != wheel && *name != wasm);
            samples::list(folder, names).unwrap();
            std::fs::remove_file(folder.join(&wheel)).unwrap();
            std::fs::remove_file(folder.join(go_archive())).unwrap();
            std::fs::remove_file(folder.join(format!("{wheel}.cdx.json"))).unwrap();
            std::fs::write(folder.join(nupkg()), "other").unwrap();
        });
        for part in [
            format!("{wheel} is missing"),
            format!("{wheel}.cdx.json is missing"),
            format!("{wasm} has no checksum"),
            format!("{} is missing", go_archive()),
            format!("{} differs from its checksum", nupkg()),
        ] {
            assert!(error.contains(&part), "{error}");
        }
        let error = refusal(|folder, _| std::fs::remove_file(folder.join(CHECKSUMS)).unwrap());
        assert!(error.contains("SHA256SUMS") && error.contains("--all-targets"), "{error}");
    }

    /// The tests leave packages in the same folder, which are not optimised as a release is.
    #[test]
    fn a_trial_build_is_refused() {
        let error = refusal(|folder, _| {
            let partial = format!("release\n{PARTIAL}");
            for (name, note) in
                [(nupkg(), "fast"), (go_archive(), &partial), (sdist(), "release\n")]
            {
                files::write(&profile_note(folder, Path::new(&name)).unwrap(), note).unwrap();
            }
        });
        assert!(error.contains("nupkg is left from a build of the profile fast"), "{error}");
        assert!(error.contains(".zip is left from a run without --all-targets"), "{error}");
        assert!(!error.contains(&sdist()), "{error}");
    }

    /// Without its note, a test build cannot be told from a release.
    #[test]
    fn a_package_without_a_profile_note_is_refused() {
        let error = refusal(|folder, _| {
            let note = |name: String| profile_note(folder, Path::new(&name)).unwrap();
            std::fs::remove_file(note(nupkg())).unwrap();
            files::write(&note(go_archive()), "").unwrap();
        });
        assert!(error.contains(".nupkg has no profile note"), "{error}");
        assert!(error.contains(".zip has an empty profile note"), "{error}");
    }

    /// The name inside a .deb or an image is fixed when it is made.
    #[test]
    fn a_package_of_an_earlier_name_is_refused() {
        let [old, new] = ["amd64", "arm64"].map(|end| format!("kimberlite_{VERSION}-1_{end}.deb"));
        let error = refusal(|folder, _| {
            for (name, product) in [(&old, "red"), (&new, "blue")] {
                let note = format!("release\n{INSTALLED_NAME}{product}\n");
                files::write(&profile_note(folder, Path::new(name)).unwrap(), &note).unwrap();
            }
        });
        assert!(error.contains(&format!("{old} was made under the name red, not blue")), "{error}");
        assert!(!error.contains(&new), "{error}");
    }

    /// A file of another version stops the release, by its name and by its manifest.
    #[test]
    fn another_version_is_refused() {
        let error = refusal(|folder, names| {
            names.push("kimberlite_0.0.9_amd64.deb".into());
            std::fs::write(folder.join("kimberlite_0.0.9_amd64.deb"), "old").unwrap();
            let manifest = Entry::new("package/package.json", "{ \"version\": \"0.0.9\" }");
            archive::write(&folder.join(npm_tarball("client")), &[manifest]).unwrap();
            samples::list(folder, names).unwrap();
        });
        assert!(error.contains("amd64.deb is not of version"), "{error}");
        assert!(error.contains(&format!("inside {}", npm_tarball("client"))), "{error}");
    }
}

//! The platforms of one run, and the native code that is built for each when a package asks for it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use xtask::cross::{self, Artifact};
use xtask::needs::{self, Need, need};
use xtask::process::{cargo, cmd, exists, quiet, run, target, words};
use xtask::targets::{self, Target};
use xtask::{files, native};

use super::DEFAULT_PROFILE;

/// Installs what these platforms are built with: from rustup where it can, else from Debian.
pub fn install_compilers(root: &Path, targets: &[Target]) -> Result<(), String> {
    const FROM_SOURCES: Need =
        need("Rust with the sources of its library", cross::DEBIAN, cross::has_sources);
    const MINGW: Need =
        need("MinGW", "gcc-mingw-w64-x86-64-posix", || exists(cross::MINGW_COMPILER));
    let mut wanted: Vec<&'static Need> = Vec::new();
    for Target { triple, .. } in targets {
        wanted.extend(needs::PYTHON);
        if !cross::is_ready(triple)
            && quiet(cmd!("rustup target add {triple}").current_dir(root)).is_err()
        {
            wanted.push(&FROM_SOURCES);
        }
        if triple == cross::MINGW_TARGET {
            wanted.push(&MINGW);
        }
    }
    needs::install(root, wanted)
}

/// The profile that an artifact is built with. Only what goes into other people's programs has a
/// budget of size, so the command and the server are never slowed down for it.
pub fn profile_of(artifact: Artifact, asked: &str) -> &str {
    if artifact == Artifact::Programs && asked == DEFAULT_PROFILE { "release" } else { asked }
}

pub struct Builds<'a> {
    pub root: &'a Path,
    pub profile: &'a str,
    /// This machine's platform, then the others.
    pub targets: Vec<Target>,
    /// Whether this machine's platform is built with its own compiler, for systems as new as it.
    is_local: bool,
    folders: RefCell<BTreeMap<(String, Artifact), PathBuf>>,
}

impl<'a> Builds<'a> {
    /// This machine's platform, and those that are named, which are built for their oldest systems.
    pub fn new(root: &'a Path, profile: &'a str, named: &[Target]) -> Result<Builds<'a>, String> {
        let mut targets = vec![targets::here()?];
        let is_local = named.iter().all(|target| target.triple != targets[0].triple);
        for target in named {
            if targets.iter().all(|known| known.triple != target.triple) {
                targets.push(target.clone());
            }
        }
        Ok(Builds { root, profile, targets, is_local, folders: RefCell::default() })
    }

    pub fn here(&self) -> &Target {
        &self.targets[0]
    }

    /// Whether a platform's code runs only on systems as new as this machine.
    pub fn is_local(&self, target: &Target) -> bool {
        self.is_local && target.triple == self.here().triple
    }

    /// The folder with an artifact.
    pub fn folder(&self, target: &Target, artifact: Artifact) -> Result<PathBuf, String> {
        let key = (target.triple.clone(), artifact);
        if let Some(folder) = self.folders.borrow().get(&key) {
            return Ok(folder.clone());
        }
        let profile = profile_of(artifact, self.profile);
        let folder = match self.is_local(target) {
            true => self.build_locally(artifact, profile)?,
            false => cross::build(self.root, target, profile, artifact)?,
        };
        self.folders.borrow_mut().insert(key, folder.clone());
        Ok(folder)
    }

    fn build_locally(&self, artifact: Artifact, profile: &str) -> Result<PathBuf, String> {
        let root = self.root;
        println!("building {}, profile {profile}", artifact.crates().join(" and "));
        let built = target(root).join(cross::profile_folder(profile));
        if profile != native::PROFILE {
            if artifact == Artifact::Library {
                // A plain `cargo build` leaves one of the same name that is not optimised as a
                // whole, and which Cargo would take for this one.
                let _ = std::fs::remove_file(built.join("deps").join(&self.here().library));
            }
            run(cargo(root, artifact.arguments()).args(["--profile", profile]))?;
        } else if artifact == Artifact::Programs {
            run(native::build(root, profile)
                .args(words!("--bin kimberlite --bin kimberlite-server")))?;
        } else {
            run(native::build(root, profile).arg("--lib"))?;
        }
        Ok(built)
    }

    /// Copies the shared library of an artifact, without the names that only debuggers read.
    pub fn copy_library(
        &self,
        target: &Target,
        artifact: Artifact,
        to: &Path,
    ) -> Result<(), String> {
        let name = artifact.crates()[0].trim_start_matches("kimberlite-");
        files::copy(&self.folder(target, artifact)?.join(target.library_of(name)), to)?;
        if self.is_local(target) && target.is_linux() {
            // Without binutils the library is only larger.
            let _ = quiet(cmd!("strip --strip-unneeded {to}"));
        }
        Ok(())
    }
}

//! The platforms of one run, and the native code that is built for each when a package asks for it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use flate2::Compression;
use xtask::cross;
use xtask::native::Artifact;
use xtask::needs::{self, Need, need};
use xtask::process::{cmd, exists, quiet};
use xtask::targets::{self, Target};
use xtask::{files, native};

use super::RELEASE_PROFILE;
use super::sizes::{self, max_bytes};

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

pub struct Builds<'a> {
    pub root: &'a Path,
    pub profile: &'a str,
    /// This machine's platform, then the others.
    pub targets: Vec<Target>,
    /// Whether this machine's platform is built with its own compiler, for systems as new as it.
    is_local: bool,
    folders: RefCell<BTreeMap<(String, Artifact), PathBuf>>,
    sizes: RefCell<BTreeMap<Artifact, usize>>,
}

impl<'a> Builds<'a> {
    /// This machine's platform, and those that are named, which are built for their oldest systems.
    pub fn new(root: &'a Path, profile: &'a str, named: &[Target]) -> Result<Builds<'a>, String> {
        let profile = if profile == "compact" { RELEASE_PROFILE } else { profile };
        let mut targets = vec![targets::here()?];
        let is_local = named.iter().all(|target| target.triple != targets[0].triple);
        for target in named {
            if targets.iter().all(|known| known.triple != target.triple) {
                targets.push(target.clone());
            }
        }
        let (folders, sizes) = Default::default();
        Ok(Builds { root, profile, targets, is_local, folders, sizes })
    }

    pub fn here(&self) -> &Target {
        &self.targets[0]
    }

    /// Whether a platform's code runs only on systems as new as this machine.
    pub fn is_local(&self, target: &Target) -> bool {
        self.is_local && target.triple == self.here().triple
    }

    /// Development builds are large, and are packed only to be unpacked by a test.
    pub fn compression(&self) -> Compression {
        if self.profile == native::PROFILE { Compression::fast() } else { Compression::default() }
    }

    /// The folder with an artifact.
    pub fn folder(&self, target: &Target, artifact: Artifact) -> Result<PathBuf, String> {
        let key = (target.triple.clone(), artifact);
        if let Some(folder) = self.folders.borrow().get(&key) {
            return Ok(folder.clone());
        }
        let profile = self.profile;
        let folder = match self.is_local(target) {
            true => native::build_artifact(self.root, artifact, profile)?,
            false => cross::build(self.root, target, profile, artifact)?,
        };
        self.folders.borrow_mut().insert(key, folder.clone());
        Ok(folder)
    }

    /// Whether the libraries are those of the shared development build. Its one C library loads the
    /// engine library, and there is no all-in-one library.
    pub fn is_shared_build(&self, target: &Target) -> bool {
        self.profile == native::PROFILE && self.is_local(target)
    }

    /// Copies a client library, and the engine library into the same directory. Returns the path of
    /// the engine library.
    pub fn copy_libraries(
        &self,
        target: &Target,
        artifact: Artifact,
        to: &Path,
    ) -> Result<PathBuf, String> {
        let engine = to.with_file_name(target.engine());
        self.copy_library(target, artifact, to)?;
        self.copy_library(target, Artifact::Engine, &engine)?;
        Ok(engine)
    }

    /// Copies an artifact's shared library, stripped, and checks it unless it is unoptimized.
    pub fn copy_library(
        &self,
        target: &Target,
        artifact: Artifact,
        to: &Path,
    ) -> Result<(), String> {
        let name = match artifact {
            Artifact::Library if self.is_shared_build(target) => target.library.clone(),
            _ => artifact.file_name(&target.library),
        };
        self.copy_stripped(target, &self.folder(target, artifact)?.join(name), to)?;
        if self.profile == native::PROFILE {
            return Ok(());
        }
        let bytes = files::read_bytes(to)?;
        // The limits and the documented sizes are for the profile with link-time optimization.
        let is_release = self.profile == RELEASE_PROFILE;
        if is_release && self.is_local(target) && target.triple == sizes::PLATFORM {
            self.sizes.borrow_mut().insert(artifact, bytes.len());
        }
        let limit = if is_release { max_bytes(artifact) } else { usize::MAX };
        check_library(&bytes, limit).map_err(|e| format!("{}: {e}", to.display()))
    }

    /// The size in bytes of each copied library that is comparable with the documented one.
    pub fn measured_sizes(&self) -> Vec<(Artifact, usize)> {
        self.sizes.borrow().clone().into_iter().collect()
    }

    /// Copies a program or shared library without its symbols. Cargo has already removed them from
    /// release builds and cross builds.
    pub fn copy_stripped(&self, target: &Target, from: &Path, to: &Path) -> Result<(), String> {
        if self.profile != RELEASE_PROFILE && self.is_local(target) && target.is_linux() {
            to.parent().map_or(Ok(()), files::create)?;
            return quiet(cmd!("strip --strip-unneeded {from} -o {to}")).map(drop);
        }
        files::copy(from, to)
    }
}

fn check_library(bytes: &[u8], limit: usize) -> Result<(), String> {
    if bytes.len() > limit {
        return Err(format!("{} bytes exceed the limit of {limit}", bytes.len()));
    }
    if memchr::memmem::find(bytes, b"kmb_test_").is_some() {
        return Err("it contains kmb_test_ functions; build it without test features".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scripts that name the former profile get publishable packages.
    #[test]
    fn compact_is_an_alias_of_release() {
        for (asked, used) in [("compact", "release"), ("release", "release"), ("dev", "dev")] {
            assert_eq!(Builds::new(Path::new("."), asked, &[]).unwrap().profile, used);
        }
    }

    /// A library at the limit is accepted, and one more byte is rejected.
    #[test]
    fn libraries_have_a_size_limit() {
        for (artifact, limit) in [(Artifact::Addon, 6_000_000), (Artifact::Engine, 12_000_000)] {
            let bytes = vec![0; limit + 1];
            check_library(&bytes[1..], max_bytes(artifact)).unwrap();
            let error = check_library(&bytes, max_bytes(artifact)).unwrap_err();
            assert!(error.contains(&format!("limit of {limit}")), "{error}");
        }
    }

    #[test]
    fn test_functions_are_not_shipped() {
        check_library(b"\0kmb_client_free\0", usize::MAX).unwrap();
        assert!(check_library(b"\0kmb_client_free\0kmb_test_panic\0", usize::MAX).is_err());
    }
}

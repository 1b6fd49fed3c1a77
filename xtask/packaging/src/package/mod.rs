//! `cargo xtask package`: what users install, for this machine's platform or for all.
//!
//! Each language's file packs its package and tries it in a project that knows nothing of our
//! sources.

pub mod archive;
mod builds;
pub mod checksums;
pub mod contents;
mod cpp;
pub mod csharp;
pub mod go;
pub mod image;
mod installers;
mod java;
mod linked;
mod notices;
mod npm;
pub mod python;
mod sbom;
pub mod sizes;
mod static_library;
pub mod system;
pub mod trees;
pub mod upgrades;
pub mod zip_entries;

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use xtask::cross;
use xtask::native::Artifact;
use xtask::needs::{self, C, DOTNET, GO, JAVA, NODE, Need, PYTHON, Toolchain, WASM};
use xtask::process::{cmd, or_all, quiet, target};
use xtask::targets::{self, Target};
use xtask::{files, native};

use self::builds::Builds;
use self::sizes::SizeAction;
use crate::names::Names;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The only profile whose packages may be published.
pub const RELEASE_PROFILE: &str = "release";

/// What the command line asks for.
#[derive(clap::Args)]
pub struct Options {
    /// The packages; all by default.
    pub packages: Vec<Package>,
    /// The build profile: release, or fast or dev for testing. compact is an alias of release.
    #[arg(long, default_value = RELEASE_PROFILE)]
    pub profile: String,
    /// A platform beside this machine's, by Rust's name. It is built for its oldest systems, and so
    /// is this machine's if it is named.
    #[arg(long = "target", value_parser = targets::named)]
    pub targets: Vec<Target>,
    /// Every platform of packaging/targets.toml.
    #[arg(long, conflicts_with = "targets")]
    pub all_targets: bool,
    /// What to do if the libraries' sizes differ from those in docs/reference/platforms.md.
    #[arg(long, default_value = "warn")]
    pub sizes: SizeAction,
}

/// A kind of package.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Package {
    /// The header and the libraries, as an archive.
    C,
    /// Wheels with the library inside, and the sources.
    Python,
    /// The Go module with the libraries inside, in the files of a module proxy.
    Go,
    /// The npm package, and one with the addon of each platform.
    Typescript,
    /// The C archive's tree with the headers for C++.
    Cpp,
    /// The jars: one for all platforms and one for each, sources, reference.
    Java,
    /// The NuGet package with the libraries inside.
    Csharp,
    /// The npm package with the WebAssembly module inside.
    Wasm,
    /// The command and the server, as an archive.
    Cli,
    /// The same as .deb and .rpm, for the platforms with glibc.
    System,
    /// The same as a container image, for the platforms with musl.
    Image,
}

impl Package {
    /// The tools that it is made with.
    fn needs(&self) -> impl Iterator<Item = &'static Need> {
        let own: &[Toolchain] = match self {
            Package::C => &[],
            Package::System | Package::Image if cfg!(target_os = "linux") => {
                &[system::NEEDS, NODE, WASM]
            }
            Package::System | Package::Image => &[],
            Package::Cpp => &[needs::CPP, needs::CMAKE],
            Package::Python => &[PYTHON],
            Package::Go => &[GO],
            Package::Typescript => &[NODE],
            Package::Java => &[JAVA],
            Package::Csharp => &[DOTNET],
            Package::Wasm | Package::Cli => &[NODE, WASM],
        };
        C.iter().chain(own.iter().copied().flatten())
    }

    /// The native code that it holds.
    const fn artifact(self) -> Option<Artifact> {
        match self {
            Package::Typescript => Some(Artifact::Addon),
            Package::Java => Some(Artifact::Jni),
            Package::Cli | Package::System | Package::Image => Some(Artifact::Programs),
            Package::Wasm => None,
            Package::C | Package::Cpp => Some(Artifact::AllInOne),
            Package::Python | Package::Go | Package::Csharp => Some(Artifact::Library),
        }
    }

    /// The crates whose code it holds.
    fn crates(self) -> &'static [&'static str] {
        self.artifact().map_or(&[npm::WASM_CRATE], Artifact::packaged_crates)
    }
}

/// A file that was made, and the platforms whose native code it holds.
pub struct PackageFile {
    path: PathBuf,
    triples: Vec<String>,
}

impl PackageFile {
    fn new<'a>(path: PathBuf, targets: impl IntoIterator<Item = &'a Target>) -> PackageFile {
        PackageFile { path, triples: targets.into_iter().map(|t| t.triple.clone()).collect() }
    }
}

/// The folder of all packages.
pub fn folder(root: &Path) -> PathBuf {
    target(root).join("packages")
}

/// How the line of a package's note begins that names the commit which it was made from.
pub const COMMIT: &str = "commit ";

/// How the line of a package's note begins that has the name which it installs under. Only the
/// packages that a release cannot rename have one.
pub const INSTALLED_NAME: &str = "name ";

/// The last line of a package's note, unless it was made for the oldest systems of all platforms.
pub const PARTIAL: &str = "not all platforms";

/// The file in the folder of all packages whose first line names the profile which one was built
/// with.
pub fn profile_note(folder: &Path, package: &Path) -> Result<PathBuf, String> {
    // NuGet takes every .nupkg below a source's folder for a package.
    Ok(folder.join("profiles").join(format!("{}.txt", archive::file_name(package)?)))
}

/// Installs what the packages are made with, makes them, all where none is named, and ends with
/// those for which something is missing.
pub fn prepare_and_make(root: &Path, options: &Options) -> Result<(), String> {
    let wanted = or_all(&options.packages);
    let named = if options.all_targets { targets::all()? } else { options.targets.clone() };
    builds::install_compilers(root, &named)?;
    if let Err(error) = needs::install(root, wanted.iter().flat_map(Package::needs)) {
        println!("{error}");
    }
    let (possible, left_out): (Vec<Package>, Vec<Package>) =
        wanted.iter().partition(|package| needs::advice(package.needs()).is_none());
    let builds = Builds::new(root, &options.profile, &named)?;
    make(&builds, &possible)?;
    sizes::document(root, &builds.measured_sizes(), &commit(root), options.sizes)?;
    let errors = left_out.iter().map(|package| {
        let needs = needs::advice(package.needs()).unwrap_or_default();
        format!("the package {package:?} was not made; it {needs}")
    });
    let errors: Vec<String> = errors.collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}

/// The abbreviated hash of the current commit. An archive of the sources has none.
fn commit(root: &Path) -> String {
    let commit = quiet(cmd!("git log -1 --format=%h").current_dir(root));
    commit.as_deref().map_or("unknown", str::trim).into()
}

/// Makes the packages with their bills of materials and checksums. Returns the files of each; the
/// first ones are for this machine.
fn make(builds: &Builds<'_>, packages: &[Package]) -> Result<Vec<Vec<PathBuf>>, String> {
    let (root, folder) = (builds.root, folder(builds.root));
    files::create(&folder)?;
    let is_whole = builds.targets.len() == targets::all()?.len() && !builds.is_local(builds.here());
    let extent = if is_whole { "" } else { PARTIAL };
    let commit = commit(root);
    let mut made = Vec::new();
    for package in packages {
        let files = pack(builds, *package, &folder)?;
        let mut note = format!("{}\n{COMMIT}{commit}\n", builds.profile);
        if matches!(package, Package::System | Package::Image) {
            note += &format!("{INSTALLED_NAME}{}\n", Names::load(root)?.name);
        }
        note += extent;
        for PackageFile { path, triples } in &files {
            if !triples.is_empty() {
                let triples: Vec<&str> = triples.iter().map(String::as_str).collect();
                sbom::write(root, package.crates(), &triples, path)?;
            }
            files::write(&profile_note(&folder, path)?, &note)?;
            println!("{} ({:.1} MB)", path.display(), files::size(path)? as f64 / 1e6);
        }
        made.push(files.into_iter().map(|file| file.path).collect());
    }
    // Those of earlier runs too, because packages may be made one kind at a time.
    let mut all = files::inside(&folder, "")?;
    all.extend(files::below(&go::proxy(root).join(go::MODULE).join("@v"), "", &[]));
    let is_current =
        |path: &Path| archive::file_name(path).is_ok_and(|name| name.contains(VERSION));
    all.retain(|path| path.is_file() && is_current(path));
    checksums::write(&folder, &all)?;
    Ok(made)
}

fn pack(builds: &Builds<'_>, package: Package, folder: &Path) -> Result<Vec<PackageFile>, String> {
    let level = builds.compression();
    let archives = |tree: fn(&Builds<'_>, &Target, &Path) -> Result<PathBuf, String>| {
        let archive = |target| trees::pack(&tree(builds, target, folder)?, target, level);
        builds.targets.iter().map(|t| Ok(PackageFile::new(archive(t)?, [t]))).collect()
    };
    type Pack<'a> = dyn Fn(&Target, PathBuf) -> Result<Vec<PathBuf>, String> + 'a;
    let installed = |has_one: fn(&Target) -> bool, pack: &Pack<'_>| {
        let mut made = Vec::new();
        for target in builds.targets.iter().filter(|target| has_one(target)) {
            let paths = pack(target, trees::programs(builds, target, folder)?)?;
            made.extend(paths.into_iter().map(|path| PackageFile::new(path, [target])));
        }
        Ok(made)
    };
    match package {
        Package::C => archives(trees::c),
        Package::Cpp => archives(trees::cpp),
        Package::Cli => archives(trees::programs),
        Package::System => installed(Target::has_glibc, &|target, tree| {
            system::pack(builds.root, target, &tree, folder, level)
        }),
        Package::Image => installed(Target::is_musl, &|target, tree| {
            image::pack(builds.root, &[(target.clone(), tree)], folder)
        }),
        Package::Python => python::pack(builds, folder),
        Package::Go => go::pack(builds).map(|file| vec![file]),
        Package::Csharp => csharp::pack(builds, folder).map(|file| vec![file]),
        Package::Typescript => npm::pack(builds, folder),
        Package::Java => java::pack(builds, folder),
        Package::Wasm => npm::pack_wasm(builds.root, folder).map(|file| vec![file]),
    }
}

/// Installs the packages in a clean place and runs the quickstart, or the programs, from there.
pub fn test(root: &Path) -> Result<(), String> {
    test_some(root, Package::value_variants(), &[])
}

/// Installs from the repository with pip and with CMake. Both compile an optimized library, which
/// takes too long for [`test()`].
pub fn test_source_installs(root: &Path) -> Result<(), String> {
    let folder = files::fresh(target(root).join("source-installs"))?;
    python::test_repository(root, &folder)?;
    cpp::test_sources(root, &folder.join("fetch"))
}

/// Uses the wheel and the npm packages with other installers and bundlers, which it downloads.
pub fn test_installers(root: &Path) -> Result<(), String> {
    let builds = Builds::new(root, native::PROFILE, &[])?;
    let made = make(&builds, &[Package::Python, Package::Typescript])?;
    let folder = files::fresh(target(root).join("installers"))?;
    installers::test_python(root, &made[0][0], &folder.join("python"))?;
    installers::test_node(&made[1], &folder.join("node"))
}

/// Uses the npm packages in Next.js and in test runners, which it downloads.
pub fn test_typescript_hosts(root: &Path) -> Result<(), String> {
    let made = make(&Builds::new(root, native::PROFILE, &[])?, &[Package::Typescript])?;
    xtask::typescript_hosts::test(root, &made[0])
}

/// Tries the library for another platform with an emulator: in the module of Go, and in a device's
/// program in C++.
pub fn test_emulated(root: &Path) -> Result<(), String> {
    if !cross::TESTS {
        println!("only tried on Linux on x86-64");
        return Ok(());
    }
    test_some(root, &[Package::Go, Package::Cpp], &[targets::named(cross::EMULATED)?])
}

fn test_some(root: &Path, packages: &[Package], others: &[Target]) -> Result<(), String> {
    // The profile that the other tests built already; what is packed is the same.
    let made = make(&Builds::new(root, native::PROFILE, others)?, packages)?;
    let folder = files::fresh(target(root).join("package-test"))?;
    for (package, paths) in packages.iter().zip(&made) {
        let Some(path) = paths.first() else {
            println!("--- {package:?} is not made for this platform");
            continue;
        };
        println!("--- what {} holds", path.display());
        match package {
            Package::C => trees::test_c(root, &trees::unpack(path, &folder)?)?,
            Package::Cpp => cpp::test(root, &trees::unpack(path, &folder)?, others)?,
            Package::Cli => trees::test_script(root, "cli", &trees::unpack(path, &folder)?)?,
            Package::System => system::test(root, paths, &folder)?,
            Package::Image => image::test(root, paths, &folder)?,
            Package::Python => python::test(root, path, &folder)?,
            Package::Go => go::test(root, &folder, others)?,
            Package::Typescript => npm::test(root, paths, &folder)?,
            Package::Java => java::test(root, path, &folder)?,
            Package::Csharp => csharp::test(root, path, &folder)?,
            Package::Wasm => npm::test_wasm(root, paths, &folder)?,
        }
    }
    Ok(())
}

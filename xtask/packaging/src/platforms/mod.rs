//! `cargo xtask platforms`: inspects the packages of every platform, tries them in clean rooms, and
//! writes what it found into docs/reference/platforms.md.

mod inspect;
mod musl_python;
mod page;
mod quickstarts;
mod rooms;
mod systems;

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use xtask::process::{cmd, quiet, target};
use xtask::targets::{self, Target};
use xtask::{cross, files, needs, python, wine};

use self::rooms::Room;
use self::systems::RoomKind;
use crate::package::python::WHEEL_TAGS;
use crate::package::{self, VERSION, trees, zip_entries};

const CHECKERS: [&str; 2] = ["auditwheel==6.4.2", "twine==7.0.0"];

/// What the command line asks for.
#[derive(clap::Args, Default)]
pub struct Options {
    /// Only this platform, by Rust's name; all by default.
    #[arg(long = "target", value_parser = targets::named)]
    targets: Vec<Target>,
    /// Writes the results into docs/reference/platforms.md.
    #[arg(long)]
    write: bool,
}

/// The files that `cargo xtask package` has made for a platform.
struct Packages {
    target: Target,
    c: PathBuf,
    programs: PathBuf,
    wheel: PathBuf,
    npm_client: PathBuf,
    npm_addon: PathBuf,
    all_jar: PathBuf,
    nuget: PathBuf,
}

impl Packages {
    fn find(root: &Path, target: Target) -> Result<Packages, String> {
        let folder = package::folder(root);
        let file = |name: String| {
            let missing = format!("{name} is missing; run `cargo xtask package --all-targets`");
            Some(folder.join(name)).filter(|path| path.exists()).ok_or(missing)
        };
        let archive = |name| {
            let path = trees::archive_of(&trees::folder_of(name, &target, Path::new("")), &target);
            file(path.display().to_string())
        };
        Ok(Packages {
            c: archive("kimberlite-c")?,
            programs: archive("kimberlite")?,
            wheel: file(format!("kimberlite-{VERSION}-{WHEEL_TAGS}-{}.whl", target.wheel))?,
            npm_client: file(format!("kimberlite-client-{VERSION}.tgz"))?,
            npm_addon: file(format!("kimberlite-client-{}-{VERSION}.tgz", target.node))?,
            all_jar: file(format!("kimberlite-client-{VERSION}.jar"))?,
            nuget: file(format!("Kimberlite.Client.{VERSION}.nupkg"))?,
            target,
        })
    }
}

/// What was found out about a platform.
struct Findings {
    packages: Packages,
    library_bytes: u64,
    engine_bytes: u64,
    /// Each room, and what ran there.
    ran: Vec<(RoomKind, Vec<&'static str>)>,
}

/// Makes every package for every platform, and tries them.
pub fn test(root: &Path) -> Result<(), String> {
    let (packages, targets, profile) = (Vec::new(), Vec::new(), package::RELEASE_PROFILE.into());
    let sizes = package::sizes::SizeAction::Warn;
    let options = package::Options { packages, profile, targets, all_targets: true, sizes };
    package::prepare_and_make(root, &options)?;
    run(root, &Options::default())
}

pub fn run(root: &Path, options: &Options) -> Result<(), String> {
    if !cross::TESTS {
        return Err("the clean rooms need Linux on x86-64".into());
    }
    let languages = [needs::PYTHON, needs::GO, needs::NODE, needs::JAVA, needs::DOTNET];
    needs::install(root, languages.into_iter().chain([rooms::NEEDS, wine::NEEDS]).flatten())?;
    let (mut all, mut failures) = (Vec::new(), Vec::new());
    let named = options.targets.clone();
    for target in if named.is_empty() { targets::all()? } else { named } {
        let triple = target.triple.clone();
        println!("=== {triple}");
        match try_platform(root, target) {
            Ok(findings) => all.push(findings),
            Err(error) => failures.push(format!("{triple}: {error}")),
        }
    }
    println!("{} platforms passed, {} failed", all.len(), failures.len());
    if !failures.is_empty() {
        return Err(failures.join("\n"));
    }
    if options.write { page::write(root, &all) } else { Ok(()) }
}

fn try_platform(root: &Path, platform: Target) -> Result<Findings, String> {
    let packages = Packages::find(root, platform)?;
    let [library_bytes, engine_bytes] = inspect_packages(root, &packages)?;
    let mut ran = Vec::new();
    let is_its = |kind: &&RoomKind| kind.triple() == packages.target.triple;
    for kind in RoomKind::value_variants().iter().filter(is_its) {
        let names = quickstarts::run(root, &Room::open(root, *kind)?, &packages)?;
        println!("in {}: {}", kind.title(), names.join(", "));
        ran.push((*kind, names));
    }
    if packages.target.triple == targets::here()?.triple {
        println!("--- Python's source distribution");
        let sources = package::folder(root).join(format!("kimberlite-{VERSION}.tar.gz"));
        let folder = files::fresh(target(root).join("inspected"))?;
        package::python::test_sources(root, &sources, &folder)?;
    }
    Ok(Findings { packages, library_bytes, engine_bytes, ran })
}

/// Inspects the native files of a platform's packages; returns the sizes of the C client library
/// and the engine library.
fn inspect_packages(root: &Path, packages: &Packages) -> Result<[u64; 2], String> {
    let (platform, folder) = (&packages.target, files::fresh(target(root).join("inspected"))?);
    let check = |name: &str, bytes: &[u8], prefix| {
        inspect::check(name, bytes, platform, prefix).map_err(|error| format!("{name}: {error}"))
    };
    let entry = |archive: &Path, name: String| {
        let found = zip_entries::read(archive)?.into_iter().find(|(found, _)| *found == name);
        found.map(|(_, bytes)| bytes).ok_or(format!("{} lacks {name}", archive.display()))
    };
    let library = entry(&packages.wheel, format!("kimberlite/_lib/{}", platform.library))?;
    check(&platform.library, &library, Some("kmb_"))?;
    let engine = entry(&packages.wheel, format!("kimberlite/_lib/{}", platform.engine()))?;
    check(&platform.engine(), &engine, Some("kimberlite_engine_table"))?;
    let jni = platform.library_of("jni");
    check(&jni, &entry(&packages.all_jar, format!("native/{}/{jni}", platform.java))?, None)?;
    let addon = &packages.npm_addon;
    quiet(cmd!("tar -xzf {addon} -C {folder}"))?;
    let addon = files::read_bytes(&folder.join("package/kimberlite.node"))?;
    check(&platform.library_of("node"), &addon, None)?;
    for program in files::inside(&trees::unpack(&packages.programs, &folder)?.join("bin"), "")? {
        check(&program.display().to_string(), &files::read_bytes(&program)?, None)?;
    }
    let tree = trees::unpack(&packages.c, &folder)?;
    let all_in_one = files::read_bytes(&tree.join("lib/all-in-one").join(&platform.library))?;
    check(&platform.library, &all_in_one, Some("kmb_"))?;
    quickstarts::compile_c(root, &tree, platform)?;
    quickstarts::link_c_statically(root, &tree, platform)?;
    check_wheel(root, packages)?;
    if platform.is_musl() {
        let architecture = if platform.is_arm() { "arm64" } else { "amd64" };
        let name = format!("kimberlite-image-{VERSION}-linux-{architecture}.tar");
        package::image::test(root, &[package::folder(root).join(name)], &folder)?;
    }
    Ok([library.len() as u64, engine.len() as u64])
}

/// What PyPI's own tools say of a wheel.
fn check_wheel(root: &Path, Packages { wheel, target, .. }: &Packages) -> Result<(), String> {
    let tools = python::install(root, &CHECKERS)?;
    quiet(cmd!("{tools}/twine check --strict {wheel}"))?;
    if !target.has_glibc() {
        return Ok(());
    }
    let report = quiet(cmd!("{tools}/auditwheel show {wheel}"))?;
    let words = report.split_whitespace().collect::<Vec<_>>().join(" ");
    match words.contains(&format!("the following platform tag: \"{}\"", target.wheel)) {
        true => Ok(()),
        false => Err(format!("auditwheel does not confirm {}:\n{report}", target.wheel)),
    }
}

//! The wheels, and the sources from which pip builds one.

use std::path::{Path, PathBuf};
use std::process::Command;

use xtask::cross;
use xtask::files;
use xtask::install::python_environment;
use xtask::native::Artifact;
use xtask::process::{again, cargo, cmd, quiet, run, words};
use xtask::python::{install_pinned, plain};
use xtask::targets::Target;

use super::builds::Builds;
use super::contents::{NOTICES, notices_of, readme};
use super::{PackageFile, VERSION, zip_entries};

/// The Python and ABI tags of every wheel, as hatch_build.py sets them.
pub const WHEEL_TAGS: &str = "py315-none";

/// Makes a wheel for each platform and the source distribution in `folder`.
pub fn pack(builds: &Builds<'_>, folder: &Path) -> Result<Vec<PackageFile>, String> {
    let root = builds.root;
    install_pinned(root, &["build", "hatchling"])?;
    let staging = files::fresh(folder.join("python"))?;
    let package = root.join("sdks/python");
    files::copy_tracked(&package, &["src", "pyproject.toml", "hatch_build.py"], &staging)?;
    files::copy(&root.join("LICENSE"), &staging.join("LICENSE"))?;
    readme(root, "sdks/python", &staging)?;
    let mut made = Vec::new();
    for target in &builds.targets {
        let library = staging.join("built").join(&target.library);
        let engine = builds.copy_libraries(target, Artifact::Library, &library)?;
        let notices = library.with_file_name(NOTICES);
        files::write(&notices, &notices_of(root, Artifact::Library, target)?)?;
        let tag = wheel_platform(builds, target, &[library.clone(), engine.clone()])?;
        let mut build = build(root, &staging, "--wheel", folder)?;
        build.env("KIMBERLITE_WHEEL_LIBRARY", &library).env("KIMBERLITE_WHEEL_NOTICES", &notices);
        quiet(
            build.env("KIMBERLITE_WHEEL_ENGINE", &engine).env("KIMBERLITE_WHEEL_PLATFORM", &tag),
        )?;
        let wheel = folder.join(format!("kimberlite-{VERSION}-{WHEEL_TAGS}-{tag}.whl"));
        made.push(PackageFile::new(wheel, [target]));
    }
    stage_crates(root, &staging.join("native"))?;
    quiet(build(root, &staging, "--sdist", folder)?)?;
    made.push(PackageFile::new(folder.join(format!("kimberlite-{VERSION}.tar.gz")), []));
    Ok(made)
}

fn build(root: &Path, staging: &Path, kind: &str, folder: &Path) -> Result<Command, String> {
    let mut build = plain(root)?;
    build.args(words!("-m build {kind} --no-isolation --outdir {folder}")).current_dir(staging);
    Ok(build)
}

/// A workspace of the crates alone, with the versions of our lock file.
fn stage_crates(root: &Path, to: &Path) -> Result<(), String> {
    const MEMBERS: [&str; 2] = ["crates/*", "reliability/testbed"];
    files::copy_tracked(root, &[&MEMBERS[..], &[".cargo", "Cargo.lock"]].concat(), to)?;
    let manifest = files::read(&root.join("Cargo.toml"))?;
    let members = format!("members = {MEMBERS:?}");
    let lines =
        manifest.lines().map(|line| if line.starts_with("members = ") { &members } else { line });
    files::write(&to.join("Cargo.toml"), &(lines.collect::<Vec<_>>().join("\n") + "\n"))?;
    // This drops from the lock file what only the other members need.
    quiet(cargo(root, words!("update --workspace --manifest-path {to}/Cargo.toml"))).map(drop)
}

/// The wheel's platform tag. That of a local build says how new a glibc the libraries need.
fn wheel_platform(
    builds: &Builds<'_>,
    target: &Target,
    libraries: &[PathBuf],
) -> Result<String, String> {
    if !builds.is_local(target) || !target.has_glibc() {
        return Ok(target.wheel.clone());
    }
    let symbols = quiet(cmd!("objdump -T {libraries...}"))?;
    let minor = cross::newest_glibc(&symbols).ok_or("the library names no version of glibc")?;
    Ok(format!("manylinux_2_{minor}_{}", std::env::consts::ARCH))
}

/// Shows which package and which library a program gets, and fails where one lies elsewhere.
const WHERE: &str = "
import kimberlite, pathlib, sys
from kimberlite import _native
for path in (kimberlite.__file__, _native.library.path):
    print(path)
    place = pathlib.Path(sys.prefix).resolve()
    assert place in pathlib.Path(path).resolve().parents, f'{path} is not below {place}'
";

/// What a project with the installed package, and no word about it, finds: the fixture, and no
/// library loaded where nobody asks for it.
const FIXTURE_TESTS: &str = "
import sys

def test_nothing_is_loaded_unasked():
    assert 'kimberlite' not in sys.modules

def test_the_fixture_is_there(kimberlite_client):
    assert kimberlite_client.streams() == []
";

/// Runs a copy of the quickstart with the package that is installed in an environment.
fn run_quickstart(root: &Path, python: &Command, folder: &Path) -> Result<(), String> {
    run(again(python).args(["-c", WHERE]))?;
    let copy = folder.join("quickstart.py");
    files::copy(&root.join("examples/python/quickstart.py"), &copy)?;
    run(again(python).arg(&copy).arg("memory:"))
}

/// Installs the source distribution, which compiles the library, and runs the quickstart.
pub fn test_sources(root: &Path, sources: &Path, folder: &Path) -> Result<(), String> {
    let python = python_environment(root, folder)?;
    quiet(again(&python).args(words!("-m pip install --no-cache-dir {sources}")))?;
    run_quickstart(root, &python, folder)
}

/// Installs a wheel in an environment of its own, and tries the quickstart and the fixture there.
pub fn test(root: &Path, wheel: &Path, folder: &Path) -> Result<(), String> {
    let entries = zip_entries::read(wheel)?;
    for name in ["LICENSE", NOTICES] {
        let path = format!("kimberlite-{VERSION}.dist-info/licenses/{name}");
        entries
            .iter()
            .find(|(found, _)| *found == path)
            .ok_or(format!("the wheel lacks {path}"))?;
    }
    let python = python_environment(root, folder)?;
    let isolated = || again(&python);
    quiet(isolated().args(words!("-m pip install --quiet --no-index")).arg(wheel))?;
    run_quickstart(root, &python, folder)?;
    let requirements = root.join("sdks/python/requirements-test.txt");
    quiet(isolated().args(words!("-m pip install --quiet pytest --constraint {requirements}")))?;
    let tests = folder.join("test_fixture.py");
    files::write(&tests, FIXTURE_TESTS)?;
    run(isolated().args(words!("-m pytest --quiet -p no:cacheprovider")).arg(&tests))
}

/// Installs the wheel that pip builds from the repository, and runs the quickstart.
pub fn test_repository(root: &Path, folder: &Path) -> Result<(), String> {
    install_pinned(root, &["build", "hatchling"])?;
    let python = python_environment(root, folder)?;
    let built = folder.join("from-the-repository");
    let pip = words!("-m pip wheel --quiet --no-deps --no-build-isolation --wheel-dir");
    run(plain(root)?.args(pip).arg(&built).arg(root.join("sdks/python")))?;
    let wheels = files::inside(&built, ".whl")?;
    let install = words!("-m pip install --quiet --no-index");
    quiet(again(&python).args(install).args(wheels))?;
    run_quickstart(root, &python, folder)
}

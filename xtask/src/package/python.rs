//! The wheel.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{cmd, quiet, run, shown, words};
use crate::python::{install_tools, plain};
use crate::{files, native};

/// Makes the wheel in `folder`.
pub fn pack(root: &Path, built: &Path, folder: &Path) -> Result<PathBuf, String> {
    install_tools(root)?;
    let library = built.join(native::library_name());
    let tag = wheel_platform(&library)?;
    let mut build = plain(root)?;
    build.args(words!("-m build --wheel --no-isolation --outdir {folder}"));
    build.env("KIMBERLITE_WHEEL_LIBRARY", &library).env("KIMBERLITE_WHEEL_PLATFORM", &tag);
    quiet(build.current_dir(root.join("sdks/python")))?;
    let path = folder.join(format!("kimberlite-{}-py3-none-{tag}.whl", env!("CARGO_PKG_VERSION")));
    if path.exists() {
        Ok(path)
    } else {
        Err(format!("{} was not made by {}", path.display(), shown(&build)))
    }
}

/// The wheel's platform tag: on Linux, by the newest glibc symbol that the library needs.
fn wheel_platform(library: &Path) -> Result<String, String> {
    let arch = std::env::consts::ARCH;
    if cfg!(windows) {
        return Ok(if arch == "aarch64" { "win_arm64".into() } else { "win_amd64".into() });
    }
    if cfg!(target_os = "macos") {
        let arch = if arch == "aarch64" { "arm64" } else { arch };
        return Ok(format!("macosx_11_0_{arch}"));
    }
    let symbols = quiet(cmd!("objdump -T {library}"))?;
    let minor = newest_glibc(&symbols).ok_or("the library names no version of glibc")?;
    Ok(format!("manylinux_2_{minor}_{arch}"))
}

fn newest_glibc(symbols: &str) -> Option<u32> {
    symbols
        .split(|c: char| c.is_whitespace() || c == '(' || c == ')')
        .filter_map(|word| word.strip_prefix("GLIBC_2."))
        .filter_map(|version| version.split('.').next()?.parse().ok())
        .max()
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

/// Installs a wheel in an environment of its own and runs the quickstart there, from a copy and
/// isolated, so that nothing of the sources is in reach.
pub fn test(root: &Path, wheel: &Path, folder: &Path) -> Result<(), String> {
    let place = folder.join("venv");
    run(plain(root)?.args(["-m", "venv"]).arg(&place))?;
    let program = place.join(if cfg!(windows) { "Scripts/python.exe" } else { "bin/python" });
    let isolated = || {
        let mut python = Command::new(&program);
        python.env_remove("PYTHONPATH").env_remove("KIMBERLITE_LIBRARY");
        python.current_dir(folder).arg("-I");
        python
    };
    quiet(isolated().args(words!("-m pip install --quiet --no-index")).arg(wheel))?;
    run(isolated().args(["-c", WHERE]))?;
    let requirements = root.join("sdks/python/requirements-test.txt");
    quiet(isolated().args(words!("-m pip install --quiet pytest --constraint {requirements}")))?;
    let tests = folder.join("test_fixture.py");
    files::write(&tests, FIXTURE_TESTS)?;
    run(isolated().args(words!("-m pytest --quiet -p no:cacheprovider")).arg(&tests))?;
    let copy = folder.join("quickstart.py");
    files::copy(&root.join("examples/python/quickstart.py"), &copy)?;
    run(isolated().arg(&copy).arg("memory:"))?;
    // The same by the wheel that pip makes for those who install from the repository.
    let built = folder.join("from-the-repository");
    let pip = words!("-m pip wheel --quiet --no-deps --no-build-isolation --wheel-dir");
    run(plain(root)?.args(pip).arg(&built).arg(root.join("sdks/python")))?;
    let wheels = files::inside(&built, ".whl")?;
    let install = words!("-m pip install --quiet --no-index --force-reinstall");
    quiet(isolated().args(install).args(wheels))?;
    run(isolated().args(["-c", WHERE]))?;
    run(isolated().arg(&copy).arg("memory:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The newest glibc is found among versions that do not sort as text.
    #[test]
    fn finds_the_newest_glibc() {
        let symbols =
            "0 DF *UND* 0 (GLIBC_2.2.5) free\n0 DF *UND* 0 (GLIBC_2.17) x\n0 (GLIBC_2.9) y\n";
        assert_eq!(newest_glibc(symbols), Some(17));
        assert_eq!(newest_glibc("nothing"), None);
    }
}

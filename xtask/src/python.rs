//! The Python that tests and the quickstart use, a virtual environment below the target folder, and
//! what is tested with it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::files;
use crate::native;
use crate::process::{exists, path_with, quiet, run, shown, target, words};

/// The environment's interpreter; makes the environment where it is missing.
pub fn interpreter(root: &Path) -> Result<PathBuf, String> {
    let folder = target(root).join("python");
    let program = folder.join(if cfg!(windows) { "Scripts/python.exe" } else { "bin/python" });
    if !program.exists() {
        let python = ["python3", "python"].into_iter().find(|name| exists(name));
        let python = python.ok_or("python3 was not found; install Python 3.9 or newer")?;
        println!("making a Python environment in {}", folder.display());
        quiet(Command::new(python).args(["-m", "venv"]).arg(&folder))?;
    }
    Ok(program)
}

/// Python with nothing of ours.
pub fn plain(root: &Path) -> Result<Command, String> {
    Ok(Command::new(interpreter(root)?))
}

/// Installs these packages where they are missing; returns the folder of their programs.
pub fn install(root: &Path, packages: &[&str]) -> Result<PathBuf, String> {
    let program = interpreter(root)?;
    quiet(Command::new(&program).args(words!("-m pip install --quiet")).args(packages))?;
    Ok(program.parent().unwrap_or(root).to_path_buf())
}

/// Python with the SDK's sources and the native library, which is built where it must be.
pub fn command(root: &Path) -> Result<Command, String> {
    let library = native::build_library(root)?.join(native::library_name());
    let mut command = Command::new(interpreter(root)?);
    command
        .current_dir(root.join("sdks/python"))
        .env("PYTHONPATH", root.join("sdks/python/src"))
        .env("KIMBERLITE_LIBRARY", library);
    Ok(command)
}

/// Installs what the SDK's tests and checks need.
pub fn install_tools(root: &Path) -> Result<(), String> {
    let requirements = root.join("sdks/python/requirements-dev.txt");
    install(root, &["--requirement", &requirements.to_string_lossy()]).map(|_| ())
}

/// Style, types, the types against what runs, the reference without a warning, and the tests with
/// their coverage; the tests once more on the lowest and the newest Python.
pub fn lint(root: &Path) -> Result<(), String> {
    println!("installing sdks/python/requirements-dev.txt");
    install_tools(root)?;
    let interpreter = interpreter(root)?;
    let target = target(root);
    let allowed = "tests/typing/stubtest-allowed.txt";
    let checks = [
        words!("ruff check --config=pyproject.toml . ../../examples/python ../../packaging"),
        words!(
            "ruff format --check --config=pyproject.toml . ../../examples/python ../../packaging"
        ),
        words!("mypy"),
        // It asks the `python` on the path where nobody names another, and there may be none.
        words!("pyright --pythonpath {interpreter}"),
        // The sources are their own stubs: what they promise must be there at run time.
        words!("mypy.stubtest kimberlite --mypy-config-file=pyproject.toml --allowlist={allowed}"),
        words!("sphinx -q -W --keep-going -b html docs {target}/python-docs"),
    ];
    for arguments in checks {
        check(root, &mut command(root)?, arguments)?;
    }
    Ok(())
}

fn check(root: &Path, python: &mut Command, arguments: Vec<OsString>) -> Result<(), String> {
    python.arg("-m").args(arguments).current_dir(root.join("sdks/python"));
    println!("--- {}", shown(python));
    run(python)
}

pub fn test(root: &Path) -> Result<(), String> {
    install_tools(root)?;
    // The tests find the library by themselves, and start servers of their own.
    native::build_server(root)?;
    // pyproject.toml holds the coverage that is demanded.
    check(root, &mut plain(root)?, words!("pytest --quiet --cov"))
}

pub fn versions(root: &Path) -> Result<(), String> {
    install_tools(root)?;
    native::build_all(root)?;
    let target = target(root);
    // Where CI is set, a Python that is not here is a failure.
    let skip = if std::env::var_os("CI").is_some() { "false" } else { "config" };
    let others = words!("tox --workdir {target}/tox --skip-missing-interpreters {skip}");
    check(root, plain(root)?.env("PATH", path_with_pyenv()?), others)
}

/// The search path, and behind it the interpreters that pyenv installed.
fn path_with_pyenv() -> Result<OsString, String> {
    let root = std::env::var_os("PYENV_ROOT").map(PathBuf::from);
    let root = root.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".pyenv")));
    let versions = root.map(|root| files::inside(&root.join("versions"), ""));
    let versions = versions.and_then(Result::ok).unwrap_or_default();
    path_with(&[], &versions.iter().map(|version| version.join("bin")).collect::<Vec<_>>())
}

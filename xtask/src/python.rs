//! The Python SDK's tests and checks, and the virtual environment in target/python.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::once::once;
use crate::process::{cmd, exists, path_with, quiet, run, shown, target, words};
use crate::{files, native, stamp, tools};

/// The conda-forge packages for tox's `env_list` in pyproject.toml.
const TOX_PYTHONS: [&str; 2] = ["python=3.9", "python=3.13"];

/// The conda-forge package of each build in [`hosts`], and the tests that it runs. The
/// free-threaded build runs those in which threads share objects.
const HOSTS: [(&str, &str); 2] = [
    ("python-gil=3.14", "check_hosts test_annotations test_clocks test_forks test_interpreters"),
    (
        "python-freethreading=3.14",
        "test_clocks test_consumers test_forks test_interpreters test_interrupt_points \
         test_workers",
    ),
];

/// The environment's interpreter; makes the environment where it is missing.
pub fn interpreter(root: &Path) -> Result<PathBuf, String> {
    let folder = target(root).join("python");
    let program = folder.join(if cfg!(windows) { "Scripts/python.exe" } else { "bin/python" });
    once("python environment", || {
        // An interrupted run may have created the interpreter but not pip.
        if program.exists() && !installed(&folder).is_empty() {
            return Ok(());
        }
        let python = ["python3", "python"].into_iter().find(|name| exists(name));
        let python = python.ok_or("python3 was not found; install Python 3.9 or newer")?;
        println!("making a Python environment in {}", folder.display());
        quiet(Command::new(python).args(["-m", "venv"]).arg(&folder)).map(drop)
    })?;
    Ok(program)
}

/// Python with nothing of ours.
pub fn plain(root: &Path) -> Result<Command, String> {
    Ok(Command::new(interpreter(root)?))
}

/// The metadata directories of an environment's packages, whose names include the versions.
fn installed(environment: &Path) -> Vec<PathBuf> {
    let mut libraries = files::inside(&environment.join("lib"), "").unwrap_or_default();
    libraries.push(environment.join("Lib"));
    let list = |library: &PathBuf| files::inside(&library.join("site-packages"), ".dist-info").ok();
    libraries.iter().filter_map(list).flatten().collect()
}

/// Runs `pip install` with these arguments unless its last result is still in place; returns the
/// directory of the installed programs.
pub fn install(root: &Path, packages: &[&str]) -> Result<PathBuf, String> {
    let program = interpreter(root)?;
    install_in(&target(root).join("python"), &program, packages)?;
    Ok(program.parent().unwrap_or(root).to_path_buf())
}

fn install_in(environment: &Path, program: &Path, packages: &[&str]) -> Result<(), String> {
    let mut inputs = Vec::new();
    for list in packages.iter().filter(|word| word.ends_with(".txt")) {
        // A requirements file may include its siblings.
        inputs.extend(files::inside(Path::new(list).parent().unwrap_or(environment), ".txt")?);
    }
    let step = format!("pip install {}", packages.join(" "));
    stamp::unless_current(environment, &step, &inputs, || {
        println!("{step}");
        let mut pip = cmd!("{program} -m pip install --no-compile --disable-pip-version-check");
        quiet(pip.args(packages)).map(|_| installed(environment))
    })
}

/// Installs tools in the versions that the SDK's requirements-dev.txt pins.
pub fn install_pinned(root: &Path, tools: &[&str]) -> Result<(), String> {
    let versions = root.join("sdks/python/requirements-dev.txt");
    install(root, &[&["--constraint", &versions.to_string_lossy()], tools].concat()).map(drop)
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

/// Installs pytest and the packages that the SDK's tests import.
pub fn install_tools(root: &Path) -> Result<(), String> {
    install_requirements(root, "requirements-test.txt")
}

fn install_requirements(root: &Path, name: &str) -> Result<(), String> {
    let requirements = root.join("sdks/python").join(name);
    install(root, &["--requirement", &requirements.to_string_lossy()]).map(drop)
}

/// Whether [`test()`] checks the coverage instead of [`lint`]. The gate runs both, and sets this
/// variable so that the tests run once.
fn tests_check_coverage() -> bool {
    std::env::var_os("KIMBERLITE_TESTS_CHECK_COVERAGE").is_some()
}

/// Runs the tests, and fails below the minimum coverage in pyproject.toml.
fn check_coverage(root: &Path) -> Result<(), String> {
    install_requirements(root, "requirements-dev.txt")?;
    native::build_all(root)?;
    check(root, &mut plain(root)?, words!("pytest --verbose --durations=10 --cov"))
}

/// Each directory with settings for Ruff, and the arguments that select its files.
const RUFF_PROJECTS: [(&str, &str); 4] = [
    ("sdks/python", "--config=pyproject.toml . ../../examples/python ../../packaging"),
    ("integrations/postgresql", "."),
    ("reliability/comparison", ". --config=pyproject.toml ../clients/relayed.py"),
    ("site", "."),
];

/// Checks the formatting and the style of all Python projects.
pub fn check_format(root: &Path) -> Result<(), String> {
    install_pinned(root, &["ruff"])?;
    for (directory, selection) in RUFF_PROJECTS {
        for action in [words!("check"), words!("format --check")] {
            let mut ruff = plain(root)?;
            ruff.args(["-m", "ruff"]).args(action).args(selection.split(' '));
            println!("--- {directory}: {}", shown(&ruff));
            run(ruff.current_dir(root.join(directory)))?;
        }
    }
    Ok(())
}

/// Checks types, stubs, the API reference and test coverage, and tests the comparison with the
/// previous release.
pub fn lint(root: &Path) -> Result<(), String> {
    install_requirements(root, "requirements-dev.txt")?;
    let interpreter = interpreter(root)?;
    let target = target(root);
    let allowed = "tests/typing/stubtest-allowed.txt";
    let checks = [
        words!("mypy"),
        // The standard library's types differ between versions.
        words!("mypy --python-version=3.14 src"),
        words!("mypy ../../examples/python/billing.py"),
        // It asks the `python` on the path where nobody names another, and there may be none.
        words!("pyright --pythonpath {interpreter}"),
        // The sources are their own stubs: what they promise must be there at run time.
        words!("mypy.stubtest kimberlite --mypy-config-file=pyproject.toml --allowlist={allowed}"),
        words!("sphinx -q -W --keep-going -b html docs {target}/python-docs"),
    ];
    for arguments in checks {
        check(root, &mut command(root)?, arguments)?;
    }
    for arguments in ["mypy", "pytest --quiet"] {
        println!("--- reliability/comparison: {arguments}");
        let mut python = plain(root)?;
        python.current_dir(root.join("reliability/comparison"));
        run(python.arg("-m").args(arguments.split(' ')))?;
    }
    if tests_check_coverage() { Ok(()) } else { check_coverage(root) }
}

fn check(root: &Path, python: &mut Command, arguments: Vec<OsString>) -> Result<(), String> {
    python.arg("-m").args(arguments).current_dir(root.join("sdks/python"));
    // pip compiles nothing, so without this cache every process would compile all its imports.
    python.env_remove("PYTHONDONTWRITEBYTECODE");
    println!("--- {}", shown(python));
    run(python)
}

/// Runs the tests on the installed Python.
pub fn test(root: &Path) -> Result<(), String> {
    if tests_check_coverage() { check_coverage(root) } else { pytest(root, &mut plain(root)?) }
}

fn pytest(root: &Path, python: &mut Command) -> Result<(), String> {
    install_tools(root)?;
    // The tests find the library by themselves, and start servers of their own.
    native::build_all(root)?;
    check(root, python, words!("pytest --verbose --durations=10"))
}

/// Runs the example of a read model in PostgreSQL through crashes and erasures.
pub fn postgres(root: &Path) -> Result<(), String> {
    install_requirements(root, "requirements-dev.txt")?;
    native::build_all(root)?;
    check(root, &mut plain(root)?, words!("pytest --verbose tests/check_postgres_model.py"))
}

/// Compares the results of generated queries with PostgreSQL's.
pub fn sql_postgres(root: &Path) -> Result<(), String> {
    install_requirements(root, "requirements-dev.txt")?;
    native::build_all(root)?;
    check(
        root,
        &mut plain(root)?,
        words!("pytest --capture=no tests/check_sql_postgres.py tests/check_sql_signatures.py"),
    )
}

/// Runs Python 3.14 and its free-threaded build with subinterpreters, forks, frozen clocks and web
/// servers.
pub fn hosts(root: &Path) -> Result<(), String> {
    native::build_all(root)?;
    let requirements = root.join("sdks/python/requirements-hosts.txt");
    for (package, tests) in HOSTS {
        let environment = tools::from_conda(root, &[package, "pip"])?;
        let program = environment.join("bin/python");
        install_in(&environment, &program, &["--requirement", &requirements.to_string_lossy()])?;
        let mut arguments = words!("pytest --verbose");
        arguments.extend(tests.split(' ').map(|name| format!("tests/{name}.py").into()));
        let mut python = Command::new(program);
        check(root, python.env("PYTHON_GIL", "1").env("KIMBERLITE_LONG", "1"), arguments)?;
    }
    Ok(())
}

/// Runs the tests at full size, then on the oldest and the newest Python.
pub fn versions(root: &Path) -> Result<(), String> {
    pytest(root, plain(root)?.env("KIMBERLITE_LONG", "1"))?;
    install_pinned(root, &["tox"])?;
    let mut interpreters = Vec::new();
    for package in TOX_PYTHONS {
        interpreters.push(tools::from_conda(root, &[package])?.join("bin"));
    }
    let target = target(root);
    let tox = words!("tox --workdir {target}/tox --skip-missing-interpreters false");
    check(root, plain(root)?.env("PATH", path_with(&interpreters)?), tox)
}

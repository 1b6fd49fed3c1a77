//! The Python SDK's tests and checks, and the virtual environment in target/python.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::once::once;
use crate::process::{cmd, exists, quiet, run, shown, target, words};
use crate::{files, native, stamp, tools};

/// The oldest Python that the SDK supports, such as `3.15`.
const VERSION: &str = include_str!("../../.python-version").trim_ascii();

/// The conda-forge package of the free-threaded build. There is none of 3.15 yet.
const FREE_THREADED: &str = "python-freethreading=3.14";

/// The interpreter of the environment that all parts share.
pub fn interpreter(root: &Path) -> Result<PathBuf, String> {
    environment(root, &target(root).join("python"))
}

/// Returns the interpreter of the virtual environment in `directory`. Creates the environment if it
/// is missing or incomplete, or if another version of Python created it.
fn environment(root: &Path, directory: &Path) -> Result<PathBuf, String> {
    let program = directory.join(if cfg!(windows) { "Scripts/python.exe" } else { "bin/python" });
    once(&format!("python environment {}", directory.display()), || {
        let name = ["python3", "python"].into_iter().find(|name| exists(name));
        let name = name.ok_or(format!("python3 was not found; install Python {VERSION}"))?;
        // Version managers read .python-version in the working directory.
        let printed = quiet(cmd!("{name} --version").current_dir(root))?;
        let version = printed.split_whitespace().nth(1).unwrap_or_default();
        if minor_version(version) < minor_version(VERSION) {
            return Err(format!("{name} is Python {version}; install Python {VERSION} or newer"));
        }
        let settings = files::read(&directory.join("pyvenv.cfg")).unwrap_or_default();
        // An interrupted run may have created the interpreter but not pip.
        if is_created_by(&settings, version) && program.exists() && !installed(directory).is_empty()
        {
            return Ok(());
        }
        println!("creating an environment of Python {version} in {}", directory.display());
        quiet(cmd!("{name} -m venv --clear {directory}").current_dir(root)).map(drop)
    })?;
    Ok(program)
}

/// Returns `(3, 15)` for `3.15.1`.
fn minor_version(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Whether a pyvenv.cfg names this version. Patch releases can share their packages.
fn is_created_by(settings: &str, version: &str) -> bool {
    let creator = settings.lines().find_map(|line| line.strip_prefix("version = "));
    creator.and_then(minor_version) == minor_version(version)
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
const RUFF_PROJECTS: [(&str, &str); 5] = [
    ("benches/features", "--config=pyproject.toml . ../everyday.py"),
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
    println!("--- benches/features: mypy");
    run(plain(root)?.args(["-m", "mypy"]).current_dir(root.join("benches/features")))?;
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
    let arguments =
        words!("pytest --verbose tests/check_postgres_model.py tests/check_migration_guide.py");
    check(root, &mut plain(root)?, arguments)
}

/// Compares the results of generated queries with PostgreSQL's.
pub fn sql_postgres(root: &Path) -> Result<(), String> {
    install_requirements(root, "requirements-dev.txt")?;
    native::build_all(root)?;
    let mut arguments = words!("pytest --capture=no");
    let checks = ["postgres", "signatures", "strings"];
    arguments.extend(checks.map(|name| format!("tests/check_sql_{name}.py").into()));
    check(root, &mut plain(root)?, arguments)
}

/// Runs the tests at full size, then with web servers and frozen clocks, and then on the
/// free-threaded build.
pub fn hosts(root: &Path) -> Result<(), String> {
    pytest(root, plain(root)?.env("KIMBERLITE_LONG", "1"))?;

    // In the shared environment, the hosts would add tests and pytest plugins to other parts.
    let standard = target(root).join("python-hosts");
    let program = environment(root, &standard)?;
    test_host(root, &standard, &program, "check_hosts test_clocks test_forks")?;

    // In these tests, threads share objects.
    let tests = "test_clocks test_consumers test_forks test_interpreters test_interrupt_points \
                 test_workers";
    let free_threaded = tools::from_conda(root, &[FREE_THREADED, "pip"])?;
    test_host(root, &free_threaded, &free_threaded.join("bin/python"), tests)
}

fn test_host(root: &Path, environment: &Path, program: &Path, tests: &str) -> Result<(), String> {
    let requirements = root.join("sdks/python/requirements-hosts.txt");
    install_in(environment, program, &["--requirement", &requirements.to_string_lossy()])?;
    let mut arguments = words!("pytest --verbose");
    arguments.extend(tests.split(' ').map(|name| format!("tests/{name}.py").into()));
    let mut python = Command::new(program);
    check(root, python.env("PYTHON_GIL", "1").env("KIMBERLITE_LONG", "1"), arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An environment survives a patch release, but not a change of the minor version.
    #[test]
    fn an_environment_belongs_to_one_minor_version() {
        let settings = "home = /usr/bin\nversion = 3.15.0\n";
        assert!(is_created_by(settings, "3.15.1"));
        assert!(!is_created_by(settings, "3.16.0rc1"));
        assert!(!is_created_by("", "3.15.1"));
        assert!(minor_version("3.9.18") < minor_version(VERSION));
    }
}

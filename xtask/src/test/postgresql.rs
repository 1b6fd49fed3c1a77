//! The tests and linters of the foreign data wrapper in integrations/postgresql.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{cmd, quiet, run, words};
use crate::{files, native, python, tools};

const PYTHON_TOOLS: [&str; 5] = ["pytest", "psycopg", "psycopg-binary", "SQLAlchemy", "mypy"];
const ODBC_MODULE: &str = "pyodbc==5.5.0";

fn directory(root: &Path) -> PathBuf {
    root.join("integrations/postgresql")
}

/// Runs the quick tests against the server of `pg_config`.
pub fn test(root: &Path) -> Result<(), String> {
    run(&mut pytest(root)?)
}

/// Runs all tests, against the server of `pg_config` and against the newest one.
pub fn long(root: &Path) -> Result<(), String> {
    python::install(root, &[ODBC_MODULE])?;
    // Root's tests run the server as another user, who cannot enter root's home directory.
    let temporary = tempfile::tempdir().map_err(files::named(&std::env::temp_dir()))?;
    let newest = temporary.path().join("postgresql");
    tools::install_from_conda(&newest, &["postgresql"])?;
    for pg_config in [PathBuf::from("pg_config"), newest.join("bin/pg_config")] {
        run(pytest(root)?.env("KIMBERLITE_LONG", "1").env("PG_CONFIG", pg_config))?;
    }
    Ok(())
}

fn pytest(root: &Path) -> Result<Command, String> {
    python::install_pinned(root, &PYTHON_TOOLS)?;
    native::build_all(root)?;
    let mut python = python::command(root)?;
    python.current_dir(directory(root)).args(words!("-m pytest --verbose --durations=10"));
    Ok(python)
}

/// Runs clang-tidy on the C source, and checks the types of its tests.
pub fn lint(root: &Path) -> Result<(), String> {
    python::install_pinned(root, &PYTHON_TOOLS)?;
    let directory = directory(root);
    let sources = files::inside(&directory.join("src"), ".c")?;
    let headers = quiet(cmd!("pg_config --includedir-server"))?.trim().to_string();
    let flags =
        words!("-- -std=gnu17 -D_GNU_SOURCE -isystem {headers} -I{root}/crates/kimberlite-ffi");
    run(cmd!("clang-tidy-22 --quiet").args(&sources).args(flags))?;
    run(python::plain(root)?.current_dir(&directory).args(["-m", "mypy"]))
}

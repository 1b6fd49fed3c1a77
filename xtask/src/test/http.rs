//! Runs the HTTP API's guide, and other projects' clients against the API.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::needs::{Toolchain, need};
use crate::process::{exists, run, target, words};
use crate::{native, python, wasm};

const SCHEMATHESIS: &str = "schemathesis==4.32.5";
const OPENAPI_PYTHON_CLIENT: &str = "openapi-python-client==0.29.1";

pub const PHP: Toolchain = &[need("PHP 8 or newer", "php-cli", || exists("php"))];

pub fn test(root: &Path) -> Result<(), String> {
    python::install_pinned(root, &["cloudevents", "requests"])?;
    let tool = install_apart(root, "schemathesis", SCHEMATHESIS)?;
    run(pytest(root, "check_http_api.py")?
        .env("KIMBERLITE_SCHEMATHESIS", tool)
        .env("KIMBERLITE_CHROMIUM", wasm::browser().ok_or("Chromium was not found")?))
}

/// Generates clients in Go, Java and Python from the OpenAPI document, and runs them.
pub fn test_clients(root: &Path) -> Result<(), String> {
    python::install_pinned(root, &["mypy", "ruff"])?;
    let tool = install_apart(root, "openapi-python-client", OPENAPI_PYTHON_CLIENT)?;
    run(pytest(root, "check_http_clients.py")?.env("KIMBERLITE_OPENAPI_PYTHON_CLIENT", tool))
}

/// In the shared environment, a tool's dependencies and pytest plugins would affect other parts.
fn install_apart(root: &Path, name: &str, package: &str) -> Result<PathBuf, String> {
    let tool = target(root).join("python").join(name);
    python::install(root, &["--upgrade", "--target", &tool.to_string_lossy(), package])?;
    Ok(tool)
}

fn pytest(root: &Path, file: &str) -> Result<Command, String> {
    python::install_tools(root)?;
    native::build_all(root)?;
    let mut python = python::plain(root)?;
    python
        .args(words!("-m pytest --verbose tests/{file}"))
        .current_dir(root.join("sdks/python"))
        .env_remove("PYTHONDONTWRITEBYTECODE");
    Ok(python)
}

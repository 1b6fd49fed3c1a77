//! Runs the HTTP API's guide, and other projects' clients against the API.

use std::path::Path;

use crate::process::{run, words};
use crate::{native, python, wasm};

pub fn test(root: &Path) -> Result<(), String> {
    let package = root.join("sdks/python");
    let requirements = package.join("requirements-http.txt");
    python::install(root, &["--requirement", &requirements.to_string_lossy()])?;
    native::build_all(root)?;
    run(python::plain(root)?
        .args(words!("-m pytest --verbose tests/check_http_api.py"))
        .current_dir(package)
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .env("KIMBERLITE_CHROMIUM", wasm::browser().ok_or("Chromium was not found")?))
}

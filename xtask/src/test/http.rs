//! Runs the HTTP API's guide, and other projects' clients against the API.

use std::path::Path;

use crate::process::{run, target, words};
use crate::{native, python, wasm};

const SCHEMATHESIS: &str = "schemathesis==4.32.5";

pub fn test(root: &Path) -> Result<(), String> {
    python::install_tools(root)?;
    python::install_pinned(root, &["cloudevents"])?;
    // In the shared environment, its pytest plugins would load in every other part.
    let tool = target(root).join("python/schemathesis");
    python::install(root, &["--upgrade", "--target", &tool.to_string_lossy(), SCHEMATHESIS])?;
    native::build_all(root)?;
    run(python::plain(root)?
        .args(words!("-m pytest --verbose tests/check_http_api.py"))
        .current_dir(root.join("sdks/python"))
        .env("KIMBERLITE_SCHEMATHESIS", tool)
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .env("KIMBERLITE_CHROMIUM", wasm::browser().ok_or("Chromium was not found")?))
}

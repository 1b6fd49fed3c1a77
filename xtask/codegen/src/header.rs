//! The C header, which cbindgen makes of the source of kimberlite-ffi.

use std::path::Path;

/// The header below the repository.
pub const PATH: &str = "crates/kimberlite-ffi/kimberlite-ffi.h";

/// The text of the header. cbindgen follows the crate's modules from lib.rs, and functions are
/// sorted by name, so that nothing changes where a file is renamed or moved.
pub fn emit(root: &Path) -> Result<String, String> {
    let crate_dir = root.join("crates/kimberlite-ffi");
    let config = cbindgen::Config::from_file(crate_dir.join("cbindgen.toml"))?;
    let builder = cbindgen::Builder::new().with_config(config);
    let bindings = builder.with_src(crate_dir.join("src/lib.rs")).generate();
    let mut bytes = Vec::new();
    bindings.map_err(|e| format!("cbindgen: {e}"))?.write(&mut bytes);
    String::from_utf8(bytes).map_err(|e| format!("cbindgen: {e}"))
}

//! The built library exports what the header declares, and nothing else.

use std::collections::BTreeSet;
use std::path::Path;

use xtask::native;
use xtask::process;

use super::c_abi::Abi;

/// Compares the exported symbols of the library in `folder` with the header's functions.
pub fn check(abi: &Abi, folder: &Path) -> Result<(), String> {
    let library = folder.join(native::library_name());
    let arguments: &[&str] =
        if cfg!(target_os = "macos") { &["-gU"] } else { &["--dynamic", "--defined-only"] };
    let text = process::quiet(process::command("nm", arguments).arg(&library))?;
    let found: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.split_whitespace().last())
        .map(|name| if cfg!(target_os = "macos") { name.trim_start_matches('_') } else { name })
        // Only builds with debug assertions have these.
        .filter(|name| !name.starts_with("kmb_test_"))
        // These are private to the Python SDK.
        .filter(|name| !name.starts_with("kmb_python_"))
        .collect();
    let declared: BTreeSet<&str> = abi.functions.iter().map(|f| f.name.as_str()).collect();
    let foreign: Vec<&str> = found.difference(&declared).copied().collect();
    let missing: Vec<&str> = declared.difference(&found).copied().collect();
    if foreign.is_empty() && missing.is_empty() {
        println!("{}: exports the {} functions of the header", library.display(), declared.len());
        return Ok(());
    }
    Err(format!(
        "{}: exports beyond the header: {foreign:?}; declared there but not exported: {missing:?}",
        library.display()
    ))
}

//! Lets a linker without Apple's SDK link with the two frameworks that hold the system's certificates.
//!
//! A linker needs only the names that a framework exports, from a text file. They are taken from the
//! declarations of the crate that binds the framework.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use crate::files;
use crate::process::{cargo, quiet, words};

const FRAMEWORKS: [(&str, &str); 2] =
    [("CoreFoundation", "core-foundation-sys"), ("Security", "security-framework-sys")];

/// Writes the stubs into a folder in which the linker looks for frameworks.
pub fn write_stubs(root: &Path, folder: &Path) -> Result<(), String> {
    let arguments =
        words!("metadata --locked --format-version 1 --filter-platform aarch64-apple-darwin");
    let metadata: Json =
        serde_json::from_str(&quiet(cargo(root, arguments))?).map_err(|e| e.to_string())?;
    for (framework, binding) in FRAMEWORKS {
        let mut packages = metadata["packages"].as_array().into_iter().flatten();
        let manifest =
            packages.find(|p| p["name"] == binding).and_then(|p| p["manifest_path"].as_str());
        let sources = PathBuf::from(manifest.ok_or(format!("Cargo.lock lacks {binding}"))?)
            .with_file_name("src");
        let mut symbols = BTreeSet::new();
        for file in files::below(&sources, ".rs", &[]) {
            symbols.extend(
                files::read(&file)?.lines().filter_map(declared).map(|name| format!("_{name}")),
            );
        }
        let symbols = Vec::from_iter(symbols).join(", ");
        let stub = format!(
            "--- !tapi-tbd\ntbd-version: 4\ntargets: [x86_64-macos, arm64-macos]\n\
             install-name: /System/Library/Frameworks/{framework}.framework/Versions/A/{framework}\n\
             exports:\n  - targets: [x86_64-macos, arm64-macos]\n    symbols: [{symbols}]\n...\n"
        );
        files::write(&folder.join(format!("{framework}.framework/{framework}.tbd")), &stub)?;
    }
    Ok(())
}

/// The function or variable that a line of an `extern` block declares.
fn declared(line: &str) -> Option<&str> {
    // A macro declares those that an enum's variants stand for.
    if let Some((_, name)) = line.split_once(" => ").filter(|(_, name)| name.starts_with("kSec")) {
        return name.split(',').next();
    }
    let rest = line.strip_prefix(char::is_whitespace)?.trim_start().strip_prefix("pub ")?;
    let rest = ["fn ", "static mut ", "static "].iter().find_map(|kind| rest.strip_prefix(kind))?;
    // The names of Rust's own methods have no capital letter.
    rest.split(['(', ':', '<', ' ']).next().filter(|name| name.contains(char::is_uppercase))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_what_a_framework_exports() {
        assert_eq!(declared("    pub fn CFRelease(cf: CFTypeRef);"), Some("CFRelease"));
        assert_eq!(declared("    pub static mut kSecClass: CFStringRef;"), Some("kSecClass"));
        assert_eq!(declared("    Raw => kSecKeyAlgorithmRaw,"), Some("kSecKeyAlgorithmRaw"));
        assert_eq!(declared("    pub fn init(location: CFIndex) -> CFRange {"), None);
        assert_eq!(declared("pub const kSecFormatUnknown: u32 = 0;"), None);
    }
}

//! The budgets of size, which the packages of the default profile keep.

use std::path::Path;

use xtask::files;

use crate::package::{self, DEFAULT_PROFILE};

pub const LIBRARY_BYTES: u64 = 5_000_000;
pub const WHEEL_BYTES: u64 = 3_000_000;
pub const ADDON_BYTES: u64 = 3_000_000;
/// With all its platforms.
pub const GO_MODULE_BYTES: u64 = 25_000_000;

/// The profile that a package was built with.
pub fn profile(root: &Path, package: &Path) -> Result<String, String> {
    let note = files::read(&package::profile_note(&package::folder(root), package)?)?;
    Ok(note.lines().next().unwrap_or_default().into())
}

/// Refuses a package that is larger than its budget.
pub fn check_package(root: &Path, package: &Path, budget: u64) -> Result<(), String> {
    let name = package.display().to_string();
    check(&name, &profile(root, package)?, files::size(package)?, budget)
}

pub fn check(name: &str, profile: &str, bytes: u64, budget: u64) -> Result<(), String> {
    if profile != DEFAULT_PROFILE || bytes <= budget {
        return Ok(());
    }
    Err(format!(
        "{name} has {bytes} bytes, and its budget is {budget}; make it smaller, or pack with \
         --profile release, which has none"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One byte too many fails the default profile, and no other.
    #[test]
    fn a_budget_binds_the_default_profile() {
        check("a.whl", DEFAULT_PROFILE, 10, 10).unwrap();
        check("a.whl", "release", 11, 10).unwrap();
        let error = check("a.whl", DEFAULT_PROFILE, 11, 10).unwrap_err();
        assert!(error.starts_with("a.whl has 11 bytes, and its budget is 10;"), "{error}");
    }
}

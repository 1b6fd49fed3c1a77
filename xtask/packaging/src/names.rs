//! What the packages are called in their registries: packaging/names.toml.

use std::path::Path;

use heck::ToPascalCase;
use serde::Deserialize;
use xtask::files;

pub const FILE: &str = "packaging/names.toml";

/// The name that packages are built with, and that programs import.
pub const BUILT: &str = "kimberlite";

/// It leaves room for the longest suffix within the 64 characters of a crate's name.
const MAX_NAME_CHARACTERS: usize = 40;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Names {
    pub name: String,
    pub maven_group: String,
    pub settled: bool,
}

impl Names {
    pub fn load(root: &Path) -> Result<Names, String> {
        Names::parse(&files::read(&root.join(FILE))?).map_err(|e| format!("{FILE}: {e}"))
    }

    fn parse(text: &str) -> Result<Names, String> {
        let names: Names = toml::from_str(text).map_err(|e| e.to_string())?;
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        let is_name = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_lowercase())
                && name.split('-').all(|word| !word.is_empty() && word.chars().all(is_plain))
        };
        let Names { name, maven_group, .. } = &names;
        if !is_name(name) || name.len() > MAX_NAME_CHARACTERS {
            return Err(format!(
                "not every registry takes the name {name:?}; begin with a letter, and use at most \
                 {MAX_NAME_CHARACTERS} small letters, digits and single hyphens"
            ));
        }
        let is_label = |label: &str| is_name(&format!("a{label}")) && !label.is_empty();
        if !maven_group.contains('.') || !maven_group.split('.').all(is_label) {
            return Err(format!(
                "maven_group {maven_group:?} is not a reversed domain; write it like com.example"
            ));
        }
        Ok(names)
    }

    /// The registry's name for a crate or a file whose name begins with [`BUILT`].
    pub fn of(&self, built: &str) -> String {
        built.replacen(BUILT, &self.name, 1)
    }

    /// The same for the last part of a path, such as a Go module's.
    pub fn of_last(&self, built: &str) -> String {
        let (before, last) = built.split_at(built.rfind('/').unwrap_or_default());
        format!("{before}{}", self.of(last))
    }

    /// The name as Python's files spell it.
    pub fn python_file(&self) -> String {
        self.name.replace('-', "_")
    }

    pub fn nuget(&self) -> String {
        format!("{}.Client", self.name.to_pascal_case())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &str, group: &str) -> Result<Names, String> {
        Names::parse(&format!("name = {name:?}\nmaven_group = {group:?}\nsettled = true"))
    }

    /// One name gives each registry's spelling, and a name that any of them refuses is refused.
    #[test]
    fn one_name_serves_every_registry() {
        Names::load(&xtask::root()).unwrap();
        let names = parse("blue-ground2", "io.github.9-lives").unwrap();
        assert_eq!(names.of("kimberlite-log"), "blue-ground2-log");
        assert_eq!(
            names.of_last("a.org/kimberlite/kimberlite-go"),
            "a.org/kimberlite/blue-ground2-go"
        );
        assert_eq!(names.python_file(), "blue_ground2");
        assert_eq!(names.nuget(), "BlueGround2.Client");
        parse(&"a".repeat(40), "com.example").unwrap();
        for bad in ["", "Blue", "9blue", "blue_ground", "blue--ground", "blue-", &"a".repeat(41)] {
            assert!(parse(bad, "com.example").unwrap_err().contains("small letters"), "{bad}");
        }
        for bad in ["", "example", "com..example", "com/example.x"] {
            assert!(parse("blue", bad).unwrap_err().contains("reversed domain"), "{bad}");
        }
    }
}

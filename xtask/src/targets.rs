//! The platforms of packaging/targets.toml: the one closed list that builds, packages, loaders and
//! the documentation read.

use serde::{Deserialize, Serialize};

const TEXT: &str = include_str!("../../packaging/targets.toml");

/// A platform.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    /// Rust's name.
    pub triple: String,
    /// The C library's file name.
    pub library: String,
    /// GOOS/GOARCH, which do not tell musl from glibc.
    pub go: String,
    /// What npm's packages call it.
    pub node: String,
    /// The folder inside the JAR.
    pub java: String,
    /// The runtime identifier of .NET, by which a package's folders are called.
    pub dotnet: String,
    /// The tag of Python's wheels.
    pub wheel: String,
}

impl Target {
    /// What Rust, rpm and musl call it.
    pub fn processor(&self) -> &str {
        self.triple.split('-').next().unwrap_or_default()
    }

    pub fn is_linux(&self) -> bool {
        self.triple.contains("-linux-")
    }

    pub fn has_glibc(&self) -> bool {
        self.triple.ends_with("-linux-gnu")
    }

    pub fn is_musl(&self) -> bool {
        self.triple.ends_with("-linux-musl")
    }

    pub fn is_macos(&self) -> bool {
        self.triple.ends_with("-darwin")
    }

    pub fn is_windows(&self) -> bool {
        self.triple.contains("-windows-")
    }

    pub fn is_arm(&self) -> bool {
        self.triple.starts_with("aarch64-")
    }

    /// The file of the library of `kimberlite-NAME`.
    pub fn library_of(&self, name: &str) -> String {
        self.library.replace("_ffi", &format!("_{name}"))
    }

    /// The file of the engine library.
    pub fn engine(&self) -> String {
        self.library_of("embedded")
    }

    /// The file of a program.
    pub fn program(&self, name: &str) -> String {
        format!("{name}{}", if self.is_windows() { ".exe" } else { "" })
    }
}

/// The npm package with the addon of the platform that Node calls so.
pub fn addon_package(node: &str) -> String {
    format!("@kimberlite/client-{node}")
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    target: Vec<Target>,
}

/// Every platform.
pub fn all() -> Result<Vec<Target>, String> {
    let file: File = toml::from_str(TEXT).map_err(|e| format!("packaging/targets.toml: {e}"))?;
    Ok(file.target)
}

/// This machine's.
pub fn here() -> Result<Target, String> {
    let (os, arch) = (std::env::consts::OS, std::env::consts::ARCH);
    let java = format!("{arch}-{os}{}", if cfg!(target_env = "musl") { "-musl" } else { "" });
    let found = all()?.into_iter().find(|target| target.java == java);
    found.ok_or_else(|| format!("packaging/targets.toml has no platform {java}"))
}

/// The one that Rust calls so.
pub fn named(triple: &str) -> Result<Target, String> {
    let found = all()?.into_iter().find(|target| target.triple == triple);
    found.ok_or_else(|| format!("packaging/targets.toml has no platform {triple}"))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// The list can be read, and no two platforms share a name in any language.
    #[test]
    fn the_list_is_whole() {
        let targets = all().unwrap();
        let unique = |name: &str, names: Vec<&String>| {
            let count = names.len();
            assert_eq!(names.into_iter().collect::<HashSet<_>>().len(), count, "{name}");
        };
        unique("triple", targets.iter().map(|t| &t.triple).collect());
        unique("go", targets.iter().filter(|t| !t.is_musl()).map(|t| &t.go).collect());
        unique("node", targets.iter().map(|t| &t.node).collect());
        unique("java", targets.iter().map(|t| &t.java).collect());
        unique("dotnet", targets.iter().map(|t| &t.dotnet).collect());
        unique("wheel", targets.iter().map(|t| &t.wheel).collect());
        assert!(here().is_ok());
    }
}

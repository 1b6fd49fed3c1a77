//! The addresses of the registries.

use crate::names::Names;
use crate::package::go::MODULE;

/// The project's page on GitHub.
pub const REPOSITORY: &str = env!("CARGO_PKG_REPOSITORY");

/// Each without a slash at its end.
pub struct Hosts {
    pub maven_files: String,
    pub maven_portal: String,
    /// Cargo's name for the registry, and its sparse index.
    pub crates_registry: &'static str,
    pub crates_index: String,
    pub crates_api: String,
    pub pypi_tokens: String,
    pub pypi_projects: String,
    pub pypi_upload: String,
    pub npm: String,
    pub nuget_files: String,
    pub nuget_api: String,
    /// What Git pushes the Go module to.
    pub go_repository: String,
    pub github_releases: String,
}

impl Hosts {
    pub fn public(names: &Names) -> Hosts {
        let repository = REPOSITORY.trim_start_matches("https://github.com/");
        Hosts {
            maven_files: "https://repo1.maven.org/maven2".into(),
            maven_portal: "https://central.sonatype.com/api/v1/publisher".into(),
            crates_registry: "crates-io",
            crates_index: "https://index.crates.io".into(),
            crates_api: "https://crates.io/api/v1".into(),
            pypi_tokens: "https://pypi.org/_/oidc/mint-token".into(),
            pypi_projects: "https://pypi.org/pypi".into(),
            pypi_upload: "https://upload.pypi.org/legacy".into(),
            npm: "https://registry.npmjs.org".into(),
            nuget_files: "https://api.nuget.org/v3-flatcontainer".into(),
            nuget_api: "https://www.nuget.org/api/v2".into(),
            go_repository: format!("https://{}.git", names.of_last(MODULE)),
            github_releases: format!("https://api.github.com/repos/{repository}/releases"),
        }
    }
}

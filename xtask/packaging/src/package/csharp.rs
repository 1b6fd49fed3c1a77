//! The NuGet package.

use std::path::{Path, PathBuf};

use flate2::Compression;
use xtask::csharp::{dotnet, dotnet_for_package};
use xtask::files::{copy, fresh, write};
use xtask::native::Artifact;
use xtask::process::{run, target, words};

use super::builds::Builds;
use super::contents::{NOTICES, notices_of, readme};
use super::{PackageFile, VERSION, zip_entries};

/// Makes the package with the libraries of each platform.
pub fn pack(builds: &Builds<'_>, to: &Path) -> Result<PackageFile, String> {
    let root = builds.root;
    let native = fresh(target(root).join("csharp/native"))?;
    for platform in &builds.targets {
        let place = native.join("runtimes").join(&platform.dotnet);
        let library = place.join("native").join(&platform.library);
        builds.copy_libraries(platform, Artifact::Library, &library)?;
        write(&place.join(NOTICES), &notices_of(root, Artifact::Library, platform)?)?;
    }
    readme(root, "sdks/csharp", &native)?;
    copy(&root.join("LICENSE"), &native.join("LICENSE"))?;
    run(dotnet_for_package(root, words!("pack src --verbosity quiet --output {to}"))?)?;
    let package = to.join(format!("Kimberlite.Client.{VERSION}.nupkg"));
    normalize(&package, builds.compression())
        .map_err(|e| format!("{e}; does the project have this version?"))?;
    Ok(PackageFile::new(package, &builds.targets))
}

/// Removes what differs each time that NuGet packs: times, the order of files, and the random name
/// of the file of properties with the id of its relationship.
fn normalize(package: &Path, level: Compression) -> Result<(), String> {
    const PROPERTIES: &str = "package/services/metadata/core-properties/";
    const RELATIONSHIP: &str = "http://schemas.openxmlformats.org/package/2006/relationships";
    let mut entries = zip_entries::read(package)?;
    let relationships = format!(
        r#"<?xml version="1.0" encoding="utf-8"?>
<Relationships xmlns="{RELATIONSHIP}">
  <Relationship Type="http://schemas.microsoft.com/packaging/2010/07/manifest" Target="/Kimberlite.Client.nuspec" Id="R1" />
  <Relationship Type="{RELATIONSHIP}/metadata/core-properties" Target="/{PROPERTIES}core.psmdcp" Id="R2" />
</Relationships>"#
    );
    for (name, bytes) in &mut entries {
        if name.starts_with(PROPERTIES) {
            *name = format!("{PROPERTIES}core.psmdcp");
        } else if name == "_rels/.rels" {
            *bytes = relationships.clone().into_bytes();
        }
    }
    entries.sort();
    zip_entries::write_at(level, package, &entries)
}

/// Builds the quickstart in a new project under `folder`; returns its path relative to `folder`.
pub fn build_quickstart(root: &Path, package: &Path, folder: &Path) -> Result<PathBuf, String> {
    xtask::install::dotnet_program(root, package, folder, "examples/csharp/Quickstart.cs")
}

pub fn test(root: &Path, package: &Path, folder: &Path) -> Result<(), String> {
    let program = build_quickstart(root, package, folder)?;
    run(dotnet(root, words!("{program} memory:"))?.current_dir(folder))
}

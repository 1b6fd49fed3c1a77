//! The NuGet package.

use std::path::{Path, PathBuf};

use super::contents::{copy_stripped, readme};
use crate::csharp::dotnet;
use crate::files::{copy, fresh, write};
use crate::process::{run, target, words};
use crate::targets::Target;

/// Makes the package with the library of each of these platforms.
pub fn pack(root: &Path, libraries: &[(Target, PathBuf)], to: &Path) -> Result<PathBuf, String> {
    let native = fresh(target(root).join("csharp/native"))?;
    for (platform, library) in libraries {
        let place = native.join("runtimes").join(&platform.dotnet).join("native");
        copy_stripped(library, &place.join(&platform.library))?;
    }
    readme(&root.join("sdks/csharp"), &native)?;
    copy(&root.join("LICENSE"), &native.join("LICENSE"))?;
    run(dotnet(root, words!("pack src --nologo --verbosity quiet --output {to}"))?)?;
    let package = to.join(format!("Kimberlite.Client.{}.nupkg", env!("CARGO_PKG_VERSION")));
    if package.exists() {
        Ok(package)
    } else {
        Err(format!("{} was not made; does the project have this version?", package.display()))
    }
}

/// A project that knows nothing of our sources.
const PROJECT: &str = r#"<Project Sdk="Microsoft.NET.Sdk">
  <PropertyGroup>
    <OutputType>Exe</OutputType>
    <TargetFramework>netcoreapp3.1</TargetFramework>
  </PropertyGroup>
  <ItemGroup>
    <PackageReference Include="Kimberlite.Client" Version="VERSION" />
  </ItemGroup>
</Project>
"#;

/// Installs the package in a new project, builds the quickstart there and runs it.
pub fn test(root: &Path, package: &Path, folder: &Path) -> Result<(), String> {
    let project = folder.join("csharp");
    write(&project.join("Clinic.csproj"), &PROJECT.replace("VERSION", env!("CARGO_PKG_VERSION")))?;
    let place = package.parent().unwrap_or(folder).display();
    let sources = format!(
        "<configuration><packageSources><clear /><add key=\"here\" value=\"{place}\" />\
         </packageSources></configuration>\n"
    );
    write(&project.join("nuget.config"), &sources)?;
    copy(&root.join("examples/csharp/Quickstart.cs"), &project.join("Quickstart.cs"))?;
    let mut build = dotnet(root, words!("build --nologo --verbosity quiet"))?;
    // The folder that packages are usually unpacked to may hold an older one of this version.
    build.env("NUGET_PACKAGES", folder.join("nuget-packages"));
    run(build.current_dir(&project))?;
    let program = words!("{project}/bin/Debug/netcoreapp3.1/Clinic.dll memory:");
    run(dotnet(root, program)?.current_dir(folder))
}

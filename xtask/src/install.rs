//! Installs packages in new projects, as users do. The package tests and the benchmarks run there.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::csharp::dotnet;
use crate::process::{quiet, run, words};
use crate::targets::{self, Target};
use crate::typescript::npm;
use crate::{files, go, python, wasm};

pub const GO_MODULE: &str = "github.com/kimberlitedb/kimberlite-go";

/// Creates a virtual environment in `folder`; returns its Python, isolated from our sources.
pub fn python_environment(root: &Path, folder: &Path) -> Result<Command, String> {
    let place = folder.join("venv");
    run(python::plain(root)?.args(["-m", "venv"]).arg(&place))?;
    let program = place.join(if cfg!(windows) { "Scripts/python.exe" } else { "bin/python" });
    let mut python = Command::new(program);
    for name in ["PYTHONPATH", "KIMBERLITE_LIBRARY", "CARGO_TARGET_DIR"] {
        python.env_remove(name);
    }
    python.current_dir(folder).arg("-I");
    Ok(python)
}

/// Creates an npm project with these packages.
pub fn npm_project(project: PathBuf, packages: &[PathBuf]) -> Result<PathBuf, String> {
    files::write(&project.join("package.json"), wasm::MODULE_MANIFEST)?;
    quiet(npm(&project, words!("install --prefer-offline {packages...}")))?;
    Ok(project)
}

/// A new Go module that downloads ours from a module proxy in a directory.
pub struct GoProject {
    folder: PathBuf,
    proxies: String,
}

impl GoProject {
    pub fn new(proxy: &Path, folder: PathBuf) -> Result<GoProject, String> {
        let usual = quiet(go::plain(&folder, ["env", "GOPROXY"]))?;
        let proxies = format!("file://{},{}", proxy.display(), usual.trim());
        let (project, own) = (GoProject { folder, proxies }, targets::here()?);
        project.go(&["mod", "init", "clinic"], &own)?;
        project.go(&["get", &format!("{GO_MODULE}@v{}", env!("CARGO_PKG_VERSION"))], &own)?;
        Ok(project)
    }

    /// Runs Go in it, for a platform.
    pub fn go(&self, arguments: &[&str], target: &Target) -> Result<(), String> {
        let (system, architecture) = target.go.split_once('/').ok_or("go is not GOOS/GOARCH")?;
        let mut flags = String::from("-modcacherw");
        if target.is_musl() {
            // Go would name this machine's loader.
            flags += &format!(" -tags=musl -ldflags=-I=/lib/ld-musl-{}.so.1", target.processor());
        }
        run(go::plain(&self.folder, arguments)
            .env("GOOS", system)
            .env("GOARCH", architecture)
            .env("GOPROXY", &self.proxies)
            .env("GONOSUMDB", GO_MODULE)
            // Its own cache: a module of the same version may be in the usual one, from an earlier
            // build.
            .env("GOMODCACHE", self.folder.join("modules"))
            // Go remembers what files a version of a module has, and this one was just made again.
            .env("GODEBUG", "goindex=0")
            .env("GOFLAGS", flags))
    }
}

const CSPROJ: &str = r#"<Project Sdk="Microsoft.NET.Sdk">
  <PropertyGroup>
    <OutputType>Exe</OutputType>
    <TargetFramework>net$(BundledNETCoreAppTargetFrameworkVersion)</TargetFramework>
    <Nullable>annotations</Nullable>
    <UseAppHost>false</UseAppHost>
  </PropertyGroup>
  <ItemGroup>
    <PackageReference Include="Kimberlite.Client" Version="VERSION" />
  </ItemGroup>
</Project>
"#;

/// Installs the NuGet package in a new project under `folder`, and builds `source` there. Returns
/// the program's path relative to `folder`.
pub fn dotnet_program(
    root: &Path,
    package: &Path,
    folder: &Path,
    source: &str,
) -> Result<PathBuf, String> {
    let project = folder.join("csharp");
    files::write(
        &project.join("Clinic.csproj"),
        &CSPROJ.replace("VERSION", env!("CARGO_PKG_VERSION")),
    )?;
    let place = package.parent().unwrap_or(folder).display();
    let sources = format!(
        "<configuration><packageSources><clear /><add key=\"here\" value=\"{place}\" />\
         </packageSources></configuration>\n"
    );
    files::write(&project.join("nuget.config"), &sources)?;
    files::copy(&root.join(source), &project.join("Program.cs"))?;
    let mut build =
        dotnet(root, words!("build --verbosity quiet --configuration Release --output bin"))?;
    // The folder that packages are usually unpacked to may hold an older one of this version.
    build.env("NUGET_PACKAGES", folder.join("nuget-packages"));
    run(build.current_dir(&project))?;
    Ok("csharp/bin/Clinic.dll".into())
}

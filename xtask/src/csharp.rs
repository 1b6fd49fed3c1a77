//! Builds and tests the C# SDK with the installed .NET SDK, or else with conda-forge's.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::once::once;
use crate::process::{
    Arguments, DEFAULT_LIMIT, cmd, command, exists, quiet, run, status, target, words,
};
use crate::{files, native, tools};

const OLDEST_SDK: u32 = 8;

/// Has the reference assemblies of the package's older target frameworks. Nothing in it is run.
const CONDA_REFERENCES: &str = "dotnet-sdk=3.1.426";
const CONDA_OLDEST: &str = "dotnet-sdk=8.0.408";
/// Microsoft's SDKs include ASP.NET Core, which conda-forge packages separately.
const CONDA_ASPNET: &str = "dotnet-aspnetcore=8.0.15";
const CONDA_NEWEST: &str = "dotnet-sdk=10.0.401";

const TESTS: &str = "sdks/csharp/tests/Kimberlite.Client.Tests.csproj";

/// No telemetry, certificates, update checks or background servers, and no need for ICU.
const SETTINGS: [(&str, &str); 9] = [
    ("DOTNET_NOLOGO", "1"),
    ("DOTNET_CLI_TELEMETRY_OPTOUT", "1"),
    ("DOTNET_GENERATE_ASPNET_CERTIFICATE", "false"),
    ("DOTNET_ADD_GLOBAL_TOOLS_TO_PATH", "false"),
    ("DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE", "true"),
    ("DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK", "true"),
    ("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1"),
    ("MSBUILDDISABLENODEREUSE", "1"),
    ("UseSharedCompilation", "false"),
];

/// The major version that `dotnet` selects, from the output of `dotnet --list-sdks`.
fn newest_sdk(list: &str) -> Option<u32> {
    list.lines().filter_map(|line| line.split('.').next()?.parse().ok()).max()
}

/// The installed SDK's major version, if it is supported.
fn installed() -> Option<u32> {
    // Unlike `--version`, this needs no ICU and writes no files.
    newest_sdk(&quiet(cmd!("dotnet --list-sdks")).ok()?).filter(|major| *major >= OLDEST_SDK)
}

/// Whether a .NET SDK is installed or can be fetched.
pub fn is_ready() -> bool {
    installed().is_some() || exists("micromamba")
}

/// The `dotnet` of conda-forge packages, or without any, the installed one.
fn start(root: &Path, packages: &[&str], arguments: impl Arguments) -> Result<Command, String> {
    let mut dotnet = if packages.is_empty() {
        command("dotnet", arguments)
    } else {
        // The package loads OpenSSL without declaring the dependency.
        let sdk = tools::from_conda(root, &[packages, &["openssl=3"]].concat())?.join("lib/dotnet");
        let mut dotnet = command(sdk.join("dotnet"), arguments);
        dotnet.env("DOTNET_ROOT", sdk);
        dotnet
    };
    if dotnet.get_args().next().is_some_and(|verb| verb == "build" || verb == "pack") {
        // The compiler exits before recompiling it or a heap for each core pays off.
        dotnet.env("DOTNET_TieredCompilation", "0").env("DOTNET_gcServer", "0");
    }
    for (variable, name) in
        [("DOTNET_CLI_HOME", "home"), ("XDG_DATA_HOME", "data"), ("TMPDIR", "tmp")]
    {
        let directory = target(root).join("csharp").join(name);
        files::create(&directory)?;
        dotnet.env(variable, directory);
    }
    dotnet.envs(SETTINGS).env("BundledFrameworkOnly", "true").current_dir(root.join("sdks/csharp"));
    Ok(dotnet)
}

/// `dotnet` in sdks/csharp. It builds only for its own framework, which needs no download.
pub fn dotnet(root: &Path, arguments: impl Arguments) -> Result<Command, String> {
    start(root, if installed().is_some() { &[] } else { &[CONDA_OLDEST] }, arguments)
}

/// `dotnet` that builds for all frameworks of the package. Their reference assemblies come from
/// conda-forge if micromamba is installed, and otherwise from NuGet.
pub fn dotnet_for_package(root: &Path, arguments: impl Arguments) -> Result<Command, String> {
    let mut dotnet = dotnet(root, arguments)?;
    if exists("micromamba") {
        let packs = tools::from_conda(root, &[CONDA_REFERENCES])?.join("lib/dotnet/packs");
        dotnet.env("NetCoreTargetingPackRoot", packs);
        let net8 = tools::from_conda(root, &[CONDA_OLDEST, "openssl=3"])?;
        dotnet.env("Net8TargetingPackRoot", net8.join("lib/dotnet/packs"));
    }
    dotnet.env_remove("BundledFrameworkOnly");
    Ok(dotnet)
}

/// Builds a project; returns its assembly.
fn program(root: &Path, project: &str) -> Result<PathBuf, String> {
    let file = root.join(project);
    // The projects depend on each other, so more MSBuild processes would only add startup time.
    let build = dotnet(root, words!("build --verbosity quiet -maxcpucount:1 {file}"))?;
    once(project, || run(build))?;
    let name = file.file_stem().unwrap_or_default().to_string_lossy();
    Ok(target(root).join(format!("csharp/bin/{name}/Release/{name}.dll")))
}

/// The scenario driver is a part of the tests' program.
pub fn scenario_runner(root: &Path) -> Result<Command, String> {
    native::build_library(root)?;
    let tests = program(root, TESTS)?;
    dotnet(root, words!("{tests} scenarios"))
}

/// Compiles a program of examples/csharp.
pub fn example(root: &Path, name: &str) -> Result<Command, String> {
    let examples = program(root, "examples/csharp/Examples.csproj")?;
    let mut command = dotnet(root, words!("{examples} {name}"))?;
    command.env("KIMBERLITE_LIBRARY", native::built(root).join(native::library_name()));
    Ok(command)
}

/// Checks the width of lines, tabs and trailing blanks, which the compiler ignores.
pub fn check_format(root: &Path) -> Result<(), String> {
    let mut untidy = command("git", ["grep", "--untracked", "-nP", r"(*UTF).{101}|\t|\s$", "--"]);
    untidy.args(["*.cs", ":!*/Generated/*"]).current_dir(root);
    // Finding nothing is 1.
    if status(&mut untidy, DEFAULT_LIMIT)?.code() != Some(1) {
        return Err("C# has more than 100 columns, tabs or blanks at the end, see above".into());
    }
    Ok(())
}

/// Builds the library for all its frameworks with the .NET analyzers.
pub fn lint(root: &Path) -> Result<(), String> {
    // Its own directory keeps the tests' build up to date.
    let built = target(root).join("csharp/lint");
    let build = words!("build src --verbosity quiet -p:RunAnalyzers=true");
    run(dotnet_for_package(root, build)?.args(words!("-p:KimberliteBuild={built}/")))
}

/// Runs the tests, which also run the examples.
pub fn test(root: &Path) -> Result<(), String> {
    native::build_library(root)?;
    let tests = program(root, TESTS)?;
    run(dotnet(root, [tests])?)
}

/// Runs the ASP.NET Core example against a server.
pub fn hosts(root: &Path) -> Result<(), String> {
    let server = native::build_server(root)?;
    let tests = program(root, TESTS)?;
    let web = program(root, "examples/csharp/web/Web.csproj")?;
    let packages: &[&str] = if installed().is_some() { &[] } else { &[CONDA_OLDEST, CONDA_ASPNET] };
    run(start(root, packages, words!("{tests} web {web} {server}"))?)
}

/// Runs the tests at full size on the oldest and the newest .NET.
pub fn versions(root: &Path) -> Result<(), String> {
    native::build_library(root)?;
    for package in [CONDA_NEWEST, CONDA_OLDEST] {
        println!("--- {package}");
        let mut tests = start(root, &[package], words!("run --project tests"))?;
        run(tests.env("KIMBERLITE_LONG", "1"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Versions compare as numbers, and a runtime without an SDK has none.
    #[test]
    fn finds_the_newest_sdk() {
        assert_eq!(newest_sdk("9.0.203 [/sdk]\n10.0.100-rc.1 [/sdk]\n"), Some(10));
        assert_eq!(newest_sdk(""), None);
    }
}

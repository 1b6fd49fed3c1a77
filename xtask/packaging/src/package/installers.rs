//! Installs and bundles the packages with third-party tools, and opens an embedded database there.

use std::path::{Path, PathBuf};
use std::process::Command;

use xtask::files;
use xtask::install::{npm_project, python_environment};
use xtask::process::{again, cmd, quiet, run, words};

use super::npm::COMMONJS;

const PYTHON_TOOLS: [&str; 3] = ["pex==2.109.6", "pyinstaller==6.22.3", "uv==0.14.1"];
const NODE_TOOLS: [&str; 4] =
    ["bun@1.5.0", "pnpm@12.31.0", "yarn@1.22.22", "berry@npm:@yarnpkg/cli-dist@4.19.0"];

/// Uses a name that the package imports lazily, which bundlers cannot see.
const PYTHON_PROGRAM: &str = "
import kimberlite

with kimberlite.Client.connect(['memory:'], 1) as client:
    print(client.streams(), kimberlite.AsyncClient)
";

/// Runs a program with nothing but its own libraries.
fn run_alone(mut program: Command) -> Result<(), String> {
    for name in ["KIMBERLITE_ENGINE_LIBRARY", "KIMBERLITE_LIBRARY", "KIMBERLITE_NODE_ADDON"] {
        program.env_remove(name);
    }
    run(program.env_remove("PYTHONPATH"))
}

/// Runs a program from uv, as a pex file, and as a PyInstaller bundle.
pub fn test_python(root: &Path, wheel: &Path, folder: &Path) -> Result<(), String> {
    let program = folder.join("clinic.py");
    files::write(&program, PYTHON_PROGRAM)?;
    let python = python_environment(root, folder)?;
    let module = |arguments| {
        let mut python = again(&python);
        python.arg("-m").args::<Vec<_>, _>(arguments);
        python.env("PEX_ROOT", folder.join("pex")).env("UV_PYTHON_DOWNLOADS", "never");
        python
    };
    quiet(module(words!("pip install {PYTHON_TOOLS...}")))?;
    println!("--- uv");
    run_alone(module(words!("uv run --no-cache --no-project --with {wheel} {program}")))?;
    println!("--- pex");
    quiet(module(words!("pex --no-index {wheel} --exe {program} --output-file clinic.pex")))?;
    let mut pex = again(&python);
    pex.arg("clinic.pex").env("PEX_ROOT", folder.join("pex"));
    run_alone(pex)?;
    println!("--- PyInstaller");
    quiet(module(words!("pip install --no-index {wheel}")))?;
    quiet(module(words!("PyInstaller --onefile {program}")))?;
    run_alone(Command::new(folder.join("dist/clinic")))
}

/// Installs the tarballs with pnpm and both generations of Yarn, and compiles a program with Bun.
pub fn test_node(packages: &[PathBuf], folder: &Path) -> Result<(), String> {
    let tools = npm_project(folder.join("tools"), &NODE_TOOLS.map(PathBuf::from))?;
    let (tools, registry) = (tools.join("node_modules"), quiet(cmd!("npm config get registry"))?);
    for (name, script) in [("pnpm", "pnpm.mjs"), ("yarn", "yarn.js"), ("berry", "yarn.js")] {
        println!("--- {name}");
        let project = folder.join(name);
        files::write(&project.join("package.json"), "{ \"private\": true }\n")?;
        // Without a lock file, Yarn looks for a project in the parent directories.
        files::write(&project.join("yarn.lock"), "")?;
        files::write(&project.join("clinic.cjs"), COMMONJS)?;
        let tool = |arguments: Vec<_>| {
            let mut tool = cmd!("node {tools}/{name}/bin/{script}");
            tool.args(arguments).current_dir(&project);
            // A cache would keep an earlier build of the same version.
            tool.env("YARN_CACHE_FOLDER", project.join("cache"));
            match name {
                "yarn" => tool.env("YARN_REGISTRY", registry.trim()),
                _ => tool.env("YARN_NPM_REGISTRY_SERVER", registry.trim()),
            };
            tool.env("YARN_ENABLE_GLOBAL_CACHE", "0").env("YARN_ENABLE_TELEMETRY", "0");
            tool
        };
        quiet(tool(words!("add {packages...}")))?;
        run_alone(tool(words!("exec node clinic.cjs")))?;
    }
    println!("--- bun build --compile");
    let (project, program) = (npm_project(folder.join("bun"), packages)?, folder.join("clinic"));
    files::write(&project.join("clinic.cjs"), COMMONJS)?;
    let bun = || {
        let mut bun = cmd!("{tools}/.bin/bun");
        bun.current_dir(&project);
        bun
    };
    run(bun().arg("clinic.cjs").env_remove("KIMBERLITE_NODE_ADDON"))?;
    quiet(bun().args(words!("build --compile clinic.cjs --outfile {program}")))?;
    // The program must not depend on the installed packages.
    std::fs::remove_dir_all(&project).map_err(files::named(&project))?;
    run_alone(Command::new(program))
}

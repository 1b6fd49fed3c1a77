//! The npm packages: `@kimberlite/client`, and beside it one for each platform with the native
//! addon, of which npm installs the one that fits.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value as Json, json};
use xtask::files;
use xtask::install::npm_project;
use xtask::native::Artifact;
use xtask::process::{cmd, quiet, run, words};
use xtask::targets::{self, Target, addon_package};
use xtask::typescript::{self, npm};
use xtask::wasm;

use super::builds::Builds;
use super::contents::{NOTICES, licences, readme};
use super::{PackageFile, archive, notices};

pub const WASM_CRATE: &str = "kimberlite-wasm";

/// What npm needs to know to install the package on this platform alone: Node's names of the
/// system, the processor and on Linux the C library.
fn restrictions(target: &Target) -> Map<String, Json> {
    let libc = |name| if name == "gnu" { "glibc" } else { name };
    let names = target.node.split('-').zip(["os", "cpu", "libc"]);
    names.map(|(name, key)| (key.to_string(), json!([libc(name)]))).collect()
}

/// Makes the main package and that of each platform below `folder`.
pub fn pack(builds: &Builds<'_>, folder: &Path) -> Result<Vec<PackageFile>, String> {
    let root = builds.root;
    typescript::compile(root)?;
    let (main, mut manifest) = stage_compiled(root, folder, "typescript")?;
    let mut made = Vec::new();
    for target in &builds.targets {
        let native = stage(root, folder, &target.node)?;
        builds.copy_libraries(target, Artifact::Addon, &native.join("kimberlite.node"))?;
        licences(root, Artifact::Addon, target, &native)?;
        for name in ["addon.cjs", "bun.mjs", "bundled.mjs", "unsupported.mjs"] {
            let text = files::read(&root.join("sdks/typescript").join(name))?;
            let text = text.replace("libkimberlite_embedded.so", &target.engine());
            files::write(&native.join(name), &text)?;
        }
        let mut platform = json!({
            "name": addon_package(&target.node),
            "version": manifest["version"],
            "description": format!("The native addon of @kimberlite/client for {}", target.node),
            "license": manifest["license"],
            "repository": manifest["repository"],
            "engines": manifest["engines"],
            "main": "addon.cjs",
            // Only bundlers know the condition `module`. The first known condition wins, and only
            // a list keeps its order here. Electron's bundles have both `node` and `browser`.
            "exports": {
                ".": {
                    "bun": "./bun.mjs",
                    "module": [
                        {"edge-light": "./unsupported.mjs"},
                        {"node": "./bundled.mjs"},
                        {"browser": "./unsupported.mjs"},
                        "./bundled.mjs",
                    ],
                    "require": "./addon.cjs",
                },
                "./*": "./*",
            },
        });
        for (key, names) in restrictions(target) {
            platform[key] = names;
        }
        files::write(&native.join("package.json"), &format!("{platform:#}\n"))?;
        made.push(PackageFile::new(pack_one(&native, folder)?, [target]));
    }

    // They are only types, which must not stop an installation without a registry.
    let types = manifest.remove("dependencies").unwrap_or_default();
    manifest.insert("optionalDependencies".into(), types);
    // Yarn and pnpm look for a dependency in the registry even if it is installed from a file, but
    // not for an optional peer. A release turns these into optional dependencies.
    for target in &builds.targets {
        let name = addon_package(&target.node);
        manifest["peerDependencies"][&name] = manifest["version"].clone();
        manifest["peerDependenciesMeta"][&name] = json!({ "optional": true });
    }
    files::write(&main.join("package.json"), &format!("{:#}\n", Json::from(manifest)))?;
    made.push(PackageFile::new(pack_one(&main, folder)?, []));
    Ok(made)
}

/// Makes the package for browsers below `folder`.
pub fn pack_wasm(root: &Path, folder: &Path) -> Result<PackageFile, String> {
    wasm::compile(root)?;
    let (staging, mut manifest) = stage_compiled(root, folder, "wasm")?;
    files::write(&staging.join(NOTICES), &notices::text(root, &[WASM_CRATE], wasm::TARGET)?)?;
    if let Some(Json::Array(files)) = manifest.get_mut("files") {
        files.push(NOTICES.into());
    }
    files::write(&staging.join("package.json"), &format!("{:#}\n", Json::from(manifest)))?;
    Ok(PackageFile { path: pack_one(&staging, folder)?, triples: vec![wasm::TARGET.into()] })
}

/// A new folder with what was compiled of an SDK and its README; and what its package.json shall
/// say.
fn stage_compiled(
    root: &Path,
    folder: &Path,
    sdk: &str,
) -> Result<(PathBuf, Map<String, Json>), String> {
    let source = root.join("sdks").join(sdk);
    let text = files::read(&source.join("package.json"))?;
    let mut manifest: Map<String, Json> = serde_json::from_str(&text).map_err(|e| e.to_string())?;
    let version = env!("CARGO_PKG_VERSION");
    if manifest["version"] != version {
        return Err(format!("sdks/{sdk}/package.json has another version than {version}"));
    }
    // What only the repository needs would be noise, or worse a script, for those who install it.
    manifest.retain(|key, _| !["scripts", "devDependencies", "overrides"].contains(&key.as_str()));
    let staging = stage(root, folder, sdk)?;
    readme(root, &format!("sdks/{sdk}"), &staging)?;
    run(cmd!("cp -R {source}/dist {staging}/dist"))?;
    Ok((staging, manifest))
}

/// A new folder for what one package holds, with the licence.
fn stage(root: &Path, folder: &Path, name: &str) -> Result<PathBuf, String> {
    let staging = files::fresh(folder.join("npm").join(name))?;
    files::copy(&root.join("LICENSE"), &staging.join("LICENSE"))?;
    Ok(staging)
}

fn pack_one(staging: &Path, folder: &Path) -> Result<PathBuf, String> {
    let printed = quiet(npm(staging, words!("pack --pack-destination {folder}")))?;
    let name = printed.trim().lines().last().ok_or("npm pack printed no file name")?;
    Ok(folder.join(name))
}

const IMPORTS_WASM: &str = "import { Client } from '@kimberlite/wasm'; console.log(Client);";

/// Installs the package for browsers in a new project, opens the quickstart there in Chromium, and
/// bundles it.
pub fn test_wasm(root: &Path, packages: &[PathBuf], folder: &Path) -> Result<(), String> {
    let project = npm_project(folder.join("wasm"), packages)?;
    files::copy(&root.join("examples/wasm/quickstart.html"), &project.join("quickstart.html"))?;
    wasm::open_page(root, &project, "quickstart.html")?;
    wasm::check_size(root)?;

    println!("--- bundled by webpack");
    typescript::install_tools(root)?;
    files::write(&project.join("src/index.js"), IMPORTS_WASM)?;
    let webpack = root.join("sdks/typescript/node_modules/.bin/webpack");
    run(cmd!("{webpack} --mode production --stats errors-only").current_dir(&project))?;
    match files::inside(&project.join("dist"), "wasm")?.len() == 1 {
        true => Ok(()),
        false => Err("webpack did not copy kimberlite.wasm into the bundle".into()),
    }
}

/// A program without modules, for which bundlers and tracers have to find the addon.
pub const COMMONJS: &str = "
const { Client, DataClass } = require('@kimberlite/client');
Client.connect({ addresses: ['memory:'], tenantId: 1 }).then(async (client) => {
  const visits = await client.createStream('visits', DataClass.PHI);
  console.log('the offset of the first event:', await client.append(visits, ['check-up']));
  await client.disconnect();
});
";

/// Installs the packages in a new project, compiles the quickstart there against the installed
/// types, and runs it, and a program without modules.
pub fn test(root: &Path, packages: &[PathBuf], folder: &Path) -> Result<(), String> {
    let offline = folder.join("npm-offline");
    files::write(&offline.join("package.json"), wasm::MODULE_MANIFEST)?;
    quiet(npm(&offline, words!("install --offline --cache {offline}/empty {packages...}")))?;
    let project = npm_project(folder.join("npm"), packages)?;
    quiet(npm(&project, words!("ci --prefer-offline")))?;
    files::copy(&root.join("examples/typescript/quickstart.ts"), &project.join("quickstart.ts"))?;
    let tsc = root.join("sdks/typescript/node_modules/typescript/bin/tsc");
    // The types of Node come with the package.
    let mut tsc = cmd!("node {tsc} --strict --module nodenext --target es2025");
    run(tsc.args(words!("--lib es2025,esnext.disposable quickstart.ts")).current_dir(&project))?;
    files::write(&project.join("require.cjs"), COMMONJS)?;
    for program in ["quickstart.js", "require.cjs"] {
        println!("--- {program}");
        let mut node = cmd!("node {program} memory:");
        run(node.current_dir(&project).env_remove("KIMBERLITE_NODE_ADDON"))?;
    }
    test_bundled(root, &project, &folder.join("npm-bundled"))
}

/// Fails where what collects a program's files for a deployment misses a library.
const TRACED: &str = "
const [program] = process.argv.slice(1);
require('@vercel/nft').nodeFileTrace([program], { base: '/' }).then(({ fileList }) => {
  for (const name of ['kimberlite.node', 'kimberlite_embedded.']) {
    const traced = [...fileList].find((file) => file.includes(name));
    if (traced === undefined) throw new Error(name + ' is not among the files of ' + program);
    console.log('traced', traced);
  }
});";

/// Bundles the program with each bundler, which gets no setting for the addon. Each bundle runs in
/// the project, and where no package is installed.
fn test_bundled(root: &Path, project: &Path, elsewhere: &Path) -> Result<(), String> {
    let (program, tools) = (project.join("require.cjs"), root.join("sdks/typescript"));
    run(cmd!("node -e {TRACED} {program}").current_dir(&tools))?;
    let esbuild = words!("--bundle --platform=node --log-level=warning");
    let bundlers = [
        ("esbuild", "main.cjs", esbuild.clone()),
        ("esbuild", "main.mjs", [esbuild, words!("--format=esm")].concat()),
        ("rollup", "main.mjs", words!("--silent --plugin node-resolve --plugin commonjs")),
        ("webpack", "main.cjs", words!("--mode production --target node --stats errors-only")),
    ];
    let here = targets::here()?;
    let addon = project.join("node_modules").join(addon_package(&here.node));
    for (name, file, options) in bundlers {
        println!("--- bundled by {name}");
        let (inside, outside) = (project.join(name), elsewhere.join(name));
        let output = match name {
            "esbuild" => words!("--outfile={inside}/{file}"),
            "rollup" => words!("--file {inside}/{file}"),
            _ => words!("--output-path {inside} --output-filename {file}"),
        };
        let mut bundle =
            cmd!("{tools}/node_modules/.bin/{name} {program} {options...} {output...}");
        run(bundle.current_dir(&tools))?;
        for path in files::inside(&inside, "")? {
            files::copy(&path, &outside.join(archive::file_name(&path)?))?;
        }
        // The others copy no files.
        if name != "webpack" {
            for file in ["kimberlite.node", &here.engine()] {
                files::copy(&addon.join(file), &outside.join(file))?;
            }
        }
        for folder in [inside, outside] {
            run(cmd!("node {file}").current_dir(folder).env_remove("KIMBERLITE_NODE_ADDON"))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A platform's system, processor and C library get npm's names.
    #[test]
    fn addons_are_for_one_platform() {
        let targets = targets::all().unwrap();
        let find = |node: &str| targets.iter().find(|target| target.node == node).unwrap();
        let linux = restrictions(find("linux-x64-gnu"));
        assert_eq!(Json::from(linux), json!({"os": ["linux"], "cpu": ["x64"], "libc": ["glibc"]}));
        let musl = restrictions(find("linux-arm64-musl"));
        assert_eq!(musl["libc"], json!(["musl"]));
        let windows = restrictions(find("win32-x64"));
        assert_eq!(Json::from(windows), json!({"os": ["win32"], "cpu": ["x64"]}));
    }
}

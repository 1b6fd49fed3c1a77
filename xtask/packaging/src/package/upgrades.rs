//! Upgrades the previous release's packages in place with pip, npm and Maven.
//!
//! Each program opens an embedded database, appends one event, and prints the versions of its
//! wrapper and its client library, and all events. A client library rejects the engine library of
//! another release, so a program that opens the database has loaded the matching engine too.

use std::path::{Path, PathBuf};
use std::process::Command;

use xtask::install::python_environment;
use xtask::java::java;
use xtask::last_release::{self, COMMIT};
use xtask::process::{again, cargo, cmd, command, quiet, run, target, words};
use xtask::targets::{self, addon_package};
use xtask::typescript::npm;
use xtask::{files, native, once, stamp};

use super::java::{PROJECT, install_jar, maven};
use super::{Builds, Package, VERSION, make};
use crate::version::Version;

/// The variables that would replace a package's libraries.
const OVERRIDES: [&str; 3] =
    ["KIMBERLITE_ENGINE_LIBRARY", "KIMBERLITE_LIBRARY", "KIMBERLITE_NODE_ADDON"];

/// A release's version, and the directory with its packages.
struct Release {
    version: String,
    packages: PathBuf,
}

impl Release {
    /// The package files whose names end like this.
    fn files(&self, end: &str) -> Result<Vec<PathBuf>, String> {
        files::inside(&self.packages, &end.replace("VERSION", &self.version))
    }
}

/// Builds both releases' packages, and runs the upgrade with each tool.
pub fn test(root: &Path) -> Result<(), String> {
    let packages = [Package::Python, Package::Typescript, Package::Java];
    let made = make(&Builds::new(root, native::PROFILE, &[])?, &packages)?;
    let old = previous_release(root)?;
    let folder = files::fresh(target(root).join("upgrades/projects"))?;
    // target/packages may also hold other versions and other profiles.
    let new = Release { version: VERSION.into(), packages: folder.join("packages") };
    for file in made.iter().flatten() {
        files::copy(file, &new.packages.join(super::archive::file_name(file)?))?;
    }
    with_pip(root, &folder.join("pip"), &old, &new)?;
    with_npm(&folder.join("npm"), &old, &new)?;
    with_maven(&folder.join("maven"), &old, &new)
}

/// Builds the previous release's packages with its own `cargo xtask package`, once.
fn previous_release(root: &Path) -> Result<Release, String> {
    let clone = target(root).join("upgrades").join(COMMIT);
    let packages = clone.join("target/packages");
    stamp::unless_current(&target(root).join("upgrades"), COMMIT, &[], || {
        if !clone.join("Cargo.toml").exists() {
            check_out(root, &clone)?;
        }
        let mut build = cargo(&clone, words!("xtask package python typescript java --profile dev"));
        once::separate(&mut build);
        run(build.env_remove("CARGO_TARGET_DIR").env("CARGO_INCREMENTAL", "0"))?;
        files::inside(&packages, "")
    })?;
    let version = Version::of(&clone)?;
    if version >= VERSION.parse()? {
        return Err(format!(
            "{COMMIT} was released as {version}, so package managers would not upgrade it to \
             {VERSION}; run `cargo xtask version` with a higher number"
        ));
    }
    Ok(Release { version: version.to_string(), packages })
}

/// Clones the previous release, with a copy of the dependencies that are already compiled. A shared
/// target directory would not do, because both releases' libraries have the same file names.
fn check_out(root: &Path, clone: &Path) -> Result<(), String> {
    let clone = &files::fresh(clone.into())?;
    quiet(cmd!("git clone --quiet --shared --no-checkout {root} {clone}"))?;
    let (built, copy) = (native::built(root), clone.join("target/debug"));
    files::create(&copy)?;
    // The POSIX format keeps the exact modification times, which Cargo compares.
    let archive = copy.join("dependencies.tar");
    let mut pack = cmd!("tar --format=posix --exclude=*kimberlite* --exclude=*xtask*");
    quiet(pack.args(words!("-cf {archive} -C {built} build")))?;
    quiet(cmd!("tar -xf {archive} -C {copy}"))?;
    std::fs::remove_file(&archive).map_err(files::named(&archive))?;
    quiet(cmd!("git -C {clone} checkout --quiet --detach {COMMIT}"))
        .map(drop)
        .map_err(last_release::needs_history)
}

/// Runs a program, which appends `event`, with the libraries that these variables name.
fn outcome(program: &Command, event: &str, libraries: &[(&str, &Path)]) -> Result<String, String> {
    let mut program = again(program);
    for name in OVERRIDES {
        program.env_remove(name);
    }
    quiet(program.arg(event).envs(libraries.iter().copied()))
}

/// Checks the versions of the wrapper and the library, and the events, that a program printed.
fn expect(printed: String, [wrapper, library]: [&Release; 2], events: &str) -> Result<(), String> {
    let expected = format!("{} {} {events}", wrapper.version, library.version);
    if printed.trim() != expected {
        return Err(format!("the program printed {printed:?} instead of {expected:?}"));
    }
    println!("wrapper, library and events: {expected}");
    Ok(())
}

/// Checks that a program failed with an error that names both releases.
fn expect_mismatch(outcome: Result<String, String>, both: [&Release; 2]) -> Result<(), String> {
    let names_both = |error: &str| {
        let detail = error.split_once("VERSION_MISMATCH").unwrap_or_default().1;
        both.iter().all(|release| detail.contains(&release.version))
    };
    match outcome {
        Err(error) if names_both(&error) => Ok(()),
        other => Err(format!("libraries of two releases did not cause a mismatch: {other:?}")),
    }
}

const PYTHON: &str = "
import importlib.metadata, sys
import kimberlite

with kimberlite.Client.connect(['embedded:database'], 1) as client:
    visits = client.create_stream('visits', kimberlite.DataClass.PHI)
    client.append(visits, [sys.argv[1].encode()])
    assert client.verify(visits).valid
    events = ','.join(event.data.decode() for event in client.read(visits))
print(importlib.metadata.version('kimberlite'), kimberlite.version(), events)
";

/// Also mixes the releases: a library accepts only its own engine, and a wrapper only its own ABI.
fn with_pip(root: &Path, project: &Path, old: &Release, new: &Release) -> Result<(), String> {
    println!("--- pip");
    files::write(&project.join("clinic.py"), PYTHON)?;
    let python = python_environment(root, project)?;
    let pip = |options, Release { packages, .. }: &Release| {
        let mut pip = again(&python);
        pip.args(words!("-m pip install --no-index --find-links {packages} kimberlite"));
        quiet(pip.args::<Vec<_>, _>(options))
    };
    let mut program = again(&python);
    program.arg("clinic.py");
    pip(words!("--target old-wrapper"), old)?;
    pip(Vec::new(), old)?;
    expect(outcome(&program, "before", &[])?, [old, old], "before")?;
    pip(words!("--upgrade"), new)?;
    expect(outcome(&program, "after", &[])?, [new, new], "before,after")?;

    let here = targets::here()?;
    let find = |directory: &str, name: &str| {
        let found = files::below(&project.join(directory), name, &[]).pop();
        found.ok_or(format!("{directory} has no {name}"))
    };
    let engine = find("old-wrapper", &here.engine())?;
    expect_mismatch(outcome(&program, "", &[("KIMBERLITE_ENGINE_LIBRARY", &engine)]), [old, new])?;
    let path = "import sys; sys.path.insert(0, 'old-wrapper')";
    files::write(&project.join("mixed.py"), &format!("{path}{PYTHON}"))?;
    let library = find("venv", &here.library)?;
    match outcome(again(&python).arg("mixed.py"), "mixed", &[(OVERRIDES[1], &library)]) {
        Err(error) if error.contains("needs version 1 of the C ABI") => Ok(()),
        other => Err(format!("the old wrapper did not reject the new library: {other:?}")),
    }
}

const JAVASCRIPT: &str = "
const { Client, DataClass } = require('@kimberlite/client');
const wrapper = require('./node_modules/@kimberlite/client/package.json').version;
Client.connect({ addresses: ['embedded:database'], tenantId: 1 }).then(async (client) => {
  const visits = await client.createStream('visits', DataClass.PHI);
  await client.append(visits, [process.argv[2]]);
  require('node:assert').ok((await client.verify(visits)).valid);
  const events = Array.from(await client.read(visits), (event) => event.data);
  console.log(wrapper, require('ADDON').version(), events.join());
  await client.disconnect();
});
";

/// Also mixes the releases: the wrapper accepts only the addon of its own version.
fn with_npm(project: &Path, old: &Release, new: &Release) -> Result<(), String> {
    println!("--- npm");
    let addon = addon_package(&targets::here()?.node);
    files::write(&project.join("package.json"), "{ \"private\": true }\n")?;
    files::write(&project.join("clinic.cjs"), &JAVASCRIPT.replace("ADDON", &addon))?;
    let install = |release: &Release| {
        let tarballs = release.files("-VERSION.tgz")?;
        quiet(npm(project, words!("install --offline --save-optional {tarballs...}")))
    };
    let mut program = cmd!("node clinic.cjs");
    program.current_dir(project);
    install(old)?;
    expect(outcome(&program, "before", &[])?, [old, old], "before")?;
    let old_addon = project.join("old/kimberlite.node");
    files::copy(&project.join("node_modules").join(&addon).join("kimberlite.node"), &old_addon)?;
    install(new)?;
    expect(outcome(&program, "after", &[])?, [new, new], "before,after")?;
    expect_mismatch(outcome(&program, "", &[("KIMBERLITE_NODE_ADDON", &old_addon)]), [old, new])
}

const JAVA: &str = r#"
import com.kimberlite.*;
import java.util.*;

final class Clinic {
    public static void main(String[] arguments) {
        var builder = KimberliteClient.builder().addresses("embedded:database").tenantId(1);
        try (KimberliteClient client = builder.connect()) {
            StreamId visits = client.createStream("visits", DataClass.PHI);
            client.append(visits, arguments[0].getBytes());
            assert client.verify(visits).valid();
            var events = new StringJoiner(",");
            client.read(visits, ReadOptions.DEFAULT).forEach(event -> events.add(event.text()));
            var jar = KimberliteClient.class.getProtectionDomain().getCodeSource().getLocation();
            String wrapper = jar.getPath().replaceAll(".*-|\\.jar$", "");
            System.out.println(wrapper + " " + KimberliteClient.libraryVersion() + " " + events);
        }
    }
}
"#;

/// Both runs extract their libraries to the same directory, and Maven supplies the class path.
fn with_maven(project: &Path, old: &Release, new: &Release) -> Result<(), String> {
    const CLASS_PATH: &str =
        "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath";
    println!("--- Maven");
    let repository = project.join("repository");
    files::write(&project.join("src/main/java/Clinic.java"), JAVA)?;
    for (release, event, events) in [(old, "before", "before"), (new, "after", "before,after")] {
        for jar in release.files("-client-VERSION.jar")? {
            install_jar(&repository, &jar)?;
        }
        files::write(&project.join("pom.xml"), &PROJECT.replace("VERSION", &release.version))?;
        let goals = words!("compile {CLASS_PATH} -Dmdep.outputFile=classpath");
        run(maven(&repository).args(goals).current_dir(project))?;
        let jars = files::read(&project.join("classpath"))?;
        let mut program = command(java(), words!("-ea -cp target/classes:{jars} Clinic"));
        expect(outcome(program.current_dir(project), event, &[])?, [release; 2], events)?;
    }
    Ok(())
}

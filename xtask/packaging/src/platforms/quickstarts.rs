//! Installs a platform's packages in a room, and runs the quickstarts there: embedded, and against
//! the server of the same platform's archive.

use std::path::Path;
use std::process::Command;

use xtask::process::{again, cmd, quiet, shown, words};
use xtask::server::{Server, Setup, Token};
use xtask::targets::Target;
use xtask::typescript::{self, npm};
use xtask::{cross, files, frameworks, python, wasm};

use super::Packages;
use super::rooms::Room;
use super::systems::RoomKind;
use crate::names::Names;
use crate::package::system::{CONFIGURATION, NAME};
use crate::package::{self, VERSION, go, trees};

const TOKEN: &str = "a token of the clean room";

/// Returns the names of what ran.
pub fn run(root: &Path, room: &Room, packages: &Packages) -> Result<Vec<&'static str>, String> {
    let (target, folder) = (&packages.target, &room.folder);
    let tree = trees::unpack(&packages.programs, folder)?;
    let bin = Path::new(package::archive::file_name(&tree)?).join("bin");
    let token = Token {
        name: "room",
        text: TOKEN.into(),
        role: "admin",
        tenants: None,
        require_actor: false,
        allow_removal: false,
    };
    let data_dir = Some("server-data".into());
    let setup = Setup {
        tokens: vec![token],
        tenants: vec![1],
        data_dir,
        certificate: None,
        settings: Default::default(),
    };
    let program = room.command(bin.join(target.program("kimberlite-server")))?;
    let server = Server::start_in(program, folder, &setup)?;

    let kimberlite = room.command(bin.join(target.program("kimberlite")))?;
    let address = &server.address;
    let connect = &words!("--address {address} --token {TOKEN}");
    expect(
        room,
        again(&kimberlite).args(words!("append notes fracture --create phi {connect...}")),
        "",
    )?;
    expect(
        room,
        again(&kimberlite).args(["query", "SELECT text FROM notes"]).args(connect),
        "fracture",
    )?;
    expect(room, again(&kimberlite).arg("verify").args(connect), "ok   notes")?;

    let mut ran = vec!["server", "CLI"];
    for (language, quickstart) in install(root, room, packages)? {
        println!("--- {language} in {}", room.kind.title());
        expect(room, again(&quickstart).arg("embedded:clinic"), "fracture")?;
        expect(room, again(&quickstart).args([address, TOKEN]), "fracture")?;
        ran.push(language);
    }
    if room.kind == RoomKind::Debian {
        install_deb(root, room)?;
        ran.push(".deb");
    }
    Ok(ran)
}

/// Installs the .deb, makes a token as its guide says, and purges it.
fn install_deb(root: &Path, room: &Room) -> Result<(), String> {
    let name = format!("{NAME}_{VERSION}-1_amd64.deb");
    files::copy(&package::folder(root).join(&name), &room.folder.join(&name))?;
    expect(room, room.command("dpkg")?.args(["--install", &name]), "Setting up")?;
    let token =
        words!("token --name room --role admin --tenants 1 --config /{CONFIGURATION} --add");
    let added = expect(room, room.command("kimberlite-server")?.args(token), "");
    // The room is kept for later runs.
    expect(room, room.command("dpkg")?.args(["--purge", &Names::load(root)?.name]), "Purging")?;
    added
}

/// The quickstart of each language that the room can run.
fn install(
    root: &Path,
    room: &Room,
    packages: &Packages,
) -> Result<Vec<(&'static str, Command)>, String> {
    let (target, folder) = (&packages.target, &room.folder);
    let tree = trees::unpack(&packages.c, folder)?;
    let program =
        Path::new(package::archive::file_name(&tree)?).join(compile_c(root, &tree, target)?);
    let mut all = vec![("C", room.command(program)?)];
    let program = format!("./{}", target.program("quickstart"));
    let project = go::quickstart_project(root, folder.join("go"))?;
    project.go(&["build", "-o", &format!(".{program}"), "quickstart.go"], target)?;
    all.push(("Go", room.command(program)?));
    if let Some(python) = &room.runtimes.python {
        all.push(("Python", install_python(root, room, python, packages)?));
    }
    if let Some(node) = &room.runtimes.node {
        all.push(("Node", install_node(root, room, node, packages)?));
    }
    if let Some(java) = &room.runtimes.java {
        let (jar, mut java) = (folder.join("client.jar"), room.runtime(java)?);
        files::copy(&packages.all_jar, &jar)?;
        quiet(cmd!(
            "javac --release 25 -cp {jar} -d {folder} {root}/examples/java/Quickstart.java"
        ))?;
        let separator = if target.is_windows() { ";" } else { ":" };
        java.args(words!("-cp client.jar{separator}. Quickstart"));
        all.push(("Java", java));
    }
    if let Some(dotnet) = &room.runtimes.dotnet {
        let mut dotnet = room.runtime(dotnet)?;
        dotnet.arg(package::csharp::build_quickstart(root, &packages.nuget, folder)?);
        // The room has a newer runtime than the program names, and no ICU.
        dotnet
            .env("DOTNET_ROLL_FORWARD", "Major")
            .env("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1");
        all.push(("C#", dotnet));
    }
    Ok(all)
}

/// Links the quickstart of an unpacked C archive for its platform; returns its path in there.
pub fn compile_c(root: &Path, tree: &Path, target: &Target) -> Result<String, String> {
    // Windows finds a library beside the program, the others by the path in the program.
    let program = format!("bin/{}", target.program("quickstart"));
    let library = match target.is_windows() {
        true => tree.join("lib/kimberlite_ffi.dll.lib"),
        false => tree.join("lib").join(&target.library),
    };
    files::create(&tree.join("bin"))?;
    let mut cc = cross::zig_cc(root, target)?;
    // Without optimisation Zig links a sanitizer, which needs a newer musl than the library does.
    cc.args(words!("-O2 {tree}/quickstart.c -I{tree}/include {library} -o {tree}/{program}"));
    if !target.is_windows() {
        cc.arg(if target.is_macos() {
            "-Wl,-rpath,@loader_path/../lib"
        } else {
            "-Wl,-rpath,$ORIGIN/../lib"
        });
    }
    quiet(cc).map(|_| program)
}

/// Links it with the static library, and with what pkg-config would name beside that.
pub fn link_c_statically(root: &Path, tree: &Path, target: &Target) -> Result<(), String> {
    let description = files::read(&tree.join("lib/pkgconfig/kimberlite-ffi-static.pc"))?;
    let line = description.lines().find(|line| line.starts_with("Libs:")).unwrap_or_default();
    let mut cc = cross::zig_cc(root, target)?;
    cc.args(words!("-O2 {tree}/quickstart.c -I{tree}/include {tree}/lib/libkimberlite_ffi.a"));
    // Other compilers bring an unwinder and Apple's frameworks by themselves.
    let frameworks = cross::folder(root).join(cross::FRAMEWORKS);
    if target.is_macos() {
        frameworks::write_stubs(root, &frameworks)?;
    }
    cc.args(line.split_whitespace().skip(2)).args(words!("-lunwind -F{frameworks}"));
    quiet(cc.args(words!("-o {tree}/static"))).map(drop)
}

fn install_python(
    root: &Path,
    room: &Room,
    runtime: &Path,
    packages: &Packages,
) -> Result<Command, String> {
    let folder = &room.folder;
    let name = package::archive::file_name(&packages.wheel)?;
    files::copy(&packages.wheel, &folder.join(name))?;
    files::copy(&root.join("examples/python/quickstart.py"), &folder.join("python/quickstart.py"))?;
    let install = words!("-m pip install --no-index --target python {name}");
    if room.kind == RoomKind::Wine {
        // An environment that was made on another system has no pip.
        let tag = &packages.target.wheel;
        let platform = words!("--platform {tag} --only-binary :all:");
        quiet(python::plain(root)?.current_dir(folder).args(install).args(platform))?;
    } else {
        quiet(room.command(runtime)?.args(install))?;
    }
    let mut python = room.runtime(runtime)?;
    python.arg("python/quickstart.py");
    Ok(python)
}

fn install_node(
    root: &Path,
    room: &Room,
    runtime: &Path,
    packages: &Packages,
) -> Result<Command, String> {
    let project = room.folder.join("node");
    files::write(&project.join("package.json"), wasm::MODULE_MANIFEST)?;
    let (client, addon) = (&packages.npm_client, &packages.npm_addon);
    // npm runs outside the room, and would refuse the addon of another system.
    quiet(npm(&project, words!("install --prefer-offline --force {client} {addon}")))?;
    typescript::install_tools(root)?;
    let esbuild = root.join("sdks/typescript/node_modules/.bin/esbuild");
    quiet(cmd!(
        "{esbuild} {root}/examples/typescript/quickstart.ts --target=node24 --outdir={project}"
    ))?;
    let mut node = room.runtime(runtime)?;
    node.arg("node/quickstart.js");
    Ok(node)
}

/// Runs a program, which must succeed and print this text.
fn expect(room: &Room, command: &mut Command, text: &str) -> Result<(), String> {
    let (succeeded, printed) = room.run(command)?;
    if succeeded && printed.contains(text) {
        return Ok(());
    }
    Err(format!("{} failed, or did not print {text:?}:\n{printed}", shown(command)))
}

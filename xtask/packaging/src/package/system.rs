//! The server and the command as .deb and .rpm, made by dpkg-deb and rpmbuild from the templates in
//! packaging/server.

use std::path::{Path, PathBuf};

use flate2::Compression;
use minijinja::syntax::SyntaxConfig;
use minijinja::{Environment, UndefinedBehavior, Value, context};
use xtask::needs::{self, Toolchain, need};
use xtask::process::{cmd, exists, quiet, run, target as target_folder, words};
use xtask::targets::Target;
use xtask::{cross, files};

use super::archive::{self, TIME_SECONDS};
use crate::names::Names;

/// The tools that the packages are made and opened with.
pub const NEEDS: Toolchain = &[
    need("dpkg-deb", "dpkg", || exists("dpkg-deb")),
    need("rpmbuild", "rpm", || exists("rpmbuild") && exists("rpm2cpio")),
    need("cpio", "cpio", || exists("cpio")),
    need("readelf", "binutils", || exists("readelf")),
];

/// How the names of their files begin, and those of the image.
pub const NAME: &str = "kimberlite";
pub const PROGRAMS: [&str; 2] = ["kimberlite", "kimberlite-server"];
pub const LICENSES: [&str; 2] = ["LICENSE", "THIRD-PARTY-NOTICES.txt"];
pub const CONFIGURATION: &str = "etc/kimberlite/kimberlite.toml";
const UNIT: &str = "usr/lib/systemd/system/kimberlite.service";

/// What Debian and OCI call a target's processor.
pub fn architecture(target: &Target) -> Result<&'static str, String> {
    match target.processor() {
        "x86_64" => Ok("amd64"),
        "aarch64" => Ok("arm64"),
        other => Err(format!("Debian's name of the processor {other} is missing in {}", file!())),
    }
}

/// Makes both packages in `folder` from `tree`, the unpacked archive of the command. A target
/// without glibc has none: the systems that install them all use glibc.
pub fn pack(
    root: &Path,
    target: &Target,
    tree: &Path,
    folder: &Path,
    level: Compression,
) -> Result<Vec<PathBuf>, String> {
    if !target.triple.ends_with("-linux-gnu") {
        return Ok(Vec::new());
    }
    needs::install(root, NEEDS)?;
    files::create(folder)?;
    let work = files::fresh(target_folder(root).join("system-packages").join(&target.triple))?;
    // rpmbuild changes its working directory.
    let work = std::path::absolute(&work).map_err(files::named(&work))?;
    let programs = PROGRAMS.map(|name| tree.join("bin").join(name));
    let mut readelf = cmd!("readelf --dynamic --version-info --wide {programs...}");
    let imports = quiet(readelf.env("LC_ALL", "C"))?;
    let glibc = cross::newest_glibc(&imports).ok_or("the programs do not link glibc")?;
    // Both systems sort a version with a tilde before the release.
    let version = env!("CARGO_PKG_VERSION").replace('-', "~");
    let (architecture, processor) = (architecture(target)?, target.processor());
    let name = &Names::load(root)?.name;
    let facts = context! {
        name,
        version => &version,
        architecture,
        compression => level.level(),
        glibc => format!("2.{glibc}"),
        libgcc => imports.contains("[libgcc_s.so.1]"),
        authors => env!("CARGO_PKG_AUTHORS"),
        homepage => env!("CARGO_PKG_REPOSITORY"),
        license => env!("CARGO_PKG_LICENSE"),
    };
    let deb = folder.join(format!("{NAME}_{version}-1_{architecture}.deb"));
    pack_deb(root, tree, &work.join("deb"), &facts, &deb)?;
    build_rpm(root, tree, &work.join("rpm"), &facts, processor)?;
    let end = format!("{version}-1.{processor}.rpm");
    let rpm = folder.join(format!("{NAME}-{end}"));
    files::copy(&work.join(format!("rpm/RPMS/{processor}/{name}-{end}")), &rpm)?;
    std::fs::remove_dir_all(&work).map_err(files::named(&work))?;
    Ok(vec![deb, rpm])
}

fn render(root: &Path, name: &str, facts: &Value) -> Result<String, String> {
    let mut templates = Environment::new();
    templates.set_loader(minijinja::path_loader(root.join("packaging/server")));
    templates.set_undefined_behavior(UndefinedBehavior::Strict);
    let syntax = SyntaxConfig::builder().keep_trailing_newline(true).build();
    templates.set_syntax(syntax.map_err(|e| e.to_string())?);
    let text = templates.get_template(name).and_then(|template| template.render(facts));
    text.map_err(|e| format!("packaging/server/{name}: {e}"))
}

/// The files that both packages install.
fn stage(root: &Path, tree: &Path, to: &Path) -> Result<(), String> {
    for part in ["bin", "share"] {
        for entry in archive::entries(&tree.join(part), &format!("usr/{part}/"))? {
            if !entry.metadata.is_dir() {
                files::copy(&entry.path, &to.join(entry.name))?;
            }
        }
    }
    quiet(cmd!("gzip -9 --no-name --recursive {to}/usr/share/man"))?;
    files::copy(&root.join("packaging/server/kimberlite.toml"), &to.join(CONFIGURATION))?;
    let unit = files::read(&root.join("packaging/server/kimberlite.service"))?;
    files::write(&to.join(UNIT), &unit.replace("/usr/local/bin", "/usr/bin"))
}

/// Removes the traces of the umask and the clock.
fn normalise(folder: &Path) -> Result<(), String> {
    quiet(cmd!("chmod -R u=rwX,go=rX,a-s {folder}"))?;
    let time = format!("@{TIME_SECONDS}");
    quiet(cmd!("find {folder}").args(["-exec", "touch", "-d", &time, "{}", "+"])).map(drop)
}

fn pack_deb(root: &Path, tree: &Path, work: &Path, facts: &Value, to: &Path) -> Result<(), String> {
    stage(root, tree, work)?;
    let zsh = work.join("usr/share/zsh");
    quiet(cmd!("mv {zsh}/site-functions {zsh}/vendor-completions"))?;
    // Of a package's documents, minimal systems keep only this one.
    let documents = work.join("usr/share/doc").join(Names::load(root)?.name);
    let texts: Result<Vec<_>, _> = LICENSES.iter().map(|n| files::read(&tree.join(n))).collect();
    let owner = concat!("Copyright ", env!("CARGO_PKG_AUTHORS"));
    files::write(&documents.join("copyright"), &format!("{owner}\n{}", texts?.join("\n")))?;
    files::write(&documents.join("changelog.Debian"), &render(root, "deb/changelog", facts)?)?;
    quiet(cmd!("gzip -9 --no-name {documents}/changelog.Debian"))?;

    let mut entries = archive::entries(work, "")?;
    entries.retain(|entry| entry.metadata.is_file());
    let size_kib: u64 = entries.iter().map(|entry| entry.metadata.len().div_ceil(1024)).sum();
    let facts = context! { size_kib, ..facts.clone() };
    let names = entries.iter().map(|entry| &entry.name).filter(|name| *name != CONFIGURATION);
    let control = work.join("DEBIAN");
    files::write(&control.join("md5sums"), &quiet(cmd!("md5sum {names...}").current_dir(work))?)?;
    files::write(&control.join("conffiles"), &format!("/{CONFIGURATION}\n"))?;
    for name in ["control", "postinst", "prerm", "postrm"] {
        files::write(&control.join(name), &render(root, &format!("deb/{name}"), &facts)?)?;
    }
    quiet(cmd!("chmod +x postinst prerm postrm").current_dir(&control))?;
    normalise(work)?;
    let level = facts.get_attr("compression").map_err(|e| e.to_string())?.to_string();
    let mut build = cmd!("dpkg-deb --root-owner-group -Zgzip -z{level} --build {work} {to}");
    quiet(build.env("SOURCE_DATE_EPOCH", TIME_SECONDS.to_string())).map(drop)
}

fn build_rpm(
    root: &Path,
    tree: &Path,
    work: &Path,
    facts: &Value,
    processor: &str,
) -> Result<(), String> {
    let staged = work.join("tree");
    stage(root, tree, &staged)?;
    let licences = staged.join("usr/share/licenses").join(Names::load(root)?.name);
    for name in LICENSES {
        files::copy(&tree.join(name), &licences.join(name))?;
    }
    normalise(&staged)?;
    let spec = work.join("kimberlite.spec");
    files::write(&spec, &render(root, "kimberlite.spec", facts)?)?;
    let mut build = cmd!("rpmbuild -bb --target {processor}-linux {spec}");
    for definition in [
        &format!("_topdir {}", work.display()),
        &format!("_dbpath {}/database", work.display()),
        &format!("tree {}", staged.display()),
        "_buildhost reproducible",
        "use_source_date_epoch_as_buildtime 1",
        "clamp_mtime_to_source_date_epoch 1",
    ] {
        build.args(["--define", definition]);
    }
    quiet(build.env("SOURCE_DATE_EPOCH", TIME_SECONDS.to_string())).map(drop)
}

/// Unpacks each .deb and .rpm below `folder`, checks what it would install, and runs its programs
/// if they are for this processor. Nothing is installed.
pub fn test(root: &Path, packages: &[PathBuf], folder: &Path) -> Result<(), String> {
    needs::install(root, NEEDS)?;
    let installed = Names::load(root)?.name;
    for package in packages {
        let name = archive::file_name(package)?;
        let unpacked = files::fresh(folder.join(format!("{name}.unpacked")))?;
        let (kept, notices) = if name.ends_with(".deb") {
            quiet(cmd!("dpkg-deb --extract {package} {unpacked}"))?;
            let kept = quiet(cmd!("dpkg-deb --info {package} conffiles"))?;
            (kept, format!("usr/share/doc/{installed}/copyright"))
        } else if name.ends_with(".rpm") {
            let script = r#"rpm2cpio "$0" | (cd "$1" && cpio -id --quiet)"#;
            quiet(cmd!("sh -c {script} {package} {unpacked}"))?;
            let query = words!("--dbpath {unpacked}/database --configfiles");
            let kept = quiet(cmd!("rpm -qp {query...} {package}"))?;
            (kept, format!("usr/share/licenses/{installed}/{}", LICENSES[1]))
        } else {
            return Err(format!("{name} is neither a .deb nor an .rpm"));
        };
        if kept.trim() != format!("/{CONFIGURATION}") {
            return Err(format!("upgrades of {name} must keep /{CONFIGURATION}, not {kept:?}"));
        }
        check_files(&unpacked, &notices).map_err(|error| format!("{name}: {error}"))?;
        run_programs(root, &unpacked.join("usr/bin"), &unpacked.join(CONFIGURATION))?;
    }
    Ok(())
}

fn check_files(unpacked: &Path, notices: &str) -> Result<(), String> {
    if !files::read(&unpacked.join(notices))?.contains("Third-party notices") {
        return Err(format!("{notices} lacks the notices"));
    }
    if unpacked.join("var").exists() {
        return Err("it owns something in /var, which its removal would delete".into());
    }
    let unit = files::read(&unpacked.join(UNIT))?;
    let start = unit.lines().find_map(|line| line.strip_prefix("ExecStart="));
    let paths = start.ok_or("the unit has no ExecStart")?.split(' ');
    // The service creates its own files in /var.
    let paths = paths.filter(|word| !word.starts_with("/var/"));
    let mut paths = paths.filter_map(|word| word.strip_prefix('/'));
    match paths.find(|path| !unpacked.join(path).is_file()) {
        Some(path) => Err(format!("the unit needs /{path}, which is not in the package")),
        None => Ok(()),
    }
}

/// Runs the server and the command of a folder, unless they are for another processor.
pub fn run_programs(root: &Path, programs: &Path, configuration: &Path) -> Result<(), String> {
    let machine = |program: &Path| {
        let header = quiet(cmd!("readelf --file-header {program}").env("LC_ALL", "C"))?;
        Ok::<_, String>(header.lines().find(|line| line.contains("Machine:")).map(String::from))
    };
    if machine(&programs.join(PROGRAMS[1]))? != machine(Path::new("/bin/sh"))? {
        println!("{}: for another processor, so not run", programs.display());
        return Ok(());
    }
    run(cmd!("sh {root}/packaging/server/test.sh {programs} {configuration}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A unit that starts what the package lacks is noticed.
    #[test]
    fn the_unit_must_fit_the_package() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| files::write(&folder.path().join(name), text).unwrap();
        write("notices", "Third-party notices");
        write(UNIT, "[Service]\nExecStart=/usr/bin/server --config /etc/server.toml\n");
        write("usr/bin/server", "");
        assert!(check_files(folder.path(), "notices").unwrap_err().contains("/etc/server.toml"));
        write("etc/server.toml", "");
        check_files(folder.path(), "notices").unwrap();
    }
}

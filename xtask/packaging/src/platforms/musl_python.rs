//! Compiles Python for the room with musl, because no registry of the rooms has one.

use std::path::{Path, PathBuf};
use std::process::Command;

use xtask::files;
use xtask::process::{cmd, quiet, words};

use crate::package::checksums::sha256;

pub const COMPILER: &str = "musl-gcc";
/// Where it is in the room.
pub const PREFIX: &str = "/opt/python";

/// An archive in Debian's pool, and its SHA-256.
type Source = (&'static str, &'static str);

const PYTHON: Source = (
    "p/python3.15/python3.15_3.15.2.orig.tar.xz",
    "8b5536d280142ecf6cdfe15d12a21ba1c65e300bbf7b28a8d0cdb849575797de",
);
/// For ctypes, by which the SDK calls the library.
const LIBFFI: Source = (
    "libf/libffi/libffi_3.4.4.orig.tar.gz",
    "d66c56ad259a82cf2a9dfc408b32bf5da52371500b84745f7fb8b645712df676",
);
/// For pip, which unpacks the wheel.
const ZLIB: Source = (
    "z/zlib/zlib_1.3.dfsg+really1.3.1.orig.tar.gz",
    "60dd315c07f616887caa029408308a018ace66e3d142726a97db164b3b8f69fb",
);

/// Installs Python with pip into a room's system, from the sources on a mirror of Debian.
pub fn install(mirror: &str, system: &Path) -> Result<(), String> {
    let work = files::fresh(system.join("python-sources"))?;
    let prefix = format!("--prefix={}", work.join("libraries").display());
    let build = |sources: &Path, mut configure: Command, install: Vec<String>| {
        // Optimisation would take longer than all that the room does.
        configure.env("CC", COMPILER).env("CFLAGS", "-O0 -fPIC").env("OPT", "");
        configure.env("PKG_CONFIG_LIBDIR", work.join("libraries/lib/pkgconfig"));
        quiet(configure.current_dir(sources))?;
        quiet(cmd!("make --jobs=2 install {install...}").current_dir(sources)).map(drop)
    };
    build(&unpack(mirror, ZLIB, &work)?, cmd!("sh configure {prefix} --static"), Vec::new())?;
    // Its static trampolines need the kernel's headers, which musl's compiler does not see.
    let mut configure = cmd!("sh configure {prefix} --disable-exec-static-tramp");
    configure.args(words!("--disable-shared --disable-multi-os-directory --disable-docs"));
    build(&unpack(mirror, LIBFFI, &work)?, configure, Vec::new())?;

    let sources = unpack(mirror, PYTHON, &work)?;
    // The compiler wraps this machine's, and names glibc when it is asked for its platform.
    let script = sources.join("configure");
    files::write(&script, &files::read(&script)?.replace("$CC --print-multiarch", "true"))?;
    let options = words!("--disable-test-modules --without-mimalloc --without-static-libpython");
    let configure = cmd!("sh configure --prefix={PREFIX} {options...}");
    build(&sources, configure, vec![format!("DESTDIR={}", system.display())])?;
    std::fs::remove_dir_all(&work).map_err(files::named(&work))
}

/// Downloads and unpacks an archive; returns its folder.
fn unpack(mirror: &str, (path, checksum): Source, work: &Path) -> Result<PathBuf, String> {
    let (archive, address) = (work.join("archive"), format!("{mirror}/pool/main/{path}"));
    quiet(cmd!("curl --fail --location --max-time 600 --output {archive} {address}"))?;
    if sha256(&archive)? != checksum {
        return Err(format!("{address} does not have the SHA-256 {checksum}"));
    }
    let folder = files::fresh(work.join(path.replace('/', "-")))?;
    quiet(cmd!("tar -xf {archive} -C {folder} --strip-components=1")).map(|_| folder)
}

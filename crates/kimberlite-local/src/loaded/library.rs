//! Finds, loads and checks the engine library. It is loaded once and never unloaded, because its
//! threads and buffers can outlive every client.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::ffi::CStr;
use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};

use kimberlite_wire::{Error, ErrorCode, LogLevel};
use libloading::Library;

use super::own_file::own_paths;
use crate::abi::{Buffer, ENTRY_POINT, EngineTable, LogSink, Versions, contain_panic};
use crate::log_subscriber::LogSubscriber;

/// The environment variable with the path of the engine library. If it is set, no other is tried.
const VARIABLE: &str = "KIMBERLITE_ENGINE_LIBRARY";

static ENGINE: OnceLock<&'static EngineTable> = OnceLock::new();
pub(crate) static LOG: OnceLock<LogSubscriber> = OnceLock::new();

/// Whether databases are opened through the engine library.
///
/// Cargo enables both features when it builds the whole workspace. Unoptimized shared libraries
/// then load the engine, so that the SDKs' tests run the code that packages ship. Programs, which
/// include the Rust tests and users of the static library, use the linked engine.
pub(crate) fn is_used() -> bool {
    static IS_SHARED_LIBRARY: LazyLock<bool> = LazyLock::new(|| {
        let program = std::env::current_exe().and_then(|path| path.canonicalize());
        program.is_ok_and(|program| !own_paths().contains(&program))
    });
    !cfg!(feature = "linked") || (cfg!(debug_assertions) && *IS_SHARED_LIBRARY)
}

pub(crate) fn is_needed() -> bool {
    is_used() && ENGINE.get().is_none() && chosen_path().is_none()
}

fn chosen_path() -> Option<PathBuf> {
    // SAFETY: these functions have no preconditions.
    #[cfg(unix)]
    if unsafe { libc::getuid() != libc::geteuid() || libc::getgid() != libc::getegid() } {
        // The user of a set-user-ID program must not choose the code that it runs.
        return None;
    }
    std::env::var_os(VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Returns the engine's functions, and loads the library if necessary.
pub(super) fn engine() -> Result<&'static EngineTable, Error> {
    if let Some(engine) = ENGINE.get() {
        return Ok(engine);
    }
    let name = format!("{DLL_PREFIX}kimberlite_embedded{DLL_SUFFIX}");
    let mut paths = match chosen_path() {
        Some(path) => vec![path],
        None => own_paths().iter().map(|own| own.with_file_name(&name)).collect(),
    };
    paths.dedup();
    load_first(&paths).map_err(|mut error| {
        error.detail += &format!(
            "\nPut {name} from the same package in the client library's directory, or set \
             {VARIABLE} to its path."
        );
        error
    })
}

/// Loads the first usable file. The error lists every path, with the reason why it failed.
pub(crate) fn load_first(paths: &[PathBuf]) -> Result<&'static EngineTable, Error> {
    let mut error = Error::invalid(
        "an embedded database needs the engine library, which could not be loaded. Tried:",
    );
    for path in paths {
        // Without a directory, the system would search for the name. An absolute path must not be
        // normalized, because Go spells the paths of reused descriptors differently on purpose.
        let path = std::env::current_dir().unwrap_or_else(|_| ".".into()).join(path);
        match load(&path) {
            Ok(engine) => {
                (engine.set_log)(LogSink { max_level, write });
                return Ok(ENGINE.get_or_init(|| engine));
            }
            Err(cause) => {
                let detail = format!("{}\n  {}: {}", error.detail, path.display(), cause.detail);
                let is_mismatch = error.code == ErrorCode::VersionMismatch;
                error = Error::new(if is_mismatch { error.code } else { cause.code }, detail);
            }
        }
    }
    Err(error)
}

fn load(path: &Path) -> Result<&'static EngineTable, Error> {
    if is_truncated(path) {
        return Err(Error::invalid("the file is truncated"));
    }
    let unusable = |error: libloading::Error| {
        let cause = std::error::Error::source(&error).unwrap_or(&error).to_string();
        let own_prefix = format!("{}: ", path.display());
        Error::invalid(cause.strip_prefix(&own_prefix).unwrap_or(&cause))
    };
    // SAFETY: the path is that of the package's own library, or one that the user chose. Every
    // version of that library has this entry point, and starts its table with the versions.
    unsafe {
        let library = Library::new(path).map_err(unusable)?;
        let entry = library.get::<extern "C" fn() -> *const Versions>(ENTRY_POINT);
        let table = entry.map_err(unusable)?();
        let found = table.as_ref().map_or_else(|| "unknown".into(), |found| describe(found));
        let needed = describe(&Versions::OWN);
        if found != needed {
            let detail = format!("it is version {found}, but the client library needs {needed}");
            return Err(Error::new(ErrorCode::VersionMismatch, detail));
        }
        std::mem::forget(library);
        Ok(&*table.cast::<EngineTable>())
    }
}

/// Whether a 64-bit ELF file ends before its section table, which comes last. The loader would map
/// the missing pages, and the process would die of SIGBUS. Other systems' loaders check the length.
fn is_truncated(path: &Path) -> bool {
    let mut header = [0; 64];
    let read = File::open(path).and_then(|mut file| {
        file.read_exact(&mut header)?;
        file.metadata()
    });
    let field = |range: Range<usize>| {
        header[range].iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte))
    };
    let (offset, entry_bytes, entries) = (field(40..48), field(58..60), field(60..62));
    header.starts_with(b"\x7fELF\x02\x01")
        && read.is_ok_and(|file| file.len() < offset.saturating_add(entry_bytes * entries))
}

/// # Safety
/// The release must be a string with a NUL.
unsafe fn describe(Versions { interface, protocol, release }: &Versions) -> String {
    // SAFETY: the caller's promise.
    let release = unsafe { CStr::from_ptr(*release) }.to_string_lossy();
    format!("{release} (interface {interface}, protocol {protocol})")
}

extern "C" fn max_level() -> u8 {
    contain_panic(|| LOG.get().map_or(0, |log| (log.max_level)())).unwrap_or(0)
}

extern "C" fn write(level: u8, target: Buffer, text: Buffer) {
    contain_panic(|| {
        if let (Some(log), Some(level)) = (LOG.get(), LogLevel::from_number(level)) {
            let text = String::from_utf8_lossy(text.as_ref()).into_owned();
            (log.write)(level, &String::from_utf8_lossy(target.as_ref()), text);
        }
    });
}

/// Neither locks nor allocates, so that a fork handler may call it.
pub(crate) fn loaded_engine() -> Option<&'static EngineTable> {
    ENGINE.get().copied()
}

//! Finds the file that contains this code: a shared library, or the program.

use std::ffi::c_void;
use std::path::PathBuf;

/// Returns the file's absolute paths: the one by which it was loaded, and the one without symbolic
/// links. A relative path is never used, because the working directory may have changed.
pub(super) fn own_paths() -> Vec<PathBuf> {
    let address = own_paths as fn() -> Vec<PathBuf> as *const c_void;
    let loaded_as = loaded_as(address).filter(|path| path.is_absolute());
    let resolved = loaded_as.as_ref().and_then(|path| path.canonicalize().ok());
    #[cfg(target_os = "linux")]
    let resolved = resolved.or_else(|| mapped_at(address.addr()));
    loaded_as.into_iter().chain(resolved).collect()
}

#[cfg(unix)]
fn loaded_as(address: *const c_void) -> Option<PathBuf> {
    use std::ffi::{CStr, OsStr};
    use std::os::unix::ffi::OsStrExt;

    // SAFETY: `info` has room for the result, and the name that it points to belongs to the loader.
    unsafe {
        let mut info = std::mem::zeroed::<libc::Dl_info>();
        let is_known = libc::dladdr(address, &mut info) != 0 && !info.dli_fname.is_null();
        is_known.then(|| OsStr::from_bytes(CStr::from_ptr(info.dli_fname).to_bytes()).into())
    }
}

/// The kernel knows the absolute path even if the library was loaded by a relative one.
#[cfg(target_os = "linux")]
fn mapped_at(address: usize) -> Option<PathBuf> {
    let maps = std::fs::read("/proc/self/maps").ok()?;
    String::from_utf8_lossy(&maps).lines().find_map(|line| {
        let (start, end) = line.split_once(' ')?.0.split_once('-')?;
        let range = usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?;
        let path = &line[line.find('/')?..];
        range.contains(&address).then(|| path.into())
    })
}

#[cfg(windows)]
fn loaded_as(address: *const c_void) -> Option<PathBuf> {
    use std::os::windows::ffi::OsStringExt;

    #[link(name = "kernel32")]
    unsafe extern "system" {
        fn GetModuleHandleExW(flags: u32, address: *const c_void, module: *mut *mut c_void) -> i32;
        fn GetModuleFileNameW(module: *mut c_void, path: *mut u16, capacity: u32) -> u32;
    }
    const UNCHANGED_REFCOUNT: u32 = 2;
    const FROM_ADDRESS: u32 = 4;
    /// The length of the longest path, with its NUL.
    const CAPACITY: u32 = 32_768;
    let mut module = std::ptr::null_mut();
    let mut path = vec![0; CAPACITY as usize];
    // SAFETY: the address lies within this module, and both results have room.
    let len = unsafe {
        if GetModuleHandleExW(UNCHANGED_REFCOUNT | FROM_ADDRESS, address, &mut module) == 0 {
            return None;
        }
        GetModuleFileNameW(module, path.as_mut_ptr(), CAPACITY)
    };
    Some(std::ffi::OsString::from_wide(&path[..len as usize]).into())
}

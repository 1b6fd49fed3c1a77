//! Files and folders that only this process's user, the system and administrators may access. They
//! have those permissions from their creation on, so that nobody else can open them in between.

use std::ffi::c_void;
use std::fs::File;
use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::path::Path;
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::{GENERIC_WRITE, LocalFree};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, SDDL_REVISION_1,
};
use windows_sys::Win32::Security::{
    GetTokenInformation, SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER, TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::{
    CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_ATTRIBUTE_NORMAL, FILE_READ_ATTRIBUTES,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

use super::{SHARE_ALL, checked, own, wide};

/// What is made in the folder inherits its permissions.
pub(crate) fn create_private_folder(folder: &Path) -> io::Result<()> {
    let name = wide(folder)?;
    // SAFETY: the name ends with a NUL, and the attributes are valid.
    with_permissions("OICI", |private| checked(unsafe { CreateDirectoryW(name.as_ptr(), private) }))
}

pub(crate) fn create_private_file(path: &Path) -> io::Result<File> {
    let name = wide(path)?;
    let (access, flags) = (GENERIC_WRITE | FILE_READ_ATTRIBUTES, FILE_ATTRIBUTE_NORMAL);
    // SAFETY: the name ends with a NUL, the attributes are valid, and the result is a new handle or
    // the invalid one.
    with_permissions("", |private| unsafe {
        own(CreateFileW(name.as_ptr(), access, SHARE_ALL, private, CREATE_NEW, flags, null_mut()))
    })
}

/// Calls `create` with permissions that take nothing from the parent folder.
fn with_permissions<T>(
    inheritance: &str,
    create: impl FnOnce(&SECURITY_ATTRIBUTES) -> io::Result<T>,
) -> io::Result<T> {
    // The user is named instead of the owner: what an elevated program makes belongs to the
    // administrators, and the same user could not open it later without elevation.
    let grants = [&user_id()?, "SY", "BA"].map(|who| format!("(A;{inheritance};FA;;;{who})"));
    let text: Vec<u16> = format!("D:P{}\0", grants.concat()).encode_utf16().collect();
    let mut descriptor = LocalMemory(null_mut());
    // SAFETY: the text ends with a NUL, there is room for the result, and its size is optional.
    checked(unsafe {
        ConvertStringSecurityDescriptorToSecurityDescriptorW(
            text.as_ptr(),
            SDDL_REVISION_1,
            &mut descriptor.0,
            null_mut(),
        )
    })?;
    create(&SECURITY_ATTRIBUTES {
        nLength: size_of::<SECURITY_ATTRIBUTES>() as u32,
        lpSecurityDescriptor: descriptor.0,
        bInheritHandle: 0,
    })
}

/// The security identifier of this process's user, such as `S-1-5-19`.
fn user_id() -> io::Result<String> {
    let mut token = null_mut();
    // SAFETY: there is room for the result.
    checked(unsafe { OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &mut token) })?;
    // SAFETY: the handle is new and nobody else's.
    let token = unsafe { OwnedHandle::from_raw_handle(token) };
    // Aligned for the pointer in TOKEN_USER; the identifier behind it has at most 68 bytes.
    let mut user = [0u64; 16];
    let (room, mut used) = (size_of_val(&user) as u32, 0);
    let user = user.as_mut_ptr().cast::<TOKEN_USER>();
    // SAFETY: the token is open, and `user` has that much room.
    checked(unsafe {
        GetTokenInformation(token.as_raw_handle(), TokenUser, user.cast(), room, &mut used)
    })?;
    let mut text = null_mut();
    // SAFETY: `user` has been filled, and there is room for the result.
    checked(unsafe { ConvertSidToStringSidW((*user).User.Sid, &mut text) })?;
    // SAFETY: the function has returned a text that ends with a NUL.
    Ok(unsafe { LocalMemory(text.cast()).text() })
}

/// Memory that a function of Windows has allocated for its caller, or null.
struct LocalMemory(*mut c_void);

impl LocalMemory {
    /// # Safety
    ///
    /// The memory holds UTF-16 that ends with a NUL.
    unsafe fn text(&self) -> String {
        // SAFETY: nothing is read behind the NUL.
        let units = (0..).map(|i| unsafe { *self.0.cast::<u16>().add(i) });
        String::from_utf16_lossy(&units.take_while(|unit| *unit != 0).collect::<Vec<_>>())
    }
}

impl Drop for LocalMemory {
    fn drop(&mut self) {
        // SAFETY: the memory is this value's own, and null is ignored.
        unsafe { LocalFree(self.0) };
    }
}

#[cfg(test)]
mod tests {
    use windows_sys::Win32::Security::Authorization::ConvertSecurityDescriptorToStringSecurityDescriptorW as descriptor_to_text;
    use windows_sys::Win32::Security::{DACL_SECURITY_INFORMATION, GetFileSecurityW};

    use super::*;

    /// The users and groups that the permissions of a file name.
    fn trustees(path: &Path) -> io::Result<Vec<String>> {
        let (name, part) = (wide(path)?, DACL_SECURITY_INFORMATION);
        let (mut room, mut used, mut text) = ([0u64; 512], 0, null_mut());
        let found = room.as_mut_ptr().cast();
        // SAFETY: the name ends with a NUL, every result has room, and the text ends with a NUL.
        let text = unsafe {
            checked(GetFileSecurityW(name.as_ptr(), part, found, 4096, &mut used))?;
            checked(descriptor_to_text(found, SDDL_REVISION_1, part, &mut text, null_mut()))?;
            LocalMemory(text.cast()).text()
        };
        let entries = text.split_terminator(')');
        Ok(entries.filter_map(|entry| Some(entry.rsplit_once(';')?.1.to_owned())).collect())
    }

    /// Nobody but the user, the system and administrators may access what is private.
    #[test]
    fn others_have_no_access() -> io::Result<()> {
        let outer = tempfile::tempdir()?;
        let (folder, file) = (outer.path().join("folder"), outer.path().join("file"));
        create_private_folder(&folder)?;
        create_private_file(&file)?;
        // Windows writes the built-in administrator as LA.
        let allowed = [&user_id()?, "LA", "SY", "BA"];
        for path in [folder, file] {
            let found = trustees(&path)?;
            let is_private = found.iter().all(|who| allowed.contains(&who.as_str()));
            assert!(is_private && !found.is_empty(), "{path:?}: {found:?}");
        }
        Ok(())
    }
}

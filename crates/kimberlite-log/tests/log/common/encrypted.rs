//! Runs tests a second time on an encrypted disk.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use kimberlite_log::{Disk, EncryptedDisk, KeyRing};

thread_local! {
    /// Whether [`as_configured`] encrypts in this test.
    pub static ENCRYPTS: Cell<bool> = const { Cell::new(false) };
}

/// Repeats the named tests of a module as `encrypted::NAME`.
macro_rules! also_encrypted {
    ($($test:ident),* $(,)?) => {
        mod encrypted {
            $(#[test]
            fn $test() -> impl std::process::Termination {
                crate::common::encrypted::ENCRYPTS.set(true);
                super::$test()
            })*
        }
    };
}
pub(crate) use also_encrypted;

/// A key for each digit; `p` stands for the line `plaintext`.
pub fn keys(names: &str) -> KeyRing {
    let line =
        |name: char| if name == 'p' { "plaintext".into() } else { name.to_string().repeat(64) };
    KeyRing::parse(&names.chars().map(line).collect::<Vec<String>>().join("\n")).unwrap()
}

pub fn as_configured(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    // A disk that has crashed fails in the same way without encryption.
    match ENCRYPTS.get() && disk.list().is_ok() {
        true => Arc::new(EncryptedDisk::new(disk, keys("1")).unwrap()),
        false => disk,
    }
}

/// Where an encrypted file stores a byte of its content.
pub fn stored_at(position: usize) -> usize {
    8192 + position / 480 * 512 + position % 480
}

pub fn content(disk: &dyn Disk, name: &str) -> Vec<u8> {
    try_content(disk, name).unwrap()
}

/// The content of every file. The log's background thread renames each footer that it writes, so
/// the directory is listed again if a name disappears.
pub fn all_contents(disk: &dyn Disk) -> Vec<Vec<u8>> {
    loop {
        let names = disk.list().unwrap();
        match names.iter().map(|name| try_content(disk, name)).collect::<io::Result<_>>() {
            Err(e) if e.kind() == io::ErrorKind::NotFound && disk.list().unwrap() != names => {}
            contents => return contents.unwrap(),
        }
    }
}

fn try_content(disk: &dyn Disk, name: &str) -> io::Result<Vec<u8>> {
    let file = disk.open_for_reading(name)?;
    let mut bytes = vec![0; file.len()? as usize];
    assert_eq!(file.read_at(0, &mut bytes)?, bytes.len());
    Ok(bytes)
}

//! Runs tests a second time on an encrypted disk.

use std::cell::Cell;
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
    let file = disk.open_for_reading(name).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    assert_eq!(file.read_at(0, &mut bytes).unwrap(), bytes.len());
    bytes
}

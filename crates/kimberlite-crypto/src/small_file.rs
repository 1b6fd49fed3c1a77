//! Reads certificates, keys, tokens and settings, within limits of size and time.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use zeroize::Zeroizing;

/// The size limit of a PEM file. A bundle of all public CAs has less than a megabyte.
#[doc(hidden)]
pub const MAX_PEM_BYTES: usize = 4 << 20;
/// How long a pipe, a device or a command may take to deliver everything.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) type Secret = Zeroizing<Vec<u8>>;

/// Reads a whole file, which may be a pipe or a device. Fails with `FileTooLarge` if it has more
/// than `max_bytes`, and with `TimedOut` if it is not a regular file and does not end within 30
/// seconds. The error does not name the file.
#[doc(hidden)]
pub fn read_small_file(path: &Path, max_bytes: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    read_within(path, max_bytes, TIMEOUT)
}

pub(crate) fn read_within(path: &Path, max_bytes: usize, timeout: Duration) -> io::Result<Secret> {
    let found = path.metadata()?;
    if found.is_dir() {
        return Err(io::Error::other("it is a directory"));
    }
    if found.is_file() {
        let len = usize::try_from(found.len()).ok().filter(|len| *len <= max_bytes);
        return read_limited(
            File::open(path)?,
            len.ok_or_else(|| too_large(max_bytes))?,
            max_bytes,
        );
    }
    let pipe = path.to_path_buf();
    let content = in_background(move || read_limited(File::open(pipe)?, max_bytes, max_bytes))?;
    content.recv_timeout(timeout).map_err(|_| timed_out(timeout))?
}

/// Allocates `expected_bytes` at once, because a growing buffer leaves copies in freed memory.
pub(crate) fn read_limited(
    reader: impl Read,
    expected_bytes: usize,
    max_bytes: usize,
) -> io::Result<Secret> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(expected_bytes + 1));
    let len = reader.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    if len > max_bytes { Err(too_large(max_bytes)) } else { Ok(bytes) }
}

/// Pipes have no portable read timeout, so a thread reads them.
pub(crate) fn in_background(
    read: impl FnOnce() -> io::Result<Secret> + Send + 'static,
) -> io::Result<Receiver<io::Result<Secret>>> {
    let (sender, receiver) = mpsc::channel();
    let thread = std::thread::Builder::new().name("kimberlite-keys".to_owned());
    thread.spawn(move || drop(sender.send(read())))?;
    Ok(receiver)
}

pub(crate) fn timed_out(timeout: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("it was not complete after {timeout:?}"))
}

fn too_large(max_bytes: usize) -> io::Error {
    let why = format!("it exceeds the limit of {max_bytes} bytes");
    io::Error::new(io::ErrorKind::FileTooLarge, why)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    /// The limit is exact for files and pipes. Neither an endless device nor a pipe without a
    /// writer is read forever.
    #[test]
    fn files_devices_and_pipes_are_bounded() {
        let directory = tempfile::tempdir().unwrap();
        let [file, pipe] = ["file", "pipe"].map(|name| directory.path().join(name));
        let failure = |read: io::Result<Secret>| read.map(drop).unwrap_err().kind();
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        for (path, max_bytes) in [(&file, 4), (&file, 3), (&pipe, 4), (&pipe, 3)] {
            std::fs::write(&file, "four").unwrap();
            let read = std::thread::scope(|scope| {
                if *path == pipe {
                    scope.spawn(|| std::fs::write(&pipe, "four").unwrap());
                }
                read_small_file(path, max_bytes)
            });
            match max_bytes {
                4 => assert_eq!(read.unwrap().as_slice(), b"four"),
                _ => assert_eq!(failure(read), io::ErrorKind::FileTooLarge),
            }
        }
        let endless = read_small_file(Path::new("/dev/zero"), 9);
        assert_eq!(failure(endless), io::ErrorKind::FileTooLarge);
        let silent = read_within(&pipe, 9, Duration::from_millis(20));
        assert_eq!(failure(silent), io::ErrorKind::TimedOut);
    }
}

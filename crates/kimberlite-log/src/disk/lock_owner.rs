//! The owner of a folder's lock, written into the lock file by the process that holds it.
//!
//! This is for error messages only: nothing depends on it, and a disk too full for it does no harm.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};

/// Longer than any process id and program name.
const MAX_BYTES: u64 = 300;

/// Writes this process as the owner.
pub(crate) fn write(mut file: &File) {
    let program = std::env::current_exe().ok();
    let program = program.as_ref().and_then(|path| path.file_name());
    let program = program.map(|name| name.to_string_lossy()).unwrap_or_default();
    let line = format!("{} {program}\n", std::process::id());
    clear(file);
    let _ = file.seek(SeekFrom::Start(0)).and_then(|_| file.write_all(line.as_bytes()));
}

/// Removes the owner, when the lock is released.
pub(crate) fn clear(file: &File) {
    let _ = file.set_len(0);
}

/// Describes the owner for an error message.
pub(crate) fn describe(file: &File) -> String {
    let mut line = Vec::new();
    let _ = file.take(MAX_BYTES).read_to_end(&mut line);
    let line = String::from_utf8_lossy(&line);
    let (process, program) = line.trim_end().split_once(' ').unwrap_or_default();
    match process.parse::<u32>() {
        Ok(own) if own == std::process::id() => {
            format!("in this process ({own}), by an open client or another library")
        }
        Ok(other) => format!("in process {other} ({})", program.escape_debug()),
        // Another version wrote it, or its owner has not written it yet.
        Err(_) => "in this process or another one".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The description copes with whatever another process has written.
    #[test]
    fn owners_are_described() -> std::io::Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("lock");
        for (line, description) in [
            ("4711 kimberlite-server\n", "in process 4711 (kimberlite-server)"),
            ("4711 a\u{1b}[31m b\n", "in process 4711 (a\\u{1b}[31m b)"),
            ("", "in this process or another one"),
            ("x y\n", "in this process or another one"),
        ] {
            std::fs::write(&path, line)?;
            assert_eq!(describe(&File::open(&path)?), description);
        }
        let file = File::options().read(true).write(true).open(&path)?;
        write(&file);
        let own = format!("in this process ({})", std::process::id());
        assert!(describe(&File::open(&path)?).starts_with(&own));
        clear(&file);
        assert_eq!(std::fs::read(&path)?, b"");
        Ok(())
    }
}

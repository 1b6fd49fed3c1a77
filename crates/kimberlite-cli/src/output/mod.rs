//! Writes results to standard output or to a new file, which gets its name when it is complete.

pub(crate) mod cloud_events;
pub(crate) mod confirm;
pub(crate) mod escape;
pub(crate) mod events;
mod id_set;
mod messages;
pub(crate) mod private_files;
pub(crate) mod progress;
pub(crate) mod terminal;

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;

pub(crate) use self::messages::{add_hint, note, print_error};
use kimberlite_log::os;

use crate::failure::{CliResult, Failure};

/// The destination of a command's results: standard output or a file.
pub(crate) struct Output {
    writer: BufWriter<Box<dyn Sink>>,
    /// Whether it is a terminal.
    pub(crate) is_terminal: bool,
    /// Whether to use colours.
    pub(crate) colours: bool,
    name: String,
    /// Declared after the writer, so that the file is closed before it is removed.
    partial: Option<PartialFile>,
}

/// Where the bytes are written.
trait Sink: Write {
    /// Writes the trailer of the format, if any, and makes a file durable before it gets its name.
    fn end(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Sink for io::Stdout {}

impl Sink for File {
    fn end(&mut self) -> io::Result<()> {
        os::sync_all(self)
    }
}

impl Sink for GzEncoder<File> {
    fn end(&mut self) -> io::Result<()> {
        self.try_finish()?;
        self.get_mut().end()
    }
}

/// Whether to compress a file, by its name.
pub(crate) fn is_compressed(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("gz"))
}

/// Size of the output buffer.
const BUFFER_BYTES: usize = 64 << 10;

impl Output {
    /// Standard output.
    pub(crate) fn stdout() -> Output {
        Output {
            writer: BufWriter::with_capacity(BUFFER_BYTES, Box::new(io::stdout())),
            is_terminal: io::stdout().is_terminal(),
            colours: terminal::stdout_colours(),
            name: "standard output".to_string(),
            partial: None,
        }
    }

    /// A new private file. It must not exist yet: an existing one may be the only copy. It has a
    /// temporary name until it is finished, and is removed if it is not.
    pub(crate) fn create(path: &Path) -> CliResult<Output> {
        let (partial, file) = PartialFile::create(path)?;
        let sink: Box<dyn Sink> = match is_compressed(path) {
            true => Box::new(GzEncoder::new(file, Compression::default())),
            false => Box::new(file),
        };
        Ok(Output {
            writer: BufWriter::with_capacity(BUFFER_BYTES, sink),
            is_terminal: false,
            colours: false,
            name: path.display().to_string(),
            partial: Some(partial),
        })
    }

    /// Writes text.
    pub(crate) fn text(&mut self, text: &str) -> CliResult<()> {
        self.bytes(text.as_bytes())
    }

    /// Writes a line.
    pub(crate) fn line(&mut self, text: &str) -> CliResult<()> {
        self.bytes(text.as_bytes())?;
        self.bytes(b"\n")
    }

    /// Writes bytes.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> CliResult<()> {
        self.writer.write_all(bytes).map_err(|e| failure(&self.name, &e))
    }

    /// Flushes the buffer.
    pub(crate) fn flush(&mut self) -> CliResult<()> {
        self.writer.flush().map_err(|e| failure(&self.name, &e))
    }

    /// Completes the output; a new file gets its name.
    pub(crate) fn finish(mut self) -> CliResult<()> {
        Output::flush(&mut self)?;
        self.writer.get_mut().end().map_err(|e| failure(&self.name, &e))?;
        self.partial.take().map_or(Ok(()), PartialFile::finish)
    }

    /// Wraps text in an ANSI style, such as `1` for bold, if colours are on.
    pub(crate) fn styled(&self, style: &str, text: &str) -> String {
        if self.colours { format!("\x1b[{style}m{text}\x1b[0m") } else { text.to_string() }
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

/// A file that is being written under a temporary name.
struct PartialFile {
    path: PathBuf,
    temporary: PathBuf,
}

impl PartialFile {
    fn create(path: &Path) -> CliResult<(PartialFile, File)> {
        if path.symlink_metadata().is_ok() {
            return Err(already_exists(path));
        }
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(format!(".{}.partial", std::process::id()));
        let temporary = PathBuf::from(temporary);
        // A killed process with the same id may have left one.
        let file = private_files::replace(&temporary).map_err(|e| Failure::file(path, &e))?;
        Ok((PartialFile { path: path.to_path_buf(), temporary }, file))
    }

    /// Gives the file its name without overwriting a file that was created meanwhile.
    fn finish(self) -> CliResult<()> {
        os::rename_new(&self.temporary, &self.path).map_err(|e| match e.kind() {
            io::ErrorKind::AlreadyExists => already_exists(&self.path),
            _ => Failure::file(&self.path, &e),
        })
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // After a rename it no longer exists.
        let _ = std::fs::remove_file(&self.temporary);
    }
}

pub(crate) fn already_exists(path: &Path) -> Failure {
    Failure::new(crate::failure::exit::CONFLICT, format!("{} already exists", path.display()))
        .hint("choose another file, or remove it first")
}

/// Converts a write error. A closed pipe is not a failure.
pub(crate) fn failure(name: &str, error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::OutputClosed,
        _ => Failure::failed(format!("{name}: {error}")),
    }
}

/// Waits until the reader of standard output is gone, on a separate thread. A command that follows
/// a quiet stream would otherwise never notice. On Windows only the next write tells.
pub(crate) async fn reader_closed() {
    #[cfg(unix)]
    {
        use rustix::event::{PollFd, PollFlags, poll};
        use rustix::fs::{FileType, Stat, fstat};
        let (sender, receiver) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || {
            let stdout = io::stdout();
            // macOS reports a hangup only when asked for it, and cannot poll terminals and devices.
            let is_macos = cfg!(target_vendor = "apple");
            let is_pipe = |found: Stat| FileType::from_raw_mode(found.st_mode) == FileType::Fifo;
            if is_macos && !fstat(&stdout).is_ok_and(is_pipe) {
                return;
            }
            let events = if is_macos { PollFlags::HUP } else { PollFlags::empty() };
            loop {
                let mut watched = [PollFd::new(&stdout, events)];
                match poll(&mut watched, None) {
                    Err(rustix::io::Errno::INTR) => {}
                    Err(_) => return,
                    Ok(_) if is_macos && !watched[0].revents().contains(PollFlags::HUP) => return,
                    Ok(_) => break,
                }
            }
            // The command may have ended meanwhile.
            let _ = sender.send(());
        });
        if receiver.await.is_ok() {
            return;
        }
    }
    std::future::pending().await
}

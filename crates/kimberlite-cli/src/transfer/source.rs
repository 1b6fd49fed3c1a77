//! The sources of events: files and standard input.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::decompress;
use crate::failure::{CliResult, Failure};

/// How much of a file is read to detect its format.
pub(super) const HEAD_BYTES: usize = 64 << 10;

/// A source of events.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// Standard input from a pipe or a terminal.
    Stdin,
    /// Standard input that is a file, and its initial position.
    Redirected(Arc<File>, u64),
    /// A file.
    File(PathBuf),
}

impl Source {
    /// The source for a path on the command line; `-` is standard input.
    pub(crate) fn of(path: &Path) -> Source {
        if path.as_os_str() == "-" { Source::stdin() } else { Source::File(path.to_path_buf()) }
    }

    /// Standard input.
    pub(crate) fn stdin() -> Source {
        let file = stdin_file().filter(|file| file.metadata().is_ok_and(|about| about.is_file()));
        let placed = file.and_then(|mut file| Some((file.stream_position().ok()?, file)));
        placed.map_or(Source::Stdin, |(start, file)| Source::Redirected(Arc::new(file), start))
    }

    /// Its name in messages.
    pub(crate) fn name(&self) -> String {
        match self {
            Source::Stdin | Source::Redirected(..) => "standard input".to_string(),
            Source::File(path) => path.display().to_string(),
        }
    }

    /// Whether it is complete and can be read twice. A folder is refused.
    pub(crate) fn is_regular(&self) -> CliResult<bool> {
        let path = match self {
            Source::Stdin => return Ok(false),
            Source::Redirected(..) => return Ok(true),
            Source::File(path) => path,
        };
        let about = std::fs::metadata(path).map_err(|e| Failure::file(path, &e))?;
        if about.is_dir() {
            return Err(Failure::usage(format!("{} is a directory, not a file", path.display())));
        }
        Ok(about.is_file())
    }

    /// The unprocessed bytes from the beginning; and the file, if it has a name.
    pub(super) fn open(&self) -> CliResult<(Box<dyn Read + Send>, Option<File>)> {
        match self {
            Source::Stdin => Ok((Box::new(io::stdin()), None)),
            Source::File(path) => {
                let file = File::open(path).map_err(|e| Failure::file(path, &e))?;
                let again = file.try_clone().map_err(|e| Failure::file(path, &e))?;
                Ok((Box::new(file), Some(again)))
            }
            Source::Redirected(file, start) => {
                let again = file.try_clone().and_then(|mut file| {
                    file.seek(SeekFrom::Start(*start))?;
                    Ok(file)
                });
                let again = again.map_err(|e| Failure::failed(format!("standard input: {e}")))?;
                Ok((Box::new(again), None))
            }
        }
    }
}

/// Whether a file's name has one of these extensions, perhaps before that of a compression.
pub(super) fn has_extension(name: &str, extensions: &[&str]) -> bool {
    let name = name.to_lowercase();
    let name = name.strip_suffix(".gz").or(name.strip_suffix(".zst")).unwrap_or(&name);
    name.rsplit_once('.').is_some_and(|(_, extension)| extensions.contains(&extension))
}

/// Standard input as a file; both share their position.
fn stdin_file() -> Option<File> {
    #[cfg(unix)]
    {
        use std::os::fd::AsFd;
        io::stdin().as_fd().try_clone_to_owned().ok().map(File::from)
    }
    #[cfg(windows)]
    {
        use std::os::windows::io::AsHandle;
        io::stdin().as_handle().try_clone_to_owned().ok().map(File::from)
    }
    #[cfg(not(any(unix, windows)))]
    None
}

/// A reader whose beginning can be inspected. It ends once, even if a terminal would continue, and
/// returns an error only after everything read before it.
pub(super) struct PeekedReader {
    head: Vec<u8>,
    at: usize,
    error: Option<io::Error>,
    ended: bool,
    rest: Box<dyn Read + Send>,
}

impl PeekedReader {
    /// Reads `HEAD_BYTES` of a file. From a pipe it reads what is available, but enough to
    /// recognize the marks of compressed files and encodings.
    pub(super) fn new(rest: Box<dyn Read + Send>, is_regular: bool) -> PeekedReader {
        let mut peeked = PeekedReader { head: Vec::new(), at: 0, error: None, ended: false, rest };
        let mut buffer = vec![0; HEAD_BYTES];
        while peeked.head.len() < HEAD_BYTES && !peeked.ended {
            let left = HEAD_BYTES - peeked.head.len();
            match peeked.rest.read(&mut buffer[..left]) {
                Ok(0) => peeked.ended = true,
                Ok(count) => peeked.head.extend_from_slice(&buffer[..count]),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) => {
                    peeked.error = Some(e);
                    break;
                }
            }
            let head = &peeked.head;
            let may_be_mark = MARKS.iter().any(|m| m.len() > head.len() && m.starts_with(head));
            if !is_regular && !may_be_mark {
                break;
            }
        }
        peeked
    }

    /// The beginning.
    pub(super) fn head(&self) -> &[u8] {
        &self.head[self.at..]
    }

    /// Whether the head is everything.
    pub(super) fn is_all(&self) -> bool {
        self.ended
    }

    /// Skips the first bytes.
    pub(super) fn skip(&mut self, bytes: usize) {
        self.at += bytes;
    }
}

impl Read for PeekedReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.at < self.head.len() {
            let count = buffer.len().min(self.head.len() - self.at);
            buffer[..count].copy_from_slice(&self.head[self.at..self.at + count]);
            self.at += count;
            return Ok(count);
        }
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        if self.ended {
            return Ok(0);
        }
        let count = self.rest.read(buffer)?;
        self.ended = count == 0 && !buffer.is_empty();
        Ok(count)
    }
}

/// The marks that the first bytes from a pipe may belong to.
const MARKS: [&[u8]; 8] = [
    decompress::GZIP_MARK,
    decompress::ZSTD_MARK,
    b"\xef\xbb\xbf",
    b"\xff\xfe",
    b"\xfe\xff",
    b"KMBRAW01",
    b"MSH|^~\\&",
    b"\x0bMSH|^~\\&",
];

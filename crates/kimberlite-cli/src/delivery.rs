//! Determines when standard output has delivered what was written to it, so that a named reader
//! commits nothing else.

use std::fs::File;
use std::io::{self, IsTerminal};

use kimberlite_log::os;

use crate::failure::CliResult;
#[cfg(unix)]
use crate::failure::Failure;
use crate::output::failure;
use crate::signals::Signals;

const NAME: &str = "standard output";

/// The kind of destination, which decides what counts as delivered.
pub(crate) enum Delivery {
    /// A file, which has the output once it is synced.
    File(File),
    /// A terminal or another device, which has the output once it is written.
    Device,
    /// A pipe or a local socket, whose reader has the output once the kernel's buffer is empty.
    #[cfg(target_os = "linux")]
    Pipe(pipe::Pipe),
    /// A destination that does not reveal what was read from it.
    Unknown,
}

impl Delivery {
    pub(crate) fn of_stdout() -> CliResult<Delivery> {
        #[cfg(unix)]
        let handle = std::os::fd::AsFd::as_fd(&io::stdout()).try_clone_to_owned();
        #[cfg(windows)]
        let handle = std::os::windows::io::AsHandle::as_handle(&io::stdout()).try_clone_to_owned();
        let file = File::from(handle.map_err(|e| failure(NAME, &e))?);
        if file.is_terminal() {
            return Ok(Delivery::Device);
        }
        let Ok(metadata) = file.metadata() else { return Ok(Delivery::Unknown) };
        if metadata.is_file() {
            return Ok(Delivery::File(file));
        }
        #[cfg(unix)]
        if std::os::unix::fs::FileTypeExt::is_char_device(&metadata.file_type()) {
            reject_closed(&file, &metadata)?;
            return Ok(Delivery::Device);
        }
        #[cfg(target_os = "linux")]
        if let Some(pipe) = pipe::Pipe::new(file, metadata.file_type()) {
            return Ok(Delivery::Pipe(pipe));
        }
        Ok(Delivery::Unknown)
    }

    /// Whether each event must be delivered before the next one is written. A program such as
    /// `head` reads all that a pipe holds, and discards what it does not need.
    pub(crate) fn is_per_event(&self) -> bool {
        match self {
            #[cfg(target_os = "linux")]
            Delivery::Pipe(_) => true,
            Delivery::File(_) | Delivery::Device | Delivery::Unknown => false,
        }
    }

    /// Waits until everything that was flushed is delivered.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
    pub(crate) async fn wait(&self, signals: &Signals) -> CliResult<()> {
        match self {
            Delivery::File(file) => os::sync_data(file).map_err(|e| failure(NAME, &e)),
            #[cfg(target_os = "linux")]
            Delivery::Pipe(pipe) => pipe.wait_until_read(signals).await,
            Delivery::Device | Delivery::Unknown => Ok(()),
        }
    }
}

/// Rust's runtime replaces a closed standard output with the null device, which it opens for
/// reading and writing. A shell opens that device only for writing, to discard output on purpose.
#[cfg(unix)]
fn reject_closed(file: &File, metadata: &std::fs::Metadata) -> CliResult<()> {
    use std::os::unix::fs::MetadataExt;

    use rustix::fs::{OFlags, fcntl_getfl};

    let is_null = std::fs::metadata("/dev/null").is_ok_and(|null| null.rdev() == metadata.rdev());
    if is_null && fcntl_getfl(file).is_ok_and(|flags| flags.contains(OFlags::RDWR)) {
        return Err(Failure::usage("standard output is closed, so --reader would lose its events")
            .hint("redirect it to a file, or to skip events on purpose, add `> /dev/null`"));
    }
    Ok(())
}

#[cfg(target_os = "linux")]
mod pipe {
    use std::fs::{File, FileType};
    use std::io;
    use std::os::fd::{AsRawFd, OwnedFd};
    use std::os::unix::fs::FileTypeExt;
    use std::os::unix::net::UnixStream;
    use std::time::{Duration, Instant};

    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    use super::{NAME, failure};
    use crate::failure::{CliResult, Failure};
    use crate::signals::Signals;

    /// A reader that is already waiting needs less than this, so sleeping would only delay it.
    const YIELD_PERIOD: Duration = Duration::from_micros(200);
    /// The runtime's timer cannot sleep for less.
    const TIMER_RESOLUTION: Duration = Duration::from_millis(1);
    const MAX_PAUSE: Duration = Duration::from_millis(50);

    /// The writing end of a pipe, or a Unix socket, which Node.js and systemd use in its place.
    pub(crate) struct Pipe {
        descriptor: OwnedFd,
        is_socket: bool,
    }

    impl Pipe {
        pub(super) fn new(file: File, kind: FileType) -> Option<Pipe> {
            if kind.is_fifo() {
                return Some(Pipe { descriptor: file.into(), is_socket: false });
            }
            // A network socket has no Unix address. Its buffer empties before the peer reads.
            let socket = UnixStream::from(OwnedFd::from(file));
            let is_local = socket.local_addr().is_ok();
            is_local.then(|| Pipe { descriptor: socket.into(), is_socket: true })
        }

        /// The kernel has no notification for an empty buffer, so this polls. Each pause is a
        /// quarter of the wait so far, which bounds the delay that it adds.
        pub(super) async fn wait_until_read(&self, signals: &Signals) -> CliResult<()> {
            let start = Instant::now();
            loop {
                // What was read before a signal still counts.
                let signal = signals.received();
                if self.was_read().map_err(|e| failure(NAME, &e))? {
                    return Ok(());
                }
                if let Some(signal) = signal {
                    return Err(Failure::Signal(signal));
                }
                let waited = start.elapsed();
                let pause = (waited / 4).min(MAX_PAUSE);
                if waited < YIELD_PERIOD {
                    std::thread::yield_now();
                } else if pause < TIMER_RESOLUTION {
                    std::thread::sleep(pause);
                } else {
                    tokio::time::sleep(pause).await;
                }
            }
        }

        /// Fails with `BrokenPipe` if the reader has gone and left something unread.
        fn was_read(&self) -> io::Result<bool> {
            let is_empty = self.unread_bytes()? == 0;
            let mut watched = [PollFd::new(&self.descriptor, PollFlags::empty())];
            rustix::io::retry_on_intr(|| poll(&mut watched, Some(&Timespec::default())))?;
            if !watched[0].revents().contains(PollFlags::ERR) {
                return Ok(is_empty);
            }
            // A pipe reports an error for any closed reader, and keeps its contents. A socket
            // discards them, and reports an error only if there were any.
            if !self.is_socket && self.unread_bytes()? == 0 {
                return Ok(true);
            }
            Err(io::ErrorKind::BrokenPipe.into())
        }

        #[allow(unsafe_code)]
        fn unread_bytes(&self) -> io::Result<libc::c_int> {
            let request = if self.is_socket { libc::TIOCOUTQ } else { libc::FIONREAD };
            let mut count: libc::c_int = 0;
            // SAFETY: the descriptor is open, and both requests store one int at the pointer.
            if unsafe { libc::ioctl(self.descriptor.as_raw_fd(), request, &raw mut count) } < 0 {
                return Err(io::Error::last_os_error());
            }
            Ok(count)
        }
    }
}

//! The descriptor that is readable while a queue holds completions: an eventfd on Linux, a pipe on
//! other Unix systems, a socket on Windows.

#[cfg(unix)]
pub(crate) use unix::WakeFd;
#[cfg(windows)]
pub(crate) use windows::WakeFd;

#[cfg(unix)]
mod unix {
    use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

    use kimberlite_wire::{Error, ErrorCode};

    use crate::sync::system_call;

    /// Close-on-exec, never blocking; closed on drop.
    pub(crate) struct WakeFd {
        read: OwnedFd,
        #[cfg(not(target_os = "linux"))]
        write: OwnedFd,
    }

    fn failed() -> Error {
        let cause = std::io::Error::last_os_error();
        let detail = format!("the queue's descriptor could not be created: {cause}");
        Error::new(ErrorCode::Overloaded, detail)
    }

    #[cfg(target_os = "linux")]
    impl WakeFd {
        pub(crate) fn new() -> Result<WakeFd, Error> {
            // SAFETY: takes plain numbers.
            let fd = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
            if fd < 0 {
                return Err(failed());
            }
            // SAFETY: the descriptor is new and nobody else's.
            Ok(WakeFd { read: unsafe { OwnedFd::from_raw_fd(fd) } })
        }

        fn writer(&self) -> i32 {
            self.read.as_raw_fd()
        }
    }

    #[cfg(not(target_os = "linux"))]
    impl WakeFd {
        pub(crate) fn new() -> Result<WakeFd, Error> {
            let mut fds = [0; 2];
            // SAFETY: the array has room for the two descriptors.
            if unsafe { libc::pipe(fds.as_mut_ptr()) } < 0 {
                return Err(failed());
            }
            // SAFETY: the descriptors are new and nobody else's.
            let pipe = unsafe {
                WakeFd { read: OwnedFd::from_raw_fd(fds[0]), write: OwnedFd::from_raw_fd(fds[1]) }
            };
            for fd in fds {
                // SAFETY: takes plain numbers.
                let set = unsafe {
                    let flags = libc::fcntl(fd, libc::F_GETFL);
                    libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) >= 0
                        && libc::fcntl(fd, libc::F_SETFL, flags | libc::O_NONBLOCK) >= 0
                };
                if !set {
                    return Err(failed());
                }
            }
            Ok(pipe)
        }

        fn writer(&self) -> i32 {
            self.write.as_raw_fd()
        }
    }

    impl WakeFd {
        /// The descriptor to watch.
        pub(crate) fn number(&self) -> i32 {
            self.read.as_raw_fd()
        }

        /// Makes it readable. It holds at most one signal, so the write cannot find it full.
        pub(crate) fn signal(&self) {
            system_call();
            let one = 1u64.to_ne_bytes();
            // SAFETY: the bytes are there.
            let _ = unsafe { libc::write(self.writer(), one.as_ptr().cast(), one.len()) };
        }

        /// Makes it unreadable again.
        pub(crate) fn reset(&self) {
            system_call();
            let mut bytes = [0u8; 8];
            // SAFETY: there is room for the bytes.
            let _ = unsafe { libc::read(self.read.as_raw_fd(), bytes.as_mut_ptr().cast(), 8) };
        }
    }
}

#[cfg(windows)]
mod windows {
    use std::io::{self, Read, Write};
    use std::net::{Ipv4Addr, TcpListener, TcpStream};
    use std::os::windows::io::AsRawSocket;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::{Duration, Instant};

    use kimberlite_wire::{Error, ErrorCode};

    use crate::sync::system_call;

    /// How long connecting may take, and how long a signal may be on its way.
    const TIMEOUT: Duration = Duration::from_secs(1);

    /// Two connected sockets on the loopback address, because `select`, `WSAPoll` and the event
    /// loops on top of them watch nothing but sockets. Not inherited; closed on drop.
    pub(crate) struct WakeFd {
        read: TcpStream,
        write: TcpStream,
        /// Bytes that were sent and not yet read.
        unread: AtomicUsize,
    }

    impl WakeFd {
        pub(crate) fn new() -> Result<WakeFd, Error> {
            WakeFd::connect().map_err(|cause| {
                let detail = format!("the queue's descriptor could not be created: {cause}");
                Error::new(ErrorCode::Overloaded, detail)
            })
        }

        fn connect() -> io::Result<WakeFd> {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            let write = TcpStream::connect_timeout(&listener.local_addr()?, TIMEOUT)?;
            // Another program may have connected first. Ours is connected, so the loop ends.
            let read = loop {
                let (read, peer) = listener.accept()?;
                if peer == write.local_addr()? {
                    break read;
                }
            };
            write.set_nodelay(true)?;
            write.set_nonblocking(true)?;
            read.set_nonblocking(true)?;
            Ok(WakeFd { read, write, unread: AtomicUsize::new(0) })
        }

        /// The socket to watch. Only the lower 32 bits of a handle are significant.
        pub(crate) fn number(&self) -> i32 {
            self.read.as_raw_socket() as i32
        }

        /// Makes it readable.
        pub(crate) fn signal(&self) {
            system_call();
            let sent = (&self.write).write(&[1]).unwrap_or(0);
            self.unread.fetch_add(sent, Ordering::Relaxed);
        }

        /// Makes it unreadable again. Unlike in a pipe, the signal may still be on its way, and
        /// would leave the socket readable if it were not waited for.
        pub(crate) fn reset(&self) {
            system_call();
            let start = Instant::now();
            while self.unread.load(Ordering::Relaxed) > 0 && start.elapsed() < TIMEOUT {
                match (&self.read).read(&mut [0]) {
                    Ok(1) => _ = self.unread.fetch_sub(1, Ordering::Relaxed),
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => std::thread::yield_now(),
                    _ => return,
                }
            }
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        /// The socket is readable from a signal until the reset, however quickly that follows.
        #[test]
        fn it_is_readable_between_signal_and_reset() {
            let fd = WakeFd::new().unwrap();
            for _ in 0..100 {
                fd.signal();
                fd.reset();
            }
            assert_eq!(fd.read.peek(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
            fd.signal();
            fd.read.set_nonblocking(false).unwrap();
            fd.read.set_read_timeout(Some(TIMEOUT * 30)).unwrap();
            assert_eq!(fd.read.peek(&mut [0; 8]).unwrap(), 1);
        }
    }
}

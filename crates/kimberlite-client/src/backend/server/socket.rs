//! A non-blocking socket, used by the connection's task and by callers on their own threads.

use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::sync::{Arc, OnceLock};

use bytes::BytesMut;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
use tokio::io::Interest;
use tokio::io::unix::{AsyncFd, AsyncFdReadyGuard};

/// The runtime reports arriving data only while a [`Watch`] exists.
pub(super) struct Socket {
    tcp: Arc<TcpStream>,
    /// A duplicate descriptor, by which the runtime reports that the socket is writable. It is
    /// created when the socket is full for the first time.
    writable: OnceLock<AsyncFd<Arc<TcpStream>>>,
}

/// Lets the runtime report arriving data until it is dropped.
pub(super) struct Watch(AsyncFd<Arc<TcpStream>>);

/// Data may have arrived.
pub(super) struct Readable<'a>(AsyncFdReadyGuard<'a, Arc<TcpStream>>);

impl Socket {
    pub(super) fn new(tcp: tokio::net::TcpStream) -> io::Result<Socket> {
        Ok(Socket { tcp: Arc::new(tcp.into_std()?), writable: OnceLock::new() })
    }

    /// Writes some of the pieces. Unlike the standard library's vectored write, this raises no
    /// SIGPIPE, which would end a C program.
    pub(super) fn write(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut no_ancillary = SendAncillaryBuffer::default();
        let flags = SendFlags::NOSIGNAL;
        Ok(retry_on_intr(|| sendmsg(&self.tcp, pieces, &mut no_ancillary, flags))?)
    }

    /// Reads into the free part of a buffer.
    pub(super) fn read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        let received = retry_on_intr(|| {
            rustix::io::read(&self.tcp, buffer.spare_capacity_mut()).map(|(filled, _)| filled.len())
        })?;
        // SAFETY: the system has filled `received` bytes after the buffer's end.
        unsafe { buffer.set_len(buffer.len() + received) };
        Ok(received)
    }

    pub(super) fn descriptor(&self) -> i32 {
        self.tcp.as_raw_fd()
    }

    pub(super) fn watch(&self) -> io::Result<Watch> {
        register(Arc::clone(&self.tcp), Interest::READABLE).map(Watch)
    }

    /// Resolves when the socket has room to write.
    pub(super) async fn writable(&self) -> io::Result<()> {
        let writable = match self.writable.get() {
            Some(writable) => writable,
            None => {
                let new = register(Arc::new(self.tcp.try_clone()?), Interest::WRITABLE)?;
                self.writable.get_or_init(|| new)
            }
        };
        loop {
            // The runtime's knowledge may be older than the last write, so `poll` checks it.
            let mut ready = writable.writable().await?;
            let mut watched = [PollFd::new(&self.tcp, PollFlags::OUT)];
            let now = Timespec { tv_sec: 0, tv_nsec: 0 };
            if retry_on_intr(|| poll(&mut watched, Some(&now)))? > 0 {
                return Ok(());
            }
            ready.clear_ready();
        }
    }

    /// Ends the connection for every thread that uses it.
    pub(super) fn shutdown(&self) {
        // This fails if the other side has ended the connection.
        let _ = self.tcp.shutdown(Shutdown::Both);
    }
}

fn register(tcp: Arc<TcpStream>, interest: Interest) -> io::Result<AsyncFd<Arc<TcpStream>>> {
    // SAFETY: the registered value keeps the socket open until it is deregistered.
    let registered = unsafe { AsyncFd::register_with_interest(tcp, interest) };
    registered.map_err(|e| e.into_parts().1)
}

impl Watch {
    pub(super) async fn readable(&self) -> io::Result<Readable<'_>> {
        self.0.readable().await.map(Readable)
    }
}

impl Readable<'_> {
    /// Everything that had arrived was received.
    pub(super) fn clear(mut self) {
        self.0.clear_ready();
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::time::Duration;

    use tokio::signal::unix::{SignalKind, signal};
    use tokio::time::timeout;

    use super::*;

    /// Writing to a connection that the other side has closed is an error but no signal. The
    /// standard library's vectored write shows that there would be a signal.
    #[tokio::test]
    async fn a_broken_connection_raises_no_signal() -> io::Result<()> {
        let mut broken_pipe = signal(SignalKind::pipe())?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let tcp = tokio::net::TcpStream::connect(listener.local_addr()?).await?;
        drop(listener.accept()?);
        let socket = Socket::new(tcp)?;
        let pieces = [IoSlice::new(b"a"), IoSlice::new(b"b")];
        // The other side answers the first write with a reset.
        kimberlite_testbed::wait_until("the reset", || socket.write(&pieces).is_err());
        assert!(socket.write(&pieces).is_err());
        assert!(timeout(Duration::from_millis(50), broken_pipe.recv()).await.is_err());
        assert!((&*socket.tcp).write_vectored(&pieces).is_err());
        assert!(timeout(kimberlite_testbed::TIMEOUT, broken_pipe.recv()).await.is_ok());
        Ok(())
    }
}

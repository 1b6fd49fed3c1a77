//! A non-blocking socket for every system, as the runtime offers it.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::BytesMut;
use tokio::net::TcpStream;

pub(super) struct Socket(Arc<TcpStream>);

/// Lets the runtime report arriving data.
pub(super) struct Watch(Arc<TcpStream>);

/// Data may have arrived.
pub(super) struct Readable;

impl Socket {
    pub(super) fn new(tcp: TcpStream) -> io::Result<Socket> {
        Ok(Socket(Arc::new(tcp)))
    }

    pub(super) fn write(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(pieces)
    }

    /// Reads into the free part of a buffer.
    pub(super) fn read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        self.0.try_read_buf(buffer)
    }

    /// No poller can watch this socket.
    pub(super) fn descriptor(&self) -> i32 {
        -1
    }

    pub(super) fn watch(&self) -> io::Result<Watch> {
        Ok(Watch(Arc::clone(&self.0)))
    }

    /// Resolves when the socket has room to write.
    pub(super) async fn writable(&self) -> io::Result<()> {
        self.0.writable().await
    }

    /// The connection ends when its task, the only user of the socket, drops it.
    pub(super) fn shutdown(&self) {}
}

impl Watch {
    pub(super) async fn readable(&self) -> io::Result<Readable> {
        self.0.readable().await.map(|()| Readable)
    }
}

impl Readable {
    /// The runtime does this itself.
    pub(super) fn clear(self) {}
}

//! One open connection: its outbound buffer, and which thread writes it.
//!
//! A caller's thread writes to the socket itself unless another one is writing, so that a call
//! leaves without a switch of threads. Whoever writes also writes what others queue meanwhile. If
//! the socket is full, a task takes over until it has room.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Write};
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard};

use bytes::{Buf, Bytes, BytesMut};
use kimberlite_wire::session::ConnectionId;
use rustls::ClientConnection;
use tokio::sync::Notify;

use super::dial::Transport;
use super::receive_buffer::ReceiveBuffer;
use super::socket::Socket;

use crate::sync::lock;

/// At most this many pieces go into one system call.
const MAX_SLICES: usize = 64;

/// One socket, with or without TLS.
pub(super) struct Connection {
    pub(super) id: ConnectionId,
    pub(super) socket: Socket,
    tls: Option<Mutex<ClientConnection>>,
    outbound: Mutex<OutboundBuffer>,
    /// Only the thread that holds it receives, so that the session gets the bytes in order.
    received: Mutex<ReceiveBuffer>,
    /// The server has sent something.
    pub(super) answered: AtomicBool,
    /// A poller watches the socket instead of the connection's task.
    pub(super) lent: AtomicBool,
    /// The connection's task is to write, and to check `lent`.
    flush_request: Notify,
}

#[derive(Default)]
struct OutboundBuffer {
    queue: VecDeque<Bytes>,
    /// A thread or task is writing. It will also write what is queued meanwhile.
    writing: bool,
}

/// How far writing came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Written {
    /// Nothing is left to write, or another thread writes it.
    All,
    /// The socket is full. The caller is still the writer and must continue when there is room.
    Blocked,
}

impl Connection {
    pub(super) fn new(id: ConnectionId, transport: Transport) -> io::Result<Connection> {
        Ok(Connection {
            id,
            socket: Socket::new(transport.tcp)?,
            tls: transport.tls.map(Mutex::new),
            outbound: Mutex::default(),
            received: Mutex::default(),
            answered: AtomicBool::new(false),
            flush_request: Notify::new(),
            lent: AtomicBool::new(false),
        })
    }

    /// The right to receive. Keep it until the session has the bytes, and never while waiting.
    pub(super) fn lock_received(&self) -> MutexGuard<'_, ReceiveBuffer> {
        lock(&self.received)
    }

    /// What arrived together with the end of the TLS handshake.
    pub(super) fn take_early(&self) -> io::Result<BytesMut> {
        let mut received = self.lock_received();
        self.tls().map_or_else(|| Ok(BytesMut::new()), |mut tls| received.take_early(&mut tls))
    }

    /// The next bytes of the protocol; empty at the end. `WouldBlock` if nothing has arrived.
    pub(super) fn receive(&self, received: &mut ReceiveBuffer) -> io::Result<BytesMut> {
        received.receive(&self.socket, self.tls.as_ref())
    }

    /// Queues pieces after those that were queued before.
    pub(super) fn queue(&self, pieces: Vec<Bytes>) {
        lock(&self.outbound).queue.extend(pieces);
    }

    /// Asks the connection's task to write what is queued.
    pub(super) fn request_flush(&self) {
        self.flush_request.notify_one();
    }

    /// Resolves when a flush was requested since the last time.
    pub(super) async fn flush_requested(&self) {
        self.flush_request.notified().await;
    }

    /// Writes what is queued, unless another thread does.
    pub(super) fn flush(&self) -> io::Result<Written> {
        {
            let mut outbound = lock(&self.outbound);
            if outbound.writing || (outbound.queue.is_empty() && !self.tls_pending()) {
                return Ok(Written::All);
            }
            outbound.writing = true;
        }
        self.continue_writing()
    }

    /// Continues to write after [`Connection::flush`] made the caller the writer. After an error
    /// nobody writes any more.
    pub(super) fn continue_writing(&self) -> io::Result<Written> {
        let mut batch = VecDeque::new();
        loop {
            if batch.is_empty() {
                let mut outbound = lock(&self.outbound);
                std::mem::swap(&mut batch, &mut outbound.queue);
                if batch.is_empty() && !self.tls_pending() {
                    outbound.writing = false;
                    return Ok(Written::All);
                }
            }
            match self.write_batch(&mut batch) {
                Ok(()) => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    let mut outbound = lock(&self.outbound);
                    batch.append(&mut outbound.queue);
                    outbound.queue = batch;
                    return Ok(Written::Blocked);
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
    }

    /// Resolves when the socket has room.
    pub(super) async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    fn write_batch(&self, batch: &mut VecDeque<Bytes>) -> io::Result<()> {
        let Some(mut tls) = self.tls() else {
            let mut slices = [IoSlice::new(&[]); MAX_SLICES];
            let mut used = 0;
            for (slice, piece) in slices.iter_mut().zip(batch.iter()) {
                *slice = IoSlice::new(piece);
                used += 1;
            }
            let written = self.socket.write(&slices[..used])?;
            advance(batch, written);
            return Ok(());
        };
        // The TLS library accepts a bounded amount at a time, which must then be written.
        while let Some(piece) = batch.front_mut() {
            let taken = tls.writer().write(piece)?;
            piece.advance(taken);
            if !piece.is_empty() {
                break;
            }
            batch.pop_front();
        }
        while tls.wants_write() {
            tls.write_tls(&mut NonblockingWriter(&self.socket))?;
        }
        Ok(())
    }

    pub(super) fn tls(&self) -> Option<MutexGuard<'_, ClientConnection>> {
        self.tls.as_ref().map(lock)
    }

    fn tls_pending(&self) -> bool {
        self.tls().is_some_and(|tls| tls.wants_write())
    }
}

/// Removes the first `written` bytes.
fn advance(batch: &mut VecDeque<Bytes>, mut written: usize) {
    while let Some(piece) = batch.front_mut() {
        if written < piece.len() {
            return piece.advance(written);
        }
        written -= piece.len();
        batch.pop_front();
    }
}

/// The socket as the TLS library writes to it, without waiting.
struct NonblockingWriter<'a>(&'a Socket);

impl Write for NonblockingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.write(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

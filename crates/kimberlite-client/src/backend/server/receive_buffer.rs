//! The receiving side of a connection: bytes from the socket, decrypted if it uses TLS.

use std::io::{self, Read};
use std::sync::Mutex;

use bytes::{Buf, BytesMut};
use rustls::ClientConnection;

use super::socket::Socket;

use crate::sync::lock;

/// A new buffer is allocated when less than this is free.
const MIN_FREE_BYTES: usize = 4 << 10;
/// The size of the buffer of a quiet connection, and of a busy one: the frames of large responses
/// then mostly lie within one buffer, so that they need not be copied together.
const QUIET_BUFFER: usize = 16 << 10;
const BUSY_BUFFER: usize = 1 << 20;

/// Received bytes that the session has not taken yet.
#[derive(Default)]
pub(super) struct ReceiveBuffer {
    plain: BytesMut,
    encrypted: BytesMut,
    /// The buffer that `plain` replaced. It is reused once its responses are dropped, because
    /// allocators return such large buffers to the system, and a new one costs page faults.
    previous: BytesMut,
    /// The last read filled the buffer, so more may have arrived.
    filled: bool,
    /// Much arrives at a time.
    busy: bool,
}

impl ReceiveBuffer {
    /// The next bytes of the protocol; empty at the end. `WouldBlock` if nothing has arrived.
    pub(super) fn receive(
        &mut self,
        socket: &Socket,
        tls: Option<&Mutex<ClientConnection>>,
    ) -> io::Result<BytesMut> {
        loop {
            let Some(tls) = tls else {
                self.read(socket, false)?;
                return Ok(self.plain.split());
            };
            self.read(socket, true)?;
            let ended = self.encrypted.is_empty();
            self.decrypt(&mut lock(tls))?;
            if ended || !self.plain.is_empty() {
                return Ok(self.plain.split());
            }
        }
    }

    /// Whether more may have arrived than the last call of `receive` returned.
    pub(super) fn may_have_more(&self) -> bool {
        self.filled
    }

    fn read(&mut self, socket: &Socket, encrypted: bool) -> io::Result<()> {
        let buffer = if encrypted { &mut self.encrypted } else { &mut self.plain };
        if buffer.capacity() < MIN_FREE_BYTES {
            if !self.busy {
                self.previous = BytesMut::new();
            } else if !encrypted && !buffer.try_reclaim(BUSY_BUFFER) {
                std::mem::swap(buffer, &mut self.previous);
            }
            buffer.reserve(if self.busy { BUSY_BUFFER } else { QUIET_BUFFER });
        }
        let free = buffer.capacity();
        let received = socket.read(buffer)?;
        self.filled = received == free;
        self.busy = self.filled || (self.busy && received >= QUIET_BUFFER / 4);
        Ok(())
    }

    /// What arrived together with the end of the TLS handshake.
    pub(super) fn take_early(&mut self, tls: &mut ClientConnection) -> io::Result<BytesMut> {
        self.decrypt(tls)?;
        Ok(self.plain.split())
    }

    fn decrypt(&mut self, tls: &mut ClientConnection) -> io::Result<()> {
        loop {
            let state = tls.process_new_packets().map_err(io::Error::other)?;
            let readable = state.plaintext_bytes_to_read();
            if readable > 0 {
                let start = self.plain.len();
                self.plain.resize(start + readable, 0);
                tls.reader().read_exact(&mut self.plain[start..])?;
            }
            if self.encrypted.is_empty() {
                return Ok(());
            }
            let mut input = &self.encrypted[..];
            let taken = tls.read_tls(&mut input)?;
            self.encrypted.advance(taken);
            if taken == 0 {
                return Err(io::Error::other("TLS accepts no more bytes"));
            }
        }
    }
}

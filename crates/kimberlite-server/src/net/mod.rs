//! Moves bytes: listening sockets, the I/O threads, a connection's `Transport` (TCP, TLS or
//! WebSocket) and its `OutboundBuffer`. The server starts sockets and threads; the handshake and
//! connections use the rest. Nothing here knows tokens, the engine or the server's state.

pub(crate) mod disk_waits;
pub(crate) mod listen;
pub(crate) mod outbound;
pub(crate) mod threads;
pub(crate) mod transport;
pub(crate) mod websocket;

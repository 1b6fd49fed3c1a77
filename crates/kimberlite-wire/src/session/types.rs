//! The inputs and outputs of a session.

use std::fmt;

use bytes::Bytes;

use crate::error::Error;
use crate::generated_messages::{Request, Response};
use crate::generated_options::ClientOptions;

/// The configuration of a session.
#[derive(Clone)]
pub struct SessionConfig {
    /// The members of the database: `host:port` or `tls://host:port`. The session adds those that
    /// a server names.
    pub addresses: Vec<String>,
    /// The tenant that every connection works for.
    pub tenant_id: u64,
    /// The token; empty for none.
    pub auth_token: String,
    /// The SDK's version, for the server's log.
    pub client_version: String,
    /// The options.
    pub options: ClientOptions,
    /// Any number that differs from client to client, so that they do not reconnect together.
    pub seed: u64,
}

impl fmt::Debug for SessionConfig {
    // By hand, so that no log shows the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionConfig")
            .field("addresses", &self.addresses)
            .field("tenant_id", &self.tenant_id)
            .field("client_version", &self.client_version)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

/// The session's number for a connection. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// The session's number for a call. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CallId(pub u64);

/// How the response to a call is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// Whole, by [`Action::Done`], up to the option `max_response_bytes`. The session grants credit
    /// as it receives. A larger response is LIMIT_EXCEEDED, but that of a read is cut there, and
    /// the caller can continue where it ends.
    Collect,
    /// As it arrives: [`Action::Answer`], [`Action::Chunk`]s, then [`Action::End`] or a failed
    /// [`Action::Done`]. The caller grants credit by [`Session::grant`](super::Session::grant).
    Stream,
}

/// One call.
#[derive(Clone, Debug)]
pub struct Call {
    /// The request. In an append, the session sets `acked_below`. If the producer is 0, it also
    /// sets producer and sequence; otherwise it keeps them.
    pub request: Request,
    /// An append's packed events; else empty.
    pub payload: Bytes,
    /// When the call must have ended, in the driver's monotonic milliseconds; `u64::MAX` for a
    /// stream without end, whose deadlines are the caller's concern.
    pub deadline_ms: u64,
    /// How its response is returned.
    pub kind: CallKind,
}

/// A whole response.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// Its body.
    pub body: Response,
    /// Its payload in the chunks in which it arrived. A chunk may end anywhere.
    pub payload: Vec<Bytes>,
    /// The rest of a read's payload was left out because of the option `max_response_bytes`. The
    /// last chunk may end in the middle of a block.
    pub cut: bool,
}

/// What the driver must do, in this order.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Open a transport to an address (see [`Session::address`](super::Session::address)), then
    /// call [`Session::connected`](super::Session::connected) or
    /// [`Session::disconnected`](super::Session::disconnected).
    Dial {
        /// The new connection.
        connection: ConnectionId,
        /// The address's index.
        address: usize,
    },
    /// Write these pieces in order, after those that were written before.
    Send {
        /// The connection.
        connection: ConnectionId,
        /// The pieces. A large payload is a piece of its own, so that it is not copied.
        pieces: Vec<Bytes>,
    },
    /// Close this connection or stop dialling it, and report nothing more about it. Data that was
    /// not written yet can be discarded.
    Drop {
        /// The connection.
        connection: ConnectionId,
    },
    /// The body of the response to a streaming call.
    Answer {
        /// The call.
        call: CallId,
        /// The body.
        body: Response,
    },
    /// A chunk of a streaming call's payload. It may end anywhere.
    Chunk {
        /// The call.
        call: CallId,
        /// The chunk. Its length may be granted again.
        payload: Bytes,
    },
    /// The response to a streaming call is complete. Nothing follows for this call.
    End {
        /// The call.
        call: CallId,
    },
    /// A call has ended: with the response if it is collected, or with an error. Nothing follows.
    Done {
        /// The call.
        call: CallId,
        /// The response. The error of an append that may have been carried out has its key.
        result: Result<Answer, Error>,
    },
}

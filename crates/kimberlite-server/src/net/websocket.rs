//! WebSocket on the server's normal port, for browsers: its binary messages carry the same byte
//! stream as TCP, split anywhere.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use futures_sink::Sink;
use kimberlite_wire::{ErrorCode, limit};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::server::{create_response, write_response};
use tokio_tungstenite::tungstenite::http::{Method, Request, Uri, Version};
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::truncate::truncated;

/// Limits of an HTTP request's head, which can contain a token.
const MAX_HEAD_BYTES: usize = (16 << 10) + limit::TOKEN_BYTES as usize;
const MAX_FIELDS: usize = 100;

/// The longest message to a client, and so roughly what a connection buffers for one that does not
/// read.
const SENT_MESSAGE_BYTES: usize = 64 << 10;
/// Unread pongs count as well; beyond this limit only the last one is kept.
const MAX_UNSENT_BYTES: usize = SENT_MESSAGE_BYTES + (4 << 10);
/// Receive buffer of every connection, idle or not.
const READ_BUFFER_BYTES: usize = 4 << 10;
/// The longest reason that a close frame may contain.
const MAX_REASON_BYTES: usize = 123;

/// A connection's byte stream inside WebSocket messages, which travel over `S`.
#[derive(Debug)]
pub(crate) struct WebSocket<S> {
    messages: WebSocketStream<S>,
    /// The unread rest of the last message.
    received: Bytes,
    /// The code and reason to close with.
    close_frame: Option<CloseFrame>,
}

/// An HTTP request other than an upgrade, which awaits a response.
pub(crate) struct HttpRequest<S> {
    pub(crate) transport: S,
    pub(crate) head: Request<()>,
    /// Everything that was read from the transport, including the head.
    pub(crate) received: Bytes,
}

/// Accepts a WebSocket upgrade whose first bytes have already been received. The inner error
/// returns any other HTTP request.
pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    mut transport: S,
    received: &[u8],
) -> io::Result<Result<WebSocket<S>, HttpRequest<S>>> {
    let mut buffer = BytesMut::from(received);
    let (request, head_bytes) = loop {
        match parse(&buffer)? {
            Some(found) => break found,
            None if buffer.len() >= MAX_HEAD_BYTES => {
                return Err(invalid("the HTTP request header is too long"));
            }
            None if transport.read_buf(&mut buffer).await? == 0 => {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            None => {}
        }
    };
    let Ok(response) = create_response(&request) else {
        return Ok(Err(HttpRequest { transport, head: request, received: buffer.freeze() }));
    };
    let mut upgrade = Vec::new();
    write_response(&mut upgrade, &response).map_err(|e| invalid(&e.to_string()))?;
    transport.write_all(&upgrade).await?;
    // Protocol frames may span messages, so the limit for unauthenticated clients suffices for all.
    let bound = Some(limit::UNAUTHENTICATED_FRAME_BYTES as usize);
    let config = WebSocketConfig::default()
        .max_message_size(bound)
        .max_frame_size(bound)
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(0)
        .max_write_buffer_size(MAX_UNSENT_BYTES);
    let early = buffer.split_off(head_bytes).to_vec();
    let messages =
        WebSocketStream::from_partially_read(transport, early, Role::Server, Some(config)).await;
    Ok(Ok(WebSocket { messages, received: Bytes::new(), close_frame: None }))
}

impl<S> WebSocket<S> {
    /// Sets the reason to close with, unless there is one.
    pub(crate) fn explain(&mut self, code: CloseCode, why: &str) {
        if self.close_frame.is_none() {
            let reason = truncated(why, MAX_REASON_BYTES).into();
            self.close_frame = Some(CloseFrame { code, reason });
        }
    }

    /// The stream's error for an invalid message; the close frame gives it as the reason.
    fn refuse(&mut self, code: CloseCode, what: &str) -> io::Error {
        self.explain(code, what);
        invalid(what)
    }
}

/// The WebSocket close code for an error.
pub(crate) fn close_code(code: ErrorCode) -> CloseCode {
    match code {
        ErrorCode::Protocol | ErrorCode::InvalidArgument => CloseCode::Protocol,
        ErrorCode::LimitExceeded => CloseCode::Size,
        ErrorCode::Overloaded => CloseCode::Again,
        ErrorCode::ClusterUnavailable | ErrorCode::Closed | ErrorCode::Timeout => CloseCode::Away,
        ErrorCode::Internal | ErrorCode::Panic => CloseCode::Error,
        // The token, the tenant or the version is not allowed.
        _ => CloseCode::Policy,
    }
}

/// The request and the length of its head, once that is complete.
fn parse(received: &[u8]) -> io::Result<Option<(Request<()>, usize)>> {
    let mut fields = [httparse::EMPTY_HEADER; MAX_FIELDS];
    let mut head = httparse::Request::new(&mut fields);
    let parsed = head.parse(received).map_err(|e| invalid(&e.to_string()))?;
    let httparse::Status::Complete(head_bytes) = parsed else { return Ok(None) };
    let method = head.method.and_then(|method| method.parse::<Method>().ok()).unwrap_or_default();
    // Older HTTP versions have no upgrade.
    let version = if head.version == Some(1) { Version::HTTP_11 } else { Version::HTTP_10 };
    let uri = head.path.and_then(|path| path.parse::<Uri>().ok()).unwrap_or_default();
    let mut request = Request::builder().uri(uri).method(method).version(version);
    for field in head.headers.iter() {
        request = request.header(field.name, field.value);
    }
    let request = request.body(()).map_err(|e| invalid(&e.to_string()))?;
    Ok(Some((request, head_bytes)))
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// Converts a WebSocket error to a stream error.
fn stream_error(error: Error) -> io::Error {
    match error {
        Error::Io(error) => error,
        other => invalid(&other.to_string()),
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for WebSocket<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let socket = self.get_mut();
        while socket.received.is_empty() {
            match ready!(futures_core::Stream::poll_next(Pin::new(&mut socket.messages), cx)) {
                Some(Ok(Message::Binary(bytes))) => socket.received = bytes,
                Some(Ok(Message::Text(_))) => {
                    let what = "received a text message; only binary messages are allowed";
                    return Poll::Ready(Err(socket.refuse(CloseCode::Unsupported, what)));
                }
                // The library replies to pings and closes while it continues to read.
                Some(Ok(_)) => {}
                None => return Poll::Ready(Ok(())),
                Some(Err(Error::ConnectionClosed | Error::AlreadyClosed)) => {
                    return Poll::Ready(Ok(()));
                }
                Some(Err(Error::Capacity(error))) => {
                    let error = socket.refuse(CloseCode::Size, &error.to_string());
                    return Poll::Ready(Err(error));
                }
                Some(Err(Error::Io(error))) => return Poll::Ready(Err(error)),
                Some(Err(error)) => {
                    let error = socket.refuse(CloseCode::Protocol, &error.to_string());
                    return Poll::Ready(Err(error));
                }
            }
        }
        let count = socket.received.len().min(buffer.remaining());
        buffer.put_slice(&socket.received[..count]);
        socket.received.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for WebSocket<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    /// Sends all slices as one message, up to its maximum length.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut messages = Pin::new(&mut self.get_mut().messages);
        // Pongs may have filled the buffer since the last message.
        ready!(messages.as_mut().poll_flush(cx)).map_err(stream_error)?;
        let given = slices.iter().map(|slice| slice.len()).sum::<usize>();
        let mut message = BytesMut::with_capacity(given.min(SENT_MESSAGE_BYTES));
        for slice in slices {
            let room = SENT_MESSAGE_BYTES - message.len();
            message.extend_from_slice(&slice[..slice.len().min(room)]);
        }
        let count = message.len();
        messages.start_send(Message::Binary(message.freeze())).map_err(stream_error)?;
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let messages = Pin::new(&mut self.get_mut().messages);
        messages.poll_flush(cx).map_err(stream_error)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let socket = self.get_mut();
        let mut messages = Pin::new(&mut socket.messages);
        if let Some(close_frame) = socket.close_frame.take() {
            // Without room for it the peer has not read for a long time and gets no close frame.
            let _ = messages.as_mut().start_send(Message::Close(Some(close_frame)));
        }
        match ready!(messages.poll_close(cx)) {
            Ok(()) | Err(Error::ConnectionClosed | Error::AlreadyClosed) => Poll::Ready(Ok(())),
            Err(error) => Poll::Ready(Err(stream_error(error))),
        }
    }
}

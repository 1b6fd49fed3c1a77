//! WebSocket on the same port: the byte stream of TCP in messages, split anywhere.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use kimberlite_testbed::TIMEOUT;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{Bytes, Error, Message, WebSocket, client};

use super::common::{RawClient, Stream, read};
use super::{Stub, TOKEN, long_list, pattern, small, stream};

/// The client side of a WebSocket as a byte stream.
struct Messages {
    socket: WebSocket<TcpStream>,
    received: Bytes,
    /// Bytes per message.
    width: usize,
}

impl Messages {
    fn connect(address: SocketAddr, width: usize) -> Messages {
        let tcp = TcpStream::connect(address).unwrap();
        let (socket, _) = client(format!("ws://{address}/"), tcp).unwrap();
        Messages { socket, received: Bytes::new(), width }
    }
}

impl Stream for Messages {
    fn set_timeout(&self, timeout: Duration) {
        self.socket.get_ref().set_read_timeout(Some(timeout)).unwrap();
    }
}

impl Read for Messages {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.received.is_empty() {
            match self.socket.read() {
                Ok(Message::Binary(bytes)) => self.received = bytes,
                Ok(Message::Close(_)) | Err(Error::ConnectionClosed) => return Ok(0),
                Ok(_) => {}
                Err(Error::Io(error)) => return Err(error),
                Err(other) => return Err(io::Error::other(other)),
            }
        }
        let count = self.received.len().min(buffer.len());
        buffer[..count].copy_from_slice(&self.received.split_to(count));
        Ok(count)
    }
}

impl Write for Messages {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(self.width);
        let message = Message::Binary(Bytes::copy_from_slice(&bytes[..count]));
        self.socket.send(message).map_err(io::Error::other)?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.flush().map_err(io::Error::other)
    }
}

/// Requests and responses of any size arrive, however they are split into messages, and pings get a
/// reply in between.
#[test]
fn frames_come_in_messages() {
    let (server, stub) = Stub::server(|_| {});
    for width in [7, 65_536] {
        let mut raw = RawClient::over(Messages::connect(server.local_addr(), width));
        raw.hello(1, TOKEN).unwrap();
        raw.call(&small(3)).unwrap();
        raw.stream.socket.send(Message::Ping(Bytes::from_static(b"there?"))).unwrap();
        let id = raw.send(&read(stream::BYTES, 0, 3_000_000), &[]);
        assert_eq!(raw.answer(id).unwrap().1, pattern(0, 3_000_000));
        raw.call(&long_list(10_000)).unwrap();
    }
    assert!(stub.started() >= 6);
}

/// A client that sends pings without reading costs no memory: only the last pong is kept. A close
/// still gets a reply.
#[test] // slow
fn pongs_do_not_pile_up() {
    const PINGS: usize = 400_000;
    // A busy machine needs more than the usual time for so many.
    let (server, _) = Stub::server(|config| config.limits.handshake_timeout_ms = 600_000);
    let mut messages = Messages::connect(server.local_addr(), 1);
    messages.set_timeout(TIMEOUT);
    // The mask is zero, which leaves the content unchanged.
    let ping = [&[0x89, 0x80 | 125, 0, 0, 0, 0][..], &[7; 125]].concat();
    let many = ping.repeat(100);
    for _ in 0..PINGS / 100 {
        messages.socket.get_mut().write_all(&many).unwrap();
    }
    messages.socket.close(None).unwrap();
    let mut pongs = 0;
    let end = loop {
        match messages.socket.read() {
            Ok(Message::Pong(_)) => pongs += 1,
            Ok(Message::Close(_)) => {}
            other => break other,
        }
    };
    assert!(matches!(end, Err(Error::ConnectionClosed)), "{end:?}");
    assert!(pongs > 0 && pongs < PINGS / 2, "{pongs}");
}

/// When the server ends a connection, the close frame gives the reason and a matching code.
#[test]
fn the_close_frame_gives_the_reason() {
    // Each short limit has a server of its own, so that it does not end the other connections.
    let (server, _) = Stub::server(|_| {});
    let (short_idle, _) = Stub::server(|config| config.limits.idle_timeout_ms = 300);
    let (short_hello, _) = Stub::server(|config| config.limits.handshake_timeout_ms = 2_500);
    let connect = |server: &crate::Server| {
        let messages = Messages::connect(server.local_addr(), 65_536);
        messages.set_timeout(TIMEOUT);
        messages
    };
    let close = |mut messages: Messages| loop {
        match messages.socket.read().unwrap() {
            Message::Close(frame) => break frame.unwrap(),
            Message::Binary(_) => {}
            other => panic!("{other:?}"),
        }
    };
    let silent = connect(&short_hello);
    let idle = |server: &crate::Server| {
        let mut raw = RawClient::over(connect(server));
        raw.hello(1, TOKEN).unwrap();
        raw.stream
    };
    let mut stranger = RawClient::over(connect(&server));
    assert!(stranger.hello(1, "a guess").is_err());
    let (mut texts, mut large, mut later) = (connect(&server), connect(&server), idle(&server));
    texts.socket.send(Message::text("hello")).unwrap();
    large.socket.send(Message::binary(vec![0; 65_537])).unwrap();
    later.socket.send(Message::text("hello")).unwrap();
    for (messages, code, words) in [
        (silent, CloseCode::Away, "limits.handshake_timeout_ms"),
        (idle(&short_idle), CloseCode::Away, "limits.idle_timeout_ms"),
        (stranger.stream, CloseCode::Policy, "the token is not in this server's"),
        (texts, CloseCode::Unsupported, "only binary messages"),
        (large, CloseCode::Size, "65537"),
        (later, CloseCode::Unsupported, "only binary messages"),
    ] {
        let frame = close(messages);
        assert_eq!(frame.code, code, "{frame:?}");
        assert!(frame.reason.contains(words), "{frame:?}");
    }
    let stopped = idle(&server);
    drop(server);
    assert_eq!(close(stopped).code, CloseCode::Away);
}

/// A text message, or one above the limit for unauthenticated clients, ends the connection; the
/// server continues.
#[test]
fn other_messages_end_the_connection() {
    let (server, _) = Stub::server(|_| {});
    for message in [Message::text("hello"), Message::binary(vec![0; 65_537])] {
        let mut messages = Messages::connect(server.local_addr(), 1);
        messages.set_timeout(TIMEOUT);
        messages.socket.send(message).unwrap();
        let mut rest = Vec::new();
        // The system may or may not report that the connection was reset.
        let _ = messages.read_to_end(&mut rest);
        assert!(rest.is_empty(), "{rest:?}");
    }
    RawClient::open(server.local_addr(), 1, TOKEN).call(&small(1)).unwrap();
}

fn send_http(server: &crate::Server, request: &[u8]) -> String {
    let mut raw = RawClient::connect(server.local_addr());
    raw.send_bytes(request);
    let mut text = String::new();
    raw.stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    assert!(head.contains(&format!("Content-Length: {}", body.len())), "{text}");
    text
}

/// An HTTP request without an upgrade gets an HTTP response, and the connection is closed.
#[test]
fn http_gets_an_http_response() {
    let (server, _) = Stub::server(|_| {});
    for request in [
        "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: localhost\r\n\r\n",
    ] {
        let text = send_http(&server, request.as_bytes());
        assert!(text.starts_with("HTTP/1.1 426 ") && text.contains("Kimberlite"), "{text}");
        assert!(text.contains("\r\nSec-WebSocket-Version: 13\r\n"), "{text}");
    }
}

/// If the server requires TLS, a WebSocket without it is refused immediately.
#[test]
fn websockets_need_tls_like_others() {
    let authority = super::tls::Authority::new();
    let (server, _) = Stub::server(|config| {
        config.tls = Some(authority.config());
        config.allow_plaintext = false;
    });
    let request = b"GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let text = send_http(&server, request);
    assert!(text.starts_with("HTTP/1.1 403 ") && text.contains("wss://"), "{text}");
}

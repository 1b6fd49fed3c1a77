//! An HTTP/1.1 client that keeps its connection for as long as the server allows.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use kimberlite_testbed::TIMEOUT;
use serde_json::Value;

pub type Headers<'a> = &'a [(&'a str, &'a str)];

pub struct Http {
    address: SocketAddr,
    pub token: String,
    reader: Option<BufReader<TcpStream>>,
    /// The number of connections that it has opened.
    pub connections: usize,
    /// Server-sent events that were received but not returned.
    unread: Vec<u8>,
}

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    pub body: String,
    /// Whether the body ended properly, rather than with the connection.
    pub is_complete: bool,
}

/// A server-sent event.
#[derive(Debug, Default)]
pub struct Message {
    pub event: String,
    pub id: String,
    pub data: String,
}

impl Message {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.data).unwrap()
    }
}

impl Reply {
    #[track_caller]
    pub fn ok(&self) -> Value {
        assert!(self.is_complete && matches!(self.status, 200 | 201), "{self:?}");
        serde_json::from_str(&self.body).unwrap()
    }

    /// Asserts that it is a problem with this status and code.
    #[track_caller]
    pub fn problem(&self, status: u16, code: &str) -> Value {
        assert_eq!(self.status, status, "{self:?}");
        assert_eq!(self.headers["content-type"], "application/problem+json");
        assert_eq!(self.headers["cache-control"], "no-store");
        let problem: Value = serde_json::from_str(&self.body).unwrap();
        assert!(problem["status"] == status && problem["code"] == code, "{problem}");
        problem
    }

    /// Asserts that the request was invalid, and that the detail has these words.
    #[track_caller]
    pub fn invalid(&self, words: &str) {
        let problem = self.problem(400, "INVALID_ARGUMENT");
        assert!(problem["detail"].as_str().unwrap().contains(words), "{problem}");
    }
}

impl Http {
    pub fn new(address: SocketAddr, token: &str) -> Http {
        Http { address, token: token.into(), reader: None, connections: 0, unread: Vec::new() }
    }

    pub fn get(&mut self, path: &str) -> Reply {
        self.call("GET", path, &[], b"")
    }

    pub fn post(&mut self, path: &str, json: impl ToString) -> Reply {
        self.post_with(path, &[], json)
    }

    pub fn post_with(&mut self, path: &str, headers: Headers<'_>, json: impl ToString) -> Reply {
        let headers = [headers, &[("Content-Type", "application/json")]].concat();
        self.call("POST", path, &headers, json.to_string().as_bytes())
    }

    pub fn call(&mut self, method: &str, path: &str, headers: Headers<'_>, body: &[u8]) -> Reply {
        self.send(method, path, headers, body);
        self.reply()
    }

    /// A relative path is in tenant 1. The headers may state another length than the body's.
    pub fn send(&mut self, method: &str, path: &str, headers: Headers<'_>, body: &[u8]) {
        let prefix = if path.starts_with('/') { "" } else { "/v1/tenants/1/" };
        let mut head = format!("{method} {prefix}{path} HTTP/1.1\r\nHost: test\r\n");
        if !self.token.is_empty() {
            head += &format!("Authorization: Bearer {}\r\n", self.token);
        }
        if !headers.iter().any(|(name, _)| ["Content-Length", "Transfer-Encoding"].contains(name)) {
            head += &format!("Content-Length: {}\r\n", body.len());
        }
        head.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        self.write(&[head.as_bytes(), b"\r\n", body].concat());
    }

    pub fn write(&mut self, bytes: &[u8]) {
        let reader = self.reader.get_or_insert_with(|| {
            self.connections += 1;
            let stream = TcpStream::connect(self.address).unwrap();
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            BufReader::new(stream)
        });
        reader.get_mut().write_all(bytes).unwrap();
    }

    /// Empty once the server has closed the connection.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        if let Err(error) = self.reader.as_mut().unwrap().read_line(&mut line) {
            assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
        }
        line.trim_end().into()
    }

    fn exactly(&mut self, length: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.reader.as_mut().unwrap().read_exact(&mut bytes).ok().map(|()| bytes)
    }

    /// Empty for the final chunk; `None` if the connection ends instead.
    fn chunk(&mut self) -> Option<Vec<u8>> {
        let length = usize::from_str_radix(&self.line(), 16).ok()?;
        self.exactly(length + 2).map(|bytes| bytes[..length].to_vec())
    }

    /// Reads a response without its body.
    pub fn head(&mut self) -> Reply {
        let status = self.line().split(' ').nth(1).expect("a response").parse().unwrap();
        let mut headers = BTreeMap::new();
        while let Some((name, value)) = self.line().split_once(": ") {
            headers.insert(name.to_ascii_lowercase(), value.to_string());
        }
        Reply { status, headers, body: String::new(), is_complete: true }
    }

    pub fn reply(&mut self) -> Reply {
        let head = self.head();
        self.body(head)
    }

    pub fn body(&mut self, mut reply: Reply) -> Reply {
        let mut body = Vec::new();
        if let Some(length) = reply.headers.get("content-length") {
            body = self.exactly(length.parse().unwrap()).unwrap();
        }
        while reply.headers.contains_key("transfer-encoding") {
            match self.chunk() {
                Some(chunk) if !chunk.is_empty() => body.extend(chunk),
                end => {
                    reply.is_complete = end.is_some();
                    break;
                }
            }
        }
        let closes = reply.headers.get("connection").is_some_and(|value| value.contains("close"));
        if closes || !reply.is_complete {
            self.reader = None;
        }
        Reply { body: String::from_utf8(body).unwrap(), ..reply }
    }

    /// Subscribes on a new connection, and returns that with the id of its start.
    #[track_caller]
    pub fn subscribe(&self, query: &str, headers: Headers<'_>) -> (Http, String) {
        let mut http = Http::new(self.address, &self.token);
        http.send("GET", &format!("subscribe?{query}"), headers, b"");
        let head = http.head();
        assert!(head.status == 200, "{:?}", http.body(head));
        assert_eq!(head.headers["content-type"], "text/event-stream; charset=utf-8");
        let start = http.message();
        assert_eq!(start.event, "start");
        (http, start.id)
    }

    pub fn message(&mut self) -> Message {
        let end = loop {
            match self.unread.windows(2).position(|pair| pair == b"\n\n") {
                Some(0..=1) => drop(self.unread.drain(..3)),
                Some(end) => break end,
                None => {
                    let chunk = self.chunk().filter(|chunk| !chunk.is_empty());
                    self.unread.extend(chunk.expect("another message"));
                }
            }
        };
        let text = String::from_utf8(self.unread.drain(..end + 2).collect()).unwrap();
        let values = |name| Vec::from_iter(text.split('\n').filter_map(|l| l.strip_prefix(name)));
        let [event, id, data] = ["event: ", "id: ", "data: "].map(|name| values(name).join("\n"));
        Message { event, id, data }
    }

    /// Asserts that a subscription ends with this problem, and without a final chunk.
    #[track_caller]
    pub fn assert_aborted(&mut self, code: &str) {
        let message = self.message();
        assert!(message.event == "problem" && message.json()["code"] == code, "{message:?}");
        assert_eq!(self.chunk(), None);
    }

    #[track_caller]
    pub fn assert_ended(&mut self) {
        assert_eq!(self.message().event, "end");
        assert_eq!(self.chunk(), Some(Vec::new()));
    }
}

//! A loopback HTTP server with the parts of S3 and Azure Blob Storage that backups use.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const DATE: &str = "Sun, 01 Mar 2026 12:00:00 GMT";

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// Responds with this status and provider error code.
    Error(u16, &'static str),
    /// Executes the request, and resets the connection instead of responding.
    Reset,
    /// Omits the end of the response.
    Truncate,
    /// Sends the response in 20 parts, each after this pause.
    Slow(Duration),
}

#[derive(Default)]
pub struct MockState {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// In order, each fault affects the next request whose first line contains its string.
    pub faults: VecDeque<(&'static str, Fault)>,
    /// The request line and headers of each request.
    pub requests: Vec<String>,
    /// Objects whose names contain this are listed, but cannot be read.
    pub archived: Option<&'static str>,
    /// The number of names that listings have returned.
    pub listed_names: usize,
}

/// Serves the bucket or container `backups`, and Azure tokens at `/identity`.
pub struct MockStore {
    pub url: String,
    state: Arc<Mutex<MockState>>,
}

impl MockStore {
    pub fn start() -> MockStore {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<MockState>>::default();
        let shared = state.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let state = shared.clone();
                std::thread::spawn(move || serve(&socket, &state));
            }
        });
        MockStore { url, state }
    }

    pub fn state(&self) -> MutexGuard<'_, MockState> {
        self.state.lock().unwrap()
    }
}

fn serve(mut socket: &TcpStream, state: &Mutex<MockState>) -> io::Result<()> {
    // A larger buffer would consume the body, which must stay unread for a reset.
    let (mut reader, mut head) = (BufReader::with_capacity(1, socket), String::new());
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let len = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; len.map_or(0, |len| len.parse().unwrap())];
    let last = body.len().saturating_sub(1);
    if !body.is_empty() {
        socket.read_exact(&mut body[..last])?;
        socket.peek(&mut body[last..])?;
    }
    let mut state = state.lock().unwrap();
    let line = head.lines().next().unwrap();
    let is_due = state.faults.front().is_some_and(|(pattern, _)| line.contains(pattern));
    let fault = is_due.then(|| state.faults.pop_front().unwrap().1);
    let (status, mut content) = match fault {
        Some(Fault::Error(status, code)) => error(status, code),
        _ => state.execute(&head, &body),
    };
    state.requests.push(head.clone());
    drop(state);
    let len = content.len();
    match fault {
        Some(Fault::Reset) => return Ok(()),
        Some(Fault::Truncate) => content.truncate(len / 2),
        _ if head.starts_with("HEAD") => content.clear(),
        _ => {}
    }
    socket.read_exact(&mut body[last..])?;
    let head = format!(
        "HTTP/1.1 {status} Mock\r\nContent-Length: {len}\r\nETag: \"1\"\r\n\
         Last-Modified: {DATE}\r\nConnection: close\r\n\r\n"
    );
    let Some(Fault::Slow(pause)) = fault else {
        return socket.write_all(&[head.into_bytes(), content].concat());
    };
    // The client's timeout covers the head as a whole, so a download delays only the content.
    let (first, rest) =
        if content.is_empty() { (Vec::new(), head.into_bytes()) } else { (head.into(), content) };
    socket.write_all(&first)?;
    (0..20).try_for_each(|part| {
        std::thread::sleep(pause);
        socket.write_all(&rest[rest.len() * part / 20..rest.len() * (part + 1) / 20])
    })
}

fn error(status: u16, code: &str) -> (u16, Vec<u8>) {
    let rest = "<Message>Mock error.</Message><Token-0>hunter2</Token-0>";
    (status, format!("<Error><Code>{code}</Code>{rest}</Error>").into())
}

impl MockState {
    fn execute(&mut self, head: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let target = head.split(' ').nth(1).unwrap().replace("%2F", "/");
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let (is_azure, is_put) = (head.contains("x-ms-version"), head.starts_with("PUT"));
        if path == "/identity" {
            return (200, br#"{"access_token":"issued","expires_on":"9000000000"}"#.into());
        }
        let parameter = |name| query.split('&').find_map(|pair| pair.strip_prefix(name));
        if let Some(prefix) = parameter("prefix=") {
            let after = parameter("start-after=").or(parameter("startFrom=")).unwrap_or("");
            return (200, self.list(prefix, after, is_azure).into());
        }
        let key = path.strip_prefix("/backups/").unwrap();
        match (is_put, self.objects.get(key)) {
            (false, Some(_)) if self.archived.is_some_and(|part| key.contains(part)) => {
                error(403, "InvalidObjectState")
            }
            (false, Some(object)) => (200, object.clone()),
            (false, None) => error(404, "NoSuchKey"),
            (true, Some(_)) if is_azure => error(403, "UnauthorizedBlobOverwrite"),
            (true, Some(_)) => error(412, "PreconditionFailed"),
            (true, None) => {
                self.objects.insert(key.to_owned(), body.to_vec());
                (200, Vec::new())
            }
        }
    }

    fn list(&mut self, prefix: &str, after: &str, is_azure: bool) -> String {
        let element = |(key, object): (&String, &Vec<u8>)| {
            let child = key.strip_prefix(prefix)?.find('/').map(|at| &key[..=prefix.len() + at]);
            let len = object.len();
            Some(match (child, is_azure) {
                (Some(name), true) => format!("<BlobPrefix><Name>{name}</Name></BlobPrefix>"),
                (Some(name), false) => {
                    format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>")
                }
                (None, true) => format!(
                    "<Blob><Name>{key}</Name><Properties><Last-Modified>{DATE}</Last-Modified>\
                     <Content-Length>{len}</Content-Length><Content-Type/></Properties></Blob>"
                ),
                (None, false) => format!(
                    "<Contents><Key>{key}</Key><Size>{len}</Size>\
                     <LastModified>2026-03-01T12:00:00Z</LastModified></Contents>"
                ),
            })
        };
        let elements: BTreeSet<String> = self
            .objects
            .iter()
            .filter(|(key, _)| key.as_str() > after)
            .filter_map(element)
            .collect();
        self.listed_names += elements.len();
        let elements = String::from_iter(elements);
        match is_azure {
            true => format!("<EnumerationResults><Blobs>{elements}</Blobs></EnumerationResults>"),
            false => format!("<ListBucketResult>{elements}</ListBucketResult>"),
        }
    }
}

//! One HTTP server on loopback that stands in for every registry. Like them, it demands a token,
//! takes each package once, and tells the checksums of what it has received.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base64::prelude::*;
use serde_json::{Value as Json, json};
use sha2::{Digest, Sha256};
use xtask::files::hex;

use crate::release::VERSION;
use crate::release::crates::index_path;

/// The stored token of every registry.
pub const TOKEN: &str = "stand-in-token";

/// GitHub accepts it for reading only.
pub const READ_ONLY_TOKEN: &str = "read-only";

/// It lives as long as the process.
pub struct StandIn {
    pub url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub struct State {
    url: String,
    pub requests: usize,
    /// What was taken, in order, with its bytes.
    pub uploads: Vec<(String, Vec<u8>)>,
    /// The upload that is refused once.
    pub refused: Option<String>,
    /// What GET returns, by path.
    pub pages: BTreeMap<String, Vec<u8>>,
    /// The registries and packages for which the workflow is not a trusted publisher.
    pub untrusted: Vec<String>,
    /// Unused identity tokens, with their audiences.
    identities: BTreeMap<String, String>,
    /// Unexpired tokens of trusted publishing. Each begins with its registry.
    issued: BTreeSet<String>,
    wheels: Vec<Json>,
    /// The page on GitHub.
    pub release: Option<Json>,
}

struct Request {
    method: String,
    path: String,
    token: String,
    body: Vec<u8>,
}

/// A body, or the status of a refusal.
type Answer = Result<Vec<u8>, u16>;

impl StandIn {
    pub fn start() -> std::io::Result<StandIn> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}", listener.local_addr()?);
        let config = json!({ "dl": format!("{url}/crates/files"), "api": format!("{url}/crates") });
        let pages = [("/crates/index/config.json".into(), config.to_string().into())].into();
        let state = Arc::new(Mutex::new(State { url: url.clone(), pages, ..State::default() }));
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                // The client reports a connection that fails.
                std::thread::spawn(move || serve(&stream, &state));
            }
        });
        Ok(StandIn { url, state })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> Option<()> {
    let request = read(stream)?;
    let (status, body) = match state.lock().ok()?.answer(&request) {
        Ok(body) => (200, body),
        Err(403) if request.path.ends_with("/me") => {
            (403, b"this action can only be performed on the crates.io website".to_vec())
        }
        Err(status) => (status, b"{}".to_vec()),
    };
    let head = format!("Content-Length: {}\r\nConnection: close", body.len());
    write!(stream, "HTTP/1.1 {status} Answer\r\n{head}\r\n\r\n").ok()?;
    stream.write_all(&body).ok()
}

fn read(mut stream: &TcpStream) -> Option<Request> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        reader.read_line(&mut head).ok().filter(|&bytes| bytes > 0)?;
    }
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut parsed = httparse::Request::new(&mut headers);
    parsed.parse(head.as_bytes()).ok()?;
    let header = |name: &str| {
        let header = parsed.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
        header.and_then(|header| std::str::from_utf8(header.value).ok())
    };
    if header("expect").is_some() {
        stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").ok()?;
    }
    let mut body = vec![0; header("content-length").unwrap_or("0").parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    let path = parsed.path?.to_string();
    let credential = |scheme| header("authorization")?.strip_prefix(scheme).map(String::from);
    let token = match path.split('/').nth(1)? {
        "nuget" if path != "/nuget/token" => header("x-nuget-apikey").map(String::from),
        "crates" => credential(""),
        "pypi" => credential("Basic ").and_then(|login| {
            let login = String::from_utf8(BASE64_STANDARD.decode(login).ok()?).ok()?;
            login.strip_prefix("__token__:").map(String::from)
        }),
        _ => credential("Bearer "),
    };
    Some(Request { method: parsed.method?.into(), path, token: token.unwrap_or_default(), body })
}

/// The name and the bytes of the file that a form has in this field.
fn form_file(body: &[u8], field: &str) -> Option<(String, Vec<u8>)> {
    let find = |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).position(|one| one == part);
    let boundary = [b"\r\n", &body[..find(body, b"\r\n")?]].concat();
    let start = format!("name=\"{field}\"; filename=\"");
    let part = &body[find(body, start.as_bytes())? + start.len()..];
    let name = String::from_utf8_lossy(&part[..find(part, b"\"")?]).into_owned();
    let bytes = &part[find(part, b"\r\n\r\n")? + 4..];
    Some((name, bytes[..find(bytes, &boundary)?].to_vec()))
}

/// Takes a length of four bytes and that many bytes, as Cargo sends them.
fn counted<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *bytes = rest;
    Some(part)
}

/// The files of a ZIP archive.
pub fn unzipped(bytes: &[u8]) -> Option<BTreeMap<String, Vec<u8>>> {
    let mut archive = zip::ZipArchive::new(std::io::Cursor::new(bytes)).ok()?;
    let count = archive.len();
    let file = |i| {
        let (mut file, mut bytes) = (archive.by_index(i).ok()?, Vec::new());
        file.read_to_end(&mut bytes).ok()?;
        Some((String::from_utf8_lossy(file.name_raw()).into_owned(), bytes))
    };
    (0..count).map(file).collect()
}

fn parsed(body: &[u8]) -> Result<Json, u16> {
    serde_json::from_slice(body).or(Err(400))
}

impl State {
    fn answer(&mut self, request: &Request) -> Answer {
        let Request { method, path, token, body } = request;
        self.requests += 1;
        let registry = path.split('/').nth(1).unwrap_or_default();
        if let Some(answer) = self.exchange(registry, request) {
            return answer;
        }
        let private = ["/github/", "/maven/published?", "/crates/api/", "/npm/-/"];
        if method == "GET" && !private.iter().any(|start| path.starts_with(start)) {
            return self.pages.get(path).cloned().ok_or(404);
        }
        let is_issued = self.issued.contains(token) && token.starts_with(registry);
        let may_read = token == READ_ONLY_TOKEN && method == "GET" && registry == "github";
        if token != TOKEN && !is_issued && !may_read {
            return Err(401);
        }
        if let Some(audience) = path.strip_prefix("/github/oidc?v=1&audience=") {
            let identity = format!("identity-{}", self.requests);
            self.identities.insert(identity.clone(), audience.into());
            return Ok(json!({ "value": identity }).to_string().into());
        }
        match (method.as_str(), path.as_str()) {
            ("GET", "/crates/api/v1/me") => Err(403),
            ("GET", "/npm/-/whoami") | ("POST", "/github/releases/generate-notes") => Ok(vec![]),
            ("GET", _) if registry == "maven" => Ok(br#"{"published":false}"#.into()),
            ("POST", _) if path.starts_with("/nuget/package/create-verification-key/") => {
                Ok(vec![])
            }
            ("POST", "/maven/upload?publishingType=AUTOMATIC") => self.bundle(body),
            ("POST", "/maven/status?id=7") => Ok(br#"{"deploymentState":"PUBLISHED"}"#.into()),
            ("PUT", "/crates/api/v1/crates/new") => self.krate(body, is_issued),
            ("POST", "/pypi/legacy/") => self.wheel(body),
            ("PUT", "/nuget/package") => self.nupkg(body),
            ("PUT", _) if path.starts_with("/npm/") => self.tarball(path, &parsed(body)?),
            _ => self.github(method, path, body),
        }
    }

    /// Issues a token for an identity, once. Returns `None` if the request is not an exchange.
    fn exchange(&mut self, registry: &str, request: &Request) -> Option<Answer> {
        let (body, bearer) = (parsed(&request.body).unwrap_or_default(), request.token.as_str());
        let package = request.path.strip_prefix("/npm/-/npm/v1/oidc/token/exchange/package/");
        let (identity, audience, field) = match request.path.as_str() {
            "/crates/api/v1/trusted_publishing/tokens" => {
                (body["jwt"].as_str()?, "crates.io", "token")
            }
            "/pypi/mint-token" => (body["token"].as_str()?, "pypi", "token"),
            "/nuget/token" if body["username"] == "owner" => {
                (bearer, "https%3A%2F%2Fwww.nuget.org", "apiKey")
            }
            _ => package.map(|_| (bearer, "npm%3Aregistry.npmjs.org", "token"))?,
        };
        if self.identities.remove(identity).as_deref() != Some(audience)
            || self.untrusted.iter().any(|name| name == package.unwrap_or(registry))
        {
            return Some(Err(401));
        }
        let token = format!("{registry}-{}", self.requests);
        self.issued.insert(token.clone());
        Some(Ok(json!({ field: token }).to_string().into()))
    }

    fn take(&mut self, name: String, bytes: &[u8]) -> Answer {
        if self.refused.take_if(|refused| *refused == name).is_some() {
            return Err(403);
        }
        if self.uploads.iter().any(|(taken, _)| *taken == name) {
            return Err(409);
        }
        // Every upload takes so long that all tokens issued before it expire.
        self.issued.clear();
        self.uploads.push((name, bytes.into()));
        Ok(b"{}".into())
    }

    fn bundle(&mut self, body: &[u8]) -> Answer {
        let (name, bytes) = form_file(body, "bundle").ok_or(400_u16)?;
        self.take(name, &bytes)?;
        let files = unzipped(&bytes).ok_or(400_u16)?.into_iter();
        self.pages.extend(files.map(|(path, bytes)| (format!("/maven/files/{path}"), bytes)));
        Ok(b"7".into())
    }

    fn krate(&mut self, mut body: &[u8], is_issued: bool) -> Answer {
        let manifest = parsed(counted(&mut body).ok_or(400_u16)?)?;
        let name = manifest["name"].as_str().ok_or(400_u16)?;
        // An existing crate accepts only its trusted publisher, and a new one only a stored token.
        let exists = self.pages.contains_key(&format!("/crates/index/{}", index_path(name)));
        if exists != is_issued || self.untrusted.iter().any(|untrusted| untrusted == name) {
            return Err(403);
        }
        let bytes = counted(&mut body).filter(|bytes| !bytes.is_empty()).ok_or(400_u16)?;
        let answer = self.take(format!("{name}.crate"), bytes)?;
        let checksum = hex(&Sha256::digest(bytes));
        let entry =
            json!({ "name": name, "vers": VERSION, "deps": [], "features": {}, "cksum": checksum });
        self.pages.insert(format!("/crates/index/{}", index_path(name)), entry.to_string().into());
        Ok(answer)
    }

    fn wheel(&mut self, body: &[u8]) -> Answer {
        let (name, bytes) = form_file(body, "content").ok_or(400_u16)?;
        let answer = self.take(name.clone(), &bytes)?;
        let project = name.split('-').next().unwrap_or_default().replace('_', "-");
        let digests = json!({ "sha256": hex(&Sha256::digest(bytes)) });
        self.wheels.push(json!({ "filename": name, "digests": digests }));
        let page = json!({ "urls": self.wheels }).to_string();
        self.pages.insert(format!("/pypi/{project}/{VERSION}/json"), page.into());
        Ok(answer)
    }

    fn tarball(&mut self, path: &str, document: &Json) -> Answer {
        let name = document["name"].as_str().ok_or(400_u16)?;
        let answer = self.take(name.into(), &[])?;
        self.pages.insert(path.into(), document.to_string().into());
        Ok(answer)
    }

    fn nupkg(&mut self, body: &[u8]) -> Answer {
        let (name, bytes) = form_file(body, "package").ok_or(400_u16)?;
        let answer = self.take(name, &bytes)?;
        for (path, manifest) in unzipped(&bytes).ok_or(400_u16)? {
            if let Some(id) = path.strip_suffix(".nuspec").map(str::to_lowercase) {
                self.pages.insert(format!("/nuget/files/{id}/{VERSION}/{id}.nuspec"), manifest);
            }
        }
        Ok(answer)
    }

    fn github(&mut self, method: &str, path: &str, body: &[u8]) -> Answer {
        let own = format!("{}/github/releases/1", self.url);
        let mut page = self.release.clone().unwrap_or_default();
        match (method, path.split_once("?name=").unwrap_or((path, ""))) {
            ("GET", ("/github/releases", _)) => {
                return Ok(json!(self.release.as_slice()).to_string().into());
            }
            ("POST", ("/github/releases", _)) => {
                self.take("draft".into(), body)?;
                page = parsed(body)?;
                page["upload_url"] = format!("{own}/assets{{?name,label}}").into();
                (page["url"], page["assets"]) = (own.into(), json!([]));
            }
            ("POST", ("/github/releases/1/assets", name)) => {
                let taken = self.take(format!("asset {name}"), body);
                // An upload that breaks off leaves its name behind, without a digest.
                let digest =
                    taken.is_ok().then(|| format!("sha256:{}", hex(&Sha256::digest(body))));
                let assets = page["assets"].as_array_mut().ok_or(404_u16)?;
                if assets.iter().any(|asset| asset["name"] == name) {
                    return Err(422);
                }
                let url = format!("{own}/asset?name={name}");
                assets.push(json!({ "name": name, "digest": digest, "url": url }));
                self.release = Some(page);
                return taken;
            }
            ("DELETE", ("/github/releases/1/asset", name)) => {
                page["assets"].as_array_mut().ok_or(404_u16)?.retain(|asset| asset["name"] != name);
            }
            ("PATCH", ("/github/releases/1", _)) => {
                self.take("announcement".into(), body)?;
                page["draft"] = parsed(body)?["draft"].clone();
            }
            _ => return Err(404),
        }
        Ok(self.release.insert(page).to_string().into())
    }
}

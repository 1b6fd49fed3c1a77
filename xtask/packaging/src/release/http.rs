//! Requests to registries, by curl, which knows the machine's proxies and certificates.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value as Json;
use xtask::process::cmd;

/// How long a request may take, the upload of the largest package included.
const TIMEOUT_S: &str = "900";

/// crates.io requires one that identifies the client.
const USER_AGENT: &str = concat!("kimberlite-release (", env!("CARGO_PKG_REPOSITORY"), ")");

/// The lines of a configuration file of curl. It reads them from a pipe, so that no token shows
/// among the arguments of a process.
pub struct Request {
    url: String,
    options: String,
}

pub fn request(method: &str, url: &str) -> Request {
    let request = Request { url: url.into(), options: String::new() };
    request.option("url", url).option("request", method).option("user-agent", USER_AGENT)
}

/// The body of a page; none if it does not exist.
pub fn get(url: &str) -> Result<Option<String>, String> {
    request("GET", url).option("retry", "3").option("header", "Cache-Control: no-cache").exchange()
}

pub fn json(text: &str) -> Result<Json, String> {
    serde_json::from_str(text).map_err(|e| format!("the answer is not JSON: {e}"))
}

impl Request {
    pub fn option(mut self, name: &str, value: &str) -> Request {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        self.options += &format!("{name} = \"{value}\"\n");
        self
    }

    pub fn header(self, name: &str, value: &str) -> Request {
        self.option("header", &format!("{name}: {}", value.trim()))
    }

    pub fn bearer(self, token: &str) -> Request {
        self.header("Authorization", &format!("Bearer {token}"))
    }

    pub fn json(self, body: &Json) -> Request {
        self.header("Content-Type", "application/json").option("data-binary", &body.to_string())
    }

    /// Sends a file as the body.
    pub fn file(self, path: &Path) -> Request {
        let body = format!("@{}", path.display());
        self.header("Content-Type", "application/octet-stream").option("data-binary", &body)
    }

    /// Sends a file as the field of a form.
    pub fn form(self, field: &str, path: &Path) -> Request {
        let part = format!("{field}=@\"{}\";type=application/octet-stream", path.display());
        self.option("form", &part)
    }

    /// The body of a successful answer.
    pub fn send(self) -> Result<String, String> {
        self.exchange()?.ok_or_else(|| format!("{} returned 404", self.url))
    }

    /// Succeeds if the response's status and body are as expected, which may be an error response.
    pub fn require(self, is_expected: impl Fn(u16, &str) -> bool) -> Result<(), String> {
        let (status, body) = self.response()?;
        if is_expected(status, &body) { Ok(()) } else { Err(self.failure(status, &body)) }
    }

    fn exchange(&self) -> Result<Option<String>, String> {
        match self.response()? {
            (200..300, body) => Ok(Some(body)),
            (404, _) => Ok(None),
            (status, body) => Err(self.failure(status, &body)),
        }
    }

    fn failure(&self, status: u16, body: &str) -> String {
        format!("{} returned {status}: {body}", self.url)
    }

    fn response(&self) -> Result<(u16, String), String> {
        let mut curl = cmd!("curl --silent --show-error --max-time {TIMEOUT_S} --config -");
        curl.args(["--write-out", "\n%{http_code}"]);
        curl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let output = curl.spawn().and_then(|mut curl| {
            curl.stdin.take().map_or(Ok(()), |mut pipe| pipe.write_all(self.options.as_bytes()))?;
            curl.wait_with_output()
        });
        let (output, url) = (output.map_err(|e| format!("curl: {e}"))?, &self.url);
        if !output.status.success() {
            return Err(format!("{url}: {}", String::from_utf8_lossy(&output.stderr).trim()));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        let (body, status) = text.rsplit_once('\n').unwrap_or_default();
        Ok((status.parse().map_err(|e| format!("{url}: invalid HTTP status: {e}"))?, body.into()))
    }
}

//! JSON-RPC on standard input and output, one message per line. It serves both the protocol
//! versions that start with `initialize` and those in which every request names its version.

use std::collections::HashMap;
use std::io::{self, BufRead, Read};
use std::sync::Arc;

use serde_json::{Value as Json, json};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use super::catalog;
use super::tools::Tools;
use crate::failure::{CliResult, Failure};
use crate::output::{Output, escape};

/// Newest first. The first one has no `initialize`.
const VERSIONS: [&str; 5] = ["2026-07-28", "2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"];
const MAX_MESSAGE_BYTES: usize = 1 << 20;
const MAX_RUNNING_CALLS: usize = 16;

const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const METHOD_NOT_FOUND: i32 = -32601;
const INVALID_PARAMS: i32 = -32602;
const UNSUPPORTED_VERSION: i32 = -32022;

struct Server {
    tools: Arc<Tools>,
    /// Each call ends with its response.
    calls: JoinSet<Json>,
    /// The calls that have been neither answered nor cancelled, by their ids in JSON.
    running: HashMap<String, AbortHandle>,
}

/// Serves until standard input has closed and the running calls have ended.
pub(super) async fn serve(tools: Tools) -> CliResult<()> {
    let (sender, mut lines) = mpsc::channel(1);
    let thread = std::thread::Builder::new().name("kimberlite-input".to_string());
    let started = thread.spawn(move || read_lines(&sender));
    started.map_err(|e| Failure::failed(format!("cannot read standard input: {e}")))?;
    let tools = Arc::new(tools);
    let mut server = Server { tools, calls: JoinSet::new(), running: HashMap::new() };
    let mut out = Output::stdout();
    loop {
        let response = tokio::select! {
            Some(line) = lines.recv() => server.receive(&line),
            Some(ended) = server.calls.join_next() => match ended {
                Ok(response) => server.running.remove(&response["id"].to_string()).map(|_| response),
                Err(error) if error.is_cancelled() => None,
                Err(error) => return Err(Failure::failed(format!("a call failed: {error}"))),
            },
            else => return Ok(()),
        };
        if let Some(response) = response {
            out.line(&escape::json(&response.to_string()))?;
            out.flush()?;
        }
    }
}

/// Of a line that exceeds the limit, only the first byte too many is kept.
fn read_lines(lines: &mpsc::Sender<Vec<u8>>) -> io::Result<()> {
    let mut input = io::stdin().lock();
    loop {
        let mut line = Vec::new();
        (&mut input).take(MAX_MESSAGE_BYTES as u64 + 1).read_until(b'\n', &mut line)?;
        let has_rest = line.len() > MAX_MESSAGE_BYTES && !line.ends_with(b"\n");
        if line.is_empty() || lines.blocking_send(line).is_err() {
            return Ok(());
        }
        if has_rest {
            input.skip_until(b'\n')?;
        }
    }
}

impl Server {
    /// Returns the response, unless the message needs none or starts a call.
    fn receive(&mut self, line: &[u8]) -> Option<Json> {
        if line.len() > MAX_MESSAGE_BYTES {
            let message = format!("the message is larger than {MAX_MESSAGE_BYTES} bytes");
            return Some(error(&Json::Null, INVALID_REQUEST, &message));
        }
        let message: Json = match serde_json::from_slice(line) {
            Ok(message) => message,
            Err(_) if line.trim_ascii().is_empty() => return None,
            Err(e) => return Some(error(&Json::Null, PARSE_ERROR, &e.to_string())),
        };
        let id = message.get("id").filter(|id| id.is_string() || id.is_i64());
        let method = message["method"].as_str().filter(|_| message["jsonrpc"] == "2.0");
        match (id, method) {
            (Some(id), Some(method)) => self.request(id, method, &message["params"]),
            (None, Some(method)) if message.get("id").is_none() => {
                if method == "notifications/cancelled" {
                    self.running.remove(&message["params"]["requestId"].to_string())?.abort();
                }
                None
            }
            _ => {
                let expected = "expected one JSON-RPC 2.0 request, with a string or integer id";
                Some(error(id.unwrap_or(&Json::Null), INVALID_REQUEST, expected))
            }
        }
    }

    fn request(&mut self, id: &Json, method: &str, params: &Json) -> Option<Json> {
        let version = &params["_meta"]["io.modelcontextprotocol/protocolVersion"];
        if !version.is_null() && !VERSIONS.iter().any(|known| version == known) {
            let mut response = error(id, UNSUPPORTED_VERSION, "unsupported protocol version");
            response["error"]["data"] = json!({"requested": version, "supported": VERSIONS});
            return Some(response);
        }
        let (is_stateless, allow_phi) = (version == VERSIONS[0], self.tools.allow_phi);
        let mut result = match method {
            "initialize" => {
                let requested = VERSIONS[1..].iter().find(|it| params["protocolVersion"] == **it);
                json!({
                    "protocolVersion": requested.unwrap_or(&VERSIONS[1]),
                    "serverInfo": server_info(),
                })
            }
            "server/discover" => json!({"supportedVersions": VERSIONS}),
            "ping" => json!({}),
            "tools/list" => json!({"tools": catalog::tools(allow_phi)}),
            "tools/call" => return self.call(id, params, is_stateless),
            _ => return Some(error(id, METHOD_NOT_FOUND, "unknown method")),
        };
        if matches!(method, "initialize" | "server/discover") {
            result["capabilities"] = json!({"tools": {}});
            result["instructions"] = catalog::notice(allow_phi).into();
        }
        if is_stateless && matches!(method, "server/discover" | "tools/list") {
            (result["ttlMs"], result["cacheScope"]) = (0.into(), "private".into());
        }
        Some(success(id, result, is_stateless))
    }

    fn call(&mut self, id: &Json, params: &Json, is_stateless: bool) -> Option<Json> {
        if !catalog::tools(self.tools.allow_phi).iter().any(|it| it["name"] == params["name"]) {
            return Some(error(id, INVALID_PARAMS, "unknown tool; tools/list has the names"));
        }
        let key = id.to_string();
        if self.running.contains_key(&key) {
            return Some(error(id, INVALID_REQUEST, "a running call has this id"));
        }
        let (id, params, tools) = (id.clone(), params.clone(), self.tools.clone());
        // The assistant sees the errors of a tool, and can correct its call.
        let respond = move |outcome: Result<String, String>| {
            let is_error = outcome.is_err();
            let content = json!({"type": "text", "text": outcome.unwrap_or_else(|text| text)});
            success(&id, json!({"content": [content], "isError": is_error}), is_stateless)
        };
        if self.running.len() >= MAX_RUNNING_CALLS {
            return Some(respond(Err(format!(
                "{MAX_RUNNING_CALLS} calls are running; retry later"
            ))));
        }
        let call = async move { respond(tools.call(&params["name"], &params["arguments"]).await) };
        self.running.insert(key, self.calls.spawn(call));
        None
    }
}

fn server_info() -> Json {
    json!({"name": "kimberlite", "version": env!("CARGO_PKG_VERSION")})
}

fn success(id: &Json, mut result: Json, is_stateless: bool) -> Json {
    if is_stateless {
        result["resultType"] = "complete".into();
        result["_meta"] = json!({"io.modelcontextprotocol/serverInfo": server_info()});
    }
    json!({"jsonrpc": "2.0", "id": id, "result": result})
}

fn error(id: &Json, code: i32, message: &str) -> Json {
    json!({"jsonrpc": "2.0", "id": id, "error": {"code": code, "message": message}})
}

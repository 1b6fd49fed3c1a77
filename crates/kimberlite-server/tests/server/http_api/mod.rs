//! The HTTP API, through a minimal client that shows how each response ends.

mod access;
pub mod client;
mod cloud_events;
mod cluster;
mod events;
mod limits;
mod queries;
mod subscriptions;

use kimberlite_client::blocking::Client;
use kimberlite_client::{CallOptions, Config};
use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig};
use kimberlite_wire::Role;
use serde_json::Value;

use self::client::Http;

const ADMIN: &str = "admin-token";
const NONE: CallOptions = CallOptions { timeout_ms: None, min_position: 0, stale: false };
const EVENTS: &str = "streams/visits/events";

/// A server in memory, whose admin may erase. `toml` has further sections.
fn settings(toml: &str) -> ServerConfig {
    let mut settings = ServerConfig::from_toml(toml).unwrap();
    let mut development = ServerConfig::development(ADMIN);
    development.tokens[0].allow_removal = true;
    settings.tokens.extend(development.tokens);
    (settings.listen, settings.tenants) = (development.listen, vec![1, 2]);
    (settings.memory, settings.io_threads) = (true, 1);
    (settings.http.enabled, settings.removal.enabled) = (true, true);
    settings
}

fn start(toml: &str) -> (Server, Http) {
    let server = Server::start(settings(toml)).unwrap();
    let http = Http::new(server.local_addr(), ADMIN);
    (server, http)
}

fn native(server: &Server) -> Client {
    Client::connect(Config::new([server.local_addr().to_string()]).token(ADMIN)).unwrap()
}

/// The section of a token for tenant 1, which is its holder's name followed by `-secret`.
fn token(name: &str, role: Role, options: &str) -> String {
    let secret = format!("{name}-secret");
    let entry = TokenConfig::new(name, role, Tenants::Some(vec![1]), &secret).unwrap();
    format!("[[token]]\n{}{options}\n", toml::to_string(&entry).unwrap())
}

/// One field of each element.
fn column(list: &Value, name: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[name].clone()).collect()
}

/// The committed OpenAPI document is the one that the server generates, and needs no token.
#[test]
fn the_openapi_document_is_current() {
    let (server, _) = start("");
    let served = Http::new(server.local_addr(), "").get("/v1/openapi.json");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/openapi.json");
    if std::env::var_os("KIMBERLITE_WRITE_OPENAPI").is_some() {
        std::fs::write(path, &served.body).unwrap();
    }
    let committed: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    assert!(served.ok() == committed, "run this test with KIMBERLITE_WRITE_OPENAPI=1");
}

/// The document has nothing that client generators mishandle: unions, a choice of media types, or
/// a schema with the name of a constructor or of an operation's response.
#[test]
fn the_openapi_document_is_plain() {
    let document = start("").1.get("/v1/openapi.json").ok();
    assert!(["oneOf", "anyOf"].iter().all(|word| !document.to_string().contains(word)));
    let members = |object: &Value| object.as_object().cloned().unwrap_or_default();
    for (name, _) in members(&document["components"]["schemas"]) {
        assert!(!name.starts_with("New") && !name.ends_with("Response"), "{name}");
    }
    for (_, operation) in members(&document["paths"]).values().flat_map(members) {
        assert!(members(&operation["requestBody"]["content"]).len() <= 1, "{operation}");
        assert_eq!(members(&operation["responses"]["200"]["content"]).len(), 1, "{operation}");
    }
}

/// The API is off unless it is enabled, and an origin must be written as browsers send it.
#[test]
fn the_api_is_opt_in() {
    let server = Server::start(ServerConfig::development(ADMIN)).unwrap();
    assert_eq!(Http::new(server.local_addr(), ADMIN).get("streams").status, 426);
    for origin in ["*", "https://app.example/", "https://App.example", "app.example", "null"] {
        let mut settings = settings("");
        settings.http.allowed_origins = vec![origin.into()];
        assert!(settings.check().unwrap_err().detail.contains("http.allowed_origins[0]"));
    }
}

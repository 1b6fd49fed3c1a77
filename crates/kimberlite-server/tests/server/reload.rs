//! The parts of a reload are independent, and `_audit` records those that took effect.

use kimberlite_proof::Signer;
use kimberlite_server::{Server, ServerConfig, Tenants, TlsConfig, TokenConfig};
use kimberlite_wire::rows::RowBatch;
use kimberlite_wire::{ErrorCode, QueryRequest, Request, Role, Value};

use crate::common::RawClient;

const TOKEN: &str = "secret";
/// Each file, its section, and the option that describes its content.
const PARTS: [(&str, &str, &str); 4] = [
    ("data.keys", "encryption", "encryption.keys"),
    ("ca.pem", "oidc", "oidc.ca_file"),
    ("sign.key", "signing", "signing.keys"),
    ("server.pem", "tls", "tls.certificate_file"),
];

/// A configuration with every kind of key and certificate, and the token of a leaver.
struct Installation {
    directory: tempfile::TempDir,
    settings: ServerConfig,
    /// An OIDC provider that never responds.
    _provider: std::net::TcpListener,
}

impl Installation {
    fn new() -> Installation {
        let directory = tempfile::tempdir().unwrap();
        let provider = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let path = |name| directory.path().join(name);
        let oidc = format!(
            "[oidc]\nissuer = 'http://{}'\naudience = 'db'\nrevoked = ['ann']\n\
             [[oidc.rule]]\nclaims = {{}}\nrole = 'reader'\ntenants = [1]",
            provider.local_addr().unwrap()
        );
        let mut settings = ServerConfig::from_toml(&oidc).unwrap();
        let (certificate_file, key_file) = (path("server.pem"), path("server.key"));
        let development = ServerConfig::development(TOKEN);
        settings.listen = development.listen;
        settings.tokens = development.tokens;
        settings.data_dir = path("data");
        settings.allow_plaintext = true;
        settings.tls = Some(TlsConfig { certificate_file, key_file, client_ca_file: None });
        settings
            .tokens
            .push(TokenConfig::new("leaver", Role::Reader, Tenants::All, "leaver").unwrap());
        settings.oidc.ca_file = path("ca.pem");
        settings.signing.key_file = path("sign.key");
        settings.encryption.key_file = path("data.keys");
        let site = Installation { directory, settings, _provider: provider };
        site.renew(1);
        site
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).unwrap();
    }

    /// Replaces the content of every file.
    fn renew(&self, round: u8) {
        let identity = rcgen::generate_simple_self_signed(["localhost".to_string()]).unwrap();
        self.write("server.pem", &identity.cert.pem());
        self.write("ca.pem", &identity.cert.pem());
        self.write("server.key", &identity.signing_key.serialize_pem());
        self.write("sign.key", &Signer::key_file("clinic", &[round; 32]).unwrap());
        let key = |number| format!("{number}123456789abcdef").repeat(4) + "\n";
        self.write("data.keys", &String::from_iter((1..=round).map(key)));
    }

    fn start(&self) -> Server {
        Server::start(self.settings.clone()).unwrap()
    }
}

pub fn select(server: &Server, sql: String) -> String {
    let request = Request::Query(QueryRequest { sql, ..QueryRequest::default() });
    let (_, payload) = RawClient::open(server.local_addr(), 1, TOKEN).call(&request).unwrap();
    match RowBatch::parse(&payload).unwrap().unwrap().0.cell(0, 0).unwrap().to_value() {
        Value::String(text) => text,
        _ => String::new(),
    }
}

/// Returns a function that lists the values of a field in the records from now on, sorted.
fn watch(server: &Server) -> impl Fn(&Server, &str) -> String + use<> {
    let from = select(server, "SELECT concat(count(*)) FROM _audit".into());
    move |server, field| {
        let values = format!("SELECT data ->> '$.{field}' AS v FROM _audit WHERE id >= {from}");
        let values = values + " AND event NOT GLOB 'trail_*'";
        select(server, format!("SELECT group_concat(v, ' ' ORDER BY v) FROM ({values})"))
    }
}

/// Whichever file is unusable, revocations and all other files take effect.
#[test]
fn a_failing_part_blocks_no_other() {
    for (file, section, option) in PARTS {
        let mut site = Installation::new();
        let server = site.start();
        let (recorded, mut leaver) =
            (watch(&server), RawClient::open(server.local_addr(), 1, "leaver"));
        site.renew(2);
        site.write(file, "unusable");
        site.settings.tokens.pop();
        site.settings.oidc.revoked = vec!["bob".into()];
        assert!(server.reload(&site.settings).unwrap_err().detail.contains(section));
        assert_eq!(leaver.last_error().code, ErrorCode::AuthFailed);
        let others = PARTS.iter().map(|part| part.2).filter(|other| *other != option);
        assert_eq!(recorded(&server, "option"), Vec::from_iter(others).join(" "));
        let fields = ["parts[0]", "token", "oidc.revoked_added[0]", "oidc.revoked_removed[0]"];
        assert_eq!(fields.map(|field| recorded(&server, field)), [section, "leaver", "bob", "ann"]);
    }
}

/// While a key command hangs, its own reload revokes a token and a later one completes. The
/// command's late result does not replace the newer keys.
#[cfg(unix)]
#[test]
fn a_hanging_key_command_blocks_nothing() {
    let mut site = Installation::new();
    let server = site.start();
    let mut leaver = RawClient::open(server.local_addr(), 1, "leaver");
    site.settings.tokens.pop();
    site.write("old.key", &Signer::key_file("clinic", &[9; 32]).unwrap());
    site.write("outage", "");
    let script = "cd \"$0\"; while test -e outage; do sleep 0.05; done; cat old.key";
    let (mut hanging, directory) = (site.settings.clone(), site.directory.path());
    hanging.signing.key_file.clear();
    hanging.signing.key_command =
        ["sh", "-c", script, directory.to_str().unwrap()].map(String::from).into();
    let (done, result) = std::sync::mpsc::channel();
    server.start_reload(&hanging, move |outcome| done.send(outcome).unwrap()).unwrap();
    assert_eq!(leaver.last_error().code, ErrorCode::AuthFailed);
    site.renew(2);
    server.reload(&site.settings).unwrap();
    let keys = server.engine().public_keys();
    std::fs::remove_file(directory.join("outage")).unwrap();
    result.recv().unwrap().unwrap();
    assert_eq!(server.engine().public_keys(), keys);
}

/// A setting that needs a restart is recorded only then, together with the files that changed while
/// the server was stopped. No record contains a key.
#[test]
fn restarts_record_what_takes_effect() {
    let mut site = Installation::new();
    let recorded = watch(&site.start());
    let server = site.start();
    site.settings.removal.enabled = true;
    site.settings.audit.window_ms = 1_000;
    server.reload(&site.settings).unwrap();
    assert_eq!(recorded(&server, "event"), "config_reloaded");
    drop(server);
    site.renew(2);
    let server = site.start();
    let expected = "audit.window_ms encryption.keys oidc.ca_file removal.enabled signing.keys \
                    tls.certificate_file";
    assert_eq!(recorded(&server, "option"), expected);
    let values = recorded(&server, "value");
    assert!(!values.contains("123456789abcdef") && !values.contains("PRIVATE"), "{values}");
}

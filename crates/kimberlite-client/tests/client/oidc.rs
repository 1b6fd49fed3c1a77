//! Single sign-on with npm's oidc-provider. `cargo xtask test oidc` installs it and runs the tests.

use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::{Instant, UNIX_EPOCH};

use kimberlite_client::ErrorCode::{AuthFailed, PermissionDenied};
use kimberlite_client::blocking::Client;
use kimberlite_client::{DataClass, Error};
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{OutputLines, wait_for, wait_until};
use serde_json::{Value, json};

use crate::common::{LONG_MS, NONE, SecureServer, TOKEN, config, connect, expected, stream};
use crate::renewal::{append, receive, text};

const RULES: &str = r#"
[[oidc.rule]]
claims = { groups = "nurses" }
role = "writer"
tenants = [1]

[[oidc.rule]]
claims = { "realm_access.roles" = "analyst" }
role = "reader"
tenants = [1]
grants = ["read@NonPHI:*"]

[[oidc.rule]]
claims = { "https://example.org/staff" = true }
role = "auditor"
tenants = "*"
tenants_claim = "clinics"

[[oidc.rule]]
claims = { scp = "ingest", azp = "hub" }
role = "writer"
tenants = [1]
grants_claim = "may"
service = true

[[oidc.rule]]
claims = { azp = "portal" }
role = "reader"
tenants = [1]
service = true
require_actor = true
"#;

struct Provider {
    child: Child,
    output: OutputLines,
    issuer: Value,
}

impl Provider {
    fn start(tls_files: &[String]) -> Provider {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/oidc/provider.mjs");
        let mut node = Command::new("node");
        node.arg(script).args(tls_files).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = node.spawn().expect("Node is installed");
        let output = OutputLines::new("the OIDC provider", &mut child);
        let mut provider = Provider { child, output, issuer: Value::Null };
        provider.issuer = provider.read();
        provider
    }

    fn read(&mut self) -> Value {
        serde_json::from_str(&self.output.next().expect("the provider responds")).unwrap()
    }

    fn call(&mut self, method: &str, argument: impl Into<Value>) -> Value {
        let line = Value::Array(vec![method.into(), argument.into()]);
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
        self.read()
    }

    /// A token of the nurse `ann`, unless the request has other claims.
    fn token(&mut self, mut request: Value) -> String {
        for (name, value) in [("sub", json!("ann")), ("groups", json!(["nurses"]))] {
            if request["claims"].get(name).is_none() {
                request["claims"][name] = value;
            }
        }
        self.call("token", request).as_str().unwrap().to_string()
    }

    fn settings(&self, options: &str) -> ServerConfig {
        let issuer = &self.issuer;
        let text =
            format!("[oidc]\nissuer = {issuer}\naudience = 'urn:kimberlite'\n{options}\n{RULES}");
        let mut settings = ServerConfig::from_toml(&text).unwrap();
        let development = ServerConfig::development(TOKEN);
        settings.listen = development.listen;
        settings.tokens = development.tokens;
        settings.memory = true;
        settings
    }

    fn server(&self, options: &str) -> Server {
        Server::start(self.settings(options)).unwrap()
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn login(server: &Server, token: &str) -> Result<Client, Error> {
    Client::connect(config(server).token(token).connect_timeout_ms(LONG_MS))
}

fn assert_rejected(server: &Server, token: &str, words: &str) {
    let error = login(server, token).unwrap_err();
    assert!(error.code == AuthFailed && error.detail.contains(words), "{words}: {error}");
}

/// The claims of the common providers select tenants, roles and grants.
#[test]
#[ignore = "needs Node"]
fn claims_select_rights() {
    let mut provider = Provider::start(&[]);
    let server = provider.server("");
    let admin = connect(&server);
    admin.create_stream("visits", DataClass::Phi, &NONE).unwrap();
    stream(&admin, "stock");
    let many = Vec::from_iter((0..500).map(|n| format!("{n:036}")).chain(["nurses".into()]));
    let analyst = json!({ "roles": ["analyst"] });
    for (mut claims, expected) in [
        (json!({ "groups": many, "aud": ["account", "urn:kimberlite"] }), "Writer visits stock"),
        (json!({ "realm_access": analyst }), "Reader stock"),
        (json!({ "https://example.org/staff": true, "clinics": ["1"] }), "Auditor visits stock"),
        (json!({ "scp": "a ingest", "azp": "hub", "may": ["append:v*"] }), "Writer visits"),
        (json!({ "scp": ["ingest"], "azp": "hub" }), "Writer"),
        (json!({ "scp": "ingest", "azp": "hub", "realm_access": analyst }), "Writer stock"),
        (json!({ "https://example.org/staff": true, "clinics": [2] }), "PERMISSION_DENIED"),
        (json!({ "scp": "ingest" }), "PERMISSION_DENIED"),
        (json!({ "groups": "former nurses" }), "PERMISSION_DENIED"),
    ] {
        claims.as_object_mut().unwrap().entry("groups").or_insert(Value::Null);
        let token = provider.token(json!({ "claims": claims }));
        let found = login(&server, &token).map(|client| {
            let role = client.set_token(&token, &NONE).unwrap().role;
            client.list_streams(&NONE).unwrap().iter().fold(role, |all, s| all + " " + &s.name)
        });
        assert_eq!(found.unwrap_or_else(|e| e.code.name().to_string()), expected, "{claims}");
    }
    let sql = "SELECT data ->> '$.oidc.issuer' FROM _audit WHERE data ->> 'event' = 'oidc_changed'";
    assert_eq!(provider.issuer, text(&admin, sql));
}

/// A person is recorded without being named, and cannot claim to be another. A service can.
#[test]
#[ignore = "needs Node"]
fn the_verified_person_is_recorded() {
    let mut provider = Provider::start(&[]);
    let server = provider.server("");
    let ann = login(&server, &provider.token(json!({}))).unwrap();
    let id = ann.create_stream("visits", DataClass::Phi, &NONE).unwrap();
    assert_eq!(append(&ann, id, 0), Ok(0));
    assert_eq!(append(&ann.acting_for("bob", "").unwrap(), id, 1), Err(PermissionDenied));
    let mut claims =
        json!({ "sub": "hub", "scp": "ingest", "azp": "hub", "may": "append:*", "groups": [] });
    let service = login(&server, &provider.token(json!({ "claims": claims }))).unwrap();
    assert_eq!(append(&service.acting_for("bob", "").unwrap(), id, 1), Ok(1));
    claims["groups"] = "nurses".into();
    let both = login(&server, &provider.token(json!({ "claims": claims }))).unwrap();
    assert_eq!(append(&both.acting_for("bob", "").unwrap(), id, 2), Err(PermissionDenied));
    let sql = "SELECT group_concat(written_by || ' ' || acting_for) FROM visits";
    assert_eq!(text(&ann.acting_for("ann", "care").unwrap(), sql), "oidc:ann ann,oidc:hub bob");
    let sql = "SELECT json_extract(data, '$.principal', '$.acting_for', '$.purpose') FROM _audit \
               WHERE data ->> 'event' = 'query_started'";
    assert_eq!(text(&connect(&server), sql), r#"["oidc:ann","ann","care"]"#);
}

/// Impersonation and lapsed tokens are audited by name, but only if the token is authentic and
/// meant for this server.
#[test]
#[ignore = "needs Node"]
fn denied_identities_are_audited() {
    let mut provider = Provider::start(&[]);
    let server = provider.server("revoked = ['leaver', 'framed']");
    let mut token = |claims: Value| provider.token(json!({ "claims": claims }));
    let (ann, framed) = (token(json!({})), token(json!({ "sub": "framed" })));
    let forged = ann.replace(ann.split('.').nth(1).unwrap(), framed.split('.').nth(1).unwrap());
    assert_rejected(&server, &forged, "signature");
    assert_rejected(&server, &token(json!({ "exp": 1, "aud": "other" })), "audience");
    assert_rejected(&server, &token(json!({ "sub": "late", "exp": 1 })), "expired");
    assert_rejected(&server, &token(json!({ "sub": "leaver" })), "revoked");
    let ann = login(&server, &ann).unwrap();
    ann.acting_for("lee", "").unwrap().list_streams(&NONE).unwrap_err();
    let sql = "SELECT group_concat(concat_ws(' ', principal, acting_for, data ->> 'reason', \
               detail LIKE '%lee%')) FROM _audit WHERE event = 'access_refused'";
    let admin = connect(&server);
    // This write follows the records.
    stream(&admin, "visits");
    let expected = "oidc:late lapsed_token 0,oidc:leaver lapsed_token 0,oidc:ann ann 1";
    assert_eq!(text(&admin, sql), expected);
}

/// Whichever other rules match, a service with `require_actor` reads only for a named person, and
/// gains nothing from rules for people.
#[test]
#[ignore = "needs Node"]
fn no_rule_cancels_require_actor() {
    let mut provider = Provider::start(&[]);
    let server = provider.server("");
    let id = stream(&connect(&server), "visits");
    for (group, role) in [("", ""), ("nurses", ""), ("", "analyst"), ("nurses", "analyst")] {
        let claims = json!({ "azp": "portal", "groups": group, "realm_access": { "roles": role } });
        let portal = login(&server, &provider.token(json!({ "claims": claims }))).unwrap();
        assert!(portal.subscribe(id, 0, &NONE).unwrap_err().detail.contains("require_actor"));
        let for_bob = portal.acting_for("bob", "").unwrap();
        for_bob.subscribe(id, 0, &NONE).unwrap();
        assert_eq!(append(&for_bob, id, 0), Err(PermissionDenied));
    }
}

/// Each check rejects a token with a message that names the cause.
#[test]
#[ignore = "needs Node"]
fn invalid_tokens_are_rejected() {
    let mut provider = Provider::start(&[]);
    let algorithms = ["RS256", "RS384", "RS512", "PS256", "PS512", "ES256", "EdDSA"];
    let server = provider.server(&format!("algorithms = {algorithms:?}"));
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    for (claims, words) in [
        (json!({ "exp": now - 31 }), "expired"),
        (json!({ "exp": null }), "aud and exp"),
        (json!({ "aud": null }), "aud and exp"),
        (json!({ "events": { "urn:example:session-revoked": {} } }), "security event"),
        (json!({ "typ": "Refresh" }), "refresh token"),
        (json!({ "nbf": now + 3_600 }), "not valid yet"),
        (json!({ "aud": "account" }), "oidc.audience"),
        (json!({ "aud": [] }), "oidc.audience"),
        (json!({ "iss": "https://example.org" }), "oidc.issuer"),
        (json!({ "sub": "two\nlines" }), "name_claim"),
        (json!({ "typ": "ID" }), "ID token"),
        (json!({ "cnf": { "jkt": "key" } }), "bearer"),
        (json!({ "groups": null, "_claim_names": { "groups": "src1" } }), "too many"),
        (json!({ "scp": "ingest", "azp": "hub", "may": [1] }), "grants claim"),
    ] {
        assert_rejected(&server, &provider.token(json!({ "claims": claims })), words);
    }
    assert_rejected(&server, &provider.token(json!({ "alg": "PS384" })), "oidc.algorithms");
    assert_rejected(&server, &provider.token(json!({ "header": { "nonce": "n" } })), "Graph");
    let mut typed = |typ: &str| provider.token(json!({ "header": { "typ": typ } }));
    for typ in ["logout+jwt", "application/SecEvent+JWT", "dpop+jwt", "token-introspection+jwt"] {
        assert_rejected(&server, &typed(typ), "typ header");
    }
    for typ in ["JWT", "at+JWT", "application/at+jwt"] {
        login(&server, &typed(typ)).unwrap();
    }
    assert_rejected(&server, "opaque", "signed JWT");
    let other = provider.token(json!({ "claims": { "sub": "bob" } }));
    let payload = other.split('.').nth(1).unwrap();
    // The headers are {"alg":"none"} and {"alg":"HS256"}.
    assert_rejected(&server, &format!("eyJhbGciOiJub25lIn0.{payload}."), "signed JWT");
    assert_rejected(&server, &format!("eyJhbGciOiJIUzI1NiJ9.{payload}.AAAA"), "oidc.algorithms");
    for alg in algorithms {
        let token = provider.token(json!({ "alg": alg }));
        login(&server, &token).unwrap();
        let altered = token.replace(token.split('.').nth(1).unwrap(), payload);
        assert_rejected(&server, &altered, "signature is invalid");
    }
}

/// New keys work at once, cached keys bridge an outage, and a withdrawn key ends subscriptions.
#[test]
#[ignore = "needs Node"]
fn keys_rotate_and_outlive_an_outage() {
    let (mut provider, started) = (Provider::start(&[]), Instant::now());
    let (server, old) = (provider.server(""), provider.token(json!({})));
    let client = login(&server, &old).unwrap();
    let subscription = client.subscribe(stream(&client, "visits"), 0, &NONE).unwrap();
    provider.call("setOffline", true);
    provider.call("rotate", false);
    let new = provider.token(json!({}));
    let error = login(&server, &new).unwrap_err();
    assert!(error.is_retryable() && error.detail.contains("cannot fetch"), "{error}");
    server.reload(&provider.settings("")).unwrap();
    login(&server, &old).unwrap();
    provider.call("setOffline", false);
    login(&server, &new).unwrap();
    assert_eq!(subscription.next(None).unwrap_err().code, AuthFailed);
    std::thread::scope(|scope| {
        for _ in 0..30 {
            scope.spawn(|| assert_rejected(&server, &old, "does not publish"));
        }
    });
    let fetches = provider.call("keyFetches", ()).as_u64().unwrap();
    assert!(fetches <= started.elapsed().as_secs() + 1, "{fetches}");
}

/// Keys are not trusted forever during an outage.
#[test]
#[ignore = "needs Node"]
fn cached_keys_expire() {
    let mut provider = Provider::start(&[]);
    let server = provider.server("key_refresh_ms = 1000\nkey_max_age_ms = 2000");
    let token = provider.token(json!({}));
    login(&server, &token).unwrap();
    provider.call("setOffline", true);
    wait_until("the keys expire", || login(&server, &token).is_err());
}

/// Of two subscribers with the same token, the one that renews it continues until it is revoked.
#[test]
#[ignore = "needs Node"]
fn subscriptions_survive_only_with_renewal() {
    let mut provider = Provider::start(&[]);
    let (server, lasting) = (provider.server("leeway_ms = 0"), provider.token(json!({})));
    let id = stream(&connect(&server), "visits");
    // On a slow machine, a token may expire before both have subscribed.
    let ((client, renewed), (_other, expiring)) = wait_for("two subscriptions", || {
        let token = provider.token(json!({ "ttl": 2 }));
        let subscribe = || {
            let client = login(&server, &token).ok()?;
            client.subscribe(id, 0, &NONE).ok().map(|subscription| (client, subscription))
        };
        subscribe().zip(subscribe())
    });
    client.set_token(&lasting, &NONE).unwrap();
    assert_eq!(append(&client, id, 0), Ok(0));
    assert_eq!(wait_for("the expiry", || expiring.next(None).err()).code, AuthFailed);
    assert_eq!(append(&client, id, 1), Ok(1));
    assert_eq!(receive(&renewed, 2), expected(0..2));
    server.reload(&provider.settings("leeway_ms = 0\nrevoked = ['Ann']")).unwrap();
    assert!(renewed.next(None).unwrap_err().detail.contains("oidc.revoked"));
}

/// The provider's certificate is verified.
#[test]
#[ignore = "needs Node"]
fn keys_are_fetched_over_tls() {
    let (own, other) = (SecureServer::start(false), SecureServer::start(false));
    let mut provider = Provider::start(&[own.file("localhost.pem"), own.file("localhost.key")]);
    let token = provider.token(json!({}));
    let trusting =
        |ca: &SecureServer| provider.server(&format!("ca_file = '{}'", ca.file("ca.pem")));
    login(&trusting(&own), &token).unwrap();
    assert!(login(&trusting(&other), &token).unwrap_err().detail.contains("cannot fetch"));
}

/// Unsafe or incomplete settings are rejected. Valid ones need no static token.
#[test]
fn settings_are_validated() {
    let valid = "[oidc]\nissuer = 'https://example.org'\naudience = 'db'\nalgorithms = ['ES256']\n\
                 [[oidc.rule]]\nclaims = { a = 'b' }\nrole = 'reader'\ntenants = [1]";
    let check = |text: &str| ServerConfig::from_toml(text)?.check();
    check(valid).unwrap();
    for (from, to, words) in [
        ("https", "http", "oidc.issuer"),
        ("https://example.org", "", "oidc.issuer"),
        ("'db'", "''", "oidc.audience"),
        ("ES256", "HS256", "oidc.algorithms"),
        ("claims = { a = 'b' }", "", "claims is required"),
        ("{ a =", "{ a.b =", "quote names"),
        ("tenants = [1]", "", "tenants is required"),
        ("[1]", "[1]\ngrant = []", "unknown field `grant`"),
        ("[1]", "[1]\ngrants = ['append:*']", "exceeds the role"),
        ("[1]", "[1]\nallow_removal = true", "needs the role admin"),
    ] {
        let error = check(&valid.replace(from, to)).unwrap_err();
        assert!(error.detail.contains(words), "{error}");
    }
}

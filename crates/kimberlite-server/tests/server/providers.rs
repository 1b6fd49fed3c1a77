//! Several OIDC providers, their key sources, and the token shapes of Cognito and AD FS.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;

use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig};
use kimberlite_wire::ErrorCode::AuthFailed;
use kimberlite_wire::Role;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use crate::common::{RawClient, assert_error};
use crate::http_api::client::Http;
use crate::reload::select;

const MAIN: &str = "https://main.invalid";
const PARTNER: &str = "http://partner.invalid/adfs/services/trust";
const CONFIG: &str = "
[oidc]
issuer = 'https://main.invalid'
audience = 'db'
additional_audiences = ['app']
algorithms = ['EdDSA']
jwks_file = '1.json'
revoked = ['bob']
rule = [
    { claims = { groups = 'nurses' }, role = 'writer', tenants = [1] },
    { claims = {}, role = 'admin', tenants = [2] },
    { claims = {}, role = 'reader', tenants = [1], grants_claim = 'scope' },
]

[oidc_provider.partner]
issuer = 'https://partner.invalid/adfs'
access_token_issuer = 'http://partner.invalid/adfs/services/trust'
audience = 'db'
algorithms = ['EdDSA']
jwks_file = '2.json'
name_claim = 'upn'
fallback_name_claims = ['appid']
revoked = ['retired']

[[oidc_provider.partner.rule]]
claims = {}
role = 'reader'
tenants = [1]
";

fn base64_url(bytes: impl AsRef<[u8]>) -> String {
    let digits = Vec::from_iter(('A'..='Z').chain('a'..='z').chain('0'..='9').chain(['-', '_']));
    let bits = bytes.as_ref().iter().flat_map(|byte| (0..8).rev().map(move |at| (byte >> at) & 1));
    let value = |bits: &[u8]| bits.iter().fold(0, |all, bit| all * 2 + bit) << (6 - bits.len());
    Vec::from_iter(bits).chunks(6).map(|bits| digits[value(bits) as usize]).collect()
}

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn jwks(seed: u8) -> String {
    json!({ "keys": [{ "kty": "OKP", "x": base64_url(key(seed).public_key()) }] }).to_string()
}

/// Like those of AD FS, it has a thumbprint instead of a key id.
fn token(seed: u8, issuer: &str, mut claims: Value) -> String {
    claims["iss"] = issuer.into();
    claims.as_object_mut().unwrap().entry("exp").or_insert(u32::MAX.into());
    let header = json!({ "typ": "JWT", "alg": "EdDSA", "x5t": "AAAA" });
    let text = [header, claims].map(|part| base64_url(part.to_string())).join(".");
    format!("{text}.{}", base64_url(key(seed).sign(text.as_bytes())))
}

fn ann(seed: u8, issuer: &str) -> String {
    token(seed, issuer, json!({ "aud": "db", "sub": "ann", "upn": "ann", "groups": "nurses" }))
}

fn install(config: &str) -> (tempfile::TempDir, ServerConfig) {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in [("1.json", jwks(1)), ("2.json", jwks(2)), ("k.toml", config.into())] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let mut settings = ServerConfig::from_file(&directory.path().join("k.toml")).unwrap();
    let development = ServerConfig::development("secret");
    settings.listen = development.listen;
    settings.tokens = development.tokens;
    settings.memory = true;
    (directory, settings)
}

/// The principal and its role, or why the token is rejected.
fn login(server: &Server, token: &str) -> String {
    let hello = RawClient::connect(server.local_addr()).hello(1, token);
    let role = |number| Role::from_number(number).unwrap();
    hello.map_or_else(|e| e.detail, |hello| format!("{} {:?}", hello.principal, role(hello.role)))
}

/// Keys, audiences, names, rules and revocations each belong to one provider.
#[test]
fn providers_are_never_confused() {
    let server = Server::start(install(CONFIG).1).unwrap();
    let (main, partner) = (|claims| token(1, MAIN, claims), |claims| token(2, PARTNER, claims));
    let cognito = |id, kind| json!({ "sub": "ann", "client_id": id, "token_use": kind });
    let mut bound = cognito("app", "access");
    bound["aud"] = "other".into();
    for (token, expected) in [
        (ann(1, MAIN), "oidc:ann Writer"),
        (ann(2, PARTNER), "oidc.partner:ann Reader"),
        (ann(2, MAIN), "does not publish"),
        (ann(1, PARTNER), "does not publish"),
        (ann(2, "https://partner.invalid/adfs"), "iss claim"),
        (main(json!({ "aud": "db", "sub": "oidc.partner:ann" })), "no valid name"),
        (main(json!({ "aud": "db", "sub": "bob" })), "revoked"),
        (partner(json!({ "aud": "db", "upn": "bob" })), "oidc.partner:bob"),
        (partner(json!({ "aud": "app", "upn": "ann" })), "aud claim lacks"),
        (partner(json!({ "aud": "db", "appid": "ann" })), "oidc.partner[appid]:ann"),
        (partner(json!({ "aud": "db", "upn": "", "appid": "hub" })), "no valid name"),
        (partner(json!({ "aud": "db", "upn": "ann", "appid": "retired" })), "revoked"),
        (main(cognito("app", "access")), "oidc:ann Reader"),
        (main(cognito("other", "access")), "client_id is not"),
        (main(cognito("app", "id")), "aud and exp"),
        (main(bound), "aud claim lacks"),
    ] {
        let found = login(&server, &token);
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

/// An unusable key file keeps its keys; a new one, or a removed provider, closes only that
/// provider's connections. Both are audited.
#[test]
fn providers_reload_independently() {
    let (directory, mut settings) = install(CONFIG);
    let server = Server::start(settings.clone()).unwrap();
    let open = |seed, issuer| RawClient::open(server.local_addr(), 1, &ann(seed, issuer));
    let (mut main, file) = (open(1, MAIN), directory.path().join("2.json"));
    std::fs::write(&file, &jwks(3)[..20]).unwrap();
    assert!(server.reload(&settings).unwrap_err().detail.contains("2.json"));
    let mut old = open(2, PARTNER);
    std::fs::write(&file, jwks(3)).unwrap();
    server.reload(&settings).unwrap();
    assert_eq!(old.last_error().code, AuthFailed);
    let mut new = open(3, PARTNER);
    settings.oidc_providers.clear();
    assert!(server.reload(&settings).unwrap().is_empty());
    assert_eq!(new.last_error().code, AuthFailed);
    main.create_stream("visits");
    let count = |test| select(&server, format!("SELECT concat(count(*)) FROM _audit WHERE {test}"));
    assert_eq!(count("data ->> '$.oidc.provider' = 'partner'"), "2");
    assert_eq!(count("data ->> 'option' = 'oidc.jwks_file'"), "3");
}

/// A provider that a reload adds gets its keys from `jwks_url`, while another one hangs.
#[test]
fn keys_come_from_a_url() {
    let [hanging, working] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let url = |at: &TcpListener| format!("jwks_url = 'http://{}/keys'", at.local_addr().unwrap());
    let config = CONFIG.replace("jwks_file = '1.json'", &url(&hanging));
    let (_, settings) = install(&config.replace("jwks_file = '2.json'", &url(&working)));
    let responder = std::thread::spawn(move || {
        let (mut socket, _) = working.accept().unwrap();
        let lines = BufReader::new(&socket).lines().map(Result::unwrap);
        let request = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        write!(socket, "HTTP/1.0 200 OK\r\n\r\n{}", jwks(2)).unwrap();
        request
    });
    let server = Server::start(ServerConfig::development("secret")).unwrap();
    server.reload(&settings).unwrap();
    assert_eq!(responder.join().unwrap()[0], "GET /keys HTTP/1.1");
    assert_eq!(login(&server, &ann(2, PARTNER)), "oidc.partner:ann Reader");
}

/// Settings that would make a token's provider, keys or principal ambiguous are rejected.
#[test]
fn ambiguous_settings_are_rejected() {
    let assert_invalid = |settings: ServerConfig, words| {
        assert_error(settings.check(), kimberlite_wire::ErrorCode::InvalidArgument, words);
    };
    for (from, to, words) in [
        (PARTNER, MAIN, "issuer of another section"),
        ("provider.partner", "provider.'a:b'", "name must be"),
        ("provider.partner", "provider.''", "name must be"),
        ("partner.rule", "typo.rule", "oidc_provider.typo.issuer"),
        ("appid", "a]:b", "fallback_name_claims"),
        ("jwks_file = '2.json'", "jwks_url = 'http://a.invalid'", "partner.jwks_url"),
        ("name_claim = 'upn'", "jwks_url = 'https://a.invalid'", "both"),
    ] {
        assert_invalid(install(&CONFIG.replace(from, to)).1, words);
    }
    let (_, mut settings) = install(CONFIG);
    settings.tokens[0].name = "oidc.partner[appid]:hub".into();
    assert_invalid(settings, "no token's name may start");
}

/// A revocation that may miss a fallback name gets a warning.
#[test]
fn revocations_with_fallback_names_get_a_warning() {
    let warnings = |config: &str| install(config).1.access_warnings().join("\n");
    assert!(warnings(CONFIG).starts_with("oidc_provider.partner.revoked must list"));
    assert_eq!(warnings(&CONFIG.replace("revoked = ['retired']", "")), "");
}

/// An unusable key file is reported under its own section.
#[test]
fn file_errors_name_the_provider() {
    let (_directory, settings) = install(&CONFIG.replace("'2.json'", "'missing.json'"));
    let error = Server::start(settings).map(drop).unwrap_err();
    assert!(error.detail.contains("oidc_provider.partner.jwks_file"), "{error}");
}

/// `explain-token` shows each rule's result, and succeeds only if the token can connect.
#[test]
fn tokens_are_explained() {
    let auditor = "[[oidc_provider.partner.rule]]\nclaims = {}\nrole = 'auditor'\ntenants = [1, 3]";
    let (directory, _) = install(&format!("{CONFIG}{auditor}"));
    let claims = json!({ "aud": "db", "sub": "ann", "scope": "openid read:labs read:visits" });
    let rules = "rule 1     needs \"nurses\" in groups, which is missing\n\
                 rule 2     is not for tenant 1\nrule 3     matches: reader\n\
                 principal  oidc:ann\nperson     ann\nrole       reader\n\
                 grants     [\"read:labs\", \"read:visits\"]\n";
    for (token, tenant, status, words) in [
        (token(1, MAIN, claims), "1", 0, rules),
        (ann(2, PARTNER), "1", 0, "person     oidc.partner:ann"),
        (ann(2, PARTNER), "1", 0, "rule 2     matches: auditor, which adds no rights"),
        (ann(2, PARTNER), "3", 0, "rule 2     matches: auditor\n"),
        (ann(2, PARTNER), "2", 1, "no role on tenant 2"),
        (ann(2, MAIN), "1", 1, "does not publish"),
    ] {
        let file = directory.path().join("token");
        std::fs::write(&file, &token).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_kimberlite-server"));
        command.args(["explain-token", "-c", "k.toml", "--tenant", tenant]).current_dir(&directory);
        let output = command.stdin(std::fs::File::open(file).unwrap()).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.contains(words) && !text.contains(&token), "{text}");
        assert_eq!(output.status.code(), Some(status), "{text}");
    }
}

/// The HTTP API accepts an access token, whose holder may state a purpose but not another name.
#[test]
fn access_tokens_work_over_http() {
    let server = Server::start(install(&format!("{CONFIG}[http]\nenabled = true")).1).unwrap();
    let mut http = Http::new(server.local_addr(), &ann(1, MAIN));
    let (path, event) = ("streams/visits/events", r#"{"data":1,"create_stream":"PHI"}"#);
    http.post_with(path, &[("Kimberlite-Purpose", "care")], event).ok();
    http.post_with(path, &[("Kimberlite-Acting-For", "bob")], event)
        .problem(403, "PERMISSION_DENIED");
    let stored = http.get(path).ok()["events"][0].take();
    assert!(stored["acting_for"] == "ann" && stored["purpose"] == "care", "{stored}");
    http.token = ann(2, MAIN);
    http.get(path).problem(401, "AUTH_FAILED");
}

/// Outdated tokens of every kind are repeated from one address, in hellos and over HTTP. Valid
/// tokens keep working, the audit trail stays short, and new guesses still reach the limit.
#[test]
fn outdated_tokens_block_nobody() {
    let (_directory, mut settings) = install(&format!("{CONFIG}[http]\nenabled = true"));
    (settings.limits.auth_failures_burst, settings.limits.auth_failures_per_minute) = (5, 1);
    let current = settings.clone();
    settings.tokens.push(TokenConfig::new("old", Role::Writer, Tenants::All, "revoked").unwrap());
    let server = Server::start(settings).unwrap();
    server.reload(&current).unwrap();
    let status = |token: &str| Http::new(server.local_addr(), token).get("streams").status;
    for round in 0..20 {
        let expired = token(1, MAIN, json!({ "aud": "db", "sub": "ann", "exp": 1_000 + round }));
        let (retired_key, other_issuer) = (ann(3, MAIN), ann(1, "https://former.invalid"));
        for outdated in ["webhook", "cron", "revoked", &expired, &retired_key, &other_issuer] {
            let hello = RawClient::connect(server.local_addr()).hello(1, outdated);
            assert_eq!((hello.unwrap_err().code, status(outdated)), (AuthFailed, 401));
        }
        assert_eq!(login(&server, &ann(1, MAIN)), "oidc:ann Writer");
        assert_eq!(status("secret"), 200);
    }
    let sql = "SELECT concat(count(*)) FROM _audit WHERE text LIKE '%lapsed_token%'";
    let records: u32 = select(&server, sql.to_string()).parse().unwrap();
    assert!((2..=40).contains(&records), "{records} records of 80 rejections");
    let statuses = ["a", "b", "c", "d", "secret"].map(status);
    assert!(matches!(statuses, [401, .., 429, 429]), "{statuses:?}");
}

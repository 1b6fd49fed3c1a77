//! Tokens, grants, the audit trail and browser origins.

use std::collections::BTreeSet;
use std::time::SystemTime;

use chrono::{DateTime, SecondsFormat};
use kimberlite_server::Server;
use kimberlite_wire::Role;
use serde_json::json;

use super::client::{Headers, Http, Reply};
use super::{ADMIN, EVENTS, settings, start, token};

/// A request of every route, for the stream `visits`.
const REQUESTS: [(&str, &str, &str, &str); 8] = [
    ("listStreams", "GET", "streams", ""),
    ("createStream", "POST", "streams", r#"{"name":"visits","data_class":"PHI"}"#),
    ("append", "POST", EVENTS, r#"{"data":1}"#),
    ("read", "GET", EVENTS, ""),
    ("readByBody", "POST", "read", r#"{"stream":"visits"}"#),
    ("query", "POST", "query", r#"{"sql":"SELECT text FROM visits"}"#),
    ("subscribe", "GET", "subscribe?until_now=true", ""),
    ("subscribeByBody", "POST", "subscribe", r#"{"until_now":true}"#),
];

fn each_route(http: &mut Http, tenant: u64, headers: Headers<'_>) -> [Reply; 8] {
    let headers = [headers, &[("Content-Type", "application/json")]].concat();
    REQUESTS.map(|(_, method, path, body)| {
        http.call(method, &format!("/v1/tenants/{tenant}/{path}"), &headers, body.as_bytes())
    })
}

fn add_visit(http: &mut Http) {
    http.post(EVENTS, r#"{"subject":"patient/7","data":"asthma","create_stream":"PHI"}"#).ok();
}

/// Every route applies the token's role, grants and tenants, even on a shared connection.
#[test]
fn every_route_applies_rights() {
    let tokens = [
        token("reader", Role::Reader, ""),
        token("auditor", Role::Auditor, ""),
        token("device", Role::Writer, "grants = ['append:visits']"),
        token("lab", Role::Writer, "grants = ['read,create,append:labs']"),
        token("portal", Role::Writer, "require_actor = true"),
    ];
    let (_server, mut http) = start(&tokens.concat());
    add_visit(&mut http);
    let paths = http.get("/v1/openapi.json").ok()["paths"].take();
    let operations =
        paths.as_object().unwrap().values().flat_map(|p| p.as_object().unwrap().values());
    let ids =
        BTreeSet::from_iter(operations.map(|operation| operation["operationId"].as_str().unwrap()));
    assert_eq!(ids, REQUESTS.map(|request| request.0).into());
    for (token, tenant, statuses, may_read) in [
        (ADMIN, 1, [200; 8], true),
        ("reader-secret", 1, [200, 403, 403, 200, 200, 200, 200, 200], true),
        ("auditor-secret", 1, [200, 403, 403, 403, 403, 403, 403, 403], false),
        ("device-secret", 1, [200, 200, 200, 403, 403, 403, 403, 403], false),
        ("lab-secret", 1, [200, 403, 404, 404, 404, 400, 200, 200], false),
        ("portal-secret", 1, [200, 200, 403, 403, 403, 403, 403, 403], false),
        ("portal-secret", 2, [403; 8], false),
        ("wrong", 1, [401; 8], false),
        ("", 1, [401; 8], false),
    ] {
        http.token = token.into();
        let replies = each_route(&mut http, tenant, &[]);
        assert_eq!(replies.each_ref().map(|reply| reply.status), statuses, "{token}: {replies:#?}");
        assert!(
            replies[3..].iter().all(|reply| reply.body.contains("asthma") == may_read),
            "{token}"
        );
        assert!(token != "lab-secret" || !replies[0].body.contains("visits"));
        assert!(tenant != 1 || statuses[0] != 200 || http.connections == 1);
    }
    assert_eq!(http.get("streams").headers["www-authenticate"], "Bearer");
    http.token = "portal-secret".into();
    let replies = each_route(&mut http, 1, &[("Kimberlite-Acting-For", "ann")]);
    assert_eq!(replies.map(|reply| reply.status), [200; 8]);
}

/// Writes and all kinds of reads are attributed to the person and purpose. Denials are recorded.
#[test]
fn requests_are_audited() {
    let (_server, mut http) = start(&token("reader", Role::Reader, ""));
    let actor =
        |purpose| [("Kimberlite-Acting-For", "dr%20M%C3%BCller"), ("Kimberlite-Purpose", purpose)];
    let visit = r#"{"subject":"patient/7","data":1,"create_stream":"PHI"}"#;
    http.post_with(EVENTS, &actor("care"), visit).ok();
    http.token = "reader-secret".into();
    let event = http.call("GET", EVENTS, &actor("read"), b"").ok()["events"][0].take();
    assert!(event["acting_for"] == "dr Müller" && event["purpose"] == "care", "{event}");
    http.post_with("query", &actor("query"), r#"{"sql":"SELECT text FROM visits"}"#).ok();
    http.call("GET", "subscribe?until_now=true", &actor("follow"), b"");
    http.post(EVENTS, r#"{"data":1}"#).problem(403, "PERMISSION_DENIED");
    http.token = ADMIN.into();
    let mut rows = |sql: &str| http.post("query", json!({ "sql": sql })).ok()["rows"].take();
    let seen = rows(
        "SELECT DISTINCT purpose FROM _access WHERE subject = 'patient/7' AND principal = 'reader' \
         AND acting_for = 'dr Müller' ORDER BY 1",
    );
    assert_eq!(seen, json!([["follow"], ["query"], ["read"]]));
    let refused = rows("SELECT principal, operation FROM _audit WHERE event = 'access_refused'");
    assert_eq!(refused, json!([["reader", "append"]]));
}

/// A revoked token ends its subscription, and fails on a connection that had accepted it.
#[test]
fn revocation_takes_effect_at_once() {
    let mut settings = settings(&token("ann", Role::Reader, ""));
    let server = Server::start(settings.clone()).unwrap();
    let [mut ann, mut admin] = ["ann-secret", ADMIN].map(|it| Http::new(server.local_addr(), it));
    let [mut revoked, mut unaffected] = [&ann, &admin].map(|http| http.subscribe("", &[]).0);
    ann.get("streams").ok();
    settings.tokens.retain(|token| token.name != "ann");
    server.reload(&settings).unwrap();
    add_visit(&mut admin);
    revoked.assert_aborted("AUTH_FAILED");
    ann.get("streams").problem(401, "AUTH_FAILED");
    assert_eq!(unaffected.message().json()["data"], "asthma");
}

/// So does a token that expires. A busy machine may need a second attempt with more time.
#[test]
fn expiry_takes_effect_at_once() {
    for lifetime_s in [2, 20] {
        let expires = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() + lifetime_s;
        let expires = DateTime::from_timestamp(expires.cast_signed(), 0).unwrap();
        let expires = format!("expires = {}", expires.to_rfc3339_opts(SecondsFormat::Secs, true));
        let (server, _) = start(&token("ann", Role::Reader, &expires));
        let [mut ann, mut live] = [0, 1].map(|_| Http::new(server.local_addr(), "ann-secret"));
        live.send("GET", "subscribe", &[], b"");
        if live.head().status == 200 && ann.get("streams").status == 200 {
            assert_eq!(live.message().event, "start");
            live.assert_aborted("AUTH_FAILED");
            ann.get("streams").problem(401, "AUTH_FAILED");
            return;
        }
    }
    panic!("the token was never accepted");
}

/// Wrong tokens count against their address, like those in a hello.
#[test]
fn guesses_are_throttled() {
    let (_server, mut http) =
        start("[limits]\nauth_failures_burst = 2\nauth_failures_per_minute = 1");
    for guess in ["one guess", "another"] {
        http.token = guess.into();
        assert_eq!(http.get("streams").status, 401);
    }
    http.token = ADMIN.into();
    let throttled = http.get("streams");
    assert_eq!(throttled.problem(429, "OVERLOADED")["retryable"], true);
    assert!(throttled.headers.contains_key("retry-after"));
}

/// Only listed origins pass a preflight or may read a response, including an error.
#[test]
fn origins_must_be_listed() {
    let (_server, mut http) = start("[http]\nallowed_origins = ['https://app.example']");
    for (origin, is_allowed) in [("https://app.example", true), ("https://app.example.org", false)]
    {
        let headers =
            [("Origin", origin), ("Access-Control-Request-Headers", "authorization,ce-id")];
        let preflight = http.call("OPTIONS", EVENTS, &headers, b"");
        assert_eq!(preflight.status, if is_allowed { 204 } else { 403 });
        assert_eq!(preflight.headers.contains_key("access-control-allow-headers"), is_allowed);
        for reply in [preflight, http.call("GET", EVENTS, &headers[..1], b"")] {
            let allowed = reply.headers.get("access-control-allow-origin");
            assert_eq!(allowed.map(String::as_str), is_allowed.then_some(origin));
        }
    }
}

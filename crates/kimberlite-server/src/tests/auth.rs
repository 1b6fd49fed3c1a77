//! Tokens, roles, tenants, guessing, and reloads.

use std::time::Duration;

use kimberlite_testbed::wait_for;
use kimberlite_wire::{ErrorCode, Role, limit};

use super::common::{RawClient, assert_error};
use super::{Stub, TOKEN, small};
use crate::{ServerConfig, Tenants, TokenConfig};

fn token(name: &str, role: Role, tenants: Tenants, token: &str) -> TokenConfig {
    TokenConfig::new(name, role, tenants, token).unwrap()
}

/// The welcome states the principal, its role on the tenant, and the server's limits.
#[test]
fn the_welcome_names_the_principal() {
    let (server, _) = Stub::server(|config| {
        config.tokens = vec![
            token("alice", Role::Writer, Tenants::Some(vec![1, 2]), "a"),
            token("bob", Role::Reader, Tenants::All, "b"),
        ];
    });
    let cases = [("a", 1, "alice", Role::Writer), ("a", 2, "alice", Role::Writer)];
    for (text, tenant, name, role) in cases.into_iter().chain([("b", 1, "bob", Role::Reader)]) {
        let mut raw = RawClient::connect(server.local_addr());
        let welcome = raw.hello(tenant, text).unwrap();
        assert_eq!((welcome.principal.as_str(), welcome.role), (name, role.number()));
        assert_eq!(welcome.protocol_version, kimberlite_wire::PROTOCOL_VERSION);
        assert_eq!(u64::from(welcome.max_request_bytes), limit::REQUEST_FRAME_BYTES);
        assert_eq!(u64::from(welcome.initial_credit_bytes), limit::INITIAL_CREDIT_BYTES);
        assert_eq!(welcome.log_id, server.engine().log_id());
    }
}

/// A missing token, a wrong one and one that is too long get different errors, and the connection
/// ends.
#[test]
fn wrong_tokens_are_refused() {
    let (server, stub) = Stub::server(|_| {});
    let long = "x".repeat(limit::TOKEN_BYTES as usize + 1);
    let cases = [
        ("", ErrorCode::AuthFailed, "no token"),
        ("Secret", ErrorCode::AuthFailed, "not in this server's configuration"),
        (long.as_str(), ErrorCode::LimitExceeded, "length"),
    ];
    for (text, code, words) in cases {
        let mut raw = RawClient::connect(server.local_addr());
        let result = raw.hello(1, text);
        assert!(text.is_empty() || !format!("{result:?}").contains(text), "{result:?}");
        assert_error(result, code, words);
        assert!(raw.receive().is_none());
    }
    assert_eq!(stub.started(), 0);
}

/// Tenants that the token does not name are denied.
#[test]
fn other_tenants_are_denied() {
    let (server, _) = Stub::server(|config| {
        config.tokens = vec![token("alice", Role::Writer, Tenants::Some(vec![2]), "a")];
    });
    let result = RawClient::connect(server.local_addr()).hello(1, "a");
    assert_error(result, ErrorCode::PermissionDenied, "tenant 1");
}

/// After too many wrong tokens an address has to wait, even with a valid token: otherwise the
/// responses would still reveal which token is valid.
#[test]
fn guessing_is_slowed() {
    let (server, _) = Stub::server(|config| {
        config.limits.auth_failures_burst = 3;
        config.limits.auth_failures_per_minute = 1;
    });
    for guess in ["a", "a", "b", "a", "b", "c"] {
        let result = RawClient::connect(server.local_addr()).hello(1, guess);
        assert_error(result, ErrorCode::AuthFailed, "not in this server's configuration");
    }
    let errors = [TOKEN, "a", "d"]
        .map(|token| RawClient::connect(server.local_addr()).hello(1, token).unwrap_err());
    for error in &errors {
        assert_eq!((error.code, &error.detail), (ErrorCode::Overloaded, &errors[0].detail));
        assert!((1..=60_000).contains(&error.retry_after_ms), "{error:?}");
    }
}

/// A token that was rejected repeatedly is accepted as soon as a reload adds it. Its repeats do not
/// count again after other reloads.
#[test]
fn a_reload_ends_a_repeated_rejection() {
    let mut config = ServerConfig::development(TOKEN);
    (config.limits.auth_failures_burst, config.limits.auth_failures_per_minute) = (2, 1);
    let (server, _) = Stub::server(|start| *start = config.clone());
    let hello = |token| RawClient::connect(server.local_addr()).hello(1, token);
    for _ in 0..3 {
        (0..2).for_each(|_| assert_error(hello("early"), ErrorCode::AuthFailed, "configuration"));
        server.reload(&config).unwrap();
    }
    assert_error(hello("early"), ErrorCode::AuthFailed, "configuration");
    config.tokens.push(token("new", Role::Reader, Tenants::All, "early"));
    server.reload(&config).unwrap();
    assert_eq!(hello("early").unwrap().principal, "new");
}

/// A throttled address may authenticate again after the time that the error names.
#[test]
fn throttling_expires() {
    let (server, _) = Stub::server(|config| {
        config.limits.auth_failures_burst = 3;
        config.limits.auth_failures_per_minute = 60;
    });
    let mut guesses = (0..).map(|number| format!("guess {number}"));
    let error = wait_for("the address is throttled", || {
        let result = RawClient::connect(server.local_addr()).hello(1, &guesses.next()?);
        result.err().filter(|error| error.code == ErrorCode::Overloaded)
    });
    std::thread::sleep(Duration::from_millis(u64::from(error.retry_after_ms) + 20));
    RawClient::open(server.local_addr(), 1, TOKEN);
}

/// A reload accepts new tokens, closes the connections of revoked and changed ones, and leaves the
/// others alone. An invalid configuration changes nothing.
#[test]
fn reload_applies_changed_tokens() {
    let keep = token("keep", Role::Reader, Tenants::Some(vec![1]), "k");
    let change = token("change", Role::Writer, Tenants::Some(vec![1]), "c");
    let start = ServerConfig {
        tokens: vec![keep.clone(), change.clone(), token("gone", Role::Admin, Tenants::All, "g")],
        ..ServerConfig::development(TOKEN)
    };
    let (server, _) = Stub::server(|config| *config = start.clone());
    let mut open = ["k", "c", "g"].map(|text| RawClient::open(server.local_addr(), 1, text));
    let bad = ServerConfig { tokens: Vec::new(), ..start.clone() };
    assert_error(server.reload(&bad), ErrorCode::InvalidArgument, "no token");
    open.iter_mut().for_each(|raw| assert!(raw.call(&small(1)).is_ok()));

    let less = TokenConfig { role: Role::Reader, ..change };
    let new = token("new", Role::Reader, Tenants::Some(vec![1]), "n");
    server.reload(&ServerConfig { tokens: vec![keep, less, new], ..start }).unwrap();
    let [kept, changed, gone] = &mut open;
    for raw in [changed, gone] {
        assert_error(Err::<(), _>(raw.last_error()), ErrorCode::AuthFailed, "revoked");
    }
    kept.call(&small(1)).unwrap();
    RawClient::open(server.local_addr(), 1, "n");
    RawClient::open(server.local_addr(), 1, "c");
    assert!(RawClient::connect(server.local_addr()).hello(1, "g").is_err());
}

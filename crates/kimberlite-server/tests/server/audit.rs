//! What the configuration says about who may do what, and what `_audit` records of it.

use std::net::TcpStream;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig, TokenHash};
use kimberlite_wire::rows::RowBatch;
use kimberlite_wire::{
    DeleteTenantRequest, ErrorCode, QueryRequest, ReleaseHoldRequest, Request, Role, Value,
};

use crate::common::{RawClient, assert_error};

const TOKEN: &str = "secret";

/// An entry as a file has it. The token is the name.
fn token(name: &str, role: Role, tenants: &[u64]) -> TokenConfig {
    let mut entry = TokenConfig::new(name, role, Tenants::Some(tenants.to_vec()), name).unwrap();
    entry.hash = TokenHash::parse(&entry.hash.to_string()).unwrap();
    entry
}

/// Shows the records of tenants 1 and 2 that it has not shown before.
#[derive(Default)]
struct Trails([usize; 2]);

impl Trails {
    fn news(&mut self, server: &Server) -> [Vec<String>; 2] {
        flush(server);
        [0, 1].map(|at| {
            let mut raw = RawClient::open(server.local_addr(), at as u64 + 1, TOKEN);
            let news = records(&mut raw).split_off(self.0[at]);
            self.0[at] += news.len();
            news
        })
    }
}

/// Waits until the records that were queued before are durable.
fn flush(server: &Server) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(server.engine().probe()).unwrap();
}

fn records(raw: &mut RawClient<TcpStream>) -> Vec<String> {
    let sql = "SELECT concat_ws(' ', event, token, data ->> '$.before.role', data ->> 'role', \
               iif(data ->> 'require_actor', 'actor'), data ->> 'value', operation, \
               nullif(principal, 'local')) FROM _audit WHERE event NOT GLOB 'trail_*'";
    let request = Request::Query(QueryRequest { sql: sql.into(), ..QueryRequest::default() });
    let (_, payload) = raw.call(&request).unwrap();
    let Some((batch, _)) = RowBatch::parse(&payload).unwrap() else { return Vec::new() };
    let text = |row| match batch.cell(row, 0).unwrap().to_value() {
        Value::String(text) => text,
        other => panic!("{other:?}"),
    };
    (0..batch.row_count()).map(text).collect()
}

/// A configuration with these tokens beside the admin's, whose hash is new each time.
fn config(tokens: &[&TokenConfig]) -> ServerConfig {
    let mut config = ServerConfig::development(TOKEN);
    config.tenants = vec![1, 2];
    config.tokens.extend(tokens.iter().copied().cloned());
    config
}

/// A reload is recorded in every tenant, and each change of a token in those that it concerns.
#[test]
fn reloads_are_recorded() {
    let (ann, bob) = (token("ann", Role::Writer, &[1]), token("bob", Role::Reader, &[1, 2]));
    let mut config = config(&[&ann, &bob]);
    let (server, mut trails) = (Server::start(config.clone()).unwrap(), Trails::default());
    let (admin, of_bob) = ("token_added development Admin", "token_added bob Reader");
    assert_eq!(
        trails.news(&server),
        [&[admin, "token_added ann Writer", of_bob][..], &[admin, of_bob]]
    );
    let mut reload = |tokens: Vec<TokenConfig>| {
        config.tokens.splice(1.., tokens);
        server.reload(&config).unwrap();
        trails.news(&server).map(|news| {
            assert_eq!(news[0], "config_reloaded");
            news[1..].join(", ")
        })
    };
    assert_eq!(reload(vec![bob.clone(), ann.clone()]), ["", ""]);
    let mut less = ann;
    less.role = Role::Reader;
    less.require_actor = true;
    let mut moved = bob;
    moved.tenants = Tenants::Some(vec![1]);
    let wanted = ["token_changed ann Writer Reader actor", "token_removed bob Reader"];
    assert_eq!(reload(vec![less.clone(), moved.clone()]), wanted);
    let second = token("bob", Role::Writer, &[1]);
    assert_eq!(reload(vec![less.clone(), second, moved]), ["token_added bob Writer", ""]);
    let wanted = ["token_removed bob Reader, token_changed bob Writer Admin", ""];
    assert_eq!(reload(vec![less, token("bob", Role::Admin, &[1])]), wanted);
}

/// An invalid configuration leaves a record, because it may have been meant to revoke a token.
#[test]
fn a_rejected_reload_is_recorded() {
    let (server, mut trails) = (Server::start(config(&[])).unwrap(), Trails::default());
    let mut changed = config(&[]);
    changed.tenants = vec![0];
    server.reload(&changed).unwrap_err();
    kimberlite_testbed::wait_until("the record", || {
        trails.news(&server)[0].iter().any(|record| record == "reload_failed")
    });
}

/// A start records what has changed since the server last ran, and otherwise writes nothing. Nor
/// does a read-only server, whatever its tokens are.
#[test]
fn starts_record_what_has_changed() {
    let (folder, mut trails) = (tempfile::tempdir().unwrap(), Trails::default());
    let mut run = |config: ServerConfig| {
        let data_dir = folder.path().to_path_buf();
        let server = Server::start(config.with_data_dir(data_dir)).unwrap();
        flush(&server);
        let written = server.engine().commit_stats().audit_records.load(Ordering::Relaxed);
        let found = trails.news(&server)[0].join(", ");
        server.shutdown(Duration::ZERO).unwrap();
        (found, written)
    };
    let (ann, bob) = (token("ann", Role::Writer, &[1]), token("bob", Role::Reader, &[1]));
    assert_ne!(run(config(&[&ann, &bob])).1, 0);
    assert_eq!(run(config(&[&ann, &bob])), (String::new(), 0));
    let mut changed = config(&[]);
    changed.read_only = true;
    assert_eq!(run(changed), (String::new(), 0));
    let replaced = token("ann", Role::Writer, &[1]);
    let mut strict = config(&[&replaced]);
    strict.allow_delete_tenant = false;
    let wanted = "token_removed bob Reader, token_changed ann Writer Writer, option_changed false";
    assert_eq!(run(strict).0, wanted);
    let note = folder.path().join(".audited-tokens");
    let digest = replaced.hash.to_string();
    let noted = std::fs::read_to_string(&note).unwrap();
    assert!(digest.split(':').all(|part| !noted.contains(part)), "{noted}");
    std::fs::write(note, "damaged").unwrap();
    assert_eq!(run(config(&[&ann])).0, "token_added development Admin, token_added ann Writer");
}

/// A reload that demands an actor ends the token's connections, so that none goes on without one.
#[test]
fn require_actor_reaches_open_connections() {
    let portal = token("portal", Role::Writer, &[1]);
    let mut config = config(&[&portal]);
    let server = Server::start(config.clone()).unwrap();
    let mut raw = RawClient::open(server.local_addr(), 1, "portal");
    let stream_id = raw.create_stream("visits");
    raw.append(stream_id, &[b"x"]).unwrap();
    config.tokens[1].require_actor = true;
    server.reload(&config).unwrap();
    assert_eq!(raw.last_error().code, ErrorCode::AuthFailed);
    let mut raw = RawClient::open(server.local_addr(), 1, "portal");
    assert_error(raw.append(stream_id, &[b"x"]), ErrorCode::PermissionDenied, "require_actor");
}

/// A forbidden deletion and a known token that tries another tenant are on record. An unknown token
/// has no principal to record.
#[test]
fn refusals_are_recorded() {
    let mut config = config(&[&token("ann", Role::Admin, &[1])]);
    config.allow_delete_tenant = false;
    let server = Server::start(config).unwrap();
    let mut trails = Trails::default();
    trails.news(&server);
    let delete = Request::DeleteTenant(DeleteTenantRequest { tenant_id: 1 });
    let refused = RawClient::open(server.local_addr(), 1, "ann").call(&delete);
    assert_error(refused, ErrorCode::PermissionDenied, "allow_delete_tenant");
    for token in ["ann", "ann", "unknown"] {
        RawClient::connect(server.local_addr()).hello(2, token).unwrap_err();
    }
    let wanted = [["access_refused delete_tenant ann"], ["access_refused hello ann"]];
    assert_eq!(trails.news(&server), wanted);
}

/// Attempts with expired and removed tokens are recorded under their holders' names.
#[test]
fn lapsed_tokens_are_recorded() {
    let entry = toml::to_string(&token("late", Role::Reader, &[1])).unwrap();
    let late = ServerConfig::from_toml(&format!("[[token]]\n{entry}expires = '2020-01-01'"));
    let mut config = config(&[&late.unwrap().tokens[0], &token("leaver", Role::Reader, &[1])]);
    let (server, mut trails) = (Server::start(config.clone()).unwrap(), Trails::default());
    config.tokens.pop();
    (0..2).for_each(|_| drop(server.reload(&config).unwrap()));
    trails.news(&server);
    for token in ["late", "leaver", "leaver", "unknown"] {
        let hello = RawClient::connect(server.local_addr()).hello(1, token);
        assert_error(hello, ErrorCode::AuthFailed, "");
    }
    let expected = ["access_refused hello late", "access_refused hello leaver"];
    assert_eq!(trails.news(&server)[0], expected);
}

/// `allow_removal` applies to its own entry only. Its changes are audited and close connections.
#[test]
fn allow_removal_is_granted_per_entry() {
    let entry = |tenant_id| toml::to_string(&token("dpo", Role::Admin, &[tenant_id])).unwrap();
    let text = format!("[[token]]\n{}[[token]]\n{}allow_removal = true", entry(2), entry(1));
    let readers = ServerConfig::from_toml(&text.replace("admin", "reader")).unwrap();
    assert!(readers.check().unwrap_err().detail.contains("needs the role admin"));
    let listed = ServerConfig::from_toml(&text).unwrap().tokens;
    let mut settings = config(&[&listed[0], &listed[1]]);
    let (server, mut trails) = (Server::start(settings.clone()).unwrap(), Trails::default());
    let granted = "removal_granted dpo Admin".to_string();
    assert_eq!(trails.news(&server).map(|records| records.contains(&granted)), [true, false]);
    let release = Request::ReleaseHold(ReleaseHoldRequest { name: "case".into() });
    let mut raw = RawClient::open(server.local_addr(), 1, "dpo");
    raw.call(&release).unwrap();
    for name in ["dpo", TOKEN] {
        let denied = RawClient::open(server.local_addr(), 2, name).call(&release);
        assert_error(denied, ErrorCode::PermissionDenied, "--allow-removal");
    }
    for token in &mut settings.tokens {
        token.allow_removal = false;
    }
    server.reload(&settings).unwrap();
    assert_eq!(raw.last_error().code, ErrorCode::AuthFailed);
    assert_eq!(trails.news(&server)[0], ["config_reloaded", "removal_revoked dpo Admin"]);
}

/// A record has the fingerprint with which its token was added, and the client's address.
#[test]
fn records_identify_the_token_and_the_peer() {
    let server = Server::start(config(&[&token("eve", Role::Auditor, &[1])])).unwrap();
    let mut raw = RawClient::open(server.local_addr(), 1, "eve");
    records(&mut raw);
    raw.call(&Request::ReleaseHold(ReleaseHoldRequest { name: "case-1".into() })).unwrap_err();
    let sql = "SELECT group_concat(concat_ws(' ', event, peer, data ->> 'hold')) FROM _audit \
               WHERE fingerprint = (SELECT fingerprint FROM _audit WHERE token = 'eve')";
    let request = Request::Query(QueryRequest { sql: sql.into(), ..QueryRequest::default() });
    let (_, payload) = raw.call(&request).unwrap();
    let found = RowBatch::parse(&payload).unwrap().unwrap().0.cell(0, 0).unwrap().to_value();
    let expected = "token_added,trail_read 127.0.0.1,access_refused 127.0.0.1 case-1";
    assert_eq!(found, Value::String(expected.into()));
}

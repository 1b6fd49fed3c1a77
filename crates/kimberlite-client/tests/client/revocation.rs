//! A revoked token is reported as AUTH_FAILED, never as an outage.

use kimberlite_client::blocking::Client;
use kimberlite_client::{At, CallOptions, Config, ErrorCode, EventFilter, ExpectedOffset, Role};
use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig};

use crate::common::cluster::Cluster;
use crate::common::{NONE, TOKEN, events, stream};

const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) \
                       SELECT zeroblob(100000) FROM n";

fn revoke_and_check(servers: &[(&Server, &ServerConfig)]) -> Client {
    let address = servers[0].0.local_addr().to_string();
    let client = Client::connect(Config::new([address]).token(TOKEN)).unwrap();
    let jobs = stream(&client, "jobs");
    let subscription = client.subscribe(jobs, 0, &NONE).unwrap();
    let reader = client.reader("worker", 0, EventFilter::default(), &NONE).unwrap();
    let mut cursor = client.query_cursor(ENDLESS, &[], At::Now, &NONE).unwrap();
    let tokens = vec![TokenConfig::new("other", Role::Admin, Tenants::All, "other").unwrap()];
    for &(server, config) in servers {
        let mut changed = config.clone();
        changed.tokens = tokens.clone();
        server.reload(&changed).unwrap();
    }
    let mut errors = vec![subscription.next(None).err(), reader.next(None).err()];
    errors.push(cursor.find_map(Result::err));
    // These deadlines are shorter than the pauses between handshakes.
    let short = CallOptions::timeout_ms(20);
    for _ in 0..10 {
        errors.push(client.append(jobs, ExpectedOffset::Any, events(0..1), &short).err());
        errors.push(client.list_streams(&short).err());
        errors.push(client.subscribe(jobs, 0, &short).err());
    }
    for (index, error) in errors.into_iter().map(Option::unwrap).enumerate() {
        assert_eq!(error.code, ErrorCode::AuthFailed, "call {index}: {error}");
    }
    client
}

/// The error stays the same after the server has started to throttle the client's handshakes.
#[test]
fn on_a_throttling_server() {
    let mut config = ServerConfig::development(TOKEN);
    (config.limits.auth_failures_burst, config.limits.auth_failures_per_minute) = (1, 30);
    revoke_and_check(&[(&Server::start(config.clone()).unwrap(), &config)]);
}

/// The client also recovers when the token is restored.
#[test] // slow
fn on_a_cluster() {
    let cluster = Cluster::start();
    let servers: Vec<_> = cluster.servers.iter().flatten().zip(&cluster.configs).collect();
    let client = revoke_and_check(&servers);
    for (server, config) in servers {
        server.reload(config).unwrap();
    }
    kimberlite_testbed::wait_until("the token works", || client.list_streams(&NONE).is_ok());
}

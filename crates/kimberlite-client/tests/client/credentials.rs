//! Certificates and tokens that change, expire or differ while clients and servers run.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime};

use kimberlite_client::Config;
use kimberlite_client::blocking::Client;
use kimberlite_server::{Server, ServerConfig, Tenants, TlsConfig, TokenConfig, TokenHash};
use kimberlite_testbed::{reserve_address, wait_for, wait_until, wait_until_free};
use kimberlite_wire::Role;
use rcgen::{CertificateParams, KeyPair};

use crate::common::cluster::Cluster;
use crate::common::{NONE, TOKEN, stream};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// Writes a new self-signed certificate and its key.
fn certify(directory: &Path, name: &str, lifetime: Duration) -> TlsConfig {
    let mut params = CertificateParams::new(["127.0.0.1".to_string()]).unwrap();
    params.not_after = (SystemTime::now() + lifetime).into();
    let key = KeyPair::generate().unwrap();
    let [certificate_file, key_file] =
        ["pem", "key"].map(|kind| directory.join(name).with_extension(kind));
    std::fs::write(&certificate_file, params.self_signed(&key).unwrap().pem()).unwrap();
    std::fs::write(&key_file, key.serialize_pem()).unwrap();
    TlsConfig { certificate_file, key_file, client_ca_file: None }
}

fn trusting(address: &str, tls: &TlsConfig) -> Config {
    let ca_file = tls.certificate_file.display().to_string();
    Config::new([format!("tls://{address}")]).token(TOKEN).tls_ca_file(ca_file)
}

/// A running client picks up a replaced CA or client certificate, and survives an unusable file.
#[test]
fn a_client_reloads_its_tls_files() {
    for replaced in ["server", "client"] {
        let directory = tempfile::tempdir().unwrap();
        let [mut tls, own] = ["server", "client"].map(|name| certify(directory.path(), name, YEAR));
        let address = reserve_address().unwrap();
        let mut options = trusting(&address, &tls);
        if replaced == "client" {
            let [cert, key] = [&own.certificate_file, &own.key_file].map(|p| p.to_str().unwrap());
            options = options.tls_client_cert(cert, key);
            tls.client_ca_file = Some(own.certificate_file.clone());
        }
        let mut config =
            ServerConfig::development(TOKEN).with_data_dir(directory.path().join("data"));
        config.listen = vec![address.clone()];
        config.tls = Some(tls);
        let start = || {
            wait_until_free(&address).unwrap();
            Server::start(config.clone()).unwrap()
        };
        let server = start();
        let client = Client::connect(options).unwrap();
        drop(server);
        certify(directory.path(), replaced, YEAR);
        let server = start();
        client.list_streams(&NONE).expect(replaced);
        std::fs::write(&own.key_file, "partly written").unwrap();
        drop(server);
        let _server = start();
        client.list_streams(&NONE).expect(replaced);
    }
}

/// A leader whose certificate expires steps down and reports why. A reload makes it ready again.
#[test] // slow
fn a_leader_steps_down_when_its_certificate_expires() {
    let mut cluster = Cluster::prepare();
    let valid = certify(cluster.folder.path(), "valid", YEAR);
    for config in &mut cluster.configs {
        // Plaintext lets the test ask who leads. Clients are still redirected to TLS addresses.
        (config.tls, config.allow_plaintext) = (Some(valid.clone()), true);
    }
    cluster.start_all();
    let leader = cluster.leader();
    let (server, config) = (cluster.servers[leader].as_ref().unwrap(), &cluster.configs[leader]);
    let tls = Some(certify(cluster.folder.path(), "expiring", Duration::from_secs(3)));
    let mut changed = config.clone();
    changed.tls = tls;
    server.reload(&changed).unwrap();
    let other = trusting(&cluster.configs[(leader + 1) % 3].listen[0], &valid);
    let client = Client::connect(other).unwrap();
    wait_for("another leader", || {
        let status = client.cluster_status(&NONE).ok()?;
        let expired =
            status.members.iter().find(|member| member.problem.contains("has expired"))?;
        assert_eq!(expired.address, config.cluster.address);
        (![0, expired.member_id].contains(&status.leader_id)).then_some(())
    });
    assert!(!server.is_ready());
    stream(&client, "visits");
    server.reload(config).unwrap();
    wait_until("readiness", || server.is_ready());
}

/// Digests differ if a holder has an additional or a different secret, but not because of order.
#[test] // slow
fn digests_cover_token_hashes() {
    let [old, new] = ["old", "new"].map(|secret| {
        let mut token = TokenConfig::new("ward", Role::Reader, Tenants::All, secret).unwrap();
        token.hash = TokenHash::parse(&token.hash.to_string()).unwrap();
        token
    });
    let cluster = Cluster::start();
    let client = cluster.client(0);
    for (tokens, distinct) in [
        ([vec![&new], vec![&old], vec![&new, &old]], 3),
        ([vec![&old, &new], vec![&new, &old], vec![&new, &old]], 1),
    ] {
        for (number, tokens) in tokens.into_iter().enumerate() {
            let mut config = cluster.configs[number].clone();
            config.tokens.extend(tokens.into_iter().cloned());
            cluster.servers[number].as_ref().unwrap().reload(&config).unwrap();
        }
        wait_for("the expected number of digests", || {
            let members = client.cluster_status(&NONE).ok()?.members;
            let digests: BTreeSet<_> = members.iter().map(|member| member.config_digest).collect();
            (!digests.contains(&0) && digests.len() == distinct).then_some(())
        });
    }
}

/// The cluster's status names a member whose reload has failed, until it succeeds.
#[test]
fn the_status_shows_a_failed_reload() {
    let cluster = Cluster::start();
    let (server, config) = (cluster.servers[1].as_ref().unwrap(), &cluster.configs[1]);
    let client = cluster.client(0);
    let failing = || {
        let mut members = client.cluster_status(&NONE).ok()?.members;
        members.retain(|member| member.problem.contains("failed to reload"));
        Some(Vec::from_iter(members.into_iter().map(|member| member.address)))
    };
    let mut changed = config.clone();
    changed.tenants = vec![0];
    server.reload(&changed).unwrap_err();
    wait_until("the failure", || failing() == Some(vec![config.cluster.address.clone()]));
    server.reload(config).unwrap();
    wait_until("the recovery", || failing() == Some(Vec::new()));
}

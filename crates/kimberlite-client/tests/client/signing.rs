//! Signing keys in embedded addresses and clusters.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, Config, DataClass, Error, ErrorCode, ExpectedOffset, SignedCheckpointOptions,
};
use kimberlite_proof::{Signer, verify_checkpoint, verify_proof};
use kimberlite_testbed::wait_until;
use kimberlite_wire::{EventBatch, limit};

use crate::common::cluster::Cluster;
use crate::common::*;

/// Returns the key file and the public key.
fn new_key(directory: &Path, seed: u8) -> (PathBuf, String) {
    let file = directory.join(format!(".{seed}.key"));
    let text = Signer::key_file("clinic", &[seed; 32]).unwrap();
    std::fs::write(&file, &text).unwrap();
    (file, Signer::parse_list(&text).unwrap()[0].public_key().to_string())
}

fn sign(client: &Client) -> Result<String, Error> {
    client.signed_checkpoint(&SignedCheckpointOptions::default(), &NONE)
}

fn origin(checkpoint: &str) -> &str {
    checkpoint.lines().next().unwrap()
}

/// The clients of an embedded database share the keys that were given last.
#[test]
fn addresses_set_the_keys() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let address = format!("embedded:{}", data.display());
    let with_key = |file: &Path| {
        Client::connect(Config::new([format!("{address}?signing_key_file={}", file.display())]))
    };
    let missing = with_key(&directory.path().join("missing")).unwrap_err();
    assert!(missing.code == ErrorCode::KeyUnavailable && !data.exists(), "{missing}");
    let plain = Client::connect(Config::new([address.clone()])).unwrap();
    assert!(with_key(&new_key(&data, 3).0).unwrap_err().detail.contains("inside"));
    assert_eq!(sign(&plain).unwrap_err().code, ErrorCode::KeyUnavailable);
    for seed in [1, 2] {
        let (file, public_key) = new_key(directory.path(), seed);
        let signed = sign(&with_key(&file).unwrap()).unwrap();
        verify_checkpoint(&signed, &public_key, origin(&signed)).unwrap();
        assert_eq!(sign(&plain).unwrap(), signed);
    }
}

/// The proof of the largest event exceeds a frame, the initial credit and the response limit.
#[test] // slow
fn the_largest_event_can_be_proved() {
    let (directory, server) = (tempfile::tempdir().unwrap(), server());
    let (file, public_key) = new_key(directory.path(), 1);
    let keys = Signer::parse_list(&std::fs::read_to_string(file).unwrap()).unwrap();
    server.engine().set_signing_keys(keys);
    let mut config = config(&server);
    config.options.max_response_bytes = limit::EVENT_BYTES;
    let client = Client::connect(config).unwrap();
    let (id, data) = (stream(&client, "scans"), vec![7; limit::EVENT_BYTES as usize]);
    let batch = EventBatch::from_events([&data]).unwrap();
    client.append(id, ExpectedOffset::Any, batch, &NO_DEADLINE).unwrap();
    let (signed, proof) = (sign(&client).unwrap(), client.prove(id, 0, &NO_DEADLINE).unwrap());
    assert!(verify_proof(&proof, &public_key, origin(&signed)).unwrap().data == data);
}

/// Behind a balancer, a follower relays signing, and serves and audits proofs. The status reveals
/// a member with another key, and a new leader extends the old leader's checkpoint.
#[test] // slow
fn followers_relay_signing_and_serve_proofs() {
    let mut cluster = Cluster::prepare();
    cluster.configs.iter_mut().for_each(|config| config.cluster.behind_balancer = true);
    cluster.start_all();
    let leader = cluster.leader();
    let client = cluster.client((leader + 1) % 3);
    let [(file, public_key), (other, _)] = [1, 2].map(|seed| new_key(cluster.folder.path(), seed));
    for (files, distinct) in [([&file, &file, &other], 2), ([&file; 3], 1)] {
        for (number, file) in files.into_iter().enumerate() {
            let mut settings = cluster.configs[number].clone();
            settings.signing.key_file = file.clone();
            cluster.servers[number].as_ref().unwrap().reload(&settings).unwrap();
        }
        wait_until("the digests reflect the keys", || {
            let members = client.cluster_status(&NONE).unwrap().members;
            let digests = BTreeSet::from_iter(members.iter().map(|member| member.config_digest));
            digests.len() == distinct && !digests.contains(&0)
        });
    }
    let id = client.create_stream("visits", DataClass::Phi, &NONE).unwrap();
    client.append(id, ExpectedOffset::Any, events(0..3), &NONE).unwrap();
    let signed = sign(&client).unwrap();
    // The rejected proof is not audited.
    client.prove(id, 2, &NONE).unwrap_err();
    let accepting = kimberlite_client::ProveOptions::default().allow_other_subjects(true);
    let proof = client.prove_with(id, 2, &accepting, &NONE).unwrap();
    verify_proof(&proof, &public_key, origin(&signed)).unwrap();
    let sql = "SELECT count(*) FROM _audit WHERE operation = 'prove'";
    assert_ne!(client.query(sql, &[], At::Now, &NONE).unwrap().row(0).unwrap().i64(0).unwrap(), 0);
    cluster.servers[leader] = None;
    let since = SignedCheckpointOptions::default().since(signed.as_str());
    assert_ne!(client.signed_checkpoint(&since, &NO_DEADLINE).unwrap(), signed);
}

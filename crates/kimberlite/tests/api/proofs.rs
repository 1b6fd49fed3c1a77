//! Signed checkpoints and proofs of real databases, embedded and over the network.

use kimberlite::blocking::Client;
use kimberlite::{Config, DataClass, ErrorCode, NewEvent, Role, SignedCheckpointOptions};
use kimberlite::{
    ErrorReason, ProveOptions, SetPolicyOptions, VerifyHistoryOptions, verify_checkpoint,
    verify_proof,
};
use kimberlite_server::{Server, ServerConfig, Tenants, TokenConfig};

const KEY_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/proofs/sign.key");
const KEY: &str = include_str!("../../../../test-fixtures/proofs/sign.pub");

fn server() -> Server {
    let mut settings = ServerConfig::development("admin");
    for (name, role) in [("reader", Role::Reader), ("auditor", Role::Auditor)] {
        settings.tokens.push(TokenConfig::new(name, role, Tenants::All, name).unwrap());
    }
    settings.signing.key_file = KEY_FILE.into();
    Server::start(settings).unwrap()
}

fn config(server: &Server, token: &str) -> Config {
    Config::new([server.local_addr().to_string()]).token(token)
}

fn sign(client: &Client) -> String {
    client.signed_checkpoint(&SignedCheckpointOptions::default()).unwrap()
}

fn origin(signed: &str) -> &str {
    signed.lines().next().unwrap()
}

/// A proof returns everything that was written, and a history spans several heads and pages.
#[test] // slow
fn events_and_histories_verify() {
    let server = server();
    let embedded = Config::new([format!("memory:?signing_key_file={KEY_FILE}")]);
    for config in [config(&server, "admin"), embedded] {
        let client = Client::connect(config).unwrap();
        let empty = sign(&client);
        let visits = client.create_stream("visits", DataClass::Phi).unwrap();
        let event = NewEvent::new([0xff]).event_type("t").subject("s").event_id("i").time_ns(-1);
        let doctor = client.acting_for("dr-lee", "treatment").unwrap();
        doctor.append(visits, [event.metadata("{}")]).unwrap();
        for length in (0..300).chain([1 << 20; 5]) {
            client.append(visits, [vec![7; length]]).unwrap();
        }
        let since = SignedCheckpointOptions::default().since(&empty);
        let signed = client.signed_checkpoint(&since).unwrap();
        client.append(visits, ["unsigned"]).unwrap();

        let proven =
            |at: u64| verify_proof(&client.prove(visits, at).unwrap(), KEY, origin(&signed));
        let e = proven(0).unwrap();
        assert_eq!((e.stream_id, e.data), (visits, vec![0xff]));
        assert_eq!([e.event_type, e.subject, e.event_id, e.metadata], ["t", "s", "i", "{}"]);
        assert_eq!([e.acting_for, e.purpose], ["dr-lee", "treatment"]);
        assert_eq!(e.event_time, "1969-12-31T23:59:59.999999999Z");
        assert_eq!([1, 256, 305].map(|at| proven(at).unwrap().data.len()), [0, 255, 1 << 20]);

        let report = client.verify_history(&signed, KEY).unwrap();
        let size = verify_checkpoint(&signed, KEY, origin(&empty)).unwrap().size;
        assert_eq!((report.checkpoint_size, report.unverifiable), (size, vec![]));
        assert!(report.events >= 306 && client.verify_history(&empty, KEY).unwrap().events < 9);
    }
}

/// Events that a role may not read are an error or listed, and a tenant cannot use the checkpoint
/// of another.
#[test]
fn roles_and_tenants() {
    let server = server();
    let [admin, reader, auditor] = ["admin", "reader", "auditor"]
        .map(|token| Client::connect(config(&server, token)).unwrap());
    let visits = admin.create_stream("visits", DataClass::Phi).unwrap();
    admin.append(visits, ["a", "b"].map(|data| NewEvent::new(data).subject("ann"))).unwrap();
    let signed = sign(&auditor);
    let listing = VerifyHistoryOptions::default().allow_unverifiable(true);
    let [all, events, audit] = [&admin, &reader, &auditor]
        .map(|client| client.verify_history_with(&signed, KEY, &listing).unwrap());
    for (client, count) in [(&reader, all.events - 2), (&auditor, 2)] {
        let error = client.verify_history(&signed, KEY).unwrap_err();
        assert_eq!((error.reason(), error.value), (ErrorReason::UnverifiableEvents, count));
    }
    assert_eq!([&all, &events, &audit].map(|report| report.unverifiable.len()), [0, 1, 1]);
    assert_eq!((events.events, audit.events + 2), (2, all.events));
    assert_eq!(audit.unverifiable[0].stream_id, visits);

    admin.create_tenant(11).unwrap();
    let other = Client::connect(config(&server, "admin").tenant(11)).unwrap();
    for error in [
        other.verify_history(&signed, KEY).unwrap_err(),
        other.signed_checkpoint(&SignedCheckpointOptions::default().since(&signed)).unwrap_err(),
        verify_proof(&reader.prove(visits, 0_u64).unwrap(), KEY, origin(&sign(&other)))
            .unwrap_err(),
    ] {
        assert_eq!(error.code, ErrorCode::ProofInvalid, "{error}");
    }
}

/// The ledger and `_audit` are read in several pages.
#[test] // slow
fn many_streams() {
    let client =
        Client::connect(Config::new([format!("memory:?signing_key_file={KEY_FILE}")])).unwrap();
    let mut signed = String::new();
    for number in 1..=1200 {
        let stream = client.create_stream(&format!("s{number}"), DataClass::Phi).unwrap();
        client.append(stream, ["a"]).unwrap();
        // Reading PHI adds a record to `_audit`.
        client.read(stream, kimberlite::Offset::START, 1).unwrap();
        if number % 100 == 0 {
            signed = sign(&client);
        }
    }
    let report = client.verify_history(&signed, KEY).unwrap();
    assert_eq!((report.streams, report.unverifiable), (1201, vec![]));
}

/// A shared block is disclosed only on request. The verifier counts its other subjects once, and
/// each event without one.
#[test]
fn disclosures_are_counted() {
    let address = format!("memory:?allow_removal=true&signing_key_file={KEY_FILE}");
    let client = Client::connect(Config::new([address])).unwrap();
    let visits = client.create_stream("visits", DataClass::Phi).unwrap();
    client.set_policy(&SetPolicyOptions::default().pack_blocks(true)).unwrap();
    let named = ["ann", "bob", "ann", "bob"].map(|subject| NewEvent::new("x").subject(subject));
    client.append(visits, named.into_iter().chain(["y", "z"].map(NewEvent::new))).unwrap();
    let signed = sign(&client);
    let accepting = ProveOptions::default().allow_other_subjects(true);
    for offset in 0..6u64 {
        let error = client.prove(visits, offset).unwrap_err();
        assert_eq!((error.reason(), error.value), (ErrorReason::OtherSubjects, 5));
        let proof = client.prove_with(visits, offset, &accepting).unwrap();
        let proven = verify_proof(&proof, KEY, origin(&signed)).unwrap();
        assert_eq!((proven.other_events, proven.other_subjects), (5, 3));
    }
}

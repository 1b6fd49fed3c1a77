//! Clients that connect on first use.

use kimberlite_client::{CallOptions, Client, Config, ConnectOptions, DataClass, ErrorCode};
use kimberlite_client::{ExpectedOffset, SignedCheckpointOptions, block_on};
use kimberlite_proof::Signer;

use crate::common::proxy::Proxy;
use crate::common::{NO_DEADLINE, NONE, TOKEN, config, connect, events, server, while_pending};

fn unconnected(config: Config) -> Client {
    let options = ConnectOptions::default().connect_on_first_use();
    block_on(Client::connect_with(config, options)).unwrap()
}

/// The client exists while the server is down. A call fails by its deadline, or succeeds as soon
/// as the server is up.
#[test]
fn calls_wait_for_the_server() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    proxy.refuse(true);
    let client = unconnected(Config::new([proxy.address()]).token(TOKEN));
    assert_eq!((proxy.accepted(), client.log_id()), (0, [0; 16]));
    let failed = block_on(client.list_streams(&CallOptions::timeout_ms(50))).unwrap_err();
    assert_eq!(failed.code, ErrorCode::ConnectionFailed, "{failed}");

    let created = client.create_stream("s", DataClass::Phi, &NO_DEADLINE);
    let stream = while_pending(created, || proxy.refuse(false)).unwrap();
    block_on(client.append(stream, ExpectedOffset::Exact(0), events(0..1), &NONE)).unwrap();
    assert_eq!(client.log_id(), connect(&server).log_id());
}

/// A rejected token fails every call without a wait, and bad settings still fail at once.
#[test]
fn rejections_reach_the_calls() {
    let server = server();
    let client = unconnected(config(&server).token("wrong"));
    let rejected = block_on(client.list_streams(&NO_DEADLINE)).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::AuthFailed);

    let options = ConnectOptions::default().connect_on_first_use();
    let unreadable = Config::new(["tls://127.0.0.1:1"]).tls_ca_file("missing.pem");
    for config in [Config::new(["host:port"]), unreadable] {
        let failed = block_on(Client::connect_with(config, options.clone())).unwrap_err();
        assert_eq!(failed.code, ErrorCode::InvalidArgument, "{failed}");
    }
}

/// Closing ends the calls of a client that has never connected.
#[test]
fn closing_ends_waiting_calls() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    proxy.refuse(true);
    let client = unconnected(Config::new([proxy.address()]).token(TOKEN));
    let close = || block_on(client.close(NO_DEADLINE.timeout_ms.unwrap())).unwrap();
    let ended = while_pending(client.list_streams(&NO_DEADLINE), close).unwrap_err();
    assert_eq!(ended.code, ErrorCode::Closed, "{ended}");
}

/// Signing and verifying compare the database's identity, which a first call does not know yet.
#[test]
fn proofs_can_be_the_first_call() {
    let server = server();
    let keys = Signer::parse_list(&Signer::key_file("clinic", &[1; 32]).unwrap()).unwrap();
    let public_key = keys[0].public_key().to_string();
    server.engine().set_signing_keys(keys);
    let options = SignedCheckpointOptions::default();
    let signed = block_on(unconnected(config(&server)).signed_checkpoint(&options, &NONE)).unwrap();

    let proxy = Proxy::start(server.local_addr());
    proxy.refuse(true);
    let client = unconnected(Config::new([proxy.address()]).token(TOKEN));
    let short = CallOptions::timeout_ms(50);
    let failed = block_on(client.verify_history(&signed, &public_key, &short)).unwrap_err();
    assert_eq!(failed.code, ErrorCode::ConnectionFailed, "{failed}");
    let verified = client.verify_history(&signed, &public_key, &NO_DEADLINE);
    while_pending(verified, || proxy.refuse(false)).unwrap();
}

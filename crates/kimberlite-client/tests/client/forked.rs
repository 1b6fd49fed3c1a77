//! Clients in a process that is marked as forked. The C and Python tests fork for real.

use kimberlite_client::blocking::Client;
use kimberlite_client::{Config, ErrorCode, ExpectedOffset, process};
use kimberlite_testbed::in_own_process;

use crate::common::{LONG_MS, NONE, connect, events, memory, server, stream};

/// No inherited client works or hangs, through any backend, and nor does a new embedded one.
#[test]
fn every_call_fails() {
    in_own_process(|| {
        let server = server();
        let clients = [connect(&server), memory()];
        let streams: Vec<_> = clients.iter().map(|client| stream(client, "s")).collect();
        let subscriptions: Vec<_> = clients
            .iter()
            .zip(&streams)
            .map(|(client, s)| client.subscribe(*s, 0, &NONE).expect("subscribes"))
            .collect();
        process::mark_forked();
        for ((client, s), subscription) in clients.iter().zip(&streams).zip(&subscriptions) {
            let codes = [
                client.append(*s, ExpectedOffset::Any, events(0..1), &NONE).map(|_| ()),
                client.read(*s, 0, 1, 0, &NONE).map(|_| ()),
                client.list_streams(&NONE).map(|_| ()),
                subscription.next(None).map(|_| ()),
                client.close(1_000),
                Client::connect(Config::new(["memory:"])).map(|_| ()),
            ]
            .map(|outcome| outcome.expect_err("forked").code);
            assert!(codes.iter().all(|code| *code == ErrorCode::Forked), "{codes:?}");
        }
        drop((clients, subscriptions));
    });
}

/// A child connects again, also to an embedded database if the parent has closed its own.
#[test]
fn new_clients_work() {
    in_own_process(|| {
        let server = server();
        let inherited = connect(&server);
        memory().close(LONG_MS).expect("closes");
        process::mark_forked();
        for client in [connect(&server), memory()] {
            let s = stream(&client, "s");
            client.append(s, ExpectedOffset::Exact(0), events(0..1), &NONE).expect("appends");
            let subscription = client.subscribe(s, 0, &NONE).expect("subscribes");
            assert_eq!(subscription.next(None).expect("delivers").expect("a page").count(), 1);
        }
        assert_eq!(inherited.list_streams(&NONE).expect_err("forked").code, ErrorCode::Forked);
    });
}

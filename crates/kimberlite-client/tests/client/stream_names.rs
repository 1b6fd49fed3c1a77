//! Reads, appends and subscriptions by stream name.

use std::path::Path;
use std::task::{Context, Waker};

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    AppendOptions, Config, DataClass, ErrorCode, EventFilter, PlaceHoldOptions, ReadOptions, Stop,
    SubjectCondition, SubscribeOptions, block_on,
};
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::TIMEOUT;

use crate::common::proxy::Proxy;
use crate::common::*;
use crate::renewal::entry;

fn append(client: &Client, name: &str, number: u64) -> Result<u64, ErrorCode> {
    let appended =
        client.append_named(name, events(number..number + 1), &AppendOptions::default(), &NONE);
    appended.map(|appended| appended.first_offset).map_err(|error| error.code)
}

fn read(client: &Client, name: &str) -> Result<Vec<String>, ErrorCode> {
    let page = client.read_named(name, &ReadOptions::default(), &NONE);
    page.map(|page| texts(&page)).map_err(|error| error.code)
}

/// Every kind of read and append takes a name, on every backend.
#[test]
fn names_work_like_ids() {
    for Backend { client, .. } in &backends() {
        assert_eq!(append(client, "s", 0), Err(ErrorCode::StreamNotFound));
        assert_eq!(read(client, "s"), Err(ErrorCode::StreamNotFound));
        assert_eq!(read(client, ""), Err(ErrorCode::InvalidArgument));
        assert_eq!(read(client, &"s".repeat(256)), Err(ErrorCode::LimitExceeded));
        let [_, id] = ["other", "s"].map(|name| stream(client, name));
        assert_eq!(append(client, "s", 0), Ok(0));
        let guarded = AppendOptions::default().condition(SubjectCondition::new("x", 0u64));
        client.append_named("s", events(1..3), &guarded, &NONE).unwrap();
        let all = ReadOptions::default();
        for options in [all.clone(), all.filter(EventFilter::default()), ReadOptions::backwards()] {
            let by_id = texts(&client.read_with(id, &options, &NONE).unwrap());
            assert_eq!(by_id.len(), 3);
            assert_eq!(texts(&client.read_named("s", &options, &NONE).unwrap()), by_id);
            let pages = client.pages_named("s", options.max_events(1));
            assert_eq!(Vec::from_iter(pages.flat_map(|page| texts(&page.unwrap()))), by_id);
        }
    }
}

/// No call reaches a stream by a name in another case, although the client has cached its id.
#[test]
fn another_case_is_rejected() {
    for Backend { client, name, .. } in &backends() {
        stream(client, "aB");
        assert_eq!(append(client, "aB", 0), Ok(0));
        let (plain, batch) = (AppendOptions::default(), || events(1..2));
        let creating = plain.clone().create_stream(DataClass::NonPhi);
        let hold = PlaceHoldOptions::default().stream_name("Ab");
        for error in [
            client.create_stream("Ab", DataClass::NonPhi, &NONE).unwrap_err(),
            client.stream_by_name("Ab", &NONE).unwrap_err(),
            client.append_named("Ab", batch(), &plain, &NONE).unwrap_err(),
            client.append_named("Ab", batch(), &creating, &NONE).unwrap_err(),
            client.read_named("Ab", &ReadOptions::default(), &NONE).map(drop).unwrap_err(),
            client
                .subscribe_with(SubscribeOptions::stream_named("Ab", 0u64), &NONE)
                .map(drop)
                .unwrap_err(),
            client.place_hold("case", &hold, &NONE).unwrap_err(),
        ] {
            assert_eq!(error.reason(), kimberlite_wire::ErrorReason::NameCaseMismatch, "{name}");
            assert!(error.detail.contains("\"aB\""), "{name}: {error}");
        }
        assert_eq!(read(client, "aB"), Ok(expected(0..1)));
    }
}

/// Concurrent appends by an uncached name and by id commit in call order.
#[test]
fn appends_keep_their_order() {
    let (server, embedded) = (server(), memory());
    for (creator, client) in [(connect(&server), connect(&server)), (embedded.clone(), embedded)] {
        let (id, client) = (stream(&creator, "s"), &client.to_async());
        let start = |n: u64| {
            let mut call = Box::pin(async move {
                let (stop, batch, plain) = (Stop::default(), events(n..n + 1), Default::default());
                match n % 2 {
                    0 => client.append_named(&stop, "s", batch, &plain, &NONE).await,
                    _ => client.append_with(&stop, id, batch, &plain, &NONE).await,
                }
            });
            call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending().then_some(call)
        };
        for call in Vec::from_iter((0..50).filter_map(start)) {
            block_on(call).unwrap();
        }
        assert_eq!(read(&creator, "s"), Ok(expected(0..50)));
    }
}

/// Appends that follow an unfinished creation find its stream, and all commit in call order.
#[test]
fn appends_follow_a_creation() {
    for Backend { client, .. } in &backends() {
        let (old, core) = (stream(client, "old"), &client.to_async());
        let start = |n: u64| {
            let mut call = Box::pin(async move {
                let (stop, batch) = (Stop::default(), events(n / 2..n / 2 + 1));
                let mut options = AppendOptions::default();
                options.create_stream = n.is_multiple_of(6).then_some(DataClass::NonPhi);
                let stream = match n % 4 {
                    1 => "old".into(),
                    3 => old.into(),
                    _ => "new".into(),
                };
                core.append_result(&stop, &stream, batch, &options, &NONE).await
            });
            call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending().then_some(call)
        };
        for call in Vec::from_iter((0..40).filter_map(start)) {
            block_on(call).unwrap();
        }
        assert_eq!(read(client, "new"), Ok(expected(0..20)));
        assert_eq!(read(client, "old"), Ok(expected(0..20)));
    }
}

/// If clients race to create a stream, exactly those with the winning data class append.
#[test]
fn racing_creations_agree() {
    let (server, embedded) = (server(), memory());
    for clients in [[(); 4].map(|()| connect(&server)), [(); 4].map(|()| embedded.clone())] {
        let results = std::thread::scope(|scope| {
            let threads = [0, 1, 2, 3].map(|n: usize| {
                let options = AppendOptions::default().create_stream(DataClass::ALL[n % 2]);
                let client = &clients[n];
                scope.spawn(move || client.append_named("s", events(0..1), &options, &NONE))
            });
            threads.map(|thread| thread.join().unwrap().err().map(|error| error.code))
        });
        let info = clients[0].stream_by_name("s", &NONE).unwrap();
        let lost = |n: u8| (n % 2 != info.data_class).then_some(ErrorCode::StreamExists);
        assert_eq!((results, info.next_offset), ([0, 1, 2, 3].map(lost), 2));
    }
}

/// An append grant is enough to use a name, and a cached name gives a new token no access.
#[test]
fn grants_apply() {
    let mut settings = ServerConfig::development(TOKEN);
    settings.tokens.push(entry("device", "grants = ['append:a']"));
    let server = Server::start(settings).unwrap();
    let client = connect(&server);
    let _ids = ["a", "b"].map(|name| stream(&client, name));
    client.set_token("device", &NONE).unwrap();
    assert_eq!(append(&client, "a", 0), Ok(0));
    assert_eq!(read(&client, "a"), Err(ErrorCode::PermissionDenied));
    assert_eq!(append(&client, "b", 0), Err(ErrorCode::StreamNotFound));
}

/// Tenants share no names, and the cache can rely on a deleted tenant never coming back.
#[test]
fn tenants_are_separate() {
    let mut settings = ServerConfig::development(TOKEN);
    settings.tokens[0].allow_removal = true;
    let server = Server::start(settings).unwrap();
    let one = connect(&server);
    one.create_tenant(2, &NONE).unwrap();
    let two = Client::connect(config(&server).tenant(2)).unwrap();
    let _ids = [stream(&two, "other"), stream(&two, "s"), stream(&one, "s")];
    assert_eq!([append(&one, "s", 1), append(&two, "s", 2)], [Ok(0); 2]);
    assert_eq!([read(&one, "s"), read(&two, "other")], [Ok(expected(1..2)), Ok(vec![])]);
    one.delete_tenant(2, &NONE).unwrap();
    assert_eq!(one.create_tenant(2, &NONE).unwrap_err().code, ErrorCode::InvalidArgument);
    assert_eq!(read(&two, "s"), Err(ErrorCode::TenantNotFound));
}

/// An older copy of the directory gives the cached ids to other streams. No call reaches those, not
/// even an append that was already sent, or the next page of a read.
#[test]
fn a_rollback_reassigns_ids() {
    let start = |directory: &Path| {
        Server::start(ServerConfig::development(TOKEN).with_data_dir(directory)).unwrap()
    };
    let (data, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = start(data.path());
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(Config::new([proxy.address()]).token(TOKEN)).unwrap();
    stream(&client, "kept");
    append(&client, "kept", 0).unwrap();
    server.shutdown(TIMEOUT).unwrap();
    for file in data.path().read_dir().unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }

    let (server, rolled_back) = (start(data.path()), start(copy.path()));
    proxy.retarget(server.local_addr());
    let other = connect(&rolled_back);
    let ids = ["a", "b", "lost"].map(|name| stream(&client, name));
    assert_eq!(["b", "a", "new"].map(|name| stream(&other, name)), ids);
    append(&connect(&server), "a", 0).unwrap();
    let mut pages = client.pages_named("a", ReadOptions::default());
    pages.next().unwrap().unwrap();
    let live = client.subscribe_with(SubscribeOptions::stream_named("b", 0_u64), &NONE).unwrap();

    proxy.black_hole(true);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(append(&client, "a", 1), Ok(0)));
        proxy.wait_until_swallowed();
        proxy.retarget(rolled_back.local_addr());
        proxy.black_hole(false);
        proxy.cut();
    });
    assert_eq!([read(&other, "a"), read(&client, "b")], [Ok(expected(1..2)), Ok(vec![])]);
    assert_eq!(append(&client, "lost", 2), Err(ErrorCode::StreamNotFound));
    assert_eq!(live.next(Some(TIMEOUT)).unwrap_err().code, ErrorCode::StreamNotFound);
    assert_eq!(pages.next().unwrap().unwrap_err().code, ErrorCode::StreamNotFound);
}

/// A subscription takes a name, whether or not it is cached, filtered or from now.
#[test]
fn subscriptions_take_names() {
    for Backend { client, .. } in &backends() {
        let named = |offset: u64| SubscribeOptions::stream_named("s", offset);
        let missing = client.subscribe_with(named(0), &NONE).unwrap_err();
        assert_eq!(missing.code, ErrorCode::StreamNotFound);
        let [_, id] = ["other", "s"].map(|name| stream(client, name));
        append(client, "s", 0).unwrap();
        let kinds = [named(1), named(1).filter(EventFilter::default()), named(0).from_now(true)];
        let opened = kinds.map(|options| client.subscribe_with(options, &NONE).unwrap());
        append(client, "s", 1).unwrap();
        for subscription in opened {
            let page = subscription.next(Some(TIMEOUT)).unwrap().unwrap();
            assert_eq!((subscription.stream(), texts(&page)), (id, expected(1..2)));
        }
    }
}

/// An administrative call finds a recreated stream, but does not make old offsets valid for it.
#[test]
fn an_administrative_call_keeps_offsets_bound_to_their_stream() {
    let mut settings = ServerConfig::development(TOKEN);
    settings.removal.enabled = true;
    for token in &mut settings.tokens {
        token.allow_removal = true;
    }
    let server = Server::start(settings).unwrap();
    let embedded = || Client::connect("memory:recreated?allow_removal=true".into()).unwrap();
    for (client, other) in [(connect(&server), connect(&server)), (embedded(), embedded())] {
        let old = stream(&other, "s");
        append(&other, "s", 0).unwrap();
        assert_eq!(read(&client, "s").unwrap().len(), 1);
        other.erase_stream("request", old, &Default::default(), &NONE).unwrap();
        other.delete_stream(old, &Default::default(), &NONE).unwrap();
        stream(&other, "s");
        append(&other, "s", 1).unwrap();

        let scope = PlaceHoldOptions::default().stream_name("s");
        assert_eq!(client.place_hold("case", &scope, &NONE).unwrap().events, 1);
        let mut stale = AppendOptions::default();
        stale.expected_offset = Some(1);
        let rejected = client.append_named("s", events(2..3), &stale, &NONE).unwrap_err();
        assert_eq!(rejected.code, ErrorCode::StreamNotFound);
        assert_eq!(rejected.detail, "the stream \"s\" was replaced; read it again from its start");
    }
}

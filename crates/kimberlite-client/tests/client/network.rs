//! Networks that fail: dead addresses, cut, slow and silent connections, servers that come back.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::thread;
use std::time::{Duration, Instant};

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    AppendOptions, CallOptions, Config, Error, ErrorCode, EventBatch, ExpectedOffset, Stop,
    StreamId, block_on,
};
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{
    Direction, Filter, Relay, TIMEOUT, reserve_address, wait_for, wait_until,
};

use crate::common::proxy::Proxy;
use crate::common::{
    LONG_MS, NO_DEADLINE, NONE, TOKEN, config, connect, events, expected, server, stream, texts,
    while_pending,
};

fn through(proxy: &Proxy) -> Config {
    let mut config = Config::new([proxy.address()]).token(TOKEN);
    config.options.reconnect_backoff_ms = 10;
    config
}

/// A port without a listener, which no other test gets meanwhile.
fn dead_address() -> String {
    reserve_address().expect("a port")
}

/// All events of a stream as numbers.
fn numbers(client: &Client, s: StreamId) -> Vec<u64> {
    let pages = client.pages(s, 0, 10_000).map(|page| page.expect("a page"));
    pages.flat_map(|page| texts(&page)).map(|text| text.parse().expect("a number")).collect()
}

fn number(n: u64) -> EventBatch {
    EventBatch::from_events([n.to_string()]).expect("fits")
}

/// A dead address is passed over, whichever place it has; where all are dead, each is named with
/// its cause.
#[test]
fn dead_addresses_are_passed_over() {
    let server = server();
    let (dead, alive) = (dead_address(), server.local_addr().to_string());
    for addresses in [[&dead, &alive], [&alive, &dead]] {
        let config = Config::new(addresses.map(String::clone)).token(TOKEN);
        let client = Client::connect(config.connect_timeout_ms(LONG_MS)).expect("one");
        stream(&client, "s");
    }
    let other = dead_address();
    let e = Client::connect(Config::new([dead.clone(), other.clone()])).expect_err("all dead");
    assert_eq!(e.code, ErrorCode::ConnectionFailed);
    assert!([&dead, &other].iter().all(|it| e.detail.matches(it.as_str()).count() == 1), "{e}");
    assert!(e.detail.contains("refused"), "{e}");
}

/// An address that swallows everything costs its share of the time, and the other one is used.
#[test]
fn a_silent_address_is_passed_over() {
    let server = server();
    let hole = Proxy::start(server.local_addr());
    hole.black_hole(true);
    let config = Config::new([hole.address(), server.local_addr().to_string()]).token(TOKEN);
    let client = Client::connect(config.connect_timeout_ms(LONG_MS)).expect("the second answers");
    stream(&client, "s");
    let e = Client::connect(through(&hole).connect_timeout_ms(400)).expect_err("silence");
    assert_eq!(e.code, ErrorCode::ConnectionFailed);
}

/// A server that behaves like PostgreSQL, which says nothing to who begins with anything but its
/// own messages, and other servers, which say something else: the error names each.
#[test]
fn strangers_are_named() {
    let postgres = stranger(|request| match request {
        [0, 0, 0, 8, 4, 0xd2, 0x16, 0x2f] => b"N",
        _ => b"",
    });
    let web = stranger(|_| b"HTTP/1.1 400 Bad Request\r\n\r\n");
    let mysql = stranger(|_| b"\x4a\0\0\0\x0a8.0.36\0");
    let silent = stranger(|_| b"");
    for (address, name) in [
        (postgres.to_string(), "PostgreSQL listens"),
        (format!("tls://{postgres}"), "PostgreSQL listens"),
        (web.to_string(), "a web server listens"),
        (mysql.to_string(), "MySQL listens"),
        (silent.to_string(), "closed the connection"),
    ] {
        let e = Client::connect(Config::new([&address])).expect_err("no Kimberlite");
        assert_eq!(e.code, ErrorCode::ConnectionFailed);
        assert!(e.detail.contains(name), "{address}: {e}");
    }
}

/// Listens, and says this to whatever comes first on a connection, then closes it.
fn stranger(says: fn(&[u8]) -> &'static [u8]) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut first = [0; 8192];
            let len = client.read(&mut first).unwrap_or(0);
            let _ = client.write_all(says(&first[..len]));
        }
    });
    address
}

/// What is open goes silent, as after a laptop's sleep, while new connections work: the next call
/// goes on over a fresh one, well within its deadline, and happens once.
#[test]
fn calls_outlive_a_sleep() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    let mut config = through(&proxy);
    config.options.keepalive_ms = LONG_MS;
    let client = Client::connect(config).expect("connects");
    let s = stream(&client, "s");
    let subscription = client.subscribe(s, 0, &NONE).expect("subscribes");
    client.append(s, ExpectedOffset::Any, number(0), &NONE).expect("done");
    proxy.sleep();
    client.append(s, ExpectedOffset::Any, number(1), &NO_DEADLINE).expect("it is sent again");
    assert_eq!(numbers(&client, s), [0, 1]);
    let mut followed = 0;
    while followed < 2 {
        let page = subscription.next(Some(TIMEOUT)).expect("it goes on");
        followed += texts(&page.expect("in time")).len();
    }
}

/// Wrong tokens and tenants are said at once, and by name.
#[test]
fn refusals_are_final() {
    let server = server();
    let patient = || config(&server).connect_timeout_ms(LONG_MS);
    let e = Client::connect(patient().token("wrong")).expect_err("refused");
    assert_eq!(e.code, ErrorCode::AuthFailed);
    assert!(!e.to_string().contains("wrong"), "a token is in no error: {e}");
    let e = Client::connect(patient().tenant(42)).expect_err("refused");
    assert_eq!(e.code, ErrorCode::TenantNotFound);
}

/// Two listeners of one database are two ways to it; when the one in use goes silent, work goes on
/// through the other.
#[test]
fn fails_over_between_two_ways_to_one_database() {
    let server = server();
    let (one, two) = (Proxy::start(server.local_addr()), Proxy::start(server.local_addr()));
    let mut config = Config::new([one.address(), two.address()]).token(TOKEN);
    config.options.reconnect_backoff_ms = 10;
    config.options.keepalive_ms = 200;
    let client = Client::connect(config).expect("connects");
    let s = stream(&client, "s");
    for n in 0..60 {
        if n == 20 {
            one.cut();
            one.refuse(true);
        }
        if n == 40 {
            one.refuse(false);
            two.black_hole(true);
        }
        let done = client.append(s, ExpectedOffset::Exact(n), number(n), &NONE);
        assert_eq!(done.expect("done").first_offset, n);
    }
    assert_eq!(numbers(&client, s), (0..60).collect::<Vec<_>>());
}

/// A client refuses an address that serves another database, and names both.
#[test]
fn another_database_is_refused() {
    let (one, two) = (server(), server());
    let proxy = Proxy::start(one.local_addr());
    let client = Client::connect(through(&proxy)).expect("connects");
    stream(&client, "s");
    proxy.retarget(two.local_addr());
    proxy.cut();
    let hex = |id: [u8; 16]| id.map(|byte| format!("{byte:02x}")).concat();
    let (own, other) = (hex(client.log_id()), hex(connect(&two).log_id()));
    let options = CallOptions { timeout_ms: Some(400), ..NONE };
    // A call that is sent into the cut may have happened, and one may end before the next hello.
    let e = wait_for("the refusal", || {
        let e = client.list_streams(&options).expect_err("another database");
        let is_named = e.detail.replace('-', "").contains(&other);
        (is_named && e.code == ErrorCode::ClusterUnavailable).then_some(e)
    });
    assert!(e.detail.replace('-', "").contains(&own), "{e}");
}

/// A silent server costs no more than the deadline; an append says that its outcome is unknown, and
/// its key settles it.
#[test]
fn deadlines_fire_in_silence() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(through(&proxy).timeout_ms(LONG_MS)).expect("connects");
    let s = stream(&client, "s");
    client.append(s, ExpectedOffset::Any, number(0), &NONE).expect("done");
    proxy.black_hole(true);
    let options = CallOptions { timeout_ms: Some(300), ..NONE };
    let started = Instant::now();
    let e = client.read(s, 0, 1, 0, &options).expect_err("silence");
    assert_eq!(e.code, ErrorCode::Timeout);
    let waited = started.elapsed();
    assert!(waited >= Duration::from_millis(295), "{waited:?}");
    let e = client.append(s, ExpectedOffset::Any, number(1), &options).expect_err("silence");
    assert_eq!(e.code, ErrorCode::Timeout);
    let key = e.outcome_unknown.expect("it was sent");
    proxy.black_hole(false);
    proxy.cut();
    for _ in 0..2 {
        let done = client.append_with(s, number(1), &AppendOptions::default().key(key), &NONE);
        assert_eq!(done.expect("settled").first_offset, 1);
    }
    assert_eq!(numbers(&client, s), [0, 1]);
}

/// A stopped append ends at once with CANCELLED, and with the key that settles it.
#[test]
fn a_stopped_append_tells_its_key() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(through(&proxy)).expect("connects");
    let s = stream(&client, "s");
    client.append(s, ExpectedOffset::Any, number(0), &NONE).expect("done");
    proxy.black_hole(true);
    let stop = Arc::new(Stop::default());
    let core = client.to_async();
    let any = ExpectedOffset::Any;
    let e = thread::scope(|scope| {
        scope.spawn(|| {
            proxy.wait_until_swallowed();
            stop.request();
        });
        block_on(core.append_until(&stop, None, s, any, number(1), &NO_DEADLINE))
    });
    let e = e.expect_err("stopped");
    assert_eq!(e.code, ErrorCode::Cancelled);
    proxy.black_hole(false);
    proxy.cut();
    let key = e.outcome_unknown.expect("it was sent");
    let done = client
        .append_with(s, number(1), &AppendOptions::default().key(key), &NONE)
        .expect("settled");
    assert_eq!(done.first_offset, 1);
    assert_eq!(numbers(&client, s), [0, 1]);
}

/// Where no server can be reached any more, a call that was not sent says so, within its deadline.
#[test]
fn a_lost_server_is_unavailable() {
    // No other test may take the port after the shutdown.
    let mut settings = ServerConfig::development(TOKEN);
    settings.listen = vec![reserve_address().expect("a port")];
    let server = Server::start(settings).expect("a server starts");
    let client = Client::connect(config(&server).timeout_ms(LONG_MS)).expect("connects");
    let s = stream(&client, "s");
    server.shutdown(Duration::from_secs(1)).expect("it stops");
    let options = CallOptions { timeout_ms: Some(400), ..NONE };
    for _ in 0..2 {
        let e = client.append(s, ExpectedOffset::Any, number(1), &options).expect_err("gone");
        assert_eq!(e.code, ErrorCode::ClusterUnavailable, "{e}");
        assert!(e.is_retryable() && e.outcome_unknown.is_none(), "{e:?}");
    }
    let e = client.subscribe(s, 0, &options).expect_err("gone");
    assert_eq!(e.code, ErrorCode::ClusterUnavailable, "{e}");
}

/// Connections are cut again and again in the middle of frames while several threads append and one
/// subscribes: every append happens once, in each thread's order, and the subscription sees all of
/// it in order, once.
#[test]
fn cuts_lose_and_duplicate_nothing() {
    const THREADS: u64 = 4;
    const EACH: u64 = 150;
    let server = server();
    let proxy = Arc::new(Proxy::start(server.local_addr()));
    let client = Client::connect(through(&proxy)).expect("connects");
    let s = stream(&client, "s");
    let (done, rounds) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let cutter = {
        let (proxy, done, rounds) = (Arc::clone(&proxy), Arc::clone(&done), Arc::clone(&rounds));
        thread::spawn(move || {
            while !done.load(Ordering::SeqCst) {
                thread::sleep(Duration::from_millis(15));
                proxy.cut_after(1 + rounds.fetch_add(1, Ordering::SeqCst) * 7919 % 9000);
            }
        })
    };
    let subscription = client.subscribe(s, 0, &NONE).expect("subscribes");
    let writers: Vec<_> = (0..THREADS)
        .map(|t| {
            let (client, rounds) = (client.clone(), Arc::clone(&rounds));
            thread::spawn(move || {
                for i in 0..EACH {
                    // The writers must not outrun the cutter.
                    wait_until("a cut", || rounds.load(Ordering::SeqCst) >= i / 20);
                    let n = number(t * 1_000_000 + i);
                    client.append(s, ExpectedOffset::Any, n, &NONE).expect("done in the end");
                }
            })
        })
        .collect();
    let mut followed: Vec<u64> = Vec::new();
    while (followed.len() as u64) < THREADS * EACH {
        let page = subscription.next(Some(TIMEOUT)).expect("it outlives cuts");
        let page = page.expect("in time");
        assert_eq!(page.first_offset(), followed.len() as u64);
        followed.extend(texts(&page).iter().map(|text| text.parse::<u64>().expect("a number")));
    }
    writers.into_iter().for_each(|writer| writer.join().expect("no panic"));
    done.store(true, Ordering::SeqCst);
    cutter.join().expect("no panic");
    assert!(proxy.accepted() > 1, "there were cuts");
    proxy.cut_after(0);
    assert_eq!(numbers(&client, s), followed);
    assert_eq!(followed.iter().collect::<BTreeSet<_>>().len() as u64, THREADS * EACH);
    for t in 0..THREADS {
        let own: Vec<u64> = followed.iter().copied().filter(|n| n / 1_000_000 == t).collect();
        assert!(own.is_sorted(), "one thread's appends keep their order");
    }
}

/// A server with its database in this folder.
fn server_in(folder: &Path) -> Server {
    let config = ServerConfig::development(TOKEN).with_data_dir(folder.to_path_buf());
    Server::start(config).expect("a server starts")
}

/// After an older backup was restored, a subscription that had seen more ends, instead of going on
/// with the events that now stand behind its offset.
#[test]
fn a_restored_backup_ends_subscriptions() {
    let folder = tempfile::tempdir().expect("a folder");
    let (data, backup) = (folder.path().join("data"), folder.path().join("backup"));
    let server = server_in(&data);
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(through(&proxy)).expect("connects");
    let s = stream(&client, "s");
    let append = |n| client.append(s, ExpectedOffset::Any, number(n), &NONE).map(drop);
    append(0).expect("done");
    server.shutdown(Duration::from_secs(5)).expect("it stops");
    std::fs::create_dir(&backup).expect("a folder");
    for file in std::fs::read_dir(&data).expect("its files") {
        let file = file.expect("a file");
        std::fs::copy(file.path(), backup.join(file.file_name())).expect("copied");
    }
    let server = server_in(&data);
    proxy.retarget(server.local_addr());
    (1..3).for_each(|n| append(n).expect("done"));
    let subscription = client.subscribe(s, 0, &NONE).expect("subscribes");
    let next = || subscription.next(Some(TIMEOUT));
    let mut seen = 0;
    while seen < 3 {
        seen += texts(&next().expect("no error").expect("in time")).len();
    }
    server.shutdown(Duration::from_secs(5)).expect("it stops");

    let server = server_in(&backup);
    (10..15).for_each(|n| {
        connect(&server).append(s, ExpectedOffset::Any, number(n), &NONE).expect("done");
    });
    proxy.retarget(server.local_addr());
    let error = next().expect_err("another history");
    assert_eq!((error.code, error.value), (ErrorCode::OffsetOutOfRange, 3), "{error}");
    assert!(error.detail.contains("backup"), "{error}");
}

/// A server is stopped and started again, in one folder, in the middle of appends: none is lost,
/// none happens twice, and the client and its subscription go on by themselves.
#[test]
fn a_restarted_server_loses_and_duplicates_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let start = || server_in(folder.path());
    let mut server = start();
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(through(&proxy)).expect("connects");
    let s = stream(&client, "s");
    let subscription = client.subscribe(s, 0, &NONE).expect("subscribes");
    let writer = {
        let client = client.clone();
        thread::spawn(move || {
            for n in 0..300 {
                client.append(s, ExpectedOffset::Exact(n), number(n), &NONE).expect("done");
            }
        })
    };
    for round in 1..=3 {
        wait_until("the writer makes progress", || {
            client.stream_info(s, &NONE).expect("it is there").next_offset >= round * 50
        });
        server.shutdown(Duration::from_millis(50)).expect("it stops");
        server = start();
        proxy.retarget(server.local_addr());
    }
    writer.join().expect("no panic");
    assert_eq!(numbers(&client, s), (0..300).collect::<Vec<_>>());
    let mut followed = Vec::new();
    while followed.len() < 300 {
        let page = subscription.next(Some(TIMEOUT)).expect("it goes on");
        followed.extend(texts(&page.expect("in time")));
    }
    assert_eq!(followed, (0..300).map(|n| n.to_string()).collect::<Vec<_>>());
}

/// Closing completes pending calls with CLOSED at once, also where the server is silent; an append
/// that was sent carries its key, and later calls fail likewise.
#[test]
fn close_completes_pending_calls() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(through(&proxy)).expect("connects");
    let s = stream(&client, "s");
    client.append(s, ExpectedOffset::Any, number(0), &NONE).expect("done");
    let subscription = block_on(client.to_async().subscribe(s, 1, &NONE)).expect("subscribes");
    proxy.black_hole(true);
    let sent = |call| {
        proxy.wait_until_swallowed();
        call
    };
    let any = ExpectedOffset::Any;
    let calls = [
        sent(spawn_with(&client, move |c| c.append(s, any, number(1), &NO_DEADLINE).map(drop))),
        sent(spawn_with(&client, move |c| c.read(s, 0, 1, 0, &NO_DEADLINE).map(drop))),
        sent(spawn_with(&client, move |c| c.subscribe(s, 0, &NO_DEADLINE).map(drop))),
    ];
    let next = while_pending(subscription.next(None), || client.close(LONG_MS).expect("it closes"));
    assert_eq!(next.expect_err("closed").code, ErrorCode::Closed);
    let errors = calls.map(|call| call.join().expect("no panic"));
    assert!(errors.iter().all(|e| e.code == ErrorCode::Closed), "{errors:?}");
    assert!(errors[0].outcome_unknown.is_some());
    assert_eq!(client.list_streams(&NONE).expect_err("closed").code, ErrorCode::Closed);
    client.close(60_000).expect("a second close is fine");
}

fn spawn_with<T>(
    client: &Client,
    call: impl FnOnce(Client) -> Result<T, Error> + Send + 'static,
) -> thread::JoinHandle<Error>
where
    T: std::fmt::Debug,
{
    let client = client.clone();
    thread::spawn(move || call(client).expect_err("closed"))
}

/// Dropping a future cancels its call at the server too: a query that would run for long gives its
/// thread back, so that others are answered at once.
#[test]
fn dropping_a_future_cancels_the_call() {
    // No deadline may stop the queries before the test gives up.
    let mut settings = ServerConfig::development(TOKEN);
    settings.query.timeout_ms = 600_000;
    let server = Server::start(settings).expect("a server starts");
    let client = connect(&server);
    let s = stream(&client, "s");
    client.append(s, ExpectedOffset::Any, events(0..5000), &NONE).expect("done");
    let sql = "SELECT count(*) FROM s a, s b, s c WHERE a.text || b.text || c.text = 'x'";
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.expect("a runtime");
    let slow = client.to_async();
    for _ in 0..4 {
        runtime.block_on(async {
            let query = slow.query(sql, &[], kimberlite_client::At::Now, &NO_DEADLINE);
            let cut = tokio::time::timeout(Duration::from_millis(100), query).await;
            assert!(cut.is_err(), "it runs for long");
        });
    }
    // It follows the cancelled ones, so the server has got them all.
    let quick = client.query("SELECT 1", &[], kimberlite_client::At::Now, &NONE);
    assert_eq!(quick.expect("rows").row_count(), 1);
    wait_for("the end of the queries", || {
        let load = server.engine().load();
        let unfinished = load.queries_running + load.queries_waiting + load.queries_aside;
        (unfinished == 0 && load.query_bytes == 0).then_some(())
    });
}

/// A slow line slows calls but breaks none.
#[test]
fn a_slow_line_breaks_nothing() {
    let server = server();
    let proxy = Proxy::start(server.local_addr());
    let client = Client::connect(through(&proxy)).expect("connects");
    let s = stream(&client, "s");
    client.append(s, ExpectedOffset::Any, events(0..100), &NONE).expect("done");
    proxy.delay_ms(30);
    let threads: Vec<_> = (0..16)
        .map(|_| {
            let client = client.clone();
            thread::spawn(move || {
                let page = client.read(s, 0, 100, 0, &NONE).expect("a page");
                assert_eq!(texts(&page), expected(0..100));
            })
        })
        .collect();
    threads.into_iter().for_each(|t| t.join().expect("no panic"));
}

/// Many calls are in flight at a time: all reach the server before the first answer comes back.
#[test]
fn calls_are_pipelined() {
    let server = server();
    let answers = Arc::new(RwLock::new(()));
    let (target, gate) = (server.local_addr(), Arc::clone(&answers));
    let filter: Filter = Arc::new(move |way, _| way == Direction::Request || gate.read().is_ok());
    let relay = Relay::start(move |_| Some((target, filter.clone()))).expect("a port");
    let config = Config::new([relay.address.to_string()]).token(TOKEN);
    let (client, direct) = (Client::connect(config).expect("connects"), connect(&server));
    let s = stream(&client, "s");
    let append = || client.append(s, ExpectedOffset::Any, number(0), &NONE).expect("done");
    append();
    thread::scope(|scope| {
        let _held = answers.write().expect("no panic");
        (0..16).for_each(|_| drop(scope.spawn(append)));
        wait_until("the arrival of all appends", || {
            direct.stream_info(s, &NONE).expect("it is there").next_offset == 17
        });
    });
}

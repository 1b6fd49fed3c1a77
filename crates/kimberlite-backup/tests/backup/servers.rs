//! Backups of real servers.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kimberlite::{Client, Config, CopyLogRequest, DataClass, ErrorCode, StreamId};
use kimberlite_backup::RestorePoint::Latest;
use kimberlite_backup::*;
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{Direction, Filter, Relay, TIMEOUT, reserve_address};

use crate::common::*;

fn serve(place: &Place, folder: &str, address: &str) -> Server {
    let (data_dir, listen) = (place.path(folder), vec![address.to_owned()]);
    let development = ServerConfig::development("secret");
    let mut config = development.with_data_dir(data_dir);
    config.listen = listen;
    Server::start(config).unwrap()
}

async fn connect(server: &Server) -> (Client, StreamId, Source) {
    let config = Config::new([server.local_addr().to_string()]).token("secret");
    let client = Client::connect(config).await.unwrap();
    let stream = client.create_stream("visits", DataClass::Phi).await.unwrap();
    (client.clone(), stream, Source::server(client).await.unwrap())
}

/// A relay to the server, and the number of bytes that have passed it in either direction.
fn counting_relay(server: &Server) -> (Relay, Arc<AtomicUsize>) {
    let target = server.local_addr();
    let transferred = Arc::<AtomicUsize>::default();
    let counter = transferred.clone();
    let count: Filter = Arc::new(move |_, bytes| {
        counter.fetch_add(bytes, Ordering::SeqCst);
        true
    });
    let relay = Relay::start(move |_| Some((target, count.clone()))).unwrap();
    (relay, transferred)
}

/// Entries longer than a read and than an object arrive whole, and the server learns how far the
/// backup has come.
#[test] // slow
fn the_largest_appends_are_backed_up() {
    let place = Place::new();
    let server = serve(&place, "db", "127.0.0.1:0");
    let report = block_on(async {
        let (client, stream, mut source) = connect(&server).await;
        client.append(stream, vec![vec![7; (8 << 20) - 8]; 2]).await.unwrap();
        let last = client.append(stream, ["small"]).await.unwrap().position;
        let (store, options) = (place.store(), BackupOptions::default());
        let report = back_up(&mut source, &store, options, &mut |_, _| {}).await.unwrap();
        assert!(report.position >= last);
        report
    });
    assert_eq!(server.engine().backup_progress().unwrap().position, report.position);
    let restored = place.restored(Latest).unwrap();
    assert!(restored == entries(&place.path("db"))[..report.position as usize]);
}

/// Expired events cost a backup, its restore and a repair almost no transfer and no space. Clients
/// that do not ask for packed entries get them at full length.
#[test] // slow
fn expired_events_are_neither_sent_nor_stored() {
    const EXPIRED_BYTES: usize = 100 * 30_000;
    let place = Place::new();
    Database::open(&place.path("db")).append(100, 30_000).expire(100);
    let server = serve(&place, "db", "127.0.0.1:0");
    let (relay, transferred) = counting_relay(&server);
    let check_transfer = || {
        let bytes = transferred.swap(0, Ordering::SeqCst);
        assert!((1..EXPIRED_BYTES / 50).contains(&bytes), "{bytes} bytes");
    };
    let check_space = |name: &str| {
        let mut segments = files(&place.path(name));
        segments.retain(|file| file.to_string_lossy().contains("segment-"));
        // The active segment is preallocated.
        segments.pop();
        let bytes: u64 = segments.iter().map(|file| file.metadata().unwrap().len()).sum();
        assert!(bytes < EXPIRED_BYTES as u64 / 50, "{bytes} bytes");
        verified(&place.path(name));
    };
    block_on(async {
        let config = Config::new([relay.address.to_string()]).token("secret");
        let client = Client::connect(config).await.unwrap();
        let mut source = Source::server(client.clone()).await.unwrap();
        back_up(&mut source, &place.store(), Default::default(), &mut |_, _| {}).await.unwrap();
        check_transfer();
        let stored = contents(&place.path("backup")).into_iter().map(|(_, bytes)| bytes.len());
        assert!(stored.sum::<usize>() < EXPIRED_BYTES / 50);

        server.engine().compact_now().unwrap();
        place.copy("db", "damaged");
        std::fs::remove_file(place.path("damaged").join(kimberlite_log::segment_file(9))).unwrap();
        assert_eq!(repair(&place.path("damaged"), &mut source).await.unwrap().len(), 1);
        check_transfer();

        let request = CopyLogRequest { from_index: 1, ..Default::default() };
        assert!(client.copy_log(&request).await.unwrap().1.len() > EXPIRED_BYTES);
    });
    let position = place.restore("restored", Latest).unwrap().position as usize;
    let [restored, damaged, original] = ["restored", "damaged", "db"]
        .map(|name| entries(&place.path(name)).into_iter().take(position).collect::<Vec<_>>());
    assert!(restored == original && damaged == original);
    ["restored", "damaged"].into_iter().for_each(check_space);
}

/// An update needs the entries after the large objects again, but transfers them only once.
#[test]
fn an_update_transfers_the_tail_once() {
    const TAIL_BYTES: usize = 8 * 50_000;
    let place = Place::new();
    Database::open(&place.path("db")).append(18, 50_000);
    let options = BackupOptions { object_bytes: 500_000, ..small() };
    place.back_up_with("db", options).unwrap();
    assert_eq!(place.objects("large").len(), 1);

    let server = serve(&place, "db", "127.0.0.1:0");
    let (relay, transferred) = counting_relay(&server);
    block_on(async {
        let config = Config::new([relay.address.to_string()]).token("secret");
        let mut source = Source::server(Client::connect(config).await.unwrap()).await.unwrap();
        back_up(&mut source, &place.store(), options, &mut |_, _| {}).await.unwrap();
    });
    let bytes = transferred.load(Ordering::SeqCst);
    assert!((TAIL_BYTES..2 * TAIL_BYTES).contains(&bytes), "{bytes} bytes");
    place.verify().unwrap();
}

/// A follower keeps up, outlasts a store that is away, and stops when its server comes back with
/// another history.
#[test]
fn a_follower_outlasts_outages_but_not_another_history() {
    let place = Place::new();
    Database::open(&place.path("db")).append(3, 10);
    place.copy("db", "fork");
    Database::open(&place.path("fork")).append(200, 10);
    let address = reserve_address().unwrap();
    let server = serve(&place, "db", &address);
    let reported = tokio::sync::Notify::new();
    let until = async |condition: &dyn Fn() -> bool| {
        while !condition() {
            reported.notified().await;
        }
    };
    let (stored, errors) = (Cell::new(0), Cell::new(0));
    // The store goes and comes in two steps each, between which it looks deleted. So that happens
    // while the follower reports, and cannot look.
    let (is_leaving, is_returning) = (Cell::new(false), Cell::new(false));
    let mut observe = |state: Result<BackupReport, &kimberlite::Error>| {
        reported.notify_one();
        match state {
            Ok(report) => stored.set(report.position),
            Err(_) => errors.set(errors.get() + 1),
        }
        if is_leaving.take() {
            std::fs::rename(place.path("backup"), place.path("away")).unwrap();
            std::fs::write(place.path("backup"), "not a folder").unwrap();
        }
        if is_returning.take() {
            std::fs::remove_file(place.path("backup")).unwrap();
            std::fs::rename(place.path("away"), place.path("backup")).unwrap();
        }
    };
    let ended = block_on(async {
        let (client, stream, mut source) = connect(&server).await;
        let append = async || client.append(stream, [[1; 9000]]).await.unwrap().position;
        let story = async {
            for _ in 0..20 {
                let position = append().await;
                until(&|| stored.get() >= position).await;
            }
            until(&|| stored.get() == server.engine().position()).await;
            is_leaving.set(true);
            append().await;
            until(&|| !is_leaving.get()).await;
            let (position, before) = (append().await, errors.get());
            until(&|| errors.get() > before + 1).await;
            assert!(server.engine().backup_progress().unwrap().position < position);
            is_returning.set(true);
            until(&|| stored.get() >= position).await;
            server.shutdown(Duration::from_secs(1)).unwrap();
            let _fork = serve(&place, "fork", &address);
            std::future::pending::<()>().await;
        };
        let store = place.store();
        tokio::select! {
            ended = follow(&mut source, &store, small(), &mut observe) => ended,
            _ = tokio::time::timeout(TIMEOUT, story) => panic!("stuck at {stored:?}"),
        }
    });
    assert_refused(ended, ErrorCode::OffsetMismatch, "another history");
    assert!(entries(&place.path("db")).starts_with(&place.restored(Latest).unwrap()));
}

/// One entry may take longer than the client's timeout while it keeps arriving, but not once its
/// transfer has stalled.
#[test] // slow
fn the_timeout_follows_progress() {
    let place = Place::new();
    let server = serve(&place, "db", "127.0.0.1:0");
    let (address, allowance) = (server.local_addr(), Arc::new(AtomicUsize::new(1 << 20)));
    let left = allowance.clone();
    // About 2 MB/s, until the allowance is used up.
    let throttle: Filter = Arc::new(move |direction, bytes| {
        std::thread::sleep(Duration::from_micros(bytes as u64 / 2));
        let take = |left: usize| left.checked_sub(bytes);
        while direction == Direction::Answer
            && left.try_update(Ordering::SeqCst, Ordering::SeqCst, take).is_err()
        {
            std::thread::sleep(Duration::from_millis(10));
        }
        true
    });
    let relay = Relay::start(move |_| Some((address, throttle.clone()))).unwrap();
    block_on(async {
        let (client, stream, _) = connect(&server).await;
        let last = client.append(stream, [vec![7; 7 << 20]]).await.unwrap().position;
        let mut config = Config::new([relay.address.to_string()]).token("secret");
        config.options.timeout_ms = 2_000;
        let mut source = Source::server(Client::connect(config).await.unwrap()).await.unwrap();
        let (store, options) = (place.store(), BackupOptions::default());
        let stalled = back_up(&mut source, &store, options, &mut |_, _| {}).await;
        assert_eq!(stalled.unwrap_err().code, ErrorCode::Timeout);
        allowance.store(usize::MAX, Ordering::SeqCst);
        let report = back_up(&mut source, &store, options, &mut |_, _| {}).await.unwrap();
        assert!(report.position >= last);
    });
}

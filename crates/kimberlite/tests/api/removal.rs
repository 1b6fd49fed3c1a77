//! Erasure and expiry as clients see them, embedded and over the network.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kimberlite::blocking::Client;
use kimberlite::*;
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{TIMEOUT, wait_until};

const KEY_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/proofs/sign.key");
const KEY: &str = include_str!("../../../../test-fixtures/proofs/sign.pub");

fn server() -> Server {
    let mut settings = ServerConfig::development("admin");
    settings.removal.enabled = true;
    for token in &mut settings.tokens {
        token.allow_removal = true;
    }
    settings.signing.key_file = KEY_FILE.into();
    Server::start(settings).unwrap()
}

fn clients(server: &Server) -> [Client; 2] {
    let embedded = Config::new([format!("memory:?allow_removal&signing_key_file={KEY_FILE}")]);
    [Config::new([server.local_addr().to_string()]).token("admin"), embedded]
        .map(|config| Client::connect(config).unwrap())
}

fn visit(client: &Client, name: &str, subjects: &str) -> StreamId {
    let stream = client.create_stream(name, DataClass::Phi).unwrap();
    client.append(stream, subjects.split(' ').map(|s| NewEvent::new(s).subject(s))).unwrap();
    stream
}

fn expire_all(client: &Client, stream: StreamId) {
    let policy = SetPolicyOptions::default().stream(stream);
    client.set_policy(&policy.clone().expire_after(Duration::from_millis(1))).unwrap();
    let end = client.stream_info(stream).unwrap().next_offset;
    wait_until("the events are due", || {
        client.expire(&ExpireOptions::default()).unwrap().ranges.iter().any(|r| r.end_offset == end)
    });
    client.set_policy(&policy.replace(true)).unwrap();
}

fn offsets(ranges: &[EventRange]) -> Vec<(StreamId, u64, u64)> {
    ranges.iter().map(|range| (range.stream_id, range.first_offset, range.end_offset)).collect()
}

/// Histories verify before and after compaction, and list every removal. Local verification fails.
#[test]
fn the_remaining_history_verifies() {
    let server = server();
    for (client, is_embedded) in clients(&server).into_iter().zip([false, true]) {
        let sign = || client.signed_checkpoint(&SignedCheckpointOptions::default()).unwrap();
        client.set_policy(&SetPolicyOptions::default().prefix("packed").pack_blocks(true)).unwrap();
        let [own, packed, old] = ["own", "packed", "old"].map(|name| visit(&client, name, "a b"));
        let before = sign();
        expire_all(&client, visit(&client, "old", "unsigned"));
        visit(&client, "old", "c");
        let receipt = client.erase_subject("r-1", "a", &Default::default()).unwrap();
        let proven = verify_proof(&receipt.proof, KEY, before.lines().next().unwrap()).unwrap();
        assert_eq!(proven.other_events, 0);
        assert!(String::from_utf8(proven.data).unwrap().contains(r#""reference":"r-1""#));
        let is_removed = |compact| {
            client
                .removal_status(&RemovalStatusOptions::default().reference("r-1").compact(compact))
                .unwrap()
                .is_removed
        };
        assert_eq!(is_removed(false), is_embedded);
        for _ in 0..2 {
            let listing = kimberlite::VerifyHistoryOptions::default().allow_unverifiable(true);
            let now = sign();
            let then = client.verify_history_with(&before, KEY, &listing).unwrap();
            let now = client.verify_history(&now, KEY).unwrap();
            assert_eq!(offsets(&then.erased), [(own, 0, 1), (packed, 0, 1)]);
            assert_eq!([&then.expired, &now.expired].map(|list| offsets(list)), [[(old, 0, 3)]; 2]);
            assert_eq!(offsets(&then.unverifiable), [(packed, 1, 2)]);
            assert_eq!((now.rewritten, now.unverifiable), (then.unverifiable, vec![]));
            for stream in [own, packed, old] {
                assert_eq!(client.verify_locally(stream).unwrap_err().code, ErrorCode::Removed);
            }
            wait_until("the compaction", || is_removed(true));
        }
    }
}

#[test]
fn expired_events_are_skipped_only_on_request() {
    let server = server();
    for client in clients(&server) {
        expire_all(&client, visit(&client, "s", "a a"));
        let (stream, filter) = (visit(&client, "s", "a"), EventFilter::default().subject("a"));
        let offsets = |page: Page| Vec::from_iter(page.events().map(|event| event.offset));
        for skip in [false, true] {
            let expected = if skip { Ok(vec![2]) } else { Err((ErrorCode::Removed, 2)) };
            for read in [
                ReadOptions::default(),
                ReadOptions::default().filter(filter.clone()),
                ReadOptions::backwards(),
            ] {
                let pages = client.pages_with(stream, read.skip_expired(skip));
                let found: Result<Vec<_>, Error> = pages.map(|page| page.map(offsets)).collect();
                assert_eq!(found.map(|f| f.concat()).map_err(|e| (e.code, e.value)), expected);
            }
            let one = SubscribeOptions::stream(stream, 0_u64);
            for options in [
                one.clone(),
                one.filter(filter.clone()),
                SubscribeOptions::all_streams(0),
                SubscribeOptions::reader(format!("{skip}"), 0),
            ] {
                let page = client
                    .subscribe_with(options.skip_expired(skip))
                    .and_then(|s| s.next(Some(TIMEOUT)));
                assert_eq!(
                    page.map(|p| offsets(p.unwrap())).map_err(|e| (e.code, e.value)),
                    expected
                );
            }
        }
    }
}

#[test]
fn policies_keep_the_settings_that_a_call_omits() {
    let client = Client::connect("memory:?allow_removal").unwrap();
    let (policy, ms) = (SetPolicyOptions::default, Duration::from_millis);
    for (options, expected) in [
        (policy().keep_for(ms(1)).pack_blocks(true), vec![(1, 0, 1)]),
        (policy().expire_after(ms(2)), vec![(1, 2, 1)]),
        (policy().keep_for(ms(0)), vec![(0, 2, 1)]),
        (policy().keep_for(ms(3)).replace(true), vec![(3, 0, 0)]),
        (policy().replace(true), vec![]),
    ] {
        client.set_policy(&options).unwrap();
        let sql = "SELECT keep_for_ms, expire_after_ms, pack_blocks FROM _policies";
        let found: Vec<(i64, i64, i64)> = client.query_as(sql, ()).unwrap();
        assert_eq!(found, expected);
    }
}

#[test]
fn server_settings_are_checked_and_survive_a_reload() {
    let (server, config) = (server(), ServerConfig::development("other"));
    assert_eq!(server.reload(&config).unwrap(), ["removal.enabled"]);
    assert!(server.engine().is_removal_enabled());
    for option in ["within_hours", "bytes_per_second"] {
        let settings = ServerConfig::from_toml(&format!("[removal]\n{option} = 0")).unwrap();
        assert!(settings.check().unwrap_err().detail.contains(&format!("removal.{option} is 0")));
    }
}

/// Without `replace`, no call removes a policy, drops `whole_stream` or feigns an exemption.
#[test]
fn policy_changes_do_not_silently_expose_events() {
    let client = Client::connect("memory:?allow_removal").unwrap();
    let (policy, seconds) = (SetPolicyOptions::default, Duration::from_secs);
    let stream = visit(&client, "cart-é", "a");
    let carts = || policy().prefix("cart-");
    client.set_policy(&carts().expire_after(seconds(8)).whole_stream(true)).unwrap();
    client.set_policy(&carts().expire_after(seconds(9))).unwrap();
    for (mistake, cause) in [
        (carts().pack_blocks(false), "no setting"),
        (policy().stream(stream).expire_after(seconds(0)), "broader policy"),
        (policy().prefix("CART-é").expire_after(seconds(0)), "broader policy"),
    ] {
        assert!(client.set_policy(&mistake).unwrap_err().detail.contains(cause));
    }
    let sql = "SELECT expire_after_ms, whole_stream FROM _policies";
    let rows = || -> Vec<(i64, i64)> { client.query_as(sql, ()).unwrap() };
    assert_eq!(rows(), [(9_000, 1)]);
    client.set_policy(&carts().expire_after(seconds(0))).unwrap();
    assert_eq!(rows(), []);
}

/// An erasure's status counts the held events until a later call has erased them.
#[test]
fn the_status_reports_kept_events() {
    let client = Client::connect("memory:?allow_removal").unwrap();
    let erase = || {
        assert_eq!(client.erase_subject("r", "a", &Default::default()).unwrap().shared, 0);
        let status = client.removal_status(&RemovalStatusOptions::default().reference("r"));
        status.map(|status| (status.erased, status.kept)).unwrap()
    };
    client.place_hold("case", &PlaceHoldOptions::default()).unwrap();
    for kept in [1, 2] {
        visit(&client, "visits", "a b");
        assert_eq!(erase(), (0, kept));
    }
    client.release_hold("case").unwrap();
    assert_eq!(erase(), (2, 0));
}

/// A backup gets each removal record once, and reports that it has them.
#[test]
fn removal_records_are_copied_by_position() {
    let (server, call) = (server(), &kimberlite_client::CallOptions::default());
    let config = Config::new([server.local_addr().to_string()]).token("admin");
    let client = Client::connect(config.clone()).unwrap();
    expire_all(&client, visit(&client, "visits", "a"));
    let position = client.removal_status(&RemovalStatusOptions::default()).unwrap().position;
    let backup = kimberlite_client::blocking::Client::connect(config).unwrap();
    let copied = backup.copy_removals(0, call).unwrap();
    assert_eq!(Vec::from_iter(copied.iter().map(|record| record.position)), [position]);
    assert!(backup.copy_removals(position, call).unwrap().is_empty());
    let state = kimberlite_client::BackupState {
        location: "offsite".into(),
        last_removal: position,
        generations: vec![Default::default()],
    };
    assert!(!backup.report_backup(state, call).unwrap());
    assert!(client.removal_status(&RemovalStatusOptions::default()).unwrap().is_backed_up);
}

/// A notice decodes to the receipt's ranges. A program that saves its place and time can resume.
#[test]
fn a_subscription_resumes_after_a_notice() {
    let server = server();
    for client in clients(&server) {
        let stream = visit(&client, "visits", "a b a");
        let open = |options: SubscribeOptions| client.subscribe_with(options.removal_notices(true));
        let live = open(SubscribeOptions::all_streams(FROM_NOW)).unwrap();
        let receipt = client.erase_subject("r \"1\"", "a", &Default::default()).unwrap();
        let page = live.next(Some(TIMEOUT)).unwrap().unwrap();
        let (event, _, source) = page.events_with_sources().next().unwrap();
        let notice = parse_removal_notice(std::str::from_utf8(event.data).unwrap()).unwrap();
        assert_eq!((&*notice.kind, &*notice.reference), ("erased", "r \"1\""));
        assert_eq!((offsets(&notice.ranges), source.written_by), (offsets(&receipt.ranges), None));
        visit(&client, "visits", "c");
        let all = SubscribeOptions::all_streams(source.next_place);
        let one = SubscribeOptions::stream(stream, event.offset + 1);
        for (options, first) in [(all, &b"c"[..]), (one, event.data)] {
            let resumed = open(options.last_timestamp_ns(event.timestamp_ns)).unwrap();
            assert_eq!(resumed.next(Some(TIMEOUT)).unwrap().unwrap().event(0), Some(first));
        }
        let error = open(SubscribeOptions::stream(StreamId(0), 0_u64)).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidArgument);
    }
}

/// A cached name reaches the stream that has it now, a stale id reaches none, and history verifies.
#[test]
fn names_outlive_their_streams() {
    let server = server();
    for (admin, is_embedded) in clients(&server).into_iter().zip([false, true]) {
        let remote = Config::new([server.local_addr().to_string()]).token("admin");
        let user = if is_embedded { admin.clone() } else { Client::connect(remote).unwrap() };
        let delete = || {
            let stream = StreamId(admin.stream_by_name("cart").unwrap().stream_id);
            expire_all(&admin, stream);
            assert!(admin.delete_stream(stream, &DeleteStreamOptions::default()).unwrap().deleted);
        };
        let first = visit(&user, "cart", "a");
        let signed = admin.signed_checkpoint(&SignedCheckpointOptions::default()).unwrap();
        let position = user.read_named("cart", ReadOptions::default()).unwrap().position();
        delete();

        let (pipelined, creating) =
            (user.to_async(), AppendOptions::default().create_stream(DataClass::Phi));
        let mut appends = Vec::from_iter(
            (0..20).map(|_| Box::pin(pipelined.append_named("cart", ["b"], &creating))),
        );
        let context = &mut Context::from_waker(Waker::noop());
        let polled = Vec::from_iter(appends.iter_mut().map(|append| append.as_mut().poll(context)));
        for (next, (polled, append)) in (1..).zip(polled.into_iter().zip(appends)) {
            let done = if let Poll::Ready(done) = polled {
                done
            } else {
                kimberlite::core::block_on(append)
            };
            assert_eq!(done.unwrap().next_offset.0, next);
        }
        assert_eq!(user.append(first, ["c"]).unwrap_err().code, ErrorCode::StreamNotFound);
        let derived = AppendOptions::default().read_position(position);
        assert_eq!(
            user.append_named("cart", ["c"], &derived).unwrap_err().code,
            ErrorCode::Removed
        );

        // The position is checked even if the client still knows the name's previous stream.
        delete();
        visit(&admin, "cart", "c");
        let error = user.append_named("cart", ["d"], &derived.expected_offset(1_u64)).unwrap_err();
        assert_eq!(error.code, ErrorCode::Removed);

        delete();
        visit(&admin, "cart", "d e");
        assert_eq!(user.read_named("cart", ReadOptions::default()).unwrap().count(), 2);
        delete();
        visit(&admin, "cart", "f");
        let live = user.subscribe_with(SubscribeOptions::stream_named("cart", 0_u64)).unwrap();
        assert_eq!(live.next(Some(TIMEOUT)).unwrap().unwrap().count(), 1);
        delete();
        assert_eq!(live.next(Some(TIMEOUT)).err().map(|e| e.code), Some(ErrorCode::StreamNotFound));
        let report = admin.verify_history(&signed, KEY).unwrap();
        assert_eq!((offsets(&report.expired)[0], report.unverifiable), ((first, 0, 1), vec![]));
    }
}

/// An offset from a deleted stream does not let an append by name reach its successor.
#[test]
fn stale_offsets_do_not_reach_a_recreated_stream() {
    let (server, folder) = (server(), tempfile::tempdir().unwrap());
    let remote = Config::new([server.local_addr().to_string()]).token("admin");
    let embedded = Config::new([format!("embedded:{}?allow_removal", folder.path().display())]);
    for config in [remote, embedded] {
        let [admin, user] = [(); 2].map(|()| Client::connect(config.clone()).unwrap());
        let delete = || {
            let stream = StreamId(admin.stream_by_name("cart").unwrap().stream_id);
            expire_all(&admin, stream);
            admin.delete_stream(stream, &DeleteStreamOptions::default()).unwrap();
        };
        let read = || user.read_named("cart", ReadOptions::default()).unwrap().count();
        let append = |options: &AppendOptions| {
            user.append_named("cart", ["x"], options).map(drop).map_err(|error| error.code)
        };
        let (plain, creating) =
            (AppendOptions::default, || AppendOptions::default().create_stream(DataClass::Phi));
        visit(&admin, "cart", "a b");
        for stale in [
            plain().expected_offset(2_u64),
            creating().expected_offset(2_u64),
            plain().condition(SubjectCondition::new("a", 2_u64)),
        ] {
            read();
            delete();
            visit(&admin, "cart", "c d");
            assert_eq!(append(&stale), Err(ErrorCode::StreamNotFound));
            assert_eq!((read(), append(&stale)), (2, Ok(())));
        }
        delete();
        assert_eq!(append(&creating().expected_offset(0_u64)), Ok(()));
        assert_eq!(append(&plain().expected_offset(1_u64)), Ok(()));
        delete();
        visit(&user, "cart", "e");
        assert_eq!(append(&plain().expected_offset(1_u64)), Ok(()));
    }
}

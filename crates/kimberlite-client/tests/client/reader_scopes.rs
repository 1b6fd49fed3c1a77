//! A named reader or worker group receives everything in its scope, or an error.

use kimberlite_client::blocking::{Client, Subscription};
use kimberlite_client::{
    Config, DataClass, Error, ErrorCode, ErrorReason, EventBatch, EventFilter, ExpectedOffset,
    NewEvent, RewindReaderOptions, StreamId, SubscribeOptions,
};
use kimberlite_server::{Server, ServerConfig, TokenHash};
use kimberlite_testbed::{TIMEOUT, wait_for};

use crate::common::*;
use crate::workers::next;

const NAME: &str = "ledger";

/// Runs a test for a named reader and for a worker group.
fn for_both(test: impl Fn(SubscribeOptions)) {
    test(SubscribeOptions::reader(NAME, 0));
    test(SubscribeOptions::group(NAME).partitions(1));
}

fn add(client: &Client, id: StreamId) -> u64 {
    client.append(id, ExpectedOffset::Any, events(0..1), &NONE).unwrap().position
}

fn within(options: &SubscribeOptions, prefix: &str) -> SubscribeOptions {
    options.clone().filter(EventFilter::default().stream_prefix(prefix))
}

/// Handles and commits the events up to a position, and returns their positions.
fn handle_until(reader: &Subscription, is_worker: bool, last: u64) -> Vec<u64> {
    let mut positions = Vec::new();
    while positions.last() != Some(&last) {
        let page = next(reader);
        positions.extend((0..page.count()).map(|index| page.source(index).unwrap().position));
        let end = page.source(page.count() - 1).unwrap().next_place;
        if is_worker { reader.settle(None) } else { reader.commit(end) }.unwrap();
    }
    positions
}

/// Opens a reader, handles the events up to a position, and closes it.
fn catch_up(client: &Client, options: SubscribeOptions, last: u64) -> Result<Vec<u64>, Error> {
    let is_worker = options.clone().worker(true) == options;
    let reader = client.subscribe_with(options, &NONE)?;
    let positions = handle_until(&reader, is_worker, last);
    if is_worker {
        reader.leave(&NONE)?;
    }
    Ok(positions)
}

#[track_caller]
fn assert_gap(error: &Error, position: u64) {
    let wanted = (ErrorCode::OffsetOutOfRange, ErrorReason::ScopeWidened, position);
    assert_eq!((error.code, error.reason(), error.value), wanted, "{error}");
}

fn rewind(client: &Client, position: u64) {
    let options = RewindReaderOptions::default().to_position(position);
    client.rewind_reader(NAME, &options, &NONE).unwrap();
}

/// The error names the first missed event of any stream, and a rewind to it delivers all of them.
#[test]
fn a_wider_prefix_fails_until_a_rewind() {
    for_both(|options| {
        let client = memory();
        let [a, b, c] = ["x-a", "x-b", "x-c"].map(|name| stream(&client, name));
        let positions = [a, c, b, a].map(|id| add(&client, id));
        catch_up(&client, within(&options, "x-a"), positions[3]).unwrap();
        let wider = || catch_up(&client, within(&options, "x-"), positions[3]);
        assert_gap(&wider().unwrap_err(), positions[1]);
        rewind(&client, positions[1] + 1);
        assert_gap(&wider().unwrap_err(), positions[1]);
        rewind(&client, positions[1]);
        assert_eq!(wider().unwrap(), positions[1..]);
    });
}

/// A wider data class is a gap too, and accepting it once suffices.
#[test]
fn a_gap_can_be_accepted() {
    for_both(|options| {
        let client = memory();
        let [plain, phi] = [("a", DataClass::NonPhi), ("b", DataClass::Phi)]
            .map(|(name, class)| client.create_stream(name, class, &NONE).unwrap());
        let (missed, last) = (add(&client, phi), add(&client, plain));
        let narrow = options.clone().filter(EventFilter::default().data_class(DataClass::NonPhi));
        catch_up(&client, narrow, last).unwrap();
        assert_gap(&catch_up(&client, options.clone(), last).unwrap_err(), missed);
        for accepts in [true, false] {
            let new = add(&client, phi);
            assert_eq!(catch_up(&client, options.clone().accept_gap(accepts), new).unwrap(), [new]);
        }
    });
}

/// Events before the reader's start or after its place are no gap, and neither are those that it
/// received before its scope became narrower.
#[test]
fn only_events_that_were_passed_unseen_are_a_gap() {
    for_both(|options| {
        let client = memory();
        let [a, b] = ["x-a", "x-b"].map(|name| stream(&client, name));
        let start = add(&client, b) + 1;
        let is_worker = options.clone().worker(true) == options;
        let options = SubscribeOptions::reader(NAME, start).worker(is_worker);
        let run = |prefix, id| {
            let last = add(&client, id);
            catch_up(&client, within(&options, prefix), last).map(|positions| positions.len())
        };
        for (prefix, id) in [("x-a", a), ("x-", b), ("x-a", a), ("x-", b), ("x-a", a)] {
            assert_eq!(run(prefix, id).unwrap(), 1, "{prefix}");
        }
        let missed = add(&client, b);
        run("x-a", a).unwrap();
        assert_gap(&run("x-", a).unwrap_err(), missed);
    });
}

fn add_typed(client: &Client, id: StreamId, name: &str) -> u64 {
    let batch = EventBatch::from_events([NewEvent::new("").event_type(name)]).unwrap();
    client.append(id, ExpectedOffset::Any, batch, &NONE).unwrap().position
}

fn of_types(options: &SubscribeOptions, types: &[&str]) -> SubscribeOptions {
    options.clone().filter(EventFilter::default().event_types(types.iter().copied()))
}

/// The types survive a restart, and the error names the first missed event among many streams.
#[test]
fn an_added_type_fails_until_a_rewind() {
    for_both(|options| {
        let directory = tempfile::tempdir().unwrap();
        let address = format!("embedded:{}", directory.path().display());
        let client = Client::connect(Config::new([address.clone()])).unwrap();
        let ids = Vec::from_iter((0..70).map(|n| stream(&client, &format!("order-{n}"))));
        ids.iter().for_each(|id| _ = add_typed(&client, *id, "paid"));
        let events = [(69, "refunded"), (3, "refunded"), (0, "paid")];
        let positions = events.map(|(index, name)| add_typed(&client, ids[index], name));
        catch_up(&client, of_types(&options, &["paid"]), positions[2]).unwrap();
        client.close(10_000).unwrap();

        let client = Client::connect(Config::new([address])).unwrap();
        let wider = || catch_up(&client, of_types(&options, &["paid", "refunded"]), positions[2]);
        assert_gap(&wider().unwrap_err(), positions[0]);
        rewind(&client, positions[0]);
        assert_eq!(wider().unwrap(), positions);
    });
}

/// A new type is no gap, and a dropped type is one only from where it was dropped.
#[test]
fn only_types_that_were_passed_unseen_are_a_gap() {
    for_both(|options| {
        let client = memory();
        let id = stream(&client, "s");
        let run = |types: &[&str]| {
            let last = add_typed(&client, id, types[0]);
            catch_up(&client, of_types(&options, types), last).map(|positions| positions.len())
        };
        for types in [&["a"][..], &["b", "a"], &["a"], &["b", "a"], &["a"]] {
            assert_eq!(run(types).unwrap(), 1, "{types:?}");
        }
        let missed = add_typed(&client, id, "b");
        run(&["a"]).unwrap();
        assert_gap(&run(&["a", "b"]).unwrap_err(), missed);
    });
}

/// The check compares single events, also if the reader drops its list of types.
#[test]
fn later_events_of_a_passed_append_are_no_gap() {
    let client = memory();
    let id = stream(&client, "s");
    let events = ["paid", "paid", "refunded"].map(|name| NewEvent::new("").event_type(name));
    let batch = EventBatch::from_events(events).unwrap();
    client.append(id, ExpectedOffset::Any, batch, &NONE).unwrap();
    for (name, wider) in [("a", vec!["paid", "refunded"]), ("b", Vec::new())] {
        let options = SubscribeOptions::reader(name, 0);
        let reader = client.subscribe_with(of_types(&options, &["paid"]), &NONE).unwrap();
        reader.commit(next(&reader).source(0).unwrap().next_place).unwrap();
        drop(reader);
        let options = if wider.is_empty() { options } else { of_types(&options, &wider) };
        assert_eq!(next(&client.subscribe_with(options, &NONE).unwrap()).first_offset(), 1);
    }
}

/// A type that is added while a stream is dropped does not hide that stream's events of the type.
#[test]
fn a_restored_stream_is_checked_for_added_types() {
    for_both(|options| {
        let client = memory();
        let [a, b] = ["x-a", "x-b"].map(|name| stream(&client, name));
        let missed = add_typed(&client, b, "new");
        let run = |prefix: &str, types: &[&str]| {
            let filter = EventFilter::default().event_types(types.iter().copied());
            let options = options.clone().filter(filter.stream_prefix(prefix));
            catch_up(&client, options, add_typed(&client, a, "old"))
        };
        run("x-", &["old"]).unwrap();
        run("x-a", &["old"]).unwrap();
        run("x-a", &["old", "new"]).unwrap();
        assert_gap(&run("x-", &["old", "new"]).unwrap_err(), missed);
    });
}

fn with_grants(grants: &str) -> ServerConfig {
    let hash = TokenHash::of("service").unwrap();
    let section = format!(
        "[[token]]\nname = 'service'\nrole = 'reader'\ntenants = [1]\nhash = '{hash}'\n\
         grants = [{grants}]"
    );
    let mut config = ServerConfig::development(TOKEN);
    config.tokens.extend(ServerConfig::from_toml(&section).unwrap().tokens);
    config
}

/// A grant that arrives while the reader runs ends it, and it cannot be reopened without a rewind.
#[test] // slow
fn a_late_grant_fails_a_running_reader() {
    for_both(|options| {
        let server = Server::start(with_grants("'read:north'")).unwrap();
        let admin = connect(&server);
        let [north, south] = ["north", "south"].map(|name| stream(&admin, name));
        let (missed, last) = (add(&admin, south), add(&admin, north));
        let config = Config::new([server.local_addr().to_string()]).token("service");
        let service = Client::connect(config).unwrap();
        let reader = service.subscribe_with(options.clone(), &NONE).unwrap();
        handle_until(&reader, options.clone().worker(true) == options, last);
        admin.wait_for_reader(NAME, last, &NONE).unwrap();
        server.reload(&with_grants("'read:north', 'read:south'")).unwrap();
        assert_gap(&reader.next(Some(TIMEOUT)).unwrap_err(), missed);
        assert_gap(&catch_up(&service, options.clone(), last).unwrap_err(), missed);
        rewind(&admin, missed);
        let rebuilt = wait_for("the lease", || catch_up(&service, options.clone(), last).ok());
        assert_eq!(rebuilt, [missed, last]);
    });
}

/// A wait does not depend on a reader's report that it has passed events of other types. This
/// reader's consumer never polls, so it never reports that.
#[test]
fn a_wait_ignores_events_of_other_types() {
    for_both(|options| {
        let client = memory();
        let id = stream(&client, "s");
        let add = |name| add_typed(&client, id, name);
        let filter = EventFilter::default().event_type("wanted");
        let _reader = client.subscribe_with(options.filter(filter), &NONE).unwrap();
        let positions = ["other", "wanted", "other"].map(add);
        client.wait_for_reader(NAME, positions[0], &NONE).unwrap();
        let short = kimberlite_client::CallOptions::timeout_ms(50);
        for position in &positions[1..] {
            let error = client.wait_for_reader(NAME, *position, &short).unwrap_err();
            assert_eq!(error.code, ErrorCode::Timeout);
        }
    });
}

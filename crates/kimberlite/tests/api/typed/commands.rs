//! What commands cost, and the rules that the Rust SDK adds to the core's.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, CommandOptions, EventCodec, execute_all_blocking};
use kimberlite::{Config, DataClass, Error, ErrorCode, NewEvent};
use kimberlite_server::{Server, ServerConfig};
use kimberlite_testbed::{Direction, Filter, Relay, wait_until};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
enum Change {
    Moved { amount: i64 },
    Closed { balance: i64 },
}

fn accounts(class: DataClass) -> Aggregate<i64, Change> {
    let evolve = |sum: &mut i64, change| match change {
        Change::Moved { amount } => *sum += amount,
        Change::Closed { balance } => *sum = balance,
    };
    let codec = EventCodec::new().unwrap().upcast("Closed.v1", "Closed", Some).unwrap();
    Aggregate::new(codec, || 0, evolve).create_stream(class).summary_type("Closed").unwrap()
}

fn moved(amount: i64) -> Result<Vec<Change>, Error> {
    Ok(vec![Change::Moved { amount }])
}

fn request(id: impl ToString) -> CommandOptions {
    CommandOptions::default().request_id(id.to_string()).fingerprint("body")
}

/// A server behind a relay that counts how often the client waits for it.
struct CountedServer {
    client: Client,
    round_trips: Arc<AtomicU64>,
    server: Server,
    _relay: Relay,
}

impl CountedServer {
    fn start() -> CountedServer {
        let server = Server::start(ServerConfig::development("secret")).unwrap();
        let target = server.local_addr();
        let round_trips = Arc::<AtomicU64>::default();
        let counter = Arc::clone(&round_trips);
        let is_waiting = AtomicBool::new(false);
        let count: Filter = Arc::new(move |direction, _| {
            let is_request = direction == Direction::Request;
            if is_waiting.swap(is_request, SeqCst) && !is_request {
                counter.fetch_add(1, SeqCst);
            }
            true
        });
        let relay = Relay::start(move |_| Some((target, Arc::clone(&count)))).unwrap();
        let config = Config::new([relay.address.to_string()]).token("secret");
        let client = Client::connect(config).unwrap();
        CountedServer { client, round_trips, server, _relay: relay }
    }

    /// Returns the round trips and the syncs of a call. The lowest of several runs omits those of
    /// first uses and of background work. Each commit group is one sync.
    fn cost(&self, mut call: impl FnMut(u32)) -> (u64, u64) {
        let syncs = || self.server.engine().commit_stats().groups.load(SeqCst);
        let mut lowest = (u64::MAX, u64::MAX);
        for run in 0..5 {
            let before = (self.round_trips.load(SeqCst), syncs());
            call(run);
            let round_trips = self.round_trips.load(SeqCst) - before.0;
            // A group may be counted after its response.
            wait_until("the commit is counted", || syncs() > before.1);
            lowest = (lowest.0.min(round_trips), lowest.1.min(syncs() - before.1));
        }
        lowest
    }
}

/// With a snapshot, a command is one round trip and one sync, also with its record of a PHI access.
#[test]
fn a_command_with_a_snapshot_only_appends() {
    for class in [DataClass::NonPhi, DataClass::Phi] {
        let counted = CountedServer::start();
        let account = accounts(class);
        let source = ("accounts", "account/1");
        let mut last = account.execute_blocking(&counted.client, source, |_| moved(1)).unwrap();
        let cost = counted.cost(|run| {
            let options = request(run);
            let done =
                account
                    .execute_with_blocking(&counted.client, last.clone(), &options, |_| moved(1));
            last = done.unwrap().snapshot;
        });
        assert_eq!(cost, (1, 1), "{class:?}");
        let loaded = account.load_blocking(&counted.client, source).unwrap();
        assert_eq!((loaded.state, loaded.version), (6, last.version));
    }
}

/// A command on eight streams is one load and one commit.
#[test]
fn a_command_on_eight_streams_takes_two_round_trips() {
    let counted = CountedServer::start();
    let account = accounts(DataClass::NonPhi);
    let cost = counted.cost(|run| {
        let part = |number| account.part((format!("branch{number}").as_str(), "account/1"));
        let parts = Vec::from_iter((0..8).map(part));
        let done = execute_all_blocking(&counted.client, parts, &request(run), |parts| {
            parts.iter_mut().for_each(|part| part.emit(Change::Moved { amount: 1 }));
            Ok::<_, Error>(())
        });
        assert!(done.unwrap().parts.iter().all(|part| *part.state() == i64::from(run) + 1));
    });
    assert_eq!(cost, (2, 1));
}

/// An error is returned only from a decision on the current state.
#[test]
fn a_refusal_on_a_stale_snapshot_is_decided_again() {
    for has_copy in [false, true] {
        let client = Client::connect("memory:").unwrap();
        let account = accounts(DataClass::NonPhi).max_attempts(1).unwrap();
        let account = if has_copy { account.copy(Clone::clone) } else { account };
        let stale = account.execute_blocking(&client, "account", |_| moved(10)).unwrap();
        account.execute_blocking(&client, "account", |_| moved(90)).unwrap();
        let withdraw = |amount: i64| {
            let mut seen = Vec::new();
            let done = account.execute_blocking(&client, stale.clone(), |balance| {
                seen.push(*balance);
                if *balance < amount { Err(Error::invalid("too little")) } else { moved(-amount) }
            });
            (done.map(|snapshot| snapshot.state).ok(), seen)
        };
        assert_eq!(withdraw(95), (Some(5), vec![10, 100]));
        assert_eq!(withdraw(10), (None, vec![10, 5]));
    }
}

/// A repeat is found although its snapshot is current, and returns the state without a second copy
/// of its events.
#[test]
fn a_repeat_with_a_snapshot_returns_the_current_state() {
    let client = Client::connect("memory:").unwrap();
    let account = accounts(DataClass::NonPhi);
    let first = account.execute_with_blocking(&client, "account", &request(1), |_| moved(5));
    let first = first.unwrap();
    let again = |options: &CommandOptions| {
        account.execute_with_blocking(&client, first.snapshot.clone(), options, |_| moved(5))
    };
    let repeat = again(&request(1).expected_version(0)).unwrap();
    assert_eq!(
        (repeat.repeated, repeat.position, repeat.snapshot.state),
        (true, first.position, 5)
    );
    let repeat = again(&request(1)).unwrap();
    assert_eq!(
        (repeat.repeated, repeat.position, repeat.snapshot.state),
        (true, first.position, 5)
    );
    let other = again(&request(1).fingerprint("another body"));
    assert_eq!(other.unwrap_err().code, ErrorCode::EventIdConflict);
}

/// Payers that credit one account all succeed. If it is append-only, each decides once.
#[test]
fn payers_of_one_account_do_not_give_up() {
    const PAYERS: u64 = 64;
    let client = Client::connect("memory:").unwrap();
    let account = accounts(DataClass::NonPhi);
    let decisions = AtomicU64::new(0);
    let pay = |payer: u64| {
        let own = || account.part(("accounts", format!("payer/{payer}")));
        let parts = (own(), account.append_only(("accounts", "fees")));
        execute_all_blocking(&client, parts, &request(payer), |(payer, fees)| {
            decisions.fetch_add(1, SeqCst);
            payer.emit(Change::Moved { amount: -1 });
            fees.emit(Change::Moved { amount: 1 });
            Ok::<_, Error>(())
        })?;
        let parts = (own(), account.part(("accounts", "shop")));
        execute_all_blocking(&client, parts, &request(PAYERS + payer), |(payer, shop)| {
            payer.emit(Change::Moved { amount: -2 });
            shop.emit(Change::Moved { amount: 2 });
            Ok::<_, Error>(())
        })
    };
    std::thread::scope(|scope| {
        for payer in 0..PAYERS {
            scope.spawn(move || pay(payer).unwrap());
        }
    });
    let balance = |subject| account.load_blocking(&client, ("accounts", subject)).unwrap().state;
    assert_eq!((balance("fees"), balance("shop"), decisions.into_inner()), (64, 128, PAYERS));
}

/// Events stay with their parts if a decision reorders them.
#[test]
fn a_decision_may_reorder_its_parts() {
    let client = Client::connect("memory:").unwrap();
    let account = accounts(DataClass::NonPhi);
    let parts = vec![account.part("first"), account.part("second")];
    execute_all_blocking(&client, parts, &CommandOptions::default(), |parts| {
        parts.reverse();
        parts[0].emit(Change::Moved { amount: 2 });
        Ok::<_, Error>(())
    })
    .unwrap();
    let balance = |name| account.load_blocking(&client, name).unwrap().state;
    assert_eq!(["first", "second"].map(balance), [0, 2]);
}

/// A load starts at a summary that has an old type, so it never decodes the event before it.
#[test]
fn an_upcast_summary_is_found() {
    let client = Client::connect("memory:").unwrap();
    let stream = client.create_stream("account", DataClass::NonPhi).unwrap();
    let summary = NewEvent::new(r#"{"balance":7}"#).event_type("Closed.v1");
    client.append(stream, [NewEvent::new("unknown"), summary]).unwrap();
    assert_eq!(accounts(DataClass::NonPhi).load_blocking(&client, stream).unwrap().state, 7);
}

/// Neither position 0 nor an early date means the present.
#[test]
fn the_earliest_past_is_the_initial_state() {
    let client = Client::connect("memory:").unwrap();
    let account = accounts(DataClass::NonPhi);
    let first = account.execute_blocking(&client, "account", |_| moved(1)).unwrap();
    let then = UNIX_EPOCH + Duration::from_nanos(first.last_timestamp_ns);
    account.execute_blocking(&client, "account", |_| moved(2)).unwrap();
    let at = |time: SystemTime| account.load_as_of_time_blocking(&client, "account", time);
    let times = [UNIX_EPOCH - Duration::from_secs(1), UNIX_EPOCH, then];
    assert_eq!(times.map(|time| at(time).unwrap().state), [0, 0, 1]);
    assert_eq!(account.load_as_of_blocking(&client, first, 0).unwrap().state, 0);
}

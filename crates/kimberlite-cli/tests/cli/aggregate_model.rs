//! A model test of aggregates: concurrent transfers and claims of names on a cluster, while events
//! are erased and expire, leaders change and crash, and the database is restored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, CommandOptions, EventCodec, Snapshot, execute_all_blocking};
use kimberlite::{Config, DataClass, Error, ErrorCode, SetPolicyOptions};
use kimberlite_testbed::{seeds, test_size, wait_until};
use serde::{Deserialize, Serialize};

use crate::cluster::{DevCluster, change};
use crate::common::{Home, TOKEN};

const ACCOUNTS: u64 = 8;
const NAMES: u64 = 3;
/// An account starts with this balance, so the money in all events adds up to 0.
const CREDIT: i64 = 100;

/// A life begins with an account's first event, and ends when all of its events are removed.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Account {
    /// The request of the first event; 0 for the initial state.
    life: u64,
    count: u64,
    sum: i64,
    name: Option<u64>,
}

/// Each event has the state that its decision saw, so `evolve` detects any event that is missing.
#[derive(Serialize, Deserialize)]
enum Change {
    Moved { request: u64, amount: i64, name: Option<u64>, seen: Account },
    Closed { request: u64, seen: Account },
}

fn evolve(account: &mut Account, change: Change) {
    match change {
        Change::Closed { seen, .. } => *account = Account { count: seen.count + 1, ..seen },
        Change::Moved { request, amount, name, seen } => {
            let key = |it: &Account| (it.life, it.count, it.sum, it.name);
            assert_eq!(key(account), key(&seen), "request {request} follows other events");
            let life = if seen.life == 0 { request } else { seen.life };
            let (count, sum) = (seen.count + 1, seen.sum + amount);
            *account = Account { life, count, sum, name: name.or(seen.name) };
        }
    }
}

#[derive(Serialize, Deserialize)]
enum Claim {
    Claimed { owner: u64 },
}

/// What the model knows of a request that has committed.
struct Committed {
    position: u64,
    /// Each account that it has changed, with the amount and the state after it.
    legs: Vec<(u64, i64, Account)>,
    events: u64,
}

struct Bank {
    accounts: Aggregate<Account, Change>,
    names: Aggregate<Option<u64>, Claim>,
    last_request: AtomicU64,
    committed: Mutex<BTreeMap<u64, Committed>>,
    /// The requests that may have committed, although a removal has hidden the result.
    unknown: Mutex<BTreeSet<u64>>,
    removals: AtomicU64,
}

fn subject(account: u64) -> (&'static str, String) {
    ("accounts", format!("account/{account}"))
}

/// Repeats a call until the cluster responds. Returns whether it has repeated it.
pub fn settled<T>(mut call: impl FnMut() -> Result<T, Error>) -> (Result<T, Error>, bool) {
    let mut attempts = 0;
    let result = kimberlite_testbed::wait_for("a response", || {
        attempts += 1;
        let is_open = |error: &Error| error.is_retryable() || error.code == ErrorCode::Timeout;
        Some(call()).filter(|result| !result.as_ref().is_err_and(is_open))
    });
    (result, attempts > 1)
}

fn numbers(client: &Client, sql: &str) -> Vec<(i64, i64, i64)> {
    settled(|| client.query_as(sql, ())).0.unwrap()
}

impl Bank {
    fn new() -> Bank {
        let accounts = Aggregate::new(EventCodec::new().unwrap(), Account::default, evolve);
        let claim = |holder: &mut Option<u64>, Claim::Claimed { owner }| {
            assert_eq!(holder.replace(owner), None, "a name was claimed twice");
        };
        Bank {
            accounts: accounts.summary_type("Closed").unwrap().create_stream(DataClass::NonPhi),
            names: Aggregate::new(EventCodec::new().unwrap(), || None, claim),
            last_request: AtomicU64::new(0),
            committed: Mutex::default(),
            unknown: Mutex::default(),
            removals: AtomicU64::new(0),
        }
    }

    /// Records the outcome of a command. `None` means that it was a repeat.
    fn record(&self, request: u64, (result, was_open): (Result<Option<Committed>, Error>, bool)) {
        match result {
            Ok(Some(done)) if done.events > 0 => {
                self.committed.lock().unwrap().insert(request, done);
            }
            Ok(repeat) => assert!(repeat.is_some() || was_open, "request {request} is new"),
            Err(error) => {
                let expected = [ErrorCode::Removed, ErrorCode::EventIdConflict];
                assert!(expected.contains(&error.code), "request {request}: {error}");
            }
        }
        if was_open {
            self.unknown.lock().unwrap().insert(request);
        }
    }

    /// Decides first on the thread's snapshots, which removals and other threads have made stale.
    fn transfer(
        &self,
        client: &Client,
        rng: &mut fastrand::Rng,
        saved: &mut [Option<Snapshot<Account>>],
    ) {
        let request = self.last_request.fetch_add(1, SeqCst) + 1;
        let (from, amount, closes) = (rng.u64(..ACCOUNTS), rng.i64(1..60), rng.u8(..4) == 0);
        let to = (from + rng.u64(1..ACCOUNTS)) % ACCOUNTS;
        let options = CommandOptions::default().request_id(request.to_string());
        let outcome = settled(|| {
            let mut part = |account: u64| match saved[account as usize].take() {
                Some(snapshot) => self.accounts.part(snapshot),
                None => self.accounts.part(subject(account)),
            };
            let parts = (part(from), part(to));
            let mut events = 0;
            let done = execute_all_blocking(client, parts, &options, |(source, target)| {
                let (mut seen, name) = (source.state().clone(), None);
                assert!(CREDIT + seen.sum >= 0, "account {from} is overdrawn");
                events = 0;
                if CREDIT + seen.sum >= amount {
                    events = 2;
                    if closes && seen.life != 0 {
                        source.emit(Change::Closed { request, seen: seen.clone() });
                        (events, seen.count) = (3, seen.count + 1);
                    }
                    source.emit(Change::Moved { request, amount: -amount, name, seen });
                    target.emit(Change::Moved {
                        request,
                        amount,
                        name,
                        seen: target.state().clone(),
                    });
                }
                Ok::<_, Error>(())
            })?;
            let source = saved[from as usize].insert(done.parts.0.into_snapshot()).state.clone();
            let target = saved[to as usize].insert(done.parts.1.into_snapshot()).state.clone();
            let legs = vec![(from, -amount, source), (to, amount, target)];
            Ok((!done.repeated).then_some(Committed { position: done.position, legs, events }))
        });
        self.record(request, outcome);
    }

    fn claim(&self, client: &Client, rng: &mut fastrand::Rng) {
        let request = self.last_request.fetch_add(1, SeqCst) + 1;
        let (owner, name) = (rng.u64(..ACCOUNTS), rng.u64(..NAMES));
        let options = CommandOptions::default().request_id(request.to_string());
        let outcome = settled(|| {
            let wanted = self.names.part(("names", format!("name/{name}")));
            let (parts, mut events) = ((self.accounts.part(subject(owner)), wanted), 0);
            let done = execute_all_blocking(client, parts, &options, |(account, wanted)| {
                let seen = account.state().clone();
                events = u64::from(seen.name.is_none() && wanted.state().is_none());
                if events > 0 {
                    account.emit(Change::Moved { request, amount: 0, name: Some(name), seen });
                    wanted.emit(Claim::Claimed { owner });
                }
                Ok::<_, Error>(())
            })?;
            let legs = vec![(owner, 0, done.parts.0.state().clone())];
            Ok((!done.repeated).then_some(Committed { position: done.position, legs, events }))
        });
        self.record(request, outcome);
    }

    /// A load is whole, REMOVED, or of another life because all events of the earlier one are gone.
    fn check_load(&self, client: &Client, account: u64, saved: &mut Option<Snapshot<Account>>) {
        let newest = self
            .committed
            .lock()
            .unwrap()
            .values()
            .flat_map(|done| {
                let own = done.legs.iter().filter(|leg| leg.0 == account);
                own.map(|leg| (done.position, leg.2.life, leg.2.count))
            })
            .max();
        let loaded = settled(|| match saved.take() {
            Some(snapshot) => self.accounts.load_blocking(client, snapshot),
            None => self.accounts.load_blocking(client, subject(account)),
        });
        let loaded = match loaded.0 {
            Err(error) => return assert_eq!(error.code, ErrorCode::Removed, "{error}"),
            Ok(loaded) => saved.insert(loaded),
        };
        let Some((position, life, count)) = newest else { return };
        if loaded.state.life == life {
            assert!(loaded.state.count >= count, "account {account} lacks position {position}");
        } else {
            let left = format!(
                "SELECT id, 0, 0 FROM accounts WHERE subject = 'account/{account}' \
                 AND {life} IN (data ->> '$.seen.life', data ->> 'request')"
            );
            assert_eq!(numbers(client, &left), [], "account {account} has lost life {life}");
        }
    }

    /// Erases an account or one of its newest events, or expires old events.
    fn remove(&self, client: &Client, rng: &mut fastrand::Rng) {
        let reference = format!("r{}", self.removals.fetch_add(1, SeqCst));
        let erase = |subject: &str| {
            settled(|| client.erase_subject(&reference, subject, &Default::default())).0.unwrap();
        };
        let (_, account) = subject(rng.u64(..ACCOUNTS));
        let own =
            format!("SELECT id, 0, 0 FROM accounts WHERE subject = '{account}' ORDER BY id DESC");
        match rng.u8(..6) {
            0 => drop(settled(|| client.expire(&Default::default())).0.unwrap()),
            1 => {
                if let Some((offset, ..)) = numbers(client, &own).get(rng.usize(..2)) {
                    let stream = settled(|| client.create_stream("accounts", DataClass::NonPhi));
                    let (stream, offsets) = (stream.0.unwrap(), [*offset as u64]);
                    let call =
                        || client.erase_offsets(&reference, stream, &offsets, &Default::default());
                    settled(call).0.unwrap();
                }
            }
            _ => erase(&account),
        }
        // A name becomes free once no event refers to it.
        let name = rng.u64(..NAMES);
        let claims = format!("SELECT id, 0, 0 FROM names WHERE subject = 'name/{name}'");
        let uses = format!(
            "SELECT id, 0, 0 FROM accounts WHERE {name} IN (data ->> 'name', data ->> '$.seen.name')"
        );
        if !numbers(client, &claims).is_empty() && numbers(client, &uses).is_empty() {
            erase(&format!("name/{name}"));
        }
    }

    /// Works with several threads while `faults` runs. Its argument waits for more commits.
    fn work(&self, client: &Client, seed: u64, faults: impl FnOnce(&dyn Fn())) {
        let is_done = AtomicBool::new(false);
        let commits = || self.committed.lock().unwrap().len();
        std::thread::scope(|scope| {
            let spawn = |number: u64| {
                let (is_done, mut rng) = (&is_done, fastrand::Rng::with_seed(seed * 8 + number));
                let mut saved = vec![None; ACCOUNTS as usize];
                scope.spawn(move || {
                    while !is_done.load(SeqCst) {
                        let account = rng.u64(..ACCOUNTS);
                        match (number, rng.u8(..8)) {
                            (0, 0) => self.remove(client, &mut rng),
                            (0, _) => {
                                self.check_load(client, account, &mut saved[account as usize])
                            }
                            (_, 0) => self.claim(client, &mut rng),
                            (_, 1) => self.check_load(client, account, &mut None),
                            _ => self.transfer(client, &mut rng, &mut saved),
                        }
                    }
                })
            };
            let threads = Vec::from_iter((0..4).map(spawn));
            let progress = || {
                let (wanted, removals) =
                    (commits() + test_size(40, 400), self.removals.load(SeqCst));
                wait_until("more commits and removals", || {
                    threads.iter().any(|thread| thread.is_finished())
                        || (commits() >= wanted && self.removals.load(SeqCst) > removals + 5)
                });
            };
            let result =
                std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| faults(&progress)));
            is_done.store(true, SeqCst);
            result.unwrap();
        });
    }

    /// Money is conserved, counting removed events, and no name has two live owners.
    fn check(&self, client: &Client) {
        let mut owners = BTreeMap::new();
        for account in 0..ACCOUNTS {
            let mut loaded = None;
            self.check_load(client, account, &mut loaded);
            if let Some(name) = loaded.and_then(|loaded| loaded.state.name) {
                assert_eq!(owners.insert(name, account), None, "name {name} has two owners");
            }
        }
        let (committed, unknown) = (self.committed.lock().unwrap(), self.unknown.lock().unwrap());
        let sure = || committed.iter().filter(|(request, _)| !unknown.contains(request));
        let mut removed = BTreeMap::new();
        for (request, done) in sure() {
            removed.extend(done.legs.iter().map(|leg| ((*request, leg.0), leg.1)));
        }
        let stored = "SELECT data ->> 'request', CAST(substr(subject, 9) AS INTEGER), \
            data ->> 'amount' FROM accounts WHERE type = 'Moved'";
        let mut money = 0;
        for (request, account, amount) in numbers(client, stored) {
            if !unknown.contains(&(request as u64)) {
                assert_eq!(removed.remove(&(request as u64, account as u64)), Some(amount));
                money += amount;
            }
        }
        assert_eq!(money + removed.values().sum::<i64>(), 0);
        // Only removals explain the missing events, because each of them has an offset.
        let end = "SELECT next_offset, 0, 0 FROM _streams WHERE name = 'accounts'";
        let (end, events) = (numbers(client, end)[0].0 as u64, sure().map(|it| it.1.events).sum());
        assert!((events..=events + 6 * unknown.len() as u64).contains(&end), "{end}, {events}");
    }
}

#[test] // slow
fn transfers_survive_removals_failovers_and_restores() {
    for seed in seeds(1, 5) {
        let (mut home, bank) = (Home::new(), Bank::new());
        let listen = kimberlite_testbed::reserve_address().unwrap();
        let mut dev = Some(DevCluster::start_with(&mut home, &listen, &["--allow-removal"]));
        let client = Client::connect(Config::new([&home.address]).token(TOKEN)).unwrap();
        client.create_stream("names", DataClass::NonPhi).unwrap();
        let stream = client.create_stream("accounts", DataClass::NonPhi).unwrap();
        let policy = SetPolicyOptions::default().stream(stream);
        client.set_policy(&policy.expire_after(Duration::from_millis(500))).unwrap();
        let mut target = 0;
        bank.work(&client, seed, |progress| {
            progress();
            change(&home, &["transfer"]);
            progress();
            drop(dev.take());
            dev = Some(DevCluster::start_with(&mut home, &listen, &["--allow-removal"]));
            progress();
            let report = home.ok(&["backup", "backup"]);
            let (_, rest) = report.split_once("to position ").expect(&report);
            target = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap();
            progress();
        });
        bank.check(&client);

        home.ok(&["backup", "backup"]);
        drop(dev);
        home.ok(&["restore", "backup", "restored", "--at-position", &target.to_string()]);
        bank.committed.lock().unwrap().retain(|_, done| done.position <= target);
        let address = format!("embedded:{}?allow_removal=true", home.path("restored").display());
        let client = Client::connect(Config::new([address])).unwrap();
        bank.check(&client);
        bank.work(&client, seed + 1_000, |progress| progress());
        bank.check(&client);
    }
}

/// The backup has the erased event only in redacted form, without its subject, and the restore drops
/// the newest event, which the erasure has marked. The gap is before, at or after a summary.
#[test]
fn a_restore_keeps_the_gap_of_a_later_erasure() {
    for erased in [0, 2, 3, 4] {
        let (home, bank) = (Home::new(), Bank::new());
        let open = |name: &str| {
            let address = format!("embedded:{}?allow_removal=true", home.path(name).display());
            Client::connect(Config::new([address])).unwrap()
        };
        let (client, options) = (open("db"), CommandOptions::default());
        let append = |(account, closes): (u64, bool)| {
            let decide = |seen: &Account| {
                let (request, seen) = (1, seen.clone());
                Ok::<_, Error>(vec![match closes {
                    true => Change::Closed { request, seen },
                    false => Change::Moved { request, amount: 5, name: None, seen },
                }])
            };
            let done =
                bank.accounts.execute_with_blocking(&client, subject(account), &options, decide);
            done.unwrap().position
        };
        let events = [(0, false), (1, false), (0, false), (0, true), (0, false), (0, false)];
        let target = events.map(append)[4].to_string();
        let stream = client.create_stream("accounts", DataClass::NonPhi).unwrap();
        client.erase_offsets("r", stream, &[erased], &Default::default()).unwrap();
        client.close().unwrap();
        home.ok(&["backup", "backup", "--address", "embedded:db"]);
        home.ok(&["restore", "backup", "restored", "--at-position", &target]);
        let restored = open("restored");
        let load = |account| bank.accounts.load_blocking(&restored, subject(account));
        let sums = [0, 1].map(|account| load(account).map(|it| it.state.sum).map_err(|e| e.code));
        assert_eq!(sums, [Err(ErrorCode::Removed), Ok(5)], "offset {erased}");
    }
}

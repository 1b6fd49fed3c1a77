//! A model test of transfers that decide on snapshots and unconfirmed loads, while leaders are
//! deposed and killed. Nothing is removed here, so every outcome can be checked exactly.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, CommandOptions, EventCodec, Snapshot, execute_all_blocking};
use kimberlite::{AppendOptions, CallOptions, Config, DataClass, Error, ErrorCode, NewEvent, Role};
use kimberlite_server::{Tenants, TokenConfig};
use kimberlite_testbed::{Cluster, Filter, Relay, seeds, test_size, wait_for, wait_until};
use serde::{Deserialize, Serialize};

use crate::aggregate_model::settled;
use crate::common::{BINARY, Home, TOKEN};

const ACCOUNTS: usize = 6;
const FEE: i64 = 1;
const DEPOSIT: i64 = 25;

#[derive(Clone, Copy, Default)]
struct Account {
    events: u64,
    balance: i64,
}

#[derive(Serialize, Deserialize)]
enum Change {
    Moved { request: u64, amount: i64 },
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Transfer {
    request: u64,
    from: usize,
    to: usize,
    amount: i64,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    Committed { position: u64, repeated: bool },
    Refused,
    IdConflict,
}

/// The snapshots that one caller keeps.
type Saved = [Option<Snapshot<Account>>; ACCOUNTS];

struct Bank {
    accounts: Aggregate<Account, Change>,
    last_request: AtomicU64,
    /// For each account, the highest number of events that any finished call has reported.
    known_events: [AtomicU64; ACCOUNTS],
    /// The acknowledged transfers, with their positions.
    transfers: Mutex<Vec<(Transfer, u64)>>,
    /// The requests of the acknowledged deposits.
    deposits: Mutex<Vec<u64>>,
    refusals: AtomicU64,
    collisions: AtomicU64,
}

fn subject(account: usize) -> (&'static str, String) {
    ("accounts", format!("account/{account}"))
}

impl Bank {
    fn new() -> Bank {
        let evolve = |account: &mut Account, Change::Moved { amount, .. }| {
            account.events += 1;
            account.balance += amount;
            assert!(account.balance >= 0, "an account is overdrawn");
        };
        Bank {
            accounts: Aggregate::new(EventCodec::new().unwrap(), Account::default, evolve),
            last_request: AtomicU64::new(0),
            known_events: Default::default(),
            transfers: Mutex::default(),
            deposits: Mutex::default(),
            refusals: AtomicU64::new(0),
            collisions: AtomicU64::new(0),
        }
    }

    fn new_request(&self) -> u64 {
        self.last_request.fetch_add(1, SeqCst) + 1
    }

    /// Runs a transfer until its outcome is known. Whatever that is, its states must include all
    /// events that were acknowledged before it began.
    fn run(&self, client: &Client, transfer: Transfer, saved: &mut Saved) -> Outcome {
        let Transfer { request, from, to, amount } = transfer;
        let earlier = [from, to].map(|account| self.known_events[account].load(SeqCst));
        let options = CommandOptions::default().request_id(request.to_string());
        let options = options.fingerprint(amount.to_string());
        let mut decided_on = [0; 2];
        let (result, _) = settled(|| {
            let part = |account: usize| match saved[account].clone() {
                Some(snapshot) => self.accounts.part(snapshot),
                None => self.accounts.part(subject(account)),
            };
            let parts = (part(from), part(to), self.accounts.append_only("fees"));
            execute_all_blocking(client, parts, &options, |(source, target, fees)| {
                decided_on = [source.state().events, target.state().events];
                if source.state().balance >= amount + FEE {
                    source.emit(Change::Moved { request, amount: -amount - FEE });
                    target.emit(Change::Moved { request, amount });
                    fees.emit(Change::Moved { request, amount: FEE });
                    return Ok(());
                }
                Err(Error::invalid("insufficient funds"))
            })
        });
        let (outcome, events) = match result {
            Ok(done) => {
                let source = saved[from].insert(done.parts.0.into_snapshot()).state.events;
                let target = saved[to].insert(done.parts.1.into_snapshot()).state.events;
                let outcome =
                    Outcome::Committed { position: done.position, repeated: done.repeated };
                (outcome, [source, target])
            }
            Err(error) if error.detail == "insufficient funds" => (Outcome::Refused, decided_on),
            Err(error) if error.code == ErrorCode::EventIdConflict => return Outcome::IdConflict,
            Err(error) => panic!("{transfer:?}: {error}"),
        };
        for (index, account) in [from, to].into_iter().enumerate() {
            assert!(
                events[index] >= earlier[index],
                "{transfer:?} is {outcome:?} on a stale state"
            );
            self.known_events[account].fetch_max(events[index], SeqCst);
        }
        outcome
    }

    fn transfer(&self, client: &Client, from: usize, to: usize, amount: i64, saved: &mut Saved) {
        let transfer = Transfer { request: self.new_request(), from, to, amount };
        match self.run(client, transfer, saved) {
            Outcome::Committed { position, .. } => {
                self.transfers.lock().unwrap().push((transfer, position));
            }
            Outcome::Refused => drop(self.refusals.fetch_add(1, SeqCst)),
            Outcome::IdConflict => panic!("{transfer:?} has a new id"),
        }
    }

    /// Uses the id of an earlier transfer: for the same one, another amount or another payer.
    fn reuse_id(&self, client: &Client, rng: &mut fastrand::Rng, saved: &mut Saved) {
        let earlier = rng.choice(self.transfers.lock().unwrap().iter()).copied();
        let Some((first, position)) = earlier else { return };
        let other_payer = (0..ACCOUNTS).find(|account| ![first.from, first.to].contains(account));
        let (transfer, expected) = match rng.u8(..3) {
            0 => (first, Outcome::Committed { position, repeated: true }),
            1 => (Transfer { amount: first.amount + 1, ..first }, Outcome::IdConflict),
            _ => (Transfer { from: other_payer.unwrap(), ..first }, Outcome::IdConflict),
        };
        assert_eq!(self.run(client, transfer, saved), expected, "{transfer:?} after {first:?}");
        self.collisions.fetch_add(1, SeqCst);
    }

    /// Pays money in with a plain append, and makes later calls expect it.
    fn deposit(&self, client: &Client, account: usize) {
        let request = self.new_request();
        let (stream, name) = subject(account);
        let data = format!(r#"{{"request":{request},"amount":{DEPOSIT}}}"#);
        let event = NewEvent::new(data).event_type("Moved").subject(name);
        let options = AppendOptions::default().request_id(request.to_string());
        settled(|| client.append_named(stream, [event.clone()], &options)).0.unwrap();
        self.deposits.lock().unwrap().push(request);
        let loaded = settled(|| self.accounts.load_blocking(client, subject(account))).0.unwrap();
        self.known_events[account].fetch_max(loaded.state.events, SeqCst);
    }

    fn work(&self, client: &Client, mut rng: fastrand::Rng, is_done: &AtomicBool) {
        let mut saved = Saved::default();
        while !is_done.load(SeqCst) {
            let from = rng.usize(..ACCOUNTS);
            let to = (from + rng.usize(1..ACCOUNTS)) % ACCOUNTS;
            match rng.u8(..10) {
                0 => self.deposit(client, from),
                1 => self.reuse_id(client, &mut rng, &mut saved),
                2 => saved = Saved::default(),
                // About every other one is refused, however much has been paid in.
                _ => {
                    let paid_in = DEPOSIT * self.deposits.lock().unwrap().len() as i64;
                    let amount = rng.i64(1..=2 + 2 * paid_in / ACCOUNTS as i64);
                    self.transfer(client, from, to, amount, &mut saved);
                }
            }
        }
    }

    /// The database has exactly the acknowledged events, and so all the money that was paid in.
    fn check(&self, client: &Client) {
        let mut expected = BTreeMap::new();
        let deposits = self.deposits.lock().unwrap();
        expected.extend(deposits.iter().map(|request| (*request as i64, (1, DEPOSIT))));
        let transfers = self.transfers.lock().unwrap();
        expected.extend(transfers.iter().map(|(transfer, _)| (transfer.request as i64, (3, 0))));
        let sql = "SELECT data ->> 'request', count(*), sum(data ->> 'amount') \
            FROM (SELECT data FROM accounts UNION ALL SELECT data FROM fees) GROUP BY 1";
        let rows: Vec<(i64, i64, i64)> = settled(|| client.query_as(sql, ())).0.unwrap();
        let stored = rows.into_iter().map(|(request, count, sum)| (request, (count, sum)));
        assert_eq!(BTreeMap::from_iter(stored), expected);
        let load = |account| settled(|| self.accounts.load_blocking(client, subject(account))).0;
        let money: i64 = (0..ACCOUNTS).map(|account| load(account).unwrap().state.balance).sum();
        assert_eq!(money + FEE * transfers.len() as i64, DEPOSIT * deposits.len() as i64);
    }
}

/// Three server processes, whose messages to each other can be held back.
struct Members {
    cluster: Cluster,
    is_partitioned: Arc<AtomicBool>,
    _relays: Vec<Relay>,
}

impl Members {
    fn start(home: &Home) -> Members {
        let program = Path::new(BINARY).with_file_name("kimberlite-server");
        assert!(program.exists(), "run `cargo xtask build` first");
        let mut cluster = Cluster::new(&program, &home.path("cluster")).unwrap();
        let hash = TokenConfig::new("admin", Role::Admin, Tenants::All, TOKEN).unwrap().hash;
        cluster.configuration = format!(
            "tenants = [1]\n[[token]]\nname = \"admin\"\nrole = \"admin\"\ntenants = \"*\"\n\
             hash = \"{hash}\""
        );
        let is_partitioned = Arc::<AtomicBool>::default();
        let is_held = Arc::clone(&is_partitioned);
        let hold: Filter = Arc::new(move |_, _| {
            wait_until("the partition ends", || !is_held.load(SeqCst));
            true
        });
        let relays = Vec::from_iter(cluster.members.iter_mut().map(|member| {
            let route = (member.links, Arc::clone(&hold));
            let relay = Relay::start(move |_| Some(route.clone())).unwrap();
            member.address = relay.address;
            relay
        }));
        cluster.start_all().unwrap();
        Members { cluster, is_partitioned, _relays: relays }
    }

    /// Returns a client that prefers this member. Its calls time out on one that is paused.
    fn client(&self, first: usize) -> Client {
        let address = |at: usize| self.cluster.members[(first + at) % 3].clients.to_string();
        let config = Config::new([0, 1, 2].map(address)).token(TOKEN);
        let client = wait_for("a connection", || Client::connect(config.clone()).ok());
        client.with_options(CallOptions::timeout_ms(2_000))
    }

    /// Pauses the leader until another has made progress. It then resumes without any message from
    /// the others, and gets commands from callers that have noticed nothing.
    fn depose_leader(&mut self, bank: &Bank, progress: &dyn Fn()) {
        let leader = self.cluster.start_all().unwrap();
        let clients = [(); 2].map(|()| self.client(leader));
        clients.iter().for_each(|client| bank.deposit(client, 0));
        self.cluster.members[leader].signal("STOP").unwrap();
        progress();
        self.is_partitioned.store(true, SeqCst);
        std::thread::scope(|scope| {
            // The first decision refuses, and the second one has events.
            for (client, amount) in clients.iter().zip([i64::MAX / 2, 1]) {
                scope.spawn(move || bank.transfer(client, 0, 1, amount, &mut Saved::default()));
            }
            self.cluster.members[leader].signal("CONT").unwrap();
            std::thread::sleep(Duration::from_millis(300));
            self.is_partitioned.store(false, SeqCst);
        });
    }

    fn kill_leader(&mut self, progress: &dyn Fn()) {
        let leader = self.cluster.start_all().unwrap();
        self.cluster.members[leader].kill().unwrap();
        progress();
    }
}

/// Stops the callers even if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Money is conserved, a reused id moves none, and no outcome is decided on a stale state.
#[test] // slow
fn transfers_survive_deposed_and_killed_leaders() {
    for seed in seeds(1, 5) {
        let home = Home::new();
        let bank = Bank::new();
        let mut members = Members::start(&home);
        let client = members.client(0);
        for name in ["accounts", "fees"] {
            settled(|| client.create_stream(name, DataClass::NonPhi)).0.unwrap();
        }
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let _stop = StopOnDrop(&is_done);
            let callers = Vec::from_iter((0..4).map(|number| {
                let client = members.client(number);
                let rng = fastrand::Rng::with_seed(seed * 4 + number as u64);
                let bank = &bank;
                let is_done = &is_done;
                scope.spawn(move || bank.work(&client, rng, is_done))
            }));
            let commits = || bank.transfers.lock().unwrap().len();
            let progress = || {
                let wanted = commits() + test_size(30, 300);
                wait_until("more transfers", || {
                    commits() >= wanted || callers.iter().any(|caller| caller.is_finished())
                });
            };
            for _ in 0..test_size(1, 4) {
                progress();
                members.depose_leader(&bank, &progress);
                progress();
                members.kill_leader(&progress);
            }
        });
        bank.check(&client);
        assert!(bank.refusals.into_inner() > 0 && bank.collisions.into_inner() > 0);
    }
}

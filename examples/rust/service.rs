//! A service: typed events, a command, and three workers that keep a read model.
//!
//!     cargo run -p kimberlite --example service

use std::collections::BTreeMap;
use std::sync::Mutex;

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, CommandOptions, EventCodec};
use kimberlite::{Consumer, DataClass, Message, NewEvent, SubscribeOptions, testing};
use serde::{Deserialize, Serialize};

type Failure = Box<dyn std::error::Error>;

// cut-begin define
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum AccountEvent {
    Deposited { amount: i64 },
    Withdrawn { amount: i64 },
}

fn evolve(balance: &mut i64, event: AccountEvent) {
    match event {
        AccountEvent::Deposited { amount } => *balance += amount,
        AccountEvent::Withdrawn { amount } => *balance -= amount,
    }
}

fn withdraw(balance: i64, amount: i64) -> Result<Vec<AccountEvent>, Failure> {
    if balance < amount {
        return Err("insufficient funds".into());
    }
    Ok(vec![AccountEvent::Withdrawn { amount }])
}
// cut-end

// cut-begin consume
/// The signed amount of each event by stream and offset, so that a repeat changes nothing.
type Rows = Mutex<BTreeMap<(u64, u64), i64>>;

fn record(rows: &Rows, key: (u64, u64), change: AccountEvent) {
    let mut amount = 0;
    evolve(&mut amount, change);
    rows.lock().unwrap().insert(key, amount);
}

fn handle(rows: &Rows, message: Message<AccountEvent>) -> Result<(), Failure> {
    match message {
        Message::Event(e, change) => {
            record(rows, (e.source().stream_id.0, e.event().offset), change)
        }
        Message::Removal(notice) => {
            for offset in notice.ranges.iter().flat_map(|r| r.first_offset..r.end_offset) {
                rows.lock().unwrap().remove(&(notice.stream_id.0, offset));
            }
        }
    }
    Ok(())
}

fn serve(client: &Client, rows: &Rows) -> Result<(), Failure> {
    let group = SubscribeOptions::group("statements").max_attempts(3).removal_notices(true);
    let consumer = Consumer::typed(group, EventCodec::new()?);
    std::thread::scope(|scope| {
        let work = || client.consume(&consumer, |message| handle(rows, message));
        let workers = [work; 3].map(|work| scope.spawn(work));
        let result = demonstrate(client, rows);
        consumer.stop();
        workers.into_iter().try_for_each(|worker| worker.join().unwrap())?;
        result
    })
}
// cut-end

fn demonstrate(client: &Client, rows: &Rows) -> Result<(), Failure> {
    // cut-begin execute
    let account = Aggregate::new(EventCodec::new()?, || 0, evolve).create_stream(DataClass::NonPhi);
    let deposit = |_: &i64| Ok::<_, Failure>(vec![AccountEvent::Deposited { amount: 100 }]);
    for subject in ["account/1", "account/2", "account/3"] {
        account.execute_blocking(client, ("accounts", subject), deposit)?;
        let id = ("accounts", subject);
        let once = CommandOptions::default().request_id("atm-17").fingerprint("withdraw 30");
        let done = account.execute_with_blocking(client, id, &once, |b| withdraw(*b, 30))?;
        client.wait_for_reader("statements", done.position)?;
    }
    // cut-end
    assert_eq!(rows.lock().unwrap().len(), 6);
    let poison = NewEvent::new("not JSON").event_type("deposited").subject("account/1");
    client.append_named("accounts", [poison], &Default::default())?;
    let erasure = client.erase_subject("ticket-1", "account/2", &Default::default())?;
    client.wait_for_reader("statements", erasure.position)?;
    Ok(())
}

/// Returns a summary of the read model.
pub fn run() -> Result<String, Failure> {
    let (client, rows) = (testing::database()?, Rows::default());
    serve(&client, &rows)?;
    let (rows, parked) = (rows.into_inner()?, client.group_status("statements")?.parked.len());
    Ok(format!("rows: {}, total: {}, parked: {parked}", rows.len(), rows.values().sum::<i64>()))
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Failure> {
    println!("{}", run()?);
    Ok(())
}

// cut-begin test
/// Commands and read models can be tested without a database.
#[test]
fn a_withdrawal_becomes_a_negative_row() {
    assert!(withdraw(20, 30).is_err());
    let rows = Rows::default();
    record(&rows, (1, 7), withdraw(100, 30).unwrap().remove(0));
    assert_eq!(rows.into_inner().unwrap()[&(1, 7)], -30);
}
// cut-end

//! Typed events, and a command that cannot overdraw an account.
//!
//!     cargo run -p kimberlite --example aggregates

use kimberlite::DataClass;
use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, EventCodec};
use serde::{Deserialize, Serialize};

type Failure = Box<dyn std::error::Error>;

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

/// Returns the final balance.
pub fn run() -> Result<i64, Failure> {
    let client = Client::connect("memory:")?;
    let accounts = client.create_stream("accounts", DataClass::NonPhi)?;
    let codec = EventCodec::new()?;
    let deposit = codec.encode(&AccountEvent::Deposited { amount: 100 })?;
    client.append(accounts, [deposit.subject("account/7")])?;

    let account = Aggregate::new(codec, || 0, evolve);
    let source = (accounts, "account/7");
    Ok(account.execute_blocking(&client, source, |balance| withdraw(*balance, 30))?.state)
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Failure> {
    println!("balance: {}", run()?);
    Ok(())
}

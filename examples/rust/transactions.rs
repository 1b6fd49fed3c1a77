//! Changes of several streams that happen together or not at all.
//!
//!     cargo run -p kimberlite --example transactions

use kimberlite::blocking::Client;
use kimberlite::{
    CreateIndexOptions, DataClass, Error, ErrorReason, NewEvent, Offset, Transaction,
};

/// Returns why the second user of an address is rejected.
pub fn run() -> Result<Option<ErrorReason>, Error> {
    let client = Client::connect("memory:")?;
    let stream = |name| client.create_stream(name, DataClass::NonPhi);
    let (stock, orders, users) = (stream("stock")?, stream("orders")?, stream("users")?);
    let (from, to, frozen) = (stream("account-1")?, stream("account-2")?, stream("frozen")?);

    // cut-begin order
    let seen = client.stream_info(stock)?.next_offset;
    client.transact(
        Transaction::new()
            .append_at(stock, seen, [r#"{"reserved": 2}"#])
            .append(orders, [r#"{"ordered": 2}"#]),
    )?;
    // cut-end

    // cut-begin transfer
    let transfer = Transaction::new()
        .append_at(from, Offset(0), [r#"{"amount": -30}"#])
        .append_at(to, Offset(0), [r#"{"amount": 30}"#])
        .unchanged(frozen, Offset(0));
    println!("at position {}", client.transact(transfer)?.position);
    // cut-end

    // cut-begin unique
    client.create_index_with("users", "email", &CreateIndexOptions::default().unique(true))?;
    let register = |user: &str| {
        client.append(users, [NewEvent::new(r#"{"email": "ann@example.com"}"#).subject(user)])
    };
    register("user/1")?;
    let second = register("user/2").err().map(|error| error.reason()); // ValueTaken
    // cut-end
    client.close()?;
    Ok(second)
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Error> {
    println!("the second user: {:?}", run()?);
    Ok(())
}

//! Changes of several streams that happen together or not at all.
//!
//!     cargo run -p kimberlite --example transactions

use kimberlite::blocking::Client;
use kimberlite::{DataClass, Error, ErrorCode, Offset, Transaction};

/// Returns the error of the second claim of an address.
pub fn run() -> Result<Option<ErrorCode>, Error> {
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
    let email = client.create_stream("email-ann@example.com", DataClass::NonPhi)?;
    let register = |user: &str| {
        client
            .transact(Transaction::new().append_at(email, Offset(0), [user]).append(users, [user]))
    };
    register("user/1")?;
    let second = register("user/2").err().map(|error| error.code); // OFFSET_MISMATCH
    // cut-end
    client.close()?;
    Ok(second)
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Error> {
    println!("the second claim: {:?}", run()?);
    Ok(())
}

//! Safe retries, conditions on a subject, reading backwards, and a subscription's state.
//!
//!     cargo run -p kimberlite --example consumers

use std::time::Duration;

use kimberlite::blocking::Client;
use kimberlite::{
    AppendOptions, DataClass, Error, EventFilter, NewEvent, ReadOptions, SubjectCondition,
    SubscribeOptions, SubscriptionState,
};

/// Returns the number of events that a subscriber catches up on.
pub fn run() -> Result<usize, Error> {
    let client = Client::connect("memory:")?;
    let accounts = client.create_stream("accounts", DataClass::NonPhi)?;

    // cut-begin idempotent
    let deposit = [NewEvent::new("100").subject("account/7").event_id("deposit-1")];
    let options = AppendOptions::default().idempotent();
    let first = client.append_with(accounts, &deposit, &options)?;
    let again = client.append_result(accounts, &deposit, &options)?;
    assert_eq!((again.appended, again.repeated), (first, Some(true)));
    // cut-end

    // cut-begin condition
    let filter = EventFilter::default().subject("account/7");
    let last_event = ReadOptions::backwards().max_events(1).filter(filter);
    let latest = client.read_with(accounts, last_event)?;
    let unchanged = SubjectCondition::new("account/7", latest.stream_end_offset());
    let options = AppendOptions::default().condition(unchanged);
    let withdrawal = [NewEvent::new("-80").subject("account/7")];
    client.append_with(accounts, &withdrawal, &options)?;
    assert!(client.append_with(accounts, &withdrawal, &options).is_err()); // OFFSET_MISMATCH
    // cut-end

    // cut-begin backwards
    let newest = client.read_with(accounts, ReadOptions::backwards().max_events(1))?;
    let older = ReadOptions::backwards().before_offset(newest.resume_offset());
    assert_eq!(client.read_with(accounts, older)?.first_offset(), 0);
    // cut-end

    // cut-begin state
    let subscription = client.subscribe_with(SubscribeOptions::all_streams(0))?;
    let mut events = 0;
    while subscription.state() != SubscriptionState::CaughtUp {
        if let Some(page) = subscription.next(Some(Duration::from_millis(100)))? {
            events += page.count();
        }
    }
    // cut-end
    client.close()?;
    Ok(events)
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Error> {
    println!("caught up after {} events", run()?);
    Ok(())
}

//! Events that say what they are, whom they are about and when they happened.
//!
//!     cargo run -p kimberlite --example attributes

use kimberlite::blocking::Client;
use kimberlite::{
    DataClass, Error, EventFilter, NewEvent, Offset, ReadOptions, from_cloud_events, to_cloud_event,
};

const RECEIVED: &str = r#"{"specversion": "1.0", "id": "e-2", "source": "/desk",
    "type": "visit.closed", "subject": "patient/7", "data": {"room": 7}}"#;

/// Returns the stream's events as CloudEvents.
pub fn run() -> Result<Vec<String>, Error> {
    let client = Client::connect("memory:")?;
    let visits = client.create_stream("visits", DataClass::Phi)?;

    // cut-begin append
    let event = NewEvent::new(r#"{"room": 7}"#)
        .event_type("visit.created")
        .subject("patient/7")
        .time_ns(1_772_366_400_000_000_000);
    client.append(visits, [event])?;
    // cut-end

    // cut-begin read
    for (event, attributes) in client.read(visits, Offset::START, 100)?.events_with_attributes() {
        println!("{}: {:?} about {:?}", event.offset, attributes.event_type, attributes.subject);
    }
    // cut-end

    // cut-begin filter
    let filter = EventFilter::default().subject("patient/7");
    for event in client.read_with(visits, ReadOptions::default().filter(filter))?.events() {
        println!("{} is about patient/7", event.offset);
    }
    // cut-end

    let notes = client.create_stream("notes", DataClass::Phi)?;
    // cut-begin acting
    client.acting_for("dr-lee", "treatment")?.append(notes, ["recovering"])?;
    // cut-end

    let mut lines = Vec::new();
    // cut-begin cloudevents
    client.append(visits, from_cloud_events(RECEIVED)?)?;
    for (event, attributes) in client.read(visits, Offset::START, 100)?.events_with_attributes() {
        lines.push(to_cloud_event(event.data, &attributes, event.offset, "/clinic/visits")?);
    }
    // cut-end
    client.close()?;
    Ok(lines)
}

#[allow(dead_code)] // The tests call `run` instead.
fn main() -> Result<(), Error> {
    run()?.iter().for_each(|line| println!("{line}"));
    Ok(())
}

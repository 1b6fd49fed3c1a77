//! Tombstones do not say who wrote their events.

use kimberlite_client::blocking::Client;
use kimberlite_client::*;

use crate::common::{NONE, stream};

/// In a block that still has other events, only those keep their writer, actor and purpose.
#[test]
fn only_survivors_keep_their_origin() {
    let client = Client::connect(Config::new(["memory:?allow_removal=true"])).unwrap();
    let s = stream(&client, "s");
    let events = ["a", "b", "", "d"].map(|data| NewEvent::new(data).subject("p").event_type("t"));
    let (doctor, batch) =
        (client.acting_for("dr", "care").unwrap(), EventBatch::from_events(events));
    doctor.append(s, ExpectedOffset::Any, batch.unwrap(), &NONE).unwrap();
    client.erase_offsets("r", s, &[0, 3], &Default::default(), &NONE).unwrap();
    let origins = |page: Page| {
        let sources = (0..page.count()).map(|index| page.source(index).unwrap());
        Vec::from_iter(sources.map(|of| {
            assert_eq!(of.stream, "s");
            [of.written_by, of.acting_for, of.purpose].iter().flatten().count()
        }))
    };
    for (from, expected) in [(0u64, &[0, 3, 3, 0][..]), (1, &[3, 3, 0]), (3, &[0])] {
        let options =
            kimberlite_client::SubscribeOptions::stream(s, from).filter(EventFilter::default());
        let subscription = client.subscribe_with(options, &NONE).unwrap();
        assert_eq!(origins(subscription.next(None).unwrap().unwrap()), expected);
    }
}

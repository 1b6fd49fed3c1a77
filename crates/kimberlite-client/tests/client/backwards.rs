//! Reading backwards.

use kimberlite_client::{
    At, DataClass, EventBatch, EventFilter, ExpectedOffset, NewEvent, ReadOptions,
};

use crate::common::{NONE, backends, memory, stream};

/// With any bound, filter and page size, backward pages are the forward events in reverse.
#[test] // slow
fn backward_pages_mirror_the_stream() {
    for backend in backends() {
        let (client, mut random) = (&backend.client, fastrand::Rng::with_seed(41));
        let (s, mut model) = (stream(client, "s"), Vec::new());
        for _ in 0..40 {
            let mut events = Vec::new();
            for _ in 0..=random.u64(..12) {
                let data = format!("{}ä", model.len()).repeat(random.usize(..400));
                let subject = [None, Some("zoë"), Some("bo")][random.usize(..3)];
                let mut event = NewEvent::new(data.clone()).event_type(format!("t{}", model.len()));
                event.subject = subject.map(String::from);
                model.push((model.len() as u64, data.into_bytes(), event.subject.clone()));
                events.push(event);
            }
            let batch = EventBatch::from_events(events).unwrap();
            client.append(s, ExpectedOffset::Any, batch, &NONE).unwrap();
        }
        for round in 0..12 {
            let before = random.u64(..model.len() as u64 + 1);
            let mut read = ReadOptions::backwards().before_offset(before);
            (read.max_events, read.max_bytes) =
                (1 + random.u64(..300), [0, 900, 20_000][round % 3]);
            read.filter = (round % 2 == 0).then(|| EventFilter::default().subject("zoë"));
            let mut expected = model[..before as usize].to_vec();
            expected.retain(|event| read.filter.is_none() || event.2.as_deref() == Some("zoë"));
            let mut found = Vec::new();
            for page in client.pages_with(s, read.clone()) {
                for (event, attributes) in page.unwrap().events_with_attributes() {
                    found.push((
                        event.offset,
                        event.data.to_vec(),
                        attributes.subject.map(String::from),
                    ));
                }
            }
            assert!(found.iter().eq(expected.iter().rev()), "{}: {read:?}", backend.name);
        }
    }
}

/// The access report names the subjects that a backward read returned, and no others.
#[test]
fn a_backward_read_is_audited() {
    let client = memory();
    let s = client.create_stream("visits", DataClass::Phi, &NONE).unwrap();
    for subjects in [["a", "b"], ["c", "d"], ["e", "f"]] {
        let batch = EventBatch::from_events(subjects.map(|s| NewEvent::new("x").subject(s)));
        client.append(s, ExpectedOffset::Any, batch.unwrap(), &NONE).unwrap();
    }
    let read = ReadOptions::backwards().before_offset(5_u64).max_events(4);
    client.read_with(s, &read, &NONE).unwrap();
    let was_seen = |subject: &&str| {
        let sql = format!("SELECT * FROM _access WHERE subject = '{subject}'");
        client.query(&sql, &[], At::Now, &NONE).unwrap().row_count() > 0
    };
    let seen: String = ["a", "b", "c", "d", "e", "f"].into_iter().filter(was_seen).collect();
    assert_eq!(seen, "bcde");
}

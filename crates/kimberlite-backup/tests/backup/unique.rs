//! Unique indexes in restored databases.

use kimberlite::{CreateIndexOptions, DataClass, ErrorReason, NewEvent};
use kimberlite_backup::RestorePoint::{Latest, Position};
use kimberlite_wire::{EraseRequest, Request};

use crate::common::*;
use crate::removal::restore_new;

fn registered(subject: &str, email: &str) -> [NewEvent; 1] {
    [NewEvent::new(format!(r#"{{"email": "{email}"}}"#)).subject(subject)]
}

/// A value is current in a restore that ends before the event that has replaced it. Otherwise it
/// stays free after that event's erasure, even if the backup no longer has the event.
#[test] // slow
fn a_restore_revives_no_value() {
    for is_compacted in [false, true] {
        let place = Place::new();
        let client = embedded(&place.path("db"));
        let visits = client.create_stream("visits", DataClass::Phi).unwrap();
        let unique = CreateIndexOptions::default().unique(true);
        client.create_index_with("visits", "email", &unique).unwrap();
        let [first, second] = ["a", "b"]
            .map(|email| client.append(visits, registered("ann", email)).unwrap().position);
        client.close().unwrap();

        let database = Database::open(&place.path("db"));
        if !is_compacted {
            place.back_up("db").unwrap();
        }
        let reference = "request".to_string();
        let erase =
            EraseRequest { reference, stream_id: visits.0, offsets: vec![1], ..Default::default() };
        database.remove(Request::Erase(erase));
        if is_compacted {
            database.compact();
        }
        place.back_up("db").unwrap();

        for (point, is_taken) in
            [(Position(first), true), (Position(second), false), (Latest, false)]
        {
            restore_new(&place, &place.store(), point, None).unwrap();
            let restored = embedded(&place.path("new"));
            let reason =
                restored.append(visits, registered("bob", "a")).err().map(|it| it.reason());
            assert_eq!(reason, is_taken.then_some(ErrorReason::ValueTaken), "{point:?}");
            restored.append(visits, registered("cy", "b")).unwrap();
            let error = restored.append(visits, registered("dan", "b")).unwrap_err();
            assert_eq!(error.reason(), ErrorReason::ValueTaken);
            restored.close().unwrap();
        }
    }
}

//! The events that a step has read.

use kimberlite_client::{Page, Place};
use serde_json::{Value as Json, json};

use crate::values::{hex, integer};

/// Collects events in the form that results have.
#[derive(Default)]
pub struct Events {
    pub offsets: Vec<Json>,
    events: Vec<Json>,
    /// In the order of `ATTRIBUTES`.
    attributes: [Vec<Json>; 5],
    /// In the order of `SOURCES`.
    sources: [Vec<Json>; 5],
    /// The place after each event that has a source.
    pub places: Vec<Place>,
}

const ATTRIBUTES: [&str; 5] = ["types", "subjects", "event_ids", "times", "metadata"];
const SOURCES: [&str; 5] = ["streams", "positions", "written_by", "acting_for", "purposes"];

impl Events {
    pub fn add(&mut self, page: &Page) {
        self.offsets.extend(page.events().map(|event| integer(event.offset)));
        self.events.extend(page.iter().map(hex));
        for (_, found) in page.events_with_attributes() {
            let (texts, time) = ([found.event_type, found.subject, found.event_id], found.time_ns);
            let rest = [time.map(integer).into(), found.metadata.into()];
            let values = texts.map(Json::from).into_iter().chain(rest);
            self.attributes.iter_mut().zip(values).for_each(|(list, value)| list.push(value));
        }
        for (.., source) in page.events_with_sources() {
            let texts = [source.written_by, source.acting_for, source.purpose].map(Json::from);
            let values = [source.stream.into(), integer(source.position)].into_iter().chain(texts);
            self.sources.iter_mut().zip(values).for_each(|(list, value)| list.push(value));
            self.places.push(source.next_place);
        }
    }

    pub fn json(self) -> Json {
        let mut result =
            json!({ "count": self.events.len(), "offsets": self.offsets, "events": self.events });
        let sources = SOURCES.into_iter().zip(self.sources);
        for (name, values) in ATTRIBUTES.into_iter().zip(self.attributes).chain(sources) {
            result[name] = values.into();
        }
        result
    }
}

//! Converts an event that was read to a CloudEvent.

use kimberlite_wire::{Attributes, Error};

use super::page::Event;
use crate::cloud_events::format::format;

impl Event<'_> {
    /// The event as a CloudEvent, in one line of JSON. `source` identifies its stream, and is
    /// written unless the metadata has a source. An event without an id gets its offset and commit
    /// time, followed by a hash of `source` if it has its own. INVALID_ARGUMENT if `source` is empty
    /// or the metadata is not a JSON object.
    pub fn to_cloud_event(
        &self,
        attributes: &Attributes<'_>,
        source: &str,
    ) -> Result<String, Error> {
        format(self.data, attributes, (self.offset, self.timestamp_ns), source)
    }
}

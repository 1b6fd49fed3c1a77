//! Sets the attributes of events that are about to be appended.

use kimberlite::{Attributes, NewEvent};

/// Gives an event these attributes. It keeps its others.
pub(crate) fn set(event: &mut NewEvent, attributes: Attributes<'_>) {
    let texts = [
        (&mut event.event_type, attributes.event_type),
        (&mut event.subject, attributes.subject),
        (&mut event.event_id, attributes.event_id),
        (&mut event.metadata, attributes.metadata),
    ];
    for (text, given) in texts.into_iter().filter(|(_, given)| given.is_some()) {
        *text = given.map(str::to_string);
    }
    event.time_ns = attributes.time_ns.or(event.time_ns);
}

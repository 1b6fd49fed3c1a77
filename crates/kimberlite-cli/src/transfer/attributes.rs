//! The attributes of events that are about to be appended: their checks and their size.

use kimberlite::core::Attribute;
use kimberlite::{AsEvent, Attributes, NewEvent};
use serde_json::value::RawValue;

/// Refuses what the database would refuse, before anything is written. `owner` stands before the
/// attribute's name in the message, which never has its value.
pub(crate) fn check(attributes: Attributes<'_>, owner: &str) -> Result<(), String> {
    if attributes == Attributes::default() {
        return Ok(());
    }
    attributes.check(owner).map_err(|error| error.detail)?;
    let is_object = |json| {
        serde_json::from_str::<&RawValue>(json).is_ok_and(|json| json.get().starts_with('{'))
    };
    match attributes.metadata.is_none_or(is_object) {
        true => Ok(()),
        false => Err(format!("{owner} metadata is not a JSON object")),
    }
}

/// Makes empty texts absent, as the database does, so that an event equals the stored one.
pub(crate) fn remove_empty(event: &mut NewEvent) {
    let texts =
        [&mut event.event_type, &mut event.subject, &mut event.event_id, &mut event.metadata];
    for text in texts {
        text.take_if(|text| text.is_empty());
    }
}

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

/// The bytes of an event's data and attributes, which count towards the limit of an append.
pub(crate) fn event_bytes(event: &NewEvent) -> usize {
    let attributes = event.event_attributes();
    let lengths = Attribute::ALL.map(|attribute| attributes.stored(attribute).as_ref().len());
    event.data.len() + lengths.iter().sum::<usize>()
}

/// Whether an event of a file is this stored one.
pub(crate) fn is_stored(event: &NewEvent, data: &[u8], attributes: Attributes<'_>) -> bool {
    event.data == data && event.event_attributes() == attributes
}

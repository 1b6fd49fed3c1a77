//! An event that is about to be imported: its checks, its size, and its comparison with the stream.

use kimberlite_wire::system_event_type::{ERASED, PLACEHOLDER};
use kimberlite_wire::{
    AsEvent, Attribute, Attributes, Error, ErrorCode, ExportedEvent, NewEvent, limit,
};
use serde_json::value::RawValue;

use super::exports::identify;

/// An event of an import's input.
#[derive(Debug)]
pub struct ImportEvent {
    /// The event to append.
    pub event: NewEvent,
    /// Its identity in the database that exported it, if the input shows one.
    pub exported: Option<ExportedEvent>,
    /// Its line or index in the input, for messages.
    pub number: u64,
}

impl ImportEvent {
    /// Converts a record. `exported` is the identity that the input's format gives it.
    pub fn new(
        mut event: NewEvent,
        exported: Option<ExportedEvent>,
        number: u64,
    ) -> Result<ImportEvent, Error> {
        let (bytes, bound) = (event.data.len(), limit::EVENT_BYTES);
        if bytes as u64 > bound {
            let detail = format!("the event has {bytes} bytes; the limit is {bound}");
            return Err(Error::new(ErrorCode::LimitExceeded, detail).with_value(bound));
        }
        // Only an erasure may write a tombstone. The placeholder preserves the offsets.
        if event.data.is_empty() && event.event_type.as_deref() == Some(ERASED) {
            event.event_type = Some(PLACEHOLDER.into());
            return Ok(ImportEvent { event, exported: None, number });
        }
        let exported = exported.or_else(|| identify(&event));
        Ok(ImportEvent { event, exported, number })
    }

    /// Whether an earlier run stored this event, or skipped it as erased.
    pub fn is_stored(&self, data: &[u8], attributes: Attributes<'_>) -> bool {
        let equals =
            |event: &NewEvent| event.data == data && event.event_attributes() == attributes;
        equals(&self.event) || (self.exported.is_some() && equals(&placeholder()))
    }
}

/// The event that takes the offset of a skipped one.
pub(super) fn placeholder() -> NewEvent {
    NewEvent::default().event_type(PLACEHOLDER)
}

/// Rejects the attributes that the database would reject, and removes empty ones as it does.
/// `owner` precedes the attribute's name in the error, which never has its value.
pub fn check_attributes(event: &mut NewEvent, owner: &str) -> Result<(), Error> {
    let texts =
        [&mut event.event_type, &mut event.subject, &mut event.event_id, &mut event.metadata];
    for text in texts {
        text.take_if(|text| text.is_empty());
    }
    let attributes = event.event_attributes();
    if attributes == Attributes::default() {
        return Ok(());
    }
    attributes.check(owner)?;
    let is_object = |json| {
        serde_json::from_str::<&RawValue>(json).is_ok_and(|json| json.get().starts_with('{'))
    };
    match attributes.metadata.is_none_or(is_object) {
        true => Ok(()),
        false => Err(Error::invalid(format!("{owner} metadata is not a JSON object"))),
    }
}

/// The bytes of an event's data and attributes, which count toward the limit of an append.
pub fn event_bytes(event: &NewEvent) -> usize {
    let attributes = event.event_attributes();
    let lengths = Attribute::ALL.map(|attribute| attributes.stored(attribute).as_ref().len());
    event.data.len() + lengths.iter().sum::<usize>()
}

//! Turns the records of a file into the events of a migration.

use kimberlite::{AsEvent, NewEvent};
use kimberlite_engine::RequestEventIds;
use kimberlite_wire::Attribute;
use kimberlite_wire::sha256::Sha256;

use super::options::{ImportArgs, Unit};
use super::progress::RowStart;
use crate::commands::streams::hex;
use crate::failure::{CliResult, Failure};
use crate::output::events::json_string;
use crate::transfer::reader::EventReader;

/// The members of the metadata that keep the values which the migration has replaced.
const ORIGINAL_ID: &str = "originaleventid";
pub(super) const ORIGINAL_TIME: &str = "originalcommittime";

/// One row, as the file has it.
pub(super) struct Row {
    pub(super) event: NewEvent,
    pub(super) stream: String,
    pub(super) request_id: Option<String>,
    pub(super) commit_ns: u64,
    pub(super) start: RowStart,
    /// The positions after its text and after its line end.
    pub(super) text_end: u64,
    pub(super) end: u64,
    /// Its line, for messages.
    pub(super) number: u64,
}

impl Row {
    /// Reads the next row, which has this many before it.
    pub(super) fn read(
        reader: &mut EventReader,
        args: &ImportArgs,
        rows_before: u64,
    ) -> CliResult<Option<Row>> {
        let Some(found) = reader.next_event()? else { return Ok(None) };
        let origin = std::mem::take(&mut reader.last_origin);
        let number = found.line + 1;
        let invalid = |what: &str| Failure::usage(format!("{}: {what}", reader.place_at(number)));
        let stream = origin.stream.or_else(|| args.constant_stream());
        // The fields of an exported tombstone are not read.
        let (Some(stream), Some(commit_ns)) = (stream, origin.commit_ns) else {
            return Err(invalid("the event was erased, and has no fields")
                .hint("--records '$' takes the fields from the lines of an export"));
        };
        Ok(Some(Row {
            event: found.event,
            stream,
            request_id: origin.request_id,
            commit_ns: commit_ns
                .try_into()
                .map_err(|_| invalid("its commit time is before 1970"))?,
            start: RowStart { position: found.start, rows_before, lines_before: reader.last_line },
            text_end: found.text_end,
            end: found.end,
            number,
        }))
    }

    /// Identifies everything that the row contributes to its event.
    pub(super) fn digest(&self) -> String {
        let mut hash = Sha256::new();
        let mut add = |bytes: &[u8]| {
            hash.update(&(bytes.len() as u64).to_le_bytes());
            hash.update(bytes);
        };
        add(self.stream.as_bytes());
        add(&self.commit_ns.to_le_bytes());
        add(self.request_id.as_deref().unwrap_or_default().as_bytes());
        add(&self.event.data);
        for attribute in Attribute::ALL {
            add(self.event.event_attributes().stored(attribute).as_ref());
        }
        hex(&hash.finish())
    }

    /// The event id that the row's request id gives it, if it has one.
    pub(super) fn request_event_id(
        &self,
        ids: &mut RequestEventIds,
        args: &ImportArgs,
    ) -> CliResult<Option<String>> {
        let Some(request_id) = &self.request_id else { return Ok(None) };
        let subject = match &self.event.subject {
            Some(subject) if args.unit_of(&self.stream)? == Unit::Subject => subject,
            _ => "",
        };
        Ok(Some(ids.next(request_id, &self.stream, subject)?))
    }
}

/// Gives an event a new id, and keeps its own in the metadata.
pub(super) fn replace_id(event: &mut NewEvent, id: String) -> CliResult<()> {
    match event.event_id.replace(id) {
        Some(original) => add_member(event, ORIGINAL_ID, &original),
        None => Ok(()),
    }
}

/// Adds a string to the metadata, which is a valid JSON object, and leaves the rest as it is.
pub(super) fn add_member(event: &mut NewEvent, name: &str, value: &str) -> CliResult<()> {
    let metadata = event.metadata.as_deref().unwrap_or("{}");
    let has_name = |json: serde_json::Value| json.get(name).is_some();
    if metadata.contains(name) && serde_json::from_str(metadata).is_ok_and(has_name) {
        let message = format!("its metadata already has the member {name:?}, which is needed");
        return Err(Failure::usage(message).hint("rename that member in the file"));
    }
    let rest = metadata.trim_start().strip_prefix('{').unwrap_or("}").trim_start();
    let separator = if rest.starts_with('}') { "" } else { "," };
    event.metadata = Some(format!("{{\"{name}\":{}{separator}{rest}", json_string(value)));
    Ok(())
}

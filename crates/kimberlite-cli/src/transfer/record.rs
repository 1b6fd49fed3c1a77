//! Reads the fields of one event, whether it is a table's row, JSON or an HL7 message.

use super::csv::TableReader;
use super::hl7_fields::Hl7Message;
use super::template::{Field, JsonDocument};
use crate::failure::{CliResult, Failure};

/// What the fields of one event are read from.
pub(super) enum Record<'a> {
    Row(&'a TableReader),
    Json(JsonDocument<'a>),
    Hl7(Hl7Message),
    Other,
}

impl<'a> Record<'a> {
    /// The data decides, not the file's format, because an export may contain anything.
    pub(super) fn of(data: &'a [u8]) -> Record<'a> {
        match Hl7Message::parse(data) {
            Some(message) => Record::Hl7(message),
            None => serde_json::from_slice(data)
                .map_or(Record::Other, |json| Record::Json(JsonDocument::new(json))),
        }
    }

    /// Its type, if it is a FHIR resource.
    pub(super) fn resource_type(&self) -> Option<&str> {
        let Record::Json(json) = self else { return None };
        Some(json.member("resourceType").ok()??.get().trim_matches('"'))
    }

    /// The system of the FHIR identifier whose value is in this field; empty if it has none.
    pub(super) fn identifier_system(&self, field: &Field) -> Option<String> {
        let system = field.identifier_system().filter(|_| self.resource_type().is_some())?;
        Some(self.value(&system).ok().flatten().unwrap_or_default())
    }

    /// Like [`Record::value`], but also returns a JSON object or array.
    pub(super) fn whole_value(&self, field: &Field) -> CliResult<Option<String>> {
        let Record::Json(json) = self else { return self.value(field) };
        let invalid = |what| Failure::usage(format!("the field {:?} {what}", field.name));
        field.whole_in_json(json).map_err(invalid)
    }

    pub(super) fn value(&self, field: &Field) -> CliResult<Option<String>> {
        let name = &field.name;
        match (self, &field.hl7) {
            (Record::Row(table), _) => Ok(table.cell(field.column()).map(str::to_string)),
            (Record::Json(document), _) => field.in_json(document).map_err(|what| {
                Failure::usage(format!("the field {name:?} {what}"))
                    .hint("name a single string or number, such as $.subject.reference")
            }),
            (Record::Hl7(message), Some(path)) => message.value(path, name),
            (Record::Hl7(_), None) => {
                Err(Failure::usage(format!("{name:?} is not a field of an HL7 message"))
                    .hint("write it like PID-3, MSH-9.2 or PID-3[5=MR].1; numbers start at 1"))
            }
            (Record::Other, _) => {
                Err(Failure::usage(format!("the event is not JSON, so it has no field {name:?}"))
                    .hint("use --format csv for a table, or --format hl7"))
            }
        }
    }
}

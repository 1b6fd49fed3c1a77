//! Gives the events of a file their attributes, from constants, columns and JSON fields.

use clap::ValueEnum;
use kimberlite::{AsEvent, NewEvent};
use serde_json::value::RawValue;

use super::attributes;
use super::cells::CellSettings;
use super::csv::TableReader;
use super::file_event::FileEvent;
use super::line_list::LineList;
use super::template::{Field, Template, TemplatePart};
use crate::failure::{CliResult, Failure};

/// An attribute that can be taken from an event's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum MappedAttribute {
    Subject,
    Type,
    EventId,
    Time,
}

impl MappedAttribute {
    /// Its name in options.
    pub(super) fn name(self) -> &'static str {
        match self {
            MappedAttribute::Subject => "subject",
            MappedAttribute::Type => "type",
            MappedAttribute::EventId => "event-id",
            MappedAttribute::Time => "time",
        }
    }
}

/// Where attributes come from.
#[derive(Clone, Debug, Default)]
pub(crate) struct AttributeMapping {
    /// Has the attributes that every event gets.
    pub(crate) constants: NewEvent,
    pub(super) templates: Vec<(MappedAttribute, Template)>,
    pub(super) may_be_missing: Vec<MappedAttribute>,
}

/// The events whose attributes need a note.
#[derive(Debug, Default)]
pub(super) struct MappingNotes {
    missing: [LineList; 4],
    clock_changes: LineList,
    floats: LineList,
}

impl MappingNotes {
    pub(super) fn texts(&self, file: &str) -> Vec<String> {
        let missing = |attribute: &MappedAttribute| {
            let what = format!("no value for --{}-from", attribute.name());
            self.missing[*attribute as usize].note(file, ["has", "have"], &what)
        };
        let what = "a time that a clock change repeats or skips; the earlier offset applies";
        let changes = self.clock_changes.note(file, ["has", "have"], what);
        let what = "a subject that ends like 7.0 or 1E+15, as if a spreadsheet had changed the key";
        let floats = self.floats.note(file, ["has", "have"], what);
        MappedAttribute::value_variants()
            .iter()
            .filter_map(missing)
            .chain(changes)
            .chain(floats)
            .collect()
    }
}

impl AttributeMapping {
    pub(crate) fn maps(&self, attribute: MappedAttribute) -> bool {
        self.templates.iter().any(|(mapped, _)| *mapped == attribute)
    }

    /// Rejects unknown columns, and constants that were meant as columns.
    pub(super) fn check_table(&self, table: &TableReader, file: &str) -> CliResult<()> {
        for field in self.templates.iter().flat_map(|(_, template)| template.fields()) {
            table.require_column(field.column(), file)?;
        }
        self.check_constants("column", file, |attribute, _, field| {
            // The type `visit` is plausible next to a column `Visit`; such a subject is not.
            let ignores_case = attribute != MappedAttribute::Type;
            let is_similar = |name: &str| ignores_case && name.eq_ignore_ascii_case(field.column());
            table.names().any(|name| name == field.column() || is_similar(name))
        })
    }

    /// Rejects constants that were meant as fields of this event.
    pub(super) fn check_json(&self, data: &[u8], file: &str, is_append: bool) -> CliResult<()> {
        let Ok(document) = serde_json::from_slice(data) else { return Ok(()) };
        self.check_constants("field", file, |attribute, text, field| {
            // Programs append events such as {"order": 17} with `--type order`.
            let is_plausible =
                is_append && attribute == MappedAttribute::Type && !text.contains(['$', '{']);
            !is_plausible && matches!(field.in_json(document), Ok(Some(_)))
        })
    }

    fn check_constants(
        &self,
        kind: &str,
        file: &str,
        is_meant: impl Fn(MappedAttribute, &str, &Field) -> bool,
    ) -> CliResult<()> {
        for (attribute, constant) in [
            (MappedAttribute::Subject, &self.constants.subject),
            (MappedAttribute::Type, &self.constants.event_type),
            (MappedAttribute::EventId, &self.constants.event_id),
        ] {
            let Some(Ok(template)) = constant.as_deref().map(Template::parse) else { continue };
            let (option, text) = (attribute.name(), &template.text);
            if template.fields().any(|field| is_meant(attribute, text, field)) {
                let message =
                    format!("--{option} sets a constant, but {text:?} names a {kind} of {file}");
                return Err(Failure::usage(message).hint(format!(
                    "--{option}-from '{text}' reads the {kind}; --{option}-from '={text}' gives \
                     every event this text. Names are case-sensitive"
                )));
            }
        }
        Ok(())
    }

    /// Sets the attributes of an event: from the table's last row, or else from its JSON data.
    pub(super) fn apply(
        &self,
        found: &mut FileEvent,
        table: Option<&TableReader>,
        cells: &CellSettings,
        notes: &mut MappingNotes,
    ) -> CliResult<()> {
        let event = &mut found.event;
        attributes::set(event, self.constants.event_attributes());
        let record = match table {
            _ if self.templates.is_empty() => return Ok(()),
            Some(table) => Record::Row(table),
            None => serde_json::from_slice(&event.data).map_or(Record::Other, Record::Json),
        };
        for (attribute, template) in &self.templates {
            let option = attribute.name();
            let text = match record.render(template, &cells.nulls)? {
                Rendered::Text(text) => text,
                Rendered::Missing(_) if self.may_be_missing.contains(attribute) => {
                    notes.missing[*attribute as usize].push(found.line);
                    continue;
                }
                Rendered::Missing(name) => {
                    let message = format!("{name:?} has no value for --{option}-from");
                    let hint = format!("--allow-missing {option} accepts such events without it");
                    return Err(Failure::usage(message).hint(hint));
                }
            };
            match attribute {
                MappedAttribute::Subject => {
                    if text.ends_with(".0")
                        || text.trim_end_matches(char::is_numeric).ends_with("E+")
                    {
                        notes.floats.push(found.line);
                    }
                    event.subject = Some(text);
                }
                MappedAttribute::Type => event.event_type = Some(text),
                MappedAttribute::EventId => event.event_id = Some(text),
                MappedAttribute::Time => {
                    let (ns, is_certain) =
                        cells.times.event_time(&text).map_err(|(what, hint)| {
                            Failure::usage(format!("{:?} {what}", template.text)).hint(hint)
                        })?;
                    event.time_ns = Some(ns);
                    if !is_certain {
                        notes.clock_changes.push(found.line);
                    }
                }
            }
        }
        Ok(())
    }
}

/// What the fields of one event are read from.
enum Record<'a> {
    Row(&'a TableReader),
    Json(&'a RawValue),
    Other,
}

enum Rendered<'a> {
    Text(String),
    /// The name of a field without a value.
    Missing(&'a str),
}

impl Record<'_> {
    fn render<'a>(&self, template: &'a Template, nulls: &[String]) -> CliResult<Rendered<'a>> {
        let mut text = String::new();
        for part in &template.parts {
            match part {
                TemplatePart::Text(literal) => text.push_str(literal),
                TemplatePart::Field(field) => {
                    let value = self.value(field)?.unwrap_or_default();
                    let value = value.trim();
                    if value.is_empty() || nulls.iter().any(|null| null.trim() == value) {
                        return Ok(Rendered::Missing(&field.name));
                    }
                    text.push_str(value);
                }
            }
        }
        Ok(Rendered::Text(text))
    }

    fn value(&self, field: &Field) -> CliResult<Option<String>> {
        let name = &field.name;
        match self {
            Record::Row(table) => Ok(table.cell(field.column()).map(str::to_string)),
            Record::Json(document) => field.in_json(document).map_err(|what| {
                Failure::usage(format!("the field {name:?} {what}"))
                    .hint("name a single string or number, such as $.subject.reference")
            }),
            Record::Other => {
                Err(Failure::usage(format!("the event is not JSON, so it has no field {name:?}"))
                    .hint("use --format csv for a table"))
            }
        }
    }
}

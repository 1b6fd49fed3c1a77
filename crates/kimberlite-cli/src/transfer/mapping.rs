//! Gives the events of a file their attributes, from constants and from their fields.

use clap::ValueEnum;
use kimberlite::{AsEvent, NewEvent};

use super::attributes;
use super::cells::{CellSettings, is_null_marker};
use super::csv::TableReader;
use super::file_event::FileEvent;
use super::line_list::LineList;
use super::numbering::Numbering;
use super::record::Record;
use super::subject_guard::{Confirmations, SubjectGuard};
use super::template::{Field, Template, TemplatePart};
use super::times::EventTime;
use super::{fhir, hl7};
use crate::failure::{CliResult, Failure};

/// A part of an event that can be taken from a field of its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum MappedAttribute {
    Subject,
    Type,
    EventId,
    Time,
    Metadata,
    Data,
    RequestId,
    // The value can never be missing, so `--allow-missing` does not offer these.
    #[value(skip)]
    Stream,
    #[value(skip)]
    CommitTime,
}

/// The values of a record that only a migration uses.
#[derive(Debug, Default)]
pub(crate) struct RowOrigin {
    pub(crate) stream: Option<String>,
    pub(crate) request_id: Option<String>,
    pub(crate) commit_ns: Option<i64>,
}

impl MappedAttribute {
    /// In the order of their numbers.
    pub(super) const ALL: [MappedAttribute; 9] = [
        MappedAttribute::Subject,
        MappedAttribute::Type,
        MappedAttribute::EventId,
        MappedAttribute::Time,
        MappedAttribute::Metadata,
        MappedAttribute::Data,
        MappedAttribute::RequestId,
        MappedAttribute::Stream,
        MappedAttribute::CommitTime,
    ];

    fn is_required(self) -> bool {
        matches!(self, MappedAttribute::Stream | MappedAttribute::CommitTime)
    }

    /// Its name in options.
    pub(super) fn name(self) -> &'static str {
        match self {
            MappedAttribute::Subject => "subject",
            MappedAttribute::Type => "type",
            MappedAttribute::EventId => "event-id",
            MappedAttribute::Time => "time",
            MappedAttribute::Metadata => "metadata",
            MappedAttribute::Data => "data",
            MappedAttribute::RequestId => "request-id",
            MappedAttribute::Stream => "stream",
            MappedAttribute::CommitTime => "commit-time",
        }
    }
}

/// Where attributes come from.
#[derive(Clone, Debug, Default)]
pub(crate) struct AttributeMapping {
    /// Has the attributes that every event gets.
    pub(crate) constants: NewEvent,
    /// For each attribute, the first template whose fields all have values applies.
    pub(super) templates: [Vec<Template>; MappedAttribute::ALL.len()],
    /// Strings that are values although they look like null markers.
    pub(super) not_nulls: Vec<String>,
    pub(super) may_be_missing: Vec<MappedAttribute>,
    /// The base URL of the FHIR server that the resources come from.
    pub(super) fhir_base: Option<String>,
    pub(super) confirmed_authorities: Vec<String>,
}

/// The events whose attributes need a note.
#[derive(Debug, Default)]
pub(super) struct MappingNotes {
    missing: [LineList; MappedAttribute::ALL.len()],
    clock_changes: LineList,
    partial_dates: LineList,
    null_types: LineList,
    subjects: SubjectGuard,
    /// For each attribute, the index of the earliest template that any event has used.
    first_used: [Option<usize>; MappedAttribute::ALL.len()],
}

impl MappingNotes {
    pub(super) fn numberings(&self) -> &[Numbering] {
        self.subjects.numberings.list()
    }

    pub(super) fn texts(&self, file: &str) -> Vec<String> {
        let missing = |attribute: &MappedAttribute| {
            let what = format!("no value for --{}-from", attribute.name());
            self.missing[*attribute as usize].note(file, ["has", "have"], &what)
        };
        let others = [
            (
                &self.clock_changes,
                "a time that a clock change repeats or skips; the earlier offset applies",
            ),
            (&self.partial_dates, "only a year or a month; the event time is its first day"),
            (&self.null_types, "a type that may stand for a missing value; see --null, --not-null"),
        ];
        let others = others.into_iter().chain(self.subjects.findings());
        let others = others.filter_map(|(lines, what)| lines.note(file, ["has", "have"], what));
        // A fallback would hide a misspelled field.
        let unused = |attribute: &MappedAttribute| {
            let option = attribute.name();
            (self.first_used[*attribute as usize]? > 0)
                .then(|| format!("{file}: no event has a value for the first --{option}-from"))
        };
        let all = MappedAttribute::ALL.iter();
        all.clone().filter_map(missing).chain(all.filter_map(unused)).chain(others).collect()
    }
}

impl AttributeMapping {
    pub(crate) fn maps(&self, attribute: MappedAttribute) -> bool {
        !self.templates[attribute as usize].is_empty()
    }

    /// Sets the templates of an option that only one command has.
    pub(crate) fn set(&mut self, attribute: MappedAttribute, templates: Vec<Template>) {
        self.templates[attribute as usize] = templates;
    }

    /// The identifying attributes that options set, named like the fields of an export.
    pub(super) fn supplied_fields(&self) -> Vec<&'static str> {
        let attributes = [
            ("subject", MappedAttribute::Subject, &self.constants.subject),
            ("event_id", MappedAttribute::EventId, &self.constants.event_id),
            ("type", MappedAttribute::Type, &self.constants.event_type),
        ];
        let supplied =
            attributes.into_iter().filter(|(_, it, constant)| self.maps(*it) || constant.is_some());
        supplied.map(|(field, ..)| field).collect()
    }

    fn confirmations(&self) -> Confirmations<'_> {
        Confirmations {
            not_nulls: &self.not_nulls,
            fhir_base: self.fhir_base.as_deref(),
            authorities: &self.confirmed_authorities,
        }
    }

    /// Rejects unknown columns, and constants that were meant as columns.
    pub(super) fn check_table(&self, table: &TableReader, file: &str) -> CliResult<()> {
        for field in self.templates.iter().flatten().flat_map(Template::fields) {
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
    pub(super) fn check_data(&self, data: &[u8], file: &str, is_append: bool) -> CliResult<()> {
        let record = Record::of(data);
        self.check_constants("field", file, |attribute, text, field| {
            // Programs append events such as {"order": 17} with `--type order`.
            let is_plausible =
                is_append && attribute == MappedAttribute::Type && !text.contains(['$', '{']);
            match (&record, &field.hl7) {
                (Record::Hl7(_), Some(_)) => !matches!(record.value(field), Ok(None)),
                _ => !is_plausible && matches!(record.value(field), Ok(Some(_))),
            }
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

    /// Sets the attributes of an event: from the table's last row, or else from its data.
    /// `is_unended` means that the input ends within the event's HL7 segment.
    pub(super) fn apply(
        &self,
        found: &mut FileEvent,
        table: Option<&TableReader>,
        is_unended: bool,
        cells: &CellSettings,
        notes: &mut MappingNotes,
    ) -> CliResult<RowOrigin> {
        let (event, line) = (&mut found.event, found.line);
        let mut origin = RowOrigin::default();
        attributes::set(event, self.constants.event_attributes());
        let record = match table {
            _ if self.templates.iter().all(Vec::is_empty) => return Ok(origin),
            Some(table) => Record::Row(table),
            None if hl7::has_second_header(&event.data) => {
                return Err(Failure::usage("the message contains a second MSH header")
                    .hint(hl7::JOINED_HINT));
            }
            None => Record::of(&event.data),
        };
        // The record borrows the old data. A missing value leaves the event without any.
        let mut data = self.maps(MappedAttribute::Data).then(String::new);
        for attribute in MappedAttribute::ALL.into_iter().filter(|a| self.maps(*a)) {
            let rendered = match attribute {
                MappedAttribute::Metadata | MappedAttribute::Data => {
                    self.take_whole(attribute, &record, &cells.nulls)?
                }
                _ => self.render(attribute, &record, &cells.nulls)?,
            };
            let Some(Rendered { index, text, values, marker }) = rendered else {
                notes.missing[attribute as usize].push(line);
                continue;
            };
            let template = &self.templates[attribute as usize][index];
            let first_used = notes.first_used[attribute as usize].get_or_insert(index);
            *first_used = index.min(*first_used);
            match (attribute, marker) {
                // A type such as `none` is plausible, and identifies nobody.
                (MappedAttribute::Type, marker) => {
                    if marker.is_some() {
                        notes.null_types.push(line);
                    }
                    event.event_type = Some(text);
                }
                (_, Some(marker)) => return Err(undeclared_null(attribute, template, &marker)),
                (MappedAttribute::Subject, None) => {
                    if is_unended {
                        check_complete(&values, template, &record)?;
                    }
                    notes.subjects.check(&values, template, &record, self.confirmations(), line)?;
                    event.subject = Some(text);
                }
                (MappedAttribute::EventId, None) => event.event_id = Some(text),
                (MappedAttribute::Time, None) => {
                    let time = parse_time(&text, template, &record, cells)?;
                    event.time_ns = Some(time.ns);
                    if time.is_partial {
                        notes.partial_dates.push(line);
                    } else if !time.has_certain_offset {
                        notes.clock_changes.push(line);
                    }
                }
                (MappedAttribute::Metadata, None) => event.metadata = Some(text),
                (MappedAttribute::Data, None) => data = Some(text),
                (MappedAttribute::RequestId, None) => origin.request_id = Some(text),
                (MappedAttribute::Stream, None) => origin.stream = Some(text),
                (MappedAttribute::CommitTime, None) => {
                    let time = parse_time(&text, template, &record, cells)?;
                    origin.commit_ns = Some(exact_ns(&time, template)?);
                }
            }
        }
        drop(record);
        if let Some(data) = data {
            event.data = data.into_bytes();
        }
        Ok(origin)
    }

    /// The value of an option's only field, exactly as written; `None` if it may be missing.
    fn take_whole(
        &self,
        attribute: MappedAttribute,
        record: &Record<'_>,
        nulls: &[String],
    ) -> CliResult<Option<Rendered>> {
        let mut fields = self.templates[attribute as usize].iter().flat_map(Template::fields);
        let Some(field) = fields.next() else { return Ok(None) };
        match record.whole_value(field)? {
            Some(text) if !text.is_empty() && !nulls.contains(&text) => {
                Ok(Some(Rendered { index: 0, text, values: Vec::new(), marker: None }))
            }
            _ if self.may_be_missing.contains(&attribute) => Ok(None),
            _ => {
                let option = attribute.name();
                let message = format!("{:?} has no value for --{option}-from", field.name);
                let hint = format!("--allow-missing {option} accepts such events without it");
                Err(Failure::usage(message).hint(hint))
            }
        }
    }

    /// The attribute's first template that has all its values; `None` if it may be missing.
    fn render(
        &self,
        attribute: MappedAttribute,
        record: &Record<'_>,
        nulls: &[String],
    ) -> CliResult<Option<Rendered>> {
        let (mut missing, is_subject) = (Vec::new(), attribute == MappedAttribute::Subject);
        'templates: for (index, template) in self.templates[attribute as usize].iter().enumerate() {
            let (mut text, mut values, mut marker) = (String::new(), Vec::new(), None);
            for part in &template.parts {
                let field = match part {
                    TemplatePart::Field(field) => field,
                    TemplatePart::Text(literal) => {
                        text.push_str(literal);
                        continue;
                    }
                };
                // Each resource type has its own ids, so Immunization 9 is not about Patient/9.
                if is_subject
                    && field.column() == "id"
                    && text.to_ascii_lowercase().ends_with("patient/")
                    && record.resource_type().is_some_and(|name| name != "Patient")
                {
                    missing.push("the \"id\" of a Patient resource".to_string());
                    continue 'templates;
                }
                let value = record.value(field)?.unwrap_or_default();
                let mut value = value.trim();
                // Tables and Bundle entries contain references, but no resource type of their own.
                let is_fhir = || value.contains("Patient/") || record.resource_type().is_some();
                if is_subject
                    && (field.is_reference() && is_fhir() || fhir::is_patient_version(value))
                {
                    value = fhir::referenced_resource(value, self.fhir_base.as_deref());
                }
                let is_in = |texts: &[String]| texts.iter().any(|text| text.trim() == value);
                if value.is_empty() || is_in(nulls) {
                    missing.push(format!("{:?}", field.name));
                    continue 'templates;
                }
                if (is_null_marker(value) || is_null_reference(value, field))
                    && !is_in(&self.not_nulls)
                {
                    marker = Some(value.to_string());
                }
                text.push_str(value);
                if is_subject {
                    values.push(value.to_string());
                }
            }
            return Ok(Some(Rendered { index, text, values, marker }));
        }
        if self.may_be_missing.contains(&attribute) {
            return Ok(None);
        }
        let (option, verb) = (attribute.name(), if missing.len() == 1 { "has" } else { "have" });
        let message = format!("{} {verb} no value for --{option}-from", missing.join(" and "));
        let mut hint = format!("another --{option}-from adds a fallback");
        if !attribute.is_required() {
            hint += &format!("; --allow-missing {option} accepts such events without it");
        }
        Err(Failure::usage(message).hint(hint))
    }
}

fn parse_time(
    text: &str,
    template: &Template,
    record: &Record<'_>,
    cells: &CellSettings,
) -> CliResult<EventTime> {
    let time = match record {
        Record::Hl7(message) => cells.times.hl7_time(text, message.offset_seconds()),
        _ => cells.times.event_time(text),
    };
    time.map_err(|(what, hint)| Failure::usage(format!("{:?} {what}", template.text)).hint(hint))
}

/// Retention counts from a commit time, so a time that would need a guess is an error.
fn exact_ns(time: &EventTime, template: &Template) -> CliResult<i64> {
    let name = &template.text;
    if time.is_partial {
        return Err(Failure::usage(format!("{name:?} contains only a year or a month"))
            .hint("a commit time needs at least a complete date"));
    }
    if !time.has_certain_offset {
        let message = format!("{name:?} contains a time that a clock change repeats or skips");
        return Err(Failure::usage(message).hint("export the times with their offsets, or in UTC"));
    }
    Ok(time.ns)
}

/// A template with the values of one event.
struct Rendered {
    /// The template's place among the fallbacks.
    index: usize,
    text: String,
    /// The values of a subject's fields. Other attributes have none.
    values: Vec<String>,
    /// One of the values that looks like a null marker.
    marker: Option<String>,
}

/// Rejects a subject whose value ends the input, because record 71 may have been cut to record 7.
fn check_complete(values: &[String], template: &Template, record: &Record<'_>) -> CliResult<()> {
    let Record::Hl7(message) = record else { return Ok(()) };
    let is_last = |(field, value): (&Field, &String)| {
        field.hl7.as_ref().is_some_and(|path| message.is_at_end(path))
            && *value == message.last_value()
    };
    if template.fields().zip(values).any(is_last) {
        return Err(Failure::usage("the input ends within the subject, which may be truncated")
            .hint("if the message is complete, end its last segment with a line end"));
    }
    Ok(())
}

/// Whether a program built a reference from a missing id, as in `Patient/null`.
fn is_null_reference(value: &str, field: &Field) -> bool {
    value.rsplit_once('/').is_some_and(|(kind, id)| {
        (field.is_reference() || kind.eq_ignore_ascii_case("patient")) && is_null_marker(id)
    })
}

fn undeclared_null(attribute: MappedAttribute, template: &Template, marker: &str) -> Failure {
    let (option, name) = (attribute.name(), &template.text);
    let mut hint = format!("--not-null '{marker}' confirms that it is a value");
    if !attribute.is_required() {
        hint = format!(
            "--null '{marker}' --allow-missing {option} accepts such events without it; {hint}"
        );
    }
    Failure::usage(format!("{name:?} contains {marker}, which looks like a missing value"))
        .hint(hint)
}

//! Reads events one by one in every format, and tracks their positions in the file.

use kimberlite::core::import::{
    ExportedEvent, ImportEvent, JsonLines, LineError, RecordReader, check_attributes, check_json,
    find_record_list, identity,
};
use kimberlite::system_event_type::{ERASED, PLACEHOLDER};
use kimberlite::{NewEvent, limit};
use kimberlite_wire::text::TextEncoding;

use super::cloud_events::{self, CloudEvents};
use super::csv::TableReader;
use super::documents::Document;
use super::encoding::Encoding;
use super::export_file::{CLOUD_EVENT_START, LINE_START};
use super::file_event::FileEvent;
use super::hl7::{self, Hl7Messages};
use super::mapping::{MappingNotes, RowOrigin};
use super::numbering::Numbering;
use super::settings::{EventFileFormat, ReadSettings};
use super::source::{self, Source};
use super::text::{InputLine, Preparation, PreparedInput};
use super::{MAX_LINE_BYTES, cells, json_records, raw};
use crate::failure::{CliResult, Failure};

/// The extensions of tables.
const TABLES: [&str; 2] = ["csv", "tsv"];

/// The state of each format.
enum FormatState {
    Plain,
    Exported(JsonLines),
    Raw { offset: u64, ended: bool },
    CloudEvents(CloudEvents),
    Csv(Box<TableReader>),
    Hl7(Box<Hl7Messages>),
    Whole { done: bool },
}

/// Reads events from a source.
pub(crate) struct EventReader {
    pub(crate) input: PreparedInput,
    pub(crate) format: EventFileFormat,
    state: FormatState,
    /// Finds the JSON of each event, if that is not a line.
    records: Option<RecordReader>,
    settings: ReadSettings,
    /// The attributes that options set, named like the fields of an export.
    supplied_fields: Vec<&'static str>,
    /// The number of records before the last one.
    records_before: u64,
    mapping_notes: MappingNotes,
    /// The start of the last event.
    pub(crate) last_start: u64,
    /// The end of the last event. Unreadable data comes after it.
    pub(crate) last_end: u64,
    /// The end of its text, without the line end and other white space.
    pub(crate) last_text_end: u64,
    /// The number of lines before it, if the format has lines.
    pub(crate) last_line: Option<u64>,
    /// Its identity, if it was exported.
    pub(crate) last_exported: Option<ExportedEvent>,
    /// Its stream, request id and commit time, if options name them.
    pub(crate) last_origin: RowOrigin,
    /// Number of events read so far.
    events: u64,
    /// Whether the last line had no line end, so that it may still be incomplete.
    pub(crate) is_cut: bool,
    /// Whether such a line is left for later, because whoever writes the file ends its lines.
    has_line_ends: bool,
    /// The number of erased events read so far.
    placeholders: u64,
}

impl EventReader {
    /// Opens a source at its beginning.
    pub(crate) fn open(source: &Source, settings: &ReadSettings) -> CliResult<EventReader> {
        let encoding = settings.encoding.unwrap_or(Encoding::Text(TextEncoding::UTF_8));
        let allows_nul = settings.separator.as_ref().is_some_and(|bytes| bytes.contains(&0));
        let reading = match settings.format {
            Some(EventFileFormat::Whole) => Preparation::Bytes,
            Some(EventFileFormat::Raw) => Preparation::Decompressed,
            _ => Preparation::Text { encoding, allows_nul },
        };
        let mut input = PreparedInput::open(source, reading)?;
        let mut format = settings.format.unwrap_or_else(|| format_of(&input, source, settings));
        if format == EventFileFormat::Exported && settings.keeps_documents_whole() {
            format = EventFileFormat::Json;
        }
        settings.check(format, &input)?;
        if settings.format.is_none() && settings.separator.is_none() && settings.records.is_none() {
            check_lines(&input, source, format)?;
        }
        let state = match format {
            EventFileFormat::Lines | EventFileFormat::Json => FormatState::Plain,
            EventFileFormat::Exported => FormatState::Exported(JsonLines::default()),
            EventFileFormat::Csv => {
                let table = TableReader::begin(
                    &mut input,
                    settings.separator.as_deref(),
                    &settings.layout,
                    settings.cells.clone(),
                )?;
                settings.mapping.check_table(&table, &input.name)?;
                FormatState::Csv(Box::new(table))
            }
            EventFileFormat::CloudEvents => FormatState::CloudEvents(CloudEvents::default()),
            EventFileFormat::Hl7 => FormatState::Hl7(Box::default()),
            EventFileFormat::Whole => FormatState::Whole { done: false },
            EventFileFormat::Raw => {
                let name = input.name.clone();
                let first = raw::read_header(&mut input, &name)?;
                FormatState::Raw {
                    offset: first.ok_or_else(|| cut_short(&input, 0))?,
                    ended: false,
                }
            }
        };
        let (position, settings) = (input.position, settings.clone());
        Ok(EventReader {
            input,
            format,
            state,
            supplied_fields: settings.mapping.supplied_fields(),
            records_before: 0,
            records: settings.records.clone().map(RecordReader::new),
            settings,
            mapping_notes: MappingNotes::default(),
            last_start: position,
            last_end: position,
            last_text_end: position,
            last_line: None,
            last_exported: None,
            last_origin: RowOrigin::default(),
            events: 0,
            is_cut: false,
            has_line_ends: false,
            placeholders: 0,
        })
    }

    /// Opens a source at the event at byte `position`, with `events` events and, if known, `lines`
    /// lines before it.
    pub(crate) fn open_at(
        source: &Source,
        settings: &ReadSettings,
        position: u64,
        events: u64,
        lines: Option<u64>,
    ) -> CliResult<EventReader> {
        let mut reader = EventReader::open(source, settings)?;
        if let FormatState::Csv(table) = &mut reader.state {
            table.resume();
        }
        if position <= reader.input.position {
            return Ok(reader);
        }
        if reader.format == EventFileFormat::Exported {
            // The first line determines how the others are read; an invalid one was invalid before.
            let _ = reader.next();
            let state = std::mem::replace(&mut reader.state, FormatState::Plain);
            reader = EventReader { state, ..EventReader::open(source, settings)? };
        }
        match (&mut reader.state, &mut reader.records) {
            (FormatState::CloudEvents(objects), _) => {
                objects.skip_to(&mut reader.input, position)?
            }
            (_, Some(records)) => {
                // Only the earlier records show where in a document the position is.
                for _ in 0..events {
                    json_records::next(records, &mut reader.input)?;
                }
            }
            _ => reader.input.skip_to(position, lines)?,
        }
        if reader.input.position < position && reader.records.is_none() {
            return Err(Failure::usage(format!(
                "{} has {} bytes, but {position} were already imported",
                reader.input.name, reader.input.position
            )));
        }
        match &mut reader.state {
            FormatState::Raw { offset, .. } => *offset += events,
            FormatState::Whole { done } => *done = true,
            FormatState::Hl7(messages) => messages.resume(),
            _ => {}
        }
        (reader.last_end, reader.last_text_end, reader.events) = (position, position, events);
        Ok(reader)
    }

    /// The next event; `None` at the end.
    pub(crate) fn next(&mut self) -> CliResult<Option<ImportEvent>> {
        let found = self.next_event()?;
        let exported = self.last_exported.clone();
        Ok(found.map(|found| ImportEvent { event: found.event, exported, number: found.line + 1 }))
    }

    /// The next event with its position; `None` at the end.
    pub(crate) fn next_event(&mut self) -> CliResult<Option<FileEvent>> {
        self.last_exported = None;
        self.last_origin = RowOrigin::default();
        let found = match &mut self.state {
            FormatState::Csv(table) => {
                let found = table.next(&mut self.input);
                self.is_cut = table.is_cut;
                found?
            }
            FormatState::Hl7(messages) => messages.next(&mut self.input)?,
            FormatState::CloudEvents(objects) => {
                let found = objects.next(&mut self.input);
                self.is_cut = objects.is_cut;
                found?.map(|object| self.cloud_event(object)).transpose()?
            }
            FormatState::Raw { .. } => self.record()?,
            FormatState::Whole { .. } => self.whole()?,
            FormatState::Plain if self.format == EventFileFormat::Lines => self.line()?,
            FormatState::Plain | FormatState::Exported(_) => self.json_value()?,
        };
        let Some(mut found) = found.filter(|_| !self.leaves_line()) else { return Ok(None) };
        let was_erased = found.event.event_type.as_deref() == Some(ERASED);
        let record = std::mem::take(&mut found.event);
        ImportEvent { event: found.event, exported: self.last_exported, .. } =
            ImportEvent::new(record, self.last_exported.take(), 0).map_err(|error| {
                let message = format!("{}: {}", self.place_of(&found), error.detail);
                Failure::usage(message).hint("remove it from the file, or split it")
            })?;
        if was_erased && found.event.data.is_empty() {
            self.placeholders += 1;
        } else {
            // Even in an unterminated last line, an error must stop the import before it starts.
            self.set_attributes(&mut found).inspect_err(|_| self.is_cut = false)?;
        }
        check_attributes(&mut found.event, "its")
            .map_err(|e| Failure::usage(format!("{}: {}", self.place_of(&found), e.detail)))?;
        (self.last_start, self.last_text_end) = (found.start, found.text_end);
        let has_lines = !matches!(self.format, EventFileFormat::Raw | EventFileFormat::Whole);
        (self.last_end, self.last_line) = (found.end, has_lines.then_some(found.line));
        self.events += 1;
        Ok(Some(found))
    }

    fn set_attributes(&mut self, found: &mut FileEvent) -> CliResult<()> {
        let ReadSettings { mapping, cells, fallback, .. } = &self.settings;
        let table = match &self.state {
            FormatState::Csv(table) => Some(&**table),
            _ => None,
        };
        let is_opaque = matches!(self.format, EventFileFormat::Lines | EventFileFormat::Whole);
        if self.events == 0 && table.is_none() && !is_opaque {
            let is_append = *fallback == EventFileFormat::Lines;
            mapping.check_data(&found.event.data, &self.input.name, is_append)?;
        }
        let is_unended = matches!(&self.state, FormatState::Hl7(hl7) if hl7.ends_within_message());
        let result = mapping.apply(found, table, is_unended, cells, &mut self.mapping_notes);
        self.last_origin = result.map_err(|failure| failure.during(self.place_of(found)))?;
        Ok(())
    }

    fn place_of(&self, found: &FileEvent) -> String {
        match &self.state {
            FormatState::CloudEvents(objects) => objects.at(&self.input.name, found.line),
            _ => format!("{}, {}", self.input.name, self.short_place(found)),
        }
    }

    /// Whether reading the next event may have to wait for a pipe.
    pub(crate) fn may_wait(&self) -> bool {
        // The buffered bytes after a record may be only the end of its document.
        self.input.may_pause && (self.records.is_some() || !self.input.has_more_here())
    }

    /// The position of the last event, for messages; `None` before the first.
    pub(crate) fn last_place(&self) -> Option<String> {
        let name = &self.input.name;
        match self.last_line {
            _ if self.events == 0 => None,
            Some(line) => Some(format!("{name}, line {}", line + 1)),
            None if self.format == EventFileFormat::Whole => Some(name.to_string()),
            None => Some(format!("{name}, event {}", self.events)),
        }
    }

    /// The position of the event with this [`ImportEvent::number`], for messages.
    pub(crate) fn place_at(&self, number: u64) -> String {
        match self.format {
            EventFileFormat::Raw => format!("{}, event {}", self.input.name, number - 1),
            _ => format!("{}, line {number}", self.input.name),
        }
    }

    /// The position of an event within its file, for messages.
    pub(crate) fn short_place(&self, found: &FileEvent) -> String {
        match self.format {
            EventFileFormat::Whole => "the whole file".to_string(),
            EventFileFormat::Raw => format!("event {}", self.events),
            _ if self.records.is_some() => {
                format!("line {}, record {}", found.line + 1, self.records_before + 1)
            }
            _ => format!("line {}", found.line + 1),
        }
    }

    /// The line of a table's column names, which each part of it needs.
    pub(crate) fn header_line(&self) -> Option<u64> {
        match &self.state {
            FormatState::Csv(table) => table.header_line(),
            _ => None,
        }
    }

    /// What a user may not expect of the events so far: a table's numbers as text, or its lines.
    pub(crate) fn note(&self) -> Option<String> {
        let FormatState::Csv(table) = &self.state else {
            let name = &self.input.name;
            let is_guessed =
                self.settings.format.is_none() && self.format == EventFileFormat::Exported;
            // A long first event does not fit into the head.
            let head = &self.input.head;
            if is_guessed
                && (head.starts_with(CLOUD_EVENT_START)
                    || cloud_events::starts_with_cloud_event(head))
            {
                return Some(format!(
                    "{name}: each CloudEvent is stored whole, as data\n  --format cloudevents \
                     imports its attributes; --format ndjson keeps it whole without this note"
                ));
            }
            let is_table = self.settings.format.is_none() && source::has_extension(name, &TABLES);
            return (is_table && self.format == EventFileFormat::Lines).then(|| {
                format!(
                    "{name}: each line is an event, the column names too\n  --format csv stores \
                     rows as JSON objects; --format lines keeps lines without this note"
                )
            });
        };
        let names = table.numbers_as_text();
        let quoted: Vec<String> = names.iter().map(|name| format!("{name:?}")).collect();
        let options: Vec<String> = quoted.iter().map(|name| format!("--number {name}")).collect();
        (!names.is_empty()).then(|| {
            format!(
                "{}: columns with only numbers are stored as text, which sorts 100 before 9: {}\n  \
                 {} stores numbers; --decimal text keeps text without this note",
                self.input.name,
                quoted.join(", "),
                options.join(" ")
            )
        })
    }

    /// Notes about lines that were left out, are unusual or lack an attribute.
    pub(crate) fn line_notes(&self) -> Vec<String> {
        let format = match &self.state {
            FormatState::Csv(table) => table.line_notes(&self.input.name),
            FormatState::Hl7(messages) => messages.line_notes(&self.input.name),
            _ => Vec::new(),
        };
        let erased = (self.placeholders > 0).then(|| {
            format!(
                "erased events become empty events of type {PLACEHOLDER}: {}",
                self.placeholders
            )
        });
        [format, self.mapping_notes.texts(&self.input.name), Vec::from_iter(erased)].concat()
    }

    /// How the patient identifiers so far became subjects, in the order of first use.
    pub(crate) fn numberings(&self) -> &[Numbering] {
        self.mapping_notes.numberings()
    }

    /// Learns whether lines have ends, also the last one: the file ended at `position` when the
    /// last event was imported.
    pub(crate) fn learn_line_ends(&mut self, position: u64) {
        let is_unended = self.is_cut && position == self.last_end;
        self.has_line_ends = position != self.last_text_end && !is_unended;
    }

    /// Whether the last line has no end, and nothing else shows that it is complete. JSON does, and
    /// HL7 messages often have no last line end.
    fn has_unclear_end(&self) -> bool {
        self.is_cut && matches!(self.format, EventFileFormat::Csv | EventFileFormat::Lines)
    }

    /// Whether the last line is left for later.
    pub(crate) fn leaves_line(&self) -> bool {
        self.has_line_ends && self.has_unclear_end()
    }

    /// What happens to a last line that may still be being written.
    pub(crate) fn unended_note(&self) -> Option<String> {
        let name = &self.input.name;
        if self.leaves_line() {
            return Some(format!(
                "{name}: the last line has no line end yet and is left for the next import"
            ));
        }
        self.has_unclear_end().then(|| {
            format!(
                "{name}: the last line has no line end and is taken as complete\n  if it is still \
                 being written, the next import stops and names its event"
            )
        })
    }

    /// The detected format, for messages.
    pub(crate) fn format_description(&self) -> String {
        let format = match &self.state {
            _ if self.records.is_some() => "JSON records".to_string(),
            FormatState::Csv(table) => {
                format!("a table with {} between cells", table.separator_name())
            }
            FormatState::Exported(JsonLines::Export) => "an export".to_string(),
            FormatState::Exported(JsonLines::DataAlone) => "JSON lines with only data".to_string(),
            FormatState::Exported(_) => "JSON lines".to_string(),
            FormatState::Plain if self.format == EventFileFormat::Json => "JSON lines".to_string(),
            FormatState::Plain => "lines".to_string(),
            FormatState::Raw { .. } => "an export in the raw format".to_string(),
            FormatState::CloudEvents(_) => "CloudEvents".to_string(),
            FormatState::Hl7(_) => "HL7 messages".to_string(),
            FormatState::Whole { .. } => "one event".to_string(),
        };
        let layers = self.input.layers.iter().map(|layer| format!(", {layer}"));
        layers.fold(format, |about, layer| about + &layer)
    }

    /// The next non-empty line.
    fn line(&mut self) -> CliResult<Option<FileEvent>> {
        loop {
            if self.format != EventFileFormat::Lines {
                self.input.skip_mark()?;
            }
            let (start, line) = (self.input.position, self.input.lines);
            let read = match (&self.settings.separator, self.format) {
                (Some(separator), EventFileFormat::Lines) => {
                    self.input.until_separator(separator, limit::EVENT_BYTES)?
                }
                (_, EventFileFormat::Exported) => self.input.line(MAX_LINE_BYTES)?,
                _ => self.input.line(limit::EVENT_BYTES)?,
            };
            let Some(InputLine { bytes, is_ended }) = read else { return Ok(None) };
            let is_blank = match self.format {
                EventFileFormat::Lines => bytes.is_empty(),
                _ => bytes.iter().all(u8::is_ascii_whitespace),
            };
            if is_blank {
                continue;
            }
            self.is_cut = !is_ended;
            let text_end = start + bytes.trim_ascii_end().len() as u64;
            let end = self.input.position;
            return Ok(Some(FileEvent { event: NewEvent::new(bytes), start, text_end, end, line }));
        }
    }

    /// The event of the next line or record of JSON.
    fn json_value(&mut self) -> CliResult<Option<FileEvent>> {
        let found = match &mut self.records {
            Some(records) => json_records::next(records, &mut self.input)?,
            None => self.json_line()?,
        };
        let Some(mut found) = found else { return Ok(None) };
        if self.settings.keeps_documents_whole() {
            // The progress is then the same as for an import of these documents as lines.
            self.input.skip_line_end();
            found.end = self.input.position;
        }
        self.records_before = self.events;
        let json = std::mem::take(&mut found.event.data);
        found.event = self.json(json).map_err(|error| self.explain(error, &found))?;
        Ok(Some(found))
    }

    /// The next line, unless it is a list of records.
    fn json_line(&mut self) -> CliResult<Option<FileEvent>> {
        let is_first = self.events == 0;
        let found = self.line().map_err(|failure| match is_first {
            true => json_records::explain_long_line(failure, &self.input.head),
            false => failure,
        })?;
        let Some(found) = found else { return Ok(None) };
        // `append` must not hold back an event until a pipe delivers the next one.
        let may_wait = !self.input.may_pause || self.format == EventFileFormat::Exported;
        if let Some(list) = find_record_list(&found.event.data, is_first)
            && (list.is_certain || may_wait && self.input.peek_lines(1)?.trim_ascii().is_empty())
        {
            // It is not an incomplete line, which could be left for the next import.
            self.is_cut = false;
            return Err(json_records::refuse(&list).during(self.place_of(&found)));
        }
        Ok(Some(found))
    }

    fn json(&mut self, json: Vec<u8>) -> Result<NewEvent, LineError> {
        if let Some(field) = &self.settings.cells.time {
            cells::check_time(&json, field).map_err(LineError::Invalid)?;
        }
        match &mut self.state {
            FormatState::Exported(lines) => {
                let event;
                (event, self.last_exported) = lines.event(json, &self.supplied_fields)?;
                Ok(event)
            }
            _ => check_json(&json).map(|()| NewEvent::new(json)).map_err(LineError::Invalid),
        }
    }

    fn explain(&mut self, error: LineError, found: &FileEvent) -> Failure {
        let failure = match error {
            LineError::Invalid(what) if what.starts_with(cells::NO_TIME) => {
                Failure::usage(format!("it {what}"))
                    .hint("--time must name the field with the time of each event")
            }
            LineError::Invalid(what) => Failure::usage(format!("it {what}")).hint(hint_for(self)),
            LineError::LosesAttributes(fields) => {
                self.is_cut = false;
                json_records::refuse_similar_line(&fields)
            }
        };
        failure.during(self.place_of(found))
    }

    /// Replaces the text of a CloudEvent with its event.
    fn cloud_event(&mut self, mut found: FileEvent) -> CliResult<FileEvent> {
        if let FormatState::CloudEvents(objects) = &self.state {
            (found.event, self.last_exported) = objects.event(&found, &self.input.name)?;
        }
        Ok(found)
    }

    fn record(&mut self) -> CliResult<Option<FileEvent>> {
        let FormatState::Raw { offset, ended } = &mut self.state else { return Ok(None) };
        if *ended {
            return Ok(None);
        }
        let start = self.input.position;
        let name = self.input.name.clone();
        match raw::read_next(&mut self.input, *offset, &name)? {
            raw::RawItem::Event { event, timestamp_ns, .. } => {
                self.last_exported = Some(identity(*offset, timestamp_ns, &event));
                *offset += 1;
                let end = self.input.position;
                // Notes count records as lines.
                Ok(Some(FileEvent { event, start, text_end: end, end, line: self.events }))
            }
            raw::RawItem::End => {
                *ended = true;
                Ok(None)
            }
            raw::RawItem::Truncated => Err(cut_short(&self.input, self.events)),
        }
    }

    fn whole(&mut self) -> CliResult<Option<FileEvent>> {
        let FormatState::Whole { done } = &mut self.state else { return Ok(None) };
        if std::mem::replace(done, true) {
            return Ok(None);
        }
        let mut data = Vec::new();
        loop {
            let here = self.input.fill()?;
            let count = here.len();
            data.extend_from_slice(here);
            self.input.advance(count);
            if data.len() as u64 > limit::EVENT_BYTES {
                let (name, bound) = (&self.input.name, limit::EVENT_BYTES);
                let message = format!("{name} is larger than the event size limit, {bound} bytes");
                return Err(Failure::usage(message));
            }
            if count == 0 {
                let end = self.input.position;
                let found =
                    FileEvent { event: NewEvent::new(data), start: 0, text_end: end, end, line: 0 };
                return Ok(Some(found));
            }
        }
    }
}

/// Detects the format of a file.
fn format_of(input: &PreparedInput, source: &Source, settings: &ReadSettings) -> EventFileFormat {
    if input.head.starts_with(raw::MAGIC) {
        return EventFileFormat::Raw;
    }
    if settings.records.is_some() {
        let is_append = settings.fallback == EventFileFormat::Lines;
        return if is_append { EventFileFormat::Json } else { settings.fallback };
    }
    if hl7::is_hl7(&input.head) && settings.separator.is_none() {
        return EventFileFormat::Hl7;
    }
    let Source::File(path) = source else { return settings.fallback };
    let has_extension = |extensions| source::has_extension(&path.to_string_lossy(), extensions);
    // Programs append tables line by line, which a note explains.
    let has_events_as_lines = settings.fallback == EventFileFormat::Lines;
    // `export` writes JSON whatever the file is called.
    let is_export =
        [LINE_START, CLOUD_EVENT_START].iter().any(|start| input.head.starts_with(start));
    if !has_events_as_lines && !is_export && has_extension(&TABLES) {
        EventFileFormat::Csv
    } else if has_events_as_lines
        && settings.separator.is_none()
        && has_extension(&["ndjson", "jsonl", "json"])
    {
        EventFileFormat::Json
    } else {
        settings.fallback
    }
}

/// Refuses a file whose lines are parts of a document.
fn check_lines(input: &PreparedInput, source: &Source, format: EventFileFormat) -> CliResult<()> {
    let is_import = format == EventFileFormat::Exported;
    if is_import {
        cloud_events::check_lines(input)?;
    }
    let has_lines = matches!(format, EventFileFormat::Lines | EventFileFormat::Json) || is_import;
    let document = Document::over_lines(&input.head, input.head_is_all);
    let is_file = matches!(source, Source::File(_));
    let Some(document) = document.filter(|_| is_file && has_lines) else { return Ok(()) };
    let whole = if is_import {
        "`kimberlite append STREAM --format binary --file FILE` makes the file one event"
    } else {
        "--format binary makes the file one event"
    };
    let other = match document {
        // The error for the first line knows more about the value.
        Document::Json if is_import => return Ok(()),
        Document::Json => &json_records::document_hint(&input.head),
        Document::Xml => "--format lines stores each line as an event",
        Document::Statement if input.head.contains(&b'\r') => {
            "`append --separator '\\r\\n-\\r\\n'` stores each statement as an event"
        }
        Document::Statement => "`append --separator '\\n-\\n'` stores each statement as an event",
        Document::Swift => "--format lines stores each line as an event",
    };
    let message = format!("{} has {} over several lines", input.name, document.name());
    Err(Failure::usage(message).hint(format!("{whole}\n  {other}")))
}

/// What to do about an invalid line.
fn hint_for(reader: &EventReader) -> String {
    let head = reader.input.head.trim_ascii_start();
    let hint = match reader.format {
        _ if reader.is_cut && reader.events > 0 => "it has no line end and may still be incomplete",
        _ if head.starts_with(b"[") || head.starts_with(b"{") => match reader.events {
            0 => return json_records::document_hint(head),
            _ => "each line must be one JSON value; --records '$' stores any JSON values whole",
        },
        EventFileFormat::Exported => {
            "if the file has another format, use --format csv, hl7 or lines"
        }
        _ => "--format lines accepts any lines",
    };
    hint.to_string()
}

fn cut_short(input: &PreparedInput, events: u64) -> Failure {
    let message = format!("{} is truncated after {events} events: it has no end mark", input.name);
    Failure::usage(message)
        .hint("complete it with `kimberlite export --resume`, then run the same command again")
}

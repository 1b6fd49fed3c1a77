//! Reads the records that `--records` selects, and explains when JSON needs that option.

use kimberlite::NewEvent;
use kimberlite::core::import::{RecordList, RecordReader, find_record_list};

use super::file_event::FileEvent;
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure};
use crate::output::add_hint;

/// The next record, whose JSON is the data; `None` at the end.
pub(super) fn next(
    records: &mut RecordReader,
    input: &mut PreparedInput,
) -> CliResult<Option<FileEvent>> {
    loop {
        let mut piece = input.fill()?;
        let length = piece.len();
        let result = records.read(&mut piece);
        let consumed = length - piece.len();
        input.advance(consumed);
        let invalid = |why| format!("{}, line {}: {why}", input.name, input.lines + 1);
        match result.map_err(|why| Failure::usage(invalid(why)))? {
            Some(record) => {
                let end = input.position;
                return Ok(Some(FileEvent {
                    event: NewEvent::new(record.json),
                    start: end - record.written_bytes,
                    text_end: end,
                    end,
                    line: input.lines.saturating_sub(record.line_feeds),
                }));
            }
            None if length == 0 => return Ok(None),
            None => {}
        }
    }
}

/// The error for a line that is a list of records.
pub(super) fn refuse(list: &RecordList) -> Failure {
    Failure::usage("it is a list of records, which would become a single event")
        .hint(list_hint(list))
}

/// The error for a line that would lose the attributes in these fields.
pub(super) fn refuse_similar_line(fields: &[&str]) -> Failure {
    let option = |field: &&str| format!("--{}-from {field}", field.replace('_', "-"));
    let options = Vec::from_iter(fields.iter().map(option)).join(" ");
    let fields = fields.join(", ");
    Failure::usage(format!(
        "it resembles an exported event but is not one, and would lose its {fields}"
    ))
    .hint(format!(
        "an export has no other fields, a numeric offset, strings as data and attributes, and \
             RFC 3339 times with an offset\n  {options} stores whole lines with these attributes; \
             --records '$' stores them without"
    ))
}

/// Names the option if a first line could not be read, and starts a list that may be too long.
pub(super) fn explain_long_line(failure: Failure, head: &[u8]) -> Failure {
    match find_record_list(head, true) {
        Some(list) => add_hint(failure, &list_hint(&list)),
        None => failure,
    }
}

/// Returns what to do with a JSON document of several lines.
pub(super) fn document_hint(head: &[u8]) -> String {
    match find_record_list(head, true) {
        Some(list) => list_hint(&list),
        None => "each line must be one JSON value; --records '$' reads values of several lines, \
                 and a path such as --records '$.items[*]' the records of a list"
            .to_string(),
    }
}

fn list_hint(list: &RecordList) -> String {
    format!("--records '{}' imports each record; --records '$' stores it whole", list.path)
}

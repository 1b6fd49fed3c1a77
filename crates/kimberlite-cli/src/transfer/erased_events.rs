//! Searches an export file for events that the database has erased since they were exported.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek};
use std::ops::{Range, RangeInclusive};
use std::path::Path;

use kimberlite::AsEvent;
use kimberlite::system_event_type::{ERASED, PLACEHOLDER};
use serde::Deserialize;

use super::export_file::{leading_offset, stated_offset};
use super::{ExportFormat, raw};
use crate::failure::{CliResult, Failure};
use crate::output;

/// Returns the first offset in one of the `erased` ranges at which the file has an event instead of
/// a tombstone. The ranges are sorted by their start. The file has complete events up to the end
/// of `exported`, and a line that states no offset follows the previous one.
pub(crate) fn first_in_file(
    mut file: &File,
    path: &Path,
    format: ExportFormat,
    exported: RangeInclusive<u64>,
    mut erased: &[Range<u64>],
) -> CliResult<Option<u64>> {
    let failed = |e| Failure::file(path, &e);
    file.rewind().map_err(failed)?;
    let bytes: Box<dyn Read> = match output::is_compressed(path) {
        true => Box::new(flate2::read::MultiGzDecoder::new(file)),
        false => Box::new(file),
    };
    let mut input = BufReader::new(bytes);
    let name = path.display().to_string();
    let mut offset = *exported.start();
    if format == ExportFormat::Raw {
        offset = raw::read_header(&mut input, &name)?.unwrap_or(offset);
    }
    let mut line = String::new();
    while !erased.is_empty() && offset <= *exported.end() {
        let mut event_type = None;
        if format == ExportFormat::Raw {
            let raw::RawItem::Event { event, .. } = raw::read_next(&mut input, offset, &name)?
            else {
                break;
            };
            event_type = event.event_attributes().event_type.map(str::to_string);
        } else {
            line.clear();
            if input.read_line(&mut line).map_err(failed)? == 0 {
                break;
            }
            let stated = match format {
                ExportFormat::CloudEvents => stated_offset(line.trim_end()),
                ExportFormat::Ndjson | ExportFormat::Raw => leading_offset(line.as_bytes()),
            };
            offset = stated.unwrap_or(offset);
        }
        erased = &erased[erased.iter().take_while(|range| range.end <= offset).count()..];
        if erased.first().is_some_and(|range| range.contains(&offset)) {
            // Parsing only these lines keeps the search as fast as reading the file.
            let event_type = event_type.or_else(|| type_in(&line));
            if !matches!(event_type.as_deref(), Some(ERASED | PLACEHOLDER)) {
                return Ok(Some(offset));
            }
        }
        offset = offset.saturating_add(1);
    }
    Ok(None)
}

fn type_in(line: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Typed {
        r#type: String,
    }
    serde_json::from_str::<Typed>(line).ok().map(|typed| typed.r#type)
}

//! Events in files. `append` and `import` read them with `EventReader`, `export` writes them with
//! `ExportFile`. Files are checked completely before anything is written, because nothing can be
//! deleted.

pub(crate) mod attributes;
mod cells;
pub(crate) mod check;
pub(crate) mod chunks;
mod cloud_events;
mod column_sums;
mod csv;
mod decompress;
mod documents;
pub(crate) mod encoding;
mod end_mark;
pub(crate) mod export_file;
mod file_event;
mod hl7;
pub(crate) mod json;
mod line_list;
pub(crate) mod mapping;
pub(crate) mod options;
pub(crate) mod progress_file;
pub(crate) mod raw;
pub(crate) mod reader;
mod readings;
pub(crate) mod settings;
mod single_byte;
pub(crate) mod source;
mod table_footer;
mod table_header;
mod table_rows;
mod table_sample;
mod template;
mod text;
mod time_zone;
mod times;
pub(crate) mod transaction;

use clap::ValueEnum;
use kimberlite::limit;

/// The longest possible NDJSON line of an event: JSON needs at most six bytes for one.
pub(crate) const MAX_LINE_BYTES: u64 =
    6 * (limit::EVENT_BYTES + limit::METADATA_BYTES + 3 * limit::ATTRIBUTE_BYTES) + 1_024;

/// The file format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ExportFormat {
    /// One JSON object per line, like `read --format ndjson`
    Ndjson,
    /// Binary records with checksums and an end marker; see docs/guides/import-export.md
    Raw,
    /// One CloudEvent in JSON per line
    #[value(name = "cloudevents")]
    CloudEvents,
}

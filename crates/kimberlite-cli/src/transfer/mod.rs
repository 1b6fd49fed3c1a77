//! Events in files. `append` and `import` read them with `EventReader`, `export` writes them with
//! `ExportFile`. Files are checked completely before anything is written, because nothing can be
//! deleted.

pub(crate) mod attributes;
pub(crate) mod batches;
pub(crate) mod cells;
pub(crate) mod check;
pub(crate) mod chunks;
mod cloud_events;
mod column_sums;
mod csv;
mod decompress;
mod documents;
mod encoding;
mod end_mark;
pub(crate) mod erased_events;
pub(crate) mod export_file;
pub(crate) mod export_parquet;
mod fhir;
mod file_event;
mod hl7;
mod hl7_batches;
mod hl7_fields;
pub(crate) mod identity;
pub(crate) mod json_members;
mod json_records;
mod line_list;
pub(crate) mod mapping;
pub(crate) mod numbering;
pub(crate) mod options;
pub(crate) mod progress_file;
pub(crate) mod raw;
pub(crate) mod reader;
mod record;
pub(crate) mod settings;
pub(crate) mod source;
mod stray_quotes;
mod subject_guard;
mod table_footer;
mod table_header;
mod table_rows;
mod table_sample;
pub(crate) mod template;
mod text;
mod times;
pub(crate) mod transaction;

pub(crate) use kimberlite::core::import::MAX_LINE_BYTES;

/// The formats of exports that can be resumed and imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExportFormat {
    Ndjson,
    Raw,
    CloudEvents,
}

//! The rules of an import, which `kimberlite import` and Python's `import_events` share: how a
//! record becomes an event, which events are refused, how a batch is appended, and when a resumed
//! import finds an event already stored. Each importer reads its own files and keeps its own
//! progress.

mod event;
mod exports;
mod importer;
mod json_lines;
mod json_scanner;
mod record_lists;
mod record_path;
mod record_reader;

pub use event::{ImportEvent, check_attributes, event_bytes};
pub use exports::{COMMIT_EXTENSION, identify, identity};
pub use importer::{APPEND_BYTES, Importer, append_settled};
pub use json_lines::{JsonLines, LineError, check_json, never_null};
pub use json_scanner::JsonScanner;
pub use kimberlite_wire::ExportedEvent;
pub use record_lists::{RecordList, find_record_list};
pub use record_path::RecordPath;
pub use record_reader::{JsonRecord, MAX_LINE_BYTES, RecordReader};

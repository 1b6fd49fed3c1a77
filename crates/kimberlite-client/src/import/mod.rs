//! The rules of an import, which `kimberlite import` and Python's `import_events` share: how a
//! record becomes an event, which events are refused, how a batch is appended, and when a resumed
//! import finds an event already stored. Each importer reads its own files and keeps its own
//! progress.

mod event;
mod exports;
mod importer;
mod json_lines;

pub use event::{ImportEvent, check_attributes, event_bytes};
pub use exports::{COMMIT_EXTENSION, identify, identity};
pub use importer::{APPEND_BYTES, Importer, append_settled};
pub use json_lines::{JsonLines, check_json, never_null};
pub use kimberlite_wire::ExportedEvent;

//! Writes events as lines of JSON, for the CLI's output and for Python's `export_events`. Each of
//! them can continue the other's files, and [`crate::import`] reads the lines back.

mod escape;
mod json_lines;
mod time_text;

pub use escape::{is_unsafe, push_escaped, push_json_string};
pub use json_lines::{for_each_attribute, for_each_writer_field, push_event};
pub use time_text::TimeText;

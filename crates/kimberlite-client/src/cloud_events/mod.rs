//! Events as CloudEvents 1.0 in JSON.
//!
//! `id`, `type`, `subject` and `time` are attributes here too. All other members, such as `source`,
//! `datacontenttype` and extensions, are the members of `metadata`.

mod format;
mod members;
mod parse;

pub use format::to_cloud_event;
pub use parse::from_cloud_events;

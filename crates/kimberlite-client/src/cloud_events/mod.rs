//! Events as CloudEvents 1.0 in JSON.
//!
//! `id`, `type`, `subject` and `time` are attributes here too. All other members, such as `source`,
//! `datacontenttype` and extensions, are the members of `metadata`.

pub(crate) mod format;
pub(crate) mod members;
pub(crate) mod parse;
mod syntax;

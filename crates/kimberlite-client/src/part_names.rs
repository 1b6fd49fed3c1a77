//! The stream names in the parts of a write: a transaction's appends and unchanged streams, and the
//! subject conditions of a transaction or an append.

use kimberlite_wire::session::NamedStream;
use kimberlite_wire::{Error, TransactRequest};

use crate::append_options::AppendOptions;

/// Adds the option `stream_names` to `names`, and returns the options for the request. A
/// transaction is given as `parts`.
///
/// Until the backend resolves a name, its part has an id that no stream and no other part has.
pub(crate) fn collect(
    names: &mut Option<NamedStream>,
    parts: Option<&mut TransactRequest>,
    append: &AppendOptions,
) -> Result<Option<AppendOptions>, Error> {
    let Some(lines) = &append.stream_names else { return Ok(None) };
    let mut append = append.clone();
    // An append is the first part of its own request.
    let first_index = usize::from(parts.is_none());
    let mut ids = Vec::new();
    if let Some(TransactRequest { appends, unchanged, .. }) = parts {
        ids.extend(appends.iter_mut().map(|part| &mut part.stream_id));
        ids.extend(unchanged.iter_mut().map(|part| &mut part.stream_id));
    }
    ids.extend(append.conditions.iter_mut().map(|condition| &mut condition.stream_id));
    if lines.bytes().filter(|byte| *byte == b'\n').count() != ids.len() || !lines.ends_with('\n') {
        return Err(Error::invalid(
            "a stream name contains a line feed, or stream_names lacks a line for each part",
        ));
    }
    for ((line, id), index) in lines.split('\n').zip(ids).zip(first_index..) {
        match (line.strip_prefix('='), *id) {
            (None, _) if line.is_empty() => {}
            (None, _) => return Err(Error::invalid("a name in stream_names must follow `=`")),
            (Some(name), 0) => {
                NamedStream::add_part(names, index, name);
                *id = u64::MAX - index as u64;
            }
            (Some(_), _) => {
                return Err(Error::invalid("a stream has both an id and a name; use one of them"));
            }
        }
    }
    Ok(Some(append))
}

//! The scope of an erasure request, as its signed statement names it.

use std::collections::BTreeMap;

use kimberlite_wire::Error;
use serde_json::{Value, json};

use crate::read::{ReadPath, StreamFinder};
use crate::state::{CallScope, ErasureRequest};

/// A statement names at most this many selections.
const MAX_SELECTIONS: usize = 1_024;

/// The statement's `scope`, and whether that omits selections.
///
/// Calls that select the same streams in the same way share an element, which has the earliest of
/// their positions. Null stands for what an earlier release did not record.
pub(super) fn scope(
    reads: &ReadPath,
    tenant_id: u64,
    request: &ErasureRequest,
) -> Result<(Vec<Value>, bool), Error> {
    let mut selections = BTreeMap::<(u64, Option<String>, Option<&str>), Option<u64>>::new();
    let mut add = |key, position: Option<u64>| {
        selections.entry(key).and_modify(|old| *old = position.min(*old)).or_insert(position);
    };
    for filing in request.filings.iter().filter(|filing| !filing.selection.offsets.is_empty()) {
        let selection = &filing.selection;
        let by = match (selection.is_by_offset(), selection.has_subject) {
            (true, _) => "offset",
            (false, true) => "subject",
            (false, false) => "stream",
        };
        let position = filing.position.max(filing.searched);
        add((selection.stream_id, Some(selection.prefix.clone()), Some(by)), Some(position));
    }
    for closing in &request.closings {
        if let Some(CallScope { prefix, position, is_by_subject }) = closing.scope.clone() {
            add((closing.stream_id, prefix, is_by_subject.then_some("subject")), position);
        }
    }
    let is_truncated = selections.len() > MAX_SELECTIONS;
    let mut finder = StreamFinder::new(&reads.applied, &reads.loader, tenant_id);
    let mut scope = Vec::new();
    for ((stream_id, prefix, by), position) in selections.into_iter().take(MAX_SELECTIONS) {
        let streams = match stream_id {
            0 => prefix.map(|prefix| prefix + "*"),
            _ => finder.find(stream_id, 0)?.map(|stream| stream.identity.name.clone()),
        };
        scope.push(json!({ "by": by, "streams": streams, "position": position }));
    }
    Ok((scope, is_truncated))
}

/// The stream, prefix and position of each selection, without the limit of [`scope`].
pub(super) fn searched_streams(request: &ErasureRequest) -> Vec<(u64, String, u64)> {
    let mut scopes = Vec::new();
    for filing in request.filings.iter().filter(|filing| !filing.selection.offsets.is_empty()) {
        let position = filing.position.max(filing.searched);
        scopes.push((filing.selection.stream_id, filing.selection.prefix.clone(), position));
    }
    for closing in &request.closings {
        if let Some(CallScope { prefix, .. }) = &closing.scope {
            scopes.push((closing.stream_id, prefix.clone().unwrap_or_default(), closing.position));
        }
    }
    scopes
}

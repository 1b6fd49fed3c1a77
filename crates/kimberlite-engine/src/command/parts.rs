//! Validates a command, and finds the streams of its parts.

use std::sync::Arc;

use kimberlite_wire::spelling::check_spelling;
use kimberlite_wire::{CommandPart, Error, ErrorCode, limit};

use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::state::{Catalogue, Stream, name_not_found};

const MAX_FINGERPRINT_BYTES: u64 = 64;

/// What a load and a commit both say about their command.
#[derive(Clone, Copy)]
pub(super) struct CommandRef<'a> {
    pub(super) parts: &'a [CommandPart],
    /// Empty for none.
    pub(super) request_id: &'a str,
    /// Empty for none.
    pub(super) fingerprint: &'a [u8],
}

impl CommandRef<'_> {
    pub(super) fn check(&self) -> Result<(), Error> {
        let id_bytes = self.request_id.len() as u64;
        if id_bytes > limit::REQUEST_ID_BYTES {
            let what = "the length of request_id in bytes";
            return Err(Error::limit(what, id_bytes, limit::REQUEST_ID_BYTES));
        }
        let fingerprint_bytes = self.fingerprint.len() as u64;
        if fingerprint_bytes > MAX_FINGERPRINT_BYTES {
            let what = "the length of fingerprint in bytes";
            return Err(Error::limit(what, fingerprint_bytes, MAX_FINGERPRINT_BYTES));
        }
        CommandPart::check_all(self.parts)
    }

    /// Returns each part's stream, or `None` for one that the commit would create.
    pub(super) fn streams(
        &self,
        catalogue: &Catalogue,
        caller: &Caller,
    ) -> Result<Vec<Option<Arc<Stream>>>, Error> {
        let streams = self.parts.iter().map(|part| stream_of(catalogue, caller, part));
        let streams: Vec<_> = streams.collect::<Result<_, _>>()?;
        // One part may have a stream's name, and another its id.
        CommandPart::check_distinct(self.parts, |a, b| match (&streams[a], &streams[b]) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            _ => false,
        })?;
        Ok(streams)
    }
}

fn stream_of(
    catalogue: &Catalogue,
    caller: &Caller,
    part: &CommandPart,
) -> Result<Option<Arc<Stream>>, Error> {
    let action = if part.is_append_only { Action::Append } else { Action::Read };
    let mut stream_id = part.stream_id;
    if stream_id == 0 {
        let found = catalogue.live(caller.tenant_id())?.by_name(&part.stream);
        let is_known =
            |stream: &&Arc<Stream>| permissions::allows(caller.grants(), Action::Any, stream);
        let Some(stream) = found.filter(is_known) else {
            return check_creatable(caller, part).map(|()| None);
        };
        check_spelling(&part.stream, &stream.identity.name)?;
        stream_id = stream.identity.stream_id;
    }
    permissions::stream(catalogue, caller, action, stream_id).cloned().map(Some)
}

/// Fails unless a part whose stream is missing or hidden may count as empty.
fn check_creatable(caller: &Caller, part: &CommandPart) -> Result<(), Error> {
    let unreadable = permissions::unreadable_classes(caller.grants(), &part.stream);
    let Some(class) = part.created_class() else {
        return Err(name_not_found(caller.tenant_id(), &part.stream).with_value(unreadable));
    };
    // Without a grant, an existing stream looks missing and would load as empty.
    if !part.is_append_only && unreadable & (1 << class.number()) != 0 {
        let detail = format!("loading stream {:?} needs a read grant for it", part.stream);
        return Err(Error::new(ErrorCode::PermissionDenied, detail));
    }
    Ok(())
}

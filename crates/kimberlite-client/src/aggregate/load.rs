//! Loads the next page of all parts of a command, at one position.

use bytes::Bytes;
use kimberlite_wire::constant::{
    COMMAND_AS_OF_POSITION, COMMAND_AS_OF_TIME, COMMAND_LOAD_ONLY, FIRST_POSITION,
    PART_SKIP_REMOVED,
};
use kimberlite_wire::runs::RawRun;
use kimberlite_wire::{
    Error, ErrorCode, ErrorReason, LoadHistoriesRequest, LoadHistoriesResponse, LoadedHistory,
    Request, Response, Tagged, limit, tag,
};

use super::command::Command;
use super::part::Part;
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::read::page::{Page, PageBuilder};
use crate::types::{StreamId, StreamRef, unexpected_response};

/// The response to one load.
pub(super) struct Loaded {
    /// The events of all parts, in their order.
    pub(super) page: Page,
    pub(super) response: LoadHistoriesResponse,
}

/// What a load says about its command.
pub(super) enum Finding {
    /// Some part has more events.
    Incomplete,
    /// The states are ready for a decision.
    Complete,
    /// The command has already committed, at this position.
    Repeated(u64),
    /// A history has a gap, or not the expected version.
    Rejected(Error),
}

/// Reads the events after each part's state. With `stale`, a cluster need not confirm them.
pub(super) async fn load(
    backend: &Backend,
    command: &Command,
    stale: bool,
    options: &CallOptions,
) -> Result<Loaded, Error> {
    let request = LoadHistoriesRequest {
        parts: command.parts.iter().map(Part::to_wire).collect(),
        request_id: command.request_id.clone().unwrap_or_default(),
        fingerprint: command.fingerprint_hash(),
        // The last block may exceed the bound, and a response is of no use without its end.
        max_bytes: (backend.options().max_response_bytes / 4).min(limit::READ_BYTES),
        stale,
    };
    // On the wire, 0 means the present. Nothing precedes position 1, or the first nanosecond.
    let as_of = |flag: u32| if command.has(flag) { command.as_of.max(FIRST_POSITION) } else { 0 };
    let request = Tagged::from(Request::LoadHistories(request))
        .with(tag::AS_OF, as_of(COMMAND_AS_OF_POSITION))
        .with(tag::AS_OF_TIME, as_of(COMMAND_AS_OF_TIME));
    let answer = backend.call(request, Bytes::new(), options, None).await?;
    let response = match answer.body {
        Response::LoadHistories(response) => response,
        other => return Err(unexpected_response(&other)),
    };
    let payload = match <[Bytes; 1]>::try_from(answer.payload) {
        Ok([whole]) => whole,
        Err(chunks) => chunks.concat().into(),
    };
    let page = page_of(&payload, backend.tenant_id(), response.position)?;
    let count: u64 = response.parts.iter().map(|part| u64::from(part.count)).sum();
    let is_confirmed = stale || response.is_current;
    if count != page.count() as u64 || response.parts.len() != command.parts.len() || !is_confirmed
    {
        return Err(Error::protocol("the loaded histories do not match the request"));
    }
    // The program may go on to read or subscribe at a snapshot's offset, which is of this stream.
    for (part, history) in command.parts.iter().zip(&response.parts) {
        if let StreamRef::Name(name) = &part.stream
            && part.is_loaded()
            && history.stream_id != 0
        {
            backend.read_streams().set(name, part.subject.is_some(), history.stream_id);
        }
    }
    Ok(Loaded { page, response })
}

fn page_of(mut runs: &[u8], tenant_id: u64, position: u64) -> Result<Page, Error> {
    let mut page = PageBuilder::unbounded(tenant_id, StreamId(0), 0);
    while let Some((run, len)) = RawRun::parse(runs)? {
        page.add_run(&run)?;
        runs = &runs[len..];
    }
    if !runs.is_empty() {
        return Err(Error::protocol("the response ends within a run of events"));
    }
    Ok(page.ending_at(0).build(position, 0, None))
}

impl Loaded {
    fn histories<'a>(
        &'a self,
        command: &'a Command,
    ) -> impl Iterator<Item = (&'a Part, &'a LoadedHistory)> {
        command.parts.iter().zip(&self.response.parts).filter(|(part, _)| part.is_loaded())
    }

    pub(super) fn finding(&self, command: &Command) -> Finding {
        for (part, history) in self.histories(command) {
            if !history.version.is_whole && !part.has(PART_SKIP_REMOVED) {
                return Finding::Rejected(removed(part, history.has_expired));
            }
        }
        if self.histories(command).any(|(_, history)| history.has_more) {
            return Finding::Incomplete;
        }
        // The first call of a repeated command has changed the versions.
        if self.response.repeated_position != 0 {
            return Finding::Repeated(self.response.repeated_position);
        }
        for (part, history) in self.histories(command) {
            let version = history.version.version;
            if let Some(expected) = part.expected_version.filter(|expected| *expected != version) {
                return Finding::Rejected(version_mismatch(part, expected, version));
            }
        }
        Finding::Complete
    }

    /// Whether the command's last decision was made on the states that this load has found.
    pub(super) fn confirms(&self, command: &Command) -> bool {
        debug_assert!(self.response.is_current && !command.has(COMMAND_LOAD_ONLY));
        let is_unchanged = |(part, history): (&Part, &LoadedHistory)| {
            history.version.version == part.progress.version
        };
        matches!(self.finding(command), Finding::Complete)
            && self.histories(command).all(is_unchanged)
    }
}

fn removed(part: &Part, has_expired: bool) -> Error {
    let (verb, reason) = match has_expired {
        true => ("has expired", ErrorReason::EventsExpired),
        false => ("was erased", ErrorReason::EventErased),
    };
    let detail = format!(
        "an event of the aggregate in stream {} {verb}. Set skip_removed to use the remaining \
         events, or to append a new summary.",
        part.stream
    );
    Error::new(ErrorCode::Removed, detail).with_reason(reason).without_effect()
}

fn version_mismatch(part: &Part, expected: u64, version: u64) -> Error {
    let detail = format!(
        "the expected version is {expected}, but the aggregate in stream {} has version {version}; \
         load it again",
        part.stream
    );
    Error::new(ErrorCode::OffsetMismatch, detail).with_value(version).without_effect()
}

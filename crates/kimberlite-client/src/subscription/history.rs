//! Notices that an older copy has replaced the database, even if the copy has grown since.

use std::sync::Mutex;

use kimberlite_wire::constant::FROM_NOW;
use kimberlite_wire::{CheckHistoryRequest, Error, ErrorCode, FollowResponse, Place, Response};

use crate::backend::Backend;
use crate::commit_times::check_history;
use crate::config::CallOptions;
use crate::sync::lock;
use crate::wait::background::now_ms;

/// The evidence of the history that a subscription has seen. Its receiver and lease share it.
#[derive(Default)]
pub(super) struct SeenHistory(Mutex<Evidence>);

#[derive(Clone, Copy, Default)]
struct Evidence {
    place: Place,
    /// The commit time of what precedes the place; 0 until the server has stated one.
    timestamp_ns: u64,
}

impl SeenHistory {
    /// Notes a later place and the commit time before it, unless that is unknown.
    pub(super) fn advance(&self, place: Place, timestamp_ns: u64) {
        let mut evidence = lock(&self.0);
        // A worker reads earlier places again, but its commits depend on the latest.
        if timestamp_ns != 0 && place >= evidence.place {
            *evidence = Evidence { place, timestamp_ns };
        }
    }

    /// Checks a response that has just begun at `from`. A check before the request would miss a
    /// rollback while the request waits for a connection.
    pub(super) async fn check_opened(
        &self,
        backend: &Backend,
        (from, opened): (Place, &Response),
        options: &CallOptions,
    ) -> Result<(), Error> {
        let from = match opened {
            Response::Follow(FollowResponse { position, .. }) if from.position == FROM_NOW => {
                Place::before(position.saturating_add(1))
            }
            _ => from,
        };
        let Evidence { place, timestamp_ns } = *lock(&self.0);
        if timestamp_ns != 0 {
            compare(backend, place, timestamp_ns, options).await?;
        } else if from != Place::default() {
            // The connection may be lost before a block or run brings the first evidence.
            self.advance(from, compare(backend, from, 0, options).await?);
        }
        Ok(())
    }

    /// The position and commit time of the newest entry that a subscription to all streams has seen.
    pub(super) fn newest_entry(&self) -> (u64, u64) {
        let Evidence { place, timestamp_ns } = *lock(&self.0);
        (place.position.saturating_sub(u64::from(place.stream_id == 0)), timestamp_ns)
    }
}

/// The options for the second request of a call.
pub(crate) fn remaining(
    backend: &Backend,
    options: &CallOptions,
    started_ms: u64,
) -> Result<CallOptions, Error> {
    let left_ms = (started_ms + backend.timeout_ms(options)?).saturating_sub(now_ms());
    Ok(CallOptions { timeout_ms: Some(left_ms.max(1)), ..*options })
}

/// Returns the database's commit time before a place, or 0 if it cannot tell.
async fn compare(
    backend: &Backend,
    place: Place,
    timestamp_ns: u64,
    options: &CallOptions,
) -> Result<u64, Error> {
    let request = CheckHistoryRequest { place, timestamp_ns, last_timestamp_ns: 0 };
    match check_history(backend, request, options).await {
        Ok(body) => Ok(body.timestamp_ns),
        // The server has lost a segment that is no longer needed here.
        Err(e) if e.code == ErrorCode::Corruption => Ok(0),
        Err(e) => Err(e),
    }
}

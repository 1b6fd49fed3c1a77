//! Checks that the start of a new subscription was saved from the database's current history.
//!
//! The subscription is already open, so it detects any later rollback itself.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use kimberlite_wire::constant::FROM_NOW;
use kimberlite_wire::{Error, ErrorCode, SubscriptionState};

use super::feed::RunFeed;
use super::history::remaining;
use super::options::SubscribeOptions;
use super::receiver::SubscriptionReceiver;
use super::shared::PageSource;
use crate::backend::Backend;
use crate::commit_times::find_commit;
use crate::config::CallOptions;
use crate::wait::timeout::within;

/// OFFSET_OUT_OF_RANGE if `last_timestamp_ns` contradicts the database.
pub(super) async fn check(
    backend: &Arc<Backend>,
    saved: SubscribeOptions,
    call: &CallOptions,
    started_ms: u64,
) -> Result<(), Error> {
    let (from, last_timestamp_ns) = (saved.from, saved.last_timestamp_ns);
    if last_timestamp_ns == 0 {
        return Ok(());
    }
    let stream_id = saved.stream.map_or(0, |stream| stream.0);
    let first_call = remaining(backend, call, started_ms)?;
    let after_last = find_commit(backend, stream_id, last_timestamp_ns, &first_call).await?;
    if after_last >= from || saved.name.is_some() || saved.from_now || from.position == FROM_NOW {
        return Ok(());
    }
    // A saved start may lie beyond events that did not match. A rollback can have replaced those.
    let feed = RunFeed::new(stream_id, after_last, saved.wire_filter(), true);
    let call = remaining(backend, call, started_ms)?;
    let mut gap = SubscriptionReceiver::new(Arc::clone(backend), Box::new(feed), None, call);
    let first = within(call.timeout_ms.map(Duration::from_millis), |context| {
        match gap.poll_page(context) {
            Poll::Pending if gap.place() >= from || gap.state() == SubscriptionState::CaughtUp => {
                Poll::Ready(Ok(None))
            }
            polled => polled.map_ok(|page| page.origin_columns().place_after(0)),
        }
    });
    let timeout = || Error::new(ErrorCode::Timeout, "checking last_timestamp_ns timed out");
    match first.await?.ok_or_else(timeout)?? {
        Some(end) if stream_id == 0 && end <= from => Err(skips_events(end.position)),
        Some(end) if stream_id != 0 && end.offset <= from.offset => {
            Err(skips_events(end.offset - 1))
        }
        _ => Ok(()),
    }
}

fn skips_events(value: u64) -> Error {
    let detail = "the start would skip events that were committed after last_timestamp_ns, so it \
                  is wrong or the database was restored from an older backup or copy; subscribe \
                  from an earlier place";
    Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(value)
}

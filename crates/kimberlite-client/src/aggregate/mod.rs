//! The rules of aggregates: whether a state is still valid, and when a command decides again.
//!
//! An SDK calls [`step`] in a loop, and passes back the [`Progress`] that the last step returned.
//! The SDK only keeps the state, converts events, and calls `evolve` and `decide`. A command on
//! several aggregates loads each with [`step`], and commits with [`transact`].

mod append;
mod calls;
mod command;
mod load;
mod numbering;
mod page_view;
mod progress;
pub(crate) mod records;
pub(crate) mod relay;
mod scope;
mod steps;
mod transaction;

use kimberlite_wire::{Error, EventBatch};

use self::calls::DirectCalls;
use self::command::Command;
pub use self::progress::Progress;
pub use self::scope::Scope;
pub use self::transaction::{Part, transact};
use crate::cancellation::Stop;
use crate::client::Client;
use crate::config::CallOptions;
use crate::read::page::Page;

/// Reads the next page of a command or, with `events`, appends its decision and returns an empty
/// page. The flags of the new progress tell the caller what to do, in this order:
///
/// 1. With `AGGREGATE_RESET`, replace the state with the initial one.
/// 2. Apply the page to the state.
/// 3. With `AGGREGATE_COMMITTED`, the command is complete. With `AGGREGATE_DECIDE`, decide, and
///    pass any events to the next step, but if `AGGREGATE_REPEATED` is set too, the command is
///    complete. Otherwise, take the next step without events.
///
/// Apply the decided events to a copy of the state before passing them, so that an event which
/// `evolve` rejects is not stored. Without a copy, set `AGGREGATE_MODIFIED`.
pub async fn step(
    client: &Client,
    stop: &Stop,
    scope: Scope<'_>,
    progress: Progress,
    events: Option<EventBatch>,
    options: &CallOptions,
) -> Result<(Page, Progress), Error> {
    let calls = DirectCalls { client, stop, scope, options };
    Command { calls, stop, scope }.step(progress, events).await
}

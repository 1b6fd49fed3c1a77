//! The rules of aggregates: when a command loads, decides again, and ends.
//!
//! An SDK calls [`step`] in a loop, with the same [`Command`]. The SDK only keeps the states,
//! converts events, and calls `evolve` and `decide`.
//!
//! Invariant: every outcome other than a new commit comes from a current read. A decision may use
//! a snapshot or an unconfirmed load, because its commit validates the states.
//!
//! | flags before | events | the step | flags after |
//! | --- | --- | --- | --- |
//! | none, with a snapshot for each part | no | does nothing | `DECIDE` |
//! | no `DECIDE` | no | loads a page | none, `DECIDE`, or `DONE` for a load or a repeat |
//! | `DECIDE` | yes | commits | `DONE` and `COMMITTED`, or none after a conflict or a repeat |
//! | `DECIDE` and `CURRENT` | no | does nothing | `DONE` and `DECLINED` |
//! | `DECIDE` | no | confirms the states | `DONE` and `DECLINED`, or as after a load |

mod backoff;
mod command;
mod commit;
mod load;
mod packed;
mod part;
mod steps;

pub use command::Command;
use kimberlite_wire::{Error, EventBatch};
pub use packed::{COMMAND_NUMBERS, PART_NUMBERS, packed_attributes};
pub use part::{Part, Progress};

use self::steps::Step;
use crate::cancellation::Stop;
use crate::client::Client;
use crate::config::CallOptions;
use crate::read::page::Page;

/// Takes a command's next step. Any error ends the command. Afterwards, in this order:
///
/// 1. Reset the state of each part that has `PART_RESET`, and apply its events from the page.
/// 2. With `COMMAND_DONE`, stop. If `COMMAND_DECLINED` is set too, the last decision stands.
/// 3. With `COMMAND_DECIDE`, decide, set each part's `new_events`, and pass the events to the next
///    step. If the decision fails or has no events, take that step without any.
///
/// Apply the decided events to a copy of the state before passing them, so that an event which
/// `evolve` rejects is not stored. Without a copy, set `PART_MODIFIED`.
pub async fn step(
    client: &Client,
    stop: &Stop,
    command: &mut Command,
    events: Option<EventBatch>,
    options: &CallOptions,
) -> Result<Page, Error> {
    Step { backend: &client.backend, stop, options }.take(command, events).await
}

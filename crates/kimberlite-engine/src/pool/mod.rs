//! The threads for work that takes long: queries and verifications, and in pools of their own,
//! the database's own searches and the lookups of conditional writes.
//!
//! Work goes to [`QueryPool`] with a [`Pipe`], which carries its rows and cancels it. Invariant:
//! short work finishes while any amount of long work runs or waits. A statement that is stuck
//! behind long ones gets a [`Trial`]; the database's own work cannot be repeated, and gets another
//! thread instead.

mod pipe;
#[cfg(all(test, shuttle))]
mod schedules;
mod task;
mod task_queue;
#[cfg(test)]
mod tests;
mod threads;
mod trial;

pub(crate) use self::pipe::{MAX_AHEAD_BYTES, Pipe, PipeReader, SendOutcome};
pub(crate) use self::task::{RepeatableScan, RepeatableTask, TrialOutcome};
pub(crate) use self::threads::QueryPool;
pub(crate) use self::trial::Trial;

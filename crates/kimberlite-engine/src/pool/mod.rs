//! The threads for work that takes long: queries and verifications, and in pools of their own,
//! the database's own searches and the lookups of conditional writes.
//!
//! Work goes to [`QueryPool`] with a [`Pipe`], which carries its rows and cancels it. Invariant:
//! the slow readers and endless statements of one tenant hold no thread that another's queries
//! need.

mod pipe;
mod threads;

pub(crate) use self::pipe::{Pipe, PipeReader, SendOutcome};
pub(crate) use self::threads::QueryPool;

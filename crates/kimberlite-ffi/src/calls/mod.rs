//! How operations run. Each has one body, which takes a [`Call`]: either the caller's thread waits,
//! or the operation's completion goes to a queue.
//! Exports make the call from their arguments and pass it to the body. A submitted operation
//! completes exactly once, whether it succeeds, fails, panics or is cancelled.

mod blocking;
mod call;
mod call_options;
mod call_result;
mod submitted;
mod target;

pub(crate) use blocking::wait;
pub(crate) use call::Call;
pub use call_options::KmbCallOptions;
pub(crate) use call_options::read_options;
pub(crate) use call_result::CallResult;

//! Events as serde enums, and commands that load a state, decide and append.

mod aggregate;
mod codec;
mod formats;
mod names;
mod path;
mod snapshot;
mod tagged;
mod tree;
mod variants;
mod watched;

pub use aggregate::{Aggregate, CommandOptions, Executed};
pub use codec::{EventCodec, EventDecodeError};
pub use kimberlite_client::StreamRef;
pub use snapshot::{Snapshot, StateSource};

//! Events as serde enums, and commands that load a state, decide and append.

mod aggregate;
mod codec;
mod snapshot;
mod tagged;
mod variants;

pub use aggregate::Aggregate;
pub use codec::{EventCodec, EventDecodeError};
pub use kimberlite_client::StreamRef;
pub use snapshot::{Snapshot, StateSource};

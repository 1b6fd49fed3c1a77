//! Events as serde enums, and commands that load a state, decide and append.

mod aggregate;
mod codec;
mod command;
mod formats;
mod names;
mod options;
mod part;
mod path;
mod snapshot;
mod tagged;
mod transaction;
mod tree;
mod variants;
mod watched;

pub use aggregate::{Aggregate, Executed};
pub use codec::{EventCodec, EventDecodeError};
pub use kimberlite_client::StreamRef;
pub use options::CommandOptions;
pub use part::{AggregatePart, AggregateParts, AppendOnlyPart};
pub use snapshot::{Snapshot, StateSource};
pub use transaction::{ExecutedAll, execute_all, execute_all_blocking};

//! Administrative calls. `generated_methods` validates arguments and calls the implementations, and
//! `generated_dispatch` serves other SDKs.

mod append_rules;
mod clock;
mod erasure;
pub(crate) mod generated_dispatch;
mod generated_methods;
mod generated_types;
mod groups;
mod indexes;
mod ledger;
mod notices;
mod permissions;
mod proofs;
mod quotas;
mod removal;
mod retention;
mod stream_names;
mod token;
mod values;
mod verification;
mod views;

pub use generated_methods::*;
pub use generated_types::*;
#[doc(hidden)]
pub use removal::{move_step, query_backup};

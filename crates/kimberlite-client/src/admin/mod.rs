//! Administrative calls. `types`, `methods` and `dispatch` are generated from spec/api.toml:
//! `methods` validates arguments and calls the implementations, and `dispatch` serves other SDKs.

mod clock;
pub(crate) mod dispatch;
mod erase_scopes;
mod groups;
mod ledger;
mod methods;
mod notices;
mod permissions;
mod proofs;
mod removal;
mod retention;
mod token;
mod types;
mod values;

pub use methods::*;
pub use types::*;

//! OpenID Connect access tokens: `fetch` downloads the provider's keys into `keys`, `verify` checks
//! a token with them, and `claims` maps it to rights.

mod claims;
pub(crate) mod fetch;
pub(crate) mod keys;
mod signatures;
pub(super) mod verify;

//! Finds latent damage in committed data, remembers it across restarts, and repairs it in place.
//!
//! The writer never changes committed bytes, and compaction leaves every frame valid and in place,
//! so none of this synchronizes with them.

mod layout;
pub(crate) mod parity_repair;
pub(crate) mod repair;
pub(crate) mod scrubber;
mod state_file;
pub(crate) mod walk;

//! Finds latent damage in committed data, remembers it across restarts, and repairs it in place.
//!
//! Committed bytes never change, so none of this synchronizes with the writer.

mod layout;
pub(crate) mod repair;
pub(crate) mod scrubber;
mod state_file;
mod walk;

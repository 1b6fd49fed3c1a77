//! How the client reaches a database in its own process. This crate is internal: any release may
//! change it.
//!
//! The engine is either linked into the program (the feature `linked`), or loaded from the engine
//! library on first use (the feature `loaded`). That library is the linked variant behind the
//! functions of [`abi`].

#[cfg(any(feature = "linked", feature = "loaded"))]
pub mod abi;
#[cfg(any(feature = "linked", feature = "loaded"))]
mod database;
pub mod fork;
#[cfg(feature = "linked")]
mod linked;
#[cfg(feature = "loaded")]
mod loaded;
mod log_subscriber;
mod options;

use std::path::Path;

#[cfg(any(feature = "linked", feature = "loaded"))]
pub use database::{Database, Payload, PendingReply, Reply};
#[cfg(feature = "linked")]
pub use kimberlite_engine::KeySource;
use kimberlite_wire::Error;
pub use log_subscriber::LogSubscriber;
pub use options::{
    Call, DatabaseIdentity, EmbeddedAddress, EmbeddedParameters, KeySources, OpenOptions,
};

/// Whether opening a database would first search for the engine library, because the engine is
/// neither linked, nor loaded, nor named by the environment.
pub fn needs_library() -> bool {
    #[cfg(feature = "loaded")]
    return loaded::library::is_needed();
    #[cfg(not(feature = "loaded"))]
    false
}

/// Loads the engine library from a file, unless [`needs_library`] is false.
#[cfg_attr(not(feature = "loaded"), allow(unused_variables))]
pub fn load_library(path: &Path) -> Result<(), Error> {
    #[cfg(feature = "loaded")]
    if needs_library() {
        loaded::library::load_first(&[path.into()])?;
    }
    Ok(())
}

/// Sets the receiver of the engine library's log records, which has its own copy of `tracing`.
/// Only the first call has an effect.
#[cfg_attr(not(feature = "loaded"), allow(unused_variables))]
pub fn forward_logs(subscriber: LogSubscriber) {
    #[cfg(feature = "loaded")]
    loaded::library::LOG.get_or_init(|| subscriber);
}

//! The engine's part in the handlers of fork, which keeps a child from holding the files of its
//! parent's embedded databases. None of these functions locks or allocates.

#[cfg(feature = "linked")]
use kimberlite_engine::descriptors;

#[cfg(feature = "loaded")]
use crate::loaded::library::loaded_engine;

/// Keeps the engine from opening and closing files until [`in_parent`].
pub fn prepare() {
    #[cfg(feature = "linked")]
    descriptors::before_fork();
    #[cfg(feature = "loaded")]
    if let Some(engine) = loaded_engine() {
        (engine.before_fork)();
    }
}

/// Follows a fork in the parent, even one that has failed.
pub fn in_parent() {
    #[cfg(feature = "linked")]
    descriptors::after_fork();
    #[cfg(feature = "loaded")]
    if let Some(engine) = loaded_engine() {
        (engine.after_fork)();
    }
}

/// In the child, returns each inherited descriptor of a database's file once. While the child keeps
/// one open, a directory stays locked, or erased events stay on the disk.
pub fn take_inherited() -> Option<i32> {
    #[cfg(feature = "linked")]
    if let Some(descriptor) = descriptors::take_inherited() {
        return Some(descriptor);
    }
    #[cfg(feature = "loaded")]
    if let Some(descriptor @ 0..) = loaded_engine().map(|engine| (engine.take_inherited)()) {
        return Some(descriptor);
    }
    None
}

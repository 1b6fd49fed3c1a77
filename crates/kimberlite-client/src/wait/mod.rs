//! How threads and futures wait: for a wake-up, a socket, a moment or work that blocks.
//!
//! Nothing here knows of clients or databases. [`block_on`] works on any thread, and timers under
//! any executor.

#[cfg_attr(target_family = "wasm", path = "../host/background.rs")]
pub(crate) mod background;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod block_on;
#[cfg(not(target_family = "wasm"))]
#[cfg_attr(not(target_os = "linux"), path = "epoll_portable.rs")]
mod epoll;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod lending;
#[cfg(not(target_family = "wasm"))]
pub(crate) mod poller;
#[cfg(feature = "local")]
pub(crate) mod spawn_blocking;
pub(crate) mod timeout;
#[cfg_attr(target_family = "wasm", path = "../host/timer.rs")]
pub(crate) mod timer;

//! Blocking calls: the caller's thread runs the operation and waits for it.

use std::future::Future;

use kimberlite_wire::Error;

use crate::queue;

/// Waits for a future on the caller's thread. It refuses to on a thread that runs a queue's
/// callback: that thread belongs to the library, and the future may need it.
pub(crate) fn wait<T>(future: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    if queue::in_callback() {
        return Err(Error::invalid(
            "a queue's callback made a blocking call; submit the operation, or call from another \
             thread",
        ));
    }
    kimberlite_client::block_on(future)
}

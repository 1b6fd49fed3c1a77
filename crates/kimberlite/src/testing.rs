//! Databases for tests. They allow erasure.

use kimberlite_client::Error;

use crate::blocking::Client;

/// Opens a new, empty database in memory, so that tests can run side by side. It is gone once the
/// client is dropped; [`Client::to_async`] returns the asynchronous client.
///
/// ```
/// use kimberlite::{DataClass, Offset};
///
/// let client = kimberlite::testing::database()?;
/// let stream = client.create_stream("orders", DataClass::NonPhi)?;
/// client.append(stream, ["one"])?;
/// assert_eq!(client.read(stream, Offset::START, 10)?.event(0), Some(&b"one"[..]));
/// # Ok::<(), kimberlite::Error>(())
/// ```
pub fn database() -> Result<Client, Error> {
    Client::connect("memory:?allow_removal=lazy")
}

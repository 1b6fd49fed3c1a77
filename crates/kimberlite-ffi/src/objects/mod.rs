//! What operations work on: clients, readers, cursors and subscriptions, each behind a handle.
//! Operations add them to their tables and find them by `get`; a queue closes those that nobody
//! takes. Any thread may close one at any time: a running call keeps it alive, and later calls get
//! CLOSED.

pub(crate) mod client;
pub(crate) mod closable;
pub(crate) mod cursor;
pub(crate) mod reader;
pub(crate) mod subscription;

pub use client::KmbClient;
pub use cursor::KmbCursor;
pub use reader::KmbReader;
pub use subscription::KmbSubscription;

//! Reading events: by page, into the caller's memory, with a reader to the stream's end, or with a
//! subscription as the stream grows. Only the exports are used from outside.

mod delivery;
mod filter;
mod generated_options;
mod named_readers;
mod options;
mod page;
mod read_into;
mod read_result;
mod reader;
mod subscription;
mod subscription_watch;
mod workers;

pub use delivery::*;
pub use filter::{KmbFilter, KmbPlace};
pub use generated_options::{KmbReadOptions, KmbSubscribeOptions};
pub use named_readers::*;
pub use page::*;
pub use read_into::*;
pub use read_result::*;
pub use reader::*;
pub use subscription::*;
pub use workers::*;

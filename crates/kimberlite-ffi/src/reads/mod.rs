//! Reading events: by page, into the caller's memory, with a reader to the stream's end, or with a
//! subscription as the stream grows. Only the exports are used from outside.

mod page;
mod read_into;
mod read_result;
mod reader;
mod subscription;
mod subscription_watch;

pub use page::*;
pub use read_into::*;
pub use read_result::*;
pub use reader::*;
pub use subscription::*;

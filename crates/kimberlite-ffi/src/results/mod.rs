//! The results that a completion can carry: one file for each C type, with the functions that read
//! and free it. Operations make them; a queue frees those that nobody takes. A result owns its
//! memory, so it outlives the client, reader, cursor or subscription that it came from.

mod blocks;
mod page;
pub(crate) mod query_result;
mod reader_list;
mod record;
mod stream_list;
mod tenant_list;
mod transacted;
mod verification;

pub use blocks::*;
pub use page::*;
pub use query_result::*;
pub use reader_list::*;
pub use record::*;
pub use stream_list::*;
pub use tenant_list::*;
pub use transacted::*;
pub use verification::*;

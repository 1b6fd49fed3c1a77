//! Keeps one Kimberlite database on several servers. Only the server links this crate.
//!
//! openraft runs the protocol over our log. The leader decides on one group of writes at a time, on
//! its applied state, as a single node does; it answers when a majority has the group and it has
//! applied it. All tasks of a member share one thread, and reach disk and network only through an
//! [`Environment`], so that a simulation can run whole clusters from a seed.
//!
//! Each module uses only those after it: `thread`, `tls`, `member`, `forming`, `node`, `network`,
//! `link`, `storage`, and the small ones that all share.
#![forbid(unsafe_code)]

mod election_pace;
mod environment;
mod forming;
mod link;
mod member;
mod members;
mod network;
mod node;
mod options;
mod runtime;
mod settings;
mod stalls;
mod storage;
mod thread;
mod tls;
mod types;
mod write_times;

pub use environment::{Connection, Environment};
pub use forming::Founding;
pub use member::{ClusterView, Member};
pub use node::relay::WriteRelay;
pub use node::state::Role;
pub use options::{MemberOptions, check_address};
pub use storage::open::check_folder;
pub use thread::MemberThread;
pub use tls::LinkTls;

//! Reading without SQL: events by offset, subscriptions, verification, and lists of streams.
//!
//! The engine calls one function for each operation; queries get their snapshots here. Invariant:
//! reads see applied entries only, take no part in commits, and return bodies as they are stored
//! unless a filter picks from them or events were erased.

mod audit_record;
mod block_cursor;
mod caller_permissions;
mod catalogue;
mod erased_exports;
mod events;
mod filtered;
pub(crate) mod findings_keys;
mod held_events;
mod history;
mod history_check;
mod log_entries;
pub(crate) mod log_reads;
mod named_readers;
mod newest_key;
mod read_path;
mod reader_lag;
mod reader_wait;
mod removal_records;
mod snapshot;
mod stream_finder;
pub(crate) mod subject_history;
mod subscription;
mod transactions;
pub(crate) mod usage;
mod verification;

pub(crate) use self::audit_record::audit_record;
pub(crate) use self::caller_permissions::describe_permissions;
pub(crate) use self::catalogue::{list_streams, list_tenants, stream_info};
pub(crate) use self::erased_exports::with_erased_events;
pub(crate) use self::events::{block_payload, read_events, read_range, stream_access};
pub(crate) use self::filtered::{
    follow, last_position, notice_place, read_backwards, read_filtered,
};
pub(crate) use self::held_events::HeldEvents;
pub(crate) use self::history::{check_history, check_seen};
pub(crate) use self::log_entries::read_log;
pub(crate) use self::log_reads::{BackupProgress, LogReads};
pub(crate) use self::named_readers::{check_reader, describe_group, list_readers};
pub(crate) use self::read_path::ReadPath;
pub(crate) use self::reader_wait::wait_for_reader;
pub(crate) use self::removal_records::{LoggedRemoval, visit_removals};
pub(crate) use self::snapshot::{AsOf, TenantSnapshot};
pub(crate) use self::stream_finder::StreamFinder;
pub(crate) use self::subscription::subscribe;
pub(crate) use self::transactions::with_first_offsets;
pub(crate) use self::verification::{verify, verify_part};

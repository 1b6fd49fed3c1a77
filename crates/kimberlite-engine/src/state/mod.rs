//! The applied state: what the log amounts to, for readers to use and for commits to decide on.
//!
//! Readers share [`AppliedState`]; the committer alone owns [`EngineStateMachine`]. Invariant: the
//! state changes only by applying committed entries, at recovery as while the database runs.

mod append_rule;
mod applied;
mod apply_records;
mod backups;
mod block_cache;
mod block_lookup;
mod block_search;
mod catalogue;
pub(crate) mod chains;
mod checkpoint;
mod checkpoint_sections;
mod chunked_list;
mod claim_tails;
mod claims;
mod cluster_history;
mod command;
mod deletions;
mod erasure_checkpoint;
mod erasure_notes;
mod erasure_request;
mod erasure_requests;
mod expired_ranges;
mod expiry_marks;
mod field_index;
mod fields;
mod filing;
mod former_streams;
mod gap_search;
mod group_changes;
mod group_members;
mod history_gaps;
mod ledger;
mod ledger_tree;
mod machine;
mod migration;
mod moves;
mod name_summary;
mod name_words;
mod named_reader;
mod parked;
mod principals;
mod producers;
mod quota;
mod read_blocks;
mod reader_scope;
mod reader_types;
mod recent_blocks;
mod recent_times;
mod removals;
mod retention;
mod retention_time;
mod stream;
mod stream_changes;
mod stream_info;
pub(crate) mod stream_names;
mod subscribers;
mod summaries;
mod tail_cache;
mod tenant_filter;
mod tenant_quotas;
mod time_doubts;
mod time_gaps;
mod time_stalls;
mod unique_index;
mod value_window;
mod views;
mod worker_group;

pub(crate) use self::append_rule::{AppendRule, Requirements};
pub(crate) use self::applied::{AppliedState, check_position};
pub(crate) use self::backups::Backups;
pub use self::backups::UNLISTED_BACKUPS;
pub(crate) use self::backups::{copy_location, parse_copy};
pub(crate) use self::block_cache::BlockCache;
pub(crate) use self::block_lookup::CachedPage;
pub(crate) use self::catalogue::{
    Catalogue, Tenant, TenantState, name_not_found, stream_not_found, tenant_not_found,
};
pub(crate) use self::claims::{
    Claim, ClaimDefect, ClaimedValue, Owner, Owners, RecentClaims, current_owner,
    visit_stored_events,
};
pub use self::cluster_history::ClusterHistory;
pub(crate) use self::cluster_history::SINGLE_NODE_TERM;
pub(crate) use self::command::Command;
pub(crate) use self::erasure_notes::{
    CallProgress, ClosingNote, ErasedId, ErasureCall, ErasureNote, IdKey, StreamNote, id_hash,
};
pub(crate) use self::erasure_request::{
    CallAudit, CallScope, ErasureRequest, OwnRecord, RequestEvent,
};
pub(crate) use self::erasure_requests::{DeletedGroup, LedgerRemoval, RequestList};
pub(crate) use self::expiry_marks::{ExpiryNote, SortedOffsets};
pub(crate) use self::field_index::{FieldIndex, Uniqueness};
pub(crate) use self::filing::{Filing, Selection, Similar, Stage, Transition};
pub(crate) use self::group_members::{Lapse, request_timeout};
pub(crate) use self::history_gaps::GapMarks;
pub(crate) use self::ledger::{DELETION_TYPE, Ledger, REMOVAL_TYPE, RecordKey, decode_record};
pub(crate) use self::ledger_tree::{TILE_LEAVES, TILE_LEVEL};
pub(crate) use self::machine::{EngineStateMachine, EntryToApply};
pub(crate) use self::moves::{FrozenState, SOURCE_COPY, TenantMove, response_line};
pub use self::moves::{Successor, source_copy_name};
pub(crate) use self::name_words::NameWords;
pub(crate) use self::named_reader::{NamedReader, ReaderRecord, reader_not_found};
pub(crate) use self::parked::SubjectQueue;
pub(crate) use self::producers::{AppendOutcome, Producers};
#[cfg(test)]
pub(crate) use self::producers::{IDLE_EXPIRY, SETTLING_TIME};
pub(crate) use self::quota::{Quota, QuotaChange, block_usage};
pub(crate) use self::reader_scope::{ReaderScope, ReceivedScope};
pub(crate) use self::reader_types::LackedTypes;
pub(crate) use self::retention::{DAY_NS, Hold, NANOS_PER_MILLI, Policy, PolicyScope, Retention};
pub(crate) use self::retention_time::{RetentionTime, Suspension};
pub(crate) use self::stream::{Stream, StreamIdentity};
pub(crate) use self::stream_changes::StreamChanges;
pub(crate) use self::subscribers::{Subscriber, Timer};
pub(crate) use self::summaries::{SummaryRule, SummaryTypes, add_types};
pub(crate) use self::tail_cache::{FirstOffsets, TailCache, parse_block};
pub use self::tenant_filter::TenantFilter;
pub(crate) use self::unique_index::{ReplacedValue, ValueReleases};
pub(crate) use self::value_window::{ValueHash, ValueWindow, column_values};
pub(crate) use self::views::{View, Views};
pub(crate) use self::worker_group::{OwedNotices, Partition, Rollout, WorkerGroup};

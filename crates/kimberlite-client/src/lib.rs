//! Kimberlite's client core: one object, safe from every thread, that reaches a database over TCP
//! or TLS or opens one inside this process.
//!
//! [`Client`] is asynchronous and works under any executor: sockets and clocks live on two threads
//! named `kimberlite-io`, which all clients of the process share. [`blocking::Client`] is the same
//! for synchronous callers. Every call has a deadline; dropping a call's future cancels it.
//!
//! The crate `kimberlite` adds conveniences for Rust, and `kimberlite-ffi` the C ABI.

mod address;
mod admin;
#[doc(hidden)]
pub mod aggregate;
mod answer;
mod append_options;
mod appends;
mod backend;
#[cfg(not(target_family = "wasm"))]
pub mod blocking;
mod cancellation;
mod chunks;
mod client;
mod cloud_events;
mod commit_times;
mod config;
mod connect_options;
#[cfg(not(target_family = "wasm"))]
#[doc(hidden)]
pub mod export;
mod filter;
mod flow_control;
#[cfg(not(target_family = "wasm"))]
mod generated_blocking;
#[cfg(target_family = "wasm")]
pub mod host;
#[cfg(not(target_family = "wasm"))]
#[doc(hidden)]
pub mod import;
mod part_names;
mod portable_json;
pub mod process;
mod query;
mod read;
#[doc(hidden)]
pub mod record;
#[cfg(not(target_family = "wasm"))]
pub mod runtime;
#[cfg(all(test, shuttle))]
#[path = "../../../reliability/schedules.rs"]
mod schedules;
mod subscription;
mod sync;
mod trace_context;
mod transaction;
mod types;
mod wait;

#[doc(hidden)]
pub use address::is_embedded_address;
#[doc(hidden)]
pub use admin::generated_dispatch::{invoke, invoke_offline};
pub use admin::*;
pub use append_options::AppendOptions;
#[cfg(not(target_family = "wasm"))]
#[doc(hidden)]
pub use backend::direct::{Chunks, Execution, Executor};
pub use cancellation::Stop;
pub use client::Client;
pub use cloud_events::format::to_cloud_event;
pub use cloud_events::parse::{from_cloud_event, from_cloud_events};
pub use config::{At, CallOptions, Config, ExpectedOffset};
pub use connect_options::ConnectOptions;
pub use filter::EventFilter;
pub use kimberlite_local::LogSubscriber;
pub use kimberlite_wire::block::{BlockView, Hash};
pub use kimberlite_wire::rows::{RowBatch, ValueRef};
pub use kimberlite_wire::{
    AppendKey, AsEvent, Attribute, Attributes, BackupGeneration, BackupState, ClientOptions,
    ClusterChange, ClusterStatusResponse, Column, DataClass, DeliveryAction, Error, ErrorCode,
    ErrorReason, EventBatch, HandlerOutcome, MemberStatus, MoveAction, MoveTenantRequest,
    MoveTenantResponse, NewEvent, Place, ReaderInfo, RemovalRecord, Role, StreamAppend, StreamInfo,
    StreamOffset, SubjectCondition, SubscriptionState, Value, ValueType, VerifyResponse, constant,
    limit, sql_table, system_event_type,
};
#[doc(hidden)]
pub use portable_json::is_portable_json;
pub use query::cursor::RowCursor;
pub use query::from_row::{ColumnRef, FromCell, FromRow, Parsed};
#[doc(hidden)]
pub use query::labels::{BoundStatement, LabeledParam, bind_labeled};
pub use query::mask::mask_sql;
pub use query::packed_cells::PackedCells;
pub use query::params::{bind_params, param_names};
pub use query::result::QueryResult;
pub use query::row::Row;
pub use read::blocks::Blocks;
pub use read::options::ReadOptions;
pub use read::page::{Event, Page, trim_page_pool};
pub use read::page_attributes::AttributeColumns;
pub use read::page_origins::{EventSource, OriginColumns};
pub use read::pages::Pages;
pub use read::verify::{VerifiedHead, genesis_of, verify_blocks};
pub use subscription::Subscription;
pub use subscription::options::SubscribeOptions;
pub use subscription::shared::Delivery;
pub use transaction::{Transacted, Transaction};
pub use types::{
    AppendResult, Appended, CopyLogRequest, CopyLogResponse, LogEntries, StreamId, StreamRef,
};
#[cfg(not(target_family = "wasm"))]
pub use wait::block_on::block_on;
#[cfg(not(target_family = "wasm"))]
#[doc(hidden)]
pub use wait::block_on::{before_blocking, block_on_for};
#[cfg(not(target_family = "wasm"))]
#[doc(hidden)]
pub use wait::poller::{Poller, ReadySockets};
#[doc(hidden)]
pub use wait::timer::sleep;

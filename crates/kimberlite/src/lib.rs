//! Kimberlite is an event database with a tamper-evident history: append-only streams,
//! exactly-once appends, live subscriptions, SQL over the whole history and as of any moment, and a
//! hash chain that proves nothing was altered.
//!
//! [`Client`] is asynchronous and works with any executor. [`blocking::Client`] is the same client
//! for synchronous programs; it is safe to use on a runtime's thread, too. Both connect to a server
//! (`host:port`, `tls://host:port`) or open a database inside the process (`embedded:<folder>`,
//! `memory:`).
//!
//! ```
//! use kimberlite::{DataClass, Error, Offset, blocking::Client};
//!
//! fn main() -> Result<(), Error> {
//!     let client = Client::connect("memory:")?;
//!     let visits = client.create_stream("visits", DataClass::NonPhi)?;
//!     client.append(visits, [r#"{"room": 7}"#, r#"{"room": 9}"#])?;
//!
//!     for event in client.read(visits, Offset::START, 100)?.events() {
//!         println!("{}: {}", event.offset, String::from_utf8_lossy(event.data));
//!     }
//!
//!     let rooms: Vec<(i64,)> = client.query_as(
//!         "SELECT json_extract(text, '$.room') FROM visits WHERE id >= ?",
//!         (1,),
//!     )?;
//!     assert_eq!(rooms, [(9,)]);
//!     client.close()
//! }
//! ```
//!
//! Every call has a deadline: 30 s, unless [`Config`] or [`Client::with_options`] sets another.
//! Dropping a future cancels its call. The client reconnects by itself and neither loses nor
//! repeats anything. Errors say what was wrong, what to do about it, and whether a retry may
//! succeed.
//!
//! [`testing::database`] gives each test its own database.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod blocking;
mod client;
mod consumer;
mod generated_admin;
mod generated_blocking;
mod params;
#[cfg(feature = "embedded")]
pub mod testing;
pub mod typed;
mod types;

pub use client::Client;
pub use consumer::{ConsumedEvent, Consumer, Message};
pub use generated_admin::*;
pub use kimberlite_client::constant::FROM_NOW;
pub use kimberlite_client::{
    AppendKey, AppendOptions, AsEvent, At, Attributes, BlockView, Blocks, CallOptions,
    ClientOptions, ClusterChange, ClusterStatusResponse, Column, ColumnRef, Config, ConnectOptions,
    CopyLogRequest, CopyLogResponse, DataClass, Delivery, DeliveryAction, Error, ErrorCode,
    ErrorReason, Event, EventBatch, EventFilter, EventSource, FromCell, FromRow, Hash, LogEntries,
    MemberStatus, NewEvent, Page, Pages, Parsed, Place, QueryResult, ReadOptions, ReaderInfo, Role,
    Row, RowBatch, RowCursor, StreamId, StreamInfo, StreamRef, SubjectCondition, SubscribeOptions,
    Subscription, SubscriptionState, Transacted, Transaction, Value, ValueRef, ValueType,
    VerifiedHead, VerifyResponse, from_cloud_events, genesis_of, limit, system_event_type,
    to_cloud_event, verify_blocks,
};
pub use params::{NamedParams, Param, Params};
pub use types::{AppendResult, Appended, Offset};

/// The full client, which takes options with every call.
pub use kimberlite_client as core;

/// Runs the README's examples.
#[cfg(all(doctest, feature = "embedded"))]
#[doc = include_str!("../README.md")]
pub struct Readme;

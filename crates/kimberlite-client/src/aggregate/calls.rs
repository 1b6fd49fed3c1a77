//! The calls that the rules of aggregates make, and their usual implementation on a [`Client`].

use std::time::Duration;

use kimberlite_wire::rows::ValueRef;
use kimberlite_wire::{Error, EventBatch, Value};

use super::numbering::numbered;
use super::page_view::PageView;
use super::scope::Scope;
use crate::append_options::{AppendOptions, with_ids};
use crate::cancellation::Stop;
use crate::client::Client;
use crate::config::{At, CallOptions};
use crate::read::options::ReadOptions;
use crate::read::page::Page;
use crate::types::{AppendResult, StreamRef};
use crate::wait::background::random;
use crate::wait::timer::sleep;

/// Everything that a command does outside of its own computation.
pub(super) trait Calls {
    type Page: PageView;
    /// The events of a decision.
    type Events;

    /// Reads from the command's stream.
    async fn read(&self, read: &ReadOptions) -> Result<Self::Page, Error>;

    async fn query(&self, sql: &str, params: &[Value]) -> Result<Found, Error>;

    /// Appends to the command's stream. The events of a subject are numbered from `earlier` on.
    /// The options' request id may exceed the limit of a plain append.
    async fn append(
        &self,
        events: &Self::Events,
        earlier: u64,
        options: AppendOptions,
    ) -> Result<AppendResult, Error>;

    /// Waits for a uniformly random time up to a limit.
    async fn pause(&self, longest_ms: u64) -> Result<(), Error>;
}

/// The result of a query.
pub(super) struct Found {
    /// The integer in its first row, if it has one.
    pub(super) first: Option<u64>,
    pub(super) position: u64,
}

/// Makes the calls on a client of this crate.
pub(super) struct DirectCalls<'a> {
    pub(super) client: &'a Client,
    pub(super) stop: &'a Stop,
    pub(super) scope: Scope<'a>,
    pub(super) options: &'a CallOptions,
}

impl Calls for DirectCalls<'_> {
    type Page = Page;
    type Events = EventBatch;

    async fn read(&self, read: &ReadOptions) -> Result<Page, Error> {
        match self.scope.stream {
            StreamRef::Id(id) => self.client.read_with(*id, read, self.options).await,
            StreamRef::Name(name) => self.client.read_named(name, read, self.options).await,
        }
    }

    async fn query(&self, sql: &str, params: &[Value]) -> Result<Found, Error> {
        let result = self.client.query(sql, params, At::Now, self.options).await?;
        let first = match result.value(0, 0) {
            Ok(ValueRef::Int64(number)) => Some(number as u64),
            _ => None,
        };
        Ok(Found { first, position: result.position() })
    }

    async fn append(
        &self,
        events: &EventBatch,
        earlier: u64,
        mut options: AppendOptions,
    ) -> Result<AppendResult, Error> {
        let Scope { stream, subject, .. } = self.scope;
        let mut events = events.clone();
        if let Some(request_id) = options.request_id.take() {
            options.idempotent = true;
            events = with_ids(&events, &request_id)?;
        }
        if let Some(subject) = subject {
            events = numbered(&events, (stream, subject), earlier)?;
        }
        self.client.append_result(self.stop, stream, events, &options, self.options).await
    }

    async fn pause(&self, longest_ms: u64) -> Result<(), Error> {
        sleep(random_pause(longest_ms)).await
    }
}

pub(super) fn random_pause(longest_ms: u64) -> Duration {
    Duration::from_millis(random() % (longest_ms + 1))
}

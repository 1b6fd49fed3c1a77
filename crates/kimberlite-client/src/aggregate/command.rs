//! One aggregate's calls, and the reads that loading and appending share.

use std::pin::pin;
use std::task::Poll;

use kimberlite_wire::constant::AGGREGATE_SKIP_REMOVED;
use kimberlite_wire::system_event_type::{ERASED, PLACEHOLDER};
use kimberlite_wire::{Error, ErrorCode, ErrorReason, Value};

use super::calls::{Calls, Found};
use super::numbering::{History, history, preceding};
use super::page_view::PageView;
use super::progress::Progress;
use super::scope::Scope;
use crate::cancellation::{Stop, cancelled};
use crate::filter::EventFilter;
use crate::read::options::ReadOptions;
use crate::types::StreamRef;

/// Finds a removal after a position of events before an offset. It reads all of the tenant's
/// removals, so only the cases that a read cannot decide use it.
const REMOVALS_QUERY: &str = "SELECT 1 FROM _removals WHERE position > ? AND first_offset < ? \
    AND (stream_id = ? OR stream = ? COLLATE NOCASE) LIMIT 1";

pub(super) async fn unless_stopped<T>(
    stop: &Stop,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let mut work = pin!(work);
    std::future::poll_fn(|context| match stop.poll(context) {
        Poll::Ready(()) => Poll::Ready(Err(cancelled())),
        Poll::Pending => work.as_mut().poll(context),
    })
    .await
}

pub(super) struct Command<'a, C> {
    pub(super) calls: C,
    pub(super) stop: &'a Stop,
    pub(super) scope: Scope<'a>,
}

impl<C: Calls> Command<'_, C> {
    /// Reads the aggregate's events in a range, of the types that its filter has.
    pub(super) async fn read(
        &self,
        progress: Progress,
        mut read: ReadOptions,
    ) -> Result<C::Page, Error> {
        read.skip_expired |= progress.has(AGGREGATE_SKIP_REMOVED);
        // With any filter, the page has positions, which a repeated command returns.
        if self.scope.subject.is_some() || self.scope.append.request_id.is_some() {
            let filter = read.filter.unwrap_or_default();
            read.filter = Some(self.scope.subject.into_iter().fold(filter, EventFilter::subject));
        }
        self.calls.read(&read).await
    }

    /// Returns a page with the newest summary, if there is one.
    pub(super) async fn summary(&self, progress: Progress) -> Result<Option<C::Page>, Error> {
        let Some(summary_type) = &self.scope.append.summary_type else { return Ok(None) };
        let read = ReadOptions::backwards().max_events(1).skip_expired(true);
        let filter = EventFilter::default().event_type(summary_type);
        let page = self.read(progress, read.filter(filter).as_of(self.as_of())).await?;
        Ok(Some(page).filter(|page| page.count() > 0))
    }

    /// The position at which the state is loaded; 0 for the newest.
    pub(super) fn as_of(&self) -> u64 {
        self.scope.append.read_position
    }

    pub(super) async fn removals(&self, position: u64, end_offset: u64) -> Result<Found, Error> {
        let (id, name) = match self.scope.stream {
            StreamRef::Id(id) => (id.0, String::new()),
            StreamRef::Name(name) => (0, name.clone()),
        };
        let mut params = Vec::from([position, end_offset, id].map(|n| Value::Int64(n as i64)));
        params.push(Value::String(name));
        self.calls.query(REMOVALS_QUERY, &params).await
    }

    /// Fails if a page shows removed events. `earlier` is the number of events before it.
    pub(super) async fn reject_removals(
        &self,
        page: &C::Page,
        earlier: u64,
        has_expired: bool,
    ) -> Result<(), Error> {
        let erased = (0..page.count())
            .find(|at| matches!(page.attributes(*at).event_type, Some(ERASED | PLACEHOLDER)));
        let (end, numbers) =
            (page.resume_offset(), self.scope.subject.map(|_| history(page, earlier)));
        let removed = match (erased, numbers) {
            (Some(index), _) => format!("the event at offset {}", page.place(index).0),
            (_, Some(History::PerhapsIncomplete))
                if self.removals(0, end).await?.first.is_none() =>
            {
                return Ok(());
            }
            (_, Some(History::Incomplete | History::PerhapsIncomplete)) => {
                format!("an event of the subject before offset {end}")
            }
            _ => return Ok(()),
        };
        Err(self.removed(&removed, has_expired))
    }

    pub(super) fn removed(&self, removed: &str, has_expired: bool) -> Error {
        let (stream, verb) = (
            self.scope.stream,
            if has_expired { "has expired or was erased" } else { "was erased" },
        );
        let detail = format!(
            "{removed} of stream {stream} {verb}. Set skip_removed to use the remaining events, or to \
             append a new summary."
        );
        let error = Error::new(ErrorCode::Removed, detail);
        error.with_reason(if has_expired {
            ErrorReason::EventsExpired
        } else {
            ErrorReason::EventErased
        })
    }

    /// Whether a subject's command has skipped removed events. The last event usually tells.
    pub(super) async fn has_gap(&self, progress: Progress) -> Result<bool, Error> {
        if !progress.has(AGGREGATE_SKIP_REMOVED)
            || self.scope.subject.is_none()
            || progress.event_count == 0
        {
            return Ok(false);
        }
        let (mut from, mut earlier) = (progress.last_offset, progress.event_count - 1);
        let mut is_shortcut = earlier > 0;
        while from < progress.resume_offset {
            let page = self.read(progress, ReadOptions::from_offset(from)).await?;
            match self.reject_removals(&page, earlier, false).await {
                Err(error) if error.code == ErrorCode::Removed => return Ok(true),
                checked => checked?,
            }
            let is_unnumbered =
                std::mem::take(&mut is_shortcut) && history(&page, earlier) == History::Unnumbered;
            (from, earlier) = match is_unnumbered {
                true => match self.summary(progress).await? {
                    Some(summary) => (summary.place(0).0, preceding(&summary)),
                    None => (0, 0),
                },
                false if page.resume_offset() >= page.stream_end_offset() => break,
                false => (page.resume_offset(), earlier.saturating_add(page.count() as u64)),
            };
        }
        Ok(false)
    }
}

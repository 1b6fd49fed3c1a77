//! Reads an aggregate's next page: from its beginning, from a summary, or after the state so far.
//!
//! Invariant: the state reflects every removal up to the progress's `position`. The database
//! checks that in each read, and the position then advances to that of the read.

use kimberlite_wire::constant::{
    AGGREGATE_DECIDE, AGGREGATE_MAX_ATTEMPTS, AGGREGATE_REPEATED, AGGREGATE_RESET,
    AGGREGATE_SKIP_REMOVED, AGGREGATE_SKIPPED, AGGREGATE_STARTED, AGGREGATE_UNCHECKED,
};
use kimberlite_wire::{Error, ErrorCode, ErrorReason, Value};

use super::calls::Calls;
use super::command::Command;
use super::numbering::{History, history, preceding};
use super::page_view::PageView;
use super::progress::Progress;
use crate::read::options::ReadOptions;

/// Finds an event id among the events before a snapshot or a summary.
const REQUEST_QUERY: &str = "SELECT position FROM _events WHERE stream = ? AND event_id = ?";

fn invalidates_snapshot(error: &Error) -> bool {
    matches!(
        error.code,
        ErrorCode::OffsetOutOfRange | ErrorCode::StreamNotFound | ErrorCode::Removed
    )
}

fn changed() -> Error {
    Error::new(ErrorCode::Removed, "events were removed while the aggregate was loading")
        .with_reason(ErrorReason::HistoryChanged)
}

impl<C: Calls> Command<'_, C> {
    pub(super) async fn load(&self, mut progress: Progress) -> Result<(C::Page, Progress), Error> {
        // Even a snapshot that is no longer valid shows that the subject had this event.
        let known_offset = (progress.event_count > 0).then_some(progress.last_offset);
        let from_beginning = |progress: Progress, flags: u32| {
            let restarted = progress.restarted();
            Progress {
                flags: restarted.flags | flags | AGGREGATE_STARTED | AGGREGATE_RESET,
                ..restarted
            }
        };
        if !progress.has(AGGREGATE_STARTED) {
            if let Some((page, resumed)) = self.resume(progress).await? {
                return self.finish_page(page, resumed).await;
            }
            progress = from_beginning(progress, 0);
        }
        loop {
            let read = match progress.event_count {
                0 => self.first_page(progress, known_offset).await,
                _ => self.next_page(progress).await,
            };
            match read {
                Ok((page, progress)) => return self.finish_page(page, progress).await,
                Err(error) if error.reason() == ErrorReason::HistoryChanged => {
                    progress.conflicts = progress.conflicts.saturating_add(1);
                    if progress.conflicts
                        >= progress.max_attempts.max(AGGREGATE_MAX_ATTEMPTS.into())
                    {
                        return Err(error);
                    }
                    // A history with gaps looks changed after any erasure, and must still load.
                    let skips = progress.has(AGGREGATE_SKIP_REMOVED);
                    progress =
                        from_beginning(progress, if skips { AGGREGATE_UNCHECKED } else { 0 });
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the page after a snapshot, unless a removal or a restore may have affected it.
    async fn resume(&self, saved: Progress) -> Result<Option<(C::Page, Progress)>, Error> {
        let (offset, time) = (saved.last_offset, saved.last_timestamp_ns);
        if time == 0 || saved.event_count == 0 {
            // Without a last event, nothing identifies the history.
            return Ok(None);
        }
        let read = ReadOptions::backwards().max_events(1).skip_expired(true);
        let read = read.before_offset(saved.end_offset());
        // The snapshot may come from an aggregate that skips removed events.
        let is_strict = !saved.has(AGGREGATE_SKIP_REMOVED);
        let last = match self.read(saved, read.whole_history(is_strict)).await {
            Ok(page) if page.count() > 0 && page.place(0) == (offset, time) => page,
            Err(error) if !invalidates_snapshot(&error) => return Err(error),
            _ => return Ok(None),
        };
        let has_skipped = || history(&last, saved.event_count - 1) == History::Incomplete;
        if is_strict && self.scope.subject.is_some() && has_skipped() {
            return Ok(None);
        }
        // The snapshot's own position may belong to a history that a restore has replaced.
        let (position, _) = self.source(&last, 0).await?;
        if (1..position).contains(&self.as_of()) {
            return Ok(None);
        }
        let flags = saved.flags | AGGREGATE_STARTED;
        let mut progress = Progress { flags, position, resume_offset: saved.end_offset(), ..saved };
        self.find_earlier_request(&mut progress, &last).await?;
        match self.next_page(progress).await {
            Err(error) if error.code == ErrorCode::Removed => Ok(None),
            read => read.map(Some),
        }
    }

    async fn next_page(&self, mut progress: Progress) -> Result<(C::Page, Progress), Error> {
        let is_checked = !progress.has(AGGREGATE_UNCHECKED);
        let read = match is_checked {
            true => {
                ReadOptions::from_offset(progress.end_offset()).history_position(progress.position)
            }
            false => ReadOptions::from_offset(progress.resume_offset),
        };
        let page = self
            .read(progress, read.as_of(self.as_of()))
            .await
            .map_err(|error| if error.code == ErrorCode::Removed { changed() } else { error })?;
        if is_checked {
            progress.position = page.position();
        }
        self.check_page(&page, progress, false).await?;
        Ok((page, progress))
    }

    async fn first_page(
        &self,
        mut progress: Progress,
        known_offset: Option<u64>,
    ) -> Result<(C::Page, Progress), Error> {
        let read = async {
            match self.summary(progress).await? {
                Some(summary) => self.page_from_summary(&mut progress, &summary).await,
                None => self.oldest_page(progress, known_offset).await,
            }
        };
        let page = match (read.await, self.scope.created_class()) {
            (Err(error), Some(class)) if error.code == ErrorCode::StreamNotFound => {
                // Without a grant, an existing stream looks missing and would load as empty.
                if error.value & (1 << class.number()) != 0 {
                    let stream = self.scope.stream;
                    let detail = format!("loading stream {stream} needs a read grant for it");
                    return Err(Error::new(ErrorCode::PermissionDenied, detail));
                }
                C::Page::empty()?
            }
            (page, _) => page?,
        };
        progress.position = page.position();
        Ok((page, progress))
    }

    /// Reads from an offset, and lets the database reject a history with an erased event.
    async fn read_whole(&self, progress: Progress, read: ReadOptions) -> Result<C::Page, Error> {
        // A read of a whole stream from its beginning returns its erased events.
        let is_partial = self.scope.subject.is_some() || read.from_offset > 0;
        let is_strict = !progress.has(AGGREGATE_SKIP_REMOVED | AGGREGATE_UNCHECKED);
        let read = read.whole_history(is_partial && is_strict).as_of(self.as_of());
        self.read(progress, read).await.map_err(|error| match error.reason() {
            ErrorReason::EventErased => self.removed("an event of the aggregate", false),
            _ => error,
        })
    }

    async fn page_from_summary(
        &self,
        progress: &mut Progress,
        summary: &C::Page,
    ) -> Result<C::Page, Error> {
        let (offset, _) = summary.place(0);
        let first =
            |page: &C::Page| (page.place(0), page.attributes(0).event_type.map(String::from));
        let page = match self.read_whole(*progress, ReadOptions::from_offset(offset)).await {
            Ok(page) if page.count() > 0 && first(&page) == first(summary) => page,
            Err(error) if error.reason() != ErrorReason::EventsExpired => return Err(error),
            _ => return Err(changed()),
        };
        progress.event_count = if self.scope.subject.is_some() { preceding(&page) } else { offset };
        self.check_page(&page, *progress, false).await?;
        self.find_earlier_request(progress, summary).await?;
        Ok(page)
    }

    async fn oldest_page(
        &self,
        progress: Progress,
        known_offset: Option<u64>,
    ) -> Result<C::Page, Error> {
        let expired = match self.read_whole(progress, ReadOptions::default()).await {
            Ok(page) => return self.check_page(&page, progress, false).await.map(|()| page),
            Err(e)
                if self.scope.subject.is_some()
                    && e.reason() == ErrorReason::EventsExpired
                    && known_offset.is_none_or(|offset| offset >= e.value) =>
            {
                e
            }
            Err(error) => return Err(error),
        };
        // The subject's numbers tell whether any of the expired events were its own.
        let retained = ReadOptions::default().skip_expired(true);
        let page = self.read_whole(progress, retained.clone()).await?;
        let later = match page.count() == 0 && self.as_of() != 0 {
            true => Some(self.read(progress, retained).await?),
            false => None,
        };
        let oldest = later.as_ref().unwrap_or(&page);
        if oldest.count() > 0 && history(oldest, 0) == History::Unnumbered {
            return Err(expired);
        }
        self.check_page(oldest, progress, true).await?;
        Ok(page)
    }

    async fn check_page(
        &self,
        page: &C::Page,
        progress: Progress,
        has_expired: bool,
    ) -> Result<(), Error> {
        match progress.has(AGGREGATE_SKIP_REMOVED) {
            true => Ok(()),
            false => self.reject_removals(page, progress.event_count, has_expired).await,
        }
    }

    /// Adds a page to the progress, and ends the load with the last one.
    async fn finish_page(
        &self,
        page: C::Page,
        mut progress: Progress,
    ) -> Result<(C::Page, Progress), Error> {
        if !progress.has(AGGREGATE_REPEATED) {
            let first_id = self.first_id();
            let has_id = |at: &usize| page.attributes(*at).event_id == first_id.as_deref();
            progress.commit_position =
                if self.as_of() == 0 { page.position() } else { self.as_of() };
            if let Some(index) = first_id.as_ref().and_then(|_| (0..page.count()).find(has_id)) {
                progress.flags |= AGGREGATE_REPEATED;
                progress.commit_position = self.source(&page, index).await?.0;
            }
        }
        if let Some(last) = page.count().checked_sub(1) {
            (progress.last_offset, progress.last_timestamp_ns) = page.place(last);
        }
        progress.resume_offset = page.resume_offset();
        progress.event_count = progress.event_count.saturating_add(page.count() as u64);
        if page.resume_offset() < page.stream_end_offset() {
            return Ok((page, progress));
        }
        let version = progress.version();
        if let Some(expected) = self.scope.append.expected_offset
            && expected != version
            && !progress.has(AGGREGATE_REPEATED)
        {
            let detail = format!(
                "the expected version is {expected}, but the aggregate has version {version}; load \
                 it again"
            );
            let error = Error::new(ErrorCode::OffsetMismatch, detail);
            return Err(error.with_value(version).without_effect());
        }
        // A transaction makes no reads, so the load before it looks for a gap.
        let has_gap = self.as_of() != 0 && self.has_gap(progress).await?;
        progress.flags |= AGGREGATE_DECIDE | if has_gap { AGGREGATE_SKIPPED } else { 0 };
        Ok((page, progress))
    }

    /// The id of the command's first event.
    fn first_id(&self) -> Option<String> {
        self.scope.request_id().map(|request_id| format!("{request_id}/0"))
    }

    /// Looks for the command's events up to the event in `start`, which the load does not read.
    async fn find_earlier_request(
        &self,
        progress: &mut Progress,
        start: &C::Page,
    ) -> Result<(), Error> {
        let Some(first_id) = self.first_id() else { return Ok(()) };
        let (start, stream) = self.source(start, 0).await?;
        let params = [stream, first_id].into_iter().chain(self.scope.subject.map(String::from));
        // Without the subject, the audit trail would record an access to every subject.
        let of_subject = if self.scope.subject.is_some() { " AND subject = ?" } else { "" };
        let sql = format!("{REQUEST_QUERY}{of_subject} LIMIT 1");
        let found = self.calls.query(&sql, &Vec::from_iter(params.map(Value::String))).await?;
        if let Some(position) = found.first.filter(|position| *position <= start) {
            progress.flags |= AGGREGATE_REPEATED;
            progress.commit_position = position;
        }
        Ok(())
    }

    /// Returns the position of a page's event, and the name of its stream.
    async fn source(&self, page: &C::Page, index: usize) -> Result<(u64, String), Error> {
        let owned = |(position, stream): (u64, &str)| (position, stream.to_owned());
        if let Some(source) = page.source(index) {
            return Ok(owned(source));
        }
        // An SDK's public read has no empty filter, but a backwards read has sources too.
        let mut read = ReadOptions::backwards().max_events(1);
        read.before_offset = Some(page.place(index).0.saturating_add(1));
        let source = self.calls.read(&read).await?.source(0).map(owned);
        source.ok_or_else(|| Error::invalid("a backwards read returned no event with a position"))
    }
}

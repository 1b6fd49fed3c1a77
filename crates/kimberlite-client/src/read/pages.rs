//! Reads a stream page by page.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_wire::Error;

use super::fetch::fetch_page;
use super::options::ReadOptions;
use super::page::Page;
use super::read_ahead::{self, ReadAhead};
use crate::backend::Backend;
use crate::config::CallOptions;
use crate::filter::EventFilter;
use crate::types::StreamId;

/// Reads a stream to its end, one page after the other. Each page is a read of its own, so the
/// memory does not grow with the stream: it is that of one page, or of two while the next one is
/// read ahead.
#[derive(Debug)]
pub struct Pages {
    backend: Arc<Backend>,
    stream: StreamId,
    /// Selects the next page.
    next: ReadOptions,
    options: CallOptions,
    ended: bool,
    read_ahead: Option<ReadAhead>,
    /// When the caller got the last page.
    returned_at: Option<Instant>,
}

impl Pages {
    pub(crate) fn new(backend: Arc<Backend>, stream: StreamId, next: ReadOptions) -> Pages {
        Pages {
            backend,
            stream,
            next,
            options: CallOptions::default(),
            ended: false,
            read_ahead: None,
            returned_at: None,
        }
    }

    /// Sets the options of each read.
    pub fn with_options(mut self, options: CallOptions) -> Pages {
        self.options = options;
        self
    }

    /// Reads only the events that pass a filter.
    pub fn with_filter(mut self, filter: EventFilter) -> Pages {
        (self.next.filter, self.read_ahead) = (Some(filter), None);
        self
    }

    /// The offset at which the next page begins; when reading backwards, its `before_offset`.
    pub fn next_offset(&self) -> u64 {
        match self.next.backwards {
            true => self.next.before_offset.unwrap_or(u64::MAX),
            false => self.next.from_offset,
        }
    }

    /// The next page; `None` at the end of the stream and from then on. After an error, the next
    /// call reads the same page again.
    pub async fn next(&mut self) -> Result<Option<Page>, Error> {
        if self.ended {
            return Ok(None);
        }
        if self.next.max_events == 0 {
            return Err(Error::invalid("page_events is 0; it must be at least 1"));
        }
        self.backend.closed().check()?;
        let worked = self.returned_at.take().map(|at| at.elapsed());
        let page = self.read().await?;
        match self.next.backwards {
            true => self.next.before_offset = Some(page.resume_offset()),
            false => self.next.from_offset = page.resume_offset(),
        }
        self.continue_check(&page);
        (self.ended, self.next.last_timestamp_ns) = (page.is_empty(), 0);
        // A page that reaches the end is not followed by a read-ahead: events may come until the
        // next call, which must return them.
        if let Some(worked) = worked
            && page.resume_offset() < page.stream_end_offset()
            && self.next.is_plain()
        {
            let Pages { backend, stream, next, options, .. } = &*self;
            self.read_ahead = ReadAhead::start(backend, *stream, next, options, &page, worked);
        }
        self.returned_at = read_ahead::now();
        Ok((!self.ended).then_some(page))
    }

    /// Makes the next read check that the history so far is unchanged, if this one had a check.
    fn continue_check(&mut self, page: &Page) {
        let next = &mut self.next;
        if next.backwards || !(next.whole_history || next.history_position != 0) {
            return;
        }
        (next.whole_history, next.history_position) = (false, page.position());
        let has_subjects = next.filter.as_ref().is_some_and(|filter| !filter.subjects.is_empty());
        if let Some(last) = page.origin_columns().offsets().last().filter(|_| has_subjects) {
            next.from_offset = last + 1;
        }
    }

    /// The page that was read ahead, else a new one, within one deadline.
    async fn read(&mut self) -> Result<Page, Error> {
        self.backend.process().check()?;
        let mut options = self.options;
        if let Some(read_ahead) = &mut self.read_ahead {
            let timeout = Duration::from_millis(self.backend.timeout_ms(&options)?);
            let started = Instant::now();
            // It is kept until its page arrives, so that a cancelled call loses nothing.
            let page = read_ahead.page(timeout).await;
            self.read_ahead = None;
            if let Some(page) = page {
                return Ok(page);
            }
            let left = timeout.saturating_sub(started.elapsed()).as_millis();
            options.timeout_ms = Some(u64::try_from(left).unwrap_or(u64::MAX).max(1));
        }
        fetch_page(&self.backend, self.stream, &self.next, &options).await
    }

    /// Ends the iteration.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn end(&mut self) {
        self.ended = true;
        self.read_ahead = None;
    }
}

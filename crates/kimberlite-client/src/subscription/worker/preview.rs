//! Adds the feed's following events to a job's page, so that a consumer decodes many at once.
//!
//! A preview grants nothing. The scheduler still starts a job for each of its events, and the
//! consumer discards those for which it does not.

use std::ops::Range;

use crate::read::page::Page;

const MAX_EVENTS: usize = 256;
/// The limit of the data after the job's event. In some SDKs, each event keeps its page alive.
const MAX_BYTES: u32 = 64 << 10;

#[derive(Default)]
pub(super) struct Preview {
    /// The indexes in the feed's page of the consumer's events, while it may continue with them.
    pub(super) events: Option<Range<usize>>,
    /// How often the consumer has asked for another event since the last page. The next page has at
    /// most twice as many, so a consumer that never asks gets no preview, and little is discarded
    /// while failures or replays keep interrupting the feed.
    requests: usize,
}

impl Preview {
    pub(super) fn count_request(&mut self) {
        self.requests = self.requests.saturating_add(1);
    }

    /// Returns the page for a job, given the indexes of its events in the feed's page.
    pub(super) fn page_for(&mut self, feed: &Page, job: &[usize]) -> Page {
        let requests = std::mem::take(&mut self.requests);
        if requests == 0 {
            return feed.select(job);
        }
        debug_assert_eq!(job.len(), 1, "a batch has no preview");
        let first = job[0];
        let ends = &feed.ends()[first..];
        let fitting = ends.partition_point(|end| end - ends[0] <= MAX_BYTES);
        let count = fitting.min(requests.saturating_mul(2)).min(MAX_EVENTS);
        self.events = Some(first..first + count);
        feed.select(&Vec::from_iter(first..first + count))
    }
}

//! The rules of aggregates: whether a state is still valid, and when a command decides again.
//!
//! An SDK calls [`step`] in a loop, and passes back the [`Progress`] that the last step returned.
//! The SDK only keeps the state, converts events, and calls `evolve` and `decide`.

mod calls;
mod numbering;
mod page_view;
pub(crate) mod relay;

use std::pin::pin;
use std::task::Poll;

use kimberlite_wire::block::content_hash;
use kimberlite_wire::constant::{
    AGGREGATE_COMMITTED, AGGREGATE_DECIDE, AGGREGATE_MAX_ATTEMPTS, AGGREGATE_REPEATED,
    AGGREGATE_RESET, AGGREGATE_SKIP_REMOVED, AGGREGATE_STARTED,
};
use kimberlite_wire::system_event_type::{ERASED, PLACEHOLDER};
use kimberlite_wire::{
    Error, ErrorCode, ErrorReason, EventBatch, EventFilter, SubjectCondition, Value,
};

use self::calls::{Calls, DirectCalls, Found};
use self::numbering::{History, history};
use self::page_view::PageView;
use crate::append_options::{AppendOptions, check_request_id};
use crate::cancellation::{Stop, cancelled};
use crate::client::Client;
use crate::config::CallOptions;
use crate::read::options::ReadOptions;
use crate::read::page::Page;
use crate::types::StreamRef;

/// The longest pause after the first conflict, the second and so on; the last value repeats. The
/// actual pause is uniformly random, so that competing commands stop colliding.
const BACKOFF_MS: [u64; 6] = [0, 2, 4, 8, 16, 32];

/// Finds a removal that affects a snapshot. It also compares times, because positions can repeat
/// after a restore.
const REMOVALS_QUERY: &str = "SELECT 1 FROM _removals WHERE (position > ? OR timestamp_ns >= ?) \
    AND first_offset < ? AND (stream_id = ? OR stream = ? COLLATE NOCASE) LIMIT 1";

/// Finds an event id among the events that a snapshot reflects.
const REQUEST_QUERY: &str = "SELECT 1 FROM _events WHERE stream = ? AND event_id = ? LIMIT 1";

/// The events that a state is derived from.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The stream of the events.
    pub stream: &'a StreamRef,
    /// Their subject, or `None` for the whole stream.
    pub subject: Option<&'a str>,
    /// The options of the append. Only `create_stream`, `traceparent` and `request_id` may be set.
    pub append: &'a AppendOptions,
}

/// How far a command has come. The five fields from `resume_offset` on are those of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// A combination of the `AGGREGATE_*` flags.
    pub flags: u32,
    /// How often the command may decide; 0 for the default.
    pub max_attempts: u64,
    /// The number of appends that have conflicted.
    pub conflicts: u64,
    /// The offset at which the next read continues.
    pub resume_offset: u64,
    /// The position up to which the state reflects removals.
    pub position: u64,
    /// The number of events that the state reflects, including ignored ones.
    pub event_count: u64,
    /// The offset of the last of those events, or 0.
    pub last_offset: u64,
    /// The commit time of that event, which identifies it after a restore.
    pub last_timestamp_ns: u64,
    /// The position of the command's events, even of a repeated one. Without any, that of its read.
    pub commit_position: u64,
}

/// Bindings pass the fields as numbers, in their order.
impl From<[u64; 9]> for Progress {
    fn from(numbers: [u64; 9]) -> Progress {
        Progress {
            flags: numbers[0] as u32,
            max_attempts: numbers[1],
            conflicts: numbers[2],
            resume_offset: numbers[3],
            position: numbers[4],
            event_count: numbers[5],
            last_offset: numbers[6],
            last_timestamp_ns: numbers[7],
            commit_position: numbers[8],
        }
    }
}

impl From<Progress> for [u64; 9] {
    fn from(progress: Progress) -> [u64; 9] {
        let Progress { flags, max_attempts, conflicts, resume_offset, position, .. } = progress;
        let Progress { event_count, last_offset, last_timestamp_ns: time, .. } = progress;
        let (flags, commit) = (flags.into(), progress.commit_position);
        [
            flags,
            max_attempts,
            conflicts,
            resume_offset,
            position,
            event_count,
            last_offset,
            time,
            commit,
        ]
    }
}

impl Progress {
    fn has(self, flag: u32) -> bool {
        self.flags & flag != 0
    }

    /// Returns the progress of the same command before its first read.
    fn restarted(self) -> Progress {
        let Progress { flags, max_attempts, conflicts, .. } = self;
        let flags = flags & AGGREGATE_SKIP_REMOVED;
        Progress { flags, max_attempts, conflicts, ..Progress::default() }
    }
}

/// Reads the next page of a command or, with `events`, appends its decision and returns an empty
/// page. The flags of the new progress tell the caller what to do, in this order:
///
/// 1. With `AGGREGATE_RESET`, replace the state with the initial one.
/// 2. Apply the page to the state.
/// 3. With `AGGREGATE_COMMITTED`, apply the appended events; the command is complete. With
///    `AGGREGATE_DECIDE`, decide, and pass any events to the next step, but if
///    `AGGREGATE_REPEATED` is set too, the command is complete. Otherwise, take the next step
///    without events.
pub async fn step(
    client: &Client,
    stop: &Stop,
    scope: Scope<'_>,
    progress: Progress,
    events: Option<EventBatch>,
    options: &CallOptions,
) -> Result<(Page, Progress), Error> {
    let calls = DirectCalls { client, stop, scope, options };
    step_with(&Command { calls, stop, scope }, progress, events).await
}

async fn step_with<C: Calls>(
    command: &Command<'_, C>,
    mut progress: Progress,
    events: Option<C::Events>,
) -> Result<(C::Page, Progress), Error> {
    let scope = command.scope;
    if scope.subject == Some("") {
        return Err(Error::invalid("subject must be non-empty; omit it to load the whole stream"));
    }
    let AppendOptions { expected_offset, key, idempotent, read_position, .. } = *scope.append;
    if (expected_offset, key, idempotent, read_position) != (None, None, false, 0)
        || !scope.append.conditions.is_empty()
    {
        return Err(Error::invalid(
            "an aggregate's options are create_stream, traceparent and request_id",
        ));
    }
    scope.append.request_id.as_deref().map_or(Ok(()), check_request_id)?;
    if events.is_some() && (!progress.has(AGGREGATE_DECIDE) || progress.has(AGGREGATE_REPEATED)) {
        return Err(Error::invalid(
            "events require an aggregate with the flag AGGREGATE_DECIDE, and without AGGREGATE_REPEATED",
        ));
    }
    progress.flags &= AGGREGATE_SKIP_REMOVED | AGGREGATE_STARTED | AGGREGATE_REPEATED;
    match events {
        Some(events) => {
            let progress = command.append(progress, events).await?;
            Ok((C::Page::empty()?, progress))
        }
        None => unless_stopped(command.stop, command.load(progress)).await,
    }
}

async fn unless_stopped<T>(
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

struct Command<'a, C> {
    calls: C,
    stop: &'a Stop,
    scope: Scope<'a>,
}

impl<C: Calls> Command<'_, C> {
    fn creates_stream(&self) -> bool {
        self.scope.append.create_stream.is_some() && matches!(self.scope.stream, StreamRef::Name(_))
    }

    async fn read(&self, progress: Progress, range: ReadOptions) -> Result<C::Page, Error> {
        let mut read = range;
        read.skip_expired |= progress.has(AGGREGATE_SKIP_REMOVED);
        // With any filter, the page has positions, which a repeated command returns.
        let all = self.scope.append.request_id.as_ref().map(|_| EventFilter::default());
        read.filter =
            self.scope.subject.map(|subject| EventFilter::default().subject(subject)).or(all);
        self.calls.read(&read).await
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

    /// The command's request id within its stream. Commands on several subjects may share one.
    fn request_id(&self) -> Option<String> {
        let request_id = self.scope.append.request_id.as_ref()?;
        let Some(subject) = self.scope.subject else { return Some(request_id.clone()) };
        let hash = content_hash(format!("{request_id}\0{subject}").as_bytes());
        Some(format!("{request_id}/{:016x}", u64::from_be_bytes(hash.as_chunks().0[0])))
    }

    /// Runs [`REMOVALS_QUERY`] with a position, a time and an offset.
    async fn removals(&self, bounds: [u64; 3]) -> Result<Found, Error> {
        let (id, name) = match self.scope.stream {
            StreamRef::Id(id) => (id.0, String::new()),
            StreamRef::Name(name) => (0, name.clone()),
        };
        let mut params =
            Vec::from_iter(bounds.into_iter().chain([id]).map(|n| Value::Int64(n as i64)));
        params.push(Value::String(name));
        self.calls.query(REMOVALS_QUERY, &params).await
    }

    /// Whether the stream of a page's first event has the first event of this command.
    async fn is_stored(&self, page: &C::Page) -> Result<bool, Error> {
        let Some(request_id) = self.request_id() else { return Ok(false) };
        let first_id = format!("{request_id}/0");
        let (_, stream) = self.source(page, 0).await?;
        // The id includes the subject's hash. A condition on the subject would read its history.
        let params = [stream, first_id].map(Value::String);
        Ok(self.calls.query(REQUEST_QUERY, &params).await?.has_rows)
    }

    /// Returns the progress after a snapshot, unless a removal or a restore may have affected it.
    async fn resume(&self, saved: Progress) -> Result<Option<Progress>, Error> {
        let (offset, time) = (saved.last_offset, saved.last_timestamp_ns);
        if time == 0 {
            // Without a last event, nothing identifies the history.
            return Ok(None);
        }
        let removals = self.removals([saved.position, time, saved.resume_offset]).await?;
        let is_valid = !removals.has_rows
            && match self.read(saved, ReadOptions::from_offset(offset).max_events(1)).await {
                Ok(page) => {
                    page.count() > 0
                        && page.place(0) == (offset, time)
                        && !self.is_stored(&page).await?
                }
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => false,
                Err(error) if error.code == ErrorCode::StreamNotFound => false,
                Err(error) => return Err(error),
            };
        // Only the history up to the last event is known to be unchanged.
        let position = removals.position;
        Ok(is_valid.then(|| Progress { position, resume_offset: offset + 1, ..saved }))
    }

    async fn load(&self, mut progress: Progress) -> Result<(C::Page, Progress), Error> {
        // Even a snapshot that is no longer valid shows that the subject had this event.
        let known_offset = (progress.event_count > 0).then_some(progress.last_offset);
        if !progress.has(AGGREGATE_STARTED) {
            let resumed = self.resume(progress).await?;
            progress = resumed.unwrap_or(progress.restarted());
            progress.flags |= AGGREGATE_STARTED | resumed.map_or(AGGREGATE_RESET, |_| 0);
        }
        let is_first = progress.resume_offset == 0;
        let (range, mut has_expired) = (ReadOptions::from_offset(progress.resume_offset), false);
        let page = match self.read(progress, range.clone()).await {
            Err(e) if is_first && self.creates_stream() && e.code == ErrorCode::StreamNotFound => {
                C::Page::empty()
            }
            // The subject's numbers tell whether any of the expired events were its own.
            Err(e)
                if is_first
                    && self.scope.subject.is_some()
                    && e.reason() == ErrorReason::EventsExpired
                    && known_offset.is_none_or(|offset| offset >= e.value) =>
            {
                has_expired = true;
                let page = self.read(progress, range.skip_expired(true)).await?;
                if page.count() > 0 && history(&page, 0) == History::Unnumbered {
                    Err(e)
                } else {
                    Ok(page)
                }
            }
            page => page,
        }?;
        if !progress.has(AGGREGATE_SKIP_REMOVED) {
            self.reject_removals(&page, progress.event_count, has_expired).await?;
        }
        if !progress.has(AGGREGATE_REPEATED) {
            let first_id = self.request_id().map(|request_id| format!("{request_id}/0"));
            let has_id = |at: &usize| page.attributes(*at).event_id == first_id.as_deref();
            progress.commit_position = page.position();
            if let Some(index) = first_id.as_ref().and_then(|_| (0..page.count()).find(has_id)) {
                progress.flags |= AGGREGATE_REPEATED;
                progress.commit_position = self.source(&page, index).await?.0;
            }
        }
        // A later page's position would hide an erasure of events that are already applied.
        if is_first {
            progress.position = page.position();
        }
        if let Some(last) = page.count().checked_sub(1) {
            (progress.last_offset, progress.last_timestamp_ns) = page.place(last);
        }
        progress.resume_offset = page.resume_offset();
        progress.event_count = progress.event_count.saturating_add(page.count() as u64);
        if page.resume_offset() >= page.stream_end_offset() {
            progress.flags |= AGGREGATE_DECIDE;
        }
        Ok((page, progress))
    }

    async fn reject_removals(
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
                if !self.removals([0, 0, end]).await?.has_rows =>
            {
                return Ok(());
            }
            (_, Some(History::Incomplete | History::PerhapsIncomplete)) => {
                format!("an event of the subject before offset {end}")
            }
            _ => return Ok(()),
        };
        let (stream, verb) = (
            self.scope.stream,
            if has_expired { "has expired or was erased" } else { "was erased" },
        );
        let detail = format!(
            "{removed} of stream {stream} {verb}. Set skip_removed to use the remaining events."
        );
        let error = Error::new(ErrorCode::Removed, detail);
        Err(if has_expired { error.with_reason(ErrorReason::EventsExpired) } else { error })
    }

    /// Whether a subject's command has skipped removed events. The last event usually tells.
    async fn has_gap(&self, progress: Progress) -> Result<bool, Error> {
        if !progress.has(AGGREGATE_SKIP_REMOVED) || progress.event_count == 0 {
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
                true => (0, 0),
                false if page.resume_offset() >= page.stream_end_offset() => break,
                false => (page.resume_offset(), earlier.saturating_add(page.count() as u64)),
            };
        }
        Ok(false)
    }

    async fn append(&self, mut progress: Progress, events: C::Events) -> Result<Progress, Error> {
        let mut append = self.scope.append.clone();
        append.read_position = progress.position;
        append.create_stream = append.create_stream.filter(|_| self.creates_stream());
        append.request_id = self.request_id();
        let mut earlier = progress.event_count;
        if let Some(subject) = self.scope.subject {
            // A number that matched the remaining events would hide the gap from other commands.
            let has_gap = unless_stopped(self.stop, self.has_gap(progress)).await?;
            earlier = earlier.saturating_add(has_gap.into());
            append.conditions.push(SubjectCondition::new(subject, progress.resume_offset));
        } else {
            append.expected_offset = Some(progress.resume_offset);
        }
        let appended = match self.calls.append(events, earlier, append).await {
            // A concurrent command with the same id came first, and the next read finds it.
            Ok(result) if result.repeated == Some(true) => {
                let error =
                    Error::new(ErrorCode::EventIdConflict, "an earlier event has the request id");
                return self.prepare_retry(progress, error).await;
            }
            Ok(result) => result.appended,
            Err(error) => return self.prepare_retry(progress, error).await,
        };
        progress.flags |= AGGREGATE_COMMITTED;
        progress.resume_offset = appended.first_offset.saturating_add(appended.count.into());
        progress.event_count = progress.event_count.saturating_add(appended.count.into());
        progress.last_offset = progress.resume_offset.saturating_sub(1);
        (progress.last_timestamp_ns, progress.commit_position) =
            (appended.timestamp_ns, appended.position);
        Ok(progress)
    }

    /// Pauses after a conflict. Any other error ends the command, because its events may have
    /// committed.
    async fn prepare_retry(&self, mut progress: Progress, error: Error) -> Result<Progress, Error> {
        let longest_ms = longest_pause_ms(progress.conflicts);
        progress.conflicts = progress.conflicts.saturating_add(1);
        let max_attempts = match progress.max_attempts {
            0 => AGGREGATE_MAX_ATTEMPTS.into(),
            given => given,
        };
        let is_conflict = matches!(error.code, ErrorCode::OffsetMismatch | ErrorCode::Removed)
            || (error.code == ErrorCode::EventIdConflict
                && error.reason() != ErrorReason::ErasedEventId);
        if !is_conflict || progress.conflicts >= max_attempts {
            return Err(error);
        }
        unless_stopped(self.stop, self.calls.pause(longest_ms)).await?;
        // After REMOVED, the state may include erased events.
        Ok(if error.code == ErrorCode::Removed { progress.restarted() } else { progress })
    }
}

fn longest_pause_ms(earlier_conflicts: u64) -> u64 {
    BACKOFF_MS[earlier_conflicts.min(BACKOFF_MS.len() as u64 - 1) as usize]
}

#[cfg(test)]
mod tests {
    /// The first retry is immediate, and later pauses vary up to a limit that grows.
    #[test]
    fn pauses_are_random_and_bounded() {
        for (conflicts, longest_ms) in [(0, 0), (1, 2), (4, 16), (u64::MAX, 32)] {
            let pause = || super::calls::random_pause(super::longest_pause_ms(conflicts));
            let pauses = Vec::from_iter((0..2_000).map(|_| pause().as_millis()));
            assert_eq!((pauses.iter().min(), pauses.iter().max()), (Some(&0), Some(&longest_ms)));
        }
    }
}

//! openraft's view of the log: new entries from the tail, old ones from the segments.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use kimberlite_log::{Compactor, Entries, LogEntry, LogReader, Redactor};
use kimberlite_wire::Error;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::tail::{Tail, entry_zero};
use super::writer::{LogCommand, stopped};
use crate::environment::{Environment, run_blocking};
use crate::types::{
    LogId, RaftLogEntry, RaftTypes, RaftVote, entry_bytes, from_raft_vote, log_id, to_raft_vote,
};

/// A message takes no more entries once it has this many bytes.
pub(crate) const MESSAGE_BYTES: usize = 1 << 20;
/// How fast a busy leader sends old entries.
const BUSY_BYTES_PER_MS: u64 = 40_000;

/// Asks for entries from another member, because this one cannot read them.
pub(crate) struct UnreadableEntries {
    pub indexes: Range<u64>,
    pub reply: oneshot::Sender<Result<Vec<LogEntry>, Error>>,
}

pub(crate) struct LogStore {
    pub tail: Arc<Tail>,
    pub commands: mpsc::UnboundedSender<LogCommand>,
    pub reader: LogReader,
    pub redactor: Arc<Redactor>,
    pub compactor: Arc<Compactor>,
    pub environment: Arc<dyn Environment>,
    /// The last entry of each term, when the log was opened.
    pub term_ends: Arc<[LogId]>,
    pub unreadable: mpsc::UnboundedSender<UnreadableEntries>,
    /// The pause before entries that could not be read are tried again.
    pub unreadable_pause: Duration,
    /// Where the last read from the segments has ended, with the entries that it can still give.
    /// Finding an entry anew reads its segment up to it.
    pub cursor: Option<(Range<u64>, Entries)>,
    /// How far the log was compacted when the cursor filled its buffer.
    pub cursor_compacted: u64,
    /// The last index and the tail's added bytes, as of the last message.
    pub added: (u64, u64),
}

impl LogStore {
    /// The first entries of a range, until they have `max_bytes`; none beyond the log's end.
    async fn read(&mut self, wanted: Range<u64>, max_bytes: usize) -> Result<Vec<LogEntry>, Error> {
        if wanted.start == 0 && wanted.end > 0 {
            return Ok(vec![entry_zero()]);
        }
        let in_memory = {
            let tail = self.tail.lock();
            if wanted.start >= tail.first_index() || wanted.is_empty() {
                return Ok(take_bytes(tail.range(wanted).cloned(), max_bytes));
            }
            if std::mem::replace(&mut self.cursor_compacted, tail.compacted) != tail.compacted {
                self.cursor = None;
            }
            tail.first_index()
        };
        let cursor = self.cursor.take().filter(|(left, _)| left.start == wanted.start);
        let reader = self.reader.clone();
        let work = move || {
            let (left, mut entries) = match cursor {
                Some(cursor) => cursor,
                None => (wanted.start..in_memory, reader.entries(wanted.start..in_memory)?),
            };
            let mut failure = None;
            let next = entries.by_ref().take((wanted.end - wanted.start) as usize);
            let intact = next.map_while(|read| read.map_err(|error| failure = Some(error)).ok());
            let found = take_bytes(intact.map(|(entry, _)| entry), max_bytes);
            let left = left.start + found.len() as u64..left.end;
            match failure {
                Some(error) if found.is_empty() => Err(error),
                // This member may have the only intact copy of the entries before the damage.
                Some(_) => Ok((found, None)),
                None => Ok((found, (!left.is_empty()).then_some((left, entries)))),
            }
        };
        let (found, cursor) = run_blocking(&*self.environment, work).await??;
        self.cursor = cursor;
        Ok(found)
    }

    /// The entries for one message, from another member if they are unreadable here.
    async fn read_any_copy(&mut self, indexes: Range<u64>) -> Result<Vec<LogEntry>, Error> {
        let local = async {
            let entries = self.read(indexes.clone(), MESSAGE_BYTES).await?;
            self.redact(entries).await
        };
        let local = match local.await {
            Ok(entries) => return Ok(entries),
            Err(error) => error,
        };
        let (reply, fetched) = oneshot::channel();
        self.unreadable.send(UnreadableEntries { indexes, reply }).map_err(|_| stopped())?;
        let fetched = fetched.await.map_err(|_| stopped())?;
        let failed = |e: Error| Error::new(local.code, format!("{}; {}", local.detail, e.detail));
        self.redact(fetched.map_err(failed)?).await
    }

    /// Deletes the removed events that compaction has not reached, so that no member copies them.
    async fn redact(&self, mut entries: Vec<LogEntry>) -> Result<Vec<LogEntry>, Error> {
        // Entry 0 is on no disk, and is sent alone.
        let affected = 1..self.compactor.last_removal();
        if !entries.first().is_some_and(|first| affected.contains(&first.index)) {
            return Ok(entries);
        }
        let (redactor, compactor) = (self.redactor.clone(), self.compactor.clone());
        let work = move || redactor.redact(&mut entries, &compactor).map(|()| entries);
        run_blocking(&*self.environment, work).await?
    }

    /// Pauses before a message of old entries if clients have written since the last one. A member
    /// that is behind still gets twice their bytes, so that it catches up.
    async fn yield_to_clients(&mut self, start: u64) {
        let (is_old, added) = {
            let tail = self.tail.lock();
            (start < tail.first_index(), (tail.last().index, tail.added_bytes))
        };
        let (index, bytes) = std::mem::replace(&mut self.added, added);
        if is_old && added.0 > index + 1 {
            let spare = (MESSAGE_BYTES as u64).saturating_sub((added.1 - bytes) * 2);
            tokio::time::sleep(Duration::from_millis(spare / BUSY_BYTES_PER_MS)).await;
        }
    }

    /// Has the writer do something after all that came before, and waits until it is durable.
    async fn command(
        &self,
        command: impl FnOnce(oneshot::Sender<()>) -> LogCommand,
    ) -> io::Result<()> {
        let (sender, done) = oneshot::channel();
        self.commands.send(command(sender)).map_err(|_| self.ended())?;
        done.await.map_err(|_| self.ended())
    }

    fn ended(&self) -> io::Error {
        io::Error::other(self.tail.lock().ended.clone().unwrap_or_else(stopped))
    }
}

pub(crate) fn take_bytes(
    entries: impl Iterator<Item = LogEntry>,
    max_bytes: usize,
) -> Vec<LogEntry> {
    let (mut taken, mut bytes) = (Vec::new(), 0);
    for entry in entries {
        bytes += entry_bytes(&entry.draft);
        taken.push(entry);
        if bytes >= max_bytes {
            break;
        }
    }
    taken
}

impl RaftLogReader<RaftTypes> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<RaftLogEntry>> {
        let mut next = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let mut entries = Vec::new();
        while next < end {
            let part = self.read(next..end, usize::MAX).await.map_err(io::Error::other)?;
            next = part.last().map_or(end, |last| last.index + 1);
            entries.extend(part.into_iter().map(RaftLogEntry::from));
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<RaftLogEntry>> {
        self.yield_to_clients(start).await;
        match self.read_any_copy(start..end).await {
            Ok(entries) => Ok(entries.into_iter().map(RaftLogEntry::from).collect()),
            Err(error) => {
                // An error would stop this member, although only the one that is behind suffers.
                tracing::error!(%error, "cannot read the entries that another member lacks");
                tokio::time::sleep(self.unreadable_pause).await;
                Ok(Vec::new())
            }
        }
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        let vote = self.tail.lock().vote;
        Ok((vote.term > 0).then(|| to_raft_vote(vote)))
    }

    async fn get_key_log_ids(&mut self, _: RangeInclusive<LogId>) -> io::Result<Vec<LogId>> {
        // It is asked once, at the start, about the whole log.
        Ok(self.term_ends.to_vec())
    }
}

impl RaftLogStorage<RaftTypes> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        let tail = self.tail.lock();
        let last_log_id = Some(log_id(tail.last().term, tail.last().index));
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        LogStore {
            tail: self.tail.clone(),
            commands: self.commands.clone(),
            reader: self.reader.clone(),
            redactor: self.redactor.clone(),
            compactor: self.compactor.clone(),
            environment: self.environment.clone(),
            term_ends: self.term_ends.clone(),
            unreadable: self.unreadable.clone(),
            unreadable_pause: self.unreadable_pause,
            cursor: None,
            cursor_compacted: 0,
            added: (0, 0),
        }
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        let vote = from_raft_vote(vote);
        self.tail.lock().vote = vote;
        self.tail.lock().election_pace.begin_save();
        let started = Instant::now();
        let saved = self.command(|done| LogCommand::SaveVote(vote, done)).await;
        self.tail.lock().election_pace.end_save(started.elapsed(), vote.is_elected);
        saved
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftLogEntry> + Send,
    {
        let mut tail = self.tail.lock();
        let entries = entries.into_iter().map(|entry| tail.push(entry.into())).collect();
        drop(tail);
        self.commands.send(LogCommand::Append(entries, callback)).map_err(|_| self.ended())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let index = last.map_or(0, |last| last.index());
        self.tail.lock().cut_after(index);
        self.command(|done| LogCommand::CutAfter(index, done)).await
    }

    async fn purge(&mut self, _: LogId) -> io::Result<()> {
        Err(io::Error::other("the log is never purged"))
    }
}

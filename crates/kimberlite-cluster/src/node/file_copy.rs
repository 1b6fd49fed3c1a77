//! Catches up by copying another member's files, which is much faster than replaying their entries.
//!
//! The member keeps its log and votes with it until the copy is complete. It is then restarted with
//! the files, and the leader continues after their last entry. Whenever a copy fails or is not
//! worth it, the member takes entries as usual. It also does so if the source replaces its files
//! faster than they are copied.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use kimberlite_log::{FileList, ListedFile, ReceivedFiles};
use kimberlite_wire::Error;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::copy_rounds::Rounds;
use super::state::{FileCopy, Node};
use crate::environment::{run_blocking, unavailable};
use crate::link::client::Link;
use crate::link::files::{FilePart, FileRequest, Laggard, Offer};
use crate::link::reply::Report;
use crate::link::request::{Addressee, Request};

/// So many files are copied at once, so that the network, both disks and validation overlap.
const CONCURRENT_FILES: usize = 8;
/// The pause after an attempt, in election timeouts.
const RETRY_TIMEOUTS: u32 = 2;
/// How long a source may prepare its files without progress, in election timeouts.
const PREPARATION_TIMEOUTS: u32 = 30;
/// How long a copy waits for its source before it starts again from another, in election timeouts.
const RESUME_TIMEOUTS: u32 = 300;

pub(super) async fn run(node: Arc<Node>) -> Error {
    let mut changes = node.file_copy.subscribe();
    // The sender lives in `node`.
    let _ = changes.wait_for(|copy| !matches!(copy, FileCopy::Disabled)).await;
    let received = ReceivedFiles::from(&node.reader);
    // The source of the files that are already here, and when it was last used.
    let mut unfinished = unfinished_copy(&node, &received).await;
    let mut rounds = Rounds::default();
    loop {
        sleep(node.options.heartbeat()).await;
        if node.leader().is_none() && node.observed().heard.is_none() {
            continue;
        }
        let is_current = node.lag().is_some_and(|lag| lag <= node.options.max_lag());
        if is_current || rounds.is_futile() {
            if is_current {
                rounds = Rounds::default();
            }
            node.file_copy.send_replace(FileCopy::Idle);
            if unfinished.take().is_some() {
                let received = received.clone();
                // Otherwise, the next start or compaction deletes them.
                let _ = run_blocking(&*node.environment, move || received.discard()).await;
            }
            continue;
        }
        let resume_time = node.options.election_timeout * RESUME_TIMEOUTS;
        let awaited = unfinished.filter(|(_, at)| at.elapsed() < resume_time).map(|(id, _)| id);
        for report in find_sources(&node, awaited).await {
            let mut copy = Transfer::new(&node, &received, &report);
            let (source, result) = (&report.info.address, copy.run(&mut rounds).await);
            match result {
                Ok(list) => {
                    info!(source, position = list.last_index(), "this member has copied the files");
                    node.file_copy.send_replace(FileCopy::Complete(list));
                    return std::future::pending().await;
                }
                Err(error) if copy.has_started => {
                    match rounds.is_futile() {
                        true => warn!(source, %error, "this member replays the log instead"),
                        false => {
                            warn!(source, %error, "the copy of files is interrupted, and will resume")
                        }
                    }
                    unfinished = unfinished_copy(&node, &received).await;
                    break;
                }
                Err(error) => debug!(source, %error, "a member offers no files"),
            }
        }
        node.file_copy.send_replace(FileCopy::Idle);
        sleep(node.options.election_timeout * RETRY_TIMEOUTS).await;
    }
}

/// Has a complete copy replace the log at the next start. The member must have stopped, with this
/// last index. The files contain only committed entries, so none that matters is lost.
pub(super) fn commit(node: &Node, last_index: u64) {
    let FileCopy::Complete(list) = node.file_copy.borrow().clone() else { return };
    if last_index <= list.last_index()
        && let Err(error) = ReceivedFiles::from(&node.reader).commit(&list)
    {
        warn!(%error, "the copied files are not used yet");
    }
}

async fn unfinished_copy(node: &Node, received: &ReceivedFiles) -> Option<(u64, Instant)> {
    let received = received.clone();
    let source = run_blocking(&*node.environment, move || received.source()).await;
    Some((source.ok()??, Instant::now()))
}

/// The members that are up to date, or only the awaited one. The leader comes last, because clients
/// wait for its disk.
async fn find_sources(node: &Node, awaited: Option<u64>) -> Vec<Report> {
    let members = node.members();
    let logged = members.membership().nodes().map(|(_, info)| &info.address);
    let mut addresses = BTreeSet::from_iter(logged.chain(&node.options.members));
    addresses.remove(&node.info.address);
    let mut calls = Vec::new();
    for address in addresses {
        let reply = node.links.open(Addressee::default(), address).call(Request::Describe);
        calls.push(timeout(node.options.patience(), reply));
    }
    let mut sources: Vec<Report> = join_all(calls).await.into_iter().flatten().flatten().collect();
    sources.retain(|it| {
        it.cluster_id == node.links.cluster_id
            && node.is_current(it)
            && awaited.is_none_or(|id| id == it.member_id)
    });
    let leader = node.observed().heard.map(|heard| heard.leader);
    sources.sort_by_key(|it| Some(it.member_id) == leader);
    sources
}

/// One attempt to copy the files of one member.
struct Transfer<'a> {
    node: &'a Node,
    received: &'a ReceivedFiles,
    source: &'a Report,
    link: Link,
    /// Whether the source has agreed.
    has_started: bool,
}

impl<'a> Transfer<'a> {
    fn new(node: &'a Node, received: &'a ReceivedFiles, source: &'a Report) -> Transfer<'a> {
        let link = node.links.once(source.member_id, &source.info);
        Transfer { node, received, source, link, has_started: false }
    }

    /// Copies in rounds, because the source replaces and adds files meanwhile. It ends with a round
    /// that gets every file of its list, if another round would gain little.
    async fn run(&mut self, rounds: &mut Rounds) -> Result<Arc<FileList>, Error> {
        let (node, mut previous_bytes) = (self.node, u64::MAX);
        let spare_bytes = node.options.engine.segment_bytes * 2;
        loop {
            let list = Arc::new(self.list().await?);
            self.check_is_ahead(&list)?;
            let (received, compared) = (self.received.clone(), list.clone());
            let compare = move || received.compare(&compared, spare_bytes);
            let missing = run_blocking(&*node.environment, compare).await??;
            let bytes = missing.iter().map(|file| file.len).sum();
            rounds.begin(bytes, list.bytes());
            if rounds.is_futile() {
                return Err(unavailable(
                    "the source replaces its files faster than they are copied",
                ));
            }
            self.publish(list.bytes() - bytes, list.bytes());
            let copied = self.copy_files(&list, missing).await;
            if let FileCopy::Running { done_bytes, .. } = *node.file_copy.borrow() {
                rounds.end(done_bytes);
            }
            let is_complete = copied?;
            self.check_is_ahead(&list)?;
            if is_complete && (bytes <= spare_bytes || bytes >= previous_bytes) {
                // A deposed leader that lacks the copied entries would look like a divergence.
                let term: u64 = self.link.call(Request::Term).await?;
                let has_heard = node.tail.lock().vote.term >= term;
                return has_heard.then_some(list).ok_or_else(|| unavailable("the leader changed"));
            }
            previous_bytes = bytes;
        }
    }

    /// Entries that were on their way when the copy began can make it pointless.
    fn check_is_ahead(&self, list: &FileList) -> Result<(), Error> {
        match list.last_index() < self.node.tail.lock().last().index {
            true => Err(unavailable("this member has later entries than the files")),
            false => Ok(()),
        }
    }

    async fn list(&mut self) -> Result<FileList, Error> {
        let (node, mut last_progress) = (self.node, (0, Instant::now()));
        loop {
            let laggard = Laggard {
                member_id: node.id,
                applied: last_applied(node),
                removed_through: self.source.last_removal,
                is_accepted: self.has_started,
            };
            let offer = self.link.call(Request::Files(FileRequest::List(laggard))).await?;
            if !std::mem::replace(&mut self.has_started, true) {
                info!(source = self.source.info.address, "this member copies another one's files");
                self.publish(0, 0);
            }
            match offer {
                Offer::Files(list) => return Ok(list),
                Offer::Preparing(progress) if progress != last_progress.0 => {
                    last_progress = (progress, Instant::now());
                }
                Offer::Preparing(_) => {}
            }
            if last_progress.1.elapsed() > node.options.election_timeout * PREPARATION_TIMEOUTS {
                return Err(unavailable("the source makes no progress in preparing its files"));
            }
            sleep(node.options.heartbeat()).await;
        }
    }

    fn publish(&self, done_bytes: u64, total_bytes: u64) {
        let source = self.source.info.address.clone();
        self.node.file_copy.send_replace(FileCopy::Running { source, done_bytes, total_bytes });
    }

    /// Returns whether the source still had all of them. After an error, the files in progress are
    /// finished, so that no write outlives the attempt.
    async fn copy_files(
        &self,
        list: &Arc<FileList>,
        missing: Vec<ListedFile>,
    ) -> Result<bool, Error> {
        let (mut missing, mut result) = (missing.into_iter(), Ok(true));
        let first = missing.by_ref().take(CONCURRENT_FILES);
        let mut copies = stream::FuturesUnordered::new();
        for file in first {
            copies.push(self.copy_or_report(list, file));
        }
        while let Some(copied) = copies.next().await {
            result = result.and_then(|is_complete| Ok(copied? && is_complete));
            if let (Ok(_), Some(file)) = (&result, missing.next()) {
                copies.push(self.copy_or_report(list, file));
            }
        }
        result
    }

    /// If the source's segment is damaged, the source repairs it before the next attempt.
    async fn copy_or_report(&self, list: &Arc<FileList>, file: ListedFile) -> Result<bool, Error> {
        let (segment, copied) = (file.segment(), self.copy_file(list, file).await);
        if let (Some(segment), Err(_)) = (segment, &copied) {
            let _ = self.link.call::<bool>(Request::Files(FileRequest::Check(segment))).await;
        }
        copied
    }

    async fn copy_file(&self, list: &Arc<FileList>, file: ListedFile) -> Result<bool, Error> {
        let (environment, received) = (&*self.node.environment, self.received.clone());
        let (list, created) = (list.clone(), file.clone());
        let mut copy = run_blocking(environment, move || received.create(list, created)).await??;
        while let Some(at) = copy.next_position() {
            let read = Request::Files(FileRequest::Read(file.clone(), at));
            let FilePart(bytes) = self.link.call(read).await?;
            if bytes.is_empty() {
                return Ok(false);
            }
            self.node.file_copy.send_modify(|state| {
                if let FileCopy::Running { done_bytes, .. } = state {
                    *done_bytes += bytes.len() as u64;
                }
            });
            copy = run_blocking(environment, move || copy.write(&bytes).map(|()| copy)).await??;
        }
        run_blocking(environment, move || copy.finish()).await?.map(|()| true)
    }
}

fn last_applied(node: &Node) -> [u64; 3] {
    let tail = node.tail.lock();
    let entry = tail.range(tail.applied..u64::MAX).next();
    entry.map_or([0; 3], |entry| [entry.index, entry.term, entry.draft.timestamp_ns])
}

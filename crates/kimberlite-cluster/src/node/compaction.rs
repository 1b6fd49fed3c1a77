//! Runs a member's background jobs, and collects the compaction progress of all members.
//!
//! Members compact independently. Only completing the active segment needs the leader, because
//! segments end at the same entry everywhere.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, Weak};

use futures_util::future::join_all;
use kimberlite_engine::member::position_reached;
use kimberlite_engine::{BoxFuture, MemberProgress, MemberReports, MemberSurvey};
use kimberlite_log::{EntryDraft, EntryKind, JobDriver, JobKind};
use kimberlite_wire::{Error, ErrorCode, MemberCompaction, VerifyResponse};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::admission::has_reserved_space;
use super::backup_reports;
use super::commit::propose;
use super::state::{Node, Role};
use super::verify;
use crate::environment::{lock, run_blocking, unavailable};
use crate::link::request::{CompactionQuery, Request};
use crate::storage::writer::{LogCommand, stopped};

/// The longest pause between attempts, in election timeouts.
const MAX_RETRY_TIMEOUTS: u32 = 30;
/// What a new segment takes on a full disk.
const ROLL_BYTES: u64 = 16 << 10;

/// Takes over the jobs that share the I/O budget, before any other is added.
pub(super) fn run(
    node: Arc<Node>,
    commands: mpsc::UnboundedSender<LogCommand>,
) -> impl Future<Output = Error> {
    let max_retry = node.options.election_timeout * MAX_RETRY_TIMEOUTS;
    let driver = node.engine.scheduler().driver(node.options.heartbeat(), max_retry);
    async move {
        let Err(error) = drive(&node, &driver, &commands).await;
        error
    }
}

async fn drive(
    node: &Node,
    driver: &JobDriver,
    commands: &mpsc::UnboundedSender<LogCommand>,
) -> Result<Infallible, Error> {
    node.engine.scrubber().schedule(node.options.election_timeout)?;
    // Joining the cluster needs the disk first.
    sleep(node.options.heartbeat()).await;
    let (compactor, wanted_roll) = (node.engine.compactor(), Arc::new(Mutex::new(None)));
    let situation = || (node.reader.damage().len(), node.leader());
    let (mut seen, mut is_stored, mut pass_bytes) = (situation(), false, 0);
    loop {
        let wanted = wanted_roll.clone();
        compactor.run_in_background(move |position| {
            *lock(&wanted) = Some(position);
            Ok(())
        });
        // A repair or an election may have removed an obstacle.
        if std::mem::replace(&mut seen, situation()) != seen {
            driver.retry_now();
        }
        let mut turn = match driver.next(Instant::now().into_std()) {
            Ok(turn) => turn,
            Err(due) => {
                let poll = Instant::now() + node.options.heartbeat();
                sleep_until(due.map_or(poll, |due| poll.min(due.into()))).await;
                continue;
            }
        };
        let is_compaction = turn.is(JobKind::Compaction);
        if is_compaction && !is_stored {
            // If the log writer has stopped, it reports the cause itself.
            if let Err(error) = store_committed(commands).await {
                turn.fail(error);
                turn.finish(Instant::now().into_std());
                continue;
            }
        }
        let step = move || {
            turn.run();
            turn
        };
        turn = run_blocking(&*node.environment, step).await?;
        let ended = Instant::now();
        if is_compaction {
            let status = compactor.status();
            node.tail.lock().forget_before(status.compacted_through);
            let position = lock(&wanted_roll).take();
            // The next pass may include segments that were completed since.
            let has_ended = std::mem::replace(&mut pass_bytes, status.total_bytes) > pass_bytes;
            is_stored = !has_ended && position.is_none() && compactor.has_work();
            let failure = match position {
                Some(position) => complete_segment(node, position).await.err(),
                None => None,
            };
            node.observed().roll_failure = failure.clone();
            if let Some(error) = failure {
                turn.fail(error);
                turn.finish(Instant::now().into_std());
                continue;
            }
        }
        turn.finish(ended.into_std());
    }
}

/// Completes the segments that are committed. A restart then resumes after them, so it does not
/// need any entry of a compacted segment.
async fn store_committed(commands: &mpsc::UnboundedSender<LogCommand>) -> Result<(), Error> {
    let (sender, done) = oneshot::channel();
    commands.send(LogCommand::StoreCommitted(sender)).map_err(|_| stopped())?;
    done.await.map_err(|_| stopped())
}

/// Whether expired entries arrive faster than they are packed. They would fill the disk, although
/// the leader stores them in little space. A compaction that is failing must not stop replication.
pub(super) fn is_packing_behind(node: &Node) -> bool {
    let compactor = node.engine.compactor();
    compactor.is_packing_behind(node.options.engine.segment_bytes / 2)
        && compactor.status().obstacle.is_none()
        && node.observed().roll_failure.is_none()
}

/// Makes the leader continue after the segment with this position, and waits briefly for that entry.
/// A member that is catching up has other work until it arrives.
pub(super) async fn complete_segment(node: &Node, position: u64) -> Result<(), Error> {
    let segment = node.tail.lock().range(position..u64::MAX).next().map(|entry| entry.segment);
    let segment = segment.ok_or_else(stopped)?;
    let rolled = async {
        let position = node.ask_leader(|| Request::Roll(segment), || roll(node, segment)).await?;
        let reached = timeout(node.options.heartbeat(), position_reached(&node.engine, position));
        reached.await.unwrap_or(Ok(()))
    };
    timeout(node.options.patience(), rolled).await.unwrap_or_else(|_| Err(node.refusal()))
}

/// As the leader, makes sure that the log continues after a segment. Returns a position there.
pub(super) async fn roll(node: &Node, segment: u64) -> Result<u64, Error> {
    let mut epoch_term = node.proposer.lock().await;
    let Role::Leader { term } = node.role() else { return Err(node.refusal()) };
    let last = node.tail.lock().last().clone();
    if last.segment > segment {
        return Ok(last.index);
    }
    // Members cannot reject the entry.
    if !has_reserved_space(node, ROLL_BYTES) {
        let detail = "the members have used up their reserve, so they cannot start the segment that \
                      compaction needs; free at least 16 MiB on each";
        return Err(Error::new(ErrorCode::Storage, detail));
    }
    node.tail.lock().closed_segment = last.segment;
    let epoch = epoch_term.take();
    let position = propose(node, term, vec![EntryDraft::of_kind(EntryKind::Blank)]).await;
    *epoch_term = position.and(epoch);
    position.ok_or_else(|| node.refusal())
}

/// This member's progress with the removals up to a position.
pub(super) fn local_status(node: &Node, query: CompactionQuery) -> MemberCompaction {
    let CompactionQuery { tenant_id, position, start } = query;
    let mut status = node.engine.compaction_status(tenant_id, position, start);
    let roll_failure = node.observed().roll_failure.clone().filter(|_| !status.is_removed);
    let is_current = node.lag().is_some_and(|lag| lag <= node.options.max_lag());
    if let Some(error) = roll_failure {
        status.obstacle = error.detail;
    } else if !is_current && node.engine.position() < position {
        status.obstacle = match node.tail.lock().is_full() {
            true => "its disk is too full to receive the removal; add space, or replace it",
            false => "it has not caught up with the removal yet",
        }
        .into();
    }
    status
}

/// The same for every member, ordered by address. One that does not respond is pending.
pub(crate) async fn status(node: Arc<Node>, query: CompactionQuery) -> Vec<MemberCompaction> {
    let (members, mut calls) = (node.members(), Vec::new());
    for (id, info) in members.membership().nodes() {
        calls.push(member_status(&node, *id, info.address.clone(), query));
    }
    let mut all = join_all(calls).await;
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

async fn member_status(
    node: &Node,
    id: u64,
    name: String,
    query: CompactionQuery,
) -> MemberCompaction {
    match ask(node, id, query).await {
        Ok(status) => MemberCompaction { name, ..status },
        Err(error) => MemberCompaction { name, obstacle: error.detail, ..Default::default() },
    }
}

async fn ask(node: &Node, id: u64, query: CompactionQuery) -> Result<MemberCompaction, Error> {
    // Before the first removal, there may be members of releases without this request.
    if id == node.id || query.position == 0 {
        return Ok(local_status(node, query));
    }
    let reply = async { node.link(id)?.call(Request::Compaction(query)).await };
    let silent = |_| Err(unavailable("it does not respond"));
    timeout(node.options.election_timeout, reply).await.unwrap_or_else(silent)
}

/// Lets the engine ask all members for `_erasures`.
pub(super) fn report_members(node: &Arc<Node>) {
    let survey = CompactionSurvey { node: Arc::downgrade(node), runtime: Handle::current() };
    node.engine.set_member_survey(Box::new(survey));
}

#[derive(Debug)]
struct CompactionSurvey {
    node: Weak<Node>,
    runtime: Handle,
}

impl MemberSurvey for CompactionSurvey {
    fn progress(
        &self,
        tenant_id: u64,
        positions: Vec<u64>,
    ) -> BoxFuture<'static, Result<Vec<MemberProgress>, Error>> {
        let node = self.node.clone();
        let survey = self.runtime.spawn(async move {
            let node = node.upgrade()?;
            let (members, mut calls) = (node.members(), Vec::new());
            for (id, info) in members.membership().nodes() {
                calls.push(member_progress(
                    &node,
                    *id,
                    info.address.clone(),
                    tenant_id,
                    &positions,
                ));
            }
            let mut all = join_all(calls).await;
            all.sort_by(|a, b| a.name.cmp(&b.name));
            Some(all)
        });
        Box::pin(async move { survey.await.ok().flatten().ok_or_else(stopped) })
    }

    fn intact_copy(
        &self,
        stream_id: u64,
        from: VerifyResponse,
    ) -> BoxFuture<'static, Result<Option<String>, Error>> {
        let node = self.node.clone();
        let survey = self.runtime.spawn(async move {
            let node = node.upgrade()?;
            Some(verify::intact_copy(&node, stream_id, from).await)
        });
        Box::pin(async move { survey.await.ok().flatten().ok_or_else(stopped)? })
    }

    fn reports(&self, obsolete: Vec<String>) -> BoxFuture<'static, Result<MemberReports, Error>> {
        let node = self.node.clone();
        let survey = self.runtime.spawn(async move {
            let node = node.upgrade()?;
            Some(backup_reports::collect(&node, &obsolete).await)
        });
        Box::pin(async move { survey.await.ok().flatten().ok_or_else(stopped) })
    }
}

/// A binary search, because members report on one position at a time.
async fn member_progress(
    node: &Node,
    id: u64,
    name: String,
    tenant_id: u64,
    mut rest: &[u64],
) -> MemberProgress {
    let mut progress = MemberProgress { name, ..MemberProgress::default() };
    while let (lower, [position, higher @ ..]) = rest.split_at(rest.len() / 2) {
        let query =
            CompactionQuery { tenant_id: Some(tenant_id), position: *position, start: false };
        match ask(node, id, query).await {
            Ok(status) if status.is_removed => {
                (progress.compacted_through, rest) = (*position, higher)
            }
            Ok(status) => (progress.obstacle, rest) = (status.obstacle, lower),
            Err(error) => return MemberProgress { obstacle: error.detail, ..progress },
        }
    }
    progress
}

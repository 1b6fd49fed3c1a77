//! Starts the tasks of a member, and stops them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use kimberlite_engine::member::OpenMember;
use kimberlite_log::MemberLog;
use kimberlite_wire::{Error, ErrorCode};
use openraft::Raft;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::state::{FileCopy, Node, Observed, Role};
use super::{
    accept_loss, commit, compaction, file_copy, reads, recovery, repair, role, stall, survey,
};
use crate::environment::{Environment, lock, run_blocking};
use crate::members::MemberInfo;
use crate::network::Links;
use crate::options::MemberOptions;
use crate::settings::SecuritySettings;
use crate::storage::apply::Applier;
use crate::storage::open::{OpenStorage, open};
use crate::storage::store::LogStore;
use crate::storage::writer::{LogCommand, LogWriterTask, stopped};

/// How long a member that stops waits for the totals of its audit windows to be logged.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The tasks of a member. Dropping them ends it as a crash would.
pub(crate) struct Tasks {
    pub node: Arc<Node>,
    environment: Arc<dyn Environment>,
    commands: mpsc::UnboundedSender<LogCommand>,
    writer: Option<JoinHandle<Option<MemberLog>>>,
    supervisor: JoinHandle<()>,
}

/// Opens a member's folder and takes part in its cluster.
pub(crate) async fn start(
    options: MemberOptions,
    info: MemberInfo,
    environment: Arc<dyn Environment>,
) -> Result<Tasks, Error> {
    let (mut config, opening) = (options.raft()?, (options.clone(), info.clone()));
    let opened = run_blocking(&*environment, move || open(&opening.0, &opening.1)).await??;
    let OpenStorage { member, tail, term_ends, applied, membership, is_new } = opened;
    let OpenMember { engine, committer, log, reader } = member;
    let (id, cluster_id) = (log.member_id(), log.cluster_id());
    let committer = Arc::new(Mutex::new(committer));
    let (commands, to_write) = mpsc::unbounded_channel();
    let writer = LogWriterTask::new(log, tail.clone(), engine.clone(), environment.clone());
    let writer = Some(tokio::spawn(writer.run(to_write)));
    let (unreadable, to_fetch) = mpsc::unbounded_channel();
    let store = LogStore {
        tail: tail.clone(),
        commands: commands.clone(),
        reader: reader.clone(),
        redactor: Arc::new(reader.clone().into()),
        compactor: engine.compactor().clone(),
        environment: environment.clone(),
        term_ends: term_ends.into(),
        unreadable,
        unreadable_pause: options.election_timeout,
        cursor: None,
        cursor_compacted: 0,
        added: (0, 0),
    };
    let applier = Applier { tail: tail.clone(), committer: committer.clone(), applied, membership };
    let links = Links::new(environment.clone(), cluster_id, options.patience(), tail.clone());
    let may_stand = tail.lock().may_stand();
    config.enable_elect = may_stand;
    let raft = Raft::new(id, Arc::new(config), links.clone(), store, applier).await;
    let raft =
        raft.map_err(|e| Error::new(ErrorCode::Internal, format!("cannot replicate: {e}")))?;
    let (readers, to_confirm) = mpsc::unbounded_channel();
    let (role, proposer) = (watch::Sender::new(Role::Electing), tokio::sync::Mutex::new(None));
    let (observed, failure) = (nothing_observed(is_new, may_stand, &options), OnceLock::new());
    let node = Arc::new(Node {
        id,
        info,
        options,
        raft,
        engine,
        committer,
        tail,
        reader,
        environment: environment.clone(),
        links,
        role,
        proposer,
        forwarding: Arc::default(),
        relay: Mutex::default(),
        readers,
        failure,
        observed: Mutex::new(observed),
        file_copy: watch::Sender::new(FileCopy::Disabled),
    });
    let mut tasks = JoinSet::new();
    tasks.spawn(role::watch(node.clone()));
    tasks.spawn(commit::run(node.clone()));
    tasks.spawn(reads::run(node.clone(), to_confirm));
    tasks.spawn(survey::watch_members(node.clone()));
    tasks.spawn(survey::supervise(node.clone()));
    tasks.spawn(repair::run(node.clone(), to_fetch));
    compaction::report_members(&node);
    tasks.spawn(compaction::run(node.clone(), commands.clone()));
    tasks.spawn(file_copy::run(node.clone()));
    tasks.spawn(stall::run(node.clone()));
    tasks.spawn(recovery::run(node.clone()));
    tasks.spawn(accept_loss::audit(node.clone()));
    let supervisor = tokio::spawn(fail_with_first(node.clone(), tasks));
    Ok(Tasks { node, environment, commands, writer, supervisor })
}

fn nothing_observed(is_new: bool, may_stand: bool, options: &MemberOptions) -> Observed {
    Observed {
        heard: None,
        led_at: Instant::now(),
        target: None,
        current_at: None,
        peers: BTreeMap::new(),
        agreed_clock_ns: None,
        is_clock_wrong: false,
        may_stand,
        config_digest: 0,
        token_digest: 0,
        settings: SecuritySettings::new(options.engine.encrypted_disk().is_some()),
        client_problem: None,
        roll_failure: None,
        led_term: 0,
        leader_changes: 0,
        is_new,
    }
}

/// A member that lacks one of its tasks must not go on as the others' leader.
async fn fail_with_first(node: Arc<Node>, mut tasks: JoinSet<Error>) {
    let error = match tasks.join_next().await {
        Some(Ok(error)) => error,
        _ => Error::new(ErrorCode::Panic, "a task of this member panicked; restart the server"),
    };
    tracing::error!(%error, "this member has failed");
    lock(&node.committer).close_queue();
    drop(tasks);
    node.failure.get_or_init(|| error.clone());
    node.role.send_replace(Role::Unavailable);
    node.tail.end(error.clone());
    // Clients go to the other members, so they must not take the failure for the database's.
    lock(&node.committer).end();
    let _ = node.raft.shutdown().await;
}

impl Tasks {
    /// Leaves the cluster's work to the others and closes the folder.
    pub(crate) async fn stop(mut self) -> Result<(), Error> {
        let node = self.node.clone();
        let audited = async {
            while node.leader().is_some() && lock(&node.committer).end_audit_windows() {
                sleep(node.options.heartbeat() / 10).await;
            }
            drop(node.proposer.lock().await);
            drop(node.forwarding.write().await);
        };
        let _ = timeout(AUDIT_TIMEOUT, audited).await;
        lock(&node.committer).close_queue();
        self.end_tasks();
        let _ = node.raft.shutdown().await;
        let _ = self.commands.send(LogCommand::Stop);
        let log = match self.writer.take() {
            Some(writer) => writer.await.ok().flatten(),
            None => None,
        };
        let close = move || {
            node.engine.compactor().stop();
            let scrubber = node.engine.scrubber();
            if scrubber.has_unsaved_damage() {
                scrubber.save();
            }
            scrubber.stop();
            let failure = node.failure.get().cloned();
            if let (Some(log), None) = (&log, &failure) {
                file_copy::commit(&node, log.last_index());
            }
            let closed = log.ok_or_else(stopped).and_then(|log| lock(&node.committer).close(log));
            node.engine.close();
            failure.map_or(closed, Err)
        };
        run_blocking(&*self.environment, close).await?
    }

    fn end_tasks(&self) {
        self.supervisor.abort();
        self.node.role.send_replace(Role::Unavailable);
        self.node.tail.end(stopped());
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.end_tasks();
        if let Some(writer) = &self.writer {
            writer.abort();
            lock(&self.node.committer).end();
        }
    }
}

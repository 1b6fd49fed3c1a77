//! The one task that changes a member's files, so that votes, entries and cuts keep their order.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kimberlite_engine::Engine;
use kimberlite_log::{LogEntry, MemberLog, Vote};
use kimberlite_wire::{Error, ErrorCode};
use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::tail::Tail;
use crate::environment::{Environment, run_log_step};
use crate::types::{RaftTypes, entry_bytes};

/// How often an idle log learns what is committed, and any log measures its space.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between attempts to write to a full disk.
const FULL_DISK_PAUSE: Duration = Duration::from_millis(100);
/// The most commands that are taken at once.
const MAX_COMMANDS: usize = 1_024;

pub(crate) enum LogCommand {
    Append(Vec<LogEntry>, IOFlushed<RaftTypes>),
    SaveVote(Vote, oneshot::Sender<()>),
    CutAfter(u64, oneshot::Sender<()>),
    StoreCommitted(oneshot::Sender<()>),
    Stop,
}

pub(crate) struct LogWriterTask {
    /// Lent to another thread for every step. The box keeps that from copying it.
    log: Option<Box<MemberLog>>,
    tail: Arc<Tail>,
    engine: Engine,
    environment: Arc<dyn Environment>,
    /// Entries that the next write takes, and who waits for them.
    entries: Vec<LogEntry>,
    callbacks: Vec<IOFlushed<RaftTypes>>,
    /// Whether nothing was appended since the last maintenance.
    is_idle: bool,
    /// Whether the disk was last logged as full.
    was_full: bool,
}

impl LogWriterTask {
    pub(crate) fn new(
        log: MemberLog,
        tail: Arc<Tail>,
        engine: Engine,
        environment: Arc<dyn Environment>,
    ) -> LogWriterTask {
        let (entries, callbacks) = (Vec::new(), Vec::new());
        LogWriterTask {
            log: Some(Box::new(log)),
            tail,
            engine,
            environment,
            entries,
            callbacks,
            is_idle: false,
            was_full: false,
        }
    }

    /// Works until it is stopped or the log fails; returns the log, to be closed.
    pub(crate) async fn run(
        mut self,
        mut commands: mpsc::UnboundedReceiver<LogCommand>,
    ) -> Option<MemberLog> {
        let Err(why) = self.serve(&mut commands).await;
        for callback in self.callbacks.drain(..) {
            callback.io_completed(Err(io::Error::other(why.clone())));
        }
        self.tail.end(why);
        // If this fails, the next start repeats the recovery or detects the divergence again.
        let _ = self.save_integrity().await;
        self.log.map(|log| *log)
    }

    async fn serve(
        &mut self,
        commands: &mut mpsc::UnboundedReceiver<LogCommand>,
    ) -> Result<std::convert::Infallible, Error> {
        let mut maintenance = interval(MAINTENANCE_INTERVAL);
        maintenance.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut taken = Vec::new();
        loop {
            tokio::select! {
                biased;
                _ = maintenance.tick() => self.maintain().await?,
                count = commands.recv_many(&mut taken, MAX_COMMANDS) => if count == 0 {
                    return Err(stopped());
                },
                // Any step measures the space, so a write may have done it already.
                () = self.tail.space_wanted.notified() => {
                    if !self.tail.lock().space_waiters.is_empty() {
                        self.insist(|_| Ok(())).await?;
                    }
                }
            }
            for command in taken.drain(..) {
                self.take(command).await?;
            }
            self.write_entries().await?;
        }
    }

    /// Gathers entries for one write; any other command comes after those before it.
    async fn take(&mut self, command: LogCommand) -> Result<(), Error> {
        if !matches!(command, LogCommand::Append(..)) {
            self.write_entries().await?;
        }
        let done = match command {
            LogCommand::Append(entries, callback) => {
                self.entries.extend(entries);
                self.is_idle = false;
                self.callbacks.push(callback);
                return Ok(());
            }
            LogCommand::SaveVote(vote, done) => {
                self.insist(move |log| log.save_vote(vote)).await.map(|()| done)
            }
            LogCommand::CutAfter(index, done) => {
                self.insist(move |log| log.cut_after(index)).await.map(|()| done)
            }
            LogCommand::StoreCommitted(done) => {
                self.insist(MemberLog::store_committed).await.map(|()| done)
            }
            LogCommand::Stop => Err(stopped()),
        };
        // Nobody waits for it if openraft has stopped.
        let _ = done?.send(());
        Ok(())
    }

    async fn write_entries(&mut self) -> Result<(), Error> {
        let entries = std::mem::take(&mut self.entries);
        // The log takes all or none of such a run, so that it can be tried again.
        for run in entries.chunk_by(|a, b| (a.term, a.segment) == (b.term, b.segment)) {
            let run: Arc<[LogEntry]> = run.into();
            let bytes = run.iter().map(|entry| entry_bytes(&entry.draft)).sum();
            let started = Instant::now();
            // The time ends on the disk's thread, because the member's is busier on a leader.
            let append = move |log: &mut MemberLog| {
                Ok((log.append(&run)?, log.last_sync(), started.elapsed()))
            };
            let (locations, sync, took) = self.insist(append).await?;
            self.tail.lock().write_times.record(took, bytes);
            self.engine.commit_stats().sync.observe_duration(sync);
            self.tail.set_written(&locations);
        }
        self.callbacks.drain(..).for_each(|callback| callback.io_completed(Ok(())));
        Ok(())
    }

    async fn maintain(&mut self) -> Result<(), Error> {
        self.tail.lock().writing_since = Some(Instant::now());
        if let Some(sync) = self.log.as_deref_mut().and_then(MemberLog::take_watermark_sync) {
            self.environment.spawn_blocking(sync);
        }
        self.save_integrity().await?;
        if std::mem::replace(&mut self.is_idle, true) {
            self.attempt(MemberLog::store_committed).await??;
        }
        drop(self.tail.measure_space());
        let last_removal = self.engine.last_removal();
        let checked = self.attempt(move |log| {
            log.announce_removal(last_removal);
            log.check_room()
        });
        let no_room = checked.await?.err();
        self.tail.lock().writing_since = None;
        self.note_room(no_room);
        Ok(())
    }

    /// After a disk error, the next maintenance tries again.
    async fn save_integrity(&mut self) -> Result<(), Error> {
        let integrity = self.tail.lock().trust.integrity.clone();
        if integrity != self.tail.lock().trust.saved {
            let copy = integrity.clone();
            if self.attempt(|log| log.save_integrity(copy)).await?.is_ok() {
                self.tail.lock().trust.saved = integrity;
            }
        }
        Ok(())
    }

    /// Tries until the disk has room: an error would stop openraft for good.
    async fn insist<T: Send + 'static>(
        &mut self,
        step: impl FnOnce(&mut MemberLog) -> Result<T, Error> + Clone + Send + 'static,
    ) -> Result<T, Error> {
        self.tail.lock().writing_since = Some(Instant::now());
        let mut pause = Duration::ZERO;
        let done = loop {
            match self.attempt(step.clone()).await? {
                Ok(done) => break done,
                Err(full) => self.note_room(Some(full)),
            }
            self.tail.lock().ended.clone().map_or(Ok(()), Err)?;
            // The first failure has released the reserve.
            sleep(std::mem::replace(&mut pause, FULL_DISK_PAUSE)).await;
        };
        self.tail.lock().writing_since = None;
        Ok(done)
    }

    /// The inner error is a full disk, the outer one is final.
    async fn attempt<T: Send + 'static>(
        &mut self,
        step: impl FnOnce(&mut MemberLog) -> Result<T, Error> + Send + 'static,
    ) -> Result<Result<T, Error>, Error> {
        let (mut log, applied) = (self.log.take().ok_or_else(stopped)?, self.tail.lock().applied);
        let waiters = std::mem::take(&mut self.tail.lock().space_waiters);
        let must_measure = !waiters.is_empty();
        let work = move || {
            let result = log.commit_upto(applied).and_then(|()| step(&mut log));
            (result, must_measure.then(|| log.measure_space()), log)
        };
        let (result, space, log) = run_log_step(&*self.environment, work).await?;
        if let Some(space) = space {
            self.tail.lock().measured_space = (log.last_index(), space);
            waiters.into_iter().for_each(|waiter| _ = waiter.send(()));
        }
        let has_failed = self.log.insert(log).failure().is_some();
        match result {
            Err(error) if has_failed || error.code != ErrorCode::Storage => Err(error),
            result => Ok(result),
        }
    }

    fn note_room(&mut self, no_room: Option<Error>) {
        let error = no_room.as_ref().map(Error::to_string);
        self.tail.lock().no_room = no_room;
        let is_full = self.tail.lock().is_full();
        match (std::mem::replace(&mut self.was_full, is_full), is_full) {
            (false, true) => tracing::error!(error, "this member's disk is full"),
            (true, false) => tracing::warn!("this member's disk has space again"),
            _ => {}
        }
    }
}

pub(crate) fn stopped() -> Error {
    Error::new(ErrorCode::Closed, "the member has stopped")
}

//! An engine as a member of a cluster, for kimberlite-cluster: its log and its committer are handed
//! out, because the cluster decides what is stored and when it counts.

use std::sync::Arc;

use kimberlite_log::{EntryDraft, EntryKind, FolderKind, LogReader, MemberLog};
use kimberlite_wire::Error;

pub use crate::commit::member::{DecidedWrites, ForwardedWrite, GroupSize, MemberCommitter};
use crate::commit::{Decider, forwarding};
use crate::engine::{self, Engine, EngineDatabase};
use crate::options::EngineOptions;
pub use crate::replica::Replica;
use crate::response::BoxFuture;
pub use crate::state::ClusterHistory;
use crate::state::{AppliedState, EngineStateMachine};
use crate::wait::PositionReached;

/// The parts of an open member.
#[derive(Debug)]
pub struct OpenMember {
    /// Takes calls; its writes wait for `committer`.
    pub engine: Engine,
    /// Has applied the log up to [`MemberLog::committed`].
    pub committer: MemberCommitter,
    /// Stores votes and entries.
    pub log: MemberLog,
    /// Reads entries for other members.
    pub reader: LogReader,
}

/// What the folder holds. STORAGE if no database could be opened or created there.
pub fn folder_kind(options: &EngineOptions) -> Result<FolderKind, Error> {
    let (disk, log_options) = engine::disk(options)?;
    FolderKind::of(&*disk, &log_options)
}

/// A member's id, and the members and terms of its committed entries. Nothing is written, and the
/// member may be running. STORAGE for any other folder.
pub fn read_history(options: &EngineOptions) -> Result<(u64, ClusterHistory), Error> {
    let options = EngineOptions { read_only: true, ..options.clone() };
    let member_id = MemberLog::read_member_id(&*engine::disk(&options)?.0)?;
    let (machine, ..) = engine::recover(&options)?;
    Ok((member_id, machine.cluster.unwrap_or_default()))
}

/// Makes a single node's folder, or an empty one, that of a cluster's first member. It has at least
/// one entry then, which tells it from a member that joins.
pub fn found(options: &EngineOptions) -> Result<(), Error> {
    let (_, mut writer, _) = engine::recover(options)?;
    if !writer.ancestors().is_empty() {
        // Only a single node records its ancestors, and an interrupted repair may have left some.
        drop(writer);
        Engine::open(options.clone())?.close();
        writer = engine::recover(options)?.1;
    }
    if writer.next_index() == 1 {
        writer.commit(&[EntryDraft::of_kind(EntryKind::Blank)])?;
    }
    MemberLog::adopt(writer).map(drop)
}

/// Makes an empty folder that of a new member of the database and cluster with these ids.
pub fn join(options: &EngineOptions, log_id: [u8; 16], cluster_id: [u8; 16]) -> Result<(), Error> {
    let (disk, log_options) = engine::disk(options)?;
    MemberLog::join(&*disk, &log_options, log_id, cluster_id)
}

/// Opens a member's folder. Fails like [`Engine::open`], and with STORAGE for any other folder.
pub fn open(options: &EngineOptions) -> Result<OpenMember, Error> {
    if options.read_only {
        return Err(Error::invalid(
            "read_only is true, but a cluster member must be writable; open it standalone",
        ));
    }
    let (disk, log_options) = engine::disk(options)?;
    let mut machine = EngineStateMachine::of_member(Arc::new(AppliedState::of_member()));
    machine.recovery = options.recovery.clone();
    let database = EngineDatabase::of(&machine);
    let (log, reader) = MemberLog::open(disk, log_options, &mut machine, database)?;
    machine.streams_per_tenant = options.streams_per_tenant;
    machine.publish(log.committed().min(log.last_index()));
    let decider = Decider::new(machine, options);
    let engine = Engine::around(&decider, options, log.log_id(), false, reader.clone());
    engine.scrubber().load();
    Ok(OpenMember { engine, committer: MemberCommitter::new(decider), log, reader })
}

/// See [`MemberLog::truncate_at_damage`].
pub fn truncate_at_damage(options: &EngineOptions) -> Result<bool, Error> {
    MemberLog::truncate_at_damage(engine::disk(options)?.0)
}

/// See [`MemberLog::reset`].
pub fn reset_log(options: &EngineOptions) -> Result<bool, Error> {
    let (disk, log_options) = engine::disk(options)?;
    MemberLog::reset(disk, &log_options)
}

/// Makes a write that another member has forwarded; returns a position by which it is in the log.
pub fn commit_forwarded(engine: &Engine, bytes: &[u8]) -> BoxFuture<'static, Result<u64, Error>> {
    let (engine, operation) = (engine.clone(), forwarding::decode(bytes));
    Box::pin(async move {
        engine.writes().run_on_commit_thread(operation?, None).await??;
        Ok(engine.position())
    })
}

/// Waits until a position is applied. CLOSED if the engine closes first.
pub fn position_reached(
    engine: &Engine,
    position: u64,
) -> impl Future<Output = Result<(), Error>> + Send + use<> {
    PositionReached::new(&engine.writes().applied, position)
}

//! Hands committed entries to the engine. openraft needs no snapshots, because the log is never
//! purged; a member that is far behind fetches files by itself (`node::file_copy`).

use std::io;
use std::sync::{Arc, Mutex};

use futures_util::{Stream, StreamExt};
use kimberlite_engine::member::MemberCommitter;
use kimberlite_log::LogEntry;
use openraft::RaftSnapshotBuilder;
use openraft::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};

use super::tail::Tail;
use super::trust::history_digest;
use crate::environment::lock;
use crate::types::{LogId, RaftTypes};

pub(crate) struct Applier {
    pub tail: Arc<Tail>,
    pub committer: Arc<Mutex<MemberCommitter>>,
    pub applied: LogId,
    pub membership: StoredMembershipOf<RaftTypes>,
}

impl RaftStateMachine<RaftTypes> for Applier {
    type SnapshotData = ();
    type SnapshotBuilder = NoSnapshots;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogId>, StoredMembershipOf<RaftTypes>)> {
        Ok((Some(self.applied), self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.next().await.transpose()? {
            self.applied = entry.log_id();
            if let Some(members) = entry.get_membership() {
                self.membership = StoredMembershipOf::<RaftTypes>::new(Some(self.applied), members);
            }
            let entry = LogEntry::from(entry);
            // A majority may have the entry before this member does, but readers read its file.
            let location = self.tail.location(entry.index).await.map_err(io::Error::other)?;
            lock(&self.committer).apply(&entry, location).map_err(io::Error::other)?;
            let digest = history_digest(&lock(&self.committer));
            self.tail.set_applied(self.applied, digest).map_err(io::Error::other)?;
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> NoSnapshots {
        NoSnapshots
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<RaftTypes>, (): ()) -> io::Result<()> {
        Err(no_snapshots())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<RaftTypes, ()>>> {
        Ok(None)
    }
}

pub(crate) struct NoSnapshots;

impl RaftSnapshotBuilder<RaftTypes> for NoSnapshots {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<RaftTypes, ()>> {
        Err(no_snapshots())
    }
}

pub(crate) fn no_snapshots() -> io::Error {
    io::Error::other("there are no snapshots: members that are behind get entries or fetch files")
}

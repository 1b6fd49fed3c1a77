//! What the tasks of a member share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use kimberlite_engine::Engine;
use kimberlite_engine::member::MemberCommitter;
use kimberlite_log::{FileList, LogReader};
use kimberlite_wire::codec::Field;
use kimberlite_wire::{Error, ErrorCode};
use openraft::alias::StoredMembershipOf;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use crate::environment::{Environment, lock, unavailable};
use crate::link::client::Link;
use crate::link::reply::Report;
use crate::link::request::Request;
use crate::members::MemberInfo;
use crate::network::Links;
use crate::options::MemberOptions;
use crate::settings::SecuritySettings;
use crate::storage::apply::Applier;
use crate::storage::tail::Tail;
use crate::types::RaftTypes;

/// What a member can do for its clients at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It leads, and a majority answers it.
    Leader {
        /// The term in which it leads.
        term: u64,
    },
    /// It hears from a leader.
    Follower {
        /// The leader's id.
        leader: u64,
    },
    /// It has lost its leader or its majority a moment ago; requests wait.
    Electing,
    /// It has been without them for too long; requests are refused.
    Unavailable,
}

/// A member that runs.
pub(crate) struct Node {
    pub id: u64,
    pub info: MemberInfo,
    pub options: MemberOptions,
    pub raft: openraft::Raft<RaftTypes, Applier>,
    pub engine: Engine,
    pub committer: Arc<Mutex<MemberCommitter>>,
    pub tail: Arc<Tail>,
    pub reader: LogReader,
    pub environment: Arc<dyn Environment>,
    pub links: Links,
    pub role: watch::Sender<Role>,
    /// Held by whoever proposes. It has the term of this member's epoch for as long as all that was
    /// proposed is applied.
    pub proposer: tokio::sync::Mutex<Option<u64>>,
    /// Shared by the writes that are being forwarded, so that a shutdown can wait for them.
    pub forwarding: Arc<tokio::sync::RwLock<()>>,
    /// The leader to whom clients' writes are passed on, and the link for them.
    pub relay: Mutex<Option<(u64, Link)>>,
    /// Those who wait for a position that holds all that was acknowledged.
    pub readers: mpsc::UnboundedSender<oneshot::Sender<u64>>,
    /// The defect or the disk's error that has stopped it.
    pub failure: OnceLock<Error>,
    pub(super) observed: Mutex<Observed>,
    pub file_copy: watch::Sender<FileCopy>,
}

/// Whether the member is copying another one's files instead of replaying entries.
#[derive(Clone, Debug)]
pub(crate) enum FileCopy {
    /// Its server could not restart it with the files.
    Disabled,
    Idle,
    /// Its log is empty, and it has yet to find out how long that of the others is.
    Undecided,
    Running {
        source: String,
        done_bytes: u64,
        /// 0 while the source prepares its files.
        total_bytes: u64,
    },
    /// The files replace its log when it is started again.
    Complete(Arc<FileList>),
}

impl FileCopy {
    pub(crate) fn declines_entries(&self) -> bool {
        !matches!(self, FileCopy::Disabled | FileCopy::Idle)
    }

    /// Describes an unfinished copy for `cluster status`.
    pub(super) fn describe(&self) -> Option<String> {
        match self {
            FileCopy::Running { source, total_bytes: 0, .. } => {
                Some(format!("it is waiting for {source} to prepare its files"))
            }
            FileCopy::Running { source, done_bytes, total_bytes } => {
                let [done, total] = [done_bytes, total_bytes].map(|bytes| bytes / 1_000_000);
                Some(format!("it is copying the files of {source}: {done} of {total} MB"))
            }
            FileCopy::Complete(_) => Some("it is restarting with the copied files".into()),
            FileCopy::Disabled | FileCopy::Idle | FileCopy::Undecided => None,
        }
    }
}

/// What a member has noticed about itself and the others.
#[derive(Debug)]
pub(crate) struct Observed {
    /// The last message from a leader.
    pub heard: Option<Heard>,
    /// When it last led or followed.
    pub led_at: Instant,
    /// A committed position that it is working towards, and when it heard of it.
    pub target: Option<(u64, Instant)>,
    /// It has applied all that was committed at this time.
    pub current_at: Option<Instant>,
    /// The members that answered the last survey.
    pub peers: BTreeMap<u64, PeerReport>,
    /// The wall clock less the monotonic one, when the clock last agreed with the others.
    pub agreed_clock_ns: Option<i64>,
    pub is_clock_wrong: bool,
    /// Whether its clock and its log permit it to be a candidate, as of the last survey.
    pub may_stand: bool,
    pub config_digest: u64,
    pub token_digest: u64,
    pub settings: SecuritySettings,
    /// Why clients cannot use this member's server.
    pub client_problem: Option<&'static str>,
    /// Why the leader has not completed the segment that compaction waits for.
    pub roll_failure: Option<Error>,
    /// The last term in which it led or followed, and how many such terms it has seen.
    pub led_term: u64,
    pub leader_changes: u64,
    /// Whether it has never been a member, as far as it knows.
    pub is_new: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Heard {
    pub leader: u64,
    /// `None` until a new leader has committed an entry.
    pub committed: Option<u64>,
    pub at: Instant,
}

#[derive(Clone, Debug)]
pub(crate) struct PeerReport {
    pub report: Report,
    /// How far its clock is ahead of this member's; `None` if the answer took too long to tell.
    pub clock_offset_ns: Option<i64>,
    pub round_trip: Duration,
}

impl Node {
    pub(crate) fn observed(&self) -> MutexGuard<'_, Observed> {
        lock(&self.observed)
    }

    pub(crate) fn role(&self) -> Role {
        *self.role.borrow()
    }

    /// Waits until the role is another one than this.
    pub(crate) async fn role_ends(&self, role: Role) {
        // The sender lives in `self`.
        let _ = self.role.subscribe().wait_for(|now| *now != role).await;
    }

    /// The id of the leader, while it is heard from.
    pub(crate) fn leader(&self) -> Option<u64> {
        match self.role() {
            Role::Leader { .. } => Some(self.id),
            Role::Follower { leader } => Some(leader),
            Role::Electing | Role::Unavailable => None,
        }
    }

    /// The members as of the last entry, committed or not.
    pub(crate) fn members(&self) -> Arc<StoredMembershipOf<RaftTypes>> {
        self.raft.server_metrics().borrow_watched().membership_config.clone()
    }

    /// The link to another member.
    pub(crate) fn link(&self, member_id: u64) -> Result<Link, Error> {
        let members = self.members();
        let info = members.membership().get_node(&member_id);
        Ok(self.links.to(member_id, info.ok_or_else(|| self.refusal())?))
    }

    /// Has the leader do something that may be done twice, or does it `here` if this member leads.
    /// Tries again while leaders change, until the member is unavailable; callers bound the time.
    pub(crate) async fn ask_leader<T: Field, F: Future<Output = Result<T, Error>>>(
        &self,
        request: impl Fn() -> Request,
        here: impl Fn() -> F,
    ) -> Result<T, Error> {
        loop {
            let role = self.role();
            let result = match role {
                Role::Leader { .. } => here().await,
                Role::Follower { leader } => {
                    let request = request();
                    // A change may be the very reason why this member no longer hears the leader.
                    let is_change = matches!(request, Request::Change(_));
                    tokio::select! {
                        biased;
                        reply = async { self.link(leader)?.call(request).await } => reply,
                        () = self.role_ends(role), if !is_change => continue,
                    }
                }
                Role::Electing => Err(self.refusal()),
                Role::Unavailable => return Err(self.refusal()),
            };
            match result {
                Err(error) if error.code == ErrorCode::ClusterUnavailable => {
                    let _ = timeout(self.options.heartbeat() / 4, self.role_ends(role)).await;
                }
                result => return result,
            }
        }
    }

    /// Why this member cannot do what only a leader can.
    pub(crate) fn refusal(&self) -> Error {
        if self.leader().is_none()
            && let Some(stall) = self.links.stalls.explanation(&self.info.address)
        {
            return unavailable(format!("there is no leader, so nothing was done; {stall}"));
        }
        let members = self.members();
        let leader = self.leader().filter(|id| *id != self.id);
        unavailable(match leader.and_then(|id| members.membership().get_node(&id)) {
            Some(leader) => format!(
                "the member at {} is not the leader; nothing was done: send writes to {}",
                self.info.client_address, leader.client_address
            ),
            None => format!(
                "the member at {} cannot reach a majority of its cluster; nothing was done: try \
                 again, and check the members with `kimberlite cluster status`",
                self.info.client_address
            ),
        })
    }

    /// How long ago it had applied all that was committed; `None` if it has not since its start.
    pub(crate) fn lag(&self) -> Option<Duration> {
        self.observed().current_at.map(|at| at.elapsed())
    }
}

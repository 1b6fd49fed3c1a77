//! A member of a cluster, as its server uses it.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_engine::member::folder_kind;
use kimberlite_engine::{BoxFuture, Caller, Engine, TaggedResponse};
use kimberlite_log::FolderKind;
use kimberlite_wire::constant::ACCEPT_LOSS;
use kimberlite_wire::{
    ChangeClusterRequest, ChangeClusterResponse, ClusterStatusResponse, Error, ErrorCode,
    RemovalStatusRequest, Request, Response, Routing, Tagged, tag,
};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::environment::{Environment, lock, run_blocking};
use crate::forming::{Founding, become_member};
use crate::link::reply::Report;
use crate::link::request::{CompactionQuery, Request as MemberRequest};
use crate::members::{MemberInfo, is_voter};
use crate::node::relay::WriteRelay;
use crate::node::serve::{Answerer, accept};
use crate::node::start::{Tasks, start};
use crate::node::state::{FileCopy, Node, Role};
use crate::node::{accept_loss, changes, compaction, handover, reads, survey, verify};
use crate::options::{MemberOptions, check_address};
use crate::storage::writer::stopped;

/// A running member. Its methods may be called on any runtime; dropping it ends it as a crash would.
pub struct Member {
    node: Arc<Node>,
    /// The runtime of its tasks.
    runtime: Handle,
    /// The tasks, and the one that accepts other members; `None` once it has stopped.
    tasks: Mutex<Option<(Tasks, JoinSet<()>)>>,
}

/// How a member sees its cluster at the moment.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The members, as `cluster_status` shows them.
    pub status: ClusterStatusResponse,
    /// How long ago it had applied all that was committed; `None` if it has not since its start.
    pub lag: Option<Duration>,
    /// In how many terms it has had a leader since its start.
    pub leader_changes: u64,
    /// Whether its clock is right, its disk works and it knows of no damage.
    pub may_lead: bool,
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Member({:016x})", self.node.id)
    }
}

impl Member {
    /// Starts a member on the current runtime, which should have one thread. A server whose folder
    /// is not a member's yet first waits for the others: CLUSTER_UNAVAILABLE if that takes too
    /// long, INVALID_ARGUMENT if they cannot form a cluster. Otherwise it fails like
    /// [`Engine::open`].
    pub async fn start(
        options: MemberOptions,
        environment: Arc<dyn Environment>,
    ) -> Result<Member, Error> {
        Member::start_with(options, environment, || Founding::Allowed).await
    }

    /// [`Member::start`], which calls `founding` repeatedly while it waits for the others.
    pub(crate) async fn start_with(
        options: MemberOptions,
        environment: Arc<dyn Environment>,
        founding: impl Fn() -> Founding + Send + Sync,
    ) -> Result<Member, Error> {
        let mut listed = options.members.clone();
        listed.sort_unstable();
        listed.dedup();
        listed.iter().chain([&options.address]).try_for_each(|at| check_address(at).map(drop))?;
        let info = MemberInfo {
            address: options.address.clone(),
            client_address: options.client_address.clone(),
            release: env!("CARGO_PKG_VERSION").to_string(),
            format: environment.member_format(),
        };
        let engine = options.engine.clone();
        let kind = run_blocking(&*environment, move || folder_kind(&engine)).await??;
        let own = Report { info: info.clone(), listed, ..Report::default() };
        let answerer = Arc::new(Answerer::default());
        let mut accepting = JoinSet::new();
        accepting.spawn(accept(environment.clone(), answerer.clone()));
        if kind != FolderKind::Member {
            become_member(&options, own, founding, &answerer, &environment).await?;
        }
        let tasks = start(options, info, environment).await?;
        let node = answerer.node.get_or_init(|| tasks.node.clone()).clone();
        Ok(Member { node, runtime: Handle::current(), tasks: Mutex::new(Some((tasks, accepting))) })
    }

    /// Its id, which is random and never 0.
    pub fn id(&self) -> u64 {
        self.node.id
    }

    /// Its database. Reads that go there directly may be stale.
    pub fn engine(&self) -> &Engine {
        &self.node.engine
    }

    /// What it can do for clients, now and from now on.
    pub fn role(&self) -> watch::Receiver<Role> {
        self.node.role.subscribe()
    }

    /// Whether clients should connect: it has a leader, votes, and is at most a second behind.
    pub fn is_ready(&self) -> bool {
        let is_current = self.node.lag().is_some_and(|lag| lag <= self.node.options.max_lag());
        let is_voter = is_voter(self.node.members().membership(), self.node.id);
        let is_usable = self.node.observed().client_problem.is_none();
        self.node.leader().is_some() && is_current && is_voter && is_usable && !self.is_recovering()
    }

    /// Whether it may have lost entries that it acknowledged, and therefore restricts its votes.
    pub fn is_recovering(&self) -> bool {
        self.node.tail.lock().trust.is_recovering()
    }

    /// Whether it knows of a member, itself included, whose history contradicts the leader's.
    pub fn has_seen_divergence(&self) -> bool {
        !self.node.links.diverged().is_empty() || self.node.tail.lock().trust.integrity.is_diverged
    }

    /// The address for clients of the leader, if another member is known to be it.
    pub fn leader_address(&self) -> Option<String> {
        let (leader, members) = (self.node.leader()?, self.node.members());
        let info = members.membership().get_node(&leader).filter(|_| leader != self.node.id)?;
        Some(info.client_address.clone())
    }

    /// The addresses for clients of all voters.
    pub fn client_addresses(&self) -> Vec<String> {
        let members = self.node.members();
        let voters =
            members.membership().nodes().filter(|(id, _)| is_voter(members.membership(), **id));
        let mut addresses: Vec<_> = voters.map(|(_, info)| info.client_address.clone()).collect();
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    /// How it sees the cluster.
    pub fn view(&self) -> ClusterView {
        let (status, lag) = (survey::status(&self.node), self.node.lag());
        let leader_changes = self.node.observed().leader_changes;
        ClusterView { status, lag, leader_changes, may_lead: self.node.problem().is_none() }
    }

    /// Sets the digest of its tokens and tenants, by which operators see where members differ.
    pub fn set_config_digest(&self, digest: u64) {
        self.node.observed().config_digest = digest;
    }

    /// Sets the digest of its token hashes.
    pub fn set_token_digest(&self, digest: u64) {
        self.node.observed().token_digest = digest;
    }

    /// A member's token digest. One that has not reported any yet is assumed to match this member.
    pub fn token_digest(&self, member_id: u64) -> u64 {
        let observed = self.node.observed();
        let reported = observed.peers.get(&member_id).map(|peer| peer.report.token_digest);
        reported.filter(|digest| *digest != 0).unwrap_or(observed.token_digest)
    }

    /// Sets the security settings that members compare, in addition to encryption. The values are
    /// sent to other members and logged, so they must not be secret.
    pub fn set_security_settings(&self, settings: &[(&str, String)]) {
        self.node.observed().settings.set(settings);
    }

    /// Sets whether its server's last reload has failed, which the cluster's status shows.
    #[doc(hidden)]
    pub fn set_reload_failed(&self, has_failed: bool) {
        self.node.observed().settings.has_reload_failed = has_failed;
    }

    /// Each security setting, with the number of members whose value differs from this member's.
    pub fn differing_settings(&self) -> Vec<(String, usize)> {
        self.node.observed().settings.counts()
    }

    /// Sets why clients cannot use its server, such as an expired certificate. While a problem is
    /// set, the member is not ready and transfers leadership to another member.
    pub fn set_client_problem(&self, problem: Option<&'static str>) {
        self.node.observed().client_problem = problem;
    }

    /// Lets it copy the files of another member if it is new or far behind. The caller must stop it
    /// and start it again when [`Member::has_copied_files`] completes.
    #[doc(hidden)]
    pub fn enable_file_copies(&self) {
        let is_empty = self.node.tail.lock().last().index == 0;
        let state = if is_empty { FileCopy::Undecided } else { FileCopy::Idle };
        self.node.file_copy.send_replace(state);
    }

    /// Completes when it has files that replace its log at the next start.
    #[doc(hidden)]
    pub async fn has_copied_files(&self) {
        let is_complete = |copy: &FileCopy| matches!(copy, FileCopy::Complete(_));
        // The sender lives in `self`.
        let _ = self.node.file_copy.subscribe().wait_for(is_complete).await;
    }

    /// The disk's error or the defect that has stopped it.
    pub fn failure(&self) -> Option<Error> {
        self.node.failure.get().cloned()
    }

    /// Waits until it has applied all that was acknowledged before the call. CLUSTER_UNAVAILABLE if
    /// that takes longer than `bound`.
    pub async fn catch_up(&self, bound: Duration) -> Result<(), Error> {
        reads::catch_up(&self.node, bound).await
    }

    /// [`Engine::execute`] for a cluster. CLUSTER_UNAVAILABLE says that nothing was done, and
    /// CLOSED that a write may or may not take effect. After either for an append, all later
    /// appends of this caller are refused, so that none overtakes its repetition.
    pub fn execute(
        &self,
        caller: &Arc<Caller>,
        request: Tagged<Request>,
        payload: Bytes,
        timeout: Option<Duration>,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
        let (node, caller) = (&self.node, caller.clone());
        let operation = request.body.operation();
        let is_direct = match operation.routing() {
            // An entry that this member has yet to apply must not look like a rollback.
            Routing::Direct => request.seen_position() <= node.engine.position(),
            Routing::CatchUp | Routing::Member => request.body.is_stale(),
        };
        if is_direct {
            return node.engine.execute(&caller, request, payload, timeout, false);
        }
        let (node, runtime, started) = (node.clone(), self.runtime.clone(), Instant::now());
        Box::pin(async move {
            let body = match request.body {
                Request::ClusterStatus(_) => {
                    caller.check_admin_of_all(operation)?;
                    Response::ClusterStatus(survey::status(&node))
                }
                Request::ChangeCluster(wanted) => {
                    caller.check_admin_of_all(operation)?;
                    let changed = match wanted.action {
                        ACCEPT_LOSS => runtime.spawn(accept_loss::accept(node, caller)),
                        _ => runtime.spawn(change(node, wanted)),
                    };
                    let position = changed.await.map_err(|_| stopped())??;
                    Response::ChangeCluster(ChangeClusterResponse { position })
                }
                _ => {
                    // The other half is for the client to ask another member.
                    let half = timeout.map_or(Duration::MAX, |timeout| timeout / 2);
                    reads::catch_up(&node, half.min(node.options.patience())).await?;
                    let left = || timeout.map(|timeout| timeout.saturating_sub(started.elapsed()));
                    let stream_id = request.body.stream_id();
                    let protects_copy = request.tags.or_default(tag::PROTECTS_COPY);
                    let compact = matches!(
                        request.body,
                        Request::RemovalStatus(RemovalStatusRequest { compact: true, .. })
                    );
                    // Only the status of a request is limited to its tenant.
                    let has_reference = matches!(
                        &request.body,
                        Request::RemovalStatus(status) if !status.reference.is_empty()
                    );
                    let tenant_id = has_reference.then(|| caller.tenant_id());
                    let own = node.engine.execute(&caller, request, payload, left(), false).await?;
                    return match own.body {
                        Response::RemovalStatus(_) => {
                            with_all_members(node, &runtime, own, tenant_id, compact).await
                        }
                        Response::ReadLog(_) => with_cluster_encryption(&node, own, protects_copy),
                        Response::Verify(_) => {
                            with_verified_peers(node, &runtime, own, stream_id, left()).await
                        }
                        _ => Ok(own),
                    };
                }
            };
            Ok(TaggedResponse::new(body))
        })
    }

    /// The way to the leader for all writes of one client; `None` unless this member follows. Those
    /// of a client without one go to [`Member::execute`].
    pub fn relay(&self) -> Option<WriteRelay> {
        let _entered = self.runtime.enter();
        WriteRelay::open(&self.node)
    }

    /// Gives the lead to another member if it has it, so that a shutdown needs no election.
    pub async fn hand_over(&self) {
        let node = self.node.clone();
        if node.leader() == Some(node.id) {
            // Without a successor the others hold an election, as after a crash.
            let _ = self.runtime.spawn(async move { handover::hand_over(&node, None).await }).await;
        }
    }

    /// Stops it and closes its database. Calling it again is harmless.
    pub async fn stop(&self) -> Result<(), Error> {
        let Some((tasks, accepting)) = lock(&self.tasks).take() else { return Ok(()) };
        let stopped = self.runtime.spawn(tasks.stop()).await;
        drop(accepting);
        stopped.map_err(|_| Error::new(ErrorCode::Panic, "stopping the member panicked"))?
    }
}

/// Completes the engine's response to `removal_status`, which describes only this member.
async fn with_all_members(
    node: Arc<Node>,
    runtime: &Handle,
    mut response: TaggedResponse,
    tenant_id: Option<u64>,
    compact: bool,
) -> Result<TaggedResponse, Error> {
    if let Response::RemovalStatus(status) = &mut response.body {
        let query = CompactionQuery { tenant_id, position: status.position, start: compact };
        let members = runtime.spawn(compaction::status(node, query));
        status.members = members.await.map_err(|_| stopped())?;
    }
    Ok(response)
}

/// Completes the engine's response to `verify` by verifying the other members' copies.
async fn with_verified_peers(
    node: Arc<Node>,
    runtime: &Handle,
    mut response: TaggedResponse,
    stream_id: u64,
    timeout: Option<Duration>,
) -> Result<TaggedResponse, Error> {
    if let Response::Verify(own) = response.body.clone() {
        // Unlike a plain task, the set is cancelled with this future.
        let (mut task, bound) = (JoinSet::new(), timeout.unwrap_or(Duration::MAX));
        task.spawn_on(verify::verify_peers(node, stream_id, own, bound), runtime);
        let skipped = task.join_next().await.and_then(Result::ok).ok_or_else(stopped)??;
        response.tags.set_unless_default(tag::SKIPPED_MEMBERS, skipped);
    }
    Ok(response)
}

/// To a backup, the database is encrypted if any member is, whichever member it reads from.
fn with_cluster_encryption(
    node: &Node,
    mut response: TaggedResponse,
    protects_copy: bool,
) -> Result<TaggedResponse, Error> {
    if node.observed().settings.is_any_peer_encrypted() {
        if !protects_copy {
            let detail = "other members of the cluster are encrypted, and this client would copy \
                          the log in plaintext; upgrade the client";
            return Err(Error::new(ErrorCode::VersionMismatch, detail));
        }
        response.tags.set(tag::IS_ENCRYPTED, true);
    }
    Ok(response)
}

/// CLUSTER_UNAVAILABLE if no leader was asked, and TIMEOUT if one was and has not finished.
async fn change(node: Arc<Node>, request: ChangeClusterRequest) -> Result<u64, Error> {
    reads::catch_up(&node, node.options.patience()).await?;
    let ask = || MemberRequest::Change(request.clone());
    let changed = node.ask_leader(ask, || changes::change(&node, &request));
    match timeout(node.options.patience() * 3, changed).await {
        Ok(Err(Error { code: ErrorCode::ClusterUnavailable, .. })) | Err(_) => {
            let detail = "no majority has confirmed the change in time; it may still take effect, \
                          and repeating it is harmless";
            Err(Error::new(ErrorCode::Timeout, detail))
        }
        Ok(result) => result,
    }
}

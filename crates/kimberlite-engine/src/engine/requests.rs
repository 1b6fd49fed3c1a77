//! Dispatches each request to the part of the engine that handles it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::{
    ClaimReaderRequest, ClaimWithRequest, Error, FollowRequest, FollowRetainedRequest,
    FollowWithRequest, Operation, Request, SentTwice,
};

use super::{Engine, EngineInner};
use crate::audit::{Attempt, AuditedCall};
use crate::caller::Caller;
use crate::commit::{change_retention, checks};
use crate::conditional;
use crate::ledger;
use crate::may_block::may_block;
use crate::permissions;
use crate::query;
use crate::queue::{Deadline, ReaderChange, RetentionChange};
use crate::read;
use crate::removal;
use crate::response::{BoxFuture, EngineResponse, ready, translating};

impl Engine {
    /// Runs the operation that the request asks for; `payload` holds the events of an append.
    ///
    /// Appends and other writes are queued before this returns, so that the order of calls is the
    /// order of appends. The calling thread hashes a large append first.
    ///
    /// `timeout` bounds waiting and queries. A write that has not begun by then is not made
    /// (TIMEOUT); one that has begun is waited for. Dropping the future cancels reads and queries,
    /// but not a write, which is under way.
    pub fn handle(
        &self,
        caller: &Arc<Caller>,
        request: Request,
        payload: Bytes,
        timeout: Option<Duration>,
    ) -> BoxFuture<'static, Result<EngineResponse, Error>> {
        self.handle_blocking(caller, request, payload, timeout, may_block())
    }

    /// [`Engine::handle`] for a thread that may be able to wait for the disk.
    ///
    /// `may_block` lets the engine block this thread for an append: the thread then commits it by
    /// itself if it is small and no other request waits, which saves waking two threads. Such a
    /// call exceeds its deadline by as long as the disk takes. If the disk was slow before, the
    /// commit thread waits for it instead. The future's first poll does the same for the audit
    /// record of a read.
    pub fn handle_blocking(
        &self,
        caller: &Arc<Caller>,
        request: Request,
        payload: Bytes,
        timeout: Option<Duration>,
        may_block: bool,
    ) -> BoxFuture<'static, Result<EngineResponse, Error>> {
        let attempt = Attempt::of(&request);
        let mut response = self.dispatch(caller, request, payload, timeout, may_block);
        if let Some(translate) = caller.error_translation() {
            response = translating(response, translate);
        }
        // A read-only database refuses every write, whoever asks for it.
        if self.inner.is_read_only && attempt.operation.sent_twice() != SentTwice::Read {
            return response;
        }
        self.audited(caller, attempt, timeout).observe(response)
    }

    pub(super) fn audited(
        &self,
        caller: &Arc<Caller>,
        attempt: Attempt,
        timeout: Option<Duration>,
    ) -> AuditedCall {
        let (audit, caller) = (self.inner.reads.audit.clone(), caller.clone());
        AuditedCall { audit, caller, attempt, timeout }
    }

    fn dispatch(
        &self,
        caller: &Arc<Caller>,
        request: Request,
        payload: Bytes,
        timeout: Option<Duration>,
        may_block: bool,
    ) -> BoxFuture<'static, Result<EngineResponse, Error>> {
        let EngineInner { writes, lookups, reads, queries, allows_deletions, .. } = &*self.inner;
        let (applied, ledgers) = (&reads.applied, &self.inner.ledgers);
        let mut deadline = Deadline::after(timeout, &writes.queue);
        deadline.may_block = may_block;
        let write = |checked| match checked {
            Ok(operation) => lookups.submit(operation, deadline.at(), may_block),
            Err(error) => ready(Err(error)),
        };
        if let Err(error) = permissions::check_request(caller, request.operation()) {
            return ready(Err(error));
        }
        self.removals().note_request(request.operation());
        let change_reader = |change| write(checks::change_reader(applied, caller, change));
        let removals = || self.removals().clone();
        let operation = request.operation();
        let follow = |request| {
            let queue = writes.queue.clone();
            let timer: crate::state::Timer =
                Arc::new(move |at, waker| queue.wake_at(at, &mut None, waker));
            ready(read::follow(reads.clone(), caller.clone(), request, operation, timer))
        };
        let retain = |change| write(change_retention(applied, caller, change));
        match request {
            Request::Transact(request) => {
                let done = write(checks::transact(applied, caller, &request, payload));
                Box::pin(read::with_first_offsets(reads.clone(), caller.clone(), request, done))
            }
            Request::AppendIf(request) => {
                conditional::append_if(lookups, caller, (request, payload), deadline, may_block)
                    .unwrap_or_else(|error| ready(Err(error)))
            }
            Request::ClaimReader(ClaimReaderRequest { name, owner, from_position, filter }) => {
                let claim =
                    ClaimWithRequest { name, owner, from_position, filter, removal_notices: false };
                change_reader(ReaderChange::Claim(claim, operation))
            }
            Request::ClaimWith(claim) => change_reader(ReaderChange::Claim(claim, operation)),
            Request::GroupHeartbeat(beat) => {
                let (position, time) = (beat.seen_position, beat.seen_timestamp_ns);
                let change = ReaderChange::Heartbeat(Box::new(beat));
                let job = checks::change_reader(applied, caller, change);
                write(job.and_then(|job| read::check_seen(reads, position, time).map(|()| job)))
            }
            Request::ResolveParked(request) => change_reader(ReaderChange::ResolveParked(request)),
            Request::RewindReader(request) => change_reader(ReaderChange::Rewind(request)),
            Request::CommitReader(request) => change_reader(ReaderChange::Commit(request)),
            Request::CommitChecked(request) => match read::check_commit(reads, caller, request) {
                Ok(commit) => {
                    Box::pin(read::as_checked(change_reader(ReaderChange::Commit(commit))))
                }
                Err(error) => ready(Err(error)),
            },
            Request::DeleteReader(request) => {
                change_reader(ReaderChange::Delete { name: request.name })
            }
            Request::Erase(request) => {
                Box::pin(removal::erase(removals(), caller.clone(), request, payload, deadline))
            }
            Request::SettleErasure(request) => {
                Box::pin(removal::settle_erasure(removals(), caller.clone(), request, deadline))
            }
            Request::Expire(request) => {
                Box::pin(removal::expire(removals(), caller.clone(), request, payload, deadline))
            }
            Request::RemovalStatus(request) => {
                let (caller, backup) = (caller.clone(), self.backup_progress());
                Box::pin(removal::removal_status(removals(), caller, request, backup, deadline))
            }
            Request::PendingReaders(request) => {
                Box::pin(removal::pending_readers(removals(), caller.clone(), request, deadline))
            }
            Request::ClockStatus(_) => ready(removal::clock_status(self.removals(), caller)),
            Request::ConfirmClock(request) => {
                Box::pin(removal::confirm_clock(removals(), caller.clone(), request, deadline))
            }
            Request::ReportBackup(report) => Box::pin(removal::report_backup(
                removals(),
                caller.clone(),
                report.backup,
                deadline,
            )),
            Request::CopyRemovals(request) => {
                let after = request.after_position;
                Box::pin(removal::copy_removals(removals(), caller.clone(), after, deadline))
            }
            Request::SetPolicy(_) | Request::SetDeletingPolicy(_) => {
                let submitted = removal::submit_policy(request, &retain);
                Box::pin(removal::finish_policy(removals(), caller.clone(), submitted, deadline))
            }
            Request::DeleteStream(request) => {
                Box::pin(removal::delete_stream(removals(), caller.clone(), request, deadline))
            }
            Request::SetQuota(request) => {
                Box::pin(removal::set_quota(removals(), caller.clone(), request, deadline))
            }
            Request::TenantUsage(request) => {
                Box::pin(removal::tenant_usage(removals(), caller.clone(), request, deadline))
            }
            Request::PlaceHold(request) => retain(RetentionChange::PlaceHold(request)),
            Request::ReleaseHold(request) => retain(RetentionChange::ReleaseHold(request)),
            Request::ListReaders(_) | Request::DescribeGroup(_) => {
                self.describe_readers(caller.clone(), request, deadline)
            }
            Request::ReadFiltered(request) => {
                Box::pin(read::read_filtered(reads.clone(), caller.clone(), request, deadline))
            }
            Request::ReadBackwards(request) => {
                Box::pin(read::read_backwards(reads.clone(), caller.clone(), request, deadline))
            }
            Request::CheckHistory(request) => ready(read::check_history(reads, caller, &request)),
            Request::CheckReader(request) => ready(read::check_reader(reads, caller, &request)),
            Request::FollowWith(request) => follow(request),
            Request::Follow(FollowRequest { stream_id, from, filter, .. })
            | Request::FollowRetained(FollowRetainedRequest { stream_id, from, filter, .. }) => {
                let (skip_expired, rest) =
                    (operation == Operation::FollowRetained, Default::default());
                follow(FollowWithRequest { stream_id, from, filter, skip_expired, ..rest })
            }
            Request::Append(request) => write(checks::append(applied, caller, &request, payload)),
            Request::CreateStream(request) => {
                write(checks::create_stream(applied, caller, request))
            }
            Request::OpenProducer(_) => write(checks::open_producer(applied, caller)),
            Request::CreateTenant(request) => {
                write(checks::create_tenant(applied, caller, request.tenant_id))
            }
            Request::DeleteTenant(request) => {
                self.removals().load_gaps(request.tenant_id);
                write(checks::delete_tenant(applied, caller, request.tenant_id, *allows_deletions))
            }
            Request::Read(request) => {
                Box::pin(read::read_events(self.read_paths(), caller.clone(), request, deadline))
            }
            Request::ReadStored(request) => {
                Box::pin(read::read_stored(self.read_paths(), caller.clone(), request, deadline))
            }
            Request::Subscribe(request) => {
                Box::pin(read::subscribe(reads.clone(), caller.clone(), request, deadline))
            }
            Request::Verify(request) => {
                Box::pin(read::verify(self.read_paths(), caller.clone(), request, deadline))
            }
            Request::SignLedger(request) => {
                Box::pin(ledger::sign(ledgers.clone(), caller.clone(), request, deadline))
            }
            Request::Prove(request) => {
                Box::pin(ledger::prove(ledgers.clone(), caller.clone(), request, deadline))
            }
            Request::ReadLedger(read) => {
                ready(ledger::read_ledger(self.read_paths(), caller, &read))
            }
            Request::Query(request) => {
                Box::pin(query::run_query(queries.clone(), caller.clone(), request, deadline))
            }
            Request::SetView(request) => {
                Box::pin(query::set_view(queries.clone(), caller.clone(), request, deadline))
            }
            Request::ListStreams(request) => ready(read::list_streams(reads, caller, &request)),
            Request::StreamInfo(request) => ready(read::stream_info(reads, caller, &request)),
            Request::DescribePermissions(_) => ready(read::describe_permissions(reads, caller)),
            Request::ListTenants(_) => ready(read::list_tenants(reads, caller)),
            Request::ReadLog(request) => {
                self.read_log(caller, (operation, read::as_copy_log(&request), payload), deadline)
            }
            Request::CopyLog(request) => {
                self.read_log(caller, (operation, request, payload), deadline)
            }
            Request::ClusterStatus(_) | Request::ChangeCluster(_) => {
                ready(caller.check_admin_of_all(operation).and(Err(no_cluster(operation))))
            }
            Request::Hello(_) => {
                ready(Err(Error::protocol("hello opens a connection; it is not an operation here")))
            }
        }
    }

    fn read_log(
        &self,
        caller: &Arc<Caller>,
        request: (Operation, kimberlite_wire::CopyLogRequest, Bytes),
        deadline: Deadline,
    ) -> BoxFuture<'static, Result<EngineResponse, Error>> {
        let wait = Some(Duration::from_millis(request.1.wait_ms));
        let wait = Deadline::after(wait, &self.inner.writes.queue);
        let files = (self.is_encrypted(), self.compactor().clone());
        Box::pin(read::read_log(self.read_paths(), caller.clone(), request, files, wait, deadline))
    }

    /// Only a leader knows the leases, so on a member the request passes the committer first.
    fn describe_readers(
        &self,
        caller: Arc<Caller>,
        request: Request,
        deadline: Deadline,
    ) -> BoxFuture<'static, Result<EngineResponse, Error>> {
        let EngineInner { writes, reads, clock, .. } = &*self.inner;
        let (writes, reads, clock) = (writes.clone(), reads.clone(), clock.clone());
        Box::pin(async move {
            let look = ReaderChange::Look(request.operation());
            let look = checks::change_reader(&reads.applied, &caller, look)?;
            if reads.applied.may_lag {
                writes.run_on_commit_thread(look, deadline.at()).await??;
            }
            let now_ns = clock.now_ns(reads.applied.last_timestamp_ns());
            match request {
                Request::DescribeGroup(group) => {
                    read::describe_group(reads, caller, group.name, now_ns, deadline).await
                }
                _ => read::list_readers(reads, caller, now_ns, deadline).await,
            }
        })
    }
}

/// The server of a cluster's member answers the operations about the cluster by itself.
fn no_cluster(operation: Operation) -> Error {
    Error::invalid(format!(
        "{} was rejected: this database is not in a cluster. Connect to a server whose \
         configuration has the section [cluster]",
        operation.name()
    ))
}

//! Dispatches each request to the part of the engine that handles it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::{Error, Operation, ReadLogRequest, Request, SentTwice, Tagged, Tags, tag};

use super::{Engine, EngineInner};
use crate::audit::{Attempt, AuditedCall};
use crate::caller::Caller;
use crate::command;
use crate::commit::{change_retention, checks};
use crate::conditional;
use crate::ledger;
use crate::permissions;
use crate::query;
use crate::queue::{Deadline, Heartbeat, ReaderChange, RetentionChange};
use crate::read;
use crate::removal;
use crate::response::{BoxFuture, TaggedResponse, ready};
use crate::sync::lock;
use crate::{backup_report, clock_calls, erasure, prefixes, quotas, restore};

impl Engine {
    /// Runs the operation that the request asks for; `payload` holds the events of an append.
    ///
    /// Appends and other writes are queued before this returns, so that the order of calls is the
    /// order of appends. The calling thread hashes a large append first. Only a hold that needs
    /// events is queued later, after its check.
    ///
    /// `timeout` bounds waiting and queries. A write that has not begun by then is not made
    /// (TIMEOUT); one that has begun is waited for. Dropping the future cancels reads and queries,
    /// but not a write, which is under way.
    ///
    /// `may_block` lets the engine block this thread for an append: the thread then commits it by
    /// itself if it is small and no other request waits, which saves waking two threads. Such a
    /// call exceeds its deadline by as long as the disk takes. If the disk was slow before, the
    /// commit thread waits for it instead. The future's first poll does the same for the audit
    /// record of a read.
    pub fn execute(
        &self,
        caller: &Arc<Caller>,
        request: Tagged<Request>,
        payload: Bytes,
        timeout: Option<Duration>,
        may_block: bool,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
        let attempt = Attempt::of(&request.body);
        let response = self.dispatch(caller, request, payload, timeout, may_block);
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
        Tagged { body: request, tags }: Tagged<Request>,
        payload: Bytes,
        timeout: Option<Duration>,
        may_block: bool,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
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
        // Verifying a chain does not put the database in use.
        if !tags.or_default(tag::FROM_DISK) {
            self.removals().note_request(request.operation());
        }
        let change_reader = |change| write(checks::change_reader(applied, caller, change));
        let removals = || self.removals().clone();
        let operation = request.operation();
        let retain = |change| write(change_retention(applied, caller, change));
        match request {
            Request::Transact(request) => {
                let done = write(checks::transact(applied, caller, &request, payload));
                Box::pin(read::with_first_offsets(reads.clone(), caller.clone(), request, done))
            }
            Request::AppendIf(request) => {
                let write = (request, payload, &tags);
                conditional::append_if(lookups, caller, write, deadline, may_block)
                    .unwrap_or_else(|error| ready(Err(error)))
            }
            Request::LoadHistories(request) => {
                let call = (Operation::LoadHistories, 0);
                let lookups = lookups.clone();
                self.read_as_of(caller, call, tags, deadline, |_, caller, tags, deadline| {
                    command::load_histories(lookups, caller, request, tags, deadline)
                })
            }
            Request::CommitCommand(request) => {
                let write = (request, payload);
                Box::pin(command::commit_command(lookups.clone(), caller.clone(), write, deadline))
            }
            Request::ClaimReader(claim) => {
                let removal_notices = tags.or_default(tag::REMOVAL_NOTICES);
                let accepts_gap = tags.or_default(tag::ACCEPT_GAP);
                change_reader(ReaderChange::Claim { claim, removal_notices, accepts_gap })
            }
            Request::GroupHeartbeat(request) => {
                let (position, time) = (request.seen_position, request.seen_timestamp_ns);
                let (report, waiting) =
                    (tags.get(tag::WORKER_REPORT), tags.or_default(tag::WAITING_EVENTS));
                let settled_removal = tags.get(tag::SETTLED_REMOVAL);
                let beat = Arc::new(Heartbeat {
                    request,
                    report,
                    waiting,
                    settled_removal,
                    accepts_gap: tags.or_default(tag::ACCEPT_GAP),
                    abandons_batch: tags.or_default(tag::ABANDONS_BATCH),
                    leaves_handler: tags.or_default(tag::LEAVES_HANDLER),
                    ..Heartbeat::default()
                });
                let job =
                    checks::change_reader(applied, caller, ReaderChange::Heartbeat(beat.clone()));
                let done = write(
                    job.and_then(|job| read::check_seen(reads, position, time).map(|()| job)),
                );
                Box::pin(async move {
                    let mut response = done.await?;
                    if let Some(state) = lock(&beat.state).take() {
                        response.tags.set(tag::GROUP_STATE, state);
                    }
                    Ok(response)
                })
            }
            Request::ResolveParked(request) => {
                let skips_blocking = tags.or_default(tag::SKIPS_BLOCKING);
                change_reader(ReaderChange::ResolveParked { request, skips_blocking })
            }
            Request::RewindReader(request) => change_reader(ReaderChange::Rewind(request)),
            Request::CommitReader(commit) => {
                let accepts_gap = tags.or_default(tag::ACCEPT_GAP);
                let job = checks::change_reader(
                    applied,
                    caller,
                    ReaderChange::Commit { commit, accepts_gap },
                );
                let position = tags.or_default(tag::SEEN_POSITION);
                let time = tags.or_default(tag::SEEN_TIMESTAMP_NS);
                write(job.and_then(|job| read::check_seen(reads, position, time).map(|()| job)))
            }
            Request::DeleteReader(request) => {
                change_reader(ReaderChange::Delete { name: request.name })
            }
            Request::Erase(request) => {
                Box::pin(erasure::erase(removals(), caller.clone(), request, tags, deadline))
            }
            Request::SettleErasure(request) => {
                Box::pin(erasure::settle_erasure(removals(), caller.clone(), request, deadline))
            }
            Request::Expire(request) => {
                Box::pin(removal::expire(removals(), caller.clone(), request, tags, deadline))
            }
            Request::RemovalStatus(request) => {
                let (caller, backup) = (caller.clone(), self.backup_progress());
                Box::pin(erasure::removal_status(removals(), caller, request, backup, deadline))
            }
            Request::PendingReaders(request) => {
                Box::pin(erasure::pending_readers(removals(), caller.clone(), request, deadline))
            }
            Request::ClockStatus(_) => ready(clock_calls::clock_status(self.removals(), caller)),
            Request::ConfirmClock(request) => {
                Box::pin(clock_calls::confirm_clock(removals(), caller.clone(), request, deadline))
            }
            Request::ReportBackup(report) => Box::pin(backup_report::report_backup(
                removals(),
                caller.clone(),
                (report.backup, tags.or_default(tag::QUERIES_BACKUP)),
                deadline,
            )),
            Request::CopyRemovals(request) => {
                let after = request.after_position;
                Box::pin(restore::copy_removals(removals(), caller.clone(), after, deadline))
            }
            Request::SetPolicy(policy) => {
                let tags = match removal::policy_tags(&tags) {
                    Ok(tags) => tags,
                    Err(error) => return ready(Err(error)),
                };
                let change = RetentionChange::SetPolicy(policy.clone(), tags.clone());
                // Only here, because a restore must carry over the policies of earlier releases.
                let done = write(change_retention(applied, caller, change).and_then(|job| {
                    prefixes::check_policy(applied, caller, &policy).map(|()| job)
                }));
                let caller = caller.clone();
                Box::pin(removal::finish_policy(removals(), caller, (policy, tags), done, deadline))
            }
            Request::DeleteStream(request) => {
                Box::pin(removal::delete_stream(removals(), caller.clone(), request, deadline))
            }
            Request::GiveUpBlock(request) => {
                Box::pin(removal::give_up_block(removals(), caller.clone(), request, deadline))
            }
            Request::SetQuota(request) => {
                Box::pin(quotas::set_quota(removals(), caller.clone(), request, deadline))
            }
            Request::TenantUsage(request) => {
                Box::pin(quotas::tenant_usage(removals(), caller.clone(), request, deadline))
            }
            Request::PlaceHold(hold) if tags.or_default(tag::COUNT_HELD) => {
                let change = RetentionChange::PlaceHold(hold.clone());
                let operation = match change_retention(applied, caller, change) {
                    Ok(operation) => operation,
                    Err(error) => return ready(Err(error)),
                };
                let lookups = lookups.clone();
                let submit = move || lookups.submit(operation, deadline.at(), false);
                let held = read::HeldEvents { reads: reads.clone(), caller: caller.clone(), hold };
                held.place(submit, tags.or_default(tag::NEEDS_EVENTS), timeout, &writes.queue)
            }
            Request::PlaceHold(request) => retain(RetentionChange::PlaceHold(request)),
            Request::ReleaseHold(request) => retain(RetentionChange::ReleaseHold(request)),
            Request::ListReaders(_) | Request::DescribeGroup(_) | Request::WaitForReader(_) => {
                self.describe_readers(caller.clone(), request, deadline)
            }
            Request::ReadFiltered(request) => {
                let call = (Operation::ReadFiltered, request.min_position);
                self.read_as_of(caller, call, tags, deadline, |reads, caller, tags, deadline| {
                    read::read_filtered(reads, caller, request, tags, deadline)
                })
            }
            Request::ReadBackwards(request) => {
                let call = (Operation::ReadBackwards, request.min_position);
                self.read_as_of(caller, call, tags, deadline, |reads, caller, tags, deadline| {
                    read::read_backwards(reads, caller, request, tags, deadline)
                })
            }
            Request::CheckHistory(request) => ready(read::check_history(reads, caller, &request)),
            Request::CheckReader(request) => ready(read::check_reader(reads, caller, &request)),
            Request::Follow(request) => {
                let queue = writes.queue.clone();
                let timer: crate::state::Timer =
                    Arc::new(move |at, waker| queue.wake_at(at, &mut None, waker));
                ready(read::follow(reads.clone(), caller.clone(), request, &tags, timer))
            }
            Request::Append(request) => {
                let separates_blocks = tags.or_default(tag::SEPARATE_BLOCKS);
                write(checks::append(applied, caller, &request, payload, separates_blocks))
            }
            Request::SetAppendRule(request) => {
                write(checks::set_append_rule(applied, caller, request))
            }
            Request::CreateStream(request) => {
                let hashes_writers = tags.or_default(tag::HASHES_WRITERS) && applied.signs();
                write(checks::create_stream(applied, caller, request, hashes_writers))
            }
            Request::OpenProducer(_) => write(checks::open_producer(applied, caller)),
            Request::CreateTenant(request) => {
                write(checks::create_tenant(applied, caller, request.tenant_id))
            }
            Request::DeleteTenant(request) => {
                self.removals().load_gaps(request.tenant_id);
                write(checks::delete_tenant(applied, caller, request.tenant_id, *allows_deletions))
            }
            Request::Read(request) => Box::pin(read::read_events(
                self.read_paths(),
                caller.clone(),
                request,
                tags,
                deadline,
            )),
            Request::Subscribe(request) => {
                Box::pin(read::subscribe(reads.clone(), caller.clone(), request, deadline))
            }
            Request::Verify(request) => {
                let (paths, signs) = (self.read_paths(), applied.signs());
                Box::pin(read::verify(paths, caller.clone(), request, signs, deadline))
            }
            Request::SignLedger(request) => {
                Box::pin(ledger::sign(ledgers.clone(), caller.clone(), request, deadline))
            }
            Request::MoveTenant(request) => {
                let (ledgers, request) = (ledgers.clone(), Tagged { body: request, tags });
                let setting = (*allows_deletions, self.removals().read_clock().wall_ns);
                Box::pin(ledger::move_tenant(ledgers, caller.clone(), request, setting, deadline))
            }
            Request::Prove(request) => {
                let allowed = tags.or_default(tag::ALLOW_OTHER_SUBJECTS);
                Box::pin(ledger::prove(ledgers.clone(), caller.clone(), request, allowed, deadline))
            }
            Request::ReadLedger(read) => {
                ready(ledger::read_ledger(self.read_paths(), caller, &read))
            }
            Request::Query(request) if tags.or_default(tag::AUDITED_READ_ONLY) => Box::pin(
                query::run_audited_query(queries.clone(), caller.clone(), request, deadline),
            ),
            Request::Query(request) => {
                Box::pin(query::run_query(queries.clone(), caller.clone(), request, deadline))
            }
            Request::SetView(request) => {
                Box::pin(query::set_view(queries.clone(), caller.clone(), request, deadline))
            }
            Request::SetIndex(request) => {
                let request = Tagged { body: request, tags };
                Box::pin(query::set_index(queries.clone(), caller.clone(), request, deadline))
            }
            Request::ListStreams(request) => ready(read::list_streams(reads, caller, &request)),
            Request::StreamInfo(request) => ready(read::stream_info(reads, caller, &request)),
            Request::DescribePermissions(_) => match tags.get(tag::EXPORTED_EVENTS) {
                Some(events) => Box::pin(read::with_erased_events(
                    reads.clone(),
                    caller.clone(),
                    events,
                    deadline,
                )),
                None => ready(read::describe_permissions(reads, caller)),
            },
            Request::ListTenants(_) => ready(read::list_tenants(reads, caller)),
            Request::ReadLog(request) => self.read_log(caller, (request, tags), deadline),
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
        request: (ReadLogRequest, Tags),
        deadline: Deadline,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
        let wait = Some(Duration::from_millis(request.0.wait_ms));
        let wait = Deadline::after(wait, &self.inner.writes.queue);
        let files = (self.is_encrypted(), self.compactor().clone());
        Box::pin(read::read_log(self.read_paths(), caller.clone(), request, files, wait, deadline))
    }

    /// Starts a read, after it has found the position for the field `as_of_time`.
    fn read_as_of<F>(
        &self,
        caller: &Arc<Caller>,
        (operation, min_position): (Operation, u64),
        mut tags: Tags,
        mut deadline: Deadline,
        read: impl FnOnce(Arc<read::ReadPath>, Arc<Caller>, Tags, Deadline) -> F + Send + 'static,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>>
    where
        F: Future<Output = Result<TaggedResponse, Error>> + Send + 'static,
    {
        let reads = self.inner.reads.clone();
        let caller = caller.clone();
        if tags.get(tag::AS_OF_TIME).is_none() {
            return Box::pin(read(reads, caller, tags, deadline));
        }
        let queries = self.inner.queries.clone();
        Box::pin(async move {
            reads.check(&caller, operation)?;
            reads.wait_for_position(min_position, &mut deadline).await?;
            query::as_of::resolve_tags(&queries, &mut tags, &mut deadline).await?;
            read(reads, caller, tags, deadline).await
        })
    }

    /// Only a leader knows the leases, so on a member the request passes the committer first.
    fn describe_readers(
        &self,
        caller: Arc<Caller>,
        request: Request,
        deadline: Deadline,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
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
                Request::WaitForReader(request) => {
                    let wait = deadline.remaining(Duration::from_millis(request.wait_ms));
                    let wait = Deadline::after(Some(wait), &writes.queue);
                    read::wait_for_reader(reads, caller, request, wait).await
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

//! The tenants and their streams.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_wire::{DataClass, Error, ErrorCode, Place};

use super::append_rule::AppendRule;
use super::field_index::FieldIndex;
use super::former_streams::FormerStream;
use super::group_changes::GroupChanges;
use super::ledger::Ledger;
use super::moves::Moves;
use super::name_summary::NameSummary;
use super::name_words::NameWords;
use super::named_reader::{NamedReader, ReaderRecord};
use super::principals::Principals;
use super::quota::Quota;
use super::removals::{RemovalState, RemovedEvents};
use super::retention::Retention;
use super::stream::{Stream, StreamIdentity};
use super::stream_changes::StreamChanges;
use super::stream_names::{self, AUDIT_STREAM};
use super::summaries::RegisteredSummaries;
use super::time_gaps::TimeGaps;
use super::time_stalls::TimeStalls;
use super::views::Views;
use super::worker_group::WorkerGroup;
use crate::sync::{AtomicU64, Mutex, Ordering};

/// All tenants and streams at the applied position.
#[derive(Debug, Default)]
pub(crate) struct Catalogue {
    tenants: BTreeMap<u64, TenantState>,
    streams: HashMap<u64, Arc<Stream>>,
    /// By tenant, including deleted tenants.
    ledgers: BTreeMap<u64, Arc<Ledger>>,
    last_stream_id: u64,
    /// The ids of deleted streams. Only the ids of other streams separate its ranges.
    pub(super) deleted_ids: OffsetSet,
    /// The ids of the streams, including deleted ones, whose blocks all name their writer.
    pub(crate) hashed_writers: OffsetSet,
    /// Whether the log has a deletion or a deleting policy, which need member format 3.
    pub(crate) uses_deletion: bool,
    pub(crate) gaps: TimeGaps,
    pub(super) stalls: TimeStalls,
    pub(crate) principals: Principals,
    pub(crate) removals: RemovalState,
    pub(crate) summaries: RegisteredSummaries,
    pub(crate) moves: Moves,
    pub(crate) migration: Option<MigrationState>,
    /// Whether the log has ever had a command of format 2. Stalls are noted only from then on.
    pub(crate) has_format_2: bool,
    /// Whether the log has ever had a worker group, or a reader with removal notices.
    pub(crate) has_format_3_readers: bool,
    /// Whether the log has ever had a change of a worker group that needs member format 4.
    pub(crate) has_format_4_groups: bool,
    /// Whether the log has ever had a command that needs member format 5.
    pub(crate) has_format_5: bool,
    /// Whether the log has ever had a command that needs member format 6.
    pub(crate) has_format_6: bool,
    /// Whether the log has ever had a view.
    pub(crate) has_views: bool,
    /// Whether the log has ever had an index on a field.
    pub(crate) has_indexes: bool,
    /// Whether the log has ever had an append rule.
    pub(crate) has_append_rules: bool,
    /// Whether the log has ever had a quota.
    pub(crate) has_quotas: bool,
}

/// The state of a tenant's number that was used.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all tenants are live")]
pub(crate) enum TenantState {
    Live(Tenant),
    /// Deleted at this position. The number is never used again. The audit stream stays, so that
    /// one can still find out who read the tenant's data.
    Deleted {
        position: u64,
        audit: Arc<Stream>,
    },
}

/// Bounds on a tenant's deleted streams that had events; all 0 without any.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DeletionSummary {
    /// The position at which the oldest was created.
    pub(crate) first_created_at: u64,
    /// The position of the last deletion.
    pub(crate) last_position: u64,
    /// The time of the last deletion of a PHI stream.
    pub(crate) last_phi_ns: u64,
}

/// A tenant that exists.
#[derive(Debug)]
pub(crate) struct Tenant {
    /// The position of its creation.
    pub(crate) created_at: u64,
    /// Where reads and administrative commands are recorded. It is not among the streams below.
    pub(crate) audit: Arc<Stream>,
    /// Stores the subjects of open erasure requests. It is not among those streams either.
    pub(crate) requests: Option<Arc<Stream>>,
    /// The position at which its first PHI stream was created.
    pub(crate) first_phi_at: Option<u64>,
    by_name: BTreeMap<String, Arc<Stream>>,
    by_id: BTreeMap<u64, Arc<Stream>>,
    /// The number of streams that had events, and have lost all of them to expiry.
    pub(super) emptied: AtomicU64,
    pub(crate) deletions: DeletionSummary,
    /// The names of the same streams.
    pub(crate) deleted_names: NameSummary,
    /// By folded name.
    pub(super) former_streams: BTreeMap<String, FormerStream>,
    pub(crate) changes: Arc<StreamChanges>,
    pub(crate) name_words: Arc<Mutex<NameWords>>,
    pub(crate) readers: BTreeMap<String, NamedReader>,
    /// Shared, so that readers need not hold the catalogue's lock.
    pub(crate) retention: Arc<Retention>,
    pub(crate) views: Arc<Views>,
    /// In the order of their creation.
    pub(crate) indexes: Vec<Arc<FieldIndex>>,
    /// In the order of their last change.
    pub(crate) append_rules: Vec<AppendRule>,
    /// Set while its blocks are counted: for a quota, or for one that is about to be set.
    pub(crate) metered: Option<Quota>,
}

impl Tenant {
    /// The stream with this name, whatever the case of its ASCII letters.
    pub(crate) fn by_name(&self, name: &str) -> Option<&Arc<Stream>> {
        self.by_name.get(&stream_names::fold(name))
    }

    /// Its streams with their folded names, in that order, starting at a folded name.
    pub(crate) fn names_from<'a>(
        &'a self,
        from: &str,
    ) -> impl Iterator<Item = (&'a String, &'a Arc<Stream>)> + use<'a> {
        self.by_name.range::<str, _>((std::ops::Bound::Included(from), std::ops::Bound::Unbounded))
    }

    /// Its stream with this id.
    pub(crate) fn by_id(&self, stream_id: u64) -> Option<&Arc<Stream>> {
        self.by_id.get(&stream_id)
    }

    /// Its streams with these ids, in order.
    pub(crate) fn streams_in(
        &self,
        ids: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = &Arc<Stream>> {
        self.by_id.range(ids.start.min(ids.end)..ids.end).map(|(_, stream)| stream)
    }

    /// An id that is above those of its streams that were created before a position, and above no
    /// other. It is 0 if there are no such streams. Ids ascend in the order of creation.
    pub(crate) fn first_id_created_from(&self, position: u64) -> u64 {
        let mut low = 0;
        let mut high = self.by_id.last_key_value().map_or(0, |(last_id, _)| last_id + 1);
        while low < high {
            let middle = u64::midpoint(low, high);
            match self.by_id.range(middle..).next() {
                Some((id, stream)) if stream.identity.created_at < position => low = id + 1,
                _ => high = middle,
            }
        }
        low
    }

    /// The ids of its streams, in order.
    pub(crate) fn stream_ids(&self) -> Vec<u64> {
        self.by_id.keys().copied().collect()
    }

    /// How many streams count toward the limit: neither internal nor emptied ones.
    pub(crate) fn stream_count(&self) -> usize {
        self.by_id.len().saturating_sub(self.emptied.load(Ordering::Relaxed) as usize)
    }

    /// Its streams with ids above `after`, in order.
    pub(crate) fn streams_after(&self, after: u64) -> impl Iterator<Item = &Arc<Stream>> {
        let from = (std::ops::Bound::Excluded(after), std::ops::Bound::Unbounded);
        self.by_id.range(from).map(|(_, stream)| stream)
    }
}

/// The migration that has built the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MigrationState {
    pub(crate) tenant_id: u64,
    /// The real time of its first write.
    pub(crate) started_ns: u64,
    /// The position of its ledger record; 0 until it is sealed.
    pub(super) sealed_at: u64,
}

impl Catalogue {
    /// The state of this tenant's number; `None` if it was never used.
    pub(crate) fn state(&self, tenant_id: u64) -> Option<&TenantState> {
        self.tenants.get(&tenant_id)
    }

    /// The tenant, if it exists.
    pub(crate) fn tenant(&self, tenant_id: u64) -> Option<&Tenant> {
        match self.tenants.get(&tenant_id) {
            Some(TenantState::Live(tenant)) => Some(tenant),
            _ => None,
        }
    }

    /// The tenant, or TENANT_NOT_FOUND; TENANT_MOVED if it was deleted after a move.
    pub(crate) fn live(&self, tenant_id: u64) -> Result<&Tenant, Error> {
        let Some(tenant) = self.tenant(tenant_id) else {
            return self.moves.check(tenant_id).and(Err(tenant_not_found(tenant_id)));
        };
        Ok(tenant)
    }

    /// TENANT_MOVED if the tenant was deleted after a move.
    pub(crate) fn check_not_moved(&self, tenant_id: u64) -> Result<(), Error> {
        self.tenant(tenant_id).map_or_else(|| self.moves.check(tenant_id), |_| Ok(()))
    }

    /// TENANT_MOVED if the tenant exists but is frozen. Once it is deleted, its audit trail can be
    /// read and signed again.
    pub(crate) fn check_not_frozen(&self, tenant_id: u64) -> Result<(), Error> {
        self.moves
            .check(tenant_id)
            .or_else(|moved| self.tenant(tenant_id).map_or(Ok(()), |_| Err(moved)))
    }

    /// The audit stream of a tenant that exists or was deleted, or TENANT_NOT_FOUND.
    pub(crate) fn audit(&self, tenant_id: u64) -> Result<&Arc<Stream>, Error> {
        match self.tenants.get(&tenant_id) {
            Some(TenantState::Live(tenant)) => Ok(&tenant.audit),
            Some(TenantState::Deleted { audit, .. }) => Ok(audit),
            None => Err(tenant_not_found(tenant_id)),
        }
    }

    /// The ledger of an existing or deleted tenant, once it has been used.
    pub(crate) fn ledger(&self, tenant_id: u64) -> Option<&Arc<Ledger>> {
        self.ledgers.get(&tenant_id)
    }

    /// Every ledger, ordered by tenant.
    pub(crate) fn ledgers(&self) -> impl Iterator<Item = &Arc<Ledger>> {
        self.ledgers.values()
    }

    /// The tenants that exist, in order.
    pub(crate) fn tenant_ids(&self) -> Vec<u64> {
        let live = self.tenants.iter().filter(|(_, t)| matches!(t, TenantState::Live(_)));
        live.map(|(id, _)| *id).collect()
    }

    /// The state of every number that was used, in order.
    pub(crate) fn states(&self) -> impl Iterator<Item = (u64, &TenantState)> {
        self.tenants.iter().map(|(id, state)| (*id, state))
    }

    /// Every stream, including audit streams.
    pub(crate) fn streams(&self) -> impl ExactSizeIterator<Item = &Arc<Stream>> {
        self.streams.values()
    }

    /// Combines the heads of all hash chains, and so depends on every event.
    pub(super) fn history_digest(&self) -> u64 {
        self.streams().fold(0, |digest, stream| digest ^ stream.digest())
    }

    /// Any stream by its id, including audit streams.
    pub(crate) fn stream(&self, stream_id: u64) -> Option<&Arc<Stream>> {
        self.streams.get(&stream_id)
    }

    /// A stream that the tenant's clients may use: one of its own, but not an internal one.
    /// STREAM_NOT_FOUND for any other, or TENANT_MOVED if a move has taken all of them.
    pub(crate) fn client_stream(&self, tenant_id: u64, id: u64) -> Result<&Arc<Stream>, Error> {
        match self.streams.get(&id) {
            Some(stream) if stream.identity.tenant_id == tenant_id && !stream.is_internal() => {
                Ok(stream)
            }
            Some(stream) if stream.identity.tenant_id == tenant_id && stream.is_audit() => {
                let detail = format!(
                    "stream {id} is {AUDIT_STREAM}, which can only be queried, and verified by the \
                     server"
                );
                Err(Error::new(ErrorCode::StreamNotFound, detail))
            }
            _ => self.check_not_moved(tenant_id).and(Err(stream_not_found(tenant_id, id))),
        }
    }

    /// The largest stream id that was ever used.
    pub(crate) fn last_stream_id(&self) -> u64 {
        self.last_stream_id
    }

    pub(crate) fn create_tenant(
        &mut self,
        tenant_id: u64,
        audit_stream_id: u64,
        timestamp_ns: u64,
        position: u64,
    ) {
        let audit = Arc::new(Stream::new(StreamIdentity {
            stream_id: audit_stream_id,
            tenant_id,
            name: AUDIT_STREAM.to_string(),
            data_class: DataClass::NonPhi,
            created_ns: timestamp_ns,
            created_at: position,
        }));
        self.restore_tenant(tenant_id, position, &audit);
    }

    /// Adds a tenant with an existing audit stream.
    pub(crate) fn restore_tenant(&mut self, tenant_id: u64, position: u64, audit: &Arc<Stream>) {
        self.add_stream(audit.identity.stream_id, audit);
        let tenant = Tenant {
            created_at: position,
            audit: audit.clone(),
            requests: None,
            first_phi_at: None,
            by_name: BTreeMap::new(),
            by_id: BTreeMap::new(),
            emptied: AtomicU64::new(0),
            deletions: DeletionSummary::default(),
            former_streams: BTreeMap::new(),
            changes: Arc::default(),
            name_words: Arc::default(),
            readers: BTreeMap::new(),
            retention: Arc::default(),
            views: Arc::default(),
            indexes: Vec::new(),
            append_rules: Vec::new(),
            deleted_names: NameSummary::default(),
            metered: None,
        };
        self.tenants.insert(tenant_id, TenantState::Live(tenant));
    }

    /// Deletes a tenant and its streams, and ends what waits for them. Its audit stream stays.
    pub(crate) fn delete_tenant(&mut self, tenant_id: u64, position: u64) {
        let Some(TenantState::Live(tenant)) = self.tenants.remove(&tenant_id) else { return };
        let moved = self.moves.check(tenant_id).err().map(Arc::new);
        for stream in tenant.by_id.values().chain(&tenant.requests) {
            self.streams.remove(&stream.identity.stream_id);
            self.summaries.remove(stream.identity.stream_id);
            stream.mark_deleted(moved.as_ref());
        }
        tenant.changes.subscribers.wake_all();
        self.tenants.insert(tenant_id, TenantState::Deleted { position, audit: tenant.audit });
    }

    /// Adds a deleted tenant with an existing audit stream.
    pub(crate) fn restore_deleted(&mut self, tenant_id: u64, position: u64, audit: &Arc<Stream>) {
        self.add_stream(audit.identity.stream_id, audit);
        self.tenants.insert(tenant_id, TenantState::Deleted { position, audit: audit.clone() });
    }

    /// CORRUPTION if the tenant does not exist, because the sequencer writes no such command.
    pub(crate) fn create_stream(&mut self, identity: StreamIdentity) -> Result<(), Error> {
        let (tenant_id, stream_id) = (identity.tenant_id, identity.stream_id);
        if self.restore_stream(&Arc::new(Stream::new(identity))) {
            return Ok(());
        }
        let detail = format!(
            "the log creates stream {stream_id} in tenant {tenant_id}, which does not exist"
        );
        Err(Error::new(ErrorCode::Corruption, detail))
    }

    /// Adds an existing stream; `false` if its tenant does not exist.
    pub(crate) fn restore_stream(&mut self, stream: &Arc<Stream>) -> bool {
        let (tenant_id, stream_id) = (stream.identity.tenant_id, stream.identity.stream_id);
        if stream.is_ledger() {
            self.add_stream(stream_id, stream);
            let earlier = self.ledgers.insert(tenant_id, Arc::new(Ledger::new(stream.clone())));
            return earlier.is_none() && self.tenants.contains_key(&tenant_id);
        }
        let Some(TenantState::Live(tenant)) = self.tenants.get_mut(&tenant_id) else {
            return false;
        };
        if stream.is_requests() {
            let earlier = tenant.requests.replace(stream.clone());
            self.add_stream(stream_id, stream);
            return earlier.is_none();
        }
        tenant.by_name.insert(stream_names::fold(&stream.identity.name), stream.clone());
        tenant.by_id.insert(stream_id, stream.clone());
        if stream.identity.data_class == DataClass::Phi {
            let at = stream.identity.created_at;
            tenant.first_phi_at = Some(tenant.first_phi_at.map_or(at, |first| first.min(at)));
        }
        if let last_index @ 1.. = stream.last_index() {
            tenant.changes.note(stream, 0, last_index);
        }
        self.add_stream(stream_id, stream);
        true
    }

    /// Removes a stream from the lists, and returns its tenant.
    pub(super) fn remove_stream(&mut self, stream: &Stream) -> Option<&mut Tenant> {
        let identity = &stream.identity;
        self.streams.remove(&identity.stream_id);
        self.summaries.remove(identity.stream_id);
        let tenant = self.live_mut(identity.tenant_id)?;
        tenant.by_id.remove(&identity.stream_id);
        tenant.by_name.remove(&stream_names::fold(&identity.name));
        Some(tenant)
    }

    pub(super) fn live_mut(&mut self, tenant_id: u64) -> Option<&mut Tenant> {
        match self.tenants.get_mut(&tenant_id) {
            Some(TenantState::Live(tenant)) => Some(tenant),
            _ => None,
        }
    }

    /// Every named reader with its tenant and name, in that order.
    pub(crate) fn readers(&self) -> impl Iterator<Item = (u64, &String, &NamedReader)> {
        let tenants = self.tenants.keys().filter_map(|id| Some((*id, self.tenant(*id)?)));
        tenants.flat_map(|(id, t)| t.readers.iter().map(move |(name, reader)| (id, name, reader)))
    }

    pub(crate) fn is_erased(&self, event: Place) -> bool {
        let stream = self.stream(event.stream_id);
        stream.is_some_and(|stream| stream.was_erased(event.offset..event.offset.saturating_add(1)))
    }

    /// Whether an event has expired, or its stream was deleted.
    pub(crate) fn has_expired(&self, event: Place) -> bool {
        self.stream(event.stream_id).is_none_or(|stream| stream.has_expired(event.offset))
    }

    /// Sets or deletes a named reader; `false` if its tenant does not exist.
    pub(super) fn set_reader(
        &mut self,
        tenant_id: u64,
        name: String,
        record: Option<ReaderRecord>,
    ) -> bool {
        let Some(TenantState::Live(tenant)) = self.tenants.get_mut(&tenant_id) else {
            return false;
        };
        self.has_format_3_readers |= record.as_ref().is_some_and(|record| record.removal_notices);
        match record {
            Some(record) => tenant.readers.insert(name, NamedReader::new(record, None)),
            None => tenant.readers.remove(&name),
        };
        true
    }

    /// Creates or changes a worker group; `false` if its tenant does not exist.
    pub(super) fn set_group(
        &mut self,
        tenant_id: u64,
        name: String,
        record: ReaderRecord,
        changes: GroupChanges,
    ) -> bool {
        let Some(TenantState::Live(tenant)) = self.tenants.get_mut(&tenant_id) else {
            return false;
        };
        let mut group = tenant.readers.remove(&name).and_then(|r| r.group).unwrap_or_default();
        self.has_format_3_readers = true;
        self.has_format_4_groups |= changes.extension.is_some();
        group.apply(changes);
        tenant.readers.insert(name, NamedReader::new(record, Some(group)));
        true
    }

    /// Applies a change of member format 4 to a worker group; `false` if that does not exist.
    pub(super) fn change_group(
        &mut self,
        (tenant_id, group_id): (u64, u64),
        change: impl FnOnce(&mut WorkerGroup),
    ) -> bool {
        self.has_format_4_groups = true;
        for reader in self.live_mut(tenant_id).into_iter().flat_map(|t| t.readers.values_mut()) {
            if let Some(group) = reader.group.as_mut().filter(|group| group.id == group_id) {
                change(group);
                reader.record.place = group.place();
                return true;
            }
        }
        false
    }

    /// CORRUPTION if the tenant does not exist, because the sequencer logs no such change.
    pub(super) fn retention_mut(&mut self, tenant_id: u64) -> Result<&mut Retention, Error> {
        let Some(TenantState::Live(tenant)) = self.tenants.get_mut(&tenant_id) else {
            let detail = format!("the log has a hold or policy of the unknown tenant {tenant_id}");
            return Err(Error::new(ErrorCode::Corruption, detail));
        };
        Ok(Arc::make_mut(&mut tenant.retention))
    }

    /// `None` if the tenant does not exist.
    pub(super) fn views_mut(&mut self, tenant_id: u64) -> Option<&mut Views> {
        let TenantState::Live(tenant) = self.tenants.get_mut(&tenant_id)? else { return None };
        self.has_views = true;
        Some(Arc::make_mut(&mut tenant.views))
    }

    /// Adds an index or drops one with the same definition. False if the tenant does not exist.
    pub(super) fn set_index(
        &mut self,
        tenant_id: u64,
        index: FieldIndex,
        is_dropped: bool,
    ) -> bool {
        let Some(TenantState::Live(tenant)) = self.tenants.get_mut(&tenant_id) else {
            return false;
        };
        self.has_indexes = true;
        tenant.indexes.retain(|other| !other.has_definition(&index));
        tenant.indexes.extend((!is_dropped).then(|| Arc::new(index)));
        true
    }

    /// The indexes of all tenants.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = (u64, &Arc<FieldIndex>)> {
        let tenants = self.tenants.keys().take_while(|_| self.has_indexes);
        let live = tenants.filter_map(|id| Some((*id, self.tenant(*id)?)));
        live.flat_map(|(id, tenant)| tenant.indexes.iter().map(move |index| (id, index)))
    }

    /// Replaces or drops the rule for the same streams. False if the tenant does not exist.
    pub(super) fn set_append_rule(&mut self, tenant_id: u64, rule: AppendRule) -> bool {
        let Some(TenantState::Live(tenant)) = self.tenants.get_mut(&tenant_id) else {
            return false;
        };
        self.has_append_rules = true;
        tenant.append_rules.retain(|other| !other.has_scope_of(&rule));
        tenant.append_rules.extend((!rule.requires.is_empty()).then_some(rule));
        true
    }

    /// A tenant's append rules; none if it does not exist.
    pub(crate) fn append_rules(&self, tenant_id: u64) -> &[AppendRule] {
        let tenant = self.has_append_rules.then(|| self.tenant(tenant_id)).flatten();
        tenant.map_or(&[], |tenant| &tenant.append_rules)
    }

    /// Whether a stream with this id was ever created.
    pub(crate) fn knows_stream(&self, stream_id: u64) -> bool {
        stream_id <= self.last_stream_id
    }

    /// Changes the removed events of an existing or deleted stream.
    pub(super) fn change_removed(
        &mut self,
        stream_id: u64,
        change: impl FnOnce(&mut RemovedEvents),
    ) {
        let removed = self.removals.change(stream_id, change);
        if let Some(stream) = self.streams.get(&stream_id) {
            stream.removed.get_or_init(|| removed.clone());
        }
    }

    /// The largest id may have been that of a deleted stream.
    pub(crate) fn restore_last_stream_id(&mut self, last_stream_id: u64) {
        self.last_stream_id = self.last_stream_id.max(last_stream_id);
    }

    fn add_stream(&mut self, stream_id: u64, stream: &Arc<Stream>) {
        self.streams.insert(stream_id, stream.clone());
        self.last_stream_id = self.last_stream_id.max(stream_id);
    }
}

pub(crate) fn tenant_not_found(tenant_id: u64) -> Error {
    Error::new(ErrorCode::TenantNotFound, format!("tenant {tenant_id} does not exist"))
}

pub(crate) fn stream_not_found(tenant_id: u64, stream_id: u64) -> Error {
    let detail = format!("tenant {tenant_id} has no stream {stream_id}");
    Error::new(ErrorCode::StreamNotFound, detail)
}

pub(crate) fn name_not_found(tenant_id: u64, name: &str) -> Error {
    let detail = format!("tenant {tenant_id} has no stream named {name:?}");
    Error::new(ErrorCode::StreamNotFound, detail)
}

//! One consistent view of a tenant's streams: what was visible at a position.

mod directory;
#[cfg(all(test, not(shuttle)))]
mod tests;

use std::any::Any;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::partial_reads::PartialReads;
use kimberlite_log::{AttributeFilter, BlockLocation, Candidates, IndexedField};
use kimberlite_proof::{Hash, LedgerEntry};
use kimberlite_sql::ViewDefinition;
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{DataClass, Error, ErrorCode, Role, StreamInfo};

use super::findings_keys;
use super::read_path::ReadPath;
use super::removal_records::visit_removals;
use super::stream_finder::StreamFinder;
use crate::audit::{AuditedStreams, ErasedRange, PresentTenant};
use crate::blocks::{BlockLoader, BlockSearch};
use crate::caller::Caller;
use crate::clock::format_utc;
use crate::grants::{Action, Grants};
use crate::options::DEFAULT_AUDIT_WINDOW_MS;
use crate::permissions;
use crate::sql::{
    Attestation, BlockVisitor, ErasureRow, ErasureSource, EventTable, HoldRow, IndexRow,
    IndexedPath, NameRange, PathIndex, PolicyRow, PositionedTable, RemovalRow, RetentionRows,
    SavedView, Snapshot, StreamAccess, StreamDirectory, SystemRows, TableRead,
};
use crate::state::{AppliedState, CachedPage, FieldIndex, RequestList, Stream, View, Views};
use crate::sync::{Mutex, lock};

/// About how many rows of `_removals` are loaded at a time.
const REMOVAL_ROWS: usize = 4_096;
/// Only a long scan loads this much at a time.
const SCAN_BYTES: usize = 256 << 10;

/// What a snapshot was requested as of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AsOf {
    Now,
    Position(u64),
    /// A time, in nanoseconds since 1970.
    Time(u64),
}

/// A tenant's streams at a position.
#[derive(Clone)]
pub(crate) struct TenantSnapshot {
    applied: Arc<AppliedState>,
    loader: BlockLoader,
    tenant_id: u64,
    pub(crate) position: u64,
    pub(crate) as_of: AsOf,
    /// The caller's role and grants, which decide which streams are visible.
    role: Role,
    grants: Option<Grants>,
    audit_window_ms: u64,
    /// Only queries set these, and read-only ones have no attester. Views have their current
    /// definitions, whatever the position.
    pub(crate) erasures: Option<Arc<dyn ErasureSource>>,
    pub(crate) attester: Option<Arc<Caller>>,
    pub(crate) views: Option<Arc<Views>>,
}

impl TenantSnapshot {
    /// A snapshot at an applied position. What lies beyond the applied position is only visible in
    /// part: a caller that saw some of it could find less with its next call.
    pub(crate) fn new(
        reads: &ReadPath,
        caller: &Caller,
        position: u64,
        as_of: AsOf,
    ) -> TenantSnapshot {
        TenantSnapshot {
            applied: reads.applied.clone(),
            loader: reads.loader.clone(),
            tenant_id: caller.tenant_id(),
            position,
            as_of,
            role: caller.role(),
            grants: caller.grants().cloned(),
            audit_window_ms: reads.audit.window_ms(),
            erasures: None,
            attester: None,
            views: None,
        }
    }

    fn allows(&self, action: Action, stream: &Stream) -> bool {
        #[cfg(all(test, not(shuttle)))]
        tests::count_examined_stream();
        permissions::allows(self.grants.as_ref(), action, stream)
    }

    fn declared_indexes(&self) -> Vec<Arc<IndexedPath>> {
        let catalogue = self.applied.catalogue();
        let indexes = catalogue.tenant(self.tenant_id).into_iter().flat_map(|it| &it.indexes);
        let path = |index| IndexedPath::new(Arc::downgrade(&self.applied), self.tenant_id, index);
        indexes.map(path).collect()
    }

    /// A query's plan must not reveal the fields of streams that the caller cannot read.
    fn may_use(&self, index: &FieldIndex) -> bool {
        let Some(grants) = &self.grants else { return true };
        if let Some(prefix) = index.prefix() {
            return grants.read_within(prefix);
        }
        let catalogue = self.applied.catalogue();
        let stream = catalogue.tenant(self.tenant_id).and_then(|it| it.by_name(&index.streams));
        stream.is_some_and(|it| grants.allow(Action::Read, &index.streams, it.identity.data_class))
    }

    fn visible_view(&self, name: &str) -> Option<Arc<View>> {
        let views = self.views.as_ref()?;
        let (view, catalogue) = (views.get(name)?, self.applied.catalogue());
        let (rights, tenant) =
            ((self.role, self.grants.as_ref()), catalogue.tenant(self.tenant_id)?);
        permissions::sees_view(rights, tenant, views, view).then(|| view.clone())
    }

    fn may_read_audit(&self) -> Result<bool, Error> {
        permissions::check_audit_grant(self.role, self.grants.as_ref())?;
        Ok(permissions::may_read_audit(self.role, self.grants.as_ref()))
    }

    fn table(&self, stream: &Arc<Stream>) -> Result<Option<Arc<dyn EventTable>>, Error> {
        if stream.identity.created_at > self.position {
            return self.not_created_yet(stream).map_or(Ok(None), Err);
        }
        Ok(Some(self.events_of(stream)?))
    }

    fn events_of(&self, stream: &Arc<Stream>) -> Result<Arc<StreamSnapshot>, Error> {
        let count = stream.end_at(self.loader.index(), self.position)?;
        let (stream, loader) = (stream.clone(), self.loader.clone());
        let (applied, cached_page) = (self.applied.clone(), Mutex::new(None));
        // In this order, a prefix that advances meanwhile cannot bring a range back.
        let expired = stream.expired_ranges();
        let first_id = stream.first_offset().min(count);
        Ok(Arc::new(StreamSnapshot {
            stream,
            first_id,
            expired,
            applied,
            loader,
            count,
            cached_page,
            last_block: Mutex::new(None),
        }))
    }

    /// Whether a readable stream may hold health data.
    pub(crate) fn has_phi(&self) -> Result<bool, Error> {
        let first_phi_at = self.applied.catalogue().live(self.tenant_id)?.first_phi_at;
        let may_read = self.grants.as_ref().is_none_or(|grants| grants.read_class(DataClass::Phi));
        Ok(may_read && first_phi_at.is_some_and(|at| at <= self.position))
    }

    /// An upper bound on the timestamps of its events in all streams.
    pub(crate) fn newest_of_all_ns(&self) -> Result<u64, Error> {
        let last_append = self.applied.catalogue().live(self.tenant_id)?.changes.last_position();
        self.applied.timestamp_at(self.loader.index(), self.position.min(last_append))
    }

    /// The timestamp of the newest event that these tables have.
    pub(crate) fn newest_event_ns(&self, tables: &[TableRead]) -> Result<u64, Error> {
        let streams: Vec<Arc<Stream>> = {
            let catalogue = self.applied.catalogue();
            let tenant = catalogue.live(self.tenant_id)?;
            tables.iter().filter_map(|table| tenant.by_name(&table.name).cloned()).collect()
        };
        streams.iter().try_fold(0, |newest_ns, stream| {
            let (info, _) = stream.info_at(self.loader.index(), self.position)?;
            Ok(info.last_timestamp_ns.max(newest_ns))
        })
    }

    /// The error of a query of the past that names a stream which was created later.
    fn not_created_yet(&self, stream: &Stream) -> Option<Error> {
        let identity = &stream.identity;
        let (name, created) = (&identity.name, format_utc(identity.created_ns));
        let (code, then, from) = match self.as_of {
            AsOf::Now => return None,
            AsOf::Time(at) => (ErrorCode::StreamNotFound, format_utc(at), String::new()),
            // A position has an exact set of streams, so the statement is what is wrong.
            AsOf::Position(position) => {
                let from = format!("position {}, ", identity.created_at);
                (ErrorCode::QuerySyntax, format!("position {position}"), from)
            }
        };
        let detail = format!(
            "stream {name:?} did not exist yet at {then}: it was created at {from}{created}. Query \
             a later time"
        );
        Some(Error::new(code, detail))
    }

    /// What was known about a stream at the snapshot's position.
    pub(crate) fn info(&self, stream: &Stream) -> Result<StreamInfo, Error> {
        let (mut info, last) = stream.info_at(self.loader.index(), self.position)?;
        if !self.allows(Action::Read, stream) {
            // The hash would confirm guesses about an event. Any append reveals the next offset.
            return Ok(StreamInfo { head: [0; 32], data_bytes: 0, last_timestamp_ns: 0, ..info });
        }
        if let Some(last) = last {
            let stored = self.loader.stored_header(info.stream_id, &last)?.chain;
            let (first_offset, chain) = stream.chain_start();
            // Of the expired blocks, only the last keeps its hash.
            info.head = match last.end_offset().cmp(&first_offset) {
                Ordering::Less => [0; 32],
                Ordering::Equal => chain,
                Ordering::Greater => stored,
            };
        }
        Ok(info)
    }
}

impl Snapshot for TenantSnapshot {
    fn stream(&self, name: &str) -> Result<Option<Arc<dyn EventTable>>, Error> {
        let found = {
            let catalogue = self.applied.catalogue();
            permissions::check_streams(&catalogue, self.tenant_id, self.role)?;
            catalogue.live(self.tenant_id)?.by_name(name).cloned()
        };
        match found.filter(|stream| self.allows(Action::Any, stream)) {
            Some(stream) if self.allows(Action::Read, &stream) => self.table(&stream),
            Some(_) => {
                let detail = format!("querying stream {name:?} needs a read grant");
                Err(Error::new(ErrorCode::PermissionDenied, detail))
            }
            None => Ok(None),
        }
    }

    fn streams(&self) -> Result<Vec<StreamInfo>, Error> {
        let streams: Vec<Arc<Stream>> = {
            let catalogue = self.applied.catalogue();
            catalogue.live(self.tenant_id)?.streams_after(0).cloned().collect()
        };
        let visible = streams.iter().filter(|s| s.identity.created_at <= self.position);
        visible
            .filter(|stream| self.allows(Action::Any, stream))
            .map(|stream| self.info(stream))
            .collect()
    }

    fn stream_info(&self, stream_id: u64) -> Result<Option<StreamInfo>, Error> {
        let stream = self.applied.catalogue().live(self.tenant_id)?.by_id(stream_id).cloned();
        let stream = stream.filter(|it| self.allows(Action::Any, it));
        let stream = stream.filter(|it| it.identity.created_at <= self.position);
        stream.map(|stream| self.info(&stream)).transpose()
    }

    fn first_stream_ids(
        &self,
        ids: Range<u64>,
        backwards: bool,
        count: usize,
    ) -> Result<Vec<u64>, Error> {
        let catalogue = self.applied.catalogue();
        let streams = catalogue.live(self.tenant_id)?.streams_in(ids);
        let ids = streams.map(|stream| stream.identity.stream_id);
        Ok(if backwards { ids.rev().take(count).collect() } else { ids.take(count).collect() })
    }

    fn visit_names(
        &self,
        names: &NameRange,
        access: StreamAccess,
        max_streams: usize,
        visit: &mut dyn FnMut(&str, u64),
    ) -> Result<bool, Error> {
        let action = match access {
            StreamAccess::List => Action::Any,
            StreamAccess::Read => Action::Read,
        };
        self.visit_allowed(names, action, max_streams, visit)
    }

    fn view(&self, name: &str) -> Option<Arc<dyn SavedView>> {
        Some(self.visible_view(name)?)
    }

    fn audit(&self) -> Result<Option<Arc<dyn EventTable>>, Error> {
        if !self.may_read_audit()? {
            return Ok(None);
        }
        let audit = self.applied.catalogue().audit(self.tenant_id)?.clone();
        self.table(&audit)
    }

    fn indexes(&self) -> Vec<Arc<dyn PathIndex>> {
        let mut indexes = self.declared_indexes();
        indexes.retain(|it| self.may_use(&it.declared) && self.loader.index().has_field(it.id()));
        indexes.into_iter().map(|index| index as _).collect()
    }

    fn first_offset(&self, stream_id: u64) -> u64 {
        self.applied.catalogue().stream(stream_id).map_or(0, |stream| stream.first_offset())
    }

    fn expired_events(&self, stream_id: u64, end_offset: u64) -> u64 {
        let stream = self.applied.catalogue().stream(stream_id).cloned();
        stream.map_or(0, |stream| end_offset - stream.count_retained(0..end_offset))
    }

    fn summary_types(&self, stream_id: u64) -> Option<String> {
        let catalogue = self.applied.catalogue();
        let stream = catalogue.stream(stream_id).filter(|it| self.allows(Action::Read, it))?;
        let retention = &catalogue.tenant(self.tenant_id)?.retention;
        let rule = retention.summary_rule_of(stream_id, &stream.identity.name);
        let types = catalogue.summaries.of(stream_id).cloned().unwrap_or_default().under(&rule);
        let all = BTreeSet::from_iter(types.of_subject.iter().chain(&types.of_stream));
        (!all.is_empty()).then(|| serde_json::json!(all).to_string())
    }

    fn system_rows(self: Arc<Self>) -> Option<Box<dyn Any>> {
        Some(Box::new(self as Arc<dyn SystemRows>))
    }

    fn directory(&self) -> Result<Option<Arc<dyn StreamDirectory>>, Error> {
        permissions::check_streams(&self.applied.catalogue(), self.tenant_id, self.role)?;
        Ok(Some(Arc::new(self.clone())))
    }
}

impl SavedView for View {
    fn name(&self) -> &str {
        &self.name
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn definition(&self) -> ViewDefinition {
        ViewDefinition { sql: self.sql.clone(), columns: self.columns.clone() }
    }
}

impl SystemRows for TenantSnapshot {
    fn views(&self) -> Vec<Arc<View>> {
        let all = self.views.iter().flat_map(|views| &views.all);
        all.filter_map(|view| self.visible_view(&view.name)).collect()
    }

    fn audited_streams(&self) -> Result<Option<AuditedStreams>, Error> {
        if !self.may_read_audit()? {
            return Ok(None);
        }
        let catalogue = self.applied.catalogue();
        let (tenant_id, tenant) = (self.tenant_id, catalogue.live(self.tenant_id)?);
        let audited =
            || tenant.streams_after(0).filter(|s| s.identity.data_class == DataClass::Phi);
        let stream_ids = audited().map(|stream| stream.identity.stream_id).collect();
        let is_listed = |s: &&Arc<Stream>| {
            s.identity.data_class == DataClass::Phi || self.allows(Action::Any, s)
        };
        let listed_ids =
            tenant.streams_after(0).filter(is_listed).map(|s| s.identity.stream_id).collect();
        let with_removals = audited().filter(|s| s.has_removed(0..u64::MAX)).cloned().collect();
        let last_deletion_ns = tenant.deletions.last_phi_ns;
        let position = self.applied.position();
        let last_expiry = catalogue.removals.last_of(tenant_id).expiry.min(position);
        let requests = tenant.requests.clone();
        drop(catalogue);
        let last_expiry_ns = match last_expiry {
            0 => 0,
            position => self.applied.timestamp_at(self.loader.index(), position)?,
        };
        // Like the trail itself, an accounting of disclosures covers every stream.
        let directory = Arc::new(TenantSnapshot { grants: None, ..self.clone() });
        Ok(Some(AuditedStreams {
            tenant_id,
            stream_ids,
            listed_ids,
            window_ms: self.audit_window_ms.max(DEFAULT_AUDIT_WINDOW_MS),
            with_removals,
            last_expiry_ns,
            present: Arc::new(TenantSnapshot { grants: None, position, ..self.clone() }),
            last_deletion_ns,
            findings_keys: requests.and_then(|it| findings_keys::load(&self.loader, &it)),
            applied: self.applied.clone(),
            directory,
        }))
    }

    fn retention(&self) -> Result<RetentionRows, Error> {
        permissions::check_retention_tables(self.role, self.grants.as_ref())?;
        let retention = self.applied.catalogue().live(self.tenant_id)?.retention.clone();
        if self.as_of != AsOf::Now && self.position < retention.changed_at {
            return Err(Error::invalid(format!(
                "_holds and _policies cannot be queried before their last change, at position {}; \
                 _audit has their history",
                retention.changed_at
            )));
        }
        let name_of = |stream_id| {
            let catalogue = self.applied.catalogue();
            catalogue.stream(stream_id).map(|s| s.identity.name.clone()).unwrap_or_default()
        };
        let holds = retention.holds.iter().map(|(name, hold)| HoldRow {
            name: name.clone(),
            stream: name_of(hold.stream_id),
            hold: hold.clone(),
        });
        let scopes = retention.policies.keys().chain(retention.summary_rules.keys());
        let policies = BTreeSet::from_iter(scopes).into_iter().map(|scope| {
            let rule = retention.summary_rules.get(scope).cloned().unwrap_or_default();
            let types = (!rule.types.is_empty()).then(|| serde_json::json!(rule.types).to_string());
            PolicyRow {
                stream: name_of(scope.stream_id),
                prefix: scope.prefix.clone(),
                policy: retention.policies.get(scope).copied().unwrap_or_default(),
                summary_types: types.unwrap_or_default(),
                expire_summaries: rule.expires,
            }
        });
        let indexes = self.declared_indexes().into_iter().map(|path| IndexRow {
            is_ready: self.loader.index().has_field(path.id()),
            index: path.declared.clone(),
        });
        let (holds, policies) = (holds.collect(), policies.collect());
        let append_rules = self.applied.catalogue().append_rules(self.tenant_id).to_vec();
        Ok(RetentionRows { holds, policies, indexes: indexes.collect(), append_rules })
    }

    fn erasures(
        &self,
        only: Option<[u8; 32]>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<ErasureRow>, Error> {
        permissions::check_retention_tables(self.role, self.grants.as_ref())?;
        if self.as_of != AsOf::Now {
            let detail = "_erasures shows only the current state; _audit has the history";
            return Err(Error::invalid(detail));
        }
        self.erasures
            .clone()
            .map_or(Ok(Vec::new()), |source| source.rows(self.tenant_id, only, check))
    }

    fn attest(
        &self,
        attestation: &Attestation,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<u64, Error> {
        permissions::check_retention_tables(self.role, self.grants.as_ref())?;
        match (self.as_of, &self.erasures, &self.attester) {
            (AsOf::Now, Some(source), Some(caller)) => {
                source.clone().attest(caller, attestation, check)
            }
            (AsOf::Now, ..) => Err(Error::invalid("a read-only query cannot use _attestations")),
            _ => Err(Error::invalid("_attestations cannot be queried as of the past")),
        }
    }

    fn removals(&self, positions: Range<u64>) -> Result<Vec<RemovalRow>, Error> {
        let (mut rows, ledger) =
            (Vec::<RemovalRow>::new(), self.applied.catalogue().ledger(self.tenant_id).cloned());
        let Some(ledger) = ledger else { return Ok(rows) };
        let positions = positions.start..positions.end.min(self.position + 1);
        let mut finder = StreamFinder::new(&self.applied, &self.loader, self.tenant_id);
        let mut failure = None;
        visit_removals(&self.loader, &ledger, positions, None, |removal| {
            let (position, timestamp_ns) = (removal.position, removal.timestamp_ns);
            if rows.len() >= REMOVAL_ROWS && rows.last().is_some_and(|r| r.position < position) {
                return false;
            }
            let reference = match &removal.record {
                LedgerEntry::Erase(erase) if erase.is_of_requests(self.tenant_id) => return true,
                LedgerEntry::Erase(erase) => Some(erase.reference),
                _ => None,
            };
            // A record has at most 2^16 ranges.
            for (id, (stream_id, offsets)) in (removal.index << 16..).zip(removal.ranges()) {
                let found = finder.find(stream_id, position);
                let Ok(stream) = found.map_err(|error| failure = Some(error)) else { return false };
                let is_readable = |stream: &Stream| self.allows(Action::Read, stream);
                if !stream.as_deref().map_or(self.grants.is_none(), is_readable) {
                    continue;
                }
                rows.push(RemovalRow {
                    id,
                    position,
                    timestamp_ns,
                    stream,
                    stream_id,
                    offsets,
                    reference,
                });
            }
            true
        })?;
        failure.map_or(Ok(rows), Err)
    }
}

impl PresentTenant for TenantSnapshot {
    fn erasure_requests(&self) -> Result<RequestList, Error> {
        let missing = || Error::new(ErrorCode::Internal, "the snapshot has no erasure requests");
        self.erasures.as_ref().ok_or_else(missing)?.requests(self.tenant_id)
    }

    fn erased_ranges(&self, hash: Hash, positions: Range<u64>) -> Result<Vec<ErasedRange>, Error> {
        let mut ranges = Vec::new();
        let ledger = self.applied.catalogue().ledger(self.tenant_id).cloned();
        let Some(ledger) = ledger else { return Ok(ranges) };
        visit_removals(&self.loader, &ledger, positions, Some(hash), |removal| {
            let (position, timestamp_ns) = (removal.position, removal.timestamp_ns);
            for (stream_id, offsets) in removal.ranges() {
                ranges.push(ErasedRange { stream_id, offsets, position, timestamp_ns });
            }
            true
        })?;
        Ok(ranges)
    }
}

/// The events of a stream from `first_id` to `count`.
struct StreamSnapshot {
    stream: Arc<Stream>,
    applied: Arc<AppliedState>,
    loader: BlockLoader,
    first_id: u64,
    /// The ranges after `first_id` that had expired when the table was opened.
    expired: Option<Arc<OffsetSet>>,
    count: u64,
    cached_page: Mutex<CachedPage>,
    /// The block that was located last. A lookup needs its place, its position and its bytes.
    last_block: Mutex<Option<BlockLocation>>,
}

impl StreamSnapshot {
    fn last_block_with(&self, id: u64) -> Option<BlockLocation> {
        lock(&self.last_block)
            .filter(|block| (block.first_offset..block.end_offset()).contains(&id))
    }

    /// The blocks that [`EventTable::load`] returns.
    fn find_blocks(
        &self,
        id: u64,
        max_bytes: usize,
        backwards: bool,
    ) -> Result<Vec<BlockLocation>, Error> {
        let mut ids = if backwards { self.first_id..id + 1 } else { id..self.count };
        let retained = self.take_retained(&mut ids, backwards);
        let start = if backwards { retained.start } else { self.first_id };
        let known = self.last_block_with(id).filter(|block| max_bytes <= block.len());
        let mut locations = match known.filter(|_| retained.contains(&id)) {
            Some(block) => vec![block],
            None => {
                let stream = &self.stream;
                let mut cached_page = lock(&self.cached_page).clone();
                let found = if backwards {
                    self.loader.find_blocks_back(stream, &mut cached_page, id, max_bytes)?
                } else {
                    self.loader.find_blocks(stream, &mut cached_page, retained, max_bytes)?
                };
                *lock(&self.cached_page) = cached_page;
                found
            }
        };
        locations.drain(..locations.partition_point(|block| block.first_offset < start));
        Ok(locations)
    }
}

impl EventTable for StreamSnapshot {
    fn name(&self) -> &str {
        &self.stream.identity.name
    }

    fn data_class(&self) -> DataClass {
        self.stream.identity.data_class
    }

    fn count(&self) -> u64 {
        self.count
    }

    fn first_id(&self) -> u64 {
        self.first_id
    }

    fn take_retained(&self, ids: &mut Range<u64>, backwards: bool) -> Range<u64> {
        match &self.expired {
            Some(expired) => expired.take_outside(ids, backwards),
            None => std::mem::take(ids),
        }
    }

    fn has_removed(&self, ids: Range<u64>) -> bool {
        self.stream.has_removed(ids.clone())
            || self.loader.later_removals.check(self.stream.identity.stream_id, ids).is_err()
    }

    fn first_id_at_or_after(&self, timestamp_ns: u64) -> Result<u64, Error> {
        let found = self.stream.first_at_or_after(self.loader.index(), timestamp_ns, self.count)?;
        Ok(found.max(self.first_id))
    }

    fn load(&self, id: u64, max_bytes: usize, backwards: bool) -> Result<(Bytes, usize), Error> {
        let mut count = 0;
        Ok((self.visit(id, max_bytes, backwards, &mut |_| count += 1)?, count))
    }

    fn visit(
        &self,
        id: u64,
        max_bytes: usize,
        backwards: bool,
        visit: &mut dyn FnMut(&BlockView<'_>),
    ) -> Result<Bytes, Error> {
        self.stream.check_alive()?;
        if id >= self.count {
            let detail = format!("event {id} was requested of a table with {}", self.count);
            return Err(Error::new(ErrorCode::Internal, detail));
        }
        if max_bytes >= SCAN_BYTES {
            self.loader.later_removals.refresh()?;
        }
        let locations = self.find_blocks(id, max_bytes, backwards)?;
        let loaded = self.loader.visit_in_place(&self.stream, &locations, |view| {
            visit(view);
            Ok(())
        });
        loaded.map_err(|error| match error.code {
            ErrorCode::Corruption => error.with_context(format_args!("stream {:?}", self.name())),
            _ => error,
        })
    }

    fn partial_reads(&self) -> Option<Arc<PartialReads>> {
        Some(self.loader.partial_reads.clone())
    }

    fn locate(&self, id: u64) -> Result<Option<BlockLocation>, Error> {
        self.stream.check_alive()?;
        self.block_of(id).map(Some)
    }

    fn principal(&self, number: u32) -> Option<Arc<str>> {
        self.applied.catalogue().principals.name(number).cloned()
    }

    fn candidates(
        &self,
        filter: &AttributeFilter,
        ids: Range<u64>,
        backwards: bool,
    ) -> Result<Option<Candidates>, Error> {
        self.stream.check_alive()?;
        let (index, ids) = (self.loader.index(), ids.start..ids.end.min(self.count));
        let expired = self.expired.as_deref();
        self.stream.candidates_outside(expired, (index, None), filter, ids, backwards).map(Some)
    }
}

impl PositionedTable for StreamSnapshot {
    fn search(
        &self,
        filter: &AttributeFilter,
        check: &dyn Fn() -> Result<(), Error>,
        visit: BlockVisitor<'_>,
    ) -> Result<(), Error> {
        self.stream.check_alive()?;
        let search = BlockSearch::new(filter, self.first_id..self.count);
        search.find_while(&self.loader, &self.stream, check, |block, view| {
            visit(block, view).map(|()| None::<()>)
        })?;
        Ok(())
    }

    fn count_at(&self, position: u64) -> Result<u64, Error> {
        Ok(self.stream.end_at(self.loader.index(), position)?.min(self.count))
    }

    fn block_of(&self, id: u64) -> Result<BlockLocation, Error> {
        if let Some(block) = self.last_block_with(id) {
            return Ok(block);
        }
        if id >= self.count {
            return Err(Error::new(ErrorCode::Internal, format!("event {id} has no block")));
        }
        let block = self.loader.block_near(&self.stream, &mut lock(&self.cached_page), id)?;
        *lock(&self.last_block) = Some(block);
        Ok(block)
    }
}

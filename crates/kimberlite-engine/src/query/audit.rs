//! Records what a query may read, before its caller gets a row or an error.
//!
//! A statement has one record. A long one gets another only if a later scan exceeds what its
//! selections have declared. What it searches with found values is recorded separately, encrypted.

use std::sync::Arc;

use kimberlite_crypto::KeyRing;
use kimberlite_sql::has_found_mark;
use kimberlite_wire::{DataClass, Error, ErrorCode, QueryRequest};

use super::findings;
use crate::audit::{AuditTicket, StatementAccess, mask_compiled, mask_failed};
use crate::caller::Caller;
use crate::read::{AsOf, ReadPath, TenantSnapshot};
use crate::sql::{ACCESS_TABLE, Footprint, PreparedStatement, SavedView, TableRead};
use crate::state::stream_names::{AUDIT_STREAM, is_audit};

/// It copies what the statement reads, because a statement cannot be shared between threads.
pub(super) struct QueryAudit<'a> {
    reads: &'a ReadPath,
    caller: &'a Caller,
    request: &'a QueryRequest,
    masked_sql: String,
    snapshot: &'a TenantSnapshot,
    tables: Vec<TableRead>,
    views: Vec<Arc<dyn SavedView>>,
    trail_tables: Vec<&'static str>,
    all_streams: bool,
    reads_phi: bool,
    is_count: bool,
    footprint: Arc<Footprint>,
    /// Whether its findings should be recorded, and their key once there is a first record.
    has_findings: bool,
    findings_key: Option<KeyRing>,
    /// The ticket of the first record, and where the number of rows goes.
    first: Option<(AuditTicket, RowCount)>,
}

/// Which record has the number of a statement's rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RowCount {
    InStartRecord,
    InClosingRecord,
    /// The rows are not even added to the window, because they would cause a closing record.
    Withheld,
}

impl<'a> QueryAudit<'a> {
    /// `None` unless the statement can read PHI or the trail, or is always audited.
    pub(super) fn begin(
        reads: &'a ReadPath,
        (caller, request): (&'a Caller, &'a QueryRequest),
        snapshot: &'a TenantSnapshot,
        prepared: &PreparedStatement,
        is_always_audited: bool,
    ) -> Result<Option<QueryAudit<'a>>, Error> {
        let (tables, all_streams) = (prepared.tables(), prepared.reads_all_streams());
        let reads_phi = tables.iter().any(|table| table.data_class == DataClass::Phi)
            || (all_streams && snapshot.has_phi()?);
        let mut trail_tables = Vec::from_iter(prepared.reads_report().then_some(ACCESS_TABLE));
        trail_tables.extend(tables.iter().any(|it| is_audit(&it.name)).then_some(AUDIT_STREAM));
        if !reads_phi && trail_tables.is_empty() && !is_always_audited {
            return Ok(None);
        }
        let (tenant, principal) = (caller.tenant_id(), caller.principal());
        if !reads_phi && reads.applied.catalogue().tenant(tenant).is_none() {
            // A deleted tenant's trail takes no more records.
            tracing::warn!(tenant, principal, "the audit trail of a deleted tenant is read");
            return Ok(None);
        }
        let has_findings = trail_tables.is_empty() && reads_phi && has_found_mark(&request.sql);
        Ok(Some(QueryAudit {
            reads,
            caller,
            request,
            masked_sql: mask_compiled(&request.sql, tables, prepared.views()),
            snapshot,
            tables: tables.to_vec(),
            views: prepared.views().to_vec(),
            trail_tables,
            all_streams,
            reads_phi,
            is_count: prepared.is_count(),
            footprint: prepared.track_scans(&request.params, has_findings)?,
            has_findings,
            findings_key: None,
            first: None,
        }))
    }

    /// Ends once everything that the statement has read so far has a durable record.
    pub(super) async fn record(&mut self, has_ended: bool) -> Result<(), Error> {
        let (scans, (rows, is_finished)) = (self.footprint.take(), self.footprint.progress());
        let tenant_id = self.caller.tenant_id();
        if std::mem::take(&mut self.has_findings) {
            self.findings_key = findings::key(self.reads, tenant_id).await;
        }
        let found = self.findings_key.as_ref().map(|_| self.footprint.take_performed());
        let found = found.unwrap_or_default();
        let found = findings::of_stored_subjects(self.reads, (self.snapshot, tenant_id), found)?;
        let is_covered = scans.is_empty() && self.first.is_some();
        if is_covered && found.is_empty() {
            return Ok(());
        }
        let access = StatementAccess {
            sql: &self.request.sql,
            masked_sql: &self.masked_sql,
            params: &self.request.params,
            streams: &self.tables,
            views: &self.views,
            all_streams: self.all_streams,
            grants: self.caller.grants(),
            reads_phi: self.reads_phi,
            trail_tables: &self.trail_tables,
            scans: &scans,
            is_continued: self.first.is_some(),
            findings_key: self.findings_key.as_ref(),
            is_found: false,
            rows: None,
            position: self.snapshot.position,
            is_past: self.snapshot.as_of != AsOf::Now,
            newest_ns: match (self.reads_phi, self.all_streams) {
                // Otherwise each read of the trail would see the last one's record, and need its own.
                (false, _) => 0,
                (true, true) => self.snapshot.newest_of_all_ns()?,
                (true, false) => self.snapshot.newest_event_ns(&self.tables)?,
            },
            is_count: self.is_count,
            error: None,
        };
        if !is_covered {
            let count = if !access.may_count_rows() {
                RowCount::Withheld
            } else if self.first.is_none() && (has_ended || is_finished) {
                RowCount::InStartRecord
            } else {
                RowCount::InClosingRecord
            };
            let rows = (count == RowCount::InStartRecord).then_some(rows);
            let access = StatementAccess { rows, ..access };
            let ticket = self.reads.audit.statement(self.caller, &access).await?;
            self.first.get_or_insert((ticket, count));
        }
        if !found.is_empty() {
            let access = StatementAccess { scans: &found, is_found: true, ..access };
            self.reads.audit.statement(self.caller, &access).await?;
        }
        Ok(())
    }

    /// Records the rest of a run that has ended, even with an error, which can reveal data too.
    pub(super) async fn finish(mut self) -> Result<(), Error> {
        self.record(true).await?;
        let (rows, _) = self.footprint.progress();
        if let Some((ticket, count)) = self.first
            && count != RowCount::Withheld
        {
            ticket.add_rows(rows, count == RowCount::InStartRecord);
        }
        Ok(())
    }
}

/// Records a statement that failed before its first rows.
pub(super) async fn record_failure(
    reads: &ReadPath,
    caller: &Caller,
    QueryRequest { sql, params, .. }: &QueryRequest,
    code: ErrorCode,
) -> Result<(), Error> {
    let is_table = |name: &str| {
        let catalogue = reads.applied.catalogue();
        let tenant = catalogue.tenant(caller.tenant_id());
        tenant.is_some_and(|it| it.by_name(name).is_some() || it.views.get(name).is_some())
    };
    let access = StatementAccess {
        sql,
        masked_sql: &mask_failed(sql, is_table),
        params,
        position: reads.applied.position(),
        error: Some(code),
        ..StatementAccess::default()
    };
    reads.audit.statement(caller, &access).await.map(drop)
}

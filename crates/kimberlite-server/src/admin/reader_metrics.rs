//! The metrics of named readers and worker groups.

use std::time::Duration;

use bytes::Bytes;
use kimberlite_cluster::Role as MemberRole;
use kimberlite_engine::{LOCAL_PRINCIPAL, WorkerGroupStats};
use kimberlite_wire::{Error, ErrorCode, ListReadersRequest, ReaderInfo, Request, Response, Role};
use prometheus::proto::MetricType;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::prometheus::MetricsPage;
use crate::state::SharedState;

/// How long one page waits for the readers of all tenants.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// Lists readers for one page at a time, because counting lags takes a thread from statements.
#[derive(Default)]
pub(crate) struct ReaderLister(Mutex<()>);

/// The named readers that were found in time.
#[derive(Debug, Default)]
pub(super) struct ListedReaders {
    /// Each with its tenant.
    readers: Vec<(String, ReaderInfo)>,
    groups: Vec<WorkerGroupStats>,
    /// The tenants whose readers are missing.
    unlisted_tenants: usize,
}

impl ReaderLister {
    /// In a cluster only the leader has any, because it alone knows which are active.
    pub(super) async fn list(&self, shared: &SharedState) -> ListedReaders {
        let role = shared.cluster.as_ref().map(|cluster| cluster.member.role());
        if role.is_some_and(|role| !matches!(*role.borrow(), MemberRole::Leader { .. })) {
            return ListedReaders::default();
        }
        let tenant_ids = shared.engine.tenants_with_readers();
        let mut listed = ListedReaders {
            readers: Vec::new(),
            groups: shared.engine.worker_groups(),
            unlisted_tenants: tenant_ids.len(),
        };
        let list_all = async {
            let _turn = self.0.lock().await;
            for tenant_id in tenant_ids {
                let Ok(readers) = readers_of(shared, tenant_id).await else { continue };
                listed
                    .readers
                    .extend(readers.into_iter().map(|info| (tenant_id.to_string(), info)));
                listed.unlisted_tenants -= 1;
            }
        };
        // What is missing then is counted.
        let _ = timeout(LIST_TIMEOUT, list_all).await;
        listed
    }
}

async fn readers_of(shared: &SharedState, tenant_id: u64) -> Result<Vec<ReaderInfo>, Error> {
    let caller = shared.engine.caller(LOCAL_PRINCIPAL, tenant_id, Role::Auditor, false);
    let request = Request::ListReaders(ListReadersRequest::default());
    match shared
        .engine
        .execute(&caller, request.into(), Bytes::new(), Some(LIST_TIMEOUT), false)
        .await?
        .body
    {
        Response::ListReaders(listed) => Ok(listed.readers),
        _ => Err(Error::new(ErrorCode::Internal, "unexpected response to list_readers")),
    }
}

pub(super) fn render(page: &mut MetricsPage, listed: &ListedReaders) {
    let mut gauge = |name, help, value: fn(&ReaderInfo) -> f64| {
        page.metric(name, MetricType::GAUGE, help);
        for (tenant, reader) in &listed.readers {
            page.value(&[("tenant", tenant), ("reader", &reader.name)], value(reader));
        }
    };
    let help = "Events of a named reader's streams after its committed place.";
    gauge("kimberlite_reader_lag_events", help, |reader| reader.lag_events as f64);
    let help = "Age of the oldest of these events; 0 without any.";
    gauge("kimberlite_reader_lag_seconds", help, |reader| reader.lag_ms as f64 / 1e3);
    let help = "1 while a program has the named reader open, else 0.";
    gauge("kimberlite_reader_active", help, |reader| u8::from(reader.is_active).into());
    let mut gauge = |name, help, value: fn(&WorkerGroupStats) -> usize| {
        page.metric(name, MetricType::GAUGE, help);
        for group in &listed.groups {
            let tenant = group.tenant_id.to_string();
            page.value(&[("tenant", &tenant), ("reader", &group.name)], value(group));
        }
    };
    gauge("kimberlite_reader_workers", "Live workers of a worker group.", |group| group.workers);
    let help = "Events that a worker group has parked.";
    gauge("kimberlite_reader_parked_events", help, |group| group.parked_events);
    let help = "Tenants whose named readers could not be listed in time.";
    page.gauge("kimberlite_reader_unlisted_tenants", help, listed.unlisted_tenants);
}

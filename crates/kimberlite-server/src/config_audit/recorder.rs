//! The task that writes the records of one configuration after the other, until each has them.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use kimberlite_engine::{AdminAct, AuditedOption};
use kimberlite_wire::{Error, ErrorCode};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use super::access_rules::AccessRules;
use super::options;
use crate::config::ServerConfig;
use crate::state::SharedState;

/// How long a single node's start or reload waits for its records.
const PATIENCE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often a member looks whether it is ready.
const READY_PAUSE: Duration = Duration::from_millis(10);
/// How many records are queued before they are waited for.
const RECORDS_AT_ONCE: usize = 256;

/// A configuration that has come into force.
#[derive(Debug)]
struct AppliedConfig {
    rules: AccessRules,
    options: Vec<AuditedOption>,
    /// A record for every tenant, which precedes those of the changes.
    occasion: Option<AdminAct>,
    /// Dropped once its records are written, or the first attempt has failed.
    waiting: Option<SyncSender<()>>,
}

impl AppliedConfig {
    async fn pause_after(&mut self, error: &Error) {
        if self.waiting.take().is_some() {
            warn!(%error, "cannot record the configuration's changes in _audit yet; they are in \
                force, and the server keeps trying");
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Takes each configuration that a server applies.
#[derive(Debug)]
pub(crate) struct ConfigAudit {
    shared: Arc<SharedState>,
    started_with: ServerConfig,
    applied: UnboundedSender<AppliedConfig>,
}

impl ConfigAudit {
    /// Records how the configuration differs from that of the last start. A read-only database
    /// records nothing.
    pub(crate) fn start(
        shared: &Arc<SharedState>,
        config: &ServerConfig,
        runtime: &Handle,
    ) -> ConfigAudit {
        let (applied, receiver) = unbounded_channel();
        if config.read_only {
            drop(receiver);
        } else {
            let folder = (!config.memory).then(|| config.data_dir.clone());
            runtime.spawn(record_all(shared.clone(), folder, receiver));
        }
        let audit = ConfigAudit { shared: shared.clone(), started_with: config.clone(), applied };
        let wait = audit.record(config, None);
        wait();
        audit
    }

    /// Queues the records of what has changed in the access rules of `config`, and in the keys and
    /// certificates in use. Returns a function that waits for them.
    pub(crate) fn record(
        &self,
        config: &ServerConfig,
        occasion: Option<AdminAct>,
    ) -> impl FnOnce() + use<> {
        let ConfigAudit { shared, started_with, applied } = self;
        let (waiting, attempted) = sync_channel(0);
        let config = AppliedConfig {
            rules: AccessRules::new(
                config,
                shared.engine.log_id(),
                started_with.allow_delete_tenant,
            ),
            options: options::in_force(shared, started_with),
            occasion,
            waiting: Some(waiting),
        };
        // A member may be without a leader for any time.
        let should_wait = applied.send(config).is_ok() && shared.cluster.is_none();
        move || {
            if should_wait {
                let _ = attempted.recv_timeout(PATIENCE);
            }
        }
    }
}

async fn record_all(
    shared: Arc<SharedState>,
    folder: Option<PathBuf>,
    mut applied: UnboundedReceiver<AppliedConfig>,
) {
    let mut recorded = None;
    while let Some(mut config) = applied.recv().await {
        let before = match (recorded.take(), folder.clone()) {
            (None, Some(folder)) => {
                let rules = config.rules.clone();
                spawn_blocking(move || rules.load_earlier(&folder)).await.unwrap_or_default()
            }
            (before, _) => before.unwrap_or_default(),
        };
        record_changes(&shared, &before, &mut config).await;
        if let Some(folder) = folder.clone() {
            let rules = config.rules.clone();
            if let Ok(Err(error)) = spawn_blocking(move || rules.store(&folder)).await {
                warn!(%error, "cannot record the tokens in the data directory; the next start \
                    records their changes in _audit again");
            }
        }
        while let Err(error) = record_options(&shared, folder.clone(), &config).await {
            config.pause_after(&error).await;
        }
        recorded = Some(config.rules);
    }
}

async fn record_options(
    shared: &SharedState,
    folder: Option<PathBuf>,
    config: &AppliedConfig,
) -> Result<(), Error> {
    let server = shared.cluster.as_ref().map(|cluster| cluster.address.clone()).unwrap_or_default();
    let (engine, options) = (shared.engine.clone(), config.options.clone());
    let task = spawn_blocking(move || engine.record_options(folder.as_deref(), &server, &options));
    task.await.map_err(|error| Error::new(ErrorCode::Internal, error.to_string()))?
}

/// Returns once every tenant has its records.
async fn record_changes(shared: &SharedState, before: &AccessRules, config: &mut AppliedConfig) {
    // Until then a member does not know all tenants.
    while shared.cluster.as_ref().is_some_and(|cluster| !cluster.is_ready()) {
        sleep(READY_PAUSE).await;
    }
    if config.occasion.is_none() && config.rules == *before {
        return;
    }
    let (mut tenants, mut acts) = (shared.engine.tenant_ids().into_iter(), VecDeque::new());
    loop {
        while acts.len() < RECORDS_AT_ONCE
            && let Some(tenant_id) = tenants.next()
        {
            let all =
                config.occasion.clone().into_iter().chain(config.rules.changes(before, tenant_id));
            acts.extend(all.map(|act| (tenant_id, act)));
            // Comparing thousands of tokens for each tenant must not hold up connections.
            tokio::task::yield_now().await;
        }
        if acts.is_empty() {
            return;
        }
        if let Err(error) = record_some(shared, &mut acts).await {
            config.pause_after(&error).await;
        }
    }
}

/// Records the first of these acts, each for its tenant, and keeps those that have failed.
async fn record_some(
    shared: &SharedState,
    acts: &mut VecDeque<(u64, AdminAct)>,
) -> Result<(), Error> {
    let server = shared.cluster.as_ref().map_or("", |cluster| &cluster.address);
    let queue = |(tenant_id, act)| {
        (shared.engine.record_act(tenant_id, None, server, &act), (tenant_id, act))
    };
    let queued: Vec<_> = acts.drain(..acts.len().min(RECORDS_AT_ONCE)).map(queue).collect();
    let mut result = Ok(());
    for (record, act) in queued.into_iter().rev() {
        // The trail of a tenant that was deleted meanwhile is closed.
        if let Some(error) =
            record.await.err().filter(|error| error.code != ErrorCode::TenantNotFound)
        {
            acts.push_front(act);
            result = Err(error);
        }
    }
    result
}

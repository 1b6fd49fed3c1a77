//! What a server does because it is a member: starts its part of the cluster, has its configured
//! tenants created, and keeps clients waiting or sends them on while it has no leader.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_cluster::{
    LinkTls, Member, MemberOptions, MemberThread, Role, WriteRelay, check_address,
};
use kimberlite_engine::{
    AdminAct, BoxFuture, Caller, EngineOptions, TaggedResponse, has_database_files,
};
use kimberlite_wire::endpoint::Endpoint;
use kimberlite_wire::{Error, ErrorCode, Request, Response, Tagged};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::config::ServerConfig;
use crate::security_settings::{self, config_digest, token_digest};

/// How long a hello waits for a leader, in election timeouts. Clients go on at once when there is
/// one, whereas a refusal makes them pause.
const HELLO_PATIENCE: f32 = 1.5;
/// Clients take a quicker welcome that names no leader for that of the leader.
const MIN_HELLO_PATIENCE: Duration = Duration::from_millis(700);
/// How long a new cluster waits for all its listed members before it takes its first tenant, and
/// with it its first client. After that a majority of them is enough.
const FIRST_TENANT_PATIENCE: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The server's part in its cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) member: Arc<Member>,
    pub(crate) is_behind_balancer: bool,
    /// Where other members reach this one, which is its name in audit records.
    pub(crate) address: String,
    allows_deletions: bool,
    election_timeout: Duration,
    listed_members: usize,
    /// The tenants of the configuration.
    tenants: watch::Sender<BTreeSet<u64>>,
}

impl Cluster {
    /// Blocks until the server is a member. `clients` is where it listens for clients.
    pub(crate) fn start(
        config: &ServerConfig,
        engine: EngineOptions,
        tls: LinkTls,
        clients: SocketAddr,
        on_waiting: impl Fn() + Send + Sync + 'static,
    ) -> Result<(Cluster, MemberThread), Error> {
        let cluster = &config.cluster;
        let listen = if cluster.listen.is_empty() { &cluster.address } else { &cluster.listen };
        let listener = TcpListener::bind(listen).map_err(|e| {
            Error::invalid(format!("cluster.listen {listen:?}: cannot listen: {e}"))
        })?;
        let election_timeout = Duration::from_millis(cluster.election_timeout_ms);
        let options = MemberOptions {
            engine,
            address: cluster.address.clone(),
            client_address: client_address(config, clients)?,
            members: cluster.members.clone(),
            election_timeout,
            form_timeout: Duration::from_millis(cluster.form_timeout_ms),
        };
        let settings = config.clone();
        let had_database = has_database_files(&config.data_dir);
        let founding = move || {
            on_waiting();
            settings.founding_while_waiting(had_database)
        };
        let thread = MemberThread::start_with(options, listener, tls, founding)?;
        let (member, listed_members) = (thread.member().clone(), cluster.members.len());
        member.set_security_settings(&security_settings::fixed(config));
        let cluster = Cluster {
            member,
            is_behind_balancer: cluster.behind_balancer,
            address: cluster.address.clone(),
            allows_deletions: config.allow_delete_tenant,
            election_timeout,
            listed_members,
            tenants: watch::Sender::default(),
        };
        Ok((cluster, thread))
    }

    /// Takes the tokens and tenants of a configuration.
    pub(crate) fn configure(&self, config: &ServerConfig) {
        let engine = self.member.engine();
        self.member.set_token_digest(token_digest(config, engine.public_keys()));
        let allows_removal = engine.is_removal_enabled();
        self.member.set_config_digest(config_digest(config, self.allows_deletions, allows_removal));
        let settings = security_settings::reloadable(config, engine);
        self.member.set_security_settings(&settings);
        self.tenants.send_replace(config.tenants_from_start());
    }

    /// Whether a request goes to the leader over its connection's relay. A deletion that this
    /// member forbids stays here to be refused, because the leader may allow it.
    pub(crate) fn relays(&self, request: &Request, can_redirect: bool) -> bool {
        let is_forbidden = matches!(request, Request::DeleteTenant(_)) && !self.allows_deletions;
        (self.is_behind_balancer || !can_redirect) && WriteRelay::takes(request) && !is_forbidden
    }

    /// [`Member::execute`], with audit records of what the member answers without its engine.
    pub(crate) fn handle(
        &self,
        caller: &Arc<Caller>,
        request: Tagged<Request>,
        payload: Bytes,
        bound: Duration,
    ) -> BoxFuture<'static, Result<TaggedResponse, Error>> {
        let engine = self.member.engine();
        let change = match &request.body {
            // The engine refuses these callers just as the member would, and records that.
            Request::ClusterStatus(_) | Request::ChangeCluster(_) if !caller.is_admin_of_all() => {
                return engine.execute(caller, request, payload, Some(bound), false);
            }
            Request::ChangeCluster(change) => AdminAct::ClusterChange(change.clone()),
            Request::ClusterStatus(_) => {
                let status = self.member.execute(caller, request, payload, Some(bound));
                let member = self.member.clone();
                return Box::pin(async move { Ok(with_token_digests(status.await?, &member)) });
            }
            _ => return self.member.execute(caller, request, payload, Some(bound)),
        };
        // Recorded first, because a member that removes itself cannot write afterwards.
        let record = |tenant_id| engine.record_act(tenant_id, Some(caller), &self.address, &change);
        let records: Vec<_> = engine.tenant_ids().into_iter().map(record).collect();
        let changed = self.member.execute(caller, request, payload, Some(bound));
        let patience = self.election_timeout.min(bound / 2);
        Box::pin(async move {
            // A cluster that cannot write may need just this change.
            let recorded = async {
                for record in records {
                    let _ = record.await;
                }
            };
            let _ = timeout(patience, recorded).await;
            changed.await
        })
    }

    /// Has the leader create the configured tenants, now and after every reload.
    pub(crate) async fn keep_tenants(&self) {
        let (mut wanted, started) = (self.tenants.subscribe(), Instant::now());
        loop {
            let Some(tenant_id) = self.missing_tenant() else {
                // The sender lives in `self`.
                let _ = wanted.changed().await;
                continue;
            };
            if self.member.is_ready() && self.has_enough_voters(started.elapsed()) {
                let engine = self.member.engine().clone();
                let created = tokio::task::spawn_blocking(move || engine.ensure_tenant(tenant_id));
                if let Ok(Ok(())) = created.await {
                    continue;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// A new cluster must not acknowledge its first appends on one disk.
    fn has_enough_voters(&self, waited: Duration) -> bool {
        let voters = self.member.client_addresses().len();
        let is_in_use = self.tenants.borrow().iter().any(|id| !self.is_missing(*id));
        let has_waited = waited > FIRST_TENANT_PATIENCE && voters * 2 > self.listed_members;
        is_in_use || voters >= self.listed_members || has_waited
    }

    fn is_missing(&self, tenant_id: u64) -> bool {
        let engine = self.member.engine();
        !engine.tenant_exists(tenant_id) && !engine.tenant_was_deleted(tenant_id)
    }

    fn missing_tenant(&self) -> Option<u64> {
        self.tenants.borrow().iter().copied().find(|id| self.is_missing(*id))
    }

    /// Keeps a hello waiting, for at most `bound`, while there is no leader to name or the client's
    /// tenant may be on its way. CLUSTER_UNAVAILABLE if it cannot tell whether the tenant exists.
    pub(crate) async fn hold_hello(&self, tenant_id: u64, bound: Duration) -> Result<(), Error> {
        let (started, mut role) = (Instant::now(), self.member.role());
        let bound =
            bound.min(self.election_timeout.mul_f32(HELLO_PATIENCE).max(MIN_HELLO_PATIENCE));
        let has_leader = |role: &Role| matches!(role, Role::Leader { .. } | Role::Follower { .. });
        // Without a leader the client is welcomed anyway, for reads that may be stale.
        let _ = timeout(bound, async { role.wait_for(has_leader).await.is_ok() }).await;
        if !self.is_missing(tenant_id) {
            return Ok(());
        }
        self.member.catch_up(bound.saturating_sub(started.elapsed())).await?;
        while self.is_missing(tenant_id) && self.tenants.borrow().contains(&tenant_id) {
            if started.elapsed() >= bound {
                let detail =
                    format!("the cluster has not created tenant {tenant_id} yet; try again");
                return Err(Error::new(ErrorCode::ClusterUnavailable, detail));
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Whether clients should connect to this member.
    pub(crate) fn is_ready(&self) -> bool {
        self.member.is_ready() && self.missing_tenant().is_none()
    }
}

/// Combines each member's two digests into the one that clients of every release compare.
fn with_token_digests(mut response: TaggedResponse, member: &Member) -> TaggedResponse {
    if let Response::ClusterStatus(status) = &mut response.body {
        for listed in status.members.iter_mut().filter(|listed| listed.config_digest != 0) {
            listed.config_digest ^= member.token_digest(listed.member_id);
        }
    }
    response
}

/// The address that this member advertises. Clients take one without a scheme for TLS, so a member
/// that accepts plaintext there says `tcp://`. A client that already uses TLS ignores that.
fn client_address(config: &ServerConfig, clients: SocketAddr) -> Result<String, Error> {
    let cluster = &config.cluster;
    let has_tls = config.tls.is_some();
    if cluster.client_address.is_empty() {
        check_address(&cluster.address)?;
        let host = cluster.address.rsplit_once(':').map_or("", |(host, _)| host);
        let name = format!("{host}:{}", clients.port());
        return Ok(Endpoint { is_tls: has_tls, name: &name }.to_string());
    }
    let name = &cluster.client_address;
    if name.contains("://") || (has_tls && !config.allow_plaintext) {
        return Ok(name.clone());
    }
    Ok(Endpoint { is_tls: false, name }.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A configuration without schemes still leads clients to the transport that the member has.
    #[test]
    fn members_advertise_their_transport() {
        let tls = crate::TlsConfig {
            certificate_file: "server.pem".into(),
            key_file: "server.key".into(),
            client_ca_file: None,
        };
        for (configured, has_tls, allow_plaintext, expected) in [
            ("", false, false, "tcp://db1:5432"),
            ("", true, true, "tls://db1:5432"),
            ("front:1", false, false, "tcp://front:1"),
            ("front:1", true, true, "tcp://front:1"),
            ("front:1", true, false, "front:1"),
            ("tls://front:1", false, false, "tls://front:1"),
            ("127.0.0.1:1", false, false, "127.0.0.1:1"),
        ] {
            let tls = has_tls.then(|| tls.clone());
            let mut config = ServerConfig { tls, allow_plaintext, ..ServerConfig::default() };
            config.cluster.address = "db1:5433".to_string();
            config.cluster.client_address = configured.to_string();
            let clients = SocketAddr::from(([0, 0, 0, 0], 5432));
            assert_eq!(client_address(&config, clients).unwrap(), expected);
        }
    }
}

//! How a member is started.

use std::time::Duration;

use kimberlite_engine::EngineOptions;
use kimberlite_wire::Error;
use openraft::{Config, SnapshotPolicy};

/// The longest address: a host's name and a port.
const MAX_ADDRESS_BYTES: usize = 260;

/// How a member is started.
#[derive(Clone, Debug)]
pub struct MemberOptions {
    /// The member's database.
    pub engine: EngineOptions,
    /// Where other members reach this one: `host:port`.
    pub address: String,
    /// Where clients reach it.
    pub client_address: String,
    /// The addresses of the members that form the cluster, or that a new one asks for it.
    pub members: Vec<String>,
    /// How long the leader may be silent, at most, before another member stands for election.
    pub election_timeout: Duration,
    /// How long a server that is not a member yet waits for the others.
    pub form_timeout: Duration,
}

impl MemberOptions {
    /// How long requests wait for a leader before they are refused.
    pub(crate) fn patience(&self) -> Duration {
        self.election_timeout * 3
    }

    /// A member that is no further behind than this may vote, lead and take clients. Only heartbeats
    /// tell an idle one that it is not behind.
    pub(crate) fn max_lag(&self) -> Duration {
        (self.heartbeat() * 3).max(Duration::from_secs(1))
    }

    pub(crate) fn heartbeat(&self) -> Duration {
        self.election_timeout / 10
    }

    pub(crate) fn raft(&self) -> Result<Config, Error> {
        let timeout_ms = self.election_timeout.as_millis() as u64;
        let config = Config {
            heartbeat_interval: self.heartbeat().as_millis() as u64,
            // A follower waits for the leader's lease, which is the maximum, and then for a random
            // time between the two.
            election_timeout_min: timeout_ms / 4,
            election_timeout_max: timeout_ms / 2,
            // Without it an old leader that reaches one follower keeps a majority from electing.
            quorum_loss_probe_interval: Some(timeout_ms),
            enable_pre_vote: Some(true),
            enable_leader_restore: Some(false),
            // A follower that has lost entries gets them again; see `node::recovery`.
            allow_log_reversion: Some(true),
            snapshot_policy: SnapshotPolicy::Never,
            // Messages are bounded by their bytes.
            max_payload_entries: 16_384,
            broadcast_submitted_on_append: Some(true),
            backoff: format!("20ms 40ms 80ms ...{}ms", (timeout_ms / 4).max(80)),
            ..Config::default()
        };
        config.validate().map_err(|e| Error::invalid(format!("election_timeout is too short: {e}")))
    }
}

/// Checks a member's address, and returns its host. INVALID_ARGUMENT unless it is `host:port`.
pub fn check_address(address: &str) -> Result<&str, Error> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
    let host = address.rsplit_once(':').and_then(|(host, port)| {
        port.parse::<u16>().ok().filter(|port| *port != 0)?;
        match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(inner) => inner.parse::<std::net::Ipv6Addr>().is_ok().then_some(inner),
            None => (!host.is_empty() && host.chars().all(is_plain)).then_some(host),
        }
    });
    host.filter(|_| address.len() <= MAX_ADDRESS_BYTES).ok_or_else(|| {
        let shown = kimberlite_wire::secrets::mask(address.rsplit('@').next().unwrap_or(address));
        let shown: String = shown.chars().take(MAX_ADDRESS_BYTES).collect();
        Error::invalid(format!(
            "{shown:?} is not the address of a member; write host:port, such as db1.internal:5433"
        ))
    })
}

//! Reads the log from a server, or from whichever member of a cluster has it intact.

use std::time::{Duration, Instant};

use kimberlite::{Client, Config, CopyLogRequest, CopyLogResponse};
use kimberlite_wire::{Error, ErrorCode};

/// How long to wait for a cluster to repair an entry, or to elect a leader that has it.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(15);
const REPAIR_PAUSE: Duration = Duration::from_millis(500);

/// How to connect to the individual members of a cluster.
#[derive(Clone, Debug)]
pub struct MemberAccess {
    /// The client configuration; its addresses are replaced by the member's.
    pub config: Config,
    /// The user and purpose for [`Client::acting_for`].
    pub actor: Option<(String, String)>,
}

#[derive(Debug)]
pub(crate) struct ServerLog {
    pub client: Client,
    pub members: Option<Box<MemberAccess>>,
}

impl ServerLog {
    /// Like [`Client::copy_log`], but the entries may be packed. CORRUPTION only if no reachable
    /// member has the first entry.
    pub(crate) async fn read(
        &self,
        request: CopyLogRequest,
    ) -> Result<(CopyLogResponse, Vec<u8>), Error> {
        let mut first_failure = None;
        loop {
            let damage = match self.client.copy_packed_log(&request).await {
                Err(error) if error.code == ErrorCode::Corruption => error,
                result => return result,
            };
            let members = match self.client.cluster_status().await {
                Ok(status) => status.members,
                Err(error) if error.is_retryable() => Vec::new(),
                // A single node has no other copy.
                Err(_) => return Err(damage),
            };
            if first_failure.get_or_insert_with(Instant::now).elapsed() > REPAIR_TIMEOUT {
                return Err(damage);
            }
            if let Some(access) = &self.members {
                for member in members.iter().filter(|member| member.is_reachable) {
                    match access.read(&member.client_address, &request).await {
                        Ok(read) if read.0.position >= request.from_index => return Ok(read),
                        Ok(_) => {}
                        Err(error) => tracing::info!(%error, member.address, "skipping a member"),
                    }
                }
            }
            tokio::time::sleep(REPAIR_PAUSE).await;
        }
    }
}

impl MemberAccess {
    /// Each read uses a new client, because a client moves to the leader soon after it connects.
    async fn read(
        &self,
        address: &str,
        request: &CopyLogRequest,
    ) -> Result<(CopyLogResponse, Vec<u8>), Error> {
        let client = self.connect(self.config.for_member(address)?).await?;
        let read = client.copy_packed_log(&CopyLogRequest { wait_ms: 0, ..*request }).await;
        client.close().await.and(read)
    }

    pub(crate) async fn connect(&self, config: Config) -> Result<Client, Error> {
        let client = Client::connect(config).await?;
        match &self.actor {
            Some((user, purpose)) => client.acting_for(user, purpose),
            None => Ok(client),
        }
    }
}

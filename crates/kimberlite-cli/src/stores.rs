//! What the commands for backups share: where a backup is, and the database to read the log of.

use std::time::Duration;

use kimberlite::{Client, Error, ErrorCode};
use kimberlite_backup::{MemberAccess, RetryOptions, Source, Store, StoreOptions};

use crate::connect::{ConnectionOptions, DatabaseMode, check_exists};
use crate::failure::{CliResult, Failure, exit, needs_actor};
use crate::output::{escape, note};
use crate::signals::Signals;

/// How to reach a bucket, besides its provider's environment variables.
#[derive(Debug, clap::Args)]
pub(crate) struct BucketOptions {
    /// Gets bucket credentials from the instance metadata service if the environment has none
    #[arg(long)]
    instance_credentials: bool,

    /// How long a bucket request is retried after transient errors, in milliseconds
    #[arg(long, value_name = "MS",
          default_value_t = RetryOptions::default().timeout.as_millis() as u64)]
    retry_ms: u64,
}

impl BucketOptions {
    pub(crate) fn open(&self, location: &str) -> CliResult<Store> {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        let options = StoreOptions { variables, instance_credentials: self.instance_credentials };
        let retry = RetryOptions {
            timeout: Duration::from_millis(self.retry_ms),
            on_outage: |error| note(&format!("trying again: {}", escape::text(&error.detail))),
        };
        Ok(Store::open(location, &options).map_err(failure)?.with_retry(retry))
    }
}

/// Errors about backups say what to do; hints about tokens and streams would mislead.
pub(crate) fn failure(error: Error) -> Failure {
    let (code, detail) = (error.code, error.detail.clone());
    match code {
        _ if needs_actor(&error) => error.into(),
        ErrorCode::AuthFailed | ErrorCode::PermissionDenied => Failure::new(exit::REFUSED, detail),
        ErrorCode::OffsetMismatch => Failure::new(exit::CONFLICT, detail),
        ErrorCode::OffsetOutOfRange => Failure::new(exit::NOT_FOUND, detail),
        _ => error.into(),
    }
}

/// Runs `work` on the database's log. An embedded database is not opened, but read from its folder,
/// which another process may have open.
pub(crate) async fn with_source<T>(
    connection: &ConnectionOptions,
    signals: &Signals,
    work: impl AsyncFnOnce(Source) -> CliResult<T>,
) -> CliResult<T> {
    let config = connection.config()?;
    if let Some(folder) = config.folder()? {
        check_exists(&config)?;
        let work = async { work(Source::folder(&folder).await?).await };
        return signals.interruptible(work).await;
    }
    let members = MemberAccess { config, actor: connection.actor()? };
    let work = async |client: Client| {
        let work = async { work(Source::server(client).await?.with_members(members)).await };
        signals.interruptible(work).await
    };
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

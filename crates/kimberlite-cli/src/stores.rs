//! What the commands for backups share: where a backup is, and the database to read the log of.

use kimberlite::{Client, Error, ErrorCode};
use kimberlite_backup::{Source, Store, StoreOptions};

use crate::connect::{ConnectionOptions, DatabaseMode, check_exists};
use crate::failure::{CliResult, Failure, exit, needs_actor};
use crate::signals::Signals;

/// How to reach a bucket, besides its provider's environment variables.
#[derive(Debug, clap::Args)]
pub(crate) struct BucketOptions {
    /// Gets bucket credentials from the instance metadata service if the environment has none
    #[arg(long)]
    instance_credentials: bool,
}

impl BucketOptions {
    pub(crate) fn open(&self, location: &str) -> CliResult<Store> {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        let options = StoreOptions { variables, instance_credentials: self.instance_credentials };
        Store::open(location, &options).map_err(failure)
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
    let work = async |client: Client| {
        signals.interruptible(async { work(Source::server(client).await?).await }).await
    };
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

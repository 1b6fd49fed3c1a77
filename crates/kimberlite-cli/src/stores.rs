//! What the commands for backups share: where a backup is, and the database to read the log of.

use std::path::Path;
use std::time::Duration;

use kimberlite::{Client, Error, ErrorCode};
use kimberlite_backup::{MemberAccess, RetryOptions, Source, Store, StoreOptions};
use kimberlite_crypto::{KeyRing, KeySource};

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
        check_no_key(location, "--key-file")?;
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

/// Only addresses have parameters. Elsewhere, one would become part of a name and encrypt nothing.
pub(crate) fn check_no_key(location: &str, option: &str) -> CliResult<()> {
    let is_mistaken = location.to_ascii_lowercase().contains("?key");
    if is_mistaken && !Path::new(location).exists() {
        return Err(Failure::usage(format!("a location takes no parameters; use {option}")));
    }
    Ok(())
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

/// An error from opening a data directory, whose keys are easily confused with the backup's.
pub(crate) fn directory_failure(error: Error) -> Failure {
    if error.code != ErrorCode::KeyUnavailable {
        return error.into();
    }
    Failure::from(error).hint(
        "name the directory's keys with --data-key-file, or in its address: \
         embedded:DIRECTORY?key_file=FILE",
    )
}

/// Runs `work` on the database's log. An embedded database is not opened, but read from its folder,
/// which another process may have open. `data_keys` replace the key file in its address.
pub(crate) async fn with_source<T>(
    connection: &ConnectionOptions,
    data_keys: Option<&KeyRing>,
    signals: &Signals,
    work: impl AsyncFnOnce(Source) -> CliResult<T>,
) -> CliResult<T> {
    let config = connection.config()?;
    if let Some(folder) = config.folder()? {
        check_exists(&config)?;
        let keys = match (data_keys, config.key_file()?) {
            (None, Some(file)) => Some(KeyRing::load(&KeySource::File(file))?),
            (keys, _) => keys.cloned(),
        };
        let work = async {
            work(Source::folder_with(&folder, keys).await.map_err(directory_failure)?).await
        };
        return signals.interruptible(work).await;
    }
    if data_keys.is_some() {
        return Err(Failure::usage("data directory keys require --address embedded:DIRECTORY")
            .hint("a server decrypts its own data; --key-file encrypts the backup"));
    }
    let members = MemberAccess { config, actor: connection.actor()? };
    let work = async |client: Client| {
        let work = async { work(Source::server(client).await?.with_members(members)).await };
        signals.interruptible(work).await
    };
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

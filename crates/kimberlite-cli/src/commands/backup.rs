//! The command `kimberlite backup`: copies the log to a folder or a bucket.

use std::time::Duration;

use indicatif::HumanBytes;
use kimberlite::Error;
use kimberlite_backup::{
    BackupOptions, BackupReport, Encryption, ExpectedEnd, Source, Store, back_up, follow,
};
use kimberlite_crypto::KeyRing;
use tokio::sync::Notify;

use super::generations;
use super::restore::verify_backup;
use crate::backup_keys::{BackupKeyOptions, encryption};
use crate::connect::{ConnectionOptions, show_warnings};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape, note, progress};
use crate::rows::RowFormat;
use crate::signals::Signals;
use crate::stores::{BucketOptions, failure, with_source};
use crate::time;

/// Creates or incrementally updates a backup of the whole database
///
/// The database may be in use, either as embedded:DIRECTORY or through a server, which requires the
/// admin role on all tenants. Backup data is never overwritten or deleted. To resume an interrupted
/// backup, run the command again.
///
/// Keep the printed position for `kimberlite restore --expect-position`. If the backup has lost its
/// newest objects, the command refills it and exits with code 7.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite backup /mnt/backups/clinic --address embedded:./clinic
  kimberlite backup s3://backups/clinic --token-file admin.token --follow
  kimberlite backup s3://backups/clinic --key-file backup.keys --renew 30d
  kimberlite backup s3://backups/clinic --list")]
pub(crate) struct Args {
    /// The destination, dedicated to this database: a directory, s3://BUCKET/PATH,
    /// az://CONTAINER/PATH or gs://BUCKET/PATH
    to: String,

    /// Updates the backup continuously until interrupted, and applies rotated keys
    #[arg(short, long)]
    follow: bool,

    /// Reads and verifies the whole backup after updating it. To verify a backup without its
    /// database, use `kimberlite restore FROM --verify`
    #[arg(long, conflicts_with = "follow")]
    verify: bool,

    /// The interval between writes with --follow, from 1ms to 1h
    #[arg(long, value_name = "DURATION", default_value = "1s",
          requires = "follow", value_parser = parse_interval)]
    every: Duration,

    /// Starts a new, self-contained generation when the newest one is this old, such as 30d, or
    /// `now`. Earlier generations can then be deleted
    #[arg(long, value_name = "AGE", value_parser = parse_renewal)]
    renew: Option<Duration>,

    /// Lists the backup's generations and shows which can be deleted, without updating it
    #[arg(long, conflicts_with_all = ["follow", "verify", "renew"])]
    list: bool,

    /// The output format of --list
    #[arg(long, value_enum, default_value_t = RowFormat::Table, requires = "list")]
    format: RowFormat,

    /// Does not encrypt the backup, even if the database is encrypted
    #[arg(long, conflicts_with_all = ["key_file", "key_command"])]
    plaintext: bool,

    #[command(flatten)]
    bucket: BucketOptions,

    #[command(flatten)]
    keys: BackupKeyOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// A number without a unit is in milliseconds.
fn parse_interval(text: &str) -> Result<Duration, String> {
    let millis = text.strip_suffix("ms").unwrap_or(text).parse().map(Duration::from_millis);
    let interval = millis.or_else(|_| time::parse_duration(text))?;
    let is_in_range = (1..=3_600_000).contains(&interval.as_millis());
    is_in_range.then_some(interval).ok_or_else(|| "it must be from 1ms to 1h".to_string())
}

fn parse_renewal(text: &str) -> Result<Duration, String> {
    if text == "now" { Ok(Duration::ZERO) } else { time::parse_duration(text) }
}

/// Runs the backup and says how far it has come.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    if args.follow && args.every >= Duration::from_millis(args.connection.timeout_ms) {
        return Err(Failure::usage("--every must be less than --timeout-ms")
            .hint("a server is asked to wait that long for changes; raise --timeout-ms"));
    }
    let store = args.bucket.open(&args.to)?;
    if args.list {
        return signals.interruptible(generations::list(&store, args.format)).await;
    }
    let (keys, data_keys) =
        (args.keys.backup_keys(Some(args.to.as_ref()))?, args.connection.data_keys.load()?);
    let mut store = store.with_encryption(encryption(keys.clone(), args.plaintext));
    if let Some(period) = args.renew {
        store = store.with_renewal(period);
    }
    let (connection, data_keys) = (&args.connection, data_keys.as_ref());
    let interval = args.every;
    let options = BackupOptions { interval, ..BackupOptions::default() };
    let is_read_only = connection.config()?.is_read_only();
    // Opening a member's directory logs a warning about the entries that the backup omits.
    if !args.follow && connection.config()?.folder()?.is_some_and(|it| it.join("vote").exists()) {
        show_warnings();
    }
    let work = async |source: Source| {
        let source = source.read_only(is_read_only).on_unreported(warn_of_unreported_run);
        let mut source =
            source.on_gap(|gap| note(&format!("warning: {}", escape::text(&gap.detail))));
        let bar = progress::entries_bar("backing up");
        let mut show = |position, goal| {
            bar.set_length(goal);
            bar.set_position(position);
        };
        let report = back_up(&mut source, &store, options, &mut show).await;
        progress::end(&bar);
        let (report, mut out) = (report.map_err(failure)?, Output::stdout());
        out.line(&summary(&report))?;
        out.flush()?;
        if !args.follow {
            return Ok(ExpectedEnd::position(report.position));
        }
        let (log_id, is_unreachable) = (source.log_id(), Notify::new());
        let (mut store, mut rotations) = (store.clone(), args.keys.watch(keys, interval)?);
        loop {
            let keys = tokio::select! {
                ended = keep_up(&mut source, &store, options, &is_unreachable) => return Err(ended),
                failure = replaced(connection, data_keys, log_id, &is_unreachable, signals) => {
                    return Err(failure);
                }
                Some(keys) = rotations.recv() => keys,
            };
            note(&format!("the keys have changed; new data gets the key {}", keys.current()));
            store = store.with_encryption(Encryption::Keys(keys));
        }
    };
    let reached = with_source(connection, data_keys, signals, work).await?;
    if args.verify { verify_backup(&store, &reached, signals).await } else { Ok(()) }
}

fn warn_of_unreported_run(error: &Error) {
    let reason = escape::text(&error.detail);
    note(&format!("warning: the database has not recorded this run: {reason}"));
    note("  an erasure request can show as complete while this backup contains its events");
    note("  to record it, run `kimberlite removals add-backup LOCATION` on the live database");
}

fn summary(report: &BackupReport) -> String {
    let BackupReport { previous_position, position, timestamp_ns, written_bytes } = *report;
    format!(
        "backed up to position {position} ({}): {} new entries, {} written",
        time::short(timestamp_ns),
        position - previous_position,
        HumanBytes(written_bytes)
    )
}

/// Says when an outage begins and ends, and nothing else: the command runs for months.
async fn keep_up(
    source: &mut Source,
    store: &Store,
    options: BackupOptions,
    is_unreachable: &Notify,
) -> Failure {
    let mut is_behind = false;
    let mut observe = |state: Result<BackupReport, &Error>| {
        match (state, is_behind) {
            (Ok(report), true) => note(&summary(&report)),
            (Err(error), false) => note(&format!("trying again: {}", escape::text(&error.detail))),
            (Ok(report), false) => tracing::info!(report.position, "backed up"),
            (Err(error), true) => tracing::info!(%error, "trying again"),
        }
        is_behind = state.is_err();
        if is_behind {
            is_unreachable.notify_one();
        }
    };
    let Err(error) = follow(source, store, options, &mut observe).await;
    failure(error)
}

/// Ends once the address serves another database. A client takes that for an outage, so after each
/// failure a new one looks.
async fn replaced(
    connection: &ConnectionOptions,
    data_keys: Option<&KeyRing>,
    log_id: [u8; 16],
    is_unreachable: &Notify,
    signals: &Signals,
) -> Failure {
    loop {
        is_unreachable.notified().await;
        let found =
            with_source(connection, data_keys, signals, async |source| Ok(source.log_id())).await;
        if found.is_ok_and(|found| found != log_id) {
            return Failure::new(exit::CONFLICT, "the address serves another database now")
                .hint("back it up to a new location, as required after a restore");
        }
    }
}

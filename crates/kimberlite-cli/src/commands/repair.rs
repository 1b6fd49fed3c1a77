//! The command `kimberlite repair`: makes a damaged folder whole again.

use std::path::{Path, PathBuf};

use kimberlite::ErrorCode;
use kimberlite_backup::{RepairedSegment, Source, repair_with};
use kimberlite_log::{LogRepair, ReadOnlyLog, open_directory};

use super::salvage;
use crate::backup_keys::{BackupKeyOptions, encryption};
use crate::connect::ConnectionOptions;
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape};
use crate::signals::Signals;
use crate::stores::{BucketOptions, directory_failure, failure, with_source};

/// Repairs the data directory of a closed database
///
/// With --from, replaces corrupt and missing segments from a copy of the same database. Nothing is
/// changed unless all of them can be repaired.
///
/// Without --from, first repairs the complete segments from their parity files, which loses
/// nothing. It then checks every segment and truncates the log before any corruption that prevents
/// the database from opening. A copy of a running database needs this. The truncated data is set
/// aside in the directory.
///
/// A database that may have lost its newest entries gets a new id and origin, as after a restore.
///
/// An encrypted directory needs --data-key-file or --data-key-command, unless it has the backup's
/// keys.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite repair ./copy --dry-run
  kimberlite repair ./snapshot --new-origin
  kimberlite repair ./clinic --from s3://backups/clinic
  kimberlite repair ./member --from tls://db.example.com:5432 --token-file token")]
pub(crate) struct Args {
    /// The data directory
    #[arg(value_name = "DIRECTORY")]
    folder: PathBuf,

    /// The source of intact data: a backup, a server or cluster address, or embedded:DIRECTORY
    #[arg(long, value_name = "BACKUP_OR_ADDRESS", conflicts_with = "address")]
    from: Option<String>,

    #[command(flatten)]
    salvage: salvage::Options,

    #[command(flatten)]
    bucket: BucketOptions,

    #[command(flatten)]
    keys: BackupKeyOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Repairs, and says what was done.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    // Whoever gives one of these does not expect the log to be ended.
    if args.connection.read_only {
        return Err(Failure::usage("--read-only cannot be used with repair, which writes")
            .hint("use --dry-run"));
    }
    if !args.connection.address.is_empty() {
        return Err(Failure::usage("a repair takes no --address").hint("name the copy with --from"));
    }
    if !args.salvage.dry_run {
        check_owner(&args.folder)?;
    }
    let backup_keys = args.keys.backup_keys(None)?;
    let is_encrypted =
        || open_directory(&args.folder, None).is_err_and(|e| e.code == ErrorCode::KeyUnavailable);
    let keys = args
        .connection
        .data_keys
        .load()?
        .or_else(|| backup_keys.clone().filter(|_| is_encrypted()));
    let disk = open_directory(&args.folder, keys.as_ref()).map_err(directory_failure)?;
    let Some(from) = &args.from else { return salvage::run(disk, &args.salvage) };
    let log_id = || {
        let log = open_directory(&args.folder, keys.as_ref()).and_then(LogRepair::open);
        log.map(|log| log.log_id()).map_err(failure)
    };
    let old_id = log_id()?;
    let work = async |mut source: Source| {
        let copy_end = source.position().await.map_err(failure)?;
        Ok((repair_with(&args.folder, keys.clone(), &mut source).await.map_err(failure)?, copy_end))
    };
    let (repaired, copy_end) = if is_address(from) {
        // The data keys belong to the directory under repair, not to its copy.
        let (address, data_keys) = (vec![from.clone()], Default::default());
        let connection = ConnectionOptions { address, data_keys, ..args.connection.clone() };
        with_source(&connection, None, signals, work).await?
    } else {
        let store = args.bucket.open(from)?.with_encryption(encryption(backup_keys, false));
        let work = async { work(Source::backup(&store).await.map_err(failure)?).await };
        signals.interruptible(work).await?
    };
    let mut out = Output::stdout();
    repaired.iter().try_for_each(|segment| out.line(&describe(segment)))?;
    let new_id = log_id()?;
    if new_id != old_id {
        salvage::print_new_id(&mut out, new_id)?;
    }
    if repaired.is_empty() {
        out.line("every segment is intact; nothing was changed")?;
        // A log that was cut short between two entries looks whole. A member catches up by itself.
        let end = ReadOnlyLog::open(disk.clone())?.last_index;
        if end < copy_end && !LogRepair::open(disk)?.is_member() {
            out.flush()?;
            let message = format!("the directory ends at position {end}, the copy at {copy_end}");
            return Err(Failure::new(exit::NOT_VERIFIED, message).hint("restore a backup instead"));
        }
    }
    out.flush()
}

/// New files belong to whoever repairs, and the folder's owner could not open them.
#[cfg(unix)]
fn check_owner(folder: &Path) -> CliResult<()> {
    use std::os::unix::fs::MetadataExt;
    let owner = folder.metadata().map(|found| found.uid());
    match owner {
        Ok(owner) if owner != 0 && rustix::process::geteuid().is_root() => {
            Err(Failure::usage(format!(
                "{} belongs to user {owner}, who could not open the files that root writes",
                folder.display()
            ))
            .hint(format!("run the repair as that user: sudo -u '#{owner}' kimberlite repair ...")))
        }
        _ => Ok(()),
    }
}

/// Elsewhere new files inherit their rights from the folder.
#[cfg(not(unix))]
fn check_owner(_: &Path) -> CliResult<()> {
    Ok(())
}

/// Whether this names a database rather than a backup. Addresses have a colon; folders rarely do.
fn is_address(from: &str) -> bool {
    let is_bucket = ["s3://", "az://", "gs://"].iter().any(|scheme| from.starts_with(scheme));
    from.contains(':') && !is_bucket && !Path::new(from).is_dir()
}

fn describe(RepairedSegment { damage, result }: &RepairedSegment) -> String {
    let outcome = match (result.matches_digests, result.may_lack_entries) {
        (true, _) => "which match its footer's digests",
        (false, false) => "which match their checksums",
        (false, true) => "with which the copy ends; any later ones are lost",
    };
    format!(
        "repaired segment {} ({}): entries {} to {}, {outcome}",
        damage.segment,
        escape::text(&damage.why),
        damage.first_index,
        result.last_index
    )
}

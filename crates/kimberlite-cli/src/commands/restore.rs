//! The command `kimberlite restore`: writes a new database from a backup.

use std::path::PathBuf;

use indicatif::HumanBytes;
use kimberlite_backup::{
    ExpectedEnd, LaterRule, ReappliedRemoval, RestoreOptions, RestoreOutcome, RestorePoint,
    RestoreReport, Store, enclosing_database, restore_with, verify_with,
};

use super::verify_signed::trusted_keys;
use crate::backup_keys::{BackupKeyOptions, encryption};
use crate::failure::CliResult;
use crate::key_options::DataKeyOptions;
use crate::output::{Output, escape, note, progress};
use crate::proof_files::read_text;
use crate::signals::Signals;
use crate::stores::{BucketOptions, check_no_key, failure};
use crate::time;

/// Creates a new database from a backup
///
/// Preserves offsets, timestamps, hashes, positions and audit trails. The database appears under
/// its final name only after full verification. Clients, cluster members and backups of the
/// original treat it as a different database. To resume an interrupted restore, run the command
/// again.
///
/// Erasures, legal holds and locked policies that the backup knows of are reapplied, even if they
/// came after the restored state. If the backup shows that it lacks entries, the restore fails and
/// names the options that restore the rest. A backup that has lost all of its last run looks like
/// an older one; to detect that, pass --expect-position or --signed-checkpoint.
///
/// The new database is encrypted with the backup's first key, unless --data-key-file,
/// --data-key-command or --plaintext is given.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite restore /mnt/backups/clinic ./clinic --expect-position 81234
  kimberlite restore s3://backups/clinic ./clinic --at-time 2026-03-01T12:00:00Z
  kimberlite restore s3://backups/clinic ./seven --tenant 7 --at-time 2026-03-01
  kimberlite restore s3://backups/clinic --verify")]
pub(crate) struct Args {
    /// The backup: a directory, s3://BUCKET/PATH, az://CONTAINER/PATH or gs://BUCKET/PATH
    from: String,

    /// The data directory, which must be new or empty
    #[arg(required_unless_present = "verify", value_name = "DIRECTORY")]
    folder: Option<PathBuf>,

    /// Reads and verifies the whole backup without restoring it
    #[arg(long, conflicts_with_all = ["folder", "at_position", "at_time"])]
    verify: bool,

    /// Restores only this tenant, with its history, audit trail, rules and readers
    #[arg(long, value_name = "NUMBER", conflicts_with = "verify",
          value_parser = clap::value_parser!(u64).range(1..))]
    tenant: Option<u64>,

    /// Restores the state at this position
    #[arg(long, value_name = "POSITION", conflicts_with = "at_time")]
    at_position: Option<u64>,

    /// Restores the state at this time: RFC 3339, a date, or Unix seconds. A time without a zone is
    /// in UTC. The backup must reach that time
    #[arg(long, value_name = "TIME", value_parser = time::parse_inclusive)]
    at_time: Option<u64>,

    /// Does not reapply erasures after this position, to recover from a mistake. Combine it with
    /// --at-position or --at-time. The new database's audit trail records this
    #[arg(long, value_name = "POSITION", conflicts_with = "verify")]
    skip_erasures_after: Option<u64>,

    /// Fails unless the backup reaches this position, which `kimberlite backup` has printed. It
    /// does not select the state to restore
    #[arg(long, value_name = "POSITION", value_parser = clap::value_parser!(u64).range(1..))]
    expect_position: Option<u64>,

    /// Fails unless the backup reaches this signed checkpoint; may be repeated
    #[arg(long, value_name = "FILE", requires = "public_key")]
    signed_checkpoint: Vec<PathBuf>,

    /// The database's public key, or a file that contains it; repeat to accept any of several
    #[arg(long, value_name = "KEY", requires = "signed_checkpoint")]
    public_key: Vec<String>,

    /// Reads this generation, instead of the one that ends last
    #[arg(long, value_name = "NUMBER")]
    generation: Option<u64>,

    /// Does not encrypt the new database, even if the backup is encrypted
    #[arg(long, conflicts_with_all = ["data_key_file", "data_key_command", "verify"])]
    plaintext: bool,

    #[command(flatten)]
    bucket: BucketOptions,

    #[command(flatten)]
    keys: BackupKeyOptions,

    #[command(flatten)]
    data_keys: DataKeyOptions,
}

impl Args {
    /// What the backup must reach, and the line that says how far a success has checked its end.
    fn expected_end(&self) -> CliResult<(ExpectedEnd, String)> {
        let mut expected = ExpectedEnd::position(self.expect_position.unwrap_or(0));
        let mut reached = Vec::from_iter(self.expect_position.map(|at| format!("position {at}")));
        let keys = trusted_keys(&self.public_key, &[])?;
        for file in &self.signed_checkpoint {
            let added = expected.add_checkpoint(&read_text(file)?, &keys);
            added.map_err(|error| failure(error).during(file.display()))?;
            reached.push(format!("the checkpoint {file:?}"));
        }
        let line = match reached.join(" and ").as_str() {
            "" => "the end of the backup was NOT checked; if its newest objects are lost, so are \
                   their events and erasures. Pass --expect-position or --signed-checkpoint"
                .to_string(),
            all => format!("the backup reaches {all}; any loss after that was not checked"),
        };
        Ok((expected, line))
    }
}

/// Restores, and says up to where.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let keys = args.keys.backup_keys(None)?;
    let mut store = args.bucket.open(&args.from)?.with_encryption(encryption(keys.clone(), false));
    if let Some(number) = args.generation {
        store = store.with_generation(number);
    }
    let (expected_end, end_line) = args.expected_end()?;
    let Some(folder) = &args.folder else {
        verify_backup(&store, &expected_end, signals).await?;
        let mut out = Output::stdout();
        return out.line(&end_line).and_then(|()| out.finish());
    };
    check_no_key(&folder.to_string_lossy(), "--data-key-file")?;
    // A volume that is mounted as the data directory may leave no other place to restore to.
    if let Some(directory) = folder.parent().and_then(enclosing_database) {
        note(&format!("warning: the destination is inside the data directory {directory:?}"));
        note("  move the restored database out of it before you delete that directory");
    }
    let mut options = RestoreOptions::default();
    let data_keys = args.data_keys.load()?.or(keys).filter(|_| !args.plaintext);
    options.encryption = encryption(data_keys, args.plaintext);
    (options.skip_erasures_after, options.tenant_id) = (args.skip_erasures_after, args.tenant);
    options.expected_end = expected_end;
    if let Some(time) = args.at_time {
        note(&format!("restoring the state at {} (UTC)", time::rfc3339(time)));
    }
    let point = args.at_position.map(RestorePoint::Position);
    let point = point.or(args.at_time.map(RestorePoint::Time)).unwrap_or(RestorePoint::Latest);
    let bar = progress::entries_bar("restoring");
    let mut show = |position, end| {
        bar.set_length(end);
        bar.set_position(position);
    };
    let work =
        async { restore_with(&store, folder, point, &options, &mut show).await.map_err(failure) };
    let report = signals.interruptible(work).await;
    progress::end(&bar);
    let outcome = report?;
    let RestoreReport { position, timestamp_ns, bytes, .. } = outcome.report;
    let (time, size) = (time::rfc3339(timestamp_ns), HumanBytes(bytes));
    let mut out = Output::stdout();
    let state =
        if outcome.unreadable.is_empty() { "verified" } else { "later changes NOT checked" };
    out.line(&format!("restored to position {position} ({time}): {size}, {state}"))?;
    print_removals(&mut out, &outcome)?;
    if let Some(keys) = options.encryption.keys() {
        out.line(&format!("the database is encrypted with the key {}", keys.current()))?;
    }
    out.line(&end_line)?;
    print_rules(&mut out, &outcome.later_rules)?;
    print_warnings(&outcome);
    Ok(())
}

fn print_warnings(outcome: &RestoreOutcome) {
    for positions in &outcome.unreadable {
        note(&format!(
            "warning: positions {} to {} of the backup are missing, damaged or need another key. \
             Their legal holds and policies were NOT carried over; check that their erasures are \
             listed above",
            positions.start(),
            positions.end()
        ));
    }
    if let Some(time) = outcome.backdated_to_ns.map(time::short) {
        note(&format!(
            "warning: this machine's clock is far ahead of the backup, so the restore's records \
             are dated {time}. Check the clock before you use the database"
        ));
    }
}

/// The warnings come last, so that a long list cannot hide them.
pub(super) fn print_rules(out: &mut Output, rules: &[LaterRule]) -> CliResult<()> {
    let mut warnings = Vec::new();
    for LaterRule { tenant_id, position, description, obstacle, .. } in rules {
        let rule = format!("the {description} (tenant {tenant_id}, position {position})");
        match obstacle {
            None => out.line(&format!("carried over {}", escape::text(&rule)))?,
            Some(why) => warnings.push(format!("NOT carried over: {rule}; {why}")),
        }
    }
    out.flush()?;
    warnings.iter().for_each(|warning| note(&format!("warning: {}", escape::text(warning))));
    Ok(())
}

pub(super) fn print_reapplied(out: &mut Output, removals: &[ReappliedRemoval]) -> CliResult<()> {
    for parts in removals.chunk_by(|a, b| {
        (a.position, a.tenant_id, a.is_expiry) == (b.position, b.tenant_id, b.is_expiry)
    }) {
        let (first, events) = (parts[0], parts.iter().map(|part| part.events).sum::<u64>());
        out.line(&format!(
            "reapplied the {} at position {} ({}) in tenant {}; events: {events}",
            if first.is_expiry { "expiry" } else { "erasure" },
            first.position,
            time::short(first.timestamp_ns),
            first.tenant_id
        ))?;
    }
    Ok(())
}

fn print_removals(out: &mut Output, outcome: &RestoreOutcome) -> CliResult<()> {
    print_reapplied(out, &outcome.reapplied)?;
    if outcome.skipped > 0 || outcome.skipped_unreadable {
        let more = if outcome.skipped_unreadable { ", and unreadable ones" } else { "" };
        out.line(&format!("skipped erasure records: {}{more}", outcome.skipped))?;
        let are = if outcome.skipped > 0 { "are" } else { "may be" };
        note(&format!(
            "warning: erased events {are} readable again; repeat the erasures that were justified"
        ));
    }
    Ok(())
}

/// Verifies a whole backup, and prints its last position.
pub(super) async fn verify_backup(
    store: &Store,
    expected: &ExpectedEnd,
    signals: &Signals,
) -> CliResult<()> {
    let bar = progress::entries_bar("verifying");
    let mut show = |position, end| {
        bar.set_length(end);
        bar.set_position(position);
    };
    let work = async { verify_with(store, expected, &mut show).await.map_err(failure) };
    let report = signals.interruptible(work).await;
    progress::end(&bar);
    let RestoreReport { position, timestamp_ns, bytes, .. } = report?;
    let (time, size) = (time::rfc3339(timestamp_ns), HumanBytes(bytes));
    let mut out = Output::stdout();
    out.line(&format!("verified the backup up to position {position} ({time}): {size}"))?;
    out.flush()
}

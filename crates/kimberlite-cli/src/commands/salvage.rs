//! The command `kimberlite repair` without `--from`: repairs segments from their parity files, and
//! ends a log before damage that keeps it from opening, as a copy of a running database needs.

use std::sync::Arc;

use kimberlite_backup::{ProtectedLoss, salvage_database};
use kimberlite_log::{Disk, SalvageOptions, SalvageReport, SetAsideFile, repair_from_parity};

use super::restore::{print_reapplied, print_rules};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape, note};
use crate::time::rfc3339;

/// Options of a repair that has nothing but the folder.
#[derive(Debug, clap::Args)]
#[group(id = "salvage")]
pub(crate) struct Options {
    /// Reports what would be repaired or set aside, without changing anything
    #[arg(long, conflicts_with = "from")]
    pub(super) dry_run: bool,

    /// Truncates the log at the first corruption, even if the database can still open; all later
    /// data is set aside
    #[arg(long, conflicts_with = "from")]
    at_first_damage: bool,

    /// Gives the database a new id and origin even if nothing is truncated. Use this after
    /// restoring a copy or snapshot of the directory
    #[arg(long, conflicts_with = "from")]
    new_origin: bool,
}

/// Repairs the folder and says what was done. Fails if damage remains, or if protected events
/// are lost.
pub(crate) fn run(disk: Arc<dyn Disk>, options: &Options) -> CliResult<()> {
    let Options { dry_run, at_first_damage, new_origin } = *options;
    let repaired = repair_from_parity(disk.clone(), dry_run)?;
    let mut out = Output::stdout();
    for segment in &repaired {
        let verb = if dry_run { "would repair" } else { "repaired" };
        out.line(&format!("{verb} segment {segment} from its parity file, without any loss"))?;
    }
    if dry_run && !repaired.is_empty() {
        out.line("without that repair:")?;
    }
    out.flush()?;
    let outcome = salvage_database(disk, SalvageOptions { dry_run, at_first_damage }, new_origin)?;
    let report = &outcome.report;
    let is_changed = outcome.new_id.is_some() || !(dry_run || repaired.is_empty());
    for line in describe(report, options, is_changed) {
        out.line(&line)?;
    }
    if let Some(log_id) = outcome.new_id {
        print_reapplied(&mut out, &outcome.reapplied)?;
        print_rules(&mut out, &outcome.later_rules)?;
        print_new_id(&mut out, log_id)?;
    } else if new_origin || report.ended_at.is_some() {
        out.line("the database would get a new id and origin")?;
    }
    out.finish()?;
    for positions in &outcome.unreadable {
        let (first, last) = (positions.start(), positions.end());
        note(&format!(
            "warning: unreadable entries: {}, at positions {first} to {last}. Their legal holds, \
             policies and erasures are NOT carried over; check `kimberlite holds`, `policies` and \
             `removals`",
            last - first + 1
        ));
    }
    let losses = report_losses(&outcome.losses);
    if report.remaining.is_empty() {
        return losses;
    }
    let message = "the database opens, but any events in these damaged parts cannot be read";
    if dry_run && report.remaining.iter().all(|damage| repaired.contains(&damage.segment)) {
        let hint = "repeat the command without --dry-run to repair them";
        return Err(Failure::new(exit::NOT_VERIFIED, message).hint(hint));
    }
    Err(Failure::new(exit::NOT_VERIFIED, message).hint(
        "`kimberlite verify` shows whether there are any, and `kimberlite repair DIRECTORY --from \
         BACKUP_OR_ADDRESS` restores them; --at-first-damage also discards all later, intact events",
    ))
}

/// Lists the protected events that a reapplied expiry has taken, and fails if there are any.
fn report_losses(losses: &[ProtectedLoss]) -> CliResult<()> {
    for loss in losses {
        let line = format!("the expiry at position {} took events of {loss}", loss.position);
        note(&format!("warning: {}", escape::text(&line)));
    }
    if losses.is_empty() {
        return Ok(());
    }
    let message = "the database opens, but a summary, a unique value, a hold or a retention period \
                   may protect the expired events above, so their subjects may load as empty";
    Err(Failure::new(exit::NOT_VERIFIED, message).hint(
        "restore a backup instead, or compare the streams' subjects with a backup or a read model \
         and append a summary for each one that is missing",
    ))
}

pub(super) fn print_new_id(out: &mut Output, log_id: [u8; 16]) -> CliResult<()> {
    out.line(&format!(
        "the database has the new id {:032x}, and a new origin: restart its clients, tell its \
         verifiers, and back it up to a new destination",
        u128::from_be_bytes(log_id)
    ))?;
    out.line("repeat any later erasures, legal holds and policies that the database now lacks")
}

fn describe(report: &SalvageReport, options: &Options, is_changed: bool) -> Vec<String> {
    let mut lines: Vec<String> = report.remaining.iter().map(ToString::to_string).collect();
    let end = format!("position {} ({})", report.last_index, rfc3339(report.last_timestamp_ns));
    let Some(damage) = &report.ended_at else {
        let verb = if options.new_origin || is_changed { "truncated" } else { "changed" };
        lines.push(format!("nothing was {verb}: the database opens, and ends with {end}"));
        return lines;
    };
    let (set_aside, ends) =
        if options.dry_run { ("would set aside", "would end") } else { ("set aside", "now ends") };
    lines.push(damage.to_string());
    lines.extend(report.set_aside.iter().map(|SetAsideFile { name, kept_as, used_bytes }| {
        match used_bytes {
            0 => format!("{set_aside} {name} as {kept_as}"),
            _ => format!("{set_aside} {name} from byte {used_bytes} on; all of it is in {kept_as}"),
        }
    }));
    lines.push(format!("the database {ends} with {end}, without whatever was written later"));
    lines.push(
        "a copy of a running database has everything acknowledged before the copy began, unless it \
         was interrupted: check that time"
            .to_string(),
    );
    lines
}

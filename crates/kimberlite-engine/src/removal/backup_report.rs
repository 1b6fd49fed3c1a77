//! The operation `report_backup`, and the move of report files into the log.

use std::sync::Arc;

use kimberlite_wire::{BackupState, Error, ErrorCode, Operation, ReportBackupResponse, Response};
use serde_json::json;

use super::removal_path::{REPORTS_TURN, RemovalPath};
use super::report_files::{self, ReportFile, leave_backup_report};
use super::task::Task;
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::response::{EngineResponse, OperationResult};
use crate::state::{Backups, Command};

/// What the log and the report files say together, and those files. It blocks.
pub(super) fn known_backups(path: &RemovalPath) -> Result<(Backups, Vec<ReportFile>), Error> {
    let applied = &path.reads.applied;
    // Reports move from files to the log, so the files are read first.
    let files = report_files::read_all(&*path.disk, path.ledgers.log_id, applied.position())?;
    let mut known = applied.catalogue().removals.backups.clone();
    files.iter().for_each(|file| known.add_unordered(file.report.clone()));
    Ok((known, files))
}

pub(crate) async fn report_backup(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    mut report: BackupState,
    deadline: Deadline,
) -> OperationResult {
    path.reads.applied.check_open()?;
    caller.check_admin_of_all(Operation::ReportBackup)?;
    let mut task = Task::new(path.clone(), caller, deadline);
    let (known, files) = begin(&mut task).await?;
    let forgets = report.generations.is_empty();
    if forgets {
        report.location = known.resolve(&report.location)?;
    }
    report_files::check(&report, &known, path.reads.applied.position())?;
    let (before, report) = (known.get(&report.location), known.merged(report));
    if before.map_or(!forgets, |before| *before != report) {
        if path.ledgers.is_read_only {
            let detail = "the database is read-only, so it cannot record or forget a backup";
            return Err(Error::new(ErrorCode::PermissionDenied, detail));
        }
        let is_logged = log(&mut task, &report).await?;
        let stored = task.run(move |_| match is_logged {
            true => report_files::remove(&*path.disk, &files, &report.location),
            false => leave_backup_report(&*path.disk, path.ledgers.log_id, report),
        });
        stored.await?;
    }
    let was_known = before.is_some();
    Ok(EngineResponse::new(Response::ReportBackup(ReportBackupResponse { was_known })))
}

/// Moves the report files into the log, from which other members and restores learn of them.
pub(super) async fn log_report_files(path: &Arc<RemovalPath>) -> Result<(), Error> {
    let tenant_ids = path.reads.applied.catalogue().tenant_ids();
    let Some(&tenant_id) = tenant_ids.first().filter(|_| uses_removal(path)) else { return Ok(()) };
    let mut task = Task::local(path, tenant_id);
    let (known, files) = begin(&mut task).await?;
    for file in files.iter().filter(|file| file.is_readable()) {
        if let Some(report) = known.get(&file.report.location) {
            report_files::check(report, &known, u64::MAX)?;
            if log(&mut task, report).await? {
                report_files::remove(&*path.disk, &files, &report.location)?;
            }
        }
    }
    Ok(())
}

async fn begin(task: &mut Task) -> Result<(Backups, Vec<ReportFile>), Error> {
    task.is_automatic = true;
    task.take_turn(REPORTS_TURN).await?;
    let path = task.path.clone();
    task.run(move |_| known_backups(&path)).await
}

/// A database without removal keeps a log that earlier releases can open.
fn uses_removal(path: &RemovalPath) -> bool {
    path.reads.applied.is_removal_enabled() || path.last_removal() > 0
}

/// Makes the log agree with a report. Returns `false` if the log cannot take it yet.
async fn log(task: &mut Task, report: &BackupState) -> Result<bool, Error> {
    let logged =
        task.path.reads.applied.catalogue().removals.backups.get(&report.location).cloned();
    task.needs_notes = match logged {
        Some(logged) if logged == *report => return Ok(true),
        // Forgetting a report file needs only the audit record.
        None if report.generations.is_empty() => false,
        None if !uses_removal(&task.path) => return Ok(false),
        _ => true,
    };
    task.notes.extend(task.needs_notes.then(|| Command::SetBackup(report.clone())));
    let numbers = Vec::from_iter(report.generations.iter().map(|generation| generation.number));
    let audit = json!({
        "event": "backup_reported", "location": report.location, "generations": numbers,
    });
    match task.record(Vec::new(), Vec::new(), audit).await {
        Err(error) if error.code == ErrorCode::VersionMismatch => Ok(false),
        result => result.map(|_| true),
    }
}

//! The operation `report_backup`, and the move of report files into the log.

use std::sync::Arc;

use kimberlite_wire::{
    BackupState, Error, ErrorCode, ErrorReason, Operation, ReportBackupResponse, Response, tag,
};
use serde_json::json;

use crate::caller::Caller;
use crate::queue::Deadline;
use crate::removal::members::MemberReports;
use crate::removal::removal_path::{REPORTS_TURN, RemovalPath};
use crate::removal::task::Task;
use crate::report_files::{self, ReportFile, leave_backup_report};
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Backups, Command};

/// Deletes some of this directory's report files, and reads the rest. It blocks.
pub(crate) fn own_report_files(
    path: &RemovalPath,
    obsolete: &[String],
) -> Result<Vec<ReportFile>, Error> {
    if !obsolete.is_empty() && !path.ledgers.is_read_only {
        report_files::remove(&*path.disk, obsolete)?;
    }
    report_files::read_all(&*path.disk, path.ledgers.log_id, path.reads.applied.position())
}

/// The same on the other members, if there are any.
pub(crate) async fn member_reports(
    path: &RemovalPath,
    obsolete: Vec<String>,
) -> Result<MemberReports, Error> {
    match path.survey.get() {
        Some(survey) => survey.reports(obsolete).await,
        None => Ok(MemberReports::default()),
    }
}

/// What the log, the other members' files and this one's say together, and all files. It blocks.
pub(crate) fn known_backups(
    path: &RemovalPath,
    mut files: Vec<ReportFile>,
) -> Result<(Backups, Vec<ReportFile>), Error> {
    // Reports move from files to the log, so the files are read first.
    files.append(&mut own_report_files(path, &[])?);
    let mut known = path.reads.applied.catalogue().removals.backups.clone();
    // The files of different members have no order, but a newer report has come further.
    let newest = |ReportFile { report, .. }: &ReportFile| {
        (report.generations.iter().map(|g| g.number).max(), report.last_removal)
    };
    let mut ordered = Vec::<&ReportFile>::new();
    for file in &files {
        let at = ordered.partition_point(|other| newest(other) <= newest(file));
        ordered.insert(at, file);
    }
    ordered.iter().for_each(|file| known.add_unordered(file.report.clone()));
    Ok((known, files))
}

pub(crate) async fn report_backup(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    (mut report, is_query): (BackupState, bool),
    deadline: Deadline,
) -> OperationResult {
    path.reads.applied.check_open()?;
    caller.check_admin_of_all(Operation::ReportBackup)?;
    let mut task = Task::new(path.clone(), caller, deadline);
    let (known, files) = begin(&mut task).await?;
    let respond = |was_known| Response::ReportBackup(ReportBackupResponse { was_known });
    if is_query {
        let mut response = TaggedResponse::new(respond(known.get(&report.location).is_some()));
        response.tags.set(tag::BACKUP_POSITION, known.position(&report.location));
        let ledgers = path.ledgers.clone();
        let ancestors = task.run(move |_| ledgers.ancestors()).await?;
        let log_ids = ancestors.iter().map(|old| old.log_id).chain([path.ledgers.log_id]);
        let log_ids = log_ids.map(|id| format!("{:032x}", u128::from_be_bytes(id)));
        response.tags.set(tag::LOG_IDS, Vec::from_iter(log_ids));
        return Ok(response);
    }
    let forgets = report.generations.is_empty();
    if forgets {
        report.location = known.resolve(&report.location)?;
    }
    report_files::check(&report, &known, path.reads.applied.position())?;
    let (before, report) = (known.get(&report.location), known.merged(report));
    let is_skipped = |before| path.ledgers.is_read_only && is_progress(&path, before, &report);
    if before.map_or(!forgets, |before| *before != report && !is_skipped(before)) {
        if path.ledgers.is_read_only {
            let detail = "the database is read-only, so it cannot record or forget a backup";
            return Err(
                Error::new(ErrorCode::PermissionDenied, detail).with_reason(ErrorReason::ReadOnly)
            );
        }
        if log(&mut task, &report).await? {
            remove_files(&mut task, &files, &report.location).await?;
        } else {
            task.run(move |_| leave_backup_report(&*path.disk, path.ledgers.log_id, report))
                .await?;
        }
    }
    Ok(TaggedResponse::new(respond(before.is_some())))
}

/// Whether a report says only that the backup has grown, which affects no erasure request.
fn is_progress(path: &RemovalPath, before: &BackupState, report: &BackupState) -> bool {
    before.generations == report.generations
        && (path.last_removal()..report.last_removal).contains(&before.last_removal)
}

/// Moves the report files of all members into the log, where they outlast their directories.
pub(crate) async fn log_report_files(path: &Arc<RemovalPath>) -> Result<(), Error> {
    let tenant_ids = path.reads.applied.catalogue().tenant_ids();
    let Some(&tenant_id) = tenant_ids.first().filter(|_| uses_removal(path)) else { return Ok(()) };
    let mut task = Task::local(path, tenant_id);
    let (known, files) = begin(&mut task).await?;
    for file in files.iter().filter(|file| file.is_readable()) {
        if let Some(report) = known.get(&file.report.location) {
            report_files::check(report, &known, u64::MAX)?;
            if log(&mut task, report).await? {
                remove_files(&mut task, &files, &report.location).await?;
            }
        }
    }
    Ok(())
}

async fn begin(task: &mut Task) -> Result<(Backups, Vec<ReportFile>), Error> {
    task.is_automatic = true;
    task.take_turn(REPORTS_TURN).await?;
    let path = task.path.clone();
    let files = member_reports(&path, Vec::new()).await?.files;
    task.run(move |_| known_backups(&path, files)).await
}

/// A member that does not respond keeps its files, which can only keep requests open.
async fn remove_files(task: &mut Task, files: &[ReportFile], location: &str) -> Result<(), Error> {
    let (path, names) = (task.path.clone(), report_files::names_of(files, location));
    if names.is_empty() {
        return Ok(());
    }
    member_reports(&path, names.clone()).await?;
    task.run(move |_| report_files::remove(&*path.disk, &names)).await
}

/// Only erasure requests need reports, so a backup of a database without removal leaves its log
/// unchanged.
fn uses_removal(path: &RemovalPath) -> bool {
    path.reads.applied.is_removal_enabled() || path.last_removal() > 0
}

/// Makes the log agree with a report. Returns `false` if the log cannot take it yet.
async fn log(task: &mut Task, report: &BackupState) -> Result<bool, Error> {
    let logged =
        task.path.reads.applied.catalogue().removals.backups.get(&report.location).cloned();
    let needs_note = match &logged {
        Some(logged) if logged == report => return Ok(true),
        // An audit record would give a continuous backup something new to copy and report.
        Some(logged) if is_progress(&task.path, logged, report) => {
            task.notes.push(Command::SetBackup(report.clone()));
            return task.commit_notes().await.map(|()| true);
        }
        // Forgetting a report file needs only the audit record.
        None if report.generations.is_empty() => false,
        None if !uses_removal(&task.path) => return Ok(false),
        _ => true,
    };
    task.notes.extend(needs_note.then(|| Command::SetBackup(report.clone())));
    let numbers = Vec::from_iter(report.generations.iter().map(|generation| generation.number));
    let audit = json!({
        "event": "backup_reported", "location": report.location, "generations": numbers,
        "position": report.last_removal, "previous_position": logged.map(|it| it.last_removal),
    });
    task.record(Vec::new(), Vec::new(), audit).await.map(|_| true)
}

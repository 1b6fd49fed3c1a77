//! Tells a restored or repaired database which backups contain its events.

use std::collections::BTreeMap;

use kimberlite_engine::{Engine, UNLISTED_BACKUPS};
use kimberlite_wire::{
    BackupGeneration, BackupState, Error, ErrorCode, ReportBackupRequest, Request, Role,
};

use crate::catalogue::Catalogue;
use crate::identity::{find_name, full_location};
use crate::report::clean_through;

/// Describes the backup that is being restored. A damaged id must not prevent that.
pub(super) async fn describe(restored: &Catalogue, all: &[&Catalogue]) -> BackupState {
    let (store, mut generations) = (&restored.store, Vec::new());
    for one in all {
        if one.end() > 0 {
            let clean_through = clean_through(store, one.generation).await.unwrap_or(0);
            let number = one.generation.number;
            generations.push(BackupGeneration { number, position: u64::MAX, clean_through });
        }
    }
    let name = find_name(store, &restored.generation.log_id).await.ok().flatten();
    BackupState {
        location: name.unwrap_or_else(|| full_location(store.location())),
        last_removal: u64::MAX,
        generations,
    }
}

/// No log can show what was reported after its end, so only an operator can rule out more backups.
fn unlisted() -> BackupState {
    let generations = vec![BackupGeneration { number: 0, position: u64::MAX, clean_through: 0 }];
    BackupState { location: UNLISTED_BACKUPS.into(), last_removal: 0, generations }
}

/// Records the reports after the target, the source, and that there may be other backups.
/// `reapplied` is the original position of the newest removal after the target.
pub(crate) fn record(
    engine: &Engine,
    later: Vec<BackupState>,
    source: Option<BackupState>,
    target: u64,
    reapplied: Option<u64>,
) -> Result<(), Error> {
    let Some(&tenant_id) = engine.tenant_ids().first() else { return Ok(()) };
    // Only a database with removal logs reports, so the original was one.
    if !later.is_empty() {
        engine.enable_removal();
    }
    // Reapplied removals have new positions, so a report covers all or none of them.
    let translate = |position: u64| match reapplied {
        Some(newest) if position >= newest => engine.last_removal(),
        _ => position.min(target),
    };
    let mut newest = BTreeMap::<String, BackupState>::new();
    for mut report in later.into_iter().chain(source).chain([unlisted()]) {
        let known = newest.remove(&report.location).unwrap_or_default().generations;
        let known = BTreeMap::from_iter(known.iter().map(|g| (g.number, g.clean_through)));
        for BackupGeneration { number, position, clean_through } in &mut report.generations {
            *position = target.min(*position);
            *clean_through = translate(*clean_through).max(*known.get(number).unwrap_or(&0));
        }
        report.last_removal = translate(report.last_removal);
        newest.insert(report.location.clone(), report);
    }
    let caller = engine.caller("local", tenant_id, Role::Admin, true);
    // It goes first, because it also stands for the reports that exceed a limit.
    let unlisted = newest.remove(UNLISTED_BACKUPS);
    // A forgotten path sorts before its copies, so it cannot be taken for a new one of them.
    for backup in unlisted.into_iter().chain(newest.into_values()) {
        let request = Request::ReportBackup(ReportBackupRequest { backup });
        match kimberlite::core::block_on(engine.execute(
            &caller,
            request.into(),
            Default::default(),
            None,
            false,
        )) {
            Err(error) if error.code == ErrorCode::LimitExceeded => {
                tracing::warn!(%error, "erasure requests will not list one of the backups");
            }
            result => drop(result?),
        }
    }
    Ok(())
}

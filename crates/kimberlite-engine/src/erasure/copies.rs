//! The blockers for the backups and the moves' copies that may contain a request's events.

use kimberlite_wire::{BackupGeneration, BackupState, Error};

use super::stored_subjects;
use crate::read::{ReadPath, StreamFinder};
use crate::sql::Blocker;
use crate::state::{ErasureRequest, UNLISTED_BACKUPS, parse_copy, stream_not_found};

pub(super) struct Copies<'a> {
    pub(super) reads: &'a ReadPath,
    pub(super) tenant_id: u64,
    pub(super) backups: Vec<BackupState>,
}

impl Copies<'_> {
    pub(super) fn blockers(&self, request: &ErasureRequest) -> Result<Vec<Blocker>, Error> {
        let mut all = Vec::new();
        for BackupState { location, generations, .. } in &self.backups {
            if parse_copy(location).is_some_and(|(tenant_id, _)| tenant_id != self.tenant_id) {
                continue;
            }
            for generation in generations {
                if self.may_contain(generation, request)? {
                    all.push(describe(location, generation));
                }
            }
        }
        Ok(all)
    }

    fn may_contain(
        &self,
        generation: &BackupGeneration,
        request: &ErasureRequest,
    ) -> Result<bool, Error> {
        if generation.clean_through < request.earlier_removal() {
            return Ok(true);
        }
        let (applied, loader) = (&self.reads.applied, &self.reads.loader);
        let end = generation.position.min(applied.position());
        let mut finder = StreamFinder::new(applied, loader, self.tenant_id);
        for (&stream_id, removed) in &request.removed {
            if generation.clean_through >= removed.position {
                continue;
            }
            let stream = finder.find(stream_id, 0)?;
            let stream = stream.ok_or_else(|| stream_not_found(self.tenant_id, stream_id))?;
            let has_events = if stream.has_ended() {
                stream.identity.created_at < end
            } else {
                stream.end_at(loader.index(), end)? > removed.lowest_offset
            };
            if has_events {
                return Ok(true);
            }
        }
        let subjects = request.removed_subjects.filter(|it| generation.clean_through < it.position);
        let Some(subjects) = subjects else { return Ok(false) };
        match stored_subjects::stream(self.reads, self.tenant_id) {
            Some(stream) => Ok(stream.end_at(loader.index(), end)? > subjects.lowest_offset),
            None => Ok(true),
        }
    }
}

fn describe(location: &str, generation: &BackupGeneration) -> Blocker {
    if let Some((tenant_id, name)) = parse_copy(location) {
        let detail = format!(
            "a move's copy {name:?} may contain removed events; finish the move \
             (`kimberlite tenants finish-move {tenant_id}`), or run `kimberlite \
             tenants forget-copy` once the copy is deleted. Keep a database that has \
             since replaced it at that path"
        );
        Blocker { name: name.to_string(), ..Blocker::new("copy", detail) }
    } else if location == UNLISTED_BACKUPS {
        let detail = "the database was restored or repaired, so it may not know all \
                      earlier backups; delete those that are not listed, then run \
                      `kimberlite removals forget-backup unlisted-backups`";
        Blocker { name: location.to_string(), ..Blocker::new("backup", detail) }
    } else {
        let name = format!("generation {} of {location}", generation.number);
        let detail = format!(
            "backup {name} may contain removed events; renew the backup (--renew \
             now), delete this generation (see --list), and run or add the backup \
             again. If it cannot be renewed, as after a restore, delete and forget the \
             whole backup"
        );
        Blocker { name, ..Blocker::new("backup", detail) }
    }
}

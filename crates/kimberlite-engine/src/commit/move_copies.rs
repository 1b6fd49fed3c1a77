//! Records the copies that a move makes of a tenant, so that its erasure requests wait for them.
//!
//! The source lists each directory before it receives an event. The successor lists the source,
//! and the other directories, before it accepts a write.

use kimberlite_proof::Move;
use kimberlite_wire::{BackupGeneration, BackupState, Error, tag};
use serde_json::json;

use super::sequencer::CommitGroup;
use crate::queue::MoveRequest;
use crate::state::{Command, copy_location, parse_copy, source_copy_name};

/// The copy of a command that names none, as that of an earlier release.
const UNNAMED: &str = "unnamed";
/// Bounds the state that abandoned moves can leave behind.
const MAX_COPIES: usize = 64;

impl CommitGroup<'_> {
    /// Lists the copies that a command is about to write.
    pub(super) fn add_copies(&mut self, step: &MoveRequest) -> Result<(), Error> {
        let tenant_id = step.request.tenant_id;
        let known = self.catalogue.removals.backups.copies(tenant_id);
        let mut names = step.tags.get(tag::COPIES).unwrap_or_else(|| vec![UNNAMED.to_string()]);
        names.retain(|name| !known.contains(name));
        if names.is_empty() {
            return Ok(());
        }
        let count = known.len() + names.len();
        if count > MAX_COPIES {
            let what = "the number of the tenant's copies (see `kimberlite tenants status`)";
            return Err(Error::limit(what, count as u64, MAX_COPIES as u64));
        }
        self.check_space()?;
        // The log is sent without the events that have been removed.
        let clean_through = match step.tags.or_default(tag::COPIES_ARE_EMPTY) {
            true => self.catalogue.removals.last_of(tenant_id).any,
            false => 0,
        };
        names.iter().for_each(|name| self.add_copy(tenant_id, name, u64::MAX, clean_through));
        self.audit_command("move_copy_started", &step.caller, tenant_id, json!({ "copies": names }))
    }

    /// Replaces the list that a successor has inherited, which includes the successor itself.
    pub(super) fn adopt_copies(&mut self, step: &MoveRequest, record: &Move) {
        let (tenant_id, mut names) = (step.request.tenant_id, step.tags.or_default(tag::COPIES));
        names.push(source_copy_name(record));
        self.keep_copies(tenant_id, &names);
        // No copy has the events that are appended here.
        let end = self.entry_index();
        names.iter().for_each(|name| self.add_copy(tenant_id, name, end, 0));
    }

    /// A name may omit its `#ID`. An unknown one is ignored, so that a resent request succeeds.
    pub(super) fn forget_copies(&mut self, step: &MoveRequest) -> Result<(), Error> {
        let (tenant_id, backups) = (step.request.tenant_id, &self.catalogue.removals.backups);
        let (mut forgotten, mut kept) = (Vec::new(), backups.copies(tenant_id));
        for name in step.tags.or_default(tag::COPIES) {
            let location = backups.resolve(&copy_location(tenant_id, &name))?;
            let name = parse_copy(&location).map_or("", |(_, name)| name);
            forgotten.extend(kept.extract_if(.., |known| known == name));
        }
        if !forgotten.is_empty() {
            self.check_space()?;
            let fields = json!({ "copies": forgotten });
            self.audit_command("move_copy_forgotten", &step.caller, tenant_id, fields)?;
            self.keep_copies(tenant_id, &kept);
        }
        Ok(())
    }

    /// Forgets the tenant's other copies.
    pub(super) fn keep_copies(&mut self, tenant_id: u64, names: &[String]) {
        let known = self.catalogue.removals.backups.copies(tenant_id);
        for name in known.iter().filter(|name| !names.contains(name)) {
            let location = copy_location(tenant_id, name);
            self.push_command(&Command::SetBackup(BackupState { location, ..Default::default() }));
        }
    }

    fn add_copy(&mut self, tenant_id: u64, name: &str, position: u64, clean_through: u64) {
        let location = copy_location(tenant_id, name);
        let generations = vec![BackupGeneration { number: 0, position, clean_through }];
        let copy = BackupState { location, last_removal: 0, generations };
        self.push_command(&Command::SetBackup(copy));
    }
}

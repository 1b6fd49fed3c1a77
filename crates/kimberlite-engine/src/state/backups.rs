//! What backups have reported about their generations. It is replicated, so that every member can
//! tell which generations still contain erased events.
//!
//! The copies that a move makes of a tenant are listed too, as backups with one generation.

use std::collections::BTreeMap;

use kimberlite_wire::{BackupState, Error};

/// The location that stands for all backups whose reports a restore or repair may have lost.
pub const UNLISTED_BACKUPS: &str = "unlisted-backups";

/// The location of a move's copy of a tenant. No directory or bucket has this form.
pub(crate) fn copy_location(tenant_id: u64, name: &str) -> String {
    format!("move:{tenant_id}:{name}")
}

/// The tenant and the name in a [`copy_location`].
pub(crate) fn parse_copy(location: &str) -> Option<(u64, &str)> {
    let (tenant_id, name) = location.strip_prefix("move:")?.split_once(':')?;
    Some((tenant_id.parse().ok()?, name))
}

/// By location. A backup without generations has been forgotten.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backups(pub(super) BTreeMap<String, BackupState>);

impl Backups {
    pub(crate) fn all(&self) -> impl Iterator<Item = &BackupState> {
        self.0.values().filter(|backup| !backup.generations.is_empty())
    }

    pub(crate) fn get(&self, location: &str) -> Option<&BackupState> {
        self.0.get(location).filter(|backup| !backup.generations.is_empty())
    }

    /// The names of the copies that moves have made of a tenant.
    pub(crate) fn copies(&self, tenant_id: u64) -> Vec<String> {
        let copies = self.all().filter_map(|backup| parse_copy(&backup.location));
        copies.filter(|(id, _)| *id == tenant_id).map(|(_, name)| name.to_string()).collect()
    }

    /// The position that a backup has reported to have reached; 0 if the backup is unknown.
    pub(crate) fn position(&self, location: &str) -> u64 {
        self.get(location).map_or(0, |backup| backup.last_removal)
    }

    /// The newest removal whose records any backup has.
    pub(crate) fn last_removal(&self) -> Option<u64> {
        let listed = self.all().filter(|backup| backup.location != UNLISTED_BACKUPS);
        let backups = listed.filter(|backup| parse_copy(&backup.location).is_none());
        backups.map(|backup| backup.last_removal).max()
    }

    /// The known location that a user means. A directory's `#ID` is optional if it is unique.
    pub(crate) fn resolve(&self, location: &str) -> Result<String, Error> {
        let has_path = |known: &&str| known.rsplit_once('#').is_some_and(|(p, _)| p == location);
        let copies = Vec::from_iter(self.all().map(|b| b.location.as_str()).filter(has_path));
        match (self.get(location), &copies[..]) {
            (Some(_), _) | (None, []) => Ok(location.to_string()),
            (None, [only]) => Ok(only.to_string()),
            _ => Err(Error::invalid(format!(
                "several backups have used this location; name one of {copies:?}"
            ))),
        }
    }

    /// Completes a report. Only the run that starts a generation knows what it excludes.
    pub(crate) fn merged(&self, mut report: BackupState) -> BackupState {
        let known = self.get(&report.location).into_iter().flat_map(|known| &known.generations);
        let known = BTreeMap::from_iter(known.map(|g| (g.number, g.clean_through)));
        for generation in &mut report.generations {
            let earlier = known.get(&generation.number);
            generation.clean_through = generation.clean_through.max(*earlier.unwrap_or(&0));
        }
        report
    }

    /// Adds a report that may be older than the known one, so it cannot delete later generations.
    pub(crate) fn add_unordered(&mut self, mut report: BackupState) {
        let newest = report.generations.iter().map(|generation| generation.number).max();
        let known = self.get(&report.location).into_iter().flat_map(|known| &known.generations);
        report.generations.extend(known.filter(|known| Some(known.number) > newest).cloned());
        self.set(report);
    }

    pub(super) fn set(&mut self, report: BackupState) {
        self.0.insert(report.location.clone(), self.merged(report));
    }

    /// A restored database shares only its past with the backups of the original.
    pub(super) fn end_at(&mut self, position: u64) {
        let generations = self.0.values_mut().flat_map(|backup| &mut backup.generations);
        generations.for_each(|generation| generation.position = generation.position.min(position));
    }
}

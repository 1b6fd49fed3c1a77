//! Backups, restores, and files from other copies of the database.

use std::collections::BTreeSet;
use std::fs;

use kimberlite_backup::{Encryption, RestoreOptions, RestorePoint, Store, restore_with};
use kimberlite_log::{Disk, FaultyDisk};
use kimberlite_wire::*;

use super::super::node::call;
use super::World;
use super::workers::LEASE_NS;
use crate::common::{Place, block_on, renewing};

pub struct Backup {
    pub place: Place,
    /// False if it belongs to a history that a restore has left.
    is_current: bool,
}

/// An earlier state of the current history.
pub struct Snapshot {
    disk: FaultyDisk,
    position: u64,
}

fn store(place: &Place) -> Store {
    place.store().with_encryption(Encryption::Plaintext)
}

impl World {
    /// Extends or renews the first backup of this history.
    pub(super) fn back_up(&mut self) {
        if !self.backups.iter().any(|backup| backup.is_current) {
            self.backups.push(Backup { place: Place::new(), is_current: true });
        }
        let place = &self.backups.iter().find(|backup| backup.is_current).unwrap().place;
        if self.random.u8(..3) == 0 {
            self.node.back_up(place, &renewing(store(place)));
            place.delete_old_generations();
        }
        self.node.back_up(place, &store(place));
    }

    /// Continues on a database that was restored to the end of a recent step.
    pub(super) fn restore(&mut self) {
        self.back_up();
        let source = self.backups.iter().position(|backup| backup.is_current).unwrap();
        if self.random.bool() {
            // The restored database cannot know of this backup.
            let place = Place::new();
            self.node.back_up(&place, &store(&place));
            self.backups.push(Backup { place, is_current: true });
        }
        let step = self.past.len().saturating_sub(self.random.usize(1..8));
        let (position, target) = (self.past[step], Place::new());
        println!("  to position {position}");
        let mut options = RestoreOptions::default();
        options.encryption = self.node.key_ring().map_or(Encryption::Plaintext, Encryption::Keys);
        options.clock = Some(self.node.clock.clone());
        let (store, point) = (store(&self.backups[source].place), RestorePoint::Position(position));
        match block_on(restore_with(&store, &target.path("new"), point, &options, &mut |_, _| {})) {
            // A renewed backup lacks the events that expired after the target.
            Err(error) => assert_eq!(error.code, ErrorCode::Removed, "{error}"),
            Ok(_) => {
                self.node = self.node.on_copy_of(&target.path("new"), self.random.u64(..));
                self.backups.iter_mut().for_each(|backup| backup.is_current = false);
                self.roll_back(position);
            }
        }
    }

    /// The applications start again on the restored events.
    fn roll_back(&mut self, position: u64) {
        self.events.retain(|_, row| row.position <= position);
        self.read_model.iter_mut().for_each(|all| all.retain(|it| self.events.contains_key(it)));
        self.past.retain(|earlier| *earlier <= position);
        self.calls.iter_mut().for_each(|call| call.position = call.position.min(position));
        // A worker that handles an old event again derives a new one, after the last search.
        self.calls.iter_mut().for_each(|call| call.sources.clear());
        self.workers.iter_mut().for_each(|worker| worker.job = None);
        self.late.clear();
        // The restored partitions may belong to workers that have been replaced since.
        self.pass(LEASE_NS);
        self.snapshot = None;
        self.past.push(self.node.engine.position());
    }

    pub(super) fn take_snapshot(&mut self) {
        let position = self.node.engine.position();
        self.snapshot = Some(Snapshot { disk: self.node.disk.duplicate(), position });
    }

    /// A restore from a backup that has copied the later removal records, or only the first of the
    /// last call's, but not the entries with their notes.
    pub(super) fn restore_without_notes(&mut self) {
        let Some(Snapshot { disk, position }) = self.snapshot.take() else {
            return self.take_snapshot();
        };
        if !self.backups.is_empty() {
            return;
        }
        kimberlite::core::block_on(self.node.engine.run_erasures()).unwrap();
        let mut records = self.node.engine.removal_records(position).unwrap();
        let last_call = self.calls.last().map(|call| call.position).filter(|at| *at >= position);
        let first = records.iter().find(|record| last_call.is_some_and(|at| record.position > at));
        if let Some(cut) = first.map(|record| record.position).filter(|_| self.random.bool()) {
            records.retain(|record| record.position <= cut);
        }
        self.node = self.node.on(disk).unwrap();
        let unread = position + 1..=u64::MAX;
        self.node.engine.reapply_erasures(&records, &Default::default(), &[unread]).unwrap();
        let known = self.node.column("SELECT lower(hex(reference_hash)) FROM _erasures").unwrap();
        let hex = |reference: &str| -> String {
            kimberlite_proof::reference_hash(reference).map(|byte| format!("{byte:02x}")).concat()
        };
        self.calls.retain(|call| known.contains(&hex(&call.request.reference)));
        self.roll_back(position);
    }

    /// Replaces the index files with earlier ones, or with those of another database.
    pub(super) fn replace_index(&mut self) {
        let index_files = |disk: &FaultyDisk| {
            Vec::from_iter(disk.list().unwrap().into_iter().filter(|it| it.starts_with("index-")))
        };
        self.node.engine.close();
        let disk = self.node.disk.restart();
        let source = match self.snapshot.as_ref().filter(|_| self.random.bool()) {
            Some(snapshot) => snapshot.disk.duplicate(),
            None => {
                let mut other = World::new(self.random.u64(..), BTreeSet::new());
                for _ in 0..2 {
                    other.erase_offsets();
                    other.compact();
                }
                other.node.disk.duplicate()
            }
        };
        println!("  {:?} for {:?}", index_files(&source), index_files(&disk));
        for name in index_files(&source) {
            disk.set_content(&name, &source.content(&name).unwrap());
        }
        self.node = self.node.on(disk).unwrap();
    }

    /// Deletes and forgets a backup that blocks a request.
    pub(super) fn delete_backup(&mut self) {
        let sql = "SELECT name FROM _erasures WHERE blocker = 'backup' ORDER BY name";
        let Some(name) = self.node.column(sql).unwrap().into_iter().next() else { return };
        let location = name.split_once(" of ").map_or(&name[..], |(_, location)| location);
        println!("  {location}");
        self.backups.retain(|Backup { place, is_current }| match location {
            "unlisted-backups" => *is_current,
            _ => !location.starts_with(fs::canonicalize(place.path("")).unwrap().to_str().unwrap()),
        });
        let backup = BackupState { location: location.into(), ..Default::default() };
        self.insist(|node| {
            call!(node, ReportBackup, ReportBackupRequest { backup: backup.clone() })
        });
    }
}

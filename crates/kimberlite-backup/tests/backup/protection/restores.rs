//! Backups and restores, through copies of the simulated disk in real directories.

use std::collections::BTreeSet;
use std::fs;

use kimberlite::{Error, ErrorCode};
use kimberlite_backup::{Encryption, RestoreOptions, RestorePoint, Store, restore_with};

use super::World;
use super::model::Model;
use super::node::PUBLIC_KEY;
use crate::common::{Place, block_on, contains, embedded, renewing};

impl World {
    fn store(&self) -> Store {
        self.place.store().with_encryption(Encryption::Plaintext)
    }

    /// Extends the backup, or replaces its generations with one that has no erased data.
    pub(super) fn back_up(&mut self) {
        let renews = self.random.u8(..3) == 0;
        let store = if renews { renewing(self.store()) } else { self.store() };
        self.node.back_up(&self.place, &store);
        for stream in &mut self.model.streams {
            for (offset, event) in stream.events.iter_mut().enumerate() {
                let is_copied =
                    event.erased_by.is_none() && !stream.expired.contains(&(offset as u64));
                event.is_backed_up = is_copied || (event.is_backed_up && !renews);
            }
        }
        if self.random.bool() {
            // A clean restart keeps this from expiring events as well.
            self.node.engine.close();
            self.node = self.node.on(self.node.disk.restart()).unwrap();
            self.node.engine.resume_maintenance().unwrap();
        }
        if renews {
            self.place.delete_old_generations();
            let events = self.model.streams.iter().flat_map(|stream| &stream.events);
            for event in events.filter(|event| event.erased_by.is_some()) {
                assert!(!contains(&self.place.path("backup"), &event.marker()), "{}", event.serial);
            }
        }
    }

    /// Continues on a database that was restored to the end of a recent step.
    pub(super) fn restore(&mut self) {
        self.back_up();
        let step = self.past.len().saturating_sub(self.random.usize(1..15));
        let (position, then) = self.past[step].clone();
        let lost = self.random.choice(self.place.objects("erasures"));
        let lost = lost.filter(|_| self.random.u8(..4) == 0);
        lost.iter().for_each(|object| fs::remove_file(object).unwrap());
        println!("  to position {position}, without {lost:?}");
        match self.restore_to(position) {
            Ok(()) => {
                self.past.truncate(step + 1);
                self.roll_back_model(then);
                self.check_residue();
            }
            Err(error) if error.code == ErrorCode::Corruption => assert!(lost.is_some(), "{error}"),
            Err(error) => {
                let mut streams = self.model.streams.iter().zip(&then.streams);
                let has_expired = streams.any(|(now, then)| now.expired != then.expired);
                assert!(error.code == ErrorCode::Removed && has_expired, "{error:?}");
            }
        }
        self.place = Place::new();
    }

    fn restore_to(&mut self, position: u64) -> Result<(), Error> {
        let (place, store, point) = (&self.place, self.store(), RestorePoint::Position(position));
        let encryption = self.node.key_ring().map_or(Encryption::Plaintext, Encryption::Keys);
        let clock = self.node.clock.clone();
        let restore = |name, encryption| {
            let mut options = RestoreOptions::default();
            (options.encryption, options.clock) = (encryption, Some(clock.clone() as _));
            block_on(restore_with(&store, &place.path(name), point, &options, &mut |_, _| {}))
        };
        restore("new", encryption)?;
        self.node = self.node.on_copy_of(&place.path("new"), self.random.u64(..));
        if !self.checkpoints.is_empty() {
            restore("plain", Encryption::Plaintext).unwrap();
            let client = embedded(&place.path("plain"));
            for (signed_at, checkpoint) in &self.checkpoints {
                // A later erasure may have rewritten a signed block.
                let listing = kimberlite::VerifyHistoryOptions::default().allow_unverifiable(true);
                let verified = client.verify_history_with(checkpoint, PUBLIC_KEY, &listing);
                assert!(verified.is_ok() || *signed_at > position, "{verified:?}");
            }
            client.close().unwrap();
        }
        self.checkpoints.retain(|(signed_at, _)| *signed_at <= position);
        Ok(())
    }

    /// Later events are gone. Later erasures, holds and reads stay, and expiry may be undone.
    fn roll_back_model(&mut self, then: Model) {
        for (stream, then) in self.model.streams.iter_mut().zip(&then.streams) {
            stream.events.truncate(then.events.len());
            let expired = self.node.expired(stream);
            assert!(then.expired.is_subset(&expired), "{}: {expired:?}", stream.name);
            assert!(expired.is_subset(&stream.expired), "{}: {expired:?}", stream.name);
            stream.expired = expired;
            assert!(stream.retained().all(|(_, event)| !event.must_stay_expired));
        }
        let holds = BTreeSet::from_iter(self.node.column("SELECT name FROM _holds").unwrap());
        assert_eq!(holds, &self.model.holds | &then.holds);
        self.model.holds = holds;
        // A later read without a filter may have returned only events that are gone.
        let later = self.model.accesses.split_off(then.accesses.len());
        self.model.accesses.extend(later.into_iter().filter(|access| access.names_subject));
        self.model.may_be_ahead = then.may_be_ahead;
    }
}

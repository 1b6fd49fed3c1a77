//! Compares the database with the model.

use std::collections::BTreeSet;

use kimberlite::{
    CallOptions, ErrorCode, ErrorReason, EventRange, NewEvent, SignedCheckpointOptions,
    VerifyHistoryInDetailOptions, verify_proof,
};
use kimberlite_proof::MIGRATION_WRITER;

use super::engine::{PUBLIC_KEY, day_of, time_ns};
use super::model::{Account, EMAILS, Erasure, Event, subject};
use super::world::{WORK_HOUR, World};

impl World {
    pub fn check(&mut self) {
        self.check_events();
        self.check_balances();
        self.check_owners();
    }

    /// The offsets and subjects of the events that have not expired. Tombstones have no subject.
    pub fn stored_events(&self) -> Vec<(u64, String)> {
        let sql = "SELECT id, coalesce(subject, '') FROM accounts ORDER BY id";
        self.client.query_as(sql, ()).unwrap()
    }

    /// Exactly the events that are young or protected remain.
    fn check_events(&self) {
        let mut expected = BTreeSet::new();
        for (offset, event) in (0..).zip(&self.model.events) {
            if event.expiry.is_none() {
                let name = if event.is_erased { String::new() } else { subject(event.account) };
                expected.insert((offset, name));
            }
        }
        let stored = BTreeSet::from_iter(self.stored_events());
        let missing = Vec::from_iter(expected.difference(&stored));
        let surplus = Vec::from_iter(stored.difference(&expected));
        assert!(stored == expected, "missing: {missing:?}; surplus: {surplus:?}");
    }

    /// Only an erasure excuses REMOVED, or the initial state if it has left no event.
    fn check_balances(&mut self) {
        for account in self.model.accounts() {
            let erasure = self.model.erasures.get(&account).copied();
            let has_events = self.model.events_of(account).any(Event::is_readable);
            if erasure == Some(Erasure::Complete) {
                assert!(!has_events, "events of the erased account {account} have returned");
                if self.model.events_of(account).all(|event| event.expiry.is_some()) {
                    continue;
                }
            }
            let is_empty = erasure.is_some() && !has_events;
            let expected =
                if is_empty { Account::default() } else { self.model.true_state(account) };
            match self.accounts.load_blocking(&self.client, (self.stream, subject(account))) {
                Ok(loaded) => {
                    assert_eq!(loaded.state, expected, "account {account}, {erasure:?}");
                    self.count("loads that are right", 1);
                }
                Err(error) if error.code == ErrorCode::Removed && erasure.is_some() => {
                    self.count("loads of erased accounts that are REMOVED", 1);
                }
                Err(error) => panic!("account {account}, {erasure:?}: {error}"),
            }
        }
    }

    /// Exactly the owned values are rejected for others, and only an erasure takes one away.
    fn check_owners(&self) {
        for account in self.model.accounts() {
            if let Some(claim) = self.model.newest_claim(account)
                && self.model.is_intact(account)
                && claim.email().is_some()
            {
                assert!(claim.is_readable(), "account {account} has lost its value");
            }
        }
        let owners = self.model.owners();
        for email in EMAILS {
            // The second event conflicts with the first, so nothing commits.
            let probe = ["probe/1", "probe/2"]
                .map(|name| NewEvent::new(format!(r#"{{"email":"{email}"}}"#)).subject(name));
            let error = self.client.append(self.stream, probe).unwrap_err();
            assert_eq!(error.reason(), ErrorReason::ValueTaken, "{error}");
            let is_taken = error.value == 0;
            assert_eq!(is_taken, owners.contains_key(email), "{email}; the owners are {owners:?}");
        }
    }

    /// The prefix has passed all expired events that no retained one precedes.
    pub fn check_prefix(&self) {
        let sql = "SELECT first_offset, expired_events FROM _streams WHERE name = 'accounts'";
        let found: Vec<(u64, u64)> = self.client.query_as(sql, ()).unwrap();
        let expired = self.model.offsets(|event| event.expiry.is_some()).len() as u64;
        assert_eq!(found, [(self.model.first_offset(), expired)]);
    }

    /// Verifies the history against the previous signed checkpoint and against a new one.
    pub fn verify(&mut self) {
        self.note("verify".to_string());
        let mut signing = SignedCheckpointOptions::default();
        if let Some(previous) = &self.model.checkpoint {
            self.client.verify_history(previous, PUBLIC_KEY).unwrap();
            signing = signing.since(previous.as_str());
        }
        let checkpoint = self.client.signed_checkpoint(&signing).unwrap();
        self.check_history(&checkpoint);
        self.check_oldest_proof(&checkpoint);
        let verified = self.client.verify_cluster(self.stream).unwrap();
        assert_eq!(verified.supplied_times, self.model.imported as u64);
        self.model.checkpoint = Some(checkpoint);
        self.count("verifications", 1);
    }

    /// The signed history lists exactly the model's removals and supplied times.
    fn check_history(&self, checkpoint: &str) {
        let options = VerifyHistoryInDetailOptions::default();
        let call = CallOptions::default();
        let verified =
            self.client.to_core().verify_history_in_detail(checkpoint, PUBLIC_KEY, &options, &call);
        let details = verified.unwrap();
        let report = &details.report;
        let offsets = |ranges: &[EventRange]| {
            let own = ranges.iter().filter(|range| range.stream_id == self.stream);
            BTreeSet::from_iter(own.flat_map(|range| range.first_offset..range.end_offset))
        };
        assert_eq!(offsets(&report.expired), self.model.offsets(|event| event.expiry.is_some()));
        assert_eq!(offsets(&report.erased), self.model.offsets(|event| event.is_erased));

        let imported = &self.model.events[..self.model.imported];
        assert_eq!(details.supplied_until_ns, time_ns(imported.last().unwrap().day, WORK_HOUR));
        let readable = imported.iter().filter(|event| event.is_readable()).count();
        assert_eq!(details.supplied_times, readable as u64);
    }

    /// The oldest event's proof passes the most expired ranges. It shows whether its time was
    /// supplied.
    fn check_oldest_proof(&self, checkpoint: &str) {
        let offset = *self.model.offsets(Event::is_readable).first().unwrap();
        let event = &self.model.events[offset as usize];
        let proof = self.client.prove(self.stream, kimberlite::Offset(offset)).unwrap();
        let origin = checkpoint.lines().next().unwrap();
        let proven = verify_proof(&proof, PUBLIC_KEY, origin).unwrap();
        assert_eq!(proven.subject, subject(event.account), "offset {offset}");
        assert_eq!(day_of(proven.timestamp_ns), event.day, "offset {offset}");
        let is_imported = offset < self.model.imported as u64;
        assert_eq!(proven.written_by == MIGRATION_WRITER, is_imported, "offset {offset}");
    }
}

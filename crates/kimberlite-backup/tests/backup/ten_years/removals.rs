//! Holds, erasures and expiry.

use kimberlite::core::block_on;
use kimberlite::{ExpireWithReasonsOptions, PlaceHoldOptions, RemovalStatusOptions};
use kimberlite_testbed::wait_until;

use super::model::{Change, Erasure, Event, ExpiryCounts, subject};
use super::world::{Host, IMPORTED_DAYS, World};

pub fn hold_name(account: u64) -> String {
    format!("case-{account}")
}

impl World {
    /// The accounts that have an event to hold or to erase.
    fn accounts_with_events(&self) -> Vec<u64> {
        let has_events = |account: &u64| self.model.events_of(*account).any(Event::is_readable);
        self.model.accounts().into_iter().filter(has_events).collect()
    }

    pub fn place_hold(&mut self) {
        let mut candidates = self.accounts_with_events();
        candidates.retain(|account| !self.model.holds.contains(account));
        let Some(account) = self.workload.random.choice(candidates) else { return };
        self.note(format!("hold account {account}"));
        let options = PlaceHoldOptions::default().subject(subject(account));
        self.client.place_hold(&hold_name(account), &options).unwrap();
        self.model.holds.insert(account);
        self.count("holds", 1);
    }

    /// Also completes the erasure that the hold has delayed, if any.
    pub fn release_hold(&mut self) {
        let held = Vec::from_iter(self.model.holds.iter().copied());
        let Some(account) = self.workload.random.choice(held) else { return };
        self.note(format!("release account {account}"));
        self.client.release_hold(&hold_name(account)).unwrap();
        self.model.holds.remove(&account);
        self.count("releases", 1);
        if self.model.erasures.get(&account) == Some(&Erasure::Waiting) {
            self.erase(account);
        }
    }

    /// Half of the erasures concern a held account, if there is one.
    pub fn erase_account(&mut self) {
        let mut candidates = self.accounts_with_events();
        let is_held = |account: &u64| self.model.holds.contains(account);
        if self.workload.random.bool() && candidates.iter().any(is_held) {
            candidates.retain(is_held);
        }
        let account = self.workload.random.choice(candidates).expect("an account");
        self.erase(account);
    }

    fn erase(&mut self, account: u64) {
        self.note(format!("erase account {account}"));
        let reference = format!("erasure-{account}");
        let erased = self.client.erase_subject(&reference, &subject(account), &Default::default());
        let kept = erased.unwrap().kept;
        self.model.erase(account);
        let remaining = self.model.events_of(account).filter(|event| event.is_readable()).count();
        assert_eq!(kept, remaining as u64, "the kept events of account {account}");
        self.count(if kept > 0 { "erasures under a hold" } else { "erasures" }, 1);
    }

    /// Erases one of the newest movements, after which its account has no right balance.
    pub fn erase_movement(&mut self) {
        let is_erasable = |event: &Event| {
            matches!(event.change, Change::Moved { .. })
                && event.block.len() == 1
                && event.is_readable()
                && self.model.is_intact(event.account)
                && !self.model.holds.contains(&event.account)
        };
        let Some(offset) = self.model.offsets(is_erasable).pop_last() else { return };
        self.note(format!("erase offset {offset}"));
        let reference = format!("movement-{}", self.model.erase_calls);
        let offsets = [offset];
        self.client.erase_offsets(&reference, self.stream, &offsets, &Default::default()).unwrap();
        self.model.erase_event(offset as usize);
        self.count("erasures of one event", 1);
    }

    /// Runs the day's expiry, either as a call or as the automatic pass.
    pub fn expire(&mut self) {
        let first_offset = self.model.first_offset();
        let expected = self.model.expire(self.day);
        // The automatic pass waits a day after a change of policy.
        let is_automatic = self.day > IMPORTED_DAYS && self.workload.random.bool();
        if expected.expired > 0 {
            self.note(format!("{expected:?}"));
        }
        match &self.host {
            Host::Single(node) if is_automatic => {
                block_on(node.engine.run_expiry()).unwrap();
                self.count("automatic expiries", 1);
            }
            Host::Single(_) | Host::Cluster(_) => {
                assert_eq!(self.call_expire(), expected, "day {}", self.day);
                self.count("explicit expiries", 1);
            }
        }
        self.count("events kept by a hold", expected.hold);
        self.count("events kept for a summary", expected.summary);
        self.count("events kept for a unique value", expected.unique_value);
        self.count("events kept in a shared block", expected.shared_block);
        if expected.expired == 0 {
            return;
        }
        if self.model.first_offset() > first_offset {
            self.count("expiries that advance the prefix", 1);
        } else {
            self.count("expiries behind kept events", 1);
        }
        self.check_prefix();
        self.check();
    }

    fn call_expire(&self) -> ExpiryCounts {
        let report = self.client.expire_with_reasons(&ExpireWithReasonsOptions::default()).unwrap();
        assert_eq!((report.kept_by_period, report.kept_until_upgrade), (0, 0));
        ExpiryCounts {
            expired: report.expiry.expired,
            hold: report.kept_by_hold,
            summary: report.kept_for_summary,
            unique_value: report.kept_for_unique_value,
            shared_block: report.kept_in_shared_blocks,
        }
    }

    pub fn compact(&mut self) {
        self.note("compact".to_string());
        match &self.host {
            Host::Single(node) => node.engine.compact_now().unwrap(),
            Host::Cluster(_) => {
                let options = RemovalStatusOptions::default().compact(true);
                wait_until("every member has compacted", || {
                    let status = self.client.removal_status(&options).unwrap();
                    status.members.iter().all(|member| member.is_removed)
                });
            }
        }
        self.count("compactions", 1);
    }
}

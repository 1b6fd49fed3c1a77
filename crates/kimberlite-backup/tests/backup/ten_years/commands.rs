//! What the bank's application does.

use kimberlite::typed::{CommandOptions, execute_all_blocking};
use kimberlite::{Error, ErrorReason};

use super::model::{Event, PERIOD_DAYS, Request, subject};
use super::world::{ACTIVE_ACCOUNTS, World};

impl World {
    pub fn transfer(&mut self) {
        let source = self.workload.active_account(&self.model);
        let request = self.workload.transfer(&self.model, source);
        self.commit(request);
        self.count("transfers", 1);
    }

    pub fn summarize(&mut self) {
        let account = self.workload.active_account(&self.model);
        let request = self.workload.summary(&self.model, account);
        self.commit(request);
        self.count("summaries", 1);
    }

    pub fn change_email(&mut self) {
        let account = self.workload.active_account(&self.model);
        let request = self.workload.email_change(account);
        if self.model.has_conflict(&request) {
            self.note(format!("conflict {request:?}"));
            let error = self.execute(&request).unwrap_err();
            assert_eq!(error.reason(), ErrorReason::ValueTaken, "{error}");
            self.count("rejected values", 1);
            return;
        }
        self.commit(request);
        let has_value = self.model.newest_claim(account).and_then(Event::email).is_some();
        self.count(if has_value { "claimed values" } else { "nulls" }, 1);
    }

    /// Repeats the oldest request whose events all remain, or any such request.
    pub fn retry(&mut self) {
        let model = &self.model;
        let is_usable = |event: &Event| event.is_readable() && model.is_intact(event.account);
        let mut candidates = Vec::new();
        for (request, offsets) in &model.requests {
            if model.events[offsets.clone()].iter().all(is_usable) {
                candidates.push((request, offsets.start < model.imported));
            }
        }
        if self.workload.random.bool() {
            candidates.truncate(1);
        }
        let Some((request, is_imported)) = self.workload.random.choice(candidates) else { return };
        let request = request.clone();
        self.note(format!("retry {request:?}"));
        assert!(self.execute(&request).unwrap(), "{} has run again", request.id);
        self.count(if is_imported { "retries of imported requests" } else { "retries" }, 1);
    }

    pub fn fall_dormant(&mut self) {
        let account = self.workload.active_account(&self.model);
        self.note(format!("account {account} falls dormant"));
        self.model.dormant.insert(account);
        self.count("dormant accounts", 1);
    }

    /// Transfers from an account all of whose events are due.
    pub fn wake_up(&mut self) {
        let model = &self.model;
        let is_due = |event: &Event| event.day + PERIOD_DAYS < self.day;
        let mut candidates = Vec::from_iter(model.dormant.iter().copied());
        candidates.retain(|it| model.is_intact(*it) && model.events_of(*it).all(is_due));
        let Some(account) = self.workload.random.choice(candidates) else { return };
        self.model.dormant.remove(&account);
        let request = self.workload.transfer(&self.model, account);
        self.commit(request);
        self.count("accounts that wake up", 1);
    }

    /// Replaces the accounts that were erased, have fallen dormant, or were lost in a restore.
    pub fn open_accounts(&mut self) {
        while self.model.active().len() < ACTIVE_ACCOUNTS {
            let request = self.workload.opening();
            self.commit(request);
        }
    }

    /// A change of leaders can make a new request a repeat, so only the events are compared.
    fn commit(&mut self, request: Request) {
        self.note(format!("{request:?}"));
        self.execute(&request).unwrap();
        self.model.commit(request, self.day);
    }

    /// Runs a request as one command, and returns whether it was a repeat.
    fn execute(&self, request: &Request) -> Result<bool, Error> {
        let mut parts = Vec::new();
        for (account, _) in &request.parts {
            parts.push(self.accounts.part((self.stream, subject(*account))));
        }
        let options = CommandOptions::default().request_id(request.id.as_str());
        let executed = execute_all_blocking(&self.client, parts, &options, |parts| {
            for (part, (_, changes)) in parts.iter_mut().zip(&request.parts) {
                changes.iter().for_each(|change| part.emit(change.clone()));
            }
            Ok::<_, Error>(())
        })?;
        Ok(executed.repeated)
    }
}

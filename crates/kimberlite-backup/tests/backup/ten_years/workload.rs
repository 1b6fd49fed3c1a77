//! Chooses the requests of the imported years and of the live ones.

use fastrand::Rng;

use super::model::{Account, Change, EMAILS, Model, Request};

pub struct Workload {
    pub random: Rng,
    /// Numbers accounts and requests. A restore does not reset it.
    serial: u64,
}

impl Workload {
    pub fn new(seed: u64) -> Workload {
        Workload { random: Rng::with_seed(seed), serial: 0 }
    }

    pub fn active_account(&mut self, model: &Model) -> u64 {
        self.random.choice(model.active()).expect("an active account")
    }

    pub fn opening(&mut self) -> Request {
        self.serial += 1;
        self.request(vec![(self.serial, vec![Change::Moved { amount: 100 }])])
    }

    /// Some transfers also summarize their source, in the same block.
    pub fn transfer(&mut self, model: &Model, source: u64) -> Request {
        let mut targets = model.active();
        targets.retain(|account| *account != source);
        let target = self.random.choice(targets).expect("another active account");
        let amount = self.random.i64(1..60);
        let mut changes = vec![Change::Moved { amount: -amount }];
        if self.random.u8(..4) == 0 {
            let Account { balance, movements } = model.true_state(source);
            let summary =
                Change::Summarized { balance: balance - amount, movements: movements + 1 };
            changes.push(summary);
        }
        self.request(vec![(source, changes), (target, vec![Change::Moved { amount }])])
    }

    pub fn summary(&mut self, model: &Model, account: u64) -> Request {
        let Account { balance, movements } = model.true_state(account);
        self.request(vec![(account, vec![Change::Summarized { balance, movements }])])
    }

    /// Claims any value, even one that is taken, or gives the account's value up.
    pub fn email_change(&mut self, account: u64) -> Request {
        let email = EMAILS.get(self.random.usize(..=EMAILS.len())).map(|it| it.to_string());
        self.request(vec![(account, vec![Change::EmailChanged { email }])])
    }

    fn request(&mut self, parts: Vec<(u64, Vec<Change>)>) -> Request {
        self.serial += 1;
        Request { id: format!("request-{}", self.serial), parts }
    }

    /// The history of the old system, with one request a week. Two accounts fall dormant early,
    /// one of them right after a summary.
    pub fn old_history(&mut self, accounts: usize, days: u64) -> Model {
        let mut model = Model::default();
        for _ in 0..accounts + 2 {
            model.commit(self.opening(), 0);
        }
        for week in 0..days / 7 {
            let account = self.active_account(&model);
            let request = match (week, self.random.u8(..6)) {
                (30, _) | (_, 0) => self.summary(&model, account),
                (_, 1) => self.email_change(account),
                _ => self.transfer(&model, account),
            };
            if !model.has_conflict(&request) {
                model.commit(request, week * 7);
            }
            if week == 10 || week == 30 {
                model.dormant.insert(account);
            }
        }
        model.seal();
        model
    }
}

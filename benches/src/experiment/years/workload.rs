//! What a clinic with an online shop does in a day.

use kimberlite_wire::{DataClass, EventBatch, NewEvent, SetPolicyRequest};

use super::database::{DAY_MS, Database};
use crate::Failure;

pub const WARDS: u64 = 4;
pub const BATCH_EVENTS: u64 = 50;
pub const CART_EVENTS: u64 = 2;
/// This many carts are created and filled concurrently.
const CONCURRENT_CARTS: u64 = 20;
/// A patient gets events on this many consecutive days.
const STAY_DAYS: u64 = 10;

/// The work of one day.
#[derive(Clone, Copy, Default)]
pub struct DailyWork {
    /// Streams that are deleted after they expire.
    pub carts: u64,
    /// PHI events that are appended one at a time.
    pub single_events: u64,
    /// Batches of PHI events, whose subjects alternate.
    pub batches: u64,
    /// Audited reads of one patient.
    pub reads: u64,
}

impl DailyWork {
    pub fn phi_events(&self) -> u64 {
        self.single_events + self.batches * BATCH_EVENTS
    }
}

/// How many days events are retained.
#[derive(Clone, Copy)]
pub struct Retention {
    pub phi_days: u64,
    pub cart_days: u64,
}

pub struct Workload {
    pub database: Database,
    /// The id and the next offset of each PHI stream.
    wards: Vec<(u64, u64)>,
    patients_per_day: u64,
    /// The number of days that have passed.
    pub day: u64,
    pub carts: u64,
    pub events: u64,
    pub erasures: u64,
}

fn subject(patient: u64) -> String {
    format!("patient/{patient}")
}

impl Workload {
    pub fn new(
        database: Database,
        retention: Retention,
        patients_per_day: u64,
    ) -> Result<Workload, Failure> {
        let policy = |prefix: &str, days, whole_stream| SetPolicyRequest {
            prefix: prefix.into(),
            expire_after_ms: days * DAY_MS,
            whole_stream,
            ..Default::default()
        };
        database.set_policy(policy("ward-", retention.phi_days, false))?;
        database.set_policy(policy("cart-", retention.cart_days, true))?;
        let names = (0..WARDS).map(|number| format!("ward-{number}"));
        let wards = database.session.create_streams(names, DataClass::Phi)?;
        let wards = wards.into_iter().map(|stream_id| (stream_id, 0)).collect();
        let (day, carts, events, erasures) = Default::default();
        Ok(Workload { database, wards, patients_per_day, day, carts, events, erasures })
    }

    /// Does the clients' work of the next day, which ends with a signed checkpoint at midnight.
    pub fn run_day(&mut self, work: DailyWork) -> Result<(), Failure> {
        self.database.session.connect()?;
        let steps = 1 + work.carts + work.single_events + work.batches + work.reads;
        let mut appended = Vec::new();
        for first in (0..work.carts).step_by(CONCURRENT_CARTS as usize) {
            self.fill_carts(CONCURRENT_CARTS.min(work.carts - first), steps)?;
        }
        let sizes = (0..work.batches).map(|_| BATCH_EVENTS);
        let (sizes, mut visits) = (sizes.chain((0..work.single_events).map(|_| 1)), 0);
        for (size, number) in sizes.zip(self.day..) {
            let events = (visits..visits + size).map(|visit| {
                let patient = self.patient(visit);
                self.event("VitalsRecorded", "pulse").subject(subject(patient))
            });
            let batch = EventBatch::from_events(events)?;
            let first_patient = self.patient(visits);
            let (stream_id, next_offset) = &mut self.wards[(number % WARDS) as usize];
            appended.push((*stream_id, *next_offset, first_patient));
            (*next_offset, visits) = (*next_offset + size, visits + size);
            self.database.pass_time(steps);
            self.database.session.append(&[(*stream_id, batch)])?;
        }
        // A read that finds no events would not be audited.
        for (stream_id, offset, patient) in appended.into_iter().cycle().take(work.reads as usize) {
            self.database.pass_time(steps);
            self.database.session.read(stream_id, offset, subject(patient))?;
        }
        self.day += 1;
        self.database.pass_days(self.day);
        self.database.sign()
    }

    /// The patients who are in the clinic today take turns.
    fn patient(&self, visit: u64) -> u64 {
        self.day * self.patients_per_day + visit % (STAY_DAYS * self.patients_per_day)
    }

    /// A JSON event of about 70 bytes.
    fn event(&mut self, event_type: &str, field: &str) -> NewEvent {
        self.events += 1;
        let random = self.events.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let (id, value, user) = (random >> 32, 50 + random % 71, random % 97);
        let data =
            format!(r#"{{"id":"{id:08x}","{field}":{value},"status":"final","by":"user-{user}"}}"#);
        NewEvent::new(data).event_type(event_type)
    }

    fn fill_carts(&mut self, count: u64, steps: u64) -> Result<(), Failure> {
        let names = (self.carts..self.carts + count).map(|number| format!("cart-{number}"));
        let carts = self.database.session.create_streams(names, DataClass::NonPhi)?;
        self.carts += count;
        for _ in 0..CART_EVENTS {
            let mut batches = Vec::new();
            for cart in &carts {
                batches.push((*cart, EventBatch::from_events([self.event("ItemAdded", "price")])?));
            }
            self.database.pass_time(steps);
            self.database.session.append(&batches)?;
        }
        Ok(())
    }

    /// Erases one of the patients whose stay ended `days_ago`. Fails if that finds no event.
    pub fn erase(&mut self, days_ago: u64, number: u64) -> Result<(), Failure> {
        let patient = (self.day - 1 - days_ago) * self.patients_per_day + number;
        self.erasures += 1;
        match self.database.erase(format!("request-{}", self.erasures), subject(patient))? {
            0 => Err(format!("patient {patient} has no events on day {}", self.day).into()),
            _ => Ok(()),
        }
    }
}

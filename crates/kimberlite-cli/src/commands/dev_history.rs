//! The events of the demo's clinic, which span five months.
//!
//! The database assigns commit times, and no request can choose one. The demo therefore creates its
//! database before the server starts, in an engine whose clock runs through those months.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite::{DataClass, Error, NewEvent, Role};
use kimberlite_engine::{Clock, Engine, EngineOptions, SystemClock};
use kimberlite_wire::{
    Actor, AppendRequest, CreateStreamRequest, EventBatch, Request, Response, constant,
};
use serde_json::{Value, json};

const PATIENTS: usize = 60;
const MINUTE_NS: u64 = 60_000_000_000;
/// Times are in minutes since the Unix epoch.
const HOUR: usize = 60;
const DAY: usize = 24 * HOUR;
const WARDS: [&str; 3] = ["north", "south", "cardiology"];
const REASONS: [&str; 5] = ["asthma", "back pain", "hypertension", "fracture", "migraine"];

/// One step of a patient's stay. The functions take the patient's number.
struct Step {
    stream: &'static str,
    event_type: &'static str,
    /// Who records it, and for which purpose.
    actor: (&'static str, &'static str),
    /// The minutes since the patient's arrival.
    delay: fn(usize) -> usize,
    data: fn(usize) -> Value,
}

const STEPS: [Step; 7] = [
    Step {
        stream: "patients",
        event_type: "patient.registered",
        actor: ("reception", "registration"),
        delay: |_| 0,
        data: |n| {
            let born = format!("{}-{:02}-{:02}", 1940 + n * 37 % 70, 1 + n % 12, 1 + n * 5 % 28);
            json!({ "name": format!("Demo Patient {n}"), "born": born })
        },
    },
    Step {
        stream: "visits",
        event_type: "visit.started",
        actor: ("reception", "treatment"),
        delay: |_| 20,
        data: |n| json!({ "reason": REASONS[n % REASONS.len()], "ward": WARDS[n * n % 7 % 3] }),
    },
    Step {
        stream: "observations",
        event_type: "vitals.measured",
        actor: ("nurse-1", "treatment"),
        delay: |_| HOUR,
        data: |n| json!({ "pulse": 58 + n * 11 % 35, "systolic": 108 + n * 13 % 50 }),
    },
    Step {
        stream: "observations",
        event_type: "lab.reported",
        actor: ("laboratory", "treatment"),
        delay: |_| DAY,
        data: |n| json!({ "test": "glucose", "value": 74 + n * 17 % 60, "unit": "mg/dL" }),
    },
    Step {
        stream: "visits",
        event_type: "visit.closed",
        actor: ("doctor-1", "treatment"),
        delay: |n| nights(n) * DAY + HOUR,
        data: |n| json!({ "nights": nights(n), "follow_up": n % 3 == 1 }),
    },
    Step {
        stream: "invoices",
        event_type: "invoice.issued",
        actor: ("billing", "payment"),
        delay: |n| (nights(n) + 2) * DAY,
        data: amount,
    },
    Step {
        stream: "payments",
        event_type: "payment.received",
        actor: ("billing", "payment"),
        delay: |n| (nights(n) + 9 + n * 13 % 40) * DAY,
        data: amount,
    },
];

fn nights(patient: usize) -> usize {
    2 + patient * 5 % 11
}

fn amount(patient: usize) -> Value {
    let cents = nights(patient) * 41_250 + patient * 1_725 % 20_000;
    json!({ "amount": cents as f64 / 100.0, "currency": "USD" })
}

/// Patients arrive at a growing rate, the first 150 days ago and the last yesterday.
fn arrival(patient: usize, today: usize) -> usize {
    let remaining = PATIENTS + 1 - patient;
    today - (remaining + remaining * remaining / 40) * DAY + 8 * HOUR + patient * 97 % (7 * HOUR)
}

/// Both readings advance together, so that the engine sees time pass instead of a clock jump.
#[derive(Debug)]
struct DemoClock(AtomicU64);

impl Clock for DemoClock {
    fn wall_ns(&self) -> u64 {
        self.0.load(Ordering::SeqCst) * MINUTE_NS
    }

    fn monotonic_ns(&self) -> u64 {
        self.wall_ns()
    }
}

/// Creates a database with the clinic's events up to yesterday.
pub(super) async fn create(directory: &Path, tenant: u64) -> Result<(), Error> {
    let today = (SystemClock.wall_ns() / MINUTE_NS) as usize / DAY * DAY;
    let opening = arrival(1, today) - HOUR;
    let clock = Arc::new(DemoClock(AtomicU64::new(opening as u64)));
    let options = EngineOptions { clock: clock.clone(), ..EngineOptions::folder(directory) };
    let engine = Engine::open(options)?;
    engine.ensure_tenant(tenant)?;
    let caller = engine.caller("clinic-app", tenant, Role::Writer, false);
    let append = async |stream_id, (user, purpose): (&str, &str), event: NewEvent| {
        let actor = Actor { user: user.into(), purpose: purpose.into() };
        let (acting, batch) = (caller.acting_for(actor.into())?, EventBatch::from_events([event])?);
        let request = Request::Append(AppendRequest {
            stream_id,
            expected_offset: constant::ANY_OFFSET,
            count: batch.count(),
            payload_crc: batch.crc(),
            ..AppendRequest::default()
        });
        engine
            .execute(&acting, request.into(), batch.payload().clone(), None, false)
            .await
            .map(drop)
    };
    let create_stream = async |name: &str, class: DataClass| {
        let request = CreateStreamRequest { name: name.into(), data_class: class.number() };
        let request = Request::CreateStream(request);
        match engine.execute(&caller, request.into(), Vec::new().into(), None, false).await?.body {
            Response::CreateStream(created) => Ok(created.stream_id),
            _ => Err(Error::new(kimberlite::ErrorCode::Internal, "unexpected response")),
        }
    };
    let wards = create_stream("wards", DataClass::NonPhi).await?;
    for (ward, beds) in WARDS.iter().zip([12, 8, 6]) {
        let event = NewEvent::new(json!({ "ward": ward, "beds": beds }).to_string());
        append(wards, ("manager", "operations"), event.event_type("ward.opened")).await?;
    }
    let mut schedule = Vec::new();
    for step in &STEPS {
        let stream = create_stream(step.stream, DataClass::Phi).await?;
        let planned = |n| (arrival(n, today) + (step.delay)(n), stream, step, n);
        schedule.extend((1..=PATIENTS).map(planned).filter(|(time, ..)| *time < today));
    }
    schedule.sort_by_key(|(time, ..)| *time);
    for (time, stream, step, patient) in schedule {
        clock.0.store(time as u64, Ordering::SeqCst);
        let event = NewEvent::new((step.data)(patient).to_string())
            .event_type(step.event_type)
            .subject(format!("patient/{patient}"))
            .time_ns(((time as u64 - 5) * MINUTE_NS).cast_signed());
        append(stream, step.actor, event).await?;
    }
    engine.close();
    engine.close_error().map_or(Ok(()), Err)
}

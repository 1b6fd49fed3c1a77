//! The synthetic clinic of `kimberlite dev --demo`.

use std::time::{SystemTime, UNIX_EPOCH};

use kimberlite::{
    CallOptions, Client, Config, DataClass, Error, EventFilter, NewEvent, PlaceHoldOptions,
    ReadOptions, SubscribeOptions,
};
use kimberlite_proof::Signer;
use kimberlite_server::Server;
use serde_json::{Value, json};

const PATIENTS: usize = 24;
const INVOICES: usize = 15;
const HOUR_NS: i64 = 3_600_000_000_000;
const WARDS: [&str; 3] = ["north", "south", "day clinic"];
const REASONS: [&str; 5] = ["check-up", "back pain", "hypertension", "check-up", "migraine"];

/// One step of a patient's stay.
struct Step {
    stream: &'static str,
    event_type: &'static str,
    /// Who records it, and for which purpose.
    actor: (&'static str, &'static str),
    /// The patients from 1 to this number have reached it.
    patients: usize,
    data: fn(usize) -> Value,
}

const STEPS: [Step; 6] = [
    Step {
        stream: "patients",
        event_type: "patient.registered",
        actor: ("reception", "registration"),
        patients: PATIENTS,
        data: |n| json!({ "name": format!("Demo Patient {n}"), "born": 1940 + n * 37 % 70 }),
    },
    Step {
        stream: "visits",
        event_type: "visit.started",
        actor: ("reception", "treatment"),
        patients: PATIENTS,
        data: |n| json!({ "reason": REASONS[n % REASONS.len()], "ward": WARDS[n % WARDS.len()] }),
    },
    Step {
        stream: "observations",
        event_type: "vitals.measured",
        actor: ("nurse-1", "treatment"),
        patients: 21,
        data: |n| json!({ "pulse": 58 + n * 11 % 35, "systolic": 108 + n * 13 % 50 }),
    },
    Step {
        stream: "observations",
        event_type: "lab.reported",
        actor: ("laboratory", "treatment"),
        patients: 12,
        data: |n| json!({ "test": "glucose", "value": 74 + n * 17 % 60, "unit": "mg/dL" }),
    },
    Step {
        stream: "visits",
        event_type: "visit.closed",
        actor: ("doctor-1", "treatment"),
        patients: 18,
        data: |n| json!({ "minutes": 15 + n * 7 % 40, "follow_up": n % 3 == 1 }),
    },
    Step {
        stream: "invoices",
        event_type: "invoice.issued",
        actor: ("billing", "payment"),
        patients: INVOICES,
        data: |n| json!({ "amount": 60 + n * 45 % 200, "currency": "USD" }),
    },
];

/// Gives the servers a temporary signing key and loads the clinic. Returns the public key.
pub(super) async fn load(servers: &[Server], config: Config) -> Result<String, Error> {
    let mut seed = [0; 32];
    kimberlite_crypto::fill_random(&mut seed)?;
    let key = Signer::key_file("clinic.example/demo", &seed)?;
    for server in servers {
        server.engine().set_signing_keys(Signer::parse_list(&key)?);
    }
    let client = Client::connect(config).await?;
    append_events(&client).await?;
    add_activity(&client).await?;
    add_group(&client).await?;
    client.signed_checkpoint(&Default::default()).await?;
    client.close().await?;
    Ok(Signer::parse_list(&key)?[0].public_key().to_string())
}

async fn append_events(client: &Client) -> Result<(), Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let first_day = (now.as_secs() / 86_400) as i64 - PATIENTS as i64 - 1;
    for (step, hour) in STEPS.iter().zip(9_i64..) {
        let stream = client.create_stream(step.stream, DataClass::Phi).await?;
        let events = (1..=step.patients).map(|n| {
            NewEvent::new((step.data)(n).to_string())
                .event_type(step.event_type)
                .subject(format!("patient/{n}"))
                .time_ns(((first_day + n as i64) * 24 + hour) * HOUR_NS)
        });
        client.acting_for(step.actor.0, step.actor.1)?.append(stream, events).await?;
    }
    let wards = client.create_stream("wards", DataClass::NonPhi).await?;
    let opened = |ward: &str| NewEvent::new(json!({ "ward": ward }).to_string());
    client.append(wards, WARDS.map(|ward| opened(ward).event_type("ward.opened"))).await?;
    Ok(())
}

/// Adds audited reads, a legal hold and a named reader that lags.
async fn add_activity(client: &Client) -> Result<(), Error> {
    for (person, purpose, name) in [
        ("doctor-1", "treatment", "observations"),
        ("doctor-2", "second opinion", "visits"),
        ("billing", "payment", "invoices"),
    ] {
        let stream = client.create_stream(name, DataClass::Phi).await?;
        let filter = EventFilter::default().subject("patient/3").subject("patient/7");
        let read = ReadOptions::default().filter(filter);
        client.acting_for(person, purpose)?.read_with(stream, read).await?;
    }
    client.place_hold("case-101", &PlaceHoldOptions::default().subject("patient/3")).await?;
    client.reader("ward-dashboard", EventFilter::default().stream_prefix("wards")).await.map(drop)
}

/// Adds a worker group that has parked two events.
async fn add_group(client: &Client) -> Result<(), Error> {
    let options = SubscribeOptions::group("invoice-mailer").partitions(4).max_attempts(1);
    let options = options.filter(EventFilter::default().stream_prefix("invoices"));
    let billing = client.acting_for("billing", "payment")?;
    let worker = billing.subscribe_with(options).await?;
    for _ in 0..INVOICES {
        let page = worker.next(None).await?;
        let fails = page.is_some_and(|page| page.events().any(|e| [4, 9].contains(&e.offset)));
        worker.settle(fails.then_some("UnknownAddress"))?;
    }
    worker.leave(&CallOptions::default()).await
}

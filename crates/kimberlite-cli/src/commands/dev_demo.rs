//! The views and recent activity of the synthetic clinic of `kimberlite dev --demo`.

use kimberlite::{
    CallOptions, Client, Config, CreateViewOptions, DataClass, Error, EventFilter,
    PlaceHoldOptions, ReadOptions, SubscribeOptions,
};
use kimberlite_proof::Signer;
use kimberlite_server::Server;

/// The name, column types and query of each view. The console's sample queries use them.
const VIEWS: [(&str, &str, &str); 4] = [
    (
        "people",
        "name text, born date",
        "SELECT subject, data ->> 'name' AS name, data ->> 'born' AS born FROM patients",
    ),
    (
        "stays",
        "ward text, reason text, nights integer, follow_up boolean",
        "SELECT s.subject, s.data ->> 'ward' AS ward, s.data ->> 'reason' AS reason, \
         s.time AS admitted, c.time AS discharged, c.data ->> 'nights' AS nights, \
         c.data ->> 'follow_up' AS follow_up FROM visits s \
         LEFT JOIN visits c ON c.subject = s.subject AND c.type = 'visit.closed' \
         WHERE s.type = 'visit.started'",
    ),
    (
        "vitals",
        "pulse integer, systolic integer",
        "SELECT subject, time, data ->> 'pulse' AS pulse, data ->> 'systolic' AS systolic \
         FROM observations WHERE type = 'vitals.measured'",
    ),
    (
        "bills",
        "amount decimal(10, 2)",
        "SELECT i.subject, i.data ->> 'amount' AS amount, i.time AS issued, p.time AS paid \
         FROM invoices i LEFT JOIN payments p ON p.subject = i.subject",
    ),
];

/// Gives the servers a temporary signing key and completes the clinic. Returns the public key.
pub(super) async fn load(servers: &[Server], config: Config) -> Result<String, Error> {
    let mut seed = [0; 32];
    kimberlite_crypto::fill_random(&mut seed)?;
    let key = Signer::key_file("clinic.example/demo", &seed)?;
    for server in servers {
        server.engine().set_signing_keys(Signer::parse_list(&key)?);
    }
    let client = Client::connect(config).await?;
    for (name, columns, sql) in VIEWS {
        client.create_view(name, sql, &CreateViewOptions::default().columns(columns)).await?;
    }
    add_activity(&client).await?;
    add_group(&client).await?;
    client.signed_checkpoint(&Default::default()).await?;
    client.close().await?;
    Ok(Signer::parse_list(&key)?[0].public_key().to_string())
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
    let invoices = client.create_stream("invoices", DataClass::Phi).await?;
    for _ in 0..client.stream_info(invoices).await?.next_offset {
        let page = worker.next(None).await?;
        let fails = page.is_some_and(|page| page.events().any(|e| [4, 9].contains(&e.offset)));
        worker.settle(fails.then_some("UnknownAddress"))?;
    }
    worker.leave(&CallOptions::default()).await
}

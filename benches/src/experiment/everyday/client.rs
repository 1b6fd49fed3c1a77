//! The service in Rust on Kimberlite. It is a mode of this program, because another program would
//! add minutes of link-time optimization.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use kimberlite::typed::{
    Aggregate, CommandOptions, EventCodec, Snapshot, StateSource, execute_all,
};
use kimberlite_client::{
    AppendOptions, CallOptions, Client, Config, EventBatch, EventFilter, NewEvent, ReadOptions,
    Stop, StreamId, SubjectCondition, block_on,
};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};

use super::service::{self, EVENT_TYPE, Kind, Service, Totals, amount, body};
use crate::Failure;

/// Responds to standard input until it ends.
pub fn serve() -> Result<(), Failure> {
    service::serve::<Kimberlite>()
}

/// Like [`serve`], but commands use an [`Aggregate`] and have request ids.
pub fn serve_with_helper() -> Result<(), Failure> {
    service::serve::<Helper>()
}

fn event(aggregate: usize, version: usize) -> Result<NewEvent, Failure> {
    let subject = format!("account/{aggregate}");
    Ok(NewEvent::new(body(aggregate, version)?).event_type(EVENT_TYPE).subject(subject))
}

struct Kimberlite {
    client: Client,
    ids: HashMap<String, StreamId>,
    runtime: Runtime,
}

impl Service for Kimberlite {
    fn open(address: &str, token: &str) -> Result<Kimberlite, Failure> {
        let client = block_on(Client::connect(Config::new(address.split(',')).token(token)))?;
        let streams = block_on(client.list_streams(&CallOptions::default()))?.into_iter();
        let ids = streams.map(|stream| (stream.name, StreamId(stream.stream_id))).collect();
        Ok(Kimberlite { client, ids, runtime: Builder::new_current_thread().build()? })
    }

    /// A single caller waits as the blocking client does.
    fn block_on<T>(&self, callers: usize, work: impl Future<Output = T>) -> T {
        if callers == 1 { block_on(work) } else { self.runtime.block_on(work) }
    }

    async fn command(&self, _: usize, kind: Kind, aggregate: usize) -> Result<Totals, Failure> {
        let (client, call, stop) = (&self.client, &CallOptions::default(), &Stop::default());
        let (name, subject) = match kind {
            Kind::Id | Kind::Name => (format!("account-{aggregate}"), None),
            Kind::Subject | Kind::Phi => {
                (kind.table().into(), Some(format!("account/{aggregate}")))
            }
        };
        let id = (!matches!(kind, Kind::Name)).then(|| self.ids[&name]);
        let mut read = ReadOptions::default();
        read.filter = subject.as_ref().map(|subject| EventFilter::default().subject(subject));
        let page = match id {
            Some(id) => client.read_with(id, &read, call).await?,
            None => client.read_named(&name, &read, call).await?,
        };
        let mut totals = Totals::default();
        for (event, attributes) in page.events_with_attributes() {
            totals.add(attributes.event_type, event.data)?;
        }

        let events = EventBatch::from_events([event(aggregate, totals.events)?])?;
        let (append, offset) = (AppendOptions::default(), page.resume_offset());
        let append = match subject {
            Some(subject) => append.condition(SubjectCondition::new(subject, offset)),
            None => append.expected_offset(offset),
        };
        match id {
            Some(id) => client.append_with(stop, id, events, &append, call).await?,
            None => client.append_named(stop, &name, events, &append, call).await?,
        };
        Ok(totals)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Change {
    Deposited { amount: usize, currency: String, reference: String },
}

struct Helper {
    plain: Kimberlite,
    client: kimberlite::Client,
    account: Aggregate<Totals, Change>,
    snapshots: RefCell<HashMap<usize, Snapshot<Totals>>>,
    random: RandomState,
    requests: Cell<u64>,
}

impl Helper {
    /// Takes the aggregate's snapshot if it has one.
    fn source(&self, kind: Kind, aggregate: usize) -> StateSource<Totals> {
        if let Some(snapshot) = self.snapshots.borrow_mut().remove(&aggregate) {
            return snapshot.into();
        }
        let ids = &self.plain.ids;
        match kind {
            Kind::Id => ids[&format!("account-{aggregate}")].into(),
            Kind::Name => format!("account-{aggregate}").as_str().into(),
            Kind::Subject | Kind::Phi => (ids[kind.table()], format!("account/{aggregate}")).into(),
        }
    }

    /// Has a random request id of the length of a UUID.
    fn options(&self) -> CommandOptions {
        let number = self.requests.replace(self.requests.get() + 1);
        let [high, low] = [0u8, 1].map(|half| self.random.hash_one((number, half)));
        CommandOptions::default().request_id(format!("req-{high:016x}{low:016x}"))
    }
}

fn deposit(aggregate: usize, version: usize) -> Change {
    let reference = format!("{:016x}", aggregate * 1000 + version);
    Change::Deposited { amount: amount(aggregate, version), currency: "EUR".into(), reference }
}

fn evolve(totals: &mut Totals, Change::Deposited { amount, .. }: Change) {
    totals.events += 1;
    totals.amount += amount;
}

impl Service for Helper {
    fn open(address: &str, token: &str) -> Result<Helper, Failure> {
        let plain = Kimberlite::open(address, token)?;
        let account = Aggregate::new(EventCodec::new()?, Totals::default, evolve);
        Ok(Helper {
            client: plain.client.clone().into(),
            plain,
            account,
            snapshots: RefCell::default(),
            random: RandomState::new(),
            requests: Cell::new(0),
        })
    }

    fn block_on<T>(&self, callers: usize, work: impl Future<Output = T>) -> T {
        self.plain.block_on(callers, work)
    }

    async fn command(&self, _: usize, kind: Kind, aggregate: usize) -> Result<Totals, Failure> {
        let mut loaded = Totals::default();
        let decide = |state: &Totals| {
            loaded = Totals { events: state.events, amount: state.amount };
            Ok::<_, Failure>(vec![deposit(aggregate, state.events)])
        };
        let source = self.source(kind, aggregate);
        self.account.execute_with(&self.client, source, &self.options(), decide).await?;
        Ok(loaded)
    }

    async fn keep(&self, kind: Kind, aggregate: usize) -> Result<(), Failure> {
        let snapshot = self.account.load(&self.client, self.source(kind, aggregate)).await?;
        self.snapshots.borrow_mut().insert(aggregate, snapshot);
        Ok(())
    }

    async fn command_on_all(&self, kind: Kind, aggregates: &[usize]) -> Result<Totals, Failure> {
        let parts = aggregates.iter().map(|&number| self.account.part(self.source(kind, number)));
        let mut loaded = Totals::default();
        execute_all(&self.client, Vec::from_iter(parts), &self.options(), |parts| {
            loaded = Totals::default();
            for (part, &aggregate) in parts.iter_mut().zip(aggregates) {
                let version = part.state().events;
                loaded.events += version;
                loaded.amount += part.state().amount;
                part.emit(deposit(aggregate, version));
            }
            Ok::<_, Failure>(())
        })
        .await?;
        Ok(loaded)
    }
}

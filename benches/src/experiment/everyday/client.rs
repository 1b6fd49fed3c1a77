//! The service in Rust on Kimberlite. It is a mode of this program, because another program would
//! add minutes of link-time optimization.

use std::collections::HashMap;
use std::time::Duration;

use kimberlite::typed::{Aggregate, EventCodec, StateSource};
use kimberlite_client::{
    AppendOptions, CallOptions, Client, Config, EventBatch, EventFilter, NewEvent, Page,
    ReadOptions, Stop, StreamId, SubjectCondition, block_on,
};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};

use super::service::{self, EVENT_TYPE, Kind, Service, Totals, amount, body};
use crate::Failure;

/// Responds to standard input until it ends.
pub fn serve() -> Result<(), Failure> {
    service::serve::<Kimberlite>()
}

/// Like [`serve`], but commands use an [`Aggregate`].
pub fn serve_with_helper() -> Result<(), Failure> {
    service::serve::<Helper>()
}

pub(super) fn event(aggregate: usize, version: usize) -> Result<NewEvent, Failure> {
    let subject = format!("account/{aggregate}");
    Ok(NewEvent::new(body(aggregate, version)?).event_type(EVENT_TYPE).subject(subject))
}

fn add_page(totals: &mut Totals, page: &Page, max_events: usize) -> Result<(), Failure> {
    let mut events = page.events_with_attributes().take(max_events);
    events.try_for_each(|(event, attributes)| totals.add(attributes.event_type, event.data))
}

struct Kimberlite {
    client: Client,
    ids: HashMap<String, StreamId>,
    runtime: Runtime,
}

impl Service for Kimberlite {
    fn open(address: &str, token: &str) -> Result<Kimberlite, Failure> {
        let client = block_on(Client::connect(Config::new([address]).token(token)))?;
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
        add_page(&mut totals, &page, usize::MAX)?;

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

    async fn catch_up(&self, events: usize) -> Result<Totals, Failure> {
        let accounts = EventFilter::default().stream_prefix("account-");
        let subscription = self.client.follow(0, accounts, &CallOptions::default()).await?;
        let mut totals = Totals::default();
        while let missing @ 1.. = events - totals.events {
            let page = subscription.next(Some(Duration::from_secs(60))).await?;
            add_page(&mut totals, &page.ok_or("the subscription has too few events")?, missing)?;
        }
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
}

fn evolve(totals: &mut Totals, Change::Deposited { amount, .. }: Change) {
    totals.events += 1;
    totals.amount += amount;
}

impl Service for Helper {
    fn open(address: &str, token: &str) -> Result<Helper, Failure> {
        let plain = Kimberlite::open(address, token)?;
        let account = Aggregate::new(EventCodec::new()?, Totals::default, evolve);
        Ok(Helper { client: plain.client.clone().into(), plain, account })
    }

    fn block_on<T>(&self, callers: usize, work: impl Future<Output = T>) -> T {
        self.plain.block_on(callers, work)
    }

    async fn command(&self, _: usize, kind: Kind, aggregate: usize) -> Result<Totals, Failure> {
        let ids = &self.plain.ids;
        let source: StateSource<Totals> = match kind {
            Kind::Id => ids[&format!("account-{aggregate}")].into(),
            Kind::Name => format!("account-{aggregate}").as_str().into(),
            Kind::Subject | Kind::Phi => (ids[kind.table()], format!("account/{aggregate}")).into(),
        };
        let mut loaded = Totals::default();
        let decide = |state: &Totals| {
            loaded = Totals { events: state.events, amount: state.amount };
            let (amount, currency) = (amount(aggregate, state.events), "EUR".into());
            let reference = format!("{:016x}", aggregate * 1000 + state.events);
            Ok::<_, Failure>(vec![Change::Deposited { amount, currency, reference }])
        };
        self.account.execute(&self.client, source, decide).await?;
        Ok(loaded)
    }

    async fn catch_up(&self, events: usize) -> Result<Totals, Failure> {
        self.plain.catch_up(events).await
    }
}

//! What the Rust programs for Kimberlite and PostgreSQL share. They, and those of the other
//! languages, respond to each line of standard input with one line.
//!
//! | line | work | response |
//! | --- | --- | --- |
//! | `open ADDRESSES TOKEN` | connects; commas separate the addresses | 0 |
//! | `KIND CALLERS NUMBER…` | loads each of these aggregates, and appends an event to it | totals |
//! | `keep KIND CALLERS NUMBER…` | loads each one now, so that its next command need not | 0 0 |
//! | `all KIND CALLERS NUMBER…` | runs one command on every [`PARTS`] of them | totals |
//!
//! The totals are the number of events that were read, and the sum of their amounts.

use std::cell::RefCell;

use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use crate::Failure;

pub const MAX_CALLERS: usize = 32;
/// The number of aggregates in a command on several.
pub const PARTS: usize = 8;
pub const EVENT_TYPE: &str = "deposited";

/// How a command finds its aggregate.
#[derive(Clone, Copy)]
pub enum Kind {
    Id,
    Name,
    Subject,
    Phi,
}

impl Kind {
    pub const ALL: [Kind; 4] = [Kind::Id, Kind::Name, Kind::Subject, Kind::Phi];

    pub fn word(self) -> &'static str {
        ["id", "name", "subject", "phi"][self as usize]
    }

    pub fn parse(word: &str) -> Result<Kind, String> {
        let kind = Kind::ALL.into_iter().find(|kind| kind.word() == word);
        kind.ok_or_else(|| format!("unknown command {word:?}"))
    }

    /// PostgreSQL's table. In Kimberlite, `shared` and `phi` are streams.
    pub fn table(self) -> &'static str {
        ["accounts", "accounts", "shared", "phi"][self as usize]
    }
}

#[derive(Deserialize, Serialize)]
struct Deposit<'a> {
    amount: usize,
    currency: &'a str,
    reference: &'a str,
}

pub fn amount(aggregate: usize, version: usize) -> usize {
    (31 * aggregate + 7 * version) % 1000
}

/// The data of an aggregate's event.
pub fn body(aggregate: usize, version: usize) -> serde_json::Result<Vec<u8>> {
    let reference = &format!("{:016x}", aggregate * 1000 + version);
    serde_json::to_vec(&Deposit { amount: amount(aggregate, version), currency: "EUR", reference })
}

#[derive(Default)]
pub struct Totals {
    pub events: usize,
    pub amount: usize,
}

impl Totals {
    pub fn add(&mut self, event_type: Option<&str>, data: &[u8]) -> Result<(), Failure> {
        self.events += 1;
        if event_type == Some(EVENT_TYPE) {
            self.amount += serde_json::from_slice::<Deposit<'_>>(data)?.amount;
        }
        Ok(())
    }
}

/// The service on one database.
pub trait Service: Sized {
    fn open(address: &str, token: &str) -> Result<Self, Failure>;
    fn block_on<T>(&self, callers: usize, work: impl Future<Output = T>) -> T;
    async fn command(&self, caller: usize, kind: Kind, aggregate: usize)
    -> Result<Totals, Failure>;

    async fn keep(&self, _kind: Kind, _aggregate: usize) -> Result<(), Failure> {
        Err("this service keeps no states".into())
    }

    async fn command_on_all(&self, _kind: Kind, _aggregates: &[usize]) -> Result<Totals, Failure> {
        Err("this service has no commands on several aggregates".into())
    }
}

/// Responds to standard input until it ends.
pub fn serve<S: Service>() -> Result<(), Failure> {
    let mut service = None;
    for line in std::io::stdin().lines() {
        let line = line?;
        let totals = match (&line.split(' ').collect::<Vec<_>>()[..], &service) {
            (["open", address, token], _) => {
                service = Some(S::open(address, token)?);
                println!("0");
                continue;
            }
            (["keep", word, _, aggregates @ ..], Some(service)) => {
                let kind = Kind::parse(word)?;
                for aggregate in aggregates {
                    service.block_on(1, service.keep(kind, aggregate.parse()?))?;
                }
                Totals::default()
            }
            (["all", word, _, aggregates @ ..], Some(service)) => {
                commands_on_all(service, Kind::parse(word)?, aggregates)?
            }
            ([word, callers, aggregates @ ..], Some(service)) => {
                commands(service, Kind::parse(word)?, callers.parse()?, aggregates)?
            }
            _ => return Err(format!("unexpected line {line:?}").into()),
        };
        println!("{} {}", totals.events, totals.amount);
    }
    Ok(())
}

fn commands_on_all(
    service: &impl Service,
    kind: Kind,
    aggregates: &[&str],
) -> Result<Totals, Failure> {
    let numbers: Vec<usize> = aggregates.iter().map(|it| it.parse()).collect::<Result<_, _>>()?;
    let mut totals = Totals::default();
    for parts in numbers.chunks(PARTS) {
        let loaded = service.block_on(1, service.command_on_all(kind, parts))?;
        totals.events += loaded.events;
        totals.amount += loaded.amount;
    }
    Ok(totals)
}

fn commands(
    service: &impl Service,
    kind: Kind,
    callers: usize,
    aggregates: &[&str],
) -> Result<Totals, Failure> {
    let totals = &RefCell::new(Totals::default());
    let work = (0..callers).map(|caller| async move {
        for aggregate in aggregates.iter().skip(caller).step_by(callers) {
            let loaded = service.command(caller, kind, aggregate.parse()?).await?;
            let mut totals = totals.borrow_mut();
            totals.events += loaded.events;
            totals.amount += loaded.amount;
        }
        Ok::<(), Failure>(())
    });
    service.block_on(callers, try_join_all(work))?;
    Ok(totals.take())
}

//! Commands on several aggregates.

use kimberlite_client::aggregate::{Part, transact};
use kimberlite_client::{Error, NewEvent, Stop, block_on};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;

use super::options::CommandOptions;
use super::part::{AggregatePart, AnyPart, load};
use crate::blocking;
use crate::client::Client;

/// The aggregates of a command: an [`AggregatePart`], or a pair, triple or `Vec` of `AggregateParts`.
pub trait AggregateParts {
    #[doc(hidden)]
    fn each(&mut self) -> Vec<&mut (dyn AnyPart + Send)>;
}

impl<'a, S, E: Serialize + DeserializeOwned> AggregateParts for AggregatePart<'a, S, E>
where
    AggregatePart<'a, S, E>: Send,
{
    fn each(&mut self) -> Vec<&mut (dyn AnyPart + Send)> {
        vec![self]
    }
}

impl<A: AggregateParts, B: AggregateParts> AggregateParts for (A, B) {
    fn each(&mut self) -> Vec<&mut (dyn AnyPart + Send)> {
        self.0.each().into_iter().chain(self.1.each()).collect()
    }
}

impl<A: AggregateParts, B: AggregateParts, C: AggregateParts> AggregateParts for (A, B, C) {
    fn each(&mut self) -> Vec<&mut (dyn AnyPart + Send)> {
        self.0.each().into_iter().chain(self.1.each()).chain(self.2.each()).collect()
    }
}

impl<A: AggregateParts> AggregateParts for Vec<A> {
    fn each(&mut self) -> Vec<&mut (dyn AnyPart + Send)> {
        self.iter_mut().flat_map(A::each).collect()
    }
}

/// The result of [`execute_all`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ExecutedAll<P> {
    /// The parts, with their states after the command.
    pub parts: P,
    /// The position of its events, for [`Client::wait_for_reader`]. Without any, that of its read.
    pub position: u64,
    /// Whether an earlier command had the request id.
    pub repeated: bool,
}

/// Loads several aggregates at one position, and appends the events that `decide` emits to them in
/// one transaction, unless any of them has changed. After such a conflict, `decide` runs again.
pub async fn execute_all<P: AggregateParts, X: From<Error>>(
    client: &Client,
    mut parts: P,
    options: &CommandOptions,
    mut decide: impl FnMut(&mut P) -> Result<(), X>,
) -> Result<ExecutedAll<P>, X> {
    if options.expected_version.is_some() {
        return Err(
            Error::invalid("expected_version is only for a command on one aggregate").into()
        );
    }
    parts.each().into_iter().for_each(|part| part.start(options));
    let (mut position, _) = commit(client, parts.each(), Vec::new()).await?;
    let (position, repeated) = loop {
        for part in parts.each() {
            load(part, client, position).await?;
        }
        if let Some(part) = parts.each().into_iter().find(|part| part.is_repeated()) {
            break (part.target().1.commit_position, true);
        }
        decide(&mut parts)?;
        let decisions = parts.each().into_iter().map(|part| part.apply_decision(options));
        let events = decisions.collect::<Result<Vec<_>, _>>()?;
        if events.iter().all(Vec::is_empty) {
            break (position, false);
        }
        let is_committed;
        (position, is_committed) = commit(client, parts.each(), events).await?;
        if is_committed {
            break (position, false);
        }
    };
    Ok(ExecutedAll { parts, position, repeated })
}

/// [`execute_all`] with a blocking client.
pub fn execute_all_blocking<P: AggregateParts, X: From<Error>>(
    client: &blocking::Client,
    parts: P,
    options: &CommandOptions,
    decide: impl FnMut(&mut P) -> Result<(), X>,
) -> Result<ExecutedAll<P>, X> {
    block_on(execute_all(&client.to_async(), parts, options, decide))
}

/// Returns the position of the events and `true`, or the position to load at and `false`.
async fn commit(
    client: &Client,
    mut parts: Vec<&mut (dyn AnyPart + Send)>,
    events: Vec<Vec<NewEvent>>,
) -> Result<(u64, bool), Error> {
    let (mut events, stop) = (events.into_iter(), Stop::default());
    let mut written = Vec::from_iter(parts.iter_mut().map(|part| {
        let (scope, progress) = part.target();
        Part { scope, progress, events: events.next().unwrap_or_default() }
    }));
    let position = transact(client.as_core(), &stop, &mut written, &client.options).await?;
    let progress = Vec::from_iter(written.into_iter().map(|part| part.progress));
    let mut is_committed = false;
    for (part, progress) in parts.into_iter().zip(progress) {
        is_committed = part.settle(progress);
    }
    Ok((position, is_committed))
}

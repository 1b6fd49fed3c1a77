//! Commands on several aggregates.

use kimberlite_client::{Error, block_on};

use super::command::execute;
use super::options::CommandOptions;
use super::part::AggregateParts;
use crate::blocking;
use crate::client::Client;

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
    decide: impl FnMut(&mut P) -> Result<(), X>,
) -> Result<ExecutedAll<P>, X> {
    if options.expected_version.is_some() {
        let detail = "the option expected_version is only for a command on one aggregate; set it \
            on each part";
        return Err(Error::invalid(detail).into());
    }
    let outcome = execute(client, &mut parts, options, decide).await?;
    Ok(ExecutedAll { parts, position: outcome.position, repeated: outcome.repeated })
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

//! Writes events as CloudEvents, and names their source.

use clap::builder::NonEmptyStringValueParser;
use kimberlite::{Attributes, Event, to_cloud_event};

use super::escape;
use crate::failure::{CliResult, Failure};

/// The option of the commands that write CloudEvents.
#[derive(Debug, clap::Args)]
pub(crate) struct SourceOption {
    /// The source of CloudEvents whose metadata names none [default: /tenants/ID/streams/NAME]
    #[arg(long, value_name = "URI", value_parser = NonEmptyStringValueParser::new())]
    source: Option<String>,
}

impl SourceOption {
    /// Refuses the option if the format has no use for it.
    pub(crate) fn check(&self, is_cloud_events: bool) -> CliResult<()> {
        match self.source.is_some() && !is_cloud_events {
            true => Err(Failure::usage("--source applies only to --format cloudevents")),
            false => Ok(()),
        }
    }

    /// The source of a stream's events.
    pub(crate) fn of(&self, tenant: u64, stream: &str) -> String {
        let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        self.source.clone().unwrap_or_else(|| {
            format!("/tenants/{tenant}/streams/{}", stream.bytes().map(encode).collect::<String>())
        })
    }
}

/// An event as a CloudEvent in one line, without its end.
pub(crate) fn line(
    event: &Event<'_>,
    attributes: &Attributes<'_>,
    source: &str,
) -> CliResult<String> {
    to_cloud_event(event.data, attributes, event.offset, source)
        .map_err(|error| Failure::from(error).during(format!("offset {}", event.offset)))
}

/// The same JSON value, safe for a terminal.
pub(crate) fn escaped(line: &str) -> String {
    // A tab of the data stands between tokens, where JSON has no escapes.
    line.split('\t').map(escape::json).collect::<Vec<_>>().join("\t")
}

//! The options of `append` and `transact` that give their events attributes.

use kimberlite::NewEvent;
use kimberlite::core::import::check_attributes;

use crate::failure::{CliResult, Failure};
use crate::time;

/// The help of `--time`, which `append` also takes for the name of a field.
pub(super) const TIME_HELP: &str = "When the events happened, such as 2026-03-01T12:00:00Z (RFC \
    3339). Any other value names a required time column or field in the input file";

/// The attributes of all events of an `append` or `transact`, except their time.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Attributes")]
pub(super) struct AttributeOptions {
    /// The event type, such as visit.created
    #[arg(long = "type", value_name = "TYPE")]
    event_type: Option<String>,

    /// The subject of the events; use a pseudonym such as patient/7, never a name
    #[arg(long, value_name = "SUBJECT")]
    subject: Option<String>,

    /// An application-defined event id; requires a single event
    #[arg(long, value_name = "ID")]
    event_id: Option<String>,

    /// A JSON object, for trace context, correlation or the content type
    #[arg(long, value_name = "JSON")]
    metadata: Option<String>,
}

impl AttributeOptions {
    /// The options of `import`, which has no others.
    pub(super) fn new(event_type: Option<String>, subject: Option<String>) -> AttributeOptions {
        AttributeOptions { event_type, subject, event_id: None, metadata: None }
    }

    /// An event without data that has these attributes and this time, checked.
    pub(super) fn template(&self, time: Option<&str>) -> CliResult<NewEvent> {
        let mut event = NewEvent::default();
        event.event_type.clone_from(&self.event_type);
        event.subject.clone_from(&self.subject);
        event.event_id.clone_from(&self.event_id);
        event.metadata.clone_from(&self.metadata);
        let parse = |text| time::parse_signed(text).map_err(|e| Failure::usage(e).during("--time"));
        event.time_ns = time.map(parse).transpose()?;
        check_attributes(&mut event, "the given").map_err(|error| Failure::usage(error.detail))?;
        Ok(event)
    }
}

/// Refuses one id for several events.
pub(super) fn check_count(template: &NewEvent, events: u64) -> CliResult<()> {
    if template.event_id.is_none() || events <= 1 {
        return Ok(());
    }
    Err(Failure::usage("--event-id is for a single event, but there are several")
        .hint("append them one by one, or take the ids from a file with --event-id-from"))
}

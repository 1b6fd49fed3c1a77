//! The options that choose events by type and subject.

use clap::builder::NonEmptyStringValueParser;
use kimberlite::EventFilter;

use crate::failure::{CliResult, Failure};

/// The filter of `read`, `tail` and `follow`.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Filter")]
pub(super) struct FilterOptions {
    /// Selects events of this type; repeat to match any of several
    #[arg(long = "type", value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
    types: Vec<String>,

    /// Selects events with this subject; repeat to match any of several
    #[arg(long = "subject", value_name = "SUBJECT",
          value_parser = NonEmptyStringValueParser::new())]
    subjects: Vec<String>,
}

impl FilterOptions {
    /// The checked filter; `None` if all events are wanted.
    pub(super) fn filter(&self) -> CliResult<Option<EventFilter>> {
        let filter = self.types.iter().fold(EventFilter::default(), EventFilter::event_type);
        let filter = self.subjects.iter().fold(filter, EventFilter::subject);
        filter.check(true).map_err(|e| Failure::from(e).during("--type and --subject"))?;
        Ok((filter != EventFilter::default()).then_some(filter))
    }
}

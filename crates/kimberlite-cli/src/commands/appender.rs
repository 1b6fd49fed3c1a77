//! Opens a stream and appends batches to it, for the commands that write events.

use clap::ValueEnum;
use kimberlite::core::Appended;
use kimberlite::core::import::append_settled;
use kimberlite::{
    AppendOptions, CallOptions, Client, DataClass, Error, ErrorCode, ErrorReason, EventBatch,
    NewEvent, StreamId,
};

use crate::connect::{check_stream_name, find_stream};
use crate::failure::{CliResult, Failure};

/// A data class on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Class {
    /// Protected health information: every read and query is audited
    #[value(alias = "PHI")]
    Phi,
    /// Data without health information
    #[value(alias = "NonPHI", alias = "nonphi")]
    NonPhi,
    /// Health data with identities removed
    #[value(alias = "Deidentified")]
    Deidentified,
}

impl From<Class> for DataClass {
    fn from(class: Class) -> DataClass {
        match class {
            Class::Phi => DataClass::Phi,
            Class::NonPhi => DataClass::NonPhi,
            Class::Deidentified => DataClass::Deidentified,
        }
    }
}

/// Finds the stream, or creates it if requested.
pub(crate) async fn open_stream(
    client: &Client,
    name: &str,
    create: Option<Class>,
) -> CliResult<StreamId> {
    check_stream_name(name)?;
    match create {
        Some(class) => Ok(client.create_stream(name, class.into()).await?),
        None => Ok(StreamId(find_stream(client, name).await?.stream_id)),
    }
}

/// Appends consecutive batches, each exactly once.
pub(crate) struct Appender<'a> {
    client: &'a Client,
    stream: StreamId,
    /// The expected offset of the next batch, if any.
    pub(crate) expected: Option<u64>,
    /// The number of appended events.
    pub(crate) appended: u64,
    /// The number of the input's events that earlier runs appended.
    pub(crate) appended_before: u64,
    first_offset: u64,
    next_offset: u64,
    position: u64,
}

impl<'a> Appender<'a> {
    pub(crate) fn new(client: &'a Client, stream: StreamId, expected: Option<u64>) -> Appender<'a> {
        Appender {
            client,
            stream,
            expected,
            appended: 0,
            appended_before: 0,
            first_offset: 0,
            next_offset: 0,
            position: 0,
        }
    }

    /// Appends one batch.
    pub(crate) async fn append(&mut self, events: &[NewEvent]) -> CliResult<()> {
        let batch = EventBatch::from_events(events)?;
        let mut append = AppendOptions::default();
        append.expected_offset = self.expected;
        let (core, call) = (self.client.as_core(), CallOptions::default());
        let result = append_settled(core, self.stream, batch, append, &call).await;
        self.record(result, events.len() as u64)
    }

    /// Records the result of appending `count` events.
    pub(crate) fn record(&mut self, result: Result<Appended, Error>, count: u64) -> CliResult<()> {
        let done = result.map_err(|e| self.explain(e))?;
        if self.appended == 0 {
            self.first_offset = done.first_offset;
        }
        self.appended += count;
        self.next_offset = done.first_offset + count;
        self.position = done.position;
        self.expected = self.expected.map(|_| self.next_offset);
        Ok(())
    }

    fn explain(&self, error: Error) -> Failure {
        let mismatch = error.code == ErrorCode::OffsetMismatch;
        let unknown = error.outcome_unknown.is_some();
        let violates_rule =
            matches!(error.reason(), ErrorReason::RuleViolated | ErrorReason::ValueTaken);
        let actual = error.value;
        let failure = Failure::from(error);
        if unknown {
            return failure
                .during("it is unknown whether the last batch was appended")
                .hint("read the end of the stream to find out");
        }
        if violates_rule {
            let number = self.appended_before + self.appended + actual + 1;
            return failure.hint(format!(
                "counting from 1, that is event {number} of the input; correct it first"
            ));
        }
        if mismatch {
            return failure.hint(format!(
                "read the events that were appended meanwhile, then use --expected-offset {actual}"
            ));
        }
        failure
    }

    /// What was appended, for people and for scripts.
    pub(crate) fn summary(&self) -> String {
        match self.appended {
            0 => "appended nothing".to_string(),
            1 => format!(
                "appended 1 event at offset {}, position {}",
                self.first_offset, self.position
            ),
            count => format!(
                "appended {count} events, offsets {} to {}, position {}",
                self.first_offset,
                self.next_offset - 1,
                self.position
            ),
        }
    }
}

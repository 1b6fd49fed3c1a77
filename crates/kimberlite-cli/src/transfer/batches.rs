//! Reads the batches of an import, and reports the events in them that this database has erased.

use kimberlite::core::import::{APPEND_BYTES, ImportEvent, Importer, event_bytes};
use kimberlite::{CallOptions, Client, Error, ErrorReason, limit};

use super::reader::EventReader;
use crate::failure::{CliResult, Failure};

/// The next events, and the error that ended the batch early, if any.
pub(crate) fn read_batch(
    reader: &mut EventReader,
    first: Option<ImportEvent>,
    max_events: usize,
) -> (Vec<ImportEvent>, CliResult<()>) {
    let mut events = Vec::from_iter(first);
    let mut bytes = events.first().map_or(0, |first| event_bytes(&first.event));
    while events.len() < max_events && bytes < APPEND_BYTES {
        match reader.next() {
            Ok(Some(next)) => {
                bytes += event_bytes(&next.event);
                events.push(next);
            }
            Ok(None) => break,
            // Continuing after it would leave a gap.
            Err(failure) => return (events, Err(failure)),
        }
    }
    (events, Ok(()))
}

/// Fails if the rest of a valid file has an erased event.
pub(crate) async fn check_erased(client: &Client, mut reader: EventReader) -> CliResult<()> {
    let (importer, call) = (Importer::default(), CallOptions::default());
    loop {
        let (events, end) = read_batch(&mut reader, None, limit::BATCH_EVENTS as usize);
        explain_erased(importer.check(client.as_core(), &events, &call).await, &reader)??;
        // An incomplete last line is not imported either.
        if events.is_empty() || end.is_err() {
            return Ok(());
        }
        // An embedded database responds at once, and signals must be noticed.
        tokio::task::yield_now().await;
    }
}

/// Turns the refusal of an erased event into a failure that names its line.
pub(crate) fn explain_erased<T>(
    result: Result<T, Error>,
    reader: &EventReader,
) -> CliResult<Result<T, Error>> {
    match result {
        Err(error) if error.reason() == ErrorReason::EventErased => {
            let message = format!("{}: {}", reader.place_at(error.value), error.detail);
            Err(Failure::usage(message).hint(
                "`kimberlite import --skip-erased` imports the other events; the file still \
                 contains erased data, so delete it afterwards",
            ))
        }
        other => Ok(other),
    }
}

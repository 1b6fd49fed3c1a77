//! Checks a file completely before anything is written, because nothing can be deleted.

use kimberlite::core::import::event_bytes;
use kimberlite::{AsEvent, NewEvent};

use super::numbering::Numbering;
use super::reader::EventReader;
use crate::failure::{CliResult, Failure};
use crate::output::Output;
use crate::output::events::push_text_attributes;
use crate::output::{escape, progress, terminal};

/// Number of events that a dry run shows.
const SHOWN: usize = 5;

/// A summary of a file.
#[derive(Debug)]
pub(crate) struct FileSummary {
    name: String,
    /// The detected format.
    format: String,
    pub(crate) events: u64,
    bytes: u64,
    /// Whether any event was exported, and may have been erased since.
    pub(crate) has_exported: bool,
    /// The first events with their positions.
    first: Vec<(String, NewEvent)>,
    /// What a user may not expect.
    pub(crate) note: Option<String>,
    /// The same about lines that no earlier import has read.
    pub(crate) line_notes: Vec<String>,
    pub(crate) numberings: Vec<Numbering>,
}

/// Reads the rest of the file and fails if any of it is not a valid event. With `may_grow` the last
/// line may be incomplete: it is left for the next time.
pub(crate) fn check(mut reader: EventReader, may_grow: bool) -> CliResult<FileSummary> {
    let bar = progress::bytes_bar("check", reader.input.plain_length());
    let (mut events, mut bytes, mut first, mut unended) = (0, 0, Vec::new(), None);
    let mut has_exported = false;
    loop {
        let found = match reader.next_event() {
            Ok(Some(found)) => found,
            Ok(None) => {
                let is_new = events > 0 || reader.leaves_line();
                unended = reader.unended_note().filter(|_| may_grow && is_new);
                break;
            }
            Err(_) if may_grow && events > 0 && reader.is_cut => break,
            Err(failure) => {
                bar.finish_and_clear();
                return Err(failure);
            }
        };
        events += 1;
        has_exported |= reader.last_exported.is_some();
        bytes += event_bytes(&found.event) as u64;
        if events % 4096 == 0 {
            bar.set_position(reader.last_end);
        }
        if first.len() < SHOWN {
            first.push((reader.short_place(&found), found.event));
        }
    }
    bar.finish_and_clear();
    Ok(FileSummary {
        name: reader.input.name.to_string(),
        format: reader.format_description(),
        events,
        bytes,
        has_exported,
        first,
        note: reader.note(),
        line_notes: reader.line_notes().into_iter().chain(unended).collect(),
        numberings: reader.numberings().to_vec(),
    })
}

/// The same on a separate thread, so that signals are handled meanwhile.
pub(crate) async fn check_in_background(
    open: impl FnOnce() -> CliResult<EventReader> + Send + 'static,
    may_grow: bool,
) -> CliResult<FileSummary> {
    in_background(move || check(open()?, may_grow)).await
}

/// Runs a check that may wait for its input on a separate thread.
pub(crate) async fn in_background<T: Send + 'static>(
    check: impl FnOnce() -> CliResult<T> + Send + 'static,
) -> CliResult<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let work = move || {
        // After a signal nobody is waiting any more.
        let _ = sender.send(check());
    };
    let thread = std::thread::Builder::new().name("kimberlite-check".to_string());
    thread
        .spawn(work)
        .map_err(|e| Failure::failed(format!("cannot start a thread to check the file: {e}")))?;
    receiver.await.map_err(|_| Failure::failed("the thread that checks the file panicked"))?
}

impl FileSummary {
    /// Prints what would be written.
    pub(crate) fn print(&self, out: &mut Output) -> CliResult<()> {
        let (name, format) = (escape::text(&self.name), &self.format);
        let count = if self.events == 1 { "1 event" } else { &format!("{} events", self.events) };
        out.line(&format!("{name}: {format}; {count}, {} bytes", self.bytes))?;
        let width = self.first.iter().map(|(place, _)| place.len()).max().unwrap_or(0);
        for (place, event) in &self.first {
            let mut line = format!("  {place:width$}  ");
            escape::push_bytes(&mut line, &event.data);
            push_text_attributes(&mut line, &event.event_attributes());
            // The width of a tab is unknown.
            line = line.replace('\t', "  ");
            if out.is_terminal {
                line = terminal::truncate(&line, terminal::width());
            }
            out.line(&line)?;
        }
        if self.events > self.first.len() as u64 && !self.first.is_empty() {
            out.line("  …")?;
        }
        for note in self.note.iter().chain(&self.line_notes) {
            out.line(&escape::lines(note))?;
        }
        Ok(())
    }
}

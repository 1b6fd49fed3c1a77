//! Runs one batch of Python's `import_events` by the rules that it shares with the CLI. The SDK
//! calls this through ctypes, so it needs no interpreter and has no Python implementation.

use std::ffi::c_char;

use kimberlite_client::import::{ImportEvent, Importer, JsonLines, LineError, check_attributes};
use kimberlite_client::record::{FieldValue, put_field};
use kimberlite_client::{CallOptions, Client, Page, StreamId};
use kimberlite_wire::{CompletionKind, Error, ErrorCode, ErrorReason, EventBatch, NewEvent};

use crate::boundary::arguments::{OutParam, slice, text};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::queue::KmbQueue;
use crate::results::{KmbPage, page_pointer, record_pointer};
use crate::streams::packed_batch;

/// An import between two batches. `_transfers.py` declares the same fields.
#[repr(C)]
#[derive(Clone, Copy)]
struct ImportState {
    /// The offset of the next event.
    offset: u64,
    /// The stream's end. Events before it are compared instead of appended.
    end: u64,
    new_events: u64,
    skipped: u64,
    /// The index of the [`JsonLines`] that the first line has selected.
    first_line: u64,
    /// The number of earlier lines or events.
    number: u64,
    stream_id: u64,
    may_resume: u64,
    skips_erased: u64,
    /// Nonzero for the pass that only checks the source.
    is_check: u64,
    /// Nonzero if the lines are the records of documents.
    has_records: u64,
    /// Nonzero if each line is an event, even if it looks like an export.
    is_whole: u64,
}

/// Returns the events of a batch up to the first invalid one, for the hook `before_write`. The
/// source is as in [`kmb_python_v1_submit_import`], which reports that event.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_import_events(
    state: *const ImportState,
    name: *const c_char,
    name_len: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let page_out = OutParam::new("page_out", page_out)?;
        let source = (data, data_len, lens, count, attributes);
        let (batch, _) = Batch::read(state, text("name", name, name_len)?, source)?;
        let events = batch.events.iter().map(|imported| &imported.event);
        let events = (events.len() > 0).then(|| EventBatch::from_events(events)).transpose()?;
        page_out.write(page_pointer(Some(Page::of_batch(events.as_ref())?)).0);
        Ok(())
    })
}

/// Submits a batch: the lines of the file `name` in `data` if `count` is 0, and otherwise packed
/// events. The events before an invalid one are imported. The completion has a KmbRecord with the
/// first six fields of the next state. Unless `new_count` is 0, the `new_` arguments have a
/// replacement for each event of [`kmb_python_v1_import_events`].
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_submit_import(
    client: *mut KmbClient,
    queue: *mut KmbQueue,
    state: *const ImportState,
    name: *const c_char,
    name_len: usize,
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
    new_data: *const u8,
    new_data_len: usize,
    new_lens: *const u32,
    new_count: usize,
    new_attributes: u32,
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Invoke;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let source = (data, data_len, lens, count, attributes);
        let (mut batch, read) = Batch::read(state, text("name", name, name_len)?, source)?;
        if new_count > 0 {
            let events = packed_batch(new_data, new_data_len, new_lens, new_count, new_attributes)?;
            batch.replace_events(&Page::of_batch(Some(&events))?)?;
        }
        call.run(client::get(client)?, async move |client, call| {
            let result = batch.import(&client, &call).await?;
            read.map(|()| record_pointer(result))
        })
    })
}

fn explain(error: LineError) -> Error {
    Error::invalid(match error {
        LineError::Invalid(what) => format!(
            "it {what}. Each line must be a JSON value, or an object whose data is text, or whose \
             data_base64 is base64. Pass records='$' for JSON values of several lines"
        ),
        LineError::LosesAttributes(fields) => format!(
            "it resembles an exported event but is not one, and would lose its {}. An export has \
             no other fields, a numeric offset, strings as data and attributes, and RFC 3339 times \
             with an offset. Correct the line, import NewEvent objects, or pass records='$' to \
             store whole lines without attributes",
            fields.join(", ")
        ),
    })
}

struct Batch {
    state: ImportState,
    /// The file, unless the caller has passed events.
    name: Option<String>,
    events: Vec<ImportEvent>,
}

/// The arguments `data`, `data_len`, `lens`, `count` and `attributes`.
type Source = (*const u8, usize, *const u32, usize, u32);

fn events_of(page: &Page) -> impl Iterator<Item = NewEvent> {
    page.events_with_attributes().map(|(stored, attributes)| {
        let mut event = NewEvent::new(stored.data);
        event.event_type = attributes.event_type.map(str::to_string);
        event.subject = attributes.subject.map(str::to_string);
        event.event_id = attributes.event_id.map(str::to_string);
        event.metadata = attributes.metadata.map(str::to_string);
        event.time_ns = attributes.time_ns;
        event
    })
}

impl Batch {
    /// Returns the events before the first invalid one, and the error of that one.
    unsafe fn read(
        state: *const ImportState,
        name: &str,
        (data, data_len, lens, count, attributes): Source,
    ) -> Result<(Batch, Result<(), Error>), Error> {
        let name = (count == 0).then(|| name.to_string());
        // SAFETY: The SDK passes a whole state, and buffers of the given lengths.
        unsafe {
            let mut batch = Batch { state: state.read_unaligned(), name, events: Vec::new() };
            let read = if count == 0 {
                batch.read_lines(slice("data", data, data_len)?)
            } else {
                let events = packed_batch(data, data_len, lens, count, attributes)?;
                batch.read_events(&Page::of_batch(Some(&events))?)
            };
            Ok((batch, read))
        }
    }

    /// Each event keeps its exported identity, so that changing it cannot undo an erasure.
    fn replace_events(&mut self, replacements: &Page) -> Result<(), Error> {
        if replacements.lens().len() != self.events.len() {
            return Err(Error::invalid("an import needs one replacement for each event"));
        }
        let originals = std::mem::take(&mut self.events);
        for (original, mut event) in originals.into_iter().zip(events_of(replacements)) {
            check_attributes(&mut event, "after before_write, its")
                .map_err(|error| self.error_at(original.number, error))?;
            self.events.push(ImportEvent { event, ..original });
        }
        Ok(())
    }

    fn read_lines(&mut self, text: &[u8]) -> Result<(), Error> {
        use JsonLines::{DataAlone, Export, Other, Unknown};
        let kinds = [Unknown, Export, DataAlone, Other];
        let mut lines = kinds.get(self.state.first_line as usize).copied().unwrap_or_default();
        for line in text.split_inclusive(|b| *b == b'\n') {
            self.state.number += 1;
            if line.trim_ascii().is_empty() {
                continue;
            }
            let line = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")).unwrap_or(line);
            let event = match self.state.is_whole {
                0 => lines.event(line.to_vec(), &[]).map_err(explain),
                _ => Ok((NewEvent::new(line), None)),
            };
            let event =
                event.and_then(|(event, id)| ImportEvent::new(event, id, self.state.number));
            self.push(event)?;
        }
        self.state.first_line = lines as u64;
        Ok(())
    }

    fn read_events(&mut self, page: &Page) -> Result<(), Error> {
        for event in events_of(page) {
            self.push(ImportEvent::new(event, None, self.state.number))?;
            self.state.number += 1;
        }
        Ok(())
    }

    fn push(&mut self, event: Result<ImportEvent, Error>) -> Result<(), Error> {
        let event = event.and_then(|mut e| check_attributes(&mut e.event, "its").map(|()| e));
        self.events.push(event.map_err(|error| self.error_at(self.state.number, error))?);
        Ok(())
    }

    fn error_at(&self, number: u64, error: Error) -> Error {
        let detail = match &self.name {
            Some(name) if self.state.has_records != 0 => {
                format!("{name}, record {number}: {}", error.detail)
            }
            Some(name) => format!("{name}, line {number}: {}", error.detail),
            None => format!("event {number} of the source: {}", error.detail),
        };
        error.with_detail(detail)
    }

    async fn import(&mut self, client: &Client, call: &CallOptions) -> Result<Vec<u8>, Error> {
        let skips_erased = self.state.skips_erased != 0;
        let mut importer = Importer { skips_erased, ..Importer::default() };
        let mut done = 0;
        while done < self.events.len() {
            let count = match self.advance(client, &mut importer, done, call).await {
                Err(mut error) if error.reason() == ErrorReason::EventErased => {
                    error.detail += ". Pass skip_erased=True to import the other events";
                    return Err(self.error_at(error.value, error));
                }
                count => count?,
            };
            done += count;
            self.state.offset += count as u64;
        }
        let ImportState { offset, end, new_events, skipped, first_line, number, .. } = self.state;
        let mut record = Vec::new();
        for value in [offset, end, new_events, skipped + importer.skipped, first_line, number] {
            put_field(&mut record, "", FieldValue::Number(value))?;
        }
        Ok(record)
    }

    /// Checks, compares or appends events from the index `from` on, and returns how many.
    async fn advance(
        &mut self,
        client: &Client,
        importer: &mut Importer,
        from: usize,
        call: &CallOptions,
    ) -> Result<usize, Error> {
        let (ImportState { offset, end, .. }, events) = (self.state, &mut self.events[from..]);
        let stream = StreamId(self.state.stream_id);
        let known = end.saturating_sub(offset).min(events.len() as u64);
        if self.state.is_check != 0 {
            if !importer.skips_erased {
                importer.check(client, &events[known as usize..], call).await?;
            }
            return Ok(events.len());
        }
        if known > 0 {
            let page = client.read(stream, offset, known, 0, call).await?;
            let pairs = page.events_with_attributes().zip(&*events);
            let same = pairs.take_while(|((stored, a), event)| event.is_stored(stored.data, *a));
            let detail = format!(
                "the stream's event at offset {offset} differs from the source's: another client \
                 has appended or erased events, or the source has changed"
            );
            let differs = || Error::new(ErrorCode::OffsetMismatch, detail).with_value(end);
            return Some(same.count()).filter(|count| *count > 0).ok_or_else(differs);
        }
        match importer.append(client, (stream, offset), events, call).await {
            Ok(_) => {
                self.state.new_events += events.len() as u64;
                Ok(events.len())
            }
            // An append of an earlier, interrupted import may arrive late.
            Err(error)
                if error.code == ErrorCode::OffsetMismatch
                    && error.value > offset
                    && self.state.may_resume != 0 =>
            {
                self.state.end = error.value;
                Ok(0)
            }
            Err(error) => Err(error),
        }
    }
}

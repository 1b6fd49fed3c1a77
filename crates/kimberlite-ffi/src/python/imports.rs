//! Runs one batch of Python's `import_events` by the rules that it shares with the CLI. The SDK
//! calls this through ctypes, so it needs no interpreter and has no Python implementation.

use std::ffi::c_char;

use kimberlite_client::import::{ImportEvent, Importer, JsonLines, check_attributes};
use kimberlite_client::record::{FieldValue, put_field};
use kimberlite_client::{CallOptions, Client, Page, StreamId};
use kimberlite_wire::{CompletionKind, Error, ErrorCode, ErrorReason, NewEvent};

use crate::boundary::arguments::{slice, text};
use crate::boundary::boundary;
use crate::calls::{Call, KmbCallOptions};
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::objects::client::{self, KmbClient};
use crate::queue::KmbQueue;
use crate::results::record_pointer;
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
}

/// Submits a batch: the lines of the file `name` in `data` if `count` is 0, and otherwise packed
/// events. The events before an invalid one are imported. The completion has a KmbRecord with the
/// first six fields of the next state, and a warning that may be empty.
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
    call: *const KmbCallOptions,
    tag: u64,
    operation_out: *mut u64,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let kind = CompletionKind::Invoke;
        let call = Call::submitted(queue, kind, tag, operation_out)?.with_options(call)?;
        let name = (count == 0).then_some(text("name", name, name_len)?.to_string());
        let mut batch = Batch { state: state.read_unaligned(), name, events: Vec::new() };
        let read = match count {
            0 => batch.read_lines(slice("data", data, data_len)?),
            _ => {
                let events = packed_batch(data, data_len, lens, count, attributes)?;
                batch.read_events(&Page::of_batch(Some(&events))?)
            }
        };
        call.run(client::get(client)?, async move |client, call| {
            let result = batch.import(&client, &call).await?;
            read.map(|()| record_pointer(result))
        })
    })
}

struct Batch {
    state: ImportState,
    /// The file, unless the caller has passed events.
    name: Option<String>,
    events: Vec<ImportEvent>,
}

impl Batch {
    fn read_lines(&mut self, text: &[u8]) -> Result<(), Error> {
        use JsonLines::{DataAlone, Export, Other, Unknown};
        let kinds = [Unknown, Export, DataAlone, Other];
        let mut lines = kinds.get(self.state.first_line as usize).copied().unwrap_or_default();
        // Only the last line of a file has no line end, so this byte is the end mark of DOS.
        for line in text.strip_suffix(b"\x1a").unwrap_or(text).split_inclusive(|b| *b == b'\n') {
            self.state.number += 1;
            let line = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line);
            if line.trim_ascii().is_empty() {
                continue;
            }
            let line = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")).unwrap_or(line);
            let utf8 = str::from_utf8(line).map_err(|_| "is not UTF-8".to_string());
            let event = utf8.and_then(|_| lines.event(line.to_vec())).map_err(|what| {
                Error::invalid(format!(
                    "it {what}. Each line must be a JSON value, or an object whose data is text, \
                     or whose data_base64 is base64"
                ))
            });
            let event =
                event.and_then(|(event, id)| ImportEvent::new(event, id, self.state.number));
            self.push(event)?;
        }
        self.state.first_line = lines as u64;
        Ok(())
    }

    fn read_events(&mut self, page: &Page) -> Result<(), Error> {
        for (stored, attributes) in page.events_with_attributes() {
            let mut event = NewEvent::new(stored.data);
            event.event_type = attributes.event_type.map(str::to_string);
            event.subject = attributes.subject.map(str::to_string);
            event.event_id = attributes.event_id.map(str::to_string);
            event.metadata = attributes.metadata.map(str::to_string);
            event.time_ns = attributes.time_ns;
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

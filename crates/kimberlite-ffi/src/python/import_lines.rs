//! Turns the bytes of a file that Python imports into lines of JSON in UTF-8, with the decoder and
//! the record reader that the CLI uses. The SDK calls this through ctypes.

use std::ffi::c_char;

use kimberlite_client::import::{
    MAX_LINE_BYTES, RecordList, RecordPath, RecordReader, find_record_list,
};
use kimberlite_wire::text::{TextDecoder, TextEncoding};
use kimberlite_wire::{Error, ErrorCode};

use crate::boundary::arguments::{OutParam, null, slice, text};
use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;

/// Creates the reader of the file `name`. `records` is NULL, or the path of its records.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_lines_new(
    name: *const c_char,
    name_len: usize,
    records: *const c_char,
    records_len: usize,
    reader_out: *mut *mut LineReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let reader_out = OutParam::new("reader_out", reader_out)?;
        let mut reader = LineReader::new(text("name", name, name_len)?);
        if !records.is_null() {
            let path = RecordPath::parse(text("records", records, records_len)?);
            let path = path.map_err(|why| Error::invalid(format!("records is invalid: {why}")))?;
            reader.records = Some(RecordReader::new(path));
        }
        reader_out.write(Box::into_raw(Box::new(reader)));
        Ok(())
    })
}

/// Adds the file's next bytes; none mean its end. The outputs are the lines that are now complete,
/// which stay valid until the next call. After an error, they are the lines before it.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_lines_push(
    reader: *mut LineReader,
    data: *const u8,
    data_len: usize,
    lines_out: *mut *const u8,
    lines_len_out: *mut usize,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let lines_out = OutParam::new("lines_out", lines_out)?;
        let lines_len_out = OutParam::new("lines_len_out", lines_len_out)?;
        let reader = reader.as_mut().ok_or_else(|| null("reader"))?;
        let result = reader.push(slice("data", data, data_len)?);
        lines_out.write(reader.lines.as_ptr());
        lines_len_out.write(reader.lines.len());
        result
    })
}

/// Frees a reader, which must not be used afterwards.
#[unsafe(no_mangle)]
unsafe extern "C" fn kmb_python_v1_lines_free(
    reader: *mut LineReader,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        if !reader.is_null() {
            drop(Box::from_raw(reader));
        }
        Ok(())
    })
}

struct LineReader {
    name: String,
    decoder: TextDecoder,
    records: Option<RecordReader>,
    /// The decoded text that is not in `lines` yet.
    text: String,
    /// The result of the last call.
    lines: Vec<u8>,
    /// The number of the file's lines before `text`.
    lines_before: usize,
    has_documents: bool,
}

impl LineReader {
    fn new(name: &str) -> LineReader {
        LineReader {
            name: name.to_string(),
            decoder: TextDecoder::new(TextEncoding::UTF_8),
            records: None,
            text: String::new(),
            lines: Vec::new(),
            lines_before: 0,
            has_documents: false,
        }
    }

    fn push(&mut self, data: &[u8]) -> Result<(), Error> {
        self.lines.clear();
        let decoded = self.decoder.push(data, data.is_empty(), &mut self.text);
        let is_end = data.is_empty() && decoded.is_ok();
        // This byte is the end mark of DOS, unless more follows.
        let mut text = std::mem::take(&mut self.text);
        let available = text.strip_suffix('\x1a').unwrap_or(&text);
        let consumed = match self.records {
            Some(_) => self.split_records(available, is_end)?,
            None => self.split_lines(available, is_end)?,
        };
        text.drain(..consumed);
        self.text = text;
        decoded.map_err(|error| {
            self.lines_before += self.text.matches('\n').count();
            self.invalid(&format!("it {error}. Save the file as UTF-8"))
        })
    }

    /// Copies the complete lines, and returns their length.
    fn split_lines(&mut self, text: &str, is_end: bool) -> Result<usize, Error> {
        let mut consumed = 0;
        for line in text.split_inclusive('\n') {
            let is_complete = is_end || line.ends_with('\n');
            let is_too_long = line.len() as u64 > MAX_LINE_BYTES;
            if !is_complete && !is_too_long {
                break;
            }
            // Files that were concatenated may each start with a byte order mark.
            let json = line.strip_prefix('\u{feff}').unwrap_or(line);
            if let Some(list) = find_record_list(json.as_bytes(), !self.has_documents) {
                let is_only = text[consumed + line.len()..].trim_ascii().is_empty();
                if list.is_certain || is_too_long || is_only && is_end {
                    return Err(self.refuse(&list));
                }
                if is_only {
                    break;
                }
            }
            if is_too_long {
                let detail = format!(
                    "{}, line {} is longer than {MAX_LINE_BYTES} bytes, the limit for an event",
                    self.name,
                    self.lines_before + 1
                );
                return Err(Error::new(ErrorCode::LimitExceeded, detail).with_value(MAX_LINE_BYTES));
            }
            // An indented document has only a bracket in its first line.
            if !self.has_documents
                && matches!(json.trim_ascii(), "[" | "{")
                && let Some(list) = find_record_list(&text.as_bytes()[consumed..], true)
            {
                return Err(self.refuse(&list));
            }
            self.has_documents |= !json.trim_ascii().is_empty();
            self.lines.extend_from_slice(json.as_bytes());
            self.lines_before += 1;
            consumed += line.len();
        }
        Ok(consumed)
    }

    /// Writes each complete record as a line, and returns the length of `text`.
    fn split_records(&mut self, text: &str, is_end: bool) -> Result<usize, Error> {
        let mut rest = text.as_bytes();
        while let Some(records) = self.records.as_mut().filter(|_| is_end || !rest.is_empty()) {
            let before = rest;
            let result = records.read(&mut rest);
            let consumed = &before[..before.len() - rest.len()];
            self.lines_before += consumed.iter().filter(|byte| **byte == b'\n').count();
            if let Some(record) = result.map_err(|why| self.invalid(&why))? {
                self.lines.extend_from_slice(&record.json);
                self.lines.push(b'\n');
            } else if before.is_empty() {
                break;
            }
        }
        Ok(text.len())
    }

    fn refuse(&self, list: &RecordList) -> Error {
        self.invalid(&format!(
            "it is a list of records, which would become a single event. Pass records='{}' to \
             import each record, or records='$' to store it whole",
            list.path
        ))
    }

    fn invalid(&self, why: &str) -> Error {
        Error::invalid(format!("{}, line {}: {why}", self.name, self.lines_before + 1))
    }
}

//! Reads HL7 version 2 messages: each starts with an MSH segment, whatever the line ends are.

use kimberlite::{NewEvent, limit};

use super::file_event::FileEvent;
use super::hl7_batches::BatchCounter;
use super::line_list::LineList;
use super::text::PreparedInput;
use crate::failure::{CliResult, Failure};

/// The MLLP markers before and after a message.
const BLOCK_START: u8 = 0x0b;
const BLOCK_END: u8 = 0x1c;
/// Header and trailer segments of files and batches, which do not belong to a message.
const BATCH: [&[u8]; 4] = [b"FHS", b"BHS", b"BTS", b"FTS"];

/// Whether a text starts like a file of HL7 messages.
pub(crate) fn is_hl7(head: &[u8]) -> bool {
    let head = head.strip_prefix(&[BLOCK_START]).unwrap_or(head).trim_ascii_start();
    let is_first = [&b"MSH"[..], b"FHS", b"BHS"].iter().any(|name| head.starts_with(name));
    // The field separator is followed by four more punctuation characters.
    is_first && head.get(3..8).is_some_and(|marks| marks.iter().all(u8::is_ascii_punctuation))
}

/// Whether a line after a line feed begins a message, or ends a batch, and is not text.
fn begins_message(line: &[u8]) -> bool {
    let ends_batch = [b"BTS", b"FTS"].iter().any(|name| line.starts_with(*name));
    is_hl7(line) || ends_batch && line.get(3).is_none_or(u8::is_ascii_punctuation)
}

pub(super) const JOINED_HINT: &str =
    "start each message on a new line; `awk 1 *.hl7` joins files that lack a final line end";

/// Whether a message contains the start of another. `MSH` alone is also the name of a coding
/// system, so the delimiters must follow.
pub(super) fn has_second_header(message: &[u8]) -> bool {
    let Some((header, rest)) = message.split_at_checked(8) else { return false };
    is_hl7(header) && memchr::memmem::find(rest, header).is_some()
}

/// Combines segments into messages.
#[derive(Debug, Default)]
pub(crate) struct Hl7Messages {
    /// The MSH segment of the next message, which ended the last one.
    held: Option<Hl7Segment>,
    /// Whether the segments of the current message end with CR alone. Then a line feed is a part of
    /// a text, except before the next message.
    has_cr_ends: bool,
    /// What divides the last segment from the next line, if it may be a part of a text.
    text_break: Option<Vec<u8>>,
    joined: LineList,
    truncated: LineList,
    batches: BatchCounter,
    /// Whether the input ends within the last segment that was read.
    is_unended: bool,
}

#[derive(Debug)]
struct Hl7Segment {
    bytes: Vec<u8>,
    start: u64,
    text_end: u64,
    line: u64,
    /// What divides it from the text that it continues; `None` if it is a segment of its own.
    text_break: Option<Vec<u8>>,
    /// Whether an end-of-block marker follows.
    ends_block: bool,
}

impl Hl7Messages {
    /// The next message, with CR between its segments as the standard requires; `None` at the end.
    pub(crate) fn next(&mut self, input: &mut PreparedInput) -> CliResult<Option<FileEvent>> {
        let message = self.message(input)?;
        if let Some(found) = message.as_ref().filter(|found| has_second_header(&found.event.data)) {
            self.joined.push(found.line);
        }
        Ok(message)
    }

    /// Prepares for reading from the middle of the input.
    pub(super) fn resume(&mut self) {
        self.batches.resume();
    }

    /// Whether the input ends within the message that was returned last.
    pub(super) fn ends_within_message(&self) -> bool {
        self.is_unended && self.held.is_none()
    }

    /// Notes about messages that seem to be merged or truncated.
    pub(super) fn line_notes(&self, file: &str) -> Vec<String> {
        let joined = format!("an event with several MSH headers\n  {JOINED_HINT}");
        let truncated = "the file within a patient identifier, which may be truncated";
        let joined = self.joined.note(file, ["starts", "start"], &joined);
        let truncated = self.truncated.note(file, ["ends", "end"], truncated);
        let unclosed = "a batch without a BTS trailer, so messages may be missing";
        let unclosed = self.batches.unclosed.note(file, ["starts", "start"], unclosed);
        [joined, truncated, unclosed].into_iter().flatten().collect()
    }

    fn message(&mut self, input: &mut PreparedInput) -> CliResult<Option<FileEvent>> {
        let mut message: Option<FileEvent> = None;
        while let Some(segment) = self.segment(input)? {
            let is_own = segment.text_break.is_none();
            if is_own && BATCH.iter().any(|name| segment.bytes.starts_with(name)) {
                self.is_unended = false;
                let counted = self.batches.add_envelope(&segment.bytes, segment.line);
                counted.map_err(|what| wrong_count(input, &segment, &what))?;
                if message.is_some() {
                    break;
                }
                continue;
            }
            let begins = is_own && segment.bytes.starts_with(b"MSH");
            let ends_block = segment.ends_block;
            match &mut message {
                Some(found) if begins => {
                    found.end = segment.start;
                    self.held = Some(segment);
                    return Ok(message);
                }
                Some(found) => found.add(&segment, input)?,
                None if begins => {
                    self.batches.add_message();
                    message = Some(segment.into_event());
                }
                None if segment.bytes.is_empty() => {}
                None => return Err(without_message(input, &segment)),
            }
            if ends_block && message.is_some() {
                break;
            }
        }
        match &mut message {
            Some(found) => found.end = input.position,
            None => self.batches.close_batch(),
        }
        Ok(message)
    }

    /// The next non-empty segment, or the end of a block.
    fn segment(&mut self, input: &mut PreparedInput) -> CliResult<Option<Hl7Segment>> {
        if let Some(held) = self.held.take() {
            return Ok(Some(held));
        }
        loop {
            input.skip_mark()?;
            let (start, line) = (input.position, input.lines);
            let Some(read) = input.segment(limit::EVENT_BYTES)? else { return Ok(None) };
            let mut bytes = read.bytes;
            let text_end = start + bytes.len() as u64;
            let ends_block = bytes.last() == Some(&BLOCK_END);
            if ends_block {
                bytes.pop();
            }
            if bytes.first() == Some(&BLOCK_START) {
                bytes.remove(0);
            }
            self.is_unended = !read.is_ended && !ends_block && !bytes.trim_ascii().is_empty();
            if let [b'P', b'I', b'D', separator, fields @ ..] = bytes.as_slice()
                && self.is_unended
                && fields.split(|byte| byte == separator).count() <= 3
            {
                self.truncated.push(line);
            }
            let end_bytes = input.position - text_end;
            let is_lf = end_bytes == 1 && !input.last_was_cr;
            let text_break = self.text_break.take();
            if bytes.trim_ascii().is_empty() && !ends_block {
                let longer = |before: Vec<u8>| [&before, &bytes[..], b"\n"].concat();
                self.text_break = text_break.filter(|_| is_lf).map(longer);
                continue;
            }
            let text_break = text_break.filter(|_| !begins_message(&bytes));
            if text_break.is_none() && bytes.starts_with(b"MSH") {
                self.has_cr_ends = end_bytes == 1 && input.last_was_cr;
            }
            self.text_break = (self.has_cr_ends && is_lf).then(|| b"\n".to_vec());
            return Ok(Some(Hl7Segment { bytes, start, text_end, line, text_break, ends_block }));
        }
    }
}

impl Hl7Segment {
    fn into_event(self) -> FileEvent {
        let (start, text_end, line) = (self.start, self.text_end, self.line);
        FileEvent { event: NewEvent::new(self.bytes), start, text_end, end: text_end, line }
    }
}

impl FileEvent {
    fn add(&mut self, segment: &Hl7Segment, input: &PreparedInput) -> CliResult<()> {
        if segment.bytes.is_empty() {
            return Ok(());
        }
        self.event.data.extend_from_slice(segment.text_break.as_deref().unwrap_or(b"\r"));
        self.event.data.extend_from_slice(&segment.bytes);
        self.text_end = segment.text_end;
        if self.event.data.len() as u64 <= limit::EVENT_BYTES {
            return Ok(());
        }
        let (name, line, bound) = (&input.name, self.line + 1, limit::EVENT_BYTES);
        let message = format!("{name}, line {line}: the message is larger than {bound} bytes");
        Err(Failure::usage(message))
    }
}

fn wrong_count(input: &PreparedInput, trailer: &Hl7Segment, what: &str) -> Failure {
    Failure::usage(format!("{}, line {}: {what}", input.name, trailer.line + 1)).hint(
        "messages may be lost or merged, so request the file again; if only the count is wrong, \
         remove it",
    )
}

fn without_message(input: &PreparedInput, segment: &Hl7Segment) -> Failure {
    let message = format!(
        "{}, line {}: the segment does not belong to a message, because there is no MSH before it",
        input.name,
        segment.line + 1
    );
    Failure::usage(message).hint("specify the --format of the file")
}

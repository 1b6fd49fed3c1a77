//! A command as SDKs pass it: the fields of `KmbCommand` and of each `KmbCommandPart` as numbers,
//! without their sizes, and one buffer with all strings.

use kimberlite_wire::constant::{
    COMMAND_CONFIRM, COMMAND_HAS_FINGERPRINT, COMMAND_HAS_REQUEST_ID, PART_CREATE_STREAM,
    PART_EXPECT_VERSION, PART_HAS_SUBJECT, PART_RESET,
};
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::command::Command;
use super::part::{Part, Progress};
use crate::types::{StreamId, StreamRef};

/// How many numbers a command has before its parts.
pub const COMMAND_NUMBERS: usize = 9;
/// How many numbers each part has.
pub const PART_NUMBERS: usize = 16;

const COMMAND_FLAGS: u32 = 2 * COMMAND_CONFIRM - 1;
const PART_FLAGS: u32 = 2 * PART_RESET - 1;

/// The unread strings of a command.
struct Text<'a>(&'a [u8]);

impl<'a> Text<'a> {
    fn bytes(&mut self, name: &str, len: u64) -> Result<&'a [u8], Error> {
        let bytes = usize::try_from(len).ok().and_then(|len| self.0.split_off(..len));
        bytes.ok_or_else(|| Error::invalid(format!("{name}_len exceeds the rest of text")))
    }

    fn string(&mut self, name: &str, len: u64) -> Result<&'a str, Error> {
        std::str::from_utf8(self.bytes(name, len)?)
            .map_err(|_| Error::new(ErrorCode::InvalidUtf8, format!("{name} is not UTF-8")))
    }

    /// An empty string counts only with its flag, because zeroed fields mean that it is absent.
    fn optional(&mut self, name: &str, len: u64, is_given: bool) -> Result<Option<String>, Error> {
        let string = self.string(name, len)?;
        Ok((is_given || len > 0).then(|| string.to_owned()))
    }
}

fn known_flags(name: &str, flags: u64, known: u32) -> Result<u32, Error> {
    match flags & !u64::from(known) {
        0 => Ok(flags as u32),
        unknown => Err(Error::invalid(format!("{name}.flags has unknown bits, {unknown:#x}"))),
    }
}

fn data_class(number: u64) -> Result<DataClass, Error> {
    u8::try_from(number).ok().and_then(DataClass::from_number).ok_or_else(|| {
        let detail = format!("create_stream is {number}; use PHI 0, NonPHI 1 or Deidentified 2");
        Error::new(ErrorCode::InvalidDataClass, detail)
    })
}

/// Returns the set of attributes that the events of a packed command have.
pub fn packed_attributes(numbers: &[u64]) -> Result<u32, Error> {
    let attributes = numbers.get(2).and_then(|set| u32::try_from(*set).ok());
    attributes.ok_or_else(|| Error::invalid("command.attributes has unknown bits"))
}

impl Command {
    /// Reads a packed command.
    pub fn unpack(numbers: &[u64], text: &[u8]) -> Result<Command, Error> {
        let malformed = || Error::invalid("a packed command has the wrong number of fields");
        let (own, parts) = numbers.split_first_chunk::<COMMAND_NUMBERS>().ok_or_else(malformed)?;
        let (parts, []) = parts.as_chunks::<PART_NUMBERS>() else { return Err(malformed()) };
        let [flags, as_of, _attributes, request_id_len, fingerprint_len, rest @ ..] = *own;
        let [traceparent_len, conflicts, commit_position, reserved] = rest;
        if reserved != 0 {
            return Err(Error::invalid("command.reserved is not 0"));
        }
        let flags = known_flags("command", flags, COMMAND_FLAGS)?;
        let mut text = Text(text);
        let has_request_id = flags & COMMAND_HAS_REQUEST_ID != 0;
        let request_id = text.optional("request_id", request_id_len, has_request_id)?;
        let fingerprint = text.bytes("fingerprint", fingerprint_len)?;
        let has_fingerprint = flags & COMMAND_HAS_FINGERPRINT != 0 || fingerprint_len > 0;
        let parts = parts.iter().map(|part| unpack_part(part, &mut text));
        let parts = parts.collect::<Result<_, _>>()?;
        let traceparent = text.optional("traceparent", traceparent_len, false)?;
        if !text.0.is_empty() {
            return Err(Error::invalid("text is longer than the lengths of its strings"));
        }
        Ok(Command {
            flags,
            as_of,
            request_id,
            fingerprint: has_fingerprint.then(|| fingerprint.to_vec()),
            traceparent,
            conflicts,
            commit_position,
            parts,
        })
    }

    /// Writes the results of a step into the numbers that the command was unpacked from.
    pub fn update(&self, numbers: &mut [u64]) {
        let Some((own, parts)) = numbers.split_first_chunk_mut::<COMMAND_NUMBERS>() else { return };
        let [flags, .., conflicts, commit_position, _reserved] = own;
        *flags = self.flags.into();
        *conflicts = self.conflicts;
        *commit_position = self.commit_position;
        for (part, numbers) in self.parts.iter().zip(parts.as_chunks_mut::<PART_NUMBERS>().0) {
            numbers[0] = part.flags.into();
            numbers[8..].copy_from_slice(&[
                part.new_events,
                part.page_events,
                part.progress.resume_offset,
                part.progress.position,
                part.progress.event_count,
                part.progress.last_offset,
                part.progress.last_timestamp_ns,
                part.progress.version,
            ]);
        }
    }
}

fn unpack_part(numbers: &[u64; PART_NUMBERS], text: &mut Text<'_>) -> Result<Part, Error> {
    let [flags, stream_id, stream_name_len, subject_len, summary_types_len, rest @ ..] = *numbers;
    let [create_stream, max_attempts, expected_version, new_events, page_events, rest @ ..] = rest;
    let [resume_offset, position, event_count, last_offset, last_timestamp_ns, version] = rest;
    let flags = known_flags("parts", flags, PART_FLAGS)?;
    let stream = match (stream_id, text.string("stream_name", stream_name_len)?) {
        (0, name) => StreamRef::Name(name.to_owned()),
        (id, "") => StreamRef::Id(StreamId(id)),
        _ => return Err(Error::invalid("a part has a stream name, so its stream_id must be 0")),
    };
    let subject = text.optional("subject", subject_len, flags & PART_HAS_SUBJECT != 0)?;
    let summary_types = text.string("summary_types", summary_types_len)?;
    // Ignoring a value whose flag was forgotten would skip a safety check.
    let flagged = |name: &str, value: u64, flag: u32| {
        if flags & flag == 0 && value != 0 {
            return Err(Error::invalid(format!("a part's {name} is set without its flag")));
        }
        Ok((flags & flag != 0).then_some(value))
    };
    let create_stream = flagged("create_stream", create_stream, PART_CREATE_STREAM)?;
    Ok(Part {
        flags,
        stream,
        subject,
        summary_types: summary_types.split_terminator('\0').map(String::from).collect(),
        create_stream: create_stream.map(data_class).transpose()?,
        max_attempts,
        expected_version: flagged("expected_version", expected_version, PART_EXPECT_VERSION)?,
        new_events,
        page_events,
        progress: Progress {
            resume_offset,
            position,
            event_count,
            last_offset,
            last_timestamp_ns,
            version,
        },
    })
}

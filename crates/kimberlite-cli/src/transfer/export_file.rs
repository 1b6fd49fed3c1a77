//! Writes export files, and finds where to continue an interrupted one.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use kimberlite::core::export::push_event;
use kimberlite::{AsEvent, Attributes, Event, Page};
use kimberlite_log::os;

use super::{ExportFormat, MAX_LINE_BYTES, raw};
use crate::failure::{CliResult, Failure, exit};
use crate::output::cloud_events::CloudEventWriter;
use crate::output::{self, escape};
use crate::time;

/// How much is read at a time while searching the last line.
const STEP_BYTES: u64 = 64 << 10;
/// Size of the write buffer.
const BUFFER_BYTES: usize = 1 << 20;
/// Uncompressed size of each part of a compressed file: an interruption damages at most one part.
const MEMBER_BYTES: u64 = 16 << 20;
/// Starts the last member of a CloudEvent that follows skipped events. Imports ignore it.
const OFFSET_MEMBER: &str = ",\"kimberliteoffset\":\"";

/// The last complete event in a file.
#[derive(Default)]
pub(crate) struct LastEvent {
    /// Its offset and its bytes in the file.
    pub(crate) event: Option<(u64, Vec<u8>)>,
    /// Where to continue writing.
    pub(crate) end: u64,
    /// What follows there, if it may be discarded only as the beginning of the next event.
    pub(crate) rest: Vec<u8>,
}

/// Converts events to the format of an export.
pub(crate) struct ExportEncoder {
    pub(crate) format: ExportFormat,
    /// The source of CloudEvents.
    pub(crate) source: String,
    /// Only there are CloudEvents escaped, because that changes the bytes of their data.
    is_for_terminal: bool,
    cloud_events: CloudEventWriter,
    /// The offset that its CloudEvent must state, because counting lines would not find it.
    pub(crate) stated_offset: Option<u64>,
    /// Reused for every event.
    line: String,
}

impl ExportEncoder {
    pub(crate) fn new(format: ExportFormat, source: String, is_for_terminal: bool) -> Self {
        ExportEncoder {
            format,
            source,
            is_for_terminal,
            cloud_events: CloudEventWriter::default(),
            stated_offset: None,
            line: String::new(),
        }
    }

    /// Prepares to encode a file's last CloudEvent again, and returns its offset. `counted` has the
    /// offsets of the lines if no event was skipped. The file may contain the `known` line.
    pub(crate) fn resume(
        &mut self,
        mut file: &File,
        path: &Path,
        counted: RangeInclusive<u64>,
        known: (u64, &[u8]),
    ) -> CliResult<u64> {
        let failed = |e: io::Error| Failure::file(path, &e);
        file.rewind().map_err(failed)?;
        let text: Box<dyn Read> = match output::is_compressed(path) {
            true => Box::new(flate2::read::MultiGzDecoder::new(file)),
            false => Box::new(file),
        };
        let (last, mut skipped) = (*counted.end(), None);
        for (number, line) in counted.zip(BufReader::new(text).lines()) {
            let line = line.map_err(failed)?;
            self.stated_offset = stated_offset(&line);
            let is_known = skipped.is_none() && line.as_bytes() == known.1.trim_ascii_end();
            if let Some(offset) = self.stated_offset.or(is_known.then_some(known.0)) {
                skipped = Some(offset.checked_sub(number).ok_or_else(|| not_an_export(path))?);
            }
            if number < last {
                self.cloud_events.remember(&line).map_err(|e| e.during(path.display()))?;
            }
        }
        Ok(last.saturating_add(skipped.unwrap_or(0)))
    }

    pub(crate) fn has_earlier_ids(&self) -> bool {
        self.cloud_events.omits_times
    }

    /// Starts over with the ids that earlier releases generated. `false` if that changes nothing.
    pub(crate) fn use_earlier_ids(&mut self) -> bool {
        let changes = self.format == ExportFormat::CloudEvents && !self.cloud_events.omits_times;
        (self.cloud_events, self.stated_offset) = (CloudEventWriter::default(), None);
        self.cloud_events.omits_times = true;
        changes
    }

    /// Takes note of an exported event that cannot be encoded again.
    pub(crate) fn keep(&mut self, exported: &[u8]) -> CliResult<()> {
        if self.format != ExportFormat::CloudEvents {
            return Ok(());
        }
        self.cloud_events.remember(&String::from_utf8_lossy(exported))
    }

    /// Encodes the events of a page.
    pub(crate) fn encode(&mut self, page: Option<&Page>) -> CliResult<Vec<u8>> {
        let mut bytes = Vec::new();
        for (event, attributes) in page.into_iter().flat_map(Page::events_with_attributes) {
            self.push(&mut bytes, &event, &attributes)?;
        }
        Ok(bytes)
    }

    /// Appends an event.
    pub(crate) fn push(
        &mut self,
        out: &mut Vec<u8>,
        event: &Event<'_>,
        attributes: &Attributes<'_>,
    ) -> CliResult<()> {
        let line = &mut self.line;
        line.clear();
        match self.format {
            ExportFormat::Raw => {
                raw::push_event(out, event, attributes);
                return Ok(());
            }
            ExportFormat::Ndjson => push_event(line, event, attributes, None),
            ExportFormat::CloudEvents => {
                *line = self.cloud_events.line(event, attributes, None, &self.source)?;
                if self.stated_offset == Some(event.offset) {
                    line.pop();
                    line.push_str(&format!("{OFFSET_MEMBER}{}\"}}", event.offset));
                }
                if self.is_for_terminal {
                    *line = escape::json(line);
                }
            }
        }
        out.extend_from_slice(line.as_bytes());
        out.push(b'\n');
        Ok(())
    }
}

pub(super) fn stated_offset(line: &str) -> Option<u64> {
    line.strip_suffix("\"}")?.rsplit_once(OFFSET_MEMBER)?.1.parse().ok()
}

/// The commit time of an exported event. CloudEvents and the placeholders of raw files have none.
pub(crate) fn commit_time(format: ExportFormat, exported: &[u8]) -> Option<u64> {
    match format {
        ExportFormat::CloudEvents => None,
        ExportFormat::Raw => raw::timestamp_of(exported).filter(|time_ns| *time_ns > 0),
        ExportFormat::Ndjson => {
            let value: serde_json::Value = serde_json::from_slice(exported).ok()?;
            time::parse_since(value.get("timestamp")?.as_str()?).ok()
        }
    }
}

/// Finds the last complete event of a file that must start at one of the offsets `first`.
pub(crate) fn last_event(
    file: &mut File,
    path: &Path,
    format: ExportFormat,
    first: &RangeInclusive<u64>,
) -> CliResult<LastEvent> {
    match (format, output::is_compressed(path)) {
        (ExportFormat::Ndjson, false) => {
            let last = last_line(file, path)?;
            if last.event.is_some() {
                check_first(&head(file, path)?, path, first)?;
            }
            Ok(last)
        }
        (ExportFormat::CloudEvents, false) => last_cloud_event(file, path, *first.start()),
        (ExportFormat::Ndjson | ExportFormat::CloudEvents, true) => {
            last_compressed_line(file, path, format, first)
        }
        (ExportFormat::Raw, false) => last_record(file, path, first),
        (ExportFormat::Raw, true) => {
            let message =
                format!("{}: --resume cannot continue a compressed raw file", path.display());
            Err(Failure::usage(message).hint("start a new export, or use --format ndjson"))
        }
    }
}

/// Counts the events of a file that has only complete ones, and leaves it positioned at its end.
pub(crate) fn count_events(file: &mut File, path: &Path, format: ExportFormat) -> CliResult<u64> {
    let failed = |e: io::Error| Failure::file(path, &e);
    file.rewind().map_err(failed)?;
    let bytes: Box<dyn Read + '_> = match output::is_compressed(path) {
        true => Box::new(flate2::read::MultiGzDecoder::new(&*file)),
        false => Box::new(&*file),
    };
    let mut input = BufReader::with_capacity(BUFFER_BYTES, bytes);
    let mut count = 0;
    if format == ExportFormat::Raw {
        let name = path.display().to_string();
        let mut offset = raw::read_header(&mut input, &name)?.unwrap_or(0);
        while let raw::RawItem::Event { timestamp_ns, .. } =
            raw::read_next(&mut input, offset, &name)?
        {
            // The placeholder of an expired event has no time.
            count += u64::from(timestamp_ns > 0);
            offset += 1;
        }
    } else {
        while input.skip_until(b'\n').map_err(failed)? > 0 {
            count += 1;
        }
    }
    drop(input);
    file.seek(SeekFrom::End(0)).map_err(failed)?;
    Ok(count)
}

/// Searches backwards from the end for the last complete line.
fn last_line(file: &mut File, path: &Path) -> CliResult<LastEvent> {
    let failed = |e: io::Error| Failure::file(path, &e);
    let length = file.metadata().map_err(failed)?.len();
    let (mut start, mut tail) = (length, Vec::new());
    loop {
        let ends: Vec<usize> =
            (0..tail.len()).rev().filter(|at| tail[*at] == b'\n').take(2).collect();
        let whole_file = start == 0;
        let line = match (ends.as_slice(), whole_file) {
            ([end, before], _) => Some((before + 1, *end)),
            ([end], true) => Some((0, *end)),
            ([], true) if may_start_line(&tail, LINE_START) => return Ok(LastEvent::default()),
            ([], true) => return Err(not_an_export(path)),
            _ => None,
        };
        if let Some((begin, end)) = line {
            let bytes = tail[begin..=end].to_vec();
            let offset = offset_of(&bytes).filter(|_| may_start_line(&tail[end + 1..], LINE_START));
            let offset = offset.ok_or_else(|| not_an_export(path))?;
            let end = start + end as u64 + 1;
            return Ok(LastEvent { event: Some((offset, bytes)), end, rest: Vec::new() });
        }
        if tail.len() as u64 > 2 * MAX_LINE_BYTES {
            return Err(not_an_export(path));
        }
        // The step doubles, so that a long line is not read again and again.
        let step = (tail.len() as u64).max(STEP_BYTES).min(start);
        start -= step;
        let mut bytes = vec![0; usize::try_from(step).unwrap_or(0)];
        file.seek(SeekFrom::Start(start)).map_err(failed)?;
        file.read_exact(&mut bytes).map_err(failed)?;
        bytes.extend_from_slice(&tail);
        tail = bytes;
    }
}

/// Counts the lines, because CloudEvents have no offsets.
fn last_cloud_event(file: &mut File, path: &Path, first: u64) -> CliResult<LastEvent> {
    let lines = ExportLines::read(file, path, CLOUD_EVENT_START)?;
    let event = lines.count.checked_sub(1).map(|before| (first + before, lines.last));
    Ok(LastEvent { event, end: lines.bytes, rest: lines.rest })
}

/// Decompresses part after part: the last event is that of the last complete one.
fn last_compressed_line(
    file: &mut File,
    path: &Path,
    format: ExportFormat,
    first: &RangeInclusive<u64>,
) -> CliResult<LastEvent> {
    let failed = |e: io::Error| Failure::file(path, &e);
    let mut last = LastEvent::default();
    let has_offsets = format == ExportFormat::Ndjson;
    let (start, mut count) = (if has_offsets { LINE_START } else { CLOUD_EVENT_START }, 0);
    let mut input = BufReader::with_capacity(BUFFER_BYTES, file);
    while !input.fill_buf().map_err(failed)?.is_empty() {
        let part = flate2::bufread::GzDecoder::new(&mut input);
        let lines = ExportLines::read(part, path, start)?;
        if lines.is_truncated {
            return Ok(last);
        }
        if !lines.rest.is_empty() {
            return Err(not_an_export(path));
        }
        if lines.last.is_empty() {
            // An empty export, which is overwritten.
            continue;
        }
        if has_offsets && last.event.is_none() {
            check_first(&lines.first, path, first)?;
        }
        count += lines.count;
        let offset =
            if has_offsets { offset_of(&lines.last) } else { Some(first.start() + count - 1) };
        let offset = offset.ok_or_else(|| not_an_export(path))?;
        last.event = Some((offset, lines.last));
        last.end = input.stream_position().map_err(failed)?;
    }
    Ok(last)
}

/// The complete lines of a file, or of a part of a compressed one.
#[derive(Default)]
struct ExportLines {
    first: Vec<u8>,
    last: Vec<u8>,
    count: u64,
    bytes: u64,
    /// What follows the last of them.
    rest: Vec<u8>,
    /// Whether the compressed part has no end.
    is_truncated: bool,
}

impl ExportLines {
    /// Every line must have this start, because only lines of an export may be discarded.
    fn read(mut part: impl Read, path: &Path, start: &[u8]) -> CliResult<ExportLines> {
        let mut lines = ExportLines::default();
        let (mut line, mut buffer) = (Vec::new(), vec![0; BUFFER_BYTES]);
        loop {
            let count = match part.read(&mut buffer) {
                Ok(0) => return Ok(ExportLines { rest: line, ..lines }),
                Ok(count) => count,
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => {
                    return Ok(ExportLines { is_truncated: true, ..lines });
                }
                Err(e) if e.kind() == io::ErrorKind::InvalidInput => {
                    return Err(not_an_export(path));
                }
                Err(e) => return Err(Failure::file(path, &e)),
            };
            for piece in buffer[..count].split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if !may_start_line(&line, start) || line.len() as u64 > MAX_LINE_BYTES {
                    return Err(not_an_export(path));
                }
                if line.last() == Some(&b'\n') {
                    (lines.count, lines.bytes) = (lines.count + 1, lines.bytes + line.len() as u64);
                    lines.last = std::mem::take(&mut line);
                    if lines.first.is_empty() {
                        lines.first = lines.last.clone();
                    }
                }
            }
        }
    }
}

/// The start of each line of an export.
pub(super) const LINE_START: &[u8] = b"{\"offset\":";
/// The same for CloudEvents.
pub(super) const CLOUD_EVENT_START: &[u8] = b"{\"specversion\":";

/// Whether this may be a truncated line of an export: nothing else may be discarded.
fn may_start_line(bytes: &[u8], start: &[u8]) -> bool {
    bytes.iter().zip(start).all(|(byte, expected)| byte == expected)
}

/// The beginning of a file, long enough for the longest offset.
fn head(file: &mut File, path: &Path) -> CliResult<Vec<u8>> {
    const HEAD_BYTES: u64 = 40;
    let mut head = Vec::new();
    let read = file
        .seek(SeekFrom::Start(0))
        .and_then(|_| Read::take(&mut *file, HEAD_BYTES).read_to_end(&mut head));
    read.map_err(|e| Failure::file(path, &e))?;
    Ok(head)
}

/// A conflict if the file starts at another offset than the range: it would stay incomplete.
fn check_first(head: &[u8], path: &Path, first: &RangeInclusive<u64>) -> CliResult<()> {
    let offset = leading_offset(head).ok_or_else(|| not_an_export(path))?;
    if first.contains(&offset) {
        return Ok(());
    }
    let first = first.end();
    let message = format!("{} starts at offset {offset}, but the range at {first}", path.display());
    Err(Failure::new(exit::CONFLICT, message).hint("use the --from of the original export"))
}

/// Returns the offset at the start of an NDJSON line, without parsing the rest.
pub(super) fn leading_offset(line: &[u8]) -> Option<u64> {
    let rest = line.strip_prefix(LINE_START)?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    str::from_utf8(&rest[..digits]).ok()?.parse().ok()
}

fn offset_of(line: &[u8]) -> Option<u64> {
    let value: serde_json::Value = serde_json::from_slice(line).ok()?;
    value.get("offset")?.as_u64()
}

fn not_an_export(path: &Path) -> Failure {
    Failure::usage(format!("{}: its last line is not from an export", path.display()))
        .hint("choose another file, or specify its --format")
}

/// Reads the records up to the last complete one.
fn last_record(file: &mut File, path: &Path, from: &RangeInclusive<u64>) -> CliResult<LastEvent> {
    let name = path.display().to_string();
    let mut input = BufReader::with_capacity(BUFFER_BYTES, file);
    let Some(first) = raw::read_header(&mut input, &name)? else {
        return Ok(LastEvent::default());
    };
    if !from.contains(&first) {
        let from = from.start();
        let message = format!("{name} starts at offset {first}, but --from is {from}");
        return Err(Failure::new(exit::CONFLICT, message).hint(format!("use --from {first}")));
    }
    // Without an event the header is written again.
    let mut last = LastEvent::default();
    let (mut expected, mut end) = (first, raw::HEADER_BYTES);
    while let raw::RawItem::Event { offset, timestamp_ns, event } =
        raw::read_next(&mut input, expected, &name)?
    {
        let mut bytes = Vec::with_capacity(event.data.len() + 32);
        let record = Event { offset, timestamp_ns, data: &event.data };
        raw::push_event(&mut bytes, &record, &event.event_attributes());
        end += bytes.len() as u64;
        last.end = end;
        last.event = Some((offset, bytes));
        expected += 1;
    }
    Ok(last)
}

/// Writes events to a file, compressed if its name says so.
pub(crate) struct ExportFile {
    path: PathBuf,
    writer: ExportWriter,
}

enum ExportWriter {
    Plain(BufWriter<File>),
    /// The part being written, and its uncompressed size.
    Compressed(Option<GzEncoder<BufWriter<File>>>, u64),
}

impl ExportFile {
    pub(crate) fn new(file: File, path: &Path) -> ExportFile {
        let file = BufWriter::with_capacity(BUFFER_BYTES, file);
        let writer = match output::is_compressed(path) {
            true => ExportWriter::Compressed(Some(GzEncoder::new(file, Compression::default())), 0),
            false => ExportWriter::Plain(file),
        };
        ExportFile { path: path.to_path_buf(), writer }
    }

    /// Writes complete events.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> CliResult<()> {
        let written = match &mut self.writer {
            ExportWriter::Plain(file) => file.write_all(bytes),
            ExportWriter::Compressed(part, written) => write_compressed(part, written, bytes),
        };
        written.map_err(|e| output::failure(&self.path.display().to_string(), &e))
    }

    /// Writes everything to disk.
    pub(crate) fn finish(&mut self) -> CliResult<()> {
        let finished = match &mut self.writer {
            ExportWriter::Plain(file) => file.flush().and_then(|()| os::sync_all(file.get_ref())),
            ExportWriter::Compressed(part, _) => part.take().map_or(Ok(()), |part| {
                let mut file = part.finish()?;
                file.flush().and_then(|()| os::sync_all(file.get_ref()))
            }),
        };
        finished.map_err(|e| Failure::file(&self.path, &e))
    }
}

/// Writes to the current part, or to a new one if that is full.
fn write_compressed(
    part: &mut Option<GzEncoder<BufWriter<File>>>,
    written: &mut u64,
    bytes: &[u8],
) -> io::Result<()> {
    if *written >= MEMBER_BYTES
        && let Some(full) = part.take()
    {
        *part = Some(GzEncoder::new(full.finish()?, Compression::default()));
        *written = 0;
    }
    *written += bytes.len() as u64;
    part.as_mut().map_or(Ok(()), |part| part.write_all(bytes))
}

//! The command `kimberlite export`: writes a stream's events to a file and can resume after an
//! interruption.

mod resume;

use std::fs::File;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use kimberlite::{Client, ErrorCode, Offset, StreamId};

use self::resume::{Resumed, Selection};
use super::query::{check_destination, output_format};
use super::read::{Pages, checked_range, count_expired, first_retained};
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure, exit};
use crate::output::cloud_events::SourceOption;
use crate::output::progress;
use crate::output::{self, Output, add_hint, private_files};
use crate::rows::{ColumnarFile, Provenance, RowFormat};
use crate::signals::Signals;
use crate::transfer::export_file::{ExportEncoder, ExportFile, count_events};
use crate::transfer::{ExportFormat, export_parquet, raw};

/// Exports events to a file
///
/// Exports up to the current end of the stream. --resume continues an interrupted export after
/// checking the file's last complete event against the stream. The file is readable only by its
/// owner.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite export visits --output visits.ndjson
  kimberlite export visits --output visits.ndjson --resume
  kimberlite export visits --output visits.ndjson.gz
  kimberlite export visits --output visits.parquet
  kimberlite export visits --output for-spark.parquet --time-unit us
  kimberlite export visits --format raw | zstd >visits.raw.zst")]
#[command(group = clap::ArgGroup::new("to_file").args(["file", "output"]))]
pub(crate) struct Args {
    /// The stream's name
    stream: String,

    /// The same as --output FILE
    #[arg(value_name = "FILE", conflicts_with = "output")]
    file: Option<PathBuf>,

    /// The file, compressed if its name ends in .gz [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// The format of the file [default: parquet for FILE.parquet, otherwise ndjson]
    #[arg(short, long, value_enum)]
    format: Option<FileFormat>,

    /// The unit of a Parquet file's timestamps [default: ns]
    #[arg(long, value_enum, value_name = "UNIT")]
    time_unit: Option<export_parquet::TimeUnit>,

    /// Resumes an export to an existing file
    #[arg(long, requires = "to_file")]
    resume: bool,

    /// Resumes although the file contains events that have since been erased
    #[arg(long, requires = "resume")]
    keep_erased: bool,

    /// The offset of the first event
    #[arg(long, allow_negative_numbers = true, value_name = "OFFSET", default_value_t = 0)]
    from: u64,

    /// Skips events that expired before they were exported
    #[arg(long)]
    skip_expired: bool,

    /// The end offset (exclusive)
    #[arg(long, allow_negative_numbers = true, value_name = "OFFSET")]
    to: Option<u64>,

    #[command(flatten)]
    source: SourceOption,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// The file format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FileFormat {
    /// One JSON object per line, like `read --format ndjson`
    Ndjson,
    /// Binary records with checksums and an end marker; see docs/guides/import-export.md
    Raw,
    /// One CloudEvent in JSON per line
    #[value(name = "cloudevents")]
    CloudEvents,
    /// A compressed table for analysis; cannot be resumed or imported
    Parquet,
}

impl Args {
    /// `None` for standard output, which `-` also selects.
    fn path(&self) -> Option<&Path> {
        self.file.as_deref().or(self.output.as_deref()).filter(|path| path.as_os_str() != "-")
    }

    fn format(&self) -> FileFormat {
        self.format.unwrap_or(match output_format(None, self.path()) {
            RowFormat::Parquet => FileFormat::Parquet,
            _ => FileFormat::Ndjson,
        })
    }
}

/// Exports the events that are not in the file yet.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    args.source.check(args.format() == FileFormat::CloudEvents)?;
    if args.format() == FileFormat::Parquet {
        check_destination(RowFormat::Parquet, args.path())?;
        if args.resume {
            return Err(Failure::usage("--resume cannot continue a Parquet file")
                .hint("export newer events to another file with --from"));
        }
    } else if args.time_unit.is_some() {
        return Err(Failure::usage("--time-unit applies only to Parquet"));
    }
    let work = async |client: Client| export(args, &client, signals).await;
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn export(args: &Args, client: &Client, signals: &Signals) -> CliResult<()> {
    let provenance = Provenance::before_reading(client, args.format() == FileFormat::Parquet);
    let mut provenance = signals.interruptible(provenance).await?;
    let info = signals.interruptible(find_stream(client, &args.stream)).await?;
    let range = checked_range(args.from, args.to, info.next_offset, "--from")?;
    let first = signals.interruptible(first_retained(client, &info)).await?;
    let retained = first.clamp(range.start, range.end)..range.end;
    let from = range.start;
    let Args { skip_expired, keep_erased, .. } = *args;
    let events = Selection { client, info: &info, from, retained, skip_expired, keep_erased };
    let existing = args.path().map(|path| reopen(args, path)).transpose()?.flatten();
    if existing.is_none() {
        events.check_retained(from)?;
    }
    let is_open_ended = args.to.is_none_or(|to| to > info.next_offset);
    let format = match args.format() {
        FileFormat::Ndjson => ExportFormat::Ndjson,
        FileFormat::Raw => ExportFormat::Raw,
        FileFormat::CloudEvents => ExportFormat::CloudEvents,
        FileFormat::Parquet => {
            provenance.0.push(("kimberlite.stream".into(), info.name.clone()));
            let copied = copy_to_parquet(&events, &provenance, is_open_ended, args);
            return signals.interruptible(copied).await;
        }
    };
    let output = args.path();
    let source = args.source.of(args.connection.tenant()?, &info.name);
    let is_for_terminal = output.is_none() && std::io::stdout().is_terminal();
    let encoder = &mut ExportEncoder::new(format, source, is_for_terminal);
    let Some(path) = output else {
        let mut target = ExportTarget::Stdout(Output::stdout());
        let copied = copy(encoder, &events, None, is_open_ended, &mut target);
        return signals.interruptible(copied).await.map(drop);
    };
    let (resumed, mut file) = match existing {
        Some(mut file) => {
            (signals.interruptible(events.resume(encoder, &mut file, path)).await?, file)
        }
        None => (Resumed::default(), new_file(path)?),
    };
    let earlier = match resumed.next {
        None => 0,
        // Only the file shows which events had expired before they were exported.
        Some(_) if signals.interruptible(count_expired(client, &info)).await? > 0 => {
            count_events(&mut file, path, format)?
        }
        Some(next) => next.saturating_sub(from),
    };
    let mut target = ExportTarget::File(ExportFile::new(file, path));
    let copied = copy(encoder, &events, resumed.next, is_open_ended, &mut target);
    let done = signals.interruptible(copied).await;
    let flushed = target.finish();
    let added = done.map_err(|failure| add_hint(failure, "--resume continues from there"))?;
    flushed?;
    report(earlier + added, added + u64::from(resumed.completed_event))
}

fn report(count: u64, added: u64) -> CliResult<()> {
    let mut out = Output::stdout();
    out.line(&format!("exported: {count} events, {added} in this run"))?;
    out.flush()
}

/// The existing file to continue, if any.
fn reopen(args: &Args, path: &Path) -> CliResult<Option<File>> {
    if !args.resume {
        return Ok(None);
    }
    match File::options().read(true).write(true).open(path) {
        Ok(file) => Ok(Some(file)),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Failure::file(path, &e)),
    }
}

fn new_file(path: &Path) -> CliResult<File> {
    private_files::create(path).map_err(|e| match e.kind() {
        std::io::ErrorKind::AlreadyExists => {
            Failure::new(exit::CONFLICT, format!("{} already exists", path.display()))
                .hint("use --resume to continue it, or choose another file")
        }
        _ => Failure::file(path, &e),
    })
}

/// The destination of the events.
enum ExportTarget {
    Stdout(Output),
    File(ExportFile),
}

impl ExportTarget {
    fn write(&mut self, bytes: &[u8]) -> CliResult<()> {
        match self {
            ExportTarget::Stdout(out) => out.bytes(bytes),
            ExportTarget::File(file) => file.write(bytes),
        }
    }

    /// Writes everything to disk.
    fn finish(&mut self) -> CliResult<()> {
        match self {
            ExportTarget::Stdout(out) => out.flush(),
            ExportTarget::File(file) => file.finish(),
        }
    }
}

/// Continues after the events that the target has, which end at `next`. Returns how many it added.
async fn copy(
    encoder: &mut ExportEncoder,
    events: &Selection<'_>,
    next: Option<u64>,
    is_open_ended: bool,
    target: &mut ExportTarget,
) -> CliResult<u64> {
    let (client, stream, range) =
        (events.client, StreamId(events.info.stream_id), &events.retained);
    let expected = next.unwrap_or(events.from);
    let from = expected.max(range.start);
    encoder.stated_offset = (from > expected).then_some(from);
    let (is_raw, mut bytes) = (encoder.format == ExportFormat::Raw, Vec::new());
    if next.is_some() && from > expected {
        let last = from - 1;
        output::note(&format!("offsets {expected} to {last} expired before they were exported"));
    }
    if is_raw && next.is_none() {
        target.write(&raw::header(from))?;
    } else if is_raw {
        write_placeholders(target, expected..from)?;
    }
    let bar = progress::events_bar("export", range.end - range.start);
    bar.set_position(from - range.start);
    let mut pages = Pages::new(client, stream, from..range.end).skip_expired(events.skip_expired);
    let mut next = from;
    let mut added = 0;
    while let Some(page) = pages.next().await? {
        for (event, attributes) in
            page.events_with_attributes().take_while(|it| it.0.offset < range.end)
        {
            if event.offset > next && is_raw {
                write_placeholders(target, next..event.offset)?;
            } else if event.offset > next {
                encoder.stated_offset = Some(event.offset);
            }
            next = event.offset + 1;
            added += 1;
            bytes.clear();
            encoder.push(&mut bytes, &event, &attributes)?;
            target.write(&bytes)?;
        }
        bar.set_position(page.resume_offset() - range.start);
    }
    // An incomplete raw file must not get its end mark.
    if is_open_ended && let Err(failure) = check_stream_end(client, stream).await {
        return target.finish().and(Err(failure));
    }
    if is_raw {
        write_placeholders(target, next..range.end)?;
        bytes.clear();
        raw::push_end(&mut bytes, range.end);
        target.write(&bytes)?;
    }
    progress::end(&bar);
    target.finish().map(|()| added)
}

/// The offsets in a raw file are consecutive, so expired events get placeholders.
fn write_placeholders(target: &mut ExportTarget, offsets: std::ops::Range<u64>) -> CliResult<()> {
    let mut bytes = Vec::new();
    for offset in offsets {
        bytes.clear();
        raw::push_placeholder(&mut bytes, offset);
        target.write(&bytes)?;
    }
    Ok(())
}

/// An incomplete Parquet file is unreadable, so a failure leaves none.
async fn copy_to_parquet(
    events: &Selection<'_>,
    provenance: &Provenance,
    is_open_ended: bool,
    args: &Args,
) -> CliResult<()> {
    let Selection { client, info, retained: range, .. } = events;
    let (path, unit) = (args.path(), args.time_unit.unwrap_or_default());
    let (stream, count) = (StreamId(info.stream_id), range.end - range.start);
    let mut out = match path {
        Some(path) => Output::create(path)?,
        None => Output::stdout(),
    };
    let mut file = export_parquet::create(unit, provenance)?;
    let bar = progress::events_bar("export", count);
    let mut pages = Pages::new(client, stream, range.clone()).skip_expired(events.skip_expired);
    let mut added = 0;
    while let Some(page) = pages.next().await? {
        for (event, attributes) in
            page.events_with_attributes().take_while(|it| it.0.offset < range.end)
        {
            added += 1;
            file.push(&mut out, &export_parquet::row(&event, &attributes, unit)?)?;
        }
        bar.set_position(page.resume_offset() - range.start);
    }
    if is_open_ended {
        check_stream_end(client, stream).await?;
    }
    file.finish(&mut out)?;
    out.finish()?;
    progress::end(&bar);
    if path.is_some() { report(added, added) } else { Ok(()) }
}

/// Fails if the stream may have more events than the database shows. A read-only database whose log
/// ends at damage reports this in response to a read beyond the end of a stream.
async fn check_stream_end(client: &Client, stream: StreamId) -> CliResult<()> {
    match client.read(stream, Offset(i64::MAX as u64), 1).await {
        Err(error) if error.code != ErrorCode::OffsetOutOfRange => {
            Err(Failure::from(error).during("the export may be incomplete"))
        }
        _ => Ok(()),
    }
}

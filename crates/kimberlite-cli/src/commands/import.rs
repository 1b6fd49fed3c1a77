//! The command `kimberlite import`: appends a file's events to a stream exactly once, however often
//! it is interrupted.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use indicatif::ProgressBar;
use kimberlite::core::import::{ImportEvent, Importer};
use kimberlite::system_event_type::{ERASED, PLACEHOLDER};
use kimberlite::{AsEvent, CallOptions, Client, ErrorReason, Page, StreamId, limit};

use super::appender::{Appender, Class, open_stream};
use super::attribute_options::AttributeOptions;
use super::authorities::AuthorityCheck;
use super::read::{Pages, retained_event};
use super::streams::hex;
use super::views::find_view;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, add_hint, escape, note, progress};
use crate::signals::Signals;
use crate::transfer::batches::{check_erased, explain_erased, read_batch};
use crate::transfer::check::{FileSummary, check_in_background, in_background};
use crate::transfer::options::{FileOptions, shell_word};
use crate::transfer::progress_file::{ImportProgress, PrefixDigest};
use crate::transfer::reader::EventReader;
use crate::transfer::settings::{EventFileFormat, ReadSettings};
use crate::transfer::source::Source;
use crate::view_proposal::{EventShapes, ViewDefinition};

/// How often the progress is saved. Later appends are found in the stream.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Imports events from a file
///
/// The file is validated in full before anything is written. After an interruption, run the same
/// command to resume without duplicates or gaps. The import stops if another client appends to the
/// stream. Progress remains in FILE.progress afterwards, so a later run imports only data added to
/// the file since.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite import visits visits.ndjson --create phi
  kimberlite import visits patients.csv --dry-run
  kimberlite import visits visits.csv --subject-from 'patient/{PATIENT}'
  kimberlite import adt adt.hl7 --subject-from 'patient/{PID-3.4}/{PID-3}'
  kimberlite import bank statement.csv --skip-lines 4 --skip-footer 1
  kimberlite import trail cloudtrail.json.gz --records '$.Records[*]'
  kimberlite import visits visits.ndjson.gz
  zcat visits.ndjson.gz | kimberlite import visits -")]
pub(crate) struct Args {
    /// The stream's name
    stream: String,

    /// The file; - is standard input, which cannot be resumed
    file: PathBuf,

    /// The file format [default: detected from the name and first bytes, otherwise ndjson]
    #[arg(short, long, value_enum)]
    format: Option<FileFormat>,

    /// Creates the stream with this data class if it does not exist
    #[arg(long, value_enum, value_name = "CLASS")]
    create: Option<Class>,

    /// Saves a view with a typed column for each of the file's fields, unless it exists
    #[arg(long, value_name = "NAME", group = "nullable")]
    view: Option<String>,

    /// Records progress in this file instead of FILE.progress
    #[arg(long, value_name = "FILE")]
    progress: Option<PathBuf>,

    /// Maximum number of events per append
    #[arg(long, value_name = "COUNT", default_value_t = 5_000,
          value_parser = clap::value_parser!(u64).range(1..=limit::BATCH_EVENTS))]
    batch: u64,

    /// Imports an empty placeholder for each event that was exported from this database and then
    /// erased, instead of failing
    #[arg(long)]
    skip_erased: bool,

    /// The type of every event, such as visit.created
    #[arg(long = "type", value_name = "TYPE", help_heading = "Attributes")]
    event_type: Option<String>,

    /// The subject of every event; use a pseudonym such as patient/7, never a name
    #[arg(long, value_name = "SUBJECT", help_heading = "Attributes")]
    subject: Option<String>,

    #[command(flatten)]
    files: FileOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

impl Args {
    fn reading_options(&self) -> String {
        let format = self.format.and_then(|format| format.to_possible_value());
        let format =
            format.map_or(String::new(), |value| format!(" --format {}", value.get_name()));
        let mut options = format!("{format}{}", self.files);
        for (option, value) in [("type", &self.event_type), ("subject", &self.subject)] {
            options.extend(value.iter().map(|value| format!(" --{option} {}", shell_word(value))));
        }
        options.trim_start().to_string()
    }
}

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum FileFormat {
    /// One JSON value per line; exported lines are converted back to their events
    Ndjson,
    /// Each row, as a JSON object keyed by the column names in the first row
    Csv,
    /// Each HL7 version 2 message, which starts with MSH
    Hl7,
    /// Each non-empty line
    Lines,
    /// The output of `export --format raw`
    Raw,
    /// CloudEvents in JSON, one per line or in arrays; not detected automatically
    #[value(name = "cloudevents")]
    CloudEvents,
}

impl From<FileFormat> for EventFileFormat {
    fn from(format: FileFormat) -> EventFileFormat {
        match format {
            FileFormat::Ndjson => EventFileFormat::Exported,
            FileFormat::Csv => EventFileFormat::Csv,
            FileFormat::Hl7 => EventFileFormat::Hl7,
            FileFormat::Lines => EventFileFormat::Lines,
            FileFormat::Raw => EventFileFormat::Raw,
            FileFormat::CloudEvents => EventFileFormat::CloudEvents,
        }
    }
}

/// The file to import, and the progress of earlier runs.
struct ImportFile {
    source: Source,
    settings: ReadSettings,
    /// Where the progress is kept; `None` for input that cannot be read twice.
    path: Option<PathBuf>,
    progress: Option<ImportProgress>,
    /// The options that decide what the events are.
    options: String,
}

impl ImportFile {
    fn of(args: &Args) -> CliResult<ImportFile> {
        let source = Source::of(&args.file);
        let can_resume = matches!(source, Source::File(_)) && source.is_regular()?;
        if !can_resume && args.progress.is_some() {
            let message = "--progress is for files; standard input and pipes cannot be resumed";
            return Err(Failure::usage(message));
        }
        let path = args.progress.clone().unwrap_or_else(|| ImportProgress::path_for(&args.file));
        let progress = if can_resume { ImportProgress::load(&path)? } else { None };
        let constants =
            AttributeOptions::new(args.event_type.clone(), args.subject.clone()).template(None)?;
        let format = args.format.map(EventFileFormat::from);
        let settings = args.files.settings(format, EventFileFormat::Exported, constants);
        let options = args.reading_options();
        Ok(ImportFile { source, settings, path: can_resume.then_some(path), progress, options })
    }

    /// The view that `--view` asks for. It comes from the file, because reading the stream would be
    /// an access to every subject.
    async fn propose(&self, args: &Args, signals: &Signals) -> CliResult<Option<ViewDefinition>> {
        let Some(name) = &args.view else { return Ok(None) };
        if self.path.is_none() {
            return Err(Failure::usage("--view needs a file, which can be read twice")
                .hint("import without it, then run `kimberlite views propose`"));
        }
        let (source, settings) = (self.source.clone(), self.settings.clone());
        let read = move || {
            let (mut reader, mut shapes) =
                (EventReader::open(&source, &settings)?, EventShapes::new(settings.cells.clone()));
            loop {
                match reader.next() {
                    Ok(Some(ImportEvent { event, .. })) => {
                        shapes.add(&event.data, &event.event_attributes())
                    }
                    Err(failure) if !reader.is_cut || reader.last_place().is_none() => {
                        return Err(failure);
                    }
                    _ => return Ok(shapes),
                }
            }
        };
        let view = signals.interruptible(in_background(read)).await?.propose(name, &args.stream)?;
        view.notes.iter().for_each(|text| note(text));
        Ok(Some(view))
    }

    /// Checks everything that is still to be imported, so that a mistake leaves nothing behind.
    async fn check(&self, signals: &Signals) -> CliResult<FileSummary> {
        signals.interruptible(check_in_background(self.rest(), self.path.is_some())).await
    }

    /// Returns a function that opens the file after the events of earlier runs.
    fn rest(&self) -> impl FnOnce() -> CliResult<EventReader> + use<> {
        let (source, settings) = (self.source.clone(), self.settings.clone());
        let done = self.progress.clone();
        move || match done {
            Some(done) if done.events > 0 => {
                let (at, before) = (done.last_start, done.events - 1);
                let mut reader =
                    EventReader::open_at(&source, &settings, at, before, done.last_line)?;
                // Whether it is the imported one is checked later.
                let _ = reader.next();
                if done.finished {
                    reader.learn_line_ends(done.position);
                }
                Ok(reader)
            }
            _ => EventReader::open(&source, &settings),
        }
    }
}

/// Imports the events that are not in the stream yet.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let file = ImportFile::of(args)?;
    let view = file.propose(args, signals).await?;
    if args.files.dry_run {
        return print_summary(&file, &file.check(signals).await?, view.as_ref());
    }
    let is_regular = file.source.is_regular()?;
    let mut authorities = AuthorityCheck::new(&args.stream, &args.files.confirm_authority);
    let check = async |authorities: &mut AuthorityCheck<'_>| {
        let checked = file.check(signals).await?;
        // Before anything is written, because it cannot be corrected later.
        // A view gives numeric strings their type.
        if file.progress.is_none() && view.is_none() {
            checked.note.iter().for_each(|text| note(text));
        }
        checked.line_notes.iter().for_each(|text| note(text));
        authorities.add(&checked.numberings).map(|()| checked.has_exported)
    };
    let database =
        if args.create.is_some() { DatabaseMode::CreateIfMissing } else { DatabaseMode::MustExist };
    // A mistake in the file must not leave a new database behind. An existing stream is looked up
    // first, because checking the file may take long.
    let mut has_exported = false;
    if is_regular && database == DatabaseMode::CreateIfMissing {
        has_exported = check(&mut authorities).await?;
    }
    let work = async |client: Client| {
        if is_regular && database == DatabaseMode::MustExist {
            open_stream(&client, &args.stream, None).await?;
            has_exported = check(&mut authorities).await?;
        }
        if has_exported && !args.skip_erased {
            signals.interruptible(check_erased(&client, file.rest()()?)).await?;
        }
        import(args, &file, view.as_ref(), authorities, &client, signals).await
    };
    args.connection.with_client(database, signals, work).await
}

fn print_summary(
    file: &ImportFile,
    checked: &FileSummary,
    view: Option<&ViewDefinition>,
) -> CliResult<()> {
    let mut out = Output::stdout();
    if let Some(done) = file.progress.as_ref().filter(|done| done.events > 0) {
        out.line(&format!("{} events of it were imported before", done.events))?;
    }
    checked.print(&mut out)?;
    if let Some(view) = view {
        out.line(&escape::lines(&view.command()))?;
    }
    out.line("nothing was written")?;
    out.flush()
}

/// An existing view is kept, because somebody may have edited it.
async fn save_view(client: &Client, view: &ViewDefinition) -> CliResult<()> {
    let mut out = Output::stdout();
    match find_view(client, &view.name).await? {
        None => out.line(&view.save(client, false).await?)?,
        Some(old) if old.sql == view.sql && old.columns == view.columns => {}
        Some(old) => note(&format!(
            "view {:?} keeps its definition; --dry-run shows the one for this file",
            old.name
        )),
    }
    out.flush()
}

async fn import(
    args: &Args,
    file: &ImportFile,
    view: Option<&ViewDefinition>,
    mut authorities: AuthorityCheck<'_>,
    client: &Client,
    signals: &Signals,
) -> CliResult<()> {
    let mut import = if let Some(path) = &file.path {
        if let Some(progress) = &file.progress {
            // No stream is created if the file was imported into another database. Whether it was
            // another stream is checked later.
            let log_id = hex(&client.log_id());
            let tenant = args.connection.tenant()?;
            progress.check(&log_id, tenant, progress.stream_id, path)?;
            if args.create.is_some()
                && let Err(Failure::Error { code: exit::NOT_FOUND, .. }) =
                    open_stream(client, &args.stream, None).await
            {
                // The progress belongs to an existing stream.
                progress.check(&log_id, tenant, 0, path)?;
            }
        }
        let stream = authorities.open_stream(client, args.create).await?;
        signals.interruptible(resume(args, client, stream, file, path)).await?
    } else {
        // No stream is created either if the first event is invalid.
        let mut reader = EventReader::open(&file.source, &file.settings)?;
        let first = reader.next()?;
        authorities.add(reader.numberings())?;
        let stream = authorities.open_stream(client, args.create).await?;
        let base = client.stream_info(stream).await?.next_offset;
        let progress = progress_at(client, args, stream, base)?;
        Import { first, ..Import::new(args, client, stream, reader, None, progress) }
    };
    if let Some(view) = view {
        signals.interruptible(save_view(client, view)).await?;
    }
    if import.progress.finished {
        return import.report("was imported before");
    }
    let result = import.run(&mut authorities, signals).await;
    progress::end(&import.bar);
    import.progress.met_others = result.as_ref().is_err_and(|e| import.has_met_others(e));
    if let skipped @ 1.. = import.importer.skipped {
        note(&format!(
            "erased events were skipped, and became empty {PLACEHOLDER} events: {skipped}"
        ));
    }
    let saved = import.save();
    if let Err(failure) = result {
        saved?;
        return Err(import.explain(failure));
    }
    let is_old = import.events_before == Some(import.progress.events);
    import.report(if is_old { "was imported before" } else { "imported" })
}

fn progress_at(
    client: &Client,
    args: &Args,
    stream: StreamId,
    base: u64,
) -> CliResult<ImportProgress> {
    Ok(ImportProgress {
        log_id: hex(&client.log_id()),
        tenant_id: args.connection.tenant()?,
        stream_id: stream.0,
        base_offset: base,
        events: 0,
        position: 0,
        last_start: 0,
        last_line: None,
        finished: false,
        met_others: false,
        resume_offset: None,
        is_divided: false,
        options: None,
        digest: None,
        last_file_end: None,
    })
}

/// Determines how far earlier runs got, from their progress file and from the later events in the
/// stream.
async fn resume<'a>(
    args: &Args,
    client: &'a Client,
    stream: StreamId,
    file: &ImportFile,
    path: &Path,
) -> CliResult<Import<'a>> {
    let next_offset = client.stream_info(stream).await?.next_offset;
    let kept = Some(path.to_path_buf());
    let Some(progress) = file.progress.clone() else {
        let mut progress = progress_at(client, args, stream, next_offset)?;
        let reader = EventReader::open(&file.source, &file.settings)?;
        progress.position = reader.last_end;
        progress.save(path)?;
        let prefix = Some(PrefixDigest::open(&file.source, &file.settings)?);
        return Ok(Import { prefix, ..Import::new(args, client, stream, reader, kept, progress) });
    };
    let log_id = hex(&client.log_id());
    progress.check(&log_id, args.connection.tenant()?, stream.0, path)?;
    let reader = continued(client, stream, file, &progress, next_offset).await?;
    let Some(reader) = reader else {
        let reader = EventReader::open(&file.source, &file.settings)?;
        return Ok(Import::new(args, client, stream, reader, kept, progress));
    };
    let mut prefix = PrefixDigest::open(&file.source, &file.settings)?;
    if let Some(digest) = progress.digest.as_ref().filter(|_| progress.events > 0)
        && *digest != hex(&prefix.up_to(progress.position)?)
    {
        return Err(other_file(&reader, progress.options.as_deref(), &file.options));
    }
    let mut import = Import::new(args, client, stream, reader, kept, progress);
    import.prefix = Some(prefix);
    if import.progress.finished {
        // The file may have grown since then.
        import.progress.finished = false;
        import.events_before = Some(import.progress.events);
    }
    import.skip_appended(file, next_offset).await?;
    Ok(import)
}

/// A reader positioned after the imported events, after checking that file and stream are still the
/// same. `None` if an earlier version imported all of it in its own way.
async fn continued(
    client: &Client,
    stream: StreamId,
    file: &ImportFile,
    progress: &ImportProgress,
    next_offset: u64,
) -> CliResult<Option<EventReader>> {
    let done = progress.base_offset + progress.events;
    let name = file.source.name();
    if next_offset < done {
        let message = format!("the stream ends at offset {next_offset}, but it had {done} events");
        return Err(Failure::new(exit::CONFLICT, message).hint(
            "it may be an older copy; --progress FILE imports the file from its beginning, into \
             another stream",
        ));
    }
    if progress.events == 0 {
        return EventReader::open(&file.source, &file.settings).map(Some);
    }
    let (at, before) = (progress.last_start, progress.events - 1);
    let lines = progress.last_line;
    let mut reader = EventReader::open_at(&file.source, &file.settings, at, before, lines)?;
    // If it cannot be read now, it is not what was read before.
    let last = reader.next().unwrap_or_default();
    let page = unremoved_event(client, stream, done - 1).await?;
    // If it was the last line, its line end may have been added since.
    let ends = reader.last_text_end..=reader.last_end;
    let is_place = ends.contains(&progress.position);
    // A removed event cannot be compared, so its place in the file has to suffice.
    if is_place && ((page.is_none() && last.is_some()) || is_first_of(page.as_ref(), last.as_ref()))
    {
        if progress.finished {
            reader.learn_line_ends(progress.position);
        }
        return Ok(Some(reader));
    }
    if !is_place
        && let Some(earlier) = event_until(file, (at, before, lines), progress.position)?
        && is_first_of(page.as_ref(), Some(&earlier))
    {
        return Err(grown(&reader, earlier.number, done - 1));
    }
    let stored = page.as_ref().and_then(|page| page.event(0));
    if is_place && last.zip(stored).is_some_and(|(line, event)| has_data(&line.event.data, event)) {
        if progress.finished && reader.next()?.is_none() {
            return Ok(None);
        }
        let message = format!(
            "the stream has only the `data` of the lines of {name} that were imported so far, but \
             lines are now imported completely"
        );
        return Err(Failure::new(exit::CONFLICT, message)
            .hint("write the new lines to a separate file and import that"));
    }
    Err(other_file(&reader, progress.options.as_deref(), &file.options))
}

/// Whether the event is the `data` field of a line with other fields: early imports of version 0.1
/// stored only that.
fn has_data(line: &[u8], event: &[u8]) -> bool {
    let line: Option<serde_json::Value> = serde_json::from_slice(line).ok();
    let data = line.as_ref().and_then(|line| line.get("data")?.as_str());
    data.is_some_and(|data| data.as_bytes() == event)
}

/// A page with one event; `None` if that has expired or was erased.
async fn unremoved_event(
    client: &Client,
    stream: StreamId,
    offset: u64,
) -> CliResult<Option<Page>> {
    let page = retained_event(client, stream, offset).await?;
    Ok(page.filter(|page| {
        page.events_with_attributes().all(|(_, attributes)| attributes.event_type != Some(ERASED))
    }))
}

/// Whether both exist, and the page begins with this event of the file.
fn is_first_of(page: Option<&Page>, event: Option<&ImportEvent>) -> bool {
    let stored = page.and_then(|page| page.events_with_attributes().next());
    stored
        .zip(event)
        .is_some_and(|((stored, attributes), event)| event.is_stored(stored.data, attributes))
}

/// The error if the file does not yield the events that were imported. `before` are the options of
/// that time, if they are known.
fn other_file(reader: &EventReader, before: Option<&str>, options: &str) -> Failure {
    let name = &reader.input.name;
    if let Some(before) = before.filter(|before| *before != options) {
        let message = match before {
            "" => format!("{name} was imported without these options so far: {options}"),
            _ => format!("{name} was imported with different options: {before}"),
        };
        return Failure::new(exit::CONFLICT, message).hint(
            "use the same options to continue; to import all of it again, use another stream and \
             --progress FILE",
        );
    }
    let header = if reader.header_line().is_some() { ", below the column names," } else { "" };
    let options =
        if before.is_none() { "\n  if the options changed, use the old ones" } else { "" };
    let message = format!("{name} is not the file that was imported so far");
    Failure::new(exit::CONFLICT, message).hint(format!(
        "if it is a new file with an old name, --progress FILE imports all of it\n  if it was \
         edited, write the new events to a separate file{header} and import that{options}"
    ))
}

/// The event that a file yields if it ends at `end`, and that event does too. The event starts at a
/// position, after a number of events and of lines.
fn event_until(
    file: &ImportFile,
    (start, events, lines): (u64, u64, Option<u64>),
    end: u64,
) -> CliResult<Option<ImportEvent>> {
    let mut earlier = EventReader::open_at(&file.source, &file.settings, start, events, lines)?;
    earlier.input.end_at(end);
    let event = earlier.next().unwrap_or_default();
    Ok(event.filter(|_| earlier.last_end == end))
}

/// The error if the event at `offset` has only the beginning of the file's event `number`.
fn grown(reader: &EventReader, number: u64, offset: u64) -> Failure {
    let place = reader.place_at(number);
    let message = format!(
        "{place} has grown since it was imported, so the event at offset {offset} is incomplete"
    );
    let header = if reader.header_line().is_some() { ", below the column names," } else { "" };
    Failure::new(exit::CONFLICT, message).hint(format!(
        "erase or correct that event; then write this line and the later ones to a separate \
         file{header} and import that"
    ))
}

struct Import<'a> {
    reader: EventReader,
    appender: Appender<'a>,
    importer: Importer,
    client: &'a Client,
    stream: StreamId,
    batch: usize,
    progress: ImportProgress,
    /// The event that was read before the stream was created.
    first: Option<ImportEvent>,
    /// The number of events when an earlier run finished.
    events_before: Option<u64>,
    /// Whether a unique index has rejected the last batch.
    has_taken_value: bool,
    /// Where the progress is kept; `None` for standard input.
    path: Option<PathBuf>,
    prefix: Option<PrefixDigest>,
    saved: Instant,
    bar: ProgressBar,
}

impl<'a> Import<'a> {
    fn new(
        args: &Args,
        client: &'a Client,
        stream: StreamId,
        reader: EventReader,
        path: Option<PathBuf>,
        mut progress: ImportProgress,
    ) -> Import<'a> {
        progress.options = Some(args.reading_options());
        let expected = progress.next_offset();
        let bar = progress::bytes_bar("import", reader.input.plain_length());
        Import {
            reader,
            appender: Appender::new(client, stream, Some(expected)),
            importer: Importer { skips_erased: args.skip_erased, ..Importer::default() },
            client,
            stream,
            batch: usize::try_from(args.batch).unwrap_or(usize::MAX),
            progress,
            first: None,
            events_before: None,
            has_taken_value: false,
            path,
            prefix: None,
            saved: Instant::now(),
            bar,
        }
    }

    /// Skips events that an earlier run appended without saving the progress. Other events are a
    /// conflict: somebody else appended them. The run after a conflict skips them, too.
    async fn skip_appended(&mut self, file: &ImportFile, next_offset: u64) -> CliResult<()> {
        let from = self.progress.next_offset();
        let mut pages = Pages::new(self.client, self.stream, from..next_offset);
        // The file's next event, once another one was found in its place.
        let mut held: Option<ImportEvent> = None;
        while let Some(page) = pages.next().await? {
            for (event, attributes) in page.events_with_attributes() {
                if let Some(wanted) = &held {
                    if !wanted.is_stored(event.data, attributes) {
                        continue;
                    }
                    // Another import of the file may run, or somebody else has the same event.
                    let message = format!(
                        "the stream has the file's next event at offset {}, after other events",
                        event.offset
                    );
                    return Err(Failure::new(exit::CONFLICT, message).hint(self.remaining_hint()));
                }
                let Some(wanted) = self.reader.next()? else {
                    // The whole file is in the stream; the remaining events came later.
                    self.progress.finished = true;
                    return self.save();
                };
                if wanted.is_stored(event.data, attributes) {
                    self.advance(1);
                } else if let Some(earlier) = self.before_growth(file)?
                    && earlier.is_stored(event.data, attributes)
                {
                    return Err(grown(&self.reader, earlier.number, event.offset));
                } else if attributes.event_type == Some(ERASED) {
                    // Continuing could append the erased event again.
                    let message = format!(
                        "the event at offset {} was erased, and may have been the file's next",
                        event.offset
                    );
                    return Err(Failure::new(exit::CONFLICT, message).hint(self.remaining_hint()));
                } else if self.progress.met_others {
                    held = Some(wanted);
                } else {
                    let message = format!(
                        "another writer appended to the stream: its event at offset {} is not the \
                         file's next",
                        event.offset
                    );
                    self.progress.met_others = true;
                    self.save()?;
                    return Err(Failure::new(exit::CONFLICT, message).hint(self.again_hint()));
                }
            }
        }
        self.appender.expected = Some(next_offset);
        if held.is_some() {
            // After a kill the next run looks for the file's events from here.
            self.progress.resume_offset = Some(next_offset);
            (self.progress.is_divided, self.first) = (true, held);
            self.save()?;
        }
        Ok(())
    }

    /// The reader's last event as an interrupted run saw it, if the file ended within it then.
    fn before_growth(&self, file: &ImportFile) -> CliResult<Option<ImportEvent>> {
        let Import { reader, progress, .. } = self;
        let is_within = |end: &u64| (reader.last_start + 1..reader.last_text_end).contains(end);
        match progress.last_file_end.filter(is_within) {
            Some(end) => {
                event_until(file, (reader.last_start, progress.events, reader.last_line), end)
            }
            None => Ok(None),
        }
    }

    fn advance(&mut self, events: u64) {
        if let Some(offset) = self.progress.resume_offset.take() {
            self.progress.base_offset = offset - self.progress.events;
        }
        self.progress.events += events;
        self.progress.position = self.reader.last_end;
        self.progress.last_start = self.reader.last_start;
        self.progress.last_line = self.reader.last_line;
        self.bar.set_position(self.progress.position);
    }

    /// Appends until the end of the file. A signal stops it between appends.
    async fn run(
        &mut self,
        authorities: &mut AuthorityCheck<'_>,
        signals: &Signals,
    ) -> CliResult<()> {
        self.appender.appended_before = self.progress.events;
        loop {
            if let Some(signal) = signals.received() {
                return Err(Failure::Signal(signal));
            }
            let (mut events, end) = read_batch(&mut self.reader, self.first.take(), self.batch);
            if !events.is_empty() {
                authorities.admit(self.client, self.reader.numberings()).await?;
                if self.path.is_some() && self.reader.input.fill().is_ok_and(<[u8]>::is_empty) {
                    self.progress.last_file_end = Some(self.reader.last_end);
                    self.save()?;
                }
                let place = (self.stream, self.appender.expected.unwrap_or_default());
                let (core, call) = (self.client.as_core(), CallOptions::default());
                let result = self.importer.append(core, place, &mut events, &call).await;
                self.has_taken_value =
                    result.as_ref().is_err_and(|error| error.reason() == ErrorReason::ValueTaken);
                self.appender.record(explain_erased(result, &self.reader)?, events.len() as u64)?;
                self.advance(events.len() as u64);
            }
            end?;
            if events.is_empty() {
                if self.reader.input.may_pause {
                    // Nothing could be checked before.
                    self.reader.line_notes().iter().for_each(|text| note(text));
                }
                self.progress.finished = true;
                return Ok(());
            }
            if self.saved.elapsed() >= SAVE_INTERVAL {
                self.save()?;
            }
        }
    }

    fn save(&mut self) -> CliResult<()> {
        if let Some(prefix) = self.prefix.as_mut().filter(|_| self.progress.events > 0) {
            self.progress.digest = Some(hex(&prefix.up_to(self.progress.position)?));
        }
        self.saved = Instant::now();
        self.path.as_ref().map_or(Ok(()), |path| self.progress.save(path))
    }

    fn report(&self, what: &str) -> CliResult<()> {
        let (count, base) = (self.progress.events, self.progress.base_offset);
        let mut out = Output::stdout();
        match count {
            0 => out.line(&format!("{what}: 0 events"))?,
            count if self.progress.is_divided => {
                let last = base + count - 1;
                out.line(&format!("{what}: {count} events, the last at offset {last}"))?;
            }
            count => {
                let last = base + count - 1;
                out.line(&format!("{what}: {count} events, offsets {base} to {last}"))?;
            }
        }
        out.flush()
    }

    /// How the same command continues after other people's events.
    fn again_hint(&self) -> String {
        format!(
            "{} events of the file are in the stream; run the same command again to append the \
             rest after the other writer's events",
            self.progress.events
        )
    }

    /// What to do with the rest of the input if the same command cannot import it.
    fn remaining_hint(&self) -> String {
        let place = match self.progress.last_line {
            Some(line) => format!(", up to the one that begins in line {}", line + 1),
            None => String::new(),
        };
        let header = match self.reader.header_line() {
            Some(line) => format!(" below line {line}, the column names,"),
            None => String::new(),
        };
        match self.progress.events {
            0 => "import into a stream that has no other writers".to_string(),
            count => format!(
                "its first {count} events are in the stream{place}; write the others to a separate \
                 file{header} and import that into a stream that has no other writers"
            ),
        }
    }

    /// Whether the failure is an unexpected offset, which means that somebody else appended.
    fn has_met_others(&self, failure: &Failure) -> bool {
        failure.code() == exit::CONFLICT && !self.has_taken_value
    }

    /// Adds how to continue without duplicates or gaps.
    fn explain(&self, failure: Failure) -> Failure {
        if self.has_met_others(&failure) {
            let can_continue = self.path.is_some();
            return failure.during("another writer appended to the stream").hint(if can_continue {
                self.again_hint()
            } else {
                self.remaining_hint()
            });
        }
        match (&self.path, self.progress.events) {
            (Some(_), _) => add_hint(failure, "run the same command again to continue"),
            (None, 0) => failure,
            (None, count) => add_hint(
                failure,
                &format!(
                    "{count} events were imported before the error; import only the following ones"
                ),
            ),
        }
    }
}

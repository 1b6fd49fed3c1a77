//! The command `kimberlite append`: appends events from arguments, files or standard input.

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use kimberlite::{AsEvent, Client, NewEvent, limit};
use tokio::sync::mpsc;

use super::appender::{Appender, Class};
use super::attribute_options::{AttributeOptions, TIME_HELP, check_count};
use super::authorities::AuthorityCheck;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure};
use crate::output::{Output, note};
use crate::signals::Signals;
use crate::time;
use crate::transfer::attributes;
use crate::transfer::batches::check_erased;
use crate::transfer::check::check_in_background;
use crate::transfer::chunks::{self, Chunk};
use crate::transfer::mapping::MappedAttribute;
use crate::transfer::options::FileOptions;
use crate::transfer::reader::EventReader;
use crate::transfer::settings::{EventFileFormat, ReadSettings};
use crate::transfer::source::Source;

/// Size of one append: well below the limit, so that it meets its deadline on a slow disk.
const APPEND_BYTES: usize = 4 << 20;

/// Appends events
///
/// Reads events from the arguments, files or standard input. Each append is atomic, and durable
/// once reported. Files are validated in full before anything is written.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite append visits '{\"patient\": 7}' '{\"patient\": 9}'
  kimberlite append visits --type arrived --subject patient/7 '{\"room\": 7}'
  tail -f app.log | kimberlite append logs --create non-phi
  kimberlite append scans --format binary --file scan.png
  kimberlite append orders --expected-offset 41 '{\"order\": 17}'")]
#[command(mut_arg("time", |arg| {
    arg.value_name("TIME").help(TIME_HELP).help_heading("Attributes")
}))]
#[command(mut_arg("event_id", |arg| arg.conflicts_with("event_id_from")))]
#[command(mut_arg("metadata", |arg| arg.conflicts_with("metadata_from")))]
pub(crate) struct Args {
    /// The stream's name
    stream: String,

    /// The events to append. Without --file, reads standard input if none is given or the only one
    /// is -
    #[arg(value_name = "EVENT", allow_negative_numbers = true,
          conflicts_with_all = ["file", "format", "encoding", "separator", "number", "mappings",
                                "skip_lines", "skip_footer", "header", "no_header", "columns",
                                "records"])]
    events: Vec<String>,

    /// Treats - and file names as literal event data
    #[arg(long, requires = "events")]
    text: bool,

    /// Reads events from a file, or from standard input for -; may be repeated
    #[arg(short = 'F', long, value_name = "FILE")]
    file: Vec<PathBuf>,

    /// How to split the input into events [default: hl7 if it starts with MSH, ndjson if the file
    /// name indicates it, otherwise lines]
    #[arg(short, long, value_enum)]
    format: Option<InputFormat>,

    /// Appends only if this is the stream's next offset; later batches must follow contiguously
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    expected_offset: Option<u64>,

    /// Creates the stream with this data class if it does not exist
    #[arg(long, value_enum, value_name = "CLASS")]
    create: Option<Class>,

    /// Maximum number of events per append
    #[arg(long, value_name = "COUNT", default_value_t = 1_000,
          value_parser = clap::value_parser!(u64).range(1..=limit::BATCH_EVENTS))]
    batch: u64,

    /// Does not print what was appended
    #[arg(short, long)]
    quiet: bool,

    #[command(flatten)]
    attributes: AttributeOptions,

    #[command(flatten)]
    files: FileOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

impl Args {
    /// The value of `--time` if it is the events' time, and not the name of a field in a file.
    fn event_time(&self) -> Option<&str> {
        let is_time = |text: &&str| !self.events.is_empty() || time::has_date_and_time(text);
        self.files.time.as_deref().filter(is_time)
    }
}

/// What counts as one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum InputFormat {
    /// Each non-empty line, without its line ending; a line of spaces is an event
    Lines,
    /// Each line, which must be one JSON value; blank lines are skipped
    Ndjson,
    /// Each row, as a JSON object keyed by the column names in the first row
    Csv,
    /// Each HL7 version 2 message, which starts with MSH
    Hl7,
    /// Each file, or all of standard input, byte for byte
    Binary,
}

impl From<InputFormat> for EventFileFormat {
    fn from(format: InputFormat) -> EventFileFormat {
        match format {
            InputFormat::Lines => EventFileFormat::Lines,
            InputFormat::Ndjson => EventFileFormat::Json,
            InputFormat::Csv => EventFileFormat::Csv,
            InputFormat::Hl7 => EventFileFormat::Hl7,
            InputFormat::Binary => EventFileFormat::Whole,
        }
    }
}

/// Appends everything and reports the result.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let template = args.attributes.template(args.event_time())?;
    let input = EventInput::of(args, &template)?;
    // Before a stream or a database is created: whatever is written stays forever.
    let mut authorities = AuthorityCheck::new(&args.stream, &args.files.confirm_authority);
    let exports = input.check(args, &template, &mut authorities, signals).await?;
    if args.files.dry_run {
        return Ok(());
    }
    let database =
        if args.create.is_some() { DatabaseMode::CreateIfMissing } else { DatabaseMode::MustExist };
    let work = async |client: Client| {
        for (source, settings) in exports {
            let checked = check_erased(&client, EventReader::open(&source, &settings)?);
            signals.interruptible(checked).await?;
        }
        append(args, input, &template, authorities, &client, signals).await
    };
    args.connection.with_client(database, signals, work).await
}

async fn append(
    args: &Args,
    input: EventInput,
    template: &NewEvent,
    mut authorities: AuthorityCheck<'_>,
    client: &Client,
    signals: &Signals,
) -> CliResult<()> {
    let max_events = usize::try_from(args.batch).unwrap_or(usize::MAX);
    let mut batches =
        Batches { chunks: input.chunks(template, max_events)?, held: None, max_events };
    // If the first line is not an event, no stream is created.
    let mut first = match args.create.is_some() || template.event_id.is_some() {
        true => Some(signals.interruptible(batches.next()).await?),
        false => None,
    };
    if let (Some(_), Some(Some(batch))) = (&template.event_id, &first) {
        // Only the end of a pipe shows that it has a single event.
        check_count(template, batch.events.len() as u64)?;
        let more = signals.interruptible(batches.next()).await?;
        check_count(template, 1 + u64::from(more.is_some()))?;
    }
    if let Some(Some(batch)) = &first {
        authorities.add(&batch.numberings)?;
    }
    let stream = authorities.open_stream(client, args.create).await?;
    let mut appender = Appender::new(client, stream, args.expected_offset);
    let mut place = None;
    let result = loop {
        // A signal stops the command between appends, but not during one, so that the report is
        // correct.
        let next = match first.take() {
            Some(batch) => Ok(batch),
            None => signals.interruptible(batches.next()).await,
        };
        match next {
            Ok(None) => break Ok(()),
            Ok(Some(batch)) => {
                let append = async {
                    authorities.admit(client, &batch.numberings).await?;
                    appender.append(&batch.events).await
                };
                if let Err(failure) = append.await {
                    break Err(failure);
                }
                place = batch.place;
            }
            Err(failure) => break Err(failure),
        }
    };
    report(args, &appender, place, result)
}

/// Where the events come from.
enum EventInput {
    Arguments(Vec<String>),
    Files(Vec<Source>, Box<ReadSettings>),
}

impl EventInput {
    fn of(args: &Args, template: &NewEvent) -> CliResult<EventInput> {
        let format = args.format.map(EventFileFormat::from);
        let mut settings = args.files.settings(format, EventFileFormat::Lines, template.clone());
        if template.time_ns.is_some() && settings.mapping.maps(MappedAttribute::Time) {
            return Err(Failure::usage("--time and --time-from both set the time; use only one"));
        }
        settings.cells.time.take_if(|_| args.event_time().is_some());
        let is_stdin = !args.text && args.events == ["-"];
        if !args.events.is_empty() && !is_stdin {
            if !args.text {
                args.events.iter().try_for_each(|event| refuse_file_name(event))?;
            }
            return Ok(EventInput::Arguments(args.events.clone()));
        }
        let files = args.file.iter().map(|path| Source::of(path)).collect();
        let sources = if args.file.is_empty() { vec![Source::stdin()] } else { files };
        Ok(EventInput::Files(sources, Box::new(settings)))
    }

    /// Checks everything that can be read twice, so that a mistake leaves nothing behind. Returns
    /// the files that have exported events.
    async fn check(
        &self,
        args: &Args,
        template: &NewEvent,
        authorities: &mut AuthorityCheck<'_>,
        signals: &Signals,
    ) -> CliResult<Vec<(Source, ReadSettings)>> {
        let mut exports = Vec::new();
        let mut out = Output::stdout();
        let dry_run = args.files.dry_run;
        match self {
            EventInput::Arguments(events) => {
                check_count(template, events.len() as u64)?;
                if dry_run {
                    out.line(&format!("events from the arguments: {}", events.len()))?;
                }
            }
            EventInput::Files(sources, settings) => {
                let mut events = 0;
                for source in sources {
                    if !dry_run && !source.is_regular()? {
                        continue;
                    }
                    let name = source.name();
                    let file = (source.clone(), settings.clone());
                    let open = move || EventReader::open(&file.0, &file.1);
                    let checked = signals.interruptible(check_in_background(open, false)).await?;
                    authorities.add(&checked.numberings).map_err(|e| e.during(name))?;
                    exports.extend(
                        checked
                            .has_exported
                            .then(|| (source.clone(), ReadSettings::clone(settings))),
                    );
                    events += checked.events;
                    check_count(template, events)?;
                    if dry_run {
                        checked.print(&mut out)?;
                    } else {
                        checked.note.iter().chain(&checked.line_notes).for_each(|text| note(text));
                    }
                }
            }
        }
        if dry_run {
            out.line("nothing was written")?;
        }
        out.flush()?;
        Ok(exports)
    }

    /// The arguments as one chunk each, or the chunks of the reading thread.
    fn chunks(
        self,
        template: &NewEvent,
        max_events: usize,
    ) -> CliResult<mpsc::Receiver<CliResult<Chunk>>> {
        let events = match self {
            EventInput::Files(sources, settings) => {
                return chunks::start(sources, *settings, max_events);
            }
            EventInput::Arguments(events) => events,
        };
        let (sender, receiver) = mpsc::channel(events.len());
        for event in events {
            let mut chunk = Chunk::default();
            let mut event = NewEvent::new(event);
            attributes::set(&mut event, template.event_attributes());
            chunk.push(event);
            // The channel has capacity for all of them.
            let _ = sender.try_send(Ok(chunk));
        }
        Ok(receiver)
    }
}

/// The extensions of files that people append.
const FILE_EXTENSIONS: [&str; 15] = [
    "csv", "tsv", "json", "ndjson", "jsonl", "hl7", "txt", "log", "xml", "xlsx", "pdf", "zip",
    "gz", "zst", "parquet",
];

/// Rejects an event that is, or looks like, the name of a file: it would stay in the stream
/// forever, in place of the file's events.
pub(super) fn refuse_file_name(event: &str) -> CliResult<()> {
    // A plain word may happen to name a directory. `<(command)` names a pipe.
    let is_file = |name: &str| {
        let is_path = name.contains(std::path::is_separator);
        std::fs::metadata(name).is_ok_and(|about| is_path || !about.is_dir())
    };
    // As in `curl --data @FILE`.
    let name = event.strip_prefix('@').filter(|name| is_file(name)).unwrap_or(event);
    let what = if event == "-" {
        "is standard input, which must be the only argument"
    } else if is_file(name) {
        "is the name of a file"
    } else if resembles_file_name(event) {
        "looks like the name of a file, but there is no such file"
    } else {
        return Ok(());
    };
    Err(Failure::usage(format!("{event:?} {what}")).hint(format!(
        "--file {name} appends the content of a file; --text accepts the arguments as text"
    )))
}

fn resembles_file_name(text: &str) -> bool {
    let extension = Path::new(text).extension().map(|it| it.to_string_lossy().to_lowercase());
    extension.is_some_and(|extension| FILE_EXTENSIONS.contains(&extension.as_str()))
        && !text.contains(char::is_whitespace)
        && !text.contains("://")
}

/// Reports what was appended: on standard output, or on standard error if something failed.
fn report(
    args: &Args,
    appender: &Appender<'_>,
    place: Option<String>,
    result: CliResult<()>,
) -> CliResult<()> {
    let text = appender.summary();
    match result {
        Ok(()) if args.quiet => Ok(()),
        Ok(()) => {
            let mut out = Output::stdout();
            let printed = out.line(&text).and_then(|()| out.flush());
            // Otherwise the append might be mistaken for a failed one and repeated.
            printed.map_err(|e| e.during(format!("{text}, but this could not be printed")))
        }
        Err(failure) => {
            if appender.appended > 0 {
                note(&format!("before the error: {text}"));
            }
            // Repeating the same command would append these events again.
            if let (1.., Some(place)) = (appender.appended, place) {
                note(&format!("the last of them was {place}; append only what follows it"));
            }
            Err(failure)
        }
    }
}

/// Combines chunks of the input into batches for one append.
struct Batches {
    chunks: mpsc::Receiver<CliResult<Chunk>>,
    /// A chunk that did not fit into the last batch, or the error after it.
    held: Option<CliResult<Chunk>>,
    max_events: usize,
}

impl Batches {
    /// Waits for events and adds those that are already available; `None` at the end. Events before
    /// an error are returned first.
    async fn next(&mut self) -> CliResult<Option<Chunk>> {
        let first = match self.held.take() {
            Some(held) => Some(held),
            None => self.chunks.recv().await,
        };
        let Some(first) = first else { return Ok(None) };
        let mut batch = first?;
        while batch.bytes < APPEND_BYTES {
            match self.chunks.try_recv() {
                Ok(Ok(more)) if batch.events.len() + more.events.len() <= self.max_events => {
                    batch.append(more);
                }
                Ok(other) => {
                    self.held = Some(other);
                    break;
                }
                Err(_) => break,
            }
        }
        Ok(Some(batch))
    }
}

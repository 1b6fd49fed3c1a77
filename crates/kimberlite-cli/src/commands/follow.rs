//! The command `kimberlite follow`: shows the events of many streams in one order, also as a named
//! reader.

use clap::builder::NonEmptyStringValueParser;
use kimberlite::{CallOptions, Client, EventFilter, FROM_NOW, Page, Subscription};

use super::append::Class;
use super::filter_options::FilterOptions;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure};
use crate::output::cloud_events::default_source;
use crate::output::events::{EventFormat, EventWriter};
use crate::output::{self, Output};
use crate::signals::Signals;

/// Shows the events of all streams in one order, and waits for more
///
/// Streams that are created later join by themselves. It ends with Ctrl-C or after --limit events,
/// and reconnects after lost connections. With --reader the database keeps its place: events are
/// committed once they are written and flushed, so after a crash some may come twice.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite follow --from now
  kimberlite follow --prefix account- --type deposited --limit 10
  kimberlite follow --reader archive --format ndjson >>archive.ndjson")]
pub(crate) struct Args {
    /// The position whose events come first, or now for new events only. A --reader that exists
    /// continues at its own place
    #[arg(long, value_name = "POSITION", default_value = "0", allow_negative_numbers = true,
          value_parser = parse_from)]
    from: u64,

    /// Continues where the named reader stopped, and creates it if it is new. While it is open
    /// elsewhere, this waits for up to --timeout-ms
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    reader: Option<String>,

    /// Ends after this many events
    #[arg(short, long, value_name = "COUNT")]
    limit: Option<u64>,

    /// The output format; all but lines and raw also name the position, the stream and the writer
    #[arg(short, long, value_enum, default_value_t = EventFormat::Text)]
    format: EventFormat,

    /// Does not escape control characters in the data
    #[arg(long)]
    raw: bool,

    /// Only streams whose names begin so, in any case of ASCII letters
    #[arg(long, value_name = "TEXT", help_heading = "Filter",
          value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,

    /// Only streams of this data class; may be repeated for any of several
    #[arg(long, value_enum, help_heading = "Filter")]
    class: Vec<Class>,

    #[command(flatten)]
    filter: FilterOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

fn parse_from(text: &str) -> Result<u64, &'static str> {
    match text {
        "now" => Ok(FROM_NOW),
        _ => text.parse().ok().filter(|n| *n != FROM_NOW).ok_or("give a position from 0, or now"),
    }
}

/// Follows the streams. Closing the client releases a named reader, however this ends.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    if args.format == EventFormat::Json && args.limit.is_none() {
        return Err(Failure::usage("--format json needs --limit, or its array would never end")
            .hint("use --format ndjson"));
    }
    let filter = args.filter.filter()?.unwrap_or_default();
    let filter = filter.stream_prefix(args.prefix.clone().unwrap_or_default());
    let filter = args.class.iter().fold(filter, |filter, class| filter.data_class((*class).into()));
    let work = async |client: Client| {
        let subscription = signals.interruptible(open(args, filter, &client)).await?;
        follow(args, &subscription, signals).await
    };
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn open(args: &Args, filter: EventFilter, client: &Client) -> CliResult<Subscription> {
    let (core, options) = (client.as_core(), CallOptions::default());
    Ok(match &args.reader {
        Some(name) => core.reader(name, args.from, filter, &options).await?,
        None => core.follow(args.from, filter, &options).await?,
    })
}

async fn follow(args: &Args, subscription: &Subscription, signals: &Signals) -> CliResult<()> {
    let (mut out, tenant) = (Output::stdout(), args.connection.tenant()?);
    let mut writer = EventWriter::new(args.format, args.raw, String::new());
    let mut output_closed = std::pin::pin!(output::reader_closed());
    let mut left = args.limit.unwrap_or(u64::MAX);
    while left > 0 {
        // A signal ends it only here, so that the next run does not repeat what was written.
        let page: Option<Page> = tokio::select! {
            biased;
            signal = signals.wait() => return Err(Failure::Signal(signal)),
            () = &mut output_closed => return Err(Failure::OutputClosed),
            page = subscription.next(None) => page?,
        };
        let events = page.iter().flat_map(Page::events_with_sources);
        let mut written = None;
        for (event, attributes, origin) in events.take(left.try_into().unwrap_or(usize::MAX)) {
            if args.format == EventFormat::CloudEvents {
                writer.source = default_source(tenant, origin.stream);
            }
            writer.event(&mut out, &event, &attributes, Some(&origin))?;
            (written, left) = (Some(origin.next_place), left - 1);
        }
        out.flush()?;
        if let (Some(place), Some(_)) = (written, &args.reader) {
            output::sync_stdout()?;
            let committed = subscription.commit(place).await;
            committed.map_err(|e| Failure::from(e).during("the last events may come again"))?;
        }
    }
    writer.finish(&mut out)
}

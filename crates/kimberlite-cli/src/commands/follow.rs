//! The command `kimberlite follow`: shows the events of many streams in one order, also as a named
//! reader.

use clap::builder::NonEmptyStringValueParser;
use kimberlite::{Client, EventFilter, FROM_NOW, Page, Place, SubscribeOptions, Subscription};

use super::appender::Class;
use super::filter_options::FilterOptions;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::delivery::Delivery;
use crate::event_writer::{EventFormat, EventWriter};
use crate::failure::{CliResult, Failure};
use crate::output::cloud_events::default_source;
use crate::output::{self, Output};
use crate::signals::Signals;
use crate::time;

/// Shows the events of all streams in a single order, and waits for more
///
/// Includes new streams and reconnects automatically. Exits on Ctrl-C or after --limit events. With
/// --reader, progress is saved in the database once the events are on disk, on the terminal, or
/// read from the pipe, so some events may be repeated after a crash.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite follow --from now
  kimberlite follow --prefix account- --type deposited --limit 10
  kimberlite follow --reader archive --format ndjson >>archive.ndjson")]
pub(crate) struct Args {
    /// The starting position, or now for new events only. An existing --reader resumes where it
    /// stopped instead
    #[arg(long, value_name = "POSITION", default_value = "0", allow_negative_numbers = true,
          value_parser = parse_from)]
    from: u64,

    /// The exact timestamp of the last event that was processed. Fails if the database has lost
    /// that event, or if --from would skip a later one
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    last_timestamp: Option<u64>,

    /// Resumes this named reader, creating it if necessary. Waits up to --timeout-ms if another
    /// client has it open
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    reader: Option<String>,

    /// Exits after this many events
    #[arg(short = 'n', long, short_alias = 'l', value_name = "COUNT")]
    limit: Option<u64>,

    /// Skips expired events instead of failing
    #[arg(long)]
    skip_expired: bool,

    /// Lets a --reader continue without the passed events of streams or types that its filter or
    /// grants did not include then
    #[arg(long, requires = "reader")]
    accept_gap: bool,

    /// Also shows a notice when events are erased or expire. Erasures wait until a --reader has
    /// shown theirs
    #[arg(long)]
    removal_notices: bool,

    /// The output format; all except lines and raw include the position, stream and writer
    #[arg(short, long, value_enum, default_value_t = EventFormat::Text)]
    format: EventFormat,

    /// Does not escape control characters in the data
    #[arg(long)]
    raw: bool,

    /// Selects streams whose names start with this prefix, ignoring ASCII case
    #[arg(long, value_name = "TEXT", help_heading = "Filter",
          value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,

    /// Selects streams of this data class; repeat to match any of several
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
        _ => text.parse().ok().filter(|n| *n != FROM_NOW).ok_or("use a position from 0, or now"),
    }
}

/// Follows the streams. Closing the client releases a named reader, however this ends.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    args.format.check(match (args.limit, &args.reader) {
        (None, _) => Some("needs --limit, or its output would never end"),
        // The reader would commit events that have not been written yet.
        (_, Some(_)) if args.format != EventFormat::Json => Some("cannot be used with --reader"),
        _ => None,
    })?;
    let delivery = args.reader.as_ref().map(|_| Delivery::of_stdout()).transpose()?;
    if matches!(delivery, Some(Delivery::Unknown)) && args.limit.is_none() {
        return Err(Failure::usage("--reader cannot tell which events are read from this output")
            .hint("redirect it to a file, or commit a fixed number of events with --limit"));
    }
    let filter = args.filter.filter()?.unwrap_or_default();
    let filter = args.prefix.iter().fold(filter, EventFilter::stream_prefix);
    let filter = args.class.iter().fold(filter, |filter, class| filter.data_class((*class).into()));
    let work = async |client: Client| {
        let provenance = signals.interruptible(args.format.provenance(&client)).await?;
        let writer = EventWriter::new(args.format, args.raw, String::new(), true, provenance);
        let subscription = signals.interruptible(open(args, filter, &client)).await?;
        follow(args, &subscription, writer, delivery.as_ref(), signals).await
    };
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn open(args: &Args, filter: EventFilter, client: &Client) -> CliResult<Subscription> {
    let options = match &args.reader {
        Some(name) => SubscribeOptions::reader(name, args.from),
        None => SubscribeOptions::all_streams(args.from),
    };
    let options = options.last_timestamp_ns(args.last_timestamp.unwrap_or(0));
    let options = options.removal_notices(args.removal_notices).accept_gap(args.accept_gap);
    Ok(client.subscribe_with(options.filter(filter).skip_expired(args.skip_expired)).await?)
}

/// `delivery` is set for a named reader.
async fn follow(
    args: &Args,
    subscription: &Subscription,
    writer: EventWriter,
    delivery: Option<&Delivery>,
    signals: &Signals,
) -> CliResult<()> {
    let mut printer = Printer {
        writer,
        out: Output::stdout(),
        cloud_events_tenant: (args.format == EventFormat::CloudEvents)
            .then_some(args.connection.tenant()?),
        left: args.limit.unwrap_or(u64::MAX),
        delivery,
        delivered: None,
    };
    let mut output_closed = std::pin::pin!(output::reader_closed());
    while printer.left > 0 {
        let page: Option<Page> = tokio::select! {
            biased;
            signal = signals.wait() => return Err(Failure::Signal(signal)),
            () = &mut output_closed => return Err(Failure::OutputClosed),
            page = subscription.next(None) => page?,
        };
        let Some(page) = page else { continue };
        let printed = printer.print(&page, signals).await;
        // Commit even after a signal or a closed pipe, so that the next run repeats nothing.
        if let Some(place) = printer.delivered.take() {
            let committed = subscription.commit(place).await;
            committed.map_err(|e| Failure::from(e).during("the last events may be redelivered"))?;
        }
        printed?;
    }
    printer.writer.finish(&mut printer.out)
}

/// Prints pages, and tracks how far a named reader may commit.
struct Printer<'a> {
    writer: EventWriter,
    out: Output,
    /// Set if each event needs the default source of its stream.
    cloud_events_tenant: Option<u64>,
    /// How many more events to print.
    left: u64,
    delivery: Option<&'a Delivery>,
    /// The place after the last delivered event, unless it is committed.
    delivered: Option<Place>,
}

impl Printer<'_> {
    async fn print(&mut self, page: &Page, signals: &Signals) -> CliResult<()> {
        let count = self.left.try_into().unwrap_or(usize::MAX);
        let mut events = page.events_with_sources().take(count).peekable();
        while let Some((event, attributes, origin)) = events.next() {
            if let Some(tenant) = self.cloud_events_tenant {
                self.writer.source = default_source(tenant, origin.stream);
            }
            self.writer.event(&mut self.out, &event, &attributes, Some(&origin))?;
            self.left -= 1;
            if events.peek().is_some() && !self.delivery.is_some_and(Delivery::is_per_event) {
                continue;
            }
            self.writer.flush(&mut self.out)?;
            if let Some(delivery) = self.delivery {
                delivery.wait(signals).await?;
                self.delivered = Some(origin.next_place);
            }
        }
        Ok(())
    }
}

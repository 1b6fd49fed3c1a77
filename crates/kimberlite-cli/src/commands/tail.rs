//! The command `kimberlite tail`: shows the last events of a stream and follows it.

use kimberlite::{Client, Offset, StreamId};

use super::read::{Pages, offset_at};
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure};
use crate::output::cloud_events::SourceOption;
use crate::output::events::{EventFormat, EventWriter};
use crate::output::{self, Output};
use crate::signals::Signals;
use crate::time;

/// Shows the last events of a stream
///
/// With -f it continues with every new event until Ctrl-C, and reconnects after lost connections.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite tail visits
  kimberlite tail visits --since 2h
  kimberlite tail -f visits -n 0 --format ndjson | jq .")]
pub(crate) struct Args {
    /// The stream's name
    stream: String,

    /// Shows new events until Ctrl-C
    #[arg(short = 'f', long)]
    follow: bool,

    /// Number of last events to show first
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 10)]
    lines: u64,

    /// Shows the events since this time instead: RFC 3339, Unix seconds, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = time::parse_since, conflicts_with = "lines")]
    since: Option<u64>,

    /// The output format
    #[arg(long, value_enum, default_value_t = EventFormat::Text)]
    format: EventFormat,

    /// Does not escape control characters in the data
    #[arg(long)]
    raw: bool,

    #[command(flatten)]
    source: SourceOption,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Shows the last events and follows the stream.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    if args.follow && args.format == EventFormat::Json {
        return Err(Failure::usage("--format json cannot be used with -f, which never ends")
            .hint("use --format ndjson"));
    }
    args.source.check(args.format == EventFormat::CloudEvents)?;
    let work = async |client: Client| signals.interruptible(tail(args, &client)).await;
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn tail(args: &Args, client: &Client) -> CliResult<()> {
    let info = find_stream(client, &args.stream).await?;
    let id = StreamId(info.stream_id);
    let first = match args.since {
        Some(since) => offset_at(client, &info, since).await?,
        None => info.next_offset.saturating_sub(args.lines),
    };
    let mut out = Output::stdout();
    let source = args.source.of(args.connection.tenant()?, &info.name);
    let mut writer = EventWriter::new(args.format, args.raw, source);
    if !args.follow {
        let mut pages = Pages::new(client, id, first..info.next_offset);
        while let Some(page) = pages.next().await? {
            writer.page(&mut out, &page)?;
        }
        return writer.finish(&mut out);
    }
    let subscription = client.subscribe(id, Offset(first)).await?;
    let follow = async {
        loop {
            let Some(page) = subscription.next(None).await? else { continue };
            writer.page(&mut out, &page)?;
            out.flush()?;
        }
    };
    tokio::select! {
        outcome = follow => outcome,
        () = output::reader_closed() => Err(Failure::OutputClosed),
    }
}

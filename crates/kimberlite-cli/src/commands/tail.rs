//! The command `kimberlite tail`: shows the last events of a stream and follows it.

use kimberlite::{Client, EventFilter, StreamId, StreamInfo, SubscribeOptions, Value};

use super::filter_options::FilterOptions;
use super::read::{Pages, expired_end, first_retained, offset_at, print, table_name};
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::event_writer::{EventFormat, EventWriter};
use crate::failure::{CliResult, Failure};
use crate::output::cloud_events::SourceOption;
use crate::output::{self, Output};
use crate::rows::integer;
use crate::signals::Signals;
use crate::time;

/// Shows the last events of a stream
///
/// With -f, also shows new events until Ctrl-C, and reconnects automatically.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite tail visits
  kimberlite tail visits --since 2h
  kimberlite tail visits --subject patient/7 -n 3
  kimberlite tail -f visits -n 0 --format ndjson | jq .")]
pub(crate) struct Args {
    /// The stream's name
    stream: String,

    /// Shows new events until Ctrl-C
    #[arg(short = 'f', long)]
    follow: bool,

    /// Number of recent events to show; -f then continues without a limit
    #[arg(short = 'n', long, short_alias = 'l', value_name = "COUNT", default_value_t = 10)]
    limit: u64,

    /// Shows the events since this time instead: RFC 3339, Unix seconds, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = time::parse_since, conflicts_with = "limit")]
    since: Option<u64>,

    /// Skips events that expire while the command runs, instead of failing
    #[arg(long)]
    skip_expired: bool,

    /// The output format
    #[arg(long, value_enum, default_value_t = EventFormat::Text)]
    format: EventFormat,

    /// Does not escape control characters in the data
    #[arg(long)]
    raw: bool,

    #[command(flatten)]
    source: SourceOption,

    #[command(flatten)]
    filter: FilterOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Shows the last events and follows the stream.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    args.format.check(args.follow.then_some("cannot be used with -f, which never ends"))?;
    args.source.check(args.format == EventFormat::CloudEvents)?;
    let filter = args.filter.filter()?;
    let work = async |client: Client| signals.interruptible(tail(args, filter, &client)).await;
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn tail(args: &Args, filter: Option<EventFilter>, client: &Client) -> CliResult<()> {
    let provenance = args.format.provenance(client).await?;
    let info = find_stream(client, &args.stream).await?;
    let id = StreamId(info.stream_id);
    let retained = first_retained(client, &info).await?;
    let whole_from = expired_end(client, &info).await?;
    let last_offsets = info.next_offset.saturating_sub(args.limit);
    let has_gaps = filter.is_some() || (retained < whole_from && last_offsets < whole_from);
    let first = match args.since {
        Some(since) => offset_at(client, &info, since).await?,
        None if has_gaps && args.limit > 0 => {
            let filter = filter.clone().unwrap_or_default();
            first_of_last(client, &info, &filter, args.limit).await?.unwrap_or(0)
        }
        None => last_offsets,
    };
    let first = first.max(retained);
    if args.limit > 0 && !args.skip_expired {
        if first < whole_from {
            output::note(&format!("some events before offset {whole_from} have expired"));
        } else if first == retained && retained > 0 {
            output::note(&format!("the events before offset {retained} have expired"));
        }
    }
    let source = args.source.of(args.connection.tenant()?, &info.name);
    let mut writer = EventWriter::new(args.format, args.raw, source, false, provenance);
    let mut out = Output::stdout();
    // Events that had expired before the command are never an error.
    let mut earlier =
        Pages::new(client, id, first..whole_from).filter(filter.clone()).skip_expired(true);
    while let Some(page) = earlier.next().await? {
        writer.page(&mut out, &page, whole_from)?;
    }
    out.flush()?;
    let first = first.max(whole_from);
    if !args.follow {
        drop(out);
        let pages = Pages::new(client, id, first..info.next_offset).filter(filter);
        return print(pages.skip_expired(args.skip_expired), writer).await;
    }
    let mut options = SubscribeOptions::stream(id, first).skip_expired(args.skip_expired);
    if let Some(filter) = filter {
        options = options.filter(filter);
    }
    let subscription = client.subscribe_with(options).await?;
    let follow = async {
        loop {
            let Some(page) = subscription.next(None).await? else { continue };
            writer.page(&mut out, &page, u64::MAX)?;
            out.flush()?;
        }
    };
    tokio::select! {
        outcome = follow => outcome,
        () = output::reader_closed() => Err(Failure::OutputClosed),
    }
}

/// The offset at which the last `count` events that pass a filter begin, if there are as many. The
/// statement has no subquery, with which it would be audited as an access to every subject.
async fn first_of_last(
    client: &Client,
    info: &StreamInfo,
    filter: &EventFilter,
    count: u64,
) -> CliResult<Option<u64>> {
    let (mut condition, mut params) = ("id < ?".to_string(), vec![integer(info.next_offset)]);
    for (column, values) in [("type", &filter.types), ("subject", &filter.subjects)] {
        if !values.is_empty() {
            condition += &format!(" AND {column} IN ({})", vec!["?"; values.len()].join(", "));
            params.extend(values.iter().cloned().map(Value::String));
        }
    }
    params.push(integer(count - 1));
    let stream = table_name(info);
    let sql =
        format!("SELECT id FROM {stream} WHERE {condition} ORDER BY id DESC LIMIT 1 OFFSET ?");
    let found: Vec<(u64,)> = client.query_as(&sql, params).await?;
    Ok(found.first().map(|(first,)| *first))
}

//! The command `kimberlite read`: prints a range of events.

use kimberlite::{At, Client, ErrorCode, EventFilter, ReadOptions, StreamId, StreamInfo, limit};

use super::filter_options::FilterOptions;
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::event_writer::{EventFormat, EventWriter};
use crate::failure::{CliResult, Failure, exit};
use crate::output::Output;
use crate::output::cloud_events::SourceOption;
use crate::rows::integer;
use crate::signals::Signals;
use crate::statements::quoted;
use crate::time;

/// Events per page: as many as one append may have.
const PAGE_EVENTS: u64 = limit::BATCH_EVENTS;
/// Size of a page, unless a single event is larger.
const PAGE_BYTES: u64 = 1 << 20;

/// Reads events
///
/// Reads from an offset to the current end of the stream. To wait for new events, use `kimberlite
/// tail -f`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite read visits --from 100 --limit 10
  kimberlite read visits --since 2026-03-01
  kimberlite read visits --subject patient/7 --type arrived --type left
  kimberlite read visits --format ndjson | jq .data
  kimberlite read scans --from 7 --limit 1 --format raw >scan.png")]
pub(crate) struct Args {
    /// The stream's name
    stream: String,

    /// The offset of the first event
    #[arg(long, allow_negative_numbers = true, value_name = "OFFSET", default_value_t = 0)]
    from: u64,

    /// Starts at the first event since this time: RFC 3339, Unix seconds, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = time::parse_since, conflicts_with = "from")]
    since: Option<u64>,

    /// The end offset (exclusive)
    #[arg(long, allow_negative_numbers = true, value_name = "OFFSET")]
    to: Option<u64>,

    /// Maximum number of events
    #[arg(short = 'n', long, short_alias = 'l', value_name = "COUNT")]
    limit: Option<u64>,

    /// Skips expired events instead of failing
    #[arg(long)]
    skip_expired: bool,

    /// The output format
    #[arg(short, long, value_enum, default_value_t = EventFormat::Text)]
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

/// Reads the events and prints them.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    args.format.check(None)?;
    args.source.check(args.format == EventFormat::CloudEvents)?;
    let filter = args.filter.filter()?;
    let work = async |client: Client| signals.interruptible(read(args, filter, &client)).await;
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn read(args: &Args, filter: Option<EventFilter>, client: &Client) -> CliResult<()> {
    let provenance = args.format.provenance(client).await?;
    let info = find_stream(client, &args.stream).await?;
    let from = match args.since {
        Some(since) => {
            let first = first_retained(client, &info).await?;
            let found = offset_at(client, &info, since).await?;
            // Expired events may also be within the period, which the read has to report.
            if found <= first { 0 } else { found }
        }
        None => args.from,
    };
    let range = checked_range(from, args.to, info.next_offset, "--from")?;
    let source = args.source.of(args.connection.tenant()?, &info.name);
    let writer = EventWriter::new(args.format, args.raw, source, false, provenance);
    let pages = Pages::new(client, StreamId(info.stream_id), range)
        .filter(filter)
        .skip_expired(args.skip_expired);
    print(pages.limit(args.limit.unwrap_or(u64::MAX)), writer).await
}

/// Writes the events of a range to standard output.
pub(super) async fn print(mut pages: Pages<'_>, mut writer: EventWriter) -> CliResult<()> {
    let (mut out, end) = (Output::stdout(), pages.range.end);
    while let Some(page) = pages.next().await? {
        writer.page(&mut out, &page, end)?;
    }
    writer.finish(&mut out)
}

/// A stream's name in SQL.
pub(super) fn table_name(info: &StreamInfo) -> String {
    quoted(&info.name)
}

/// The offset of the first event that has not expired.
pub(crate) async fn first_retained(client: &Client, info: &StreamInfo) -> CliResult<u64> {
    let sql = "SELECT first_offset FROM _streams WHERE id = ?";
    let found: Vec<(u64,)> = match client.query_as(sql, [integer(info.stream_id)]).await {
        // Servers without expiry lack the column.
        Err(error) if error.code == ErrorCode::QuerySyntax => return Ok(0),
        result => result?,
    };
    Ok(found.first().map_or(0, |(first,)| *first).min(info.next_offset))
}

/// The number of a stream's expired events.
pub(crate) async fn count_expired(client: &Client, info: &StreamInfo) -> CliResult<u64> {
    let sql = "SELECT expired_events FROM _streams WHERE id = ?";
    let found: Vec<(u64,)> = match client.query_as(sql, [integer(info.stream_id)]).await {
        // Earlier servers lack the column, and expire only the oldest events.
        Err(error) if error.code == ErrorCode::QuerySyntax => {
            return first_retained(client, info).await;
        }
        result => result?,
    };
    Ok(found.first().map_or(0, |(count,)| *count).min(info.next_offset))
}

/// The offset after the newest expired event; 0 if there is none.
pub(super) async fn expired_end(client: &Client, info: &StreamInfo) -> CliResult<u64> {
    let first = first_retained(client, info).await?;
    if count_expired(client, info).await? <= first {
        return Ok(first);
    }
    let sql = "SELECT max(end_offset) FROM _removals WHERE stream_id = ? AND kind = 'expired'";
    let found: Vec<(Option<u64>,)> = client.query_as(sql, [integer(info.stream_id)]).await?;
    Ok(found.first().and_then(|(end,)| *end).unwrap_or(first).min(info.next_offset))
}

/// A page with one event; `None` if that has expired.
pub(crate) async fn retained_event(
    client: &Client,
    stream: StreamId,
    offset: u64,
) -> CliResult<Option<kimberlite::Page>> {
    match client.read_with(stream, ReadOptions::from_offset(offset).max_events(1)).await {
        Err(error) if error.code == ErrorCode::Removed && error.value > offset => Ok(None),
        page => Ok(Some(page?).filter(|page| !page.is_empty())),
    }
}

/// The first offset that was committed at this time or later, even if it has expired. It is the
/// stream's end just before that time. Searching the events would be an access to every subject.
pub(crate) async fn offset_at(client: &Client, info: &StreamInfo, since_ns: u64) -> CliResult<u64> {
    // The last time is 0 in an empty stream, and without a read grant, which the read reports.
    if since_ns <= info.created_ns || info.last_timestamp_ns == 0 {
        return Ok(0);
    }
    if since_ns > info.last_timestamp_ns {
        return Ok(info.next_offset);
    }
    let (sql, at) =
        ("SELECT next_offset FROM _streams WHERE id = ?", At::TimestampNs(since_ns - 1));
    let found: Vec<(u64,)> =
        client.query_at(sql, [integer(info.stream_id)], at).await?.rows_as()?;
    Ok(found.first().map_or(0, |(end,)| *end))
}

/// The offsets from `from` to `to` or the end of the stream. Not found if `from` is beyond the end.
pub(crate) fn checked_range(
    from: u64,
    to: Option<u64>,
    next_offset: u64,
    option: &str,
) -> CliResult<std::ops::Range<u64>> {
    if from > next_offset {
        let message = format!("{option} is {from}; the stream's next offset is {next_offset}");
        return Err(Failure::new(exit::NOT_FOUND, message)
            .hint(format!("use an offset from 0 to {next_offset}")));
    }
    let end = to.unwrap_or(next_offset);
    if end < from {
        return Err(Failure::usage(format!(
            "--to is {end}; it must not be less than {option}, {from}"
        )));
    }
    Ok(from..end.min(next_offset))
}

/// Reads a range of a stream in pages of moderate size.
pub(crate) struct Pages<'a> {
    client: &'a Client,
    stream: StreamId,
    range: std::ops::Range<u64>,
    filter: Option<EventFilter>,
    /// How many more events are wanted at most.
    limit: u64,
    skip_expired: bool,
}

impl<'a> Pages<'a> {
    pub(crate) fn new(
        client: &'a Client,
        stream: StreamId,
        range: std::ops::Range<u64>,
    ) -> Pages<'a> {
        Pages { client, stream, range, filter: None, limit: u64::MAX, skip_expired: false }
    }

    /// Reads only the events that pass a filter. The last page may then go beyond the range.
    pub(super) fn filter(self, filter: Option<EventFilter>) -> Pages<'a> {
        Pages { filter, ..self }
    }

    /// Skips expired events. The last page may then go beyond the range.
    pub(super) fn skip_expired(self, skip_expired: bool) -> Pages<'a> {
        Pages { skip_expired, ..self }
    }

    /// Ends after this many events.
    pub(super) fn limit(self, limit: u64) -> Pages<'a> {
        Pages { limit, ..self }
    }

    /// The next page; `None` at the end of the range.
    pub(crate) async fn next(&mut self) -> CliResult<Option<kimberlite::Page>> {
        let wanted =
            self.range.end.saturating_sub(self.range.start).min(self.limit).min(PAGE_EVENTS);
        if wanted == 0 {
            return Ok(None);
        }
        let mut read = ReadOptions::from_offset(self.range.start).skip_expired(self.skip_expired);
        (read.max_events, read.max_bytes, read.filter) = (wanted, PAGE_BYTES, self.filter.clone());
        let page = self.client.read_with(self.stream, read).await?;
        self.limit -= page.count() as u64;
        self.range.start = page.resume_offset();
        Ok((!page.is_empty()).then_some(page))
    }
}

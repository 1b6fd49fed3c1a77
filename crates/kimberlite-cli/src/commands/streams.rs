//! The command `kimberlite streams`: lists, creates, describes and deletes streams.

use std::collections::HashMap;

use clap::Subcommand;
use kimberlite::{
    CallOptions, Client, DataClass, DeleteStreamOptions, ErrorCode, QueryResult, StreamInfo,
};

use super::appender::Class;
use super::holds::ListArgs;
use super::read::{count_expired, first_retained};
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::CliResult;
use crate::output::confirm::confirm;
use crate::output::{Output, escape, note};
use crate::rows::{self, RowFormat, integer, text};
use crate::signals::Signals;
use crate::time;

/// Lists, creates, describes and deletes streams
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's streams; the default
    List(ListArgs),
    /// Creates a stream; an existing one with the same data class is left unchanged
    Create {
        /// The stream's name
        stream: String,
        /// The data class, which cannot be changed later
        #[arg(short, long, value_enum)]
        class: Class,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
    /// Deletes a stream whose events have all expired or been erased; needs allow_removal
    #[command(alias = "drop")]
    Delete {
        /// The stream's name
        stream: String,
        /// Deletes without asking
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
    /// Shows the details of a stream
    #[command(alias = "show")]
    Info {
        /// The stream's name
        stream: String,
        #[command(flatten)]
        list: ListArgs,
    },
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        None => list(&args.list, signals).await,
        Some(Action::List(args)) => list(args, signals).await,
        Some(Action::Create { stream, class, connection }) => {
            let work = async |client: Client| {
                let core = client.as_core();
                let options = CallOptions::default();
                let make = async {
                    Ok(core.create_or_find_stream(stream, (*class).into(), &options).await?)
                };
                let (id, is_new) = signals.interruptible(make).await?;
                let name = escape::text(stream);
                let mut out = Output::stdout();
                out.line(&match is_new {
                    true => format!("created stream {name} with id {id}"),
                    false => format!("stream {name} already exists with id {id}"),
                })?;
                out.flush()
            };
            connection.with_client(DatabaseMode::CreateIfMissing, signals, work).await
        }
        Some(Action::Delete { stream, yes, connection }) => {
            let work =
                async |client: Client| signals.interruptible(delete(&client, stream, *yes)).await;
            connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
        Some(Action::Info { stream: name, list: ListArgs { format, connection } }) => {
            rows::check_printable(*format)?;
            let work = async |client: Client| {
                let info = signals.interruptible(find_stream(&client, name)).await?;
                if *format != RowFormat::Table {
                    let first = signals.interruptible(first_retained(&client, &info)).await?;
                    return print_rows(&[(info, first)], *format);
                }
                let expired = signals.interruptible(count_expired(&client, &info)).await?;
                let mut out = Output::stdout();
                out.text(&describe(&info, expired))?;
                out.flush()
            };
            connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
    }
}

async fn delete(client: &Client, name: &str, yes: bool) -> CliResult<()> {
    let info = find_stream(client, name).await?;
    let (id, name) = (kimberlite::StreamId(info.stream_id), escape::text(&info.name));
    client.delete_stream(id, &DeleteStreamOptions::default().dry_run(true)).await?;
    confirm(&format!("This cannot be undone. Delete stream {name}?"), yes).await?;
    client.delete_stream(id, &DeleteStreamOptions::default()).await?;
    let mut out = Output::stdout();
    out.line(&format!("deleted stream {name} with id {id}"))?;
    out.flush()
}

/// The number of expired events in each stream that has any, by id.
pub(super) async fn expired_counts(client: &Client) -> CliResult<HashMap<u64, u64>> {
    match numbers_in(client, "expired_events").await? {
        Some(counts) => Ok(counts),
        // Earlier servers expire only the oldest events.
        None => Ok(numbers_in(client, "first_offset").await?.unwrap_or_default()),
    }
}

/// The positive values in a column of `_streams`, by id. `None` if the server lacks the column.
async fn numbers_in(client: &Client, column: &str) -> CliResult<Option<HashMap<u64, u64>>> {
    if !client.as_core().describe_permissions().await?.may_query {
        return Ok(Some(HashMap::new()));
    }
    let sql = format!("SELECT id, {column} FROM _streams WHERE {column} > 0");
    let found: Vec<(u64, u64)> = match client.query_as(&sql, ()).await {
        Err(error) if error.code == ErrorCode::QuerySyntax => return Ok(None),
        result => result?,
    };
    Ok(Some(found.into_iter().collect()))
}

async fn list(ListArgs { format, connection }: &ListArgs, signals: &Signals) -> CliResult<()> {
    rows::check_printable(*format)?;
    let print = async |client: Client| {
        let streams = client.list_streams().await?;
        let firsts = match format {
            RowFormat::Table => expired_counts(&client).await?,
            _ => numbers_in(&client, "first_offset").await?.unwrap_or_default(),
        };
        let with_first = |info: StreamInfo| {
            let first = firsts.get(&info.stream_id).map_or(0, |first| info.next_offset.min(*first));
            (info, first)
        };
        let streams: Vec<_> = streams.into_iter().map(with_first).collect();
        match format {
            RowFormat::Table => print_table(&streams),
            _ => print_rows(&streams, *format),
        }
    };
    let work = async |client: Client| signals.interruptible(print(client)).await;
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

/// Prints streams, each with the number of its expired events, for people.
fn print_table(streams: &[(StreamInfo, u64)]) -> CliResult<()> {
    let mut out = Output::stdout();
    let head = format!("{:>6}  {:>12}  {:>14}  {:<12}  name", "id", "events", "bytes", "class");
    out.line(&out.styled("1", &head))?;
    for (info, first) in streams {
        let (id, events, bytes) = (info.stream_id, info.next_offset - first, info.data_bytes);
        let (class, name) = (class_name(info), escape::text(&info.name));
        out.line(&format!("{id:>6}  {events:>12}  {bytes:>14}  {class:<12}  {name}"))?;
    }
    out.flush()?;
    if streams.iter().any(|(_, first)| *first > 0) {
        note("expired events are not counted, but the bytes still include them");
    }
    Ok(())
}

fn describe(info: &StreamInfo, expired_events: u64) -> String {
    let expired = match expired_events {
        0 => String::new(),
        count => format!("expired   {count} events, which the bytes still include\n"),
    };
    let last = match info.last_timestamp_ns {
        0 => "-".to_string(),
        last => time::rfc3339(last),
    };
    format!(
        "name      {}\nid        {}\nclass     {}\nevents    {}\nbytes     {}\n{expired}\
         created   {}\nlast      {last}\nhead      {}\n",
        escape::text(&info.name),
        info.stream_id,
        class_name(info),
        info.next_offset - expired_events,
        info.data_bytes,
        time::rfc3339(info.created_ns),
        hex(&info.head),
    )
}

/// The column `first_offset` appears only if events have expired.
fn print_rows(streams: &[(StreamInfo, u64)], format: RowFormat) -> CliResult<()> {
    let mut names = vec!["id", "name", "class", "next_offset", "data_bytes", "created", "last"];
    names.push("head");
    names.extend(streams.iter().any(|(_, first)| *first > 0).then_some("first_offset"));
    let row = |(info, first): &(StreamInfo, u64)| {
        let cells = [
            integer(info.stream_id),
            text(Some(&info.name)),
            text(Some(class_name(info))),
            integer(info.next_offset),
            integer(info.data_bytes),
            text(Some(time::rfc3339(info.created_ns))),
            text((info.last_timestamp_ns > 0).then(|| time::rfc3339(info.last_timestamp_ns))),
            text(Some(hex(&info.head))),
            integer(*first),
        ];
        cells[..names.len()].to_vec()
    };
    let cells: Vec<_> = streams.iter().map(row).collect();
    rows::print(format, &QueryResult::from_rows(&names, &cells)?)
}

/// The data class's name, or its number if it is unknown.
pub(crate) fn class_name(info: &StreamInfo) -> String {
    let class = DataClass::from_number(info.data_class);
    class.map_or_else(|| info.data_class.to_string(), |class| class.name().to_string())
}

/// Bytes as hexadecimal digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

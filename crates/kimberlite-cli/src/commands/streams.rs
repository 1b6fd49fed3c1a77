//! The command `kimberlite streams`: lists, creates, describes and deletes streams.

use std::collections::HashMap;

use clap::{Subcommand, ValueEnum};
use kimberlite::{CallOptions, Client, DataClass, DeleteStreamOptions, ErrorCode, StreamInfo};

use super::appender::Class;
use super::read::first_retained;
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::CliResult;
use crate::output::confirm::confirm;
use crate::output::events::json_string;
use crate::output::{Output, escape, note};
use crate::signals::Signals;
use crate::time;

/// Lists, creates, describes and deletes streams
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's streams
    List {
        /// The output format
        #[arg(short, long, value_enum, default_value_t = ListFormat::Text)]
        format: ListFormat,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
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
    Info {
        /// The stream's name
        stream: String,
        /// The output format
        #[arg(short, long, value_enum, default_value_t = ListFormat::Text)]
        format: ListFormat,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
}

/// The output format of streams, and of the result of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum ListFormat {
    /// Human-readable text
    Text,
    /// One JSON object per line
    Ndjson,
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        Action::List { format, connection } => {
            let work = async |client: Client| {
                let streams =
                    signals.interruptible(async { Ok(client.list_streams().await?) }).await?;
                list(&streams, &signals.interruptible(first_offsets(&client)).await?, *format)
            };
            connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
        Action::Create { stream, class, connection } => {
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
        Action::Delete { stream, yes, connection } => {
            let work =
                async |client: Client| signals.interruptible(delete(&client, stream, *yes)).await;
            connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
        Action::Info { stream: name, format, connection } => {
            let work = async |client: Client| {
                let info = signals.interruptible(find_stream(&client, name)).await?;
                let first = signals.interruptible(first_retained(&client, &info)).await?;
                let mut out = Output::stdout();
                match format {
                    ListFormat::Text => out.text(&describe(&info, first))?,
                    ListFormat::Ndjson => out.line(&json(&info, first))?,
                }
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

/// The first retained offsets of the streams that have expired events, by id.
pub(super) async fn first_offsets(client: &Client) -> CliResult<HashMap<u64, u64>> {
    if !client.as_core().describe_permissions().await?.may_query {
        return Ok(HashMap::new());
    }
    let sql = "SELECT id, first_offset FROM _streams WHERE first_offset > 0";
    let found: Vec<(u64, u64)> = match client.query_as(sql, ()).await {
        // Servers without expiry lack the column.
        Err(error) if error.code == ErrorCode::QuerySyntax => Vec::new(),
        result => result?,
    };
    Ok(found.into_iter().collect())
}

fn list(
    streams: &[StreamInfo],
    first_offsets: &HashMap<u64, u64>,
    format: ListFormat,
) -> CliResult<()> {
    let first = |info: &StreamInfo| {
        first_offsets.get(&info.stream_id).map_or(0, |first| info.next_offset.min(*first))
    };
    let mut out = Output::stdout();
    if format == ListFormat::Ndjson {
        streams.iter().try_for_each(|info| out.line(&json(info, first(info))))?;
        return out.flush();
    }
    let head = format!("{:>6}  {:>12}  {:>14}  {:<12}  name", "id", "events", "bytes", "class");
    out.line(&out.styled("1", &head))?;
    for info in streams {
        let (id, events, bytes) = (info.stream_id, info.next_offset - first(info), info.data_bytes);
        let (class, name) = (class_name(info), escape::text(&info.name));
        out.line(&format!("{id:>6}  {events:>12}  {bytes:>14}  {class:<12}  {name}"))?;
    }
    out.flush()?;
    if !first_offsets.is_empty() {
        note("expired events are not counted, but the bytes still include them");
    }
    Ok(())
}

fn describe(info: &StreamInfo, first_offset: u64) -> String {
    let expired = match first_offset {
        0 => String::new(),
        count => format!("expired   {count} earlier events, which the bytes still include\n"),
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
        info.next_offset - first_offset,
        info.data_bytes,
        time::rfc3339(info.created_ns),
        hex(&info.head),
    )
}

fn json(info: &StreamInfo, first_offset: u64) -> String {
    let first = match first_offset {
        0 => String::new(),
        offset => format!(",\"first_offset\":{offset}"),
    };
    let last = match info.last_timestamp_ns {
        0 => "null".to_string(),
        last => format!("\"{}\"", time::rfc3339(last)),
    };
    format!(
        "{{\"id\":{},\"name\":{},\"class\":\"{}\",\"next_offset\":{},\"data_bytes\":{},\
         \"created\":\"{}\",\"last\":{last},\"head\":\"{}\"{first}}}",
        info.stream_id,
        json_string(&info.name),
        class_name(info),
        info.next_offset,
        info.data_bytes,
        time::rfc3339(info.created_ns),
        hex(&info.head),
    )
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

//! The command `kimberlite readers`: lists and deletes named readers.

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use kimberlite::{Client, QueryResult, ReaderInfo, Value};

use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape};
use crate::rows::{self, RowFormat, integer};
use crate::signals::Signals;

const COLUMNS: [&str; 6] = ["name", "principal", "active", "position", "lag_events", "lag_ms"];

/// Lists named readers with their lag, or deletes one
///
/// Lag is the number of events remaining in the reader's streams, regardless of type and subject.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite readers
  kimberlite readers --format ndjson | jq 'select(.lag_ms > 60000)'
  kimberlite readers delete billing"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, clap::Args)]
struct ListArgs {
    /// The output format
    #[arg(short, long, value_enum, default_value_t = RowFormat::Table)]
    format: RowFormat,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's named readers; the default
    List(ListArgs),
    /// Deletes a reader and its saved progress; a client that has it open gets an error
    Delete {
        /// The reader's name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let ListArgs { format, connection } = match &args.action {
        Some(Action::Delete { name, connection }) => {
            let work = async |client: Client| signals.interruptible(delete(&client, name)).await;
            return connection.with_client(DatabaseMode::MustExist, signals, work).await;
        }
        Some(Action::List(list)) => list,
        None => &args.list,
    };
    rows::check_printable(*format)?;
    let work = async |client: Client| signals.interruptible(list(&client, *format)).await;
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn list(client: &Client, format: RowFormat) -> CliResult<()> {
    let cells = |reader: ReaderInfo| {
        vec![
            Value::String(reader.name),
            Value::String(reader.principal),
            Value::Bool(reader.is_active),
            integer(reader.place.position),
            integer(reader.lag_events),
            integer(reader.lag_ms),
        ]
    };
    let rows: Vec<Vec<Value>> = client.list_readers().await?.into_iter().map(cells).collect();
    rows::print(format, &QueryResult::from_rows(&COLUMNS, &rows)?)
}

async fn delete(client: &Client, name: &str) -> CliResult<()> {
    // The database takes an unknown reader for one that an earlier copy of the request deleted.
    if !client.list_readers().await?.iter().any(|reader| reader.name == name) {
        return Err(Failure::new(exit::NOT_FOUND, format!("there is no reader {name:?}"))
            .hint("`kimberlite readers` shows all readers"));
    }
    client.delete_reader(name).await?;
    let mut out = Output::stdout();
    out.line(&format!("deleted reader {}", escape::text(name)))?;
    out.flush()
}

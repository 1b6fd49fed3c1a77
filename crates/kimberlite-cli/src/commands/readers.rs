//! The command `kimberlite readers`: manages named readers and worker groups.

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use kimberlite::{Client, QueryResult, ReaderInfo, RewindReaderOptions, Value};

use super::worker_groups::{self, ParkedSelection};
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::output::confirm::confirm;
use crate::output::{Output, escape};
use crate::rows::{self, RowFormat, integer};
use crate::signals::Signals;

const COLUMNS: [&str; 6] = ["name", "principal", "active", "position", "lag_events", "lag_ms"];

/// Lists named readers and worker groups with their lag, or manages one
///
/// Lag is the number of events remaining in the reader's streams, regardless of type and subject.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite readers
  kimberlite readers --format ndjson | jq 'select(.lag_ms > 60000)'
  kimberlite readers blocking billing
  kimberlite readers skip billing --stream orders --offset 40
  kimberlite readers replay billing --stream orders --offset 41
  kimberlite readers rewind billing --to 0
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

#[derive(Debug, clap::Args)]
struct Target {
    /// The name of the reader or group
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
struct ShowArgs {
    /// The group's name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's named readers and worker groups; the default
    List(ListArgs),
    /// Lists the worker groups, with their numbers of workers and parked events
    Groups(ListArgs),
    /// Lists a group's partitions, with their workers and lag
    Partitions(ShowArgs),
    /// Lists the events that a group has parked after repeated failures
    Parked(ShowArgs),
    /// Lists the events that hold up a group's partitions or subjects
    Blocking(ShowArgs),
    /// Makes a group continue without a blocking event
    Skip {
        /// The event's stream
        #[arg(long, value_name = "NAME")]
        stream: String,
        /// The event's offset
        #[arg(long)]
        offset: u64,
        /// Proceeds without asking
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Delivers parked events to a group's workers again, followed by those that wait behind them
    Replay {
        #[command(flatten)]
        selection: ParkedSelection,
        #[command(flatten)]
        target: Target,
    },
    /// Removes events from a group's parked list without handling them
    Discard {
        #[command(flatten)]
        selection: ParkedSelection,
        /// Proceeds without asking
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Moves a reader or group back, so that it handles events again
    Rewind {
        /// The first position to deliver again; 0 for all events
        #[arg(long, value_name = "POSITION")]
        to: u64,
        /// Proceeds without asking
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Deletes a reader or group and its saved progress; a client that has it open gets an error
    Delete(Target),
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        None => args.list.print(signals, list).await,
        Some(Action::List(args)) => args.print(signals, list).await,
        Some(Action::Groups(args)) => args.print(signals, worker_groups::list).await,
        Some(Action::Partitions(args)) => args.print(signals, worker_groups::partitions).await,
        Some(Action::Parked(args)) => args.print(signals, worker_groups::parked).await,
        Some(Action::Blocking(args)) => args.print(signals, worker_groups::blocking).await,
        Some(Action::Skip { stream, offset, yes, target }) => {
            let skip = async |client: &Client, reader: ReaderInfo| {
                worker_groups::skip(client, &reader.name, (stream, *offset), *yes).await
            };
            target.change(signals, skip).await
        }
        Some(Action::Replay { selection, target }) => {
            target.change(signals, async |c, reader| selection.replay(c, &reader.name).await).await
        }
        Some(Action::Discard { selection, yes, target }) => {
            target.change(signals, async |c, r| selection.discard(c, &r.name, *yes).await).await
        }
        Some(Action::Rewind { to, yes, target }) => {
            target.change(signals, async |c, reader| rewind(c, reader, *to, *yes).await).await
        }
        Some(Action::Delete(target)) => target.change(signals, delete).await,
    }
}

impl ListArgs {
    async fn print(
        &self,
        signals: &Signals,
        load: impl AsyncFn(&Client) -> CliResult<QueryResult>,
    ) -> CliResult<()> {
        rows::check_printable(self.format)?;
        let work = async |client: Client| {
            rows::print(self.format, &signals.interruptible(load(&client)).await?)
        };
        self.connection.with_client(DatabaseMode::MustExist, signals, work).await
    }
}

impl ShowArgs {
    async fn print(
        &self,
        signals: &Signals,
        load: impl AsyncFn(&Client, &str) -> CliResult<QueryResult>,
    ) -> CliResult<()> {
        let checked =
            async |client: &Client| load(client, &find(client, &self.name).await?.name).await;
        self.list.print(signals, checked).await
    }
}

impl Target {
    /// Changes the reader, and prints the line that `apply` returns.
    async fn change(
        &self,
        signals: &Signals,
        apply: impl AsyncFn(&Client, ReaderInfo) -> CliResult<String>,
    ) -> CliResult<()> {
        let work = async |client: Client| {
            let reader = signals.interruptible(find(&client, &self.name)).await?;
            let line = signals.interruptible(apply(&client, reader)).await?;
            let mut out = Output::stdout();
            out.line(&escape::text(&line))?;
            out.flush()
        };
        self.connection.with_client(DatabaseMode::MustExist, signals, work).await
    }
}

/// The database has no error code for an unknown reader, and deletes one without an error.
async fn find(client: &Client, name: &str) -> CliResult<ReaderInfo> {
    client.list_readers().await?.into_iter().find(|reader| reader.name == name).ok_or_else(|| {
        Failure::new(exit::NOT_FOUND, format!("there is no reader {name:?}"))
            .hint("`kimberlite readers` shows all readers")
    })
}

async fn list(client: &Client) -> CliResult<QueryResult> {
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
    Ok(QueryResult::from_rows(&COLUMNS, &rows)?)
}

async fn rewind(client: &Client, reader: ReaderInfo, to: u64, yes: bool) -> CliResult<String> {
    let (name, position) = (reader.name, reader.place.position);
    // A group's position is that of its slowest partition.
    if to > position
        && client.group_status(&name).await?.partitions.iter().all(|part| to > part.position)
    {
        return Err(Failure::usage(format!(
            "--to is {to}, but {name:?} is at position {position}; a rewind cannot skip events"
        )));
    }
    let question = format!(
        "{name:?} is at position {position}, and will handle the events from position {to} again. \
         Rewind?"
    );
    confirm(&question, yes).await?;
    client.rewind_reader(&name, &RewindReaderOptions::default().to_position(to)).await?;
    Ok(format!("reader {name} resumes at position {}", position.min(to)))
}

async fn delete(client: &Client, reader: ReaderInfo) -> CliResult<String> {
    client.delete_reader(&reader.name).await?;
    Ok(format!("deleted reader {}", reader.name))
}

//! The command `kimberlite views`: lists, proposes, creates and drops saved views.

use clap::Subcommand;
use kimberlite::{Client, StreamId};

use super::holds::ListArgs;
use super::query::script;
use super::read::{Pages, first_retained};
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape, note};
use crate::rows::RowFormat;
use crate::signals::Signals;
use crate::view_proposal::{EventShapes, ViewDefinition};

/// A sample comes from this many places, because events change their shape over the years.
const SAMPLE_PLACES: u64 = 10;

pub(crate) fn list_sql(format: RowFormat) -> String {
    let created = format.time_sql("created");
    let sql = if format == RowFormat::Table { "" } else { ", sql" };
    format!("SELECT name, version, created_by, {created} AS created, columns{sql} FROM _views")
}

/// Lists, proposes, creates or drops saved SQL views
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite views propose visit_rows --stream visits
  kimberlite views create costs --columns 'cost real or null' <costs.sql
  kimberlite views show costs
  kimberlite views drop costs"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's views; the default
    List(ListArgs),
    /// Prints a command that creates a view of a stream's JSON fields, typed by a sample
    Propose(ProposeArgs),
    /// Saves a query as a view
    Create(CreateArgs),
    /// Prints the command that creates an existing view
    Show(ViewArgs),
    /// Drops a view; no events are affected
    #[command(alias = "delete")]
    Drop(ViewArgs),
}

#[derive(Debug, clap::Args)]
struct ViewArgs {
    /// The view's name
    name: String,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
struct ProposeArgs {
    /// The stream to sample
    #[arg(long, value_name = "NAME")]
    stream: String,

    /// Reads up to this many events, from all parts of the stream
    #[arg(long, value_name = "COUNT", default_value_t = 1_000,
          value_parser = clap::value_parser!(u64).range(1..))]
    sample: u64,

    /// Saves the view instead of printing the command
    #[arg(long)]
    save: bool,

    /// Replaces an existing view
    #[arg(long, requires = "save")]
    replace: bool,

    #[command(flatten)]
    view: ViewArgs,
}

#[derive(Debug, clap::Args)]
struct CreateArgs {
    /// The view's name
    name: String,

    /// One SELECT statement [default: standard input]
    sql: Option<String>,

    /// The types of its columns, as in 'cost real, born date or null': integer, real,
    /// decimal(12, 2), text, boolean, timestamp, timestamp_ns, date, json or blob
    #[arg(long, value_name = "TYPES")]
    columns: Vec<String>,

    /// Replaces an existing view
    #[arg(long)]
    replace: bool,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        None => args.list.print(list_sql, signals).await,
        Some(Action::List(list)) => list.print(list_sql, signals).await,
        Some(Action::Propose(args)) => {
            print(&args.view.connection, signals, async |client| propose(&client, args).await).await
        }
        Some(Action::Create(args)) => {
            let sql = args.sql.clone().map_or_else(script, Ok)?.trim().to_string();
            let (name, columns) = (args.name.clone(), args.columns.join(", "));
            let view = ViewDefinition { name, sql, columns, notes: Vec::new() };
            let save = async |client: Client| view.save(&client, args.replace).await;
            print(&args.connection, signals, save).await
        }
        Some(Action::Show(ViewArgs { name, connection })) => {
            let show = async |client: Client| {
                find_view(&client, name)
                    .await?
                    .map(|view| view.command())
                    .ok_or_else(|| not_found(name))
            };
            print(connection, signals, show).await
        }
        Some(Action::Drop(ViewArgs { name, connection })) => {
            let drop = async |client: Client| match client.drop_view(name).await?.dropped {
                true => Ok(format!("dropped view {name}")),
                false => Err(not_found(name)),
            };
            print(connection, signals, drop).await
        }
    }
}

pub(super) async fn print(
    connection: &ConnectionOptions,
    signals: &Signals,
    action: impl AsyncFn(Client) -> CliResult<String>,
) -> CliResult<()> {
    let work = async |client: Client| signals.interruptible(action(client)).await;
    let text = connection.with_client(DatabaseMode::MustExist, signals, work).await?;
    let mut out = Output::stdout();
    // A script must get the exact definition.
    let text = if out.is_terminal { escape::lines(&text) } else { text };
    out.line(&text)?;
    out.flush()
}

fn not_found(name: &str) -> Failure {
    Failure::new(exit::NOT_FOUND, format!("there is no view {name:?}"))
        .hint("`kimberlite views` lists all views")
}

pub(crate) async fn find_view(client: &Client, name: &str) -> CliResult<Option<ViewDefinition>> {
    let views = client.list_views().await?.views;
    let found = views.into_iter().find(|view| view.name.eq_ignore_ascii_case(name));
    Ok(found.map(|v| ViewDefinition {
        name: v.name,
        sql: v.sql,
        columns: v.columns,
        notes: Vec::new(),
    }))
}

async fn propose(client: &Client, args: &ProposeArgs) -> CliResult<String> {
    let info = find_stream(client, &args.stream).await?;
    let mut from = first_retained(client, &info).await?;
    let mut wanted = args.sample.min(info.next_offset - from);
    let mut shapes = EventShapes::default();
    for places in (1..=SAMPLE_PLACES.min(wanted)).rev() {
        let count = wanted / places;
        let mut pages =
            Pages::new(client, StreamId(info.stream_id), from..from + count).skip_expired(true);
        while let Some(page) = pages.next().await? {
            for (event, attributes) in page.events_with_attributes() {
                shapes.add(event.data, &attributes);
            }
        }
        let gap = (info.next_offset - from - wanted) / (places - 1).max(1);
        (from, wanted) = (from + count + gap, wanted - count);
    }
    let view = shapes.propose(&args.view.name, &info.name)?;
    view.notes.iter().for_each(|text| note(text));
    if args.save { view.save(client, args.replace).await } else { Ok(view.command()) }
}

//! The command `kimberlite indexes`: lists, creates and drops indexes on JSON fields.

use clap::Subcommand;
use kimberlite::{Client, CreateIndexOptions};

use super::holds::ListArgs;
use super::views::print;
use crate::connect::ConnectionOptions;
use crate::failure::{CliResult, Failure, exit};
use crate::rows::RowFormat;
use crate::signals::Signals;

fn list_sql(format: RowFormat) -> String {
    let created = format.time_sql("created");
    format!(
        "SELECT streams, path, ready, created_by, {created} AS created, is_unique FROM _indexes"
    )
}

/// Lists, creates or drops indexes on JSON fields
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite indexes create visits mrn
  kimberlite indexes create 'patient-*' '$.insurance.number'
  kimberlite indexes create users email --unique
  kimberlite indexes drop visits mrn"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's indexes, and whether each is ready; the default
    List(ListArgs),
    /// Indexes a field; existing events are indexed in the background
    Create(CreateArgs),
    /// Drops an index; no events are affected
    #[command(alias = "delete")]
    Drop(IndexArgs),
}

#[derive(Debug, clap::Args)]
struct IndexArgs {
    /// A stream's name, or a prefix followed by *
    streams: String,

    /// The field, as in mrn or '$.patient.mrn'
    path: String,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
struct CreateArgs {
    /// Reject an append if another subject has its value; the stream is read for duplicates first
    #[arg(long)]
    unique: bool,

    #[command(flatten)]
    index: IndexArgs,
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    match &args.action {
        None => args.list.print(list_sql, signals).await,
        Some(Action::List(list)) => list.print(list_sql, signals).await,
        Some(Action::Create(CreateArgs { unique, index })) => {
            let IndexArgs { streams, path, connection } = index;
            let options = CreateIndexOptions::default().unique(*unique);
            let kind = if *unique { "unique index" } else { "index" };
            let create = async |client: Client| {
                Ok(match client.create_index_with(streams, path, &options).await?.changed {
                    true => format!("created the {kind} on {path} of {streams}"),
                    false => format!("the {kind} on {path} of {streams} already exists"),
                })
            };
            print(connection, signals, create).await
        }
        Some(Action::Drop(IndexArgs { streams, path, connection })) => {
            let drop = async |client: Client| match client.drop_index(streams, path).await?.changed
            {
                true => Ok(format!("dropped the index on {path} of {streams}")),
                false => Err(Failure::new(
                    exit::NOT_FOUND,
                    format!("there is no index on {path:?} of {streams:?}"),
                )
                .hint("`kimberlite indexes` lists all indexes")),
            };
            print(connection, signals, drop).await
        }
    }
}

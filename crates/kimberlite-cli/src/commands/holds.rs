//! The command `kimberlite holds`: lists, places and releases legal holds.

use clap::Subcommand;
use kimberlite::{At, Client, PlaceHoldOptions, Value};

use super::read::table_name;
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape, note};
use crate::reports::distinct;
use crate::rows::{self, RowFormat};
use crate::signals::Signals;
use crate::statements::{QueryStyle, statement_rows};

fn list_sql(format: RowFormat) -> String {
    let placed = format.time_sql("placed");
    format!("SELECT name, stream, subject, placed_by, {placed} AS placed FROM _holds")
}

/// Lists, places or releases legal holds
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite holds place case-12 --subject patient/9
  kimberlite holds place case-13 --subject patient/7 --subject lab/1042
  kimberlite holds
  kimberlite holds release case-12"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// The output format
    #[arg(short, long, value_enum, default_value_t = RowFormat::Table)]
    pub(super) format: RowFormat,

    #[command(flatten)]
    pub(super) connection: ConnectionOptions,
}

impl ListArgs {
    /// Prints the rows of a query.
    pub(super) async fn print(
        &self,
        sql: fn(RowFormat) -> String,
        signals: &Signals,
    ) -> CliResult<()> {
        self.print_chosen(async |_: &Client| Ok(sql(self.format)), signals).await
    }

    /// The same for a query that depends on the database.
    pub(super) async fn print_chosen(
        &self,
        choose: impl AsyncFn(&Client) -> CliResult<String>,
        signals: &Signals,
    ) -> CliResult<()> {
        rows::check_printable(self.format)?;
        let (format, params, named_params) = (self.format, Vec::new(), Vec::new());
        let style = QueryStyle { at: At::Now, format, raw: false, params, named_params };
        let work = async |client: Client| {
            let mut out = Output::stdout();
            let sql = signals.interruptible(choose(&client)).await?;
            signals.interruptible(statement_rows(&client, &sql, &style, &mut out)).await?;
            out.finish()
        };
        self.connection.with_client(DatabaseMode::MustExist, signals, work).await
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's holds; the default
    List(ListArgs),
    /// Holds existing and future events; without options, all of the tenant's
    Place(PlaceArgs),
    /// Releases holds; needs allow_removal
    Release {
        /// The name of each hold
        #[arg(required = true)]
        name: Vec<String>,
        #[command(flatten)]
        connection: ConnectionOptions,
    },
}

#[derive(Debug, clap::Args)]
struct PlaceArgs {
    /// The hold's name, such as a case number
    name: String,

    /// Holds only events of this stream
    #[arg(long, value_name = "NAME")]
    stream: Option<String>,

    /// Holds only events with exactly this subject. If it is repeated, each subject gets a hold,
    /// named NAME/1, NAME/2 and so on
    #[arg(long)]
    subject: Vec<String>,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let mut lines = Vec::new();
    let result = match &args.action {
        None => return args.list.print(list_sql, signals).await,
        Some(Action::List(list)) => return list.print(list_sql, signals).await,
        Some(Action::Place(args)) => {
            let work = async |client: Client| {
                signals.interruptible(place(&client, args, &mut lines)).await
            };
            args.connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
        Some(Action::Release { name, connection }) => {
            let work = async |client: Client| {
                signals.interruptible(release(&client, name, &mut lines)).await
            };
            connection.with_client(DatabaseMode::MustExist, signals, work).await
        }
    };
    // The holds that were changed before a failure are reported too.
    let mut out = Output::stdout();
    let printed = lines.iter().try_for_each(|line| out.line(&escape::text(line)));
    result.and(printed.and_then(|()| out.flush()))
}

async fn place(client: &Client, args: &PlaceArgs, lines: &mut Vec<String>) -> CliResult<()> {
    let mut options = PlaceHoldOptions::default();
    let mut table = String::from("_events");
    if let Some(name) = &args.stream {
        let info = find_stream(client, name).await?;
        (options.stream, table) = (Some(info.stream_id.into()), table_name(&info));
    }
    let subjects = distinct(&args.subject);
    for index in 0..subjects.len().max(1) {
        let name = match subjects.len() {
            0 | 1 => args.name.clone(),
            _ => format!("{}/{}", args.name, index + 1),
        };
        options.subject = subjects.get(index).map(ToString::to_string);
        lines.push(match client.place_hold(&name, &options).await?.created {
            true => format!("placed hold {name}"),
            false => format!("hold {name} is already in place"),
        });
        if let Some(subject) = &options.subject {
            warn_if_unmatched(client, &table, subject).await;
        }
    }
    Ok(())
}

/// A mistyped subject protects nothing. It is not an error, because holds also cover future events.
async fn warn_if_unmatched(client: &Client, table: &str, subject: &str) {
    // A token with require_actor may place a hold without a person, but its query would be refused.
    if client.as_core().describe_permissions().await.is_ok_and(|allowed| !allowed.may_query) {
        return note("warning: checking whether the hold matches any events needs --acting-for");
    }
    let sql = format!("SELECT 1 FROM {table} WHERE subject = ? LIMIT 1");
    let warning = match client.query(&sql, [Value::String(subject.into())]).await {
        Ok(found) if found.row_count() > 0 => return,
        Ok(_) => format!("the hold matches no events; check the case and spaces of {subject:?}"),
        Err(error) => format!("cannot check whether the hold matches any events: {error}"),
    };
    note(&format!("warning: {}", escape::text(&warning)));
}

async fn release(client: &Client, names: &[String], lines: &mut Vec<String>) -> CliResult<()> {
    for name in distinct(names) {
        if !client.release_hold(name).await?.released {
            return Err(Failure::new(exit::NOT_FOUND, format!("there is no hold {name:?}"))
                .hint("`kimberlite holds` lists all holds"));
        }
        lines.push(format!("released hold {name}"));
    }
    Ok(())
}

//! The command `kimberlite holds`: lists, places and releases legal holds.

use clap::Subcommand;
use kimberlite::{At, Client, ErrorReason, PlaceHoldOptions, PlaceHoldResult};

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
  kimberlite holds place case-14 --subject patient/30 --in-advance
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
    ///
    /// A subject without events may be misspelled, so it gets no hold and the exit code is 2,
    /// unless you pass --in-advance. The other subjects still get theirs.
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

    /// Places the hold even if no event has its subject yet
    #[arg(long, requires = "subject")]
    in_advance: bool,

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
    let mut options = PlaceHoldOptions::default().in_advance(args.in_advance);
    if let Some(name) = &args.stream {
        options.stream = Some(find_stream(client, name).await?.stream_id.into());
    }
    let subjects = distinct(&args.subject);
    let mut rejections = Vec::new();
    for index in 0..subjects.len().max(1) {
        let name = match subjects.len() {
            0 | 1 => args.name.clone(),
            _ => format!("{}/{}", args.name, index + 1),
        };
        options.subject = subjects.get(index).map(ToString::to_string);
        match client.place_hold(&name, &options).await {
            Ok(hold) => lines.push(report(&name, &hold, &options)),
            // One misspelled subject must not leave the following ones unprotected.
            Err(error) if error.reason() == ErrorReason::SubjectWithoutEvents => {
                let subject = options.subject.as_deref().unwrap_or_default();
                rejections.push(format!("{subject:?}: {}", error.detail));
            }
            Err(error) => return Err(error.into()),
        }
    }
    if rejections.is_empty() {
        return Ok(());
    }
    Err(Failure::usage(escape::text(&rejections.join("; ")))
        .hint("subjects are compared byte for byte; --in-advance holds one that has no events yet"))
}

/// Returns the output for a hold that is in force, and warns if it may protect nothing.
fn report(name: &str, hold: &PlaceHoldResult, options: &PlaceHoldOptions) -> String {
    let warn = |warning: &str| note(&escape::text(&format!("warning: hold {name}: {warning}")));
    let state = match hold.created {
        true => format!("placed hold {name}"),
        false => format!("hold {name} is already in place"),
    };
    if !hold.is_counted {
        warn("the server did not count the events that it protects, so check its scope");
        return state;
    }
    if hold.events == 0 && !options.in_advance {
        warn("it matches no events");
    }
    format!("{state}; events that it protects: {}", hold.events)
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

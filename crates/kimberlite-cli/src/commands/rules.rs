//! The command `kimberlite rules`: lists, sets and drops append rules.

use clap::{ArgGroup, Subcommand};
use kimberlite::{Client, SetAppendRuleOptions};

use super::holds::ListArgs;
use super::views::print;
use crate::connect::ConnectionOptions;
use crate::failure::{CliResult, Failure, exit};
use crate::rows::RowFormat;
use crate::signals::Signals;

fn list_sql(format: RowFormat) -> String {
    let created = format.time_sql("created");
    format!(
        "SELECT streams, require_json, require_subject, created_by, {created} AS created \
         FROM _append_rules"
    )
}

/// Lists, sets or drops rules that reject events without JSON or a subject
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  kimberlite rules set visits --require-json --require-subject
  kimberlite rules set 'patient-*' --require-subject
  kimberlite rules drop visits"
)]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the tenant's append rules; the default
    List(ListArgs),
    /// Replaces the rule of a stream or a prefix; existing events are not checked
    Set(SetArgs),
    /// Drops a rule
    #[command(alias = "delete")]
    Drop(ScopeArgs),
}

#[derive(Debug, clap::Args)]
struct ScopeArgs {
    /// A stream's name, or a prefix followed by *
    streams: String,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("requirements").required(true).multiple(true)))]
struct SetArgs {
    /// Rejects events whose data is not valid JSON
    #[arg(long, group = "requirements")]
    require_json: bool,

    /// Rejects events without a subject
    #[arg(long, group = "requirements")]
    require_subject: bool,

    #[command(flatten)]
    scope: ScopeArgs,
}

/// Runs the action.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let options = SetAppendRuleOptions::default();
    match &args.action {
        None => args.list.print(list_sql, signals).await,
        Some(Action::List(list)) => list.print(list_sql, signals).await,
        Some(Action::Set(SetArgs { require_json, require_subject, scope })) => {
            let options = options.require_json(*require_json).require_subject(*require_subject);
            let required = match (require_json, require_subject) {
                (true, true) => "valid JSON and a subject",
                (true, false) => "valid JSON",
                (false, _) => "a subject",
            };
            let set = async |client: Client| {
                client.set_append_rule(&scope.streams, &options).await?;
                Ok(format!("new events of {} need {required}", scope.streams))
            };
            print(&scope.connection, signals, set).await
        }
        Some(Action::Drop(ScopeArgs { streams, connection })) => {
            let drop = async |client: Client| {
                if client.set_append_rule(streams, &options).await?.changed {
                    return Ok(format!("dropped the rule for {streams}"));
                }
                Err(Failure::new(exit::NOT_FOUND, format!("there is no rule for {streams:?}"))
                    .hint("`kimberlite rules` lists all rules"))
            };
            print(connection, signals, drop).await
        }
    }
}

//! The command `kimberlite mcp`: a read-only Model Context Protocol server for AI assistants.

mod catalog;
mod protocol;
mod table;
mod tools;

use std::time::Duration;

use kimberlite::Client;

use self::tools::Tools;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure};
use crate::signals::Signals;

/// Starts the purpose of every audit record, to tell an assistant's accesses from the person's own.
const PURPOSE_PREFIX: &str = "AI assistant";

/// Serves read-only tools to an AI assistant, by the Model Context Protocol
///
/// The assistant's application starts this command, and talks to it on standard input and output.
/// Results go to the assistant's provider. It needs --acting-for. Without --allow-phi, it accepts
/// only a token whose grants exclude all PHI streams and the audit trail.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite mcp --token-file assistant.token --acting-for dr-lee
  kimberlite mcp --acting-for dr-lee --allow-phi --purpose 'chart review'")]
pub(crate) struct Args {
    /// Lets the assistant read the PHI and audit records that the token allows; needs --purpose
    #[arg(long)]
    allow_phi: bool,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Serves until standard input closes.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let (_, purpose) = args.connection.actor()?.ok_or_else(|| {
        Failure::usage("an assistant must act for a person")
            .hint("name one with --acting-for USER or KIMBERLITE_ACTING_FOR")
    })?;
    let purpose = match purpose.trim() {
        "" if args.allow_phi => {
            return Err(Failure::usage("--allow-phi needs a purpose")
                .hint("state it with --purpose TEXT or KIMBERLITE_PURPOSE"));
        }
        "" => PURPOSE_PREFIX.to_string(),
        stated => format!("{PURPOSE_PREFIX}: {stated}"),
    };
    let connection = ConnectionOptions { purpose: Some(purpose), ..args.connection.clone() };
    let timeout = Duration::from_millis(connection.timeout_ms);
    let serve = async |unaudited: Client| {
        let client = unaudited.as_core().with_audited_queries().into();
        let tools = Tools { client, unaudited, allow_phi: args.allow_phi, timeout };
        tools.check_token().await?;
        protocol::serve(tools).await
    };
    let work = async |client: Client| signals.interruptible(serve(client)).await;
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

//! The command `kimberlite tenants`: moves a tenant to its own database.

use std::path::PathBuf;
use std::time::Instant;

use clap::{Subcommand, ValueEnum, value_parser};
use kimberlite::Client;
use kimberlite_backup::{
    MoveOptions, MoveProgress, MoveStage, MoveState, cancel_move, describe_move, move_tenant,
};
use kimberlite_crypto::KeySource;
use kimberlite_proof::MoveStep;

use super::removal_progress::conclude;
use crate::backup_keys::encryption;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure};
use crate::key_options::{load, parse_command};
use crate::output::confirm::confirm;
use crate::output::{Output, escape, note, progress};
use crate::signals::Signals;
use crate::stores::{check_no_key, failure, warn_if_inside_database};

/// Moves a tenant to its own database; needs the admin role on all tenants
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite tenants move 7 ./data --to tls://db7.internal:5432 \\
    --new-signing-key-file sign.key
  kimberlite tenants status 7
  kimberlite tenants cancel-move 7")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Moves a tenant into a new data directory, with all of its history and evidence
    ///
    /// Copies the tenant while it is in use, and freezes it only for the remainder. Then removes its
    /// events from this database, despite holds and locked policies. Needs allow_removal, and a
    /// signing key on both sides. To resume an interrupted move, run the command again.
    Move(Box<MoveArgs>),
    /// Shows how far a tenant's move has come, and the next step
    Status(Target),
    /// Lets a frozen tenant continue in this database, unless it has been released
    CancelMove(Target),
}

#[derive(Debug, clap::Args)]
struct Target {
    /// The tenant that moves
    #[arg(value_name = "TENANT", value_parser = value_parser!(u64).range(1..))]
    moving: u64,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
struct MoveArgs {
    /// The tenant that moves. --tenant must name one that stays
    #[arg(value_name = "TENANT", value_parser = value_parser!(u64).range(1..))]
    moving: u64,

    /// The data directory of the new database, which must be new or empty
    directory: PathBuf,

    /// A client address of the new database, which the tenant's clients get in their errors; repeat
    /// for each member
    #[arg(long, value_name = "ADDRESS", required = true)]
    to: Vec<String>,

    /// Reads the new database's signing keys from this file
    #[arg(long, value_name = "FILE", conflicts_with = "new_signing_key_command")]
    new_signing_key_file: Option<PathBuf>,

    /// Runs this command, without a shell, to print the new database's signing keys
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    new_signing_key_command: Option<KeySource>,

    /// Encrypts the new database with the keys in this file
    #[arg(long, alias = "new-key-file", value_name = "FILE")]
    #[arg(conflicts_with = "new_data_key_command")]
    new_data_key_file: Option<PathBuf>,

    /// Runs this command, without a shell, to print the keys that encrypt the new database
    #[arg(long, alias = "new-key-command", value_name = "COMMAND", value_parser = parse_command)]
    new_data_key_command: Option<KeySource>,

    /// Does not encrypt the new database, even if this one is encrypted
    #[arg(long, conflicts_with_all = ["new_data_key_file", "new_data_key_command"])]
    plaintext: bool,

    /// Stops after this step, while the move can still be cancelled
    #[arg(long, value_name = "STEP", value_enum)]
    stop_after: Option<Stop>,

    /// Waits until compaction has taken the tenant's events from this database's files
    #[arg(long)]
    now: bool,

    /// Moves without asking
    #[arg(long)]
    yes: bool,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Stop {
    /// The tenant is copied, and stays in use
    Copy,
    /// The directory is complete, and the tenant stays frozen
    Verify,
}

pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let connection = match &args.action {
        Action::Move(args) => &args.connection,
        Action::Status(target) | Action::CancelMove(target) => &target.connection,
    };
    let work = async |client: Client| match &args.action {
        Action::Move(args) => signals.interruptible(run_move(args, &client)).await,
        Action::Status(Target { moving, .. }) => {
            let status =
                async { print(&describe(*moving, &describe_move(&client, *moving).await?)) };
            signals.interruptible(status).await
        }
        Action::CancelMove(target) => signals.interruptible(cancel(&client, target.moving)).await,
    };
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn run_move(args: &MoveArgs, client: &Client) -> CliResult<()> {
    let (tenant, options) = (args.moving, options(args)?);
    if options.stop_after > MoveStage::Copied {
        let question =
            format!("Freeze tenant {tenant}, and remove it here once its copy is complete?");
        confirm(&question, args.yes).await?;
    }
    let (bar, mut frozen_at) = (progress::entries_bar("copying"), None);
    let mut show = |event| match event {
        MoveProgress::Copying(position, end) => {
            bar.set_length(end);
            bar.set_position(position);
        }
        MoveProgress::Reached(stage) => {
            progress::end(&bar);
            frozen_at = frozen_at.or((stage == MoveStage::Frozen).then(Instant::now));
            // A closed output must not leave the tenant frozen.
            let _ = print(&stage_line(stage, args, frozen_at));
        }
    };
    let result = move_tenant(client, &args.directory, &options, &mut show).await;
    progress::end(&bar);
    if !matches!(result, Ok(MoveStage::Copied))
        && let Ok(state) = describe_move(client, tenant).await
        && state.record.as_ref().is_some_and(|record| record.is_frozen())
        && !matches!(result, Ok(MoveStage::Removed))
    {
        note(&describe(tenant, &state));
    }
    match result.map_err(failure)? {
        MoveStage::Removed => conclude(client, None, args.now).await,
        MoveStage::Copied => print("next: run the command again without --stop-after"),
        _ => Ok(()),
    }
}

fn options(args: &MoveArgs) -> CliResult<MoveOptions> {
    if args.connection.tenant()? == args.moving {
        return Err(Failure::usage(format!(
            "the command is connected to tenant {}, which it would delete",
            args.moving
        ))
        .hint("name a tenant that stays with --tenant; its audit trail records the removal"));
    }
    check_no_key(&args.directory.to_string_lossy(), "--new-data-key-file")?;
    args.directory.parent().into_iter().for_each(warn_if_inside_database);
    let source = |file: &Option<PathBuf>, command: &Option<KeySource>| {
        file.clone().map(KeySource::File).or(command.clone())
    };
    let signing_keys = source(&args.new_signing_key_file, &args.new_signing_key_command);
    let signing_keys = signing_keys.ok_or_else(|| {
        Failure::usage("the new database needs --new-signing-key-file or --new-signing-key-command")
            .hint("`kimberlite key new --signing NAME FILE` creates a key")
    })?;
    let mut options = MoveOptions::new(args.moving, &args.to.join(","), signing_keys);
    let keys =
        load(source(&args.new_data_key_file, &args.new_data_key_command), Some(&args.directory))?;
    options.encryption = encryption(keys, args.plaintext);
    options.stop_after = match args.stop_after {
        Some(Stop::Copy) => MoveStage::Copied,
        Some(Stop::Verify) => MoveStage::Verified,
        None => MoveStage::Removed,
    };
    Ok(options)
}

fn stage_line(stage: MoveStage, args: &MoveArgs, frozen_at: Option<Instant>) -> String {
    let (tenant, directory) = (args.moving, &args.directory);
    match stage {
        MoveStage::Copied => format!("copied tenant {tenant}"),
        MoveStage::Frozen => format!("froze tenant {tenant}; its clients get TENANT_MOVED"),
        MoveStage::Verified => format!("verified the complete copy in {directory:?}"),
        MoveStage::Released => {
            format!("released tenant {tenant}; the move can no longer be cancelled")
        }
        MoveStage::Activated => {
            let after =
                |at: Instant| format!(" {:.1} s after the freeze", at.elapsed().as_secs_f64());
            format!(
                "activated the copy{}\nnext: start a server on {directory:?}, connect the tenant's \
                 clients to it, and back it up",
                frozen_at.map(after).unwrap_or_default()
            )
        }
        MoveStage::Removed => {
            format!("removed the events of tenant {tenant} from the old database")
        }
    }
}

async fn cancel(client: &Client, tenant: u64) -> CliResult<()> {
    let was_frozen = describe_move(client, tenant).await?.step() == Some(MoveStep::Frozen);
    cancel_move(client, tenant).await?;
    print(&match was_frozen {
        true => format!("cancelled the move; tenant {tenant} is in use again"),
        false => format!("tenant {tenant} is not frozen"),
    })?;
    print("next: delete the move's DIRECTORY or DIRECTORY.restoring, which has the tenant's events")
}

fn describe(tenant: u64, state: &MoveState) -> String {
    let (position, to) = state.record.as_ref().map_or((0, ""), |it| (it.position, &it.addresses));
    let to = escape::text(to);
    match (state.step(), state.is_deleted) {
        (Some(MoveStep::Frozen), _) => format!(
            "tenant {tenant} is frozen at position {position} for a move to {to}\nnext: run \
             `kimberlite tenants move` again, or `kimberlite tenants cancel-move {tenant}`"
        ),
        (Some(MoveStep::Released), false) => format!(
            "tenant {tenant} was frozen at position {position}, and released to {to}\nnext: run \
             `kimberlite tenants move` again, with the same directory"
        ),
        (Some(MoveStep::Released), true) => format!(
            "tenant {tenant} has moved to {to}, and is deleted here\nit was frozen at position \
             {position}; if `kimberlite tenants move` did not finish, run it again"
        ),
        (_, true) => format!("tenant {tenant} is deleted"),
        (Some(MoveStep::Activated), _) => format!("tenant {tenant} has moved here, and is in use"),
        _ => format!("tenant {tenant} is in use"),
    }
}

fn print(text: &str) -> CliResult<()> {
    let mut out = Output::stdout();
    out.line(text)?;
    out.flush()
}

//! The command `kimberlite tenants`: moves a tenant to its own database.

use std::path::PathBuf;
use std::time::Instant;

use clap::{Subcommand, ValueEnum, value_parser};
use kimberlite::Client;
use kimberlite_backup::{
    MemberAccess, MoveOptions, MoveProgress, MoveStage, MoveState, cancel_move, describe_move,
    finish_move, forget_copy, move_tenant,
};
use kimberlite_crypto::KeySource;
use kimberlite_proof::MoveStep;
use kimberlite_server::ServerConfig;

use super::removal_progress::status;
use crate::backup_keys::encryption;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::key_options::{load, parse_command};
use crate::output::confirm::confirm;
use crate::output::{Output, escape, note, progress};
use crate::signals::Signals;
use crate::stores::{check_no_key, failure};

/// Moves a tenant to its own database; needs the admin role on all tenants
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite tenants move 7 ./data --to tls://db7.internal:5432 \\
    --new-config db7.toml
  kimberlite tenants finish-move 7 --new-token-file db7.token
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
    /// Copies the tenant while it is in use, and freezes it only for the remainder. This database
    /// keeps the events until finish-move. If a hold or a retention period protects any, the
    /// configuration needs a [[successor]]. Needs allow_removal, and a signing key on both sides.
    /// To resume an interrupted move, run the command again.
    Move(Box<MoveArgs>),
    /// Removes a moved tenant from this database, once the new one proves that it is serving
    ///
    /// Connects to the addresses that the move has recorded. Then removes the events despite holds
    /// and retention periods, waits for their compaction, and tells the new database, whose erasure
    /// requests have waited for that.
    FinishMove(FinishArgs),
    /// Shows how far a tenant's move has come, and the next step
    Status(Target),
    /// Lets a frozen tenant continue in this database, unless it has been released
    CancelMove(Target),
    /// States that a move's copy was deleted, so that erasure requests stop waiting for it
    ///
    /// Fails if this machine still has that copy, in DIRECTORY or DIRECTORY.restoring.
    ForgetCopy {
        #[command(flatten)]
        target: Target,

        /// The copy, as `kimberlite tenants status` lists it
        copy: String,
    },
}

#[derive(Debug, clap::Args)]
struct FinishArgs {
    /// Reads the token for the new database from this file; it needs the admin role on all tenants
    #[arg(long, value_name = "FILE", required_unless_present = "new_address")]
    new_token_file: Option<PathBuf>,

    /// Connects to the new database here instead, if the recorded addresses are wrong or it is
    /// embedded. It must still have the signing key that the move has recorded
    #[arg(long, value_name = "ADDRESS")]
    new_address: Option<String>,

    /// A PEM file with the new database's CA certificates, instead of --tls-ca
    #[arg(long, value_name = "FILE")]
    new_tls_ca: Option<PathBuf>,

    /// Removes the events without asking
    #[arg(long)]
    yes: bool,

    #[command(flatten)]
    target: Target,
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

    /// The new server's configuration file. It is checked before the freeze, and supplies the keys
    #[arg(long, value_name = "FILE", conflicts_with_all = [
        "new_signing_key_file", "new_signing_key_command", "new_data_key_file",
        "new_data_key_command",
    ])]
    new_config: Option<PathBuf>,

    /// Reads the new database's signing keys from this file
    #[arg(long, value_name = "FILE", conflicts_with = "new_signing_key_command")]
    new_signing_key_file: Option<PathBuf>,

    /// Runs this command, without a shell, to print the new database's signing keys
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    new_signing_key_command: Option<KeySource>,

    /// Encrypts the new database with the keys in this file
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with = "new_data_key_command")]
    new_data_key_file: Option<PathBuf>,

    /// Runs this command, without a shell, to print the keys that encrypt the new database
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    new_data_key_command: Option<KeySource>,

    /// Does not encrypt the new database, even if this one is encrypted
    #[arg(long, conflicts_with_all = ["new_data_key_file", "new_data_key_command"])]
    plaintext: bool,

    /// Stops after this step, while the move can still be cancelled
    #[arg(long, value_name = "STEP", value_enum)]
    stop_after: Option<Stop>,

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
        Action::Status(target)
        | Action::CancelMove(target)
        | Action::ForgetCopy { target, .. }
        | Action::FinishMove(FinishArgs { target, .. }) => &target.connection,
    };
    let work = async |client: Client| match &args.action {
        Action::Move(args) => signals.interruptible(run_move(args, &client)).await,
        Action::FinishMove(args) => signals.interruptible(finish(args, &client)).await,
        Action::Status(target) => signals.interruptible(show_status(&client, target.moving)).await,
        Action::CancelMove(target) => signals.interruptible(cancel(&client, target.moving)).await,
        Action::ForgetCopy { target, copy } => {
            signals.interruptible(forget(&client, target.moving, copy)).await
        }
    };
    connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn run_move(args: &MoveArgs, client: &Client) -> CliResult<()> {
    let (tenant, options) = (args.moving, options(args)?);
    if options.stop_after > MoveStage::Copied {
        let question =
            format!("Freeze tenant {tenant}, and hand it over once its copy is complete?");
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
        && !matches!(result, Ok(MoveStage::Activated))
    {
        note(&describe(tenant, &state));
    }
    match result.map_err(failure)? {
        MoveStage::Activated if describe_move(client, tenant).await?.is_deleted => Ok(()),
        MoveStage::Activated => print(&format!(
            "kept the events of tenant {tenant} in the old database\n\
             next: once the new server is running, run `kimberlite tenants finish-move {tenant}`"
        )),
        MoveStage::Copied => print("next: run the command again without --stop-after"),
        _ => Ok(()),
    }
}

async fn finish(args: &FinishArgs, client: &Client) -> CliResult<()> {
    let Target { moving: tenant, connection: old } = &args.target;
    check_stays(old, *tenant)?;
    // The old database's token must not go to addresses that another admin has recorded.
    let is_embedded = args.new_address.as_ref().is_some_and(|it| it.starts_with("embedded:"));
    if args.new_token_file.is_none() && !is_embedded {
        return Err(Failure::usage("a new database on a server needs --new-token-file"));
    }
    let mut new = old.clone();
    (new.token, new.token_file) = (None, args.new_token_file.clone());
    (new.tls_ca, new.tls_server_name) = (args.new_tls_ca.clone().or(new.tls_ca), None);
    let state = describe_move(client, *tenant).await?;
    if let Some(address) = args.new_address.as_ref().filter(|it| it.starts_with("tcp://")) {
        // The old database's TLS options do not apply to a successor without TLS.
        new.address = vec![address.clone()];
        new.tls_ca.clone_from(&args.new_tls_ca);
        new.tls_cert = None;
        new.tls_key = None;
    }
    let successor = MemberAccess { config: new.config()?, actor: new.actor()? };
    if state.step() == Some(MoveStep::Released) && !state.is_deleted {
        let question = format!("Remove tenant {tenant} here? Back up its new database first.");
        confirm(&question, args.yes).await?;
    }
    while !finish_move(client, *tenant, &successor, args.new_address.as_deref()).await? {
        status(client, None, true).await?;
    }
    print(&format!(
        "the new database has confirmed that it serves tenant {tenant}\nthe tenant's events have \
         left the old database's files"
    ))
}

fn check_stays(connection: &ConnectionOptions, moving: u64) -> CliResult<()> {
    if connection.tenant()? != moving {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "the command is connected to tenant {moving}, which it would delete"
    ))
    .hint("name a tenant that stays with --tenant; its audit trail records the removal"))
}

/// The sources of the new database's signing keys and data keys.
fn new_keys(args: &MoveArgs) -> CliResult<(KeySource, Option<KeySource>)> {
    if let Some(file) = &args.new_config {
        let settings = ServerConfig::from_file(file);
        let keys = settings.and_then(|it| it.check_as_successor(args.moving, &args.directory));
        return keys.map_err(|e| Failure::usage(e.detail).during("--new-config"));
    }
    let source = |file: &Option<PathBuf>, command: &Option<KeySource>| {
        file.clone().map(KeySource::File).or(command.clone())
    };
    let signing_keys = source(&args.new_signing_key_file, &args.new_signing_key_command);
    let signing_keys = signing_keys.ok_or_else(|| {
        Failure::usage(
            "the new database needs --new-config, --new-signing-key-file or \
             --new-signing-key-command",
        )
        .hint("`kimberlite key new --signing NAME FILE` creates a key")
    })?;
    Ok((signing_keys, source(&args.new_data_key_file, &args.new_data_key_command)))
}

fn options(args: &MoveArgs) -> CliResult<MoveOptions> {
    check_stays(&args.connection, args.moving)?;
    check_no_key(&args.directory.to_string_lossy(), "--new-data-key-file")?;
    let (signing_keys, data_keys) = new_keys(args)?;
    let mut options = MoveOptions::new(args.moving, &args.to.join(","), signing_keys);
    options.encryption = encryption(load(data_keys, Some(&args.directory))?, args.plaintext);
    options.stop_after = match args.stop_after {
        Some(Stop::Copy) => MoveStage::Copied,
        Some(Stop::Verify) => MoveStage::Verified,
        None => MoveStage::Activated,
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
                "activated the copy{}\nnext: start a server with [removal] enabled on {directory:?}, \
                 connect the tenant's clients to it, and back it up",
                frozen_at.map(after).unwrap_or_default()
            )
        }
    }
}

async fn cancel(client: &Client, tenant: u64) -> CliResult<()> {
    let was_frozen = describe_move(client, tenant).await?.step() == Some(MoveStep::Frozen);
    let state = cancel_move(client, tenant).await?;
    print(&match was_frozen {
        true => format!("cancelled the move; tenant {tenant} is in use again"),
        false => format!("tenant {tenant} is not frozen"),
    })?;
    print(
        "next: delete the move's DIRECTORY or DIRECTORY.restoring, which has the tenant's events",
    )?;
    print_copies(tenant, &state);
    Ok(())
}

async fn forget(client: &Client, tenant: u64, copy: &str) -> CliResult<()> {
    let before = describe_move(client, tenant).await?.copies;
    let after = forget_copy(client, tenant, copy).await.map_err(failure)?.copies;
    let Some(forgotten) = before.iter().find(|name| !after.contains(name)) else {
        let message = format!("this database knows no copy {copy:?} of tenant {tenant}");
        return Err(Failure::new(exit::NOT_FOUND, message)
            .hint(format!("`kimberlite tenants status {tenant}` lists the copies")));
    };
    print(&format!("forgot the copy {}", escape::text(forgotten)))
}

async fn show_status(client: &Client, tenant: u64) -> CliResult<()> {
    let state = describe_move(client, tenant).await?;
    print(&describe(tenant, &state))?;
    print_copies(tenant, &state);
    Ok(())
}

/// Lists the copies on standard error, because scripts compare the status itself.
fn print_copies(tenant: u64, state: &MoveState) {
    if !state.copies.is_empty() {
        let names = Vec::from_iter(state.copies.iter().map(|name| escape::text(name)));
        note(&format!(
            "erasure requests wait for these copies until the move is finished, or you delete them \
             and run `kimberlite tenants forget-copy {tenant} COPY`. A path shows where a copy \
             was written; never delete a database that has since replaced it there.\n  {}",
            names.join("\n  ")
        ));
    }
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
             `kimberlite tenants move` again with the same directory, unless it has printed \
             `activated`; then start the new server, and run `kimberlite tenants finish-move \
             {tenant}`"
        ),
        (Some(MoveStep::Released), true) => format!(
            "tenant {tenant} has moved to {to}, and is deleted here\nit was frozen at position \
             {position}; if `kimberlite tenants finish-move` did not finish, run it again"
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

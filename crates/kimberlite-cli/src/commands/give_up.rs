//! The command `kimberlite give-up`: erases a damaged block that no copy can repair.

use kimberlite::{Client, GiveUpBlockOptions, GivenUpBlock, StreamId};

use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure};
use crate::output::Output;
use crate::output::confirm::confirm;
use crate::signals::Signals;

/// Permanently erases the events of a damaged block that no copy can repair
///
/// Reads, erasures, backups and compaction can then pass the block, and `verify` reports its events
/// as given up. Try `kimberlite repair --from` with every backup first, because a later restore
/// erases these events too. If the segment's parity file can repair the damage, the command does
/// that instead, and erases nothing. Shows a dry run and asks first. Needs allow_removal.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite give-up visits --offset 1200 --dry-run
  kimberlite give-up --tenant 7 --stream-id 31 --offset 1200")]
pub(crate) struct Args {
    /// The stream's name, as `verify` reports it
    #[arg(required_unless_present = "stream_id")]
    stream: Option<String>,

    /// The stream's id instead, as the blocker of an erasure request reports it
    #[arg(long, value_name = "NUMBER", conflicts_with = "stream")]
    stream_id: Option<u64>,

    /// Any offset in the block
    #[arg(long, value_name = "NUMBER")]
    offset: u64,

    /// Only shows what would be erased
    #[arg(long)]
    dry_run: bool,

    /// Proceeds without asking
    #[arg(long)]
    yes: bool,

    #[command(flatten)]
    connection: ConnectionOptions,
}

pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let work = async |client: Client| signals.interruptible(give_up(args, &client)).await;
    match args.connection.with_client(DatabaseMode::MustExist, signals, work).await {
        Err(Failure::OutputClosed) if !args.dry_run => {
            Err(Failure::failed("standard output was closed, so the block may not be given up"))
        }
        result => result,
    }
}

async fn give_up(args: &Args, client: &Client) -> CliResult<()> {
    let stream = StreamId(match args.stream_id {
        Some(stream_id) => stream_id,
        None => find_stream(client, args.stream.as_deref().unwrap_or_default()).await?.stream_id,
    });
    let mut out = Output::stdout();
    let dry_run = GiveUpBlockOptions::default().dry_run(true);
    let preview = client.give_up_block(stream, args.offset, &dry_run).await?;
    out.line(&format!("dry run: events to give up: {}", describe(&preview)))?;
    if preview.events == 0 {
        out.line("nothing is lost: the block can be repaired, or its events were removed before")?;
    }
    out.flush()?;
    if args.dry_run {
        return Ok(());
    }
    confirm("This cannot be undone. Give up the block?", args.yes).await?;
    let result = client.give_up_block(stream, args.offset, &GiveUpBlockOptions::default()).await?;
    out.line(&format!("given up: {}", describe(&result)))?;
    out.flush()
}

fn describe(block: &GivenUpBlock) -> String {
    let last_offset = block.end_offset.saturating_sub(1);
    format!("{}, in the block with offsets {} to {last_offset}", block.events, block.first_offset)
}

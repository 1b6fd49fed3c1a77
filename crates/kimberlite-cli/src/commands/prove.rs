//! The command `kimberlite prove`: writes the proof of one event.

use std::path::{Path, PathBuf};

use kimberlite::{Client, ProveOptions, StreamId};
use kimberlite_proof::inspect_proof;

use crate::connect::{AUDIT_STREAM, ConnectionOptions, DatabaseMode, find_stream};
use crate::consistency::{CheckpointPair, checkpoint_of};
use crate::failure::{CliResult, Failure};
use crate::output::Output;
use crate::proof_files::read_text;
use crate::signals::Signals;
use crate::witnesses::{Witness, WitnessOptions};

/// Creates a proof of one event that can be verified offline
///
/// Run `kimberlite sign` after the event was appended. The proof contains the event's whole block,
/// so the command fails with exit code 2 unless the block's other events have the same subject.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite prove visits 41 --output visit.tlog-proof
  kimberlite prove --between march.checkpoint visit.tlog-proof -o FILE")]
pub(crate) struct Args {
    /// The stream's name
    #[arg(required_unless_present = "between")]
    stream: Option<String>,

    /// The event's offset
    #[arg(required_unless_present = "between")]
    offset: Option<u64>,

    /// Proves instead that two signed checkpoints or proofs belong to one history, for `verify
    /// --consistency`. Needs the admin or auditor role
    #[arg(long, num_args = 2, value_name = "FILE", action = clap::ArgAction::Set)]
    #[arg(conflicts_with_all = ["stream", "offset", "allow_other_subjects", "witness"])]
    between: Vec<PathBuf>,

    /// Writes to this new file; only its owner can read an event's proof [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// Writes the proof even if it discloses events that have another subject, or none
    #[arg(long)]
    allow_other_subjects: bool,

    /// Selects the default, as scripts for 0.1.1 do
    #[arg(long, hide = true, conflicts_with = "allow_other_subjects")]
    single_subject: bool,

    #[command(flatten)]
    witnesses: WitnessOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    if let [first, second] = &args.between[..] {
        return prove_consistency(args, first, second, signals).await;
    }
    let witnesses = args.witnesses.witnesses(args.connection.timeout_ms)?;
    let work = async |client: Client| signals.interruptible(prove(args, &client, &witnesses)).await;
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn prove_consistency(
    args: &Args,
    first: &Path,
    second: &Path,
    signals: &Signals,
) -> CliResult<()> {
    let read = |file: &Path| checkpoint_of(&read_text(file)?).map_err(|e| e.during(file.display()));
    let pair = CheckpointPair::new(read(first)?, read(second)?)?;
    let work = async |client: Client| {
        let mut out = match &args.output {
            Some(file) => Output::create(file)?,
            None => Output::stdout(),
        };
        out.text(&signals.interruptible(pair.prove(&client, args.connection.tenant()?)).await?)?;
        out.finish()
    };
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn prove(args: &Args, client: &Client, witnesses: &[Witness]) -> CliResult<()> {
    let (Some(name), Some(offset)) = (&args.stream, args.offset) else {
        return Err(Failure::usage("specify a stream and an offset, or --between"));
    };
    let stream = match name.as_str() {
        AUDIT_STREAM => client.stream_by_name(AUDIT_STREAM).await?,
        name => find_stream(client, name).await?,
    };
    let mut out = match &args.output {
        Some(file) => Output::create(file)?,
        None => Output::stdout(),
    };
    let options = ProveOptions::default().allow_other_subjects(args.allow_other_subjects);
    let mut proof = client.prove_with(StreamId(stream.stream_id), offset, &options).await?;
    let signed = inspect_proof(&proof)?.signed_checkpoint;
    for witness in witnesses {
        proof += &witness.cosign(client, &signed).await?;
    }
    out.text(&proof)?;
    out.finish()
}

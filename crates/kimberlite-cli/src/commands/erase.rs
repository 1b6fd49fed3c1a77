//! The command `kimberlite erase`: permanently erases selected events.

use std::path::PathBuf;

use clap::ArgGroup;
use kimberlite::{Client, EraseOptions, ErasureReceipt, Value};

use super::clock::print_warnings;
use super::ranges::print_first_ranges;
use super::removals::{
    RemovalOptions, check_kept, conclude, print_blockers, print_unnotified, with_spinner,
};
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure};
use crate::output::confirm::confirm;
use crate::output::{Output, add_hint, note};
use crate::reports::{UNNOTIFIED_SQL, distinct};
use crate::rows::integer;
use crate::signals::Signals;

/// Permanently erases the events of subjects or of a stream
///
/// Shows a dry run and asks first. Needs allow_removal. The exit code is 6 if a hold or retention
/// period protects some of the events; the others are still erased. To finish an interrupted
/// erasure, run the command again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite erase --subject patient/7 --reference request-81 --dry-run
  kimberlite erase --subject patient/7 --reference request-81 --now
  kimberlite erase --stream visits --offset 41,42 --reference incident-5")]
#[command(group(ArgGroup::new("selection").required(true).multiple(true)))]
pub(crate) struct Args {
    /// Identifies the request, such as a ticket number. It is kept permanently, so it must not name
    /// a person
    #[arg(long)]
    reference: String,

    /// Erases only events with exactly this subject; repeat for a person who has several
    #[arg(long, group = "selection")]
    subject: Vec<String>,

    /// Erases only events of this stream
    #[arg(long, group = "selection", value_name = "NAME")]
    stream: Option<String>,

    /// Searches only streams whose names start with this; not a pattern
    #[arg(long, conflicts_with = "stream")]
    prefix: Option<String>,

    /// Erases only the events at these offsets of the stream
    #[arg(
        long = "offset",
        alias = "offsets",
        requires = "stream",
        value_delimiter = ',',
        value_name = "OFFSET,..."
    )]
    offsets: Option<Vec<u64>>,

    /// Writes a signed receipt to this new file, for `kimberlite verify --proof`. The database
    /// needs a signing key
    #[arg(long, value_name = "FILE", conflicts_with = "dry_run")]
    receipt: Option<PathBuf>,

    #[command(flatten)]
    removal: RemovalOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let work = async |client: Client| signals.interruptible(erase(args, &client)).await;
    let result = args.connection.with_client(DatabaseMode::MustExist, signals, work).await;
    result.map_err(|failure| args.removal.unfinished(failure))
}

async fn erase(args: &Args, client: &Client) -> CliResult<()> {
    let file = args.receipt.as_ref().map(|path| Output::create(path, true)).transpose()?;
    let (calls, mut out) = (selections(args, client).await?, Output::stdout());
    let planned = preview(&mut out, client, &args.reference, &calls).await?;
    if args.removal.dry_run {
        return Ok(());
    }
    let question = format!("Events to erase: {planned}. This cannot be undone. Erase?");
    confirm(&question, args.removal.yes).await?;
    if file.is_some() {
        let signed = with_spinner("signing", client.signed_checkpoint(&Default::default())).await;
        signed.map_err(|e| e.during("nothing was erased, because --receipt needs a signature"))?;
    }
    // A receipt covers all earlier calls with its reference, so the last one covers the request.
    let (mut erased, mut last) = (0, None);
    for options in &calls {
        let receipt = with_spinner("erasing", client.erase(&args.reference, options)).await;
        let receipt =
            receipt.map_err(|e| add_hint(e, "the erasure may be incomplete; repeat it"))?;
        erased += new(&receipt);
        last = Some(receipt);
    }
    let receipt = last.ok_or_else(|| Failure::usage("nothing is selected"))?;
    if let Some(mut file) = file {
        if receipt.proof.is_empty() {
            return Err(Failure::failed(
                "the events were erased, but the server signed no receipt",
            )
            .hint("give every member the signing key, then repeat the command"));
        }
        file.text(&receipt.proof)?;
        file.finish()?;
    }
    let (kept, position) = (receipt.kept, receipt.position);
    out.line(&format!("erased: {erased}, kept: {kept}; searched up to position {position}"))?;
    let blockers = print_blockers(&mut out, client, &args.reference).await;
    blockers.map_err(|e| e.during("the erasure is committed, but its state is unknown"))?;
    let readers = print_readers(&mut out, client, &args.reference, &receipt).await;
    readers.map_err(|e| e.during("the erasure is committed, but its readers are unknown"))?;
    out.flush()?;
    conclude(client, Some(&args.reference), args.removal.now).await?;
    check_kept(kept)
}

/// The options of each call: one for each subject, or a single one without a subject.
async fn selections(args: &Args, client: &Client) -> CliResult<Vec<EraseOptions>> {
    let mut options = EraseOptions::default();
    options.prefix.clone_from(&args.prefix);
    options.offsets.clone_from(&args.offsets);
    if let Some(name) = &args.stream {
        options.stream = Some(find_stream(client, name).await?.stream_id.into());
    }
    if args.subject.is_empty() {
        return Ok(vec![options]);
    }
    Ok(distinct(&args.subject).into_iter().map(|name| options.clone().subject(name)).collect())
}

/// Prints the dry run of each call, and returns the number of events that they would erase.
async fn preview(
    out: &mut Output,
    client: &Client,
    reference: &str,
    calls: &[EraseOptions],
) -> CliResult<u64> {
    let (mut planned, mut continues) = (0, false);
    for options in calls {
        let dry_run = options.clone().dry_run(true);
        let preview = with_spinner("searching", client.erase(reference, &dry_run)).await?;
        let subject = options.subject.as_ref().filter(|_| calls.len() > 1);
        let label = subject.map_or(String::new(), |subject| format!(" for {subject:?}"));
        out.line(&format!("dry run{label}: events to erase: {}", new(&preview)))?;
        if subject.is_some() && preview.erased_earlier > 0 {
            out.line("  the request continues, so these lists include its other subjects")?;
        }
        print_preview(out, client, reference, &preview).await?;
        if new(&preview) == 0 && preview.kept == 0 {
            let hint = options.subject.as_ref().map(|_| "; subjects are compared byte for byte");
            note(&format!("warning: no remaining event matches{}", hint.unwrap_or_default()));
        } else {
            continues |= preview.erased_earlier > 0;
        }
        planned += new(&preview);
    }
    if continues {
        note("warning: continuing the request with this reference; a new request needs a new one");
    }
    Ok(planned)
}

/// Prints the readers that the call with this receipt has found.
async fn print_readers(
    out: &mut Output,
    client: &Client,
    reference: &str,
    receipt: &ErasureReceipt,
) -> CliResult<()> {
    let params = vec![Value::String(reference.to_string()), integer(receipt.position)];
    print_unnotified(out, client, UNNOTIFIED_SQL, params).await
}

/// The events that this call erases.
fn new(receipt: &ErasureReceipt) -> u64 {
    receipt.erased.saturating_sub(receipt.erased_earlier)
}

async fn print_preview(
    out: &mut Output,
    client: &Client,
    reference: &str,
    preview: &ErasureReceipt,
) -> CliResult<()> {
    print_first_ranges(out, client, "  erase", &preview.ranges).await?;
    print_first_ranges(out, client, "  keep", &preview.kept_ranges).await?;
    let counts = [
        (preview.erased_earlier, "listed events that were erased earlier under this reference"),
        (preview.kept, "protected events, including those of earlier calls"),
        (preview.shared, "other events that earlier signed checkpoints will no longer cover"),
        (preview.unsalted, "unsalted events, whose hashes can confirm a guess"),
        (preview.audit_records, "audit records that will still name the subject"),
    ];
    for (count, label) in counts.iter().filter(|(count, _)| *count > 0) {
        out.line(&format!("  {label}: {count}"))?;
    }
    print_readers(out, client, reference, preview).await?;
    if preview.kept > 0 {
        print_warnings(out, client).await?;
    }
    out.flush()?;
    Ok(())
}

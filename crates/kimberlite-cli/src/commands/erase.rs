//! The commands `kimberlite erase` and `removals resolve`, which permanently erase events.

use std::path::PathBuf;

use clap::ArgGroup;
use kimberlite::{
    Client, EraseOffsetsOptions, EraseStreamOptions, EraseSubjectsOptions, ErasureOutcome,
    ErasureReceipt, ResolveErasureOptions, SignedCheckpointOptions, StreamId, SubjectMatch, Value,
};

use super::clock::print_warnings;
use super::ranges::print_first_ranges;
use super::removal_progress::{
    Blockers, OWN_WORK_SQL, RemovalOptions, check_kept, conclude, is_table_unavailable,
    print_blockers, print_unnotified, wait_while, with_spinner,
};
use crate::connect::{ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure};
use crate::output::confirm::confirm;
use crate::output::{Output, add_hint, note};
use crate::reports::{UNNOTIFIED_SQL, distinct};
use crate::rows::integer;
use crate::signals::Signals;

const AFTER_A_FAILURE: &str =
    "`kimberlite removals status` shows whether the request is filed; if not, repeat the command";

/// The count that replaces the list of `held_mentions` for a selection without subjects.
const HELD_MENTIONS_SQL: &str = "SELECT data ->> 'held_mentions' FROM _audit \
    WHERE event = 'erasure_previewed' AND data ->> 'reference' = ? AND data ->> 'position' = ? \
    ORDER BY id DESC LIMIT 1";

/// Permanently erases the events of subjects or of a stream
///
/// Shows a dry run and asks first. Needs allow_removal. The exit code is 6 if a hold or retention
/// period protects some of the events; the others are still erased. Once the request is filed, the
/// database finishes it, even if this command is interrupted. `kimberlite removals status` shows
/// what the request waits for.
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
    #[arg(long = "offset", requires = "stream", value_delimiter = ',', value_name = "OFFSET,...")]
    offsets: Option<Vec<u64>>,

    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, clap::Args)]
struct CommonOptions {
    /// Writes a signed receipt to this new file, for `kimberlite verify --proof`. The database
    /// needs a signing key
    #[arg(long, value_name = "FILE", conflicts_with = "dry_run")]
    receipt: Option<PathBuf>,

    #[command(flatten)]
    removal: RemovalOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("decision").required(true).multiple(true)))]
pub(super) struct ResolveArgs {
    /// The erasure's reference
    reference: String,

    /// Erases the events that were kept and are no longer protected
    #[arg(long, group = "decision")]
    erase_kept: bool,

    /// Erases the new events that the last search found
    #[arg(long, group = "decision", conflicts_with = "keep_new")]
    erase_new: bool,

    /// Keeps the new events, for example because the person has returned
    #[arg(long, group = "decision")]
    keep_new: bool,

    /// Confirms that the subjects without any event need no erasure
    #[arg(long, group = "decision")]
    accept_unmatched: bool,

    /// States that the events with a similar spelling of a subject are another person's
    #[arg(long, group = "decision")]
    accept_similar: bool,

    #[command(flatten)]
    common: CommonOptions,
}

pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    args.common.run(signals, async |client, file| erase(args, client, file).await).await
}

/// Runs `removals resolve`.
pub(super) async fn resolve(args: &ResolveArgs, signals: &Signals) -> CliResult<()> {
    args.common.run(signals, async |client, file| decide(args, client, file).await).await
}

async fn erase(args: &Args, client: &Client, file: Option<Output>) -> CliResult<()> {
    let (reference, mut out) = (&args.reference, Output::stdout());
    let stream = match &args.stream {
        Some(name) => Some(find_stream(client, name).await?.stream_id.into()),
        None => None,
    };
    let preview = with_spinner("searching", send(args, client, stream, true)).await?;
    print_subjects(&mut out, &preview)?;
    out.line(&format!("dry run: events to erase: {}", new(&preview)))?;
    print_preview(&mut out, client, reference, &preview).await?;
    warn(args, &preview);
    if args.common.removal.dry_run {
        return Ok(());
    }
    let question = format!("Events to erase: {}. This cannot be undone. Erase?", new(&preview));
    let call = send(args, client, stream, false);
    args.common.commit(client, reference, &question, file, call).await
}

/// Files the request, or previews it.
async fn send(
    args: &Args,
    client: &Client,
    stream: Option<StreamId>,
    dry_run: bool,
) -> CliResult<ErasureOutcome> {
    let reference = &args.reference;
    let subjects = distinct(&args.subject);
    let mut outcome = ErasureOutcome::default();
    match (stream, &args.offsets) {
        (Some(stream), Some(offsets)) if subjects.is_empty() => {
            let options = EraseOffsetsOptions::default().dry_run(dry_run);
            outcome.receipt = client.erase_offsets(reference, stream, offsets, &options).await?;
        }
        (Some(stream), None) if subjects.is_empty() => {
            let options = EraseStreamOptions::default().dry_run(dry_run);
            outcome.receipt = client.erase_stream(reference, stream, &options).await?;
        }
        _ => {
            let mut options = EraseSubjectsOptions::default().dry_run(dry_run);
            options.stream = stream;
            options.prefix = args.prefix.clone();
            options.offsets = args.offsets.clone();
            outcome = client.erase_subjects(reference, &subjects, &options).await?;
        }
    }
    Ok(outcome)
}

async fn decide(args: &ResolveArgs, client: &Client, file: Option<Output>) -> CliResult<()> {
    let (reference, mut out) = (&args.reference, Output::stdout());
    let options = ResolveErasureOptions::default()
        .erase_kept(args.erase_kept)
        .erase_new(args.erase_new)
        .keep_new(args.keep_new)
        .accept_unmatched(args.accept_unmatched)
        .accept_similar(args.accept_similar);
    let dry_run = options.clone().dry_run(true);
    let preview = with_spinner("searching", client.resolve_erasure(reference, &dry_run)).await?;
    out.line("current blockers:")?;
    print_blockers(&mut out, client, reference).await?;
    out.line(&format!("dry run: events to erase: {}", new(&preview)))?;
    if new(&preview) > 0 || preview.receipt.kept > 0 {
        // The preview of a decision lists no events that were erased earlier.
        let mut listed = preview.clone();
        listed.receipt.erased_earlier = 0;
        print_preview(&mut out, client, reference, &listed).await?;
    }
    out.flush()?;
    if args.common.removal.dry_run {
        return Ok(());
    }
    let question = format!("Events to erase: {}. This cannot be undone. Proceed?", new(&preview));
    let call = client.resolve_erasure(reference, &options);
    args.common.commit(client, reference, &question, file, call).await?;
    Blockers::load(client, reference).await?.check_decided()
}

impl CommonOptions {
    /// Runs a command with its client and its receipt file.
    async fn run(
        &self,
        signals: &Signals,
        command: impl AsyncFnOnce(&Client, Option<Output>) -> CliResult<()>,
    ) -> CliResult<()> {
        let work = async |client: Client| {
            let file = self.receipt.as_ref().map(|path| Output::create(path)).transpose()?;
            signals.interruptible(command(&client, file)).await
        };
        let result = self.connection.with_client(DatabaseMode::MustExist, signals, work).await;
        result.map_err(|failure| self.removal.unfinished(failure))
    }

    /// Asks, makes the call, and reports the request's state.
    async fn commit(
        &self,
        client: &Client,
        reference: &str,
        question: &str,
        file: Option<Output>,
        call: impl Future<Output = Result<ErasureOutcome, impl Into<Failure>>>,
    ) -> CliResult<()> {
        confirm(question, self.removal.yes).await?;
        if file.is_some() {
            let options = SignedCheckpointOptions::default();
            let signed = with_spinner("signing", client.signed_checkpoint(&options)).await;
            signed
                .map_err(|e| e.during("nothing was erased, because --receipt needs a signature"))?;
        }
        let outcome =
            with_spinner("erasing", call).await.map_err(|e| add_hint(e, AFTER_A_FAILURE))?;
        let ErasureReceipt { kept, position, ref proof, .. } = outcome.receipt;
        if let Some(mut file) = file {
            if proof.is_empty() {
                return Err(Failure::failed(
                    "the events were erased, but the server signed no receipt",
                )
                .hint("give every member the signing key, then repeat the command"));
            }
            file.text(proof)?;
            file.finish()?;
        }
        let (erased, mut out) = (new(&outcome), Output::stdout());
        out.line(&format!("erased: {erased}, kept: {kept}; searched up to position {position}"))?;
        out.flush()?;
        let unknown = |e: Failure| e.during("the erasure is committed, but its state is unknown");
        if self.removal.now {
            wait_while(client, OWN_WORK_SQL, reference).await.map_err(unknown)?;
        }
        print_blockers(&mut out, client, reference).await.map_err(unknown)?;
        let readers = print_readers(&mut out, client, reference, &outcome.receipt).await;
        readers.map_err(|e| e.during("the erasure is committed, but its readers are unknown"))?;
        out.flush()?;
        conclude(client, Some(reference), self.removal.now).await?;
        check_kept(kept)
    }
}

/// Prints the count of each subject, if there are several.
fn print_subjects(out: &mut Output, preview: &ErasureOutcome) -> CliResult<()> {
    if preview.subjects.len() < 2 {
        return Ok(());
    }
    let found: u64 = preview.subjects.iter().map(|subject| subject.events).sum();
    let label = if found == new(preview) { "events to erase" } else { "events to erase or keep" };
    for SubjectMatch { subject, events, .. } in &preview.subjects {
        out.line(&format!("dry run for {subject:?}: {label}: {events}"))?;
    }
    if preview.receipt.erased_earlier > 0 {
        out.line("the request continues, so the following lists include its other subjects")?;
    }
    Ok(())
}

/// Warns of a selection or a reference that may be mistaken.
fn warn(args: &Args, preview: &ErasureOutcome) {
    if new(preview) == 0 && preview.receipt.kept == 0 {
        let hint = args.subject.first().map(|_| "; subjects are compared byte for byte");
        note(&format!("warning: no remaining event matches{}", hint.unwrap_or_default()));
    } else if preview.receipt.erased_earlier > 0 {
        note("warning: continuing the request with this reference; a new request needs a new one");
    }
    for found in &preview.subjects {
        warn_of_spelling(found, preview.receipt.erased_earlier > 0);
    }
}

/// Warns of a subject that will keep its request open until someone decides.
fn warn_of_spelling(found: &SubjectMatch, is_continued: bool) {
    let SubjectMatch { subject, similar, .. } = found;
    if found.is_unmatched {
        note(&format!("warning: no event has the subject {subject:?}"));
        similar.iter().for_each(|other| note(&format!("  did you mean {other:?}?")));
        note(
            "  check the spelling; once it is filed, this subject keeps the request open until you \
             run `kimberlite removals resolve` with --accept-unmatched",
        );
        if is_continued && similar.is_empty() {
            note("  if an earlier command has erased this subject, you need not repeat it");
        }
    } else {
        for other in similar {
            note(&format!("warning: events have the subject {other:?}, similar to {subject:?}"));
        }
    }
    if !similar.is_empty() {
        note(
            "  a similar spelling keeps the request open; for the same person, add it with \
             --subject, and otherwise run `kimberlite removals resolve` with --accept-similar",
        );
    }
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
fn new(ErasureOutcome { receipt, .. }: &ErasureOutcome) -> u64 {
    receipt.erased.saturating_sub(receipt.erased_earlier)
}

/// Counts the events to erase whose data mentions a held subject.
async fn held_mentions(
    client: &Client,
    reference: &str,
    preview: &ErasureOutcome,
) -> CliResult<u64> {
    if !preview.subjects.is_empty() || !preview.held_mentions.is_empty() {
        return Ok(preview.held_mentions.iter().map(|r| r.end_offset - r.first_offset).sum());
    }
    let params = vec![Value::String(reference.to_string()), integer(preview.receipt.position)];
    match client.query_as::<(Option<u64>,)>(HELD_MENTIONS_SQL, params).await {
        Err(error) if is_table_unavailable(&error) => {
            note("warning: cannot count the events that mention a held subject");
            Ok(0)
        }
        rows => Ok(rows?.pop().and_then(|(count,)| count).unwrap_or(0)),
    }
}

async fn print_preview(
    out: &mut Output,
    client: &Client,
    reference: &str,
    outcome: &ErasureOutcome,
) -> CliResult<()> {
    let preview = &outcome.receipt;
    print_first_ranges(out, client, "  erase", &preview.ranges).await?;
    print_first_ranges(out, client, "  keep", &preview.kept_ranges).await?;
    print_first_ranges(out, client, "  mentions a held subject:", &outcome.held_mentions).await?;
    let counts = [
        (
            held_mentions(client, reference, outcome).await?,
            "events to erase that mention a held subject",
        ),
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

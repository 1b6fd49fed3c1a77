//! `kimberlite verify --proof` and `--signed-checkpoint`: verification against a signature.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kimberlite::{
    Client, HistoryReport, ProvenEvent, VerifyHistoryInDetailOptions, verify_checkpoint,
    verify_proof,
};
use kimberlite_proof::{Checkpoint, MIGRATION_WRITER};

use super::attestations::{unsearchable_events, verify_manifest};
use super::ranges::print_ranges;
use crate::connect::{AUDIT_STREAM, ConnectionOptions, DatabaseMode};
use crate::consistency::{CheckpointPair, checkpoint_of};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape, progress};
use crate::proof_files::{public_keys, read_text, witness_keys};
use crate::signals::Signals;
use crate::time;

/// What to verify, and whom to trust.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Signatures", group = clap::ArgGroup::new("signed")
    .multiple(true).requires("public_key"))]
#[command(group = clap::ArgGroup::new("trusted").multiple(true)
    .args(["origin", "signed_checkpoint"]))]
#[group(conflicts_with_all = ["stream", "local"])]
pub(crate) struct SignedOptions {
    /// Verifies this proof without a database and prints its event; - is standard input
    #[arg(long, value_name = "FILE", group = "signed", requires = "trusted")]
    proof: Option<PathBuf>,

    /// Reads the tenant's history and verifies it against this signed checkpoint. With --proof,
    /// checks instead that the proof belongs to the same history as this checkpoint
    #[arg(long, value_name = "FILE", group = "signed")]
    signed_checkpoint: Option<PathBuf>,

    /// Verifies the directory of a subject's request without a database
    #[arg(long, value_name = "DIRECTORY", group = "signed", requires = "origin",
          conflicts_with_all = ["proof", "signed_checkpoint", "offline"])]
    manifest: Option<PathBuf>,

    /// The output of `prove --between`, if --proof and --signed-checkpoint differ in size
    #[arg(long, value_name = "FILE", requires_all = ["proof", "signed_checkpoint"])]
    consistency: Option<PathBuf>,

    /// The database's public key, or a file that contains it; repeat to accept any of several
    #[arg(long, value_name = "KEY", requires = "signed")]
    public_key: Vec<String>,

    /// The expected database and tenant: the first line of a signed checkpoint that you trust
    #[arg(long, requires = "signed")]
    origin: Option<String>,

    /// Requires a cosignature by this witness; may be repeated
    #[arg(long, value_name = "KEY", requires = "signed")]
    witness_key: Vec<String>,

    /// Checks only the signatures and origin of --signed-checkpoint, without a database
    #[arg(long, requires_all = ["signed", "origin"])]
    offline: bool,
}

impl SignedOptions {
    pub(super) fn file(&self) -> Option<&PathBuf> {
        self.proof.as_ref().or(self.signed_checkpoint.as_ref()).or(self.manifest.as_ref())
    }

    /// Verifies the contents of [`SignedOptions::file`].
    pub(super) async fn verify(
        &self,
        file: &Path,
        connection: &ConnectionOptions,
        signals: &Signals,
    ) -> CliResult<()> {
        if let (Some(directory), Some(origin)) = (&self.manifest, &self.origin) {
            return verify_manifest(directory, &self.keys()?, origin);
        }
        let (keys, text, mut out) = (self.keys()?, read_text(file)?, Output::stdout());
        if let (Some(_), Some(trusted)) = (&self.proof, &self.signed_checkpoint) {
            let (event, comparison) = self.compare(&text, &keys, trusted)?;
            return print_event(out, &event, Some(comparison));
        }
        if let Some(origin) = &self.origin {
            if self.proof.is_some() {
                return print_event(out, &verify_proof(&text, &keys, origin)?, None);
            }
            let size = verify_checkpoint(&text, &keys, origin)?.size;
            if self.offline {
                out.line(&format!(
                    "ok   signed checkpoint of size {size}; no events were checked"
                ))?;
                return out.finish();
            }
        }
        let work = async |client: Client| {
            signals.interruptible(verify_history(out, &client, &text, &keys)).await
        };
        connection.with_client(DatabaseMode::MustExist, signals, work).await
    }

    /// Verifies a proof and its consistency with the verifier's own checkpoint. Returns the event,
    /// and what that checkpoint says about it.
    fn compare(
        &self,
        proof: &str,
        keys: &str,
        trusted_file: &Path,
    ) -> CliResult<(ProvenEvent, &'static str)> {
        let (text, database_keys) =
            (read_text(trusted_file)?, trusted_keys(&self.public_key, &[])?);
        let in_file =
            |error: kimberlite::Error| Failure::from(error).during(trusted_file.display());
        let trusted = Checkpoint::parse_unverified(&text).map_err(in_file)?;
        // The verifier's own checkpoint needs no cosignature, and may predate the witnesses.
        verify_checkpoint(&text, &database_keys, &trusted.origin).map_err(in_file)?;
        let event = verify_proof(proof, keys, self.origin.as_ref().unwrap_or(&trusted.origin))?;
        // The proof was verified, so this is the index of the ledger record that covers its event.
        let index = proof.lines().find_map(|line| line.strip_prefix("index ")?.parse::<u64>().ok());
        let comparison = match index.is_some_and(|index| index < trusted.size) {
            true => "your checkpoint covers this event",
            false => "the proof extends your checkpoint, which does not cover this event",
        };
        CheckpointPair::new(trusted, checkpoint_of(proof)?)?.verify(self.consistency.as_deref())?;
        Ok((event, comparison))
    }

    fn keys(&self) -> CliResult<String> {
        trusted_keys(&self.public_key, &self.witness_key)
    }
}

/// The values of `--public-key` and `--witness-key`, as one key per line.
pub(super) fn trusted_keys(public: &[String], witnesses: &[String]) -> CliResult<String> {
    let public = public.iter().map(|value| public_keys("--public-key", value));
    let lists = public.chain(witnesses.iter().map(|value| witness_keys(value)));
    let keys = lists.collect::<CliResult<Vec<_>>>()?.concat();
    Ok(keys.iter().map(|key| format!("{key}\n")).collect())
}

fn print_event(mut out: Output, event: &ProvenEvent, comparison: Option<&str>) -> CliResult<()> {
    let (name, offset) = (escape::text(&event.stream_name), event.offset);
    out.line(&format!("ok   {name}: offset {offset} is in the signed history"))?;
    if let Some(comparison) = comparison {
        out.line(&format!("     {comparison}"))?;
    }
    let (data_label, data) = match std::str::from_utf8(&event.data) {
        Ok(text) => ("data", text.to_string()),
        Err(_) => ("data_base64", STANDARD.encode(&event.data)),
    };
    let fields = [
        ("committed", &time::rfc3339(event.timestamp_ns)),
        ("type", &event.event_type),
        ("subject", &event.subject),
        ("event_id", &event.event_id),
        ("time", &event.event_time),
        ("metadata", &event.metadata),
        ("written_by", &event.written_by),
        ("acting_for", &event.acting_for),
        ("purpose", &event.purpose),
        (data_label, &data),
    ];
    for (label, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        out.line(&format!("     {label:12}{}", escape::text(value)))?;
    }
    if event.stream_name == AUDIT_STREAM
        && let Some(line) = unsearchable_events(&event.data)
    {
        out.line(&format!("     {line}"))?;
    }
    if event.other_events > 0 {
        let ProvenEvent { other_events, other_subjects, .. } = event;
        out.line(&format!(
            "     other events in the proof: {other_events} (other subjects: {other_subjects})"
        ))?;
    }
    if event.written_by == MIGRATION_WRITER {
        out.line("     a migration supplied the commit time; the database did not observe it")?;
    }
    if event.rewritten {
        out.line("     an erasure rewrote this block; the proof shows the event as of then")?;
    }
    out.finish()
}

pub(super) fn print_unhashed_writers(out: &mut Output, count: u64) -> CliResult<()> {
    match count {
        0 => Ok(()),
        _ => out.line(&format!("     events whose writer is not hashed: {count}")),
    }
}

async fn verify_history(mut out: Output, client: &Client, text: &str, keys: &str) -> CliResult<()> {
    let spinner = progress::spinner("verifying");
    // The ranges are printed before the command fails.
    let listing = VerifyHistoryInDetailOptions::default().allow_unverifiable(true);
    let call = Default::default();
    let details = client.as_core().verify_history_in_detail(text, keys, &listing, &call).await;
    spinner.finish_and_clear();
    let details = details?;
    let HistoryReport {
        events, streams, restores, erased, expired, rewritten, unverifiable, ..
    } = details.report;
    let status = if unverifiable.is_empty() { "ok  " } else { "PART" };
    out.line(&format!(
        "{status} events that match the signed checkpoint: {events} (streams: {streams})"
    ))?;
    print_unhashed_writers(&mut out, details.unhashed_writers)?;
    if let count @ 1.. = details.supplied_times {
        out.line(&format!(
            "     remaining events whose commit time a migration supplied: {count}"
        ))?;
    }
    if details.sealed_ns > 0 {
        let [last, sealed] = [details.supplied_until_ns, details.sealed_ns].map(time::short);
        out.line(&format!("     supplied times end at {last}; sealed at {sealed}"))?;
    }
    if restores > 0 {
        out.line(&format!("restores since the checkpoint: {restores}"))?;
    }
    print_ranges(&mut out, client, "erased", &erased).await?;
    print_ranges(&mut out, client, "given up", &details.given_up).await?;
    print_ranges(&mut out, client, "expired", &expired).await?;
    print_ranges(&mut out, client, "rewritten", &rewritten).await?;
    print_ranges(&mut out, client, "UNVERIFIABLE", &unverifiable).await?;
    out.finish()?;
    if unverifiable.is_empty() {
        return Ok(());
    }
    Err(Failure::new(exit::NOT_VERIFIED, "some events cannot be verified").hint(
        "only admins can read every stream; if an erasure rewrote the events' blocks, compare them \
         with a backup or an earlier proof, then sign again",
    ))
}

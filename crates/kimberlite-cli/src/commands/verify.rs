//! The command `kimberlite verify`: checks that stored data is unchanged.

use std::collections::BTreeSet;

use kimberlite::{CallOptions, Client, ErrorCode, StreamId, StreamInfo, VerifyResponse};
use kimberlite_wire::{Tagged, Tags, tag};

use super::streams::{first_offsets, hex};
use super::verify_signed::{SignedOptions, print_unhashed_writers};
use crate::connect::{AUDIT_STREAM, ConnectionOptions, DatabaseMode, find_stream};
use crate::failure::{CliResult, Failure, exit};
use crate::output::escape;
use crate::output::{Output, note};
use crate::signals::Signals;

const LEDGER_STREAM: &str = "_ledger";

/// Verifies the hash chains of streams, a proof or a signed checkpoint
///
/// The exit code is 0 if every block of every stream matches, and 7 if one does not. In a cluster,
/// every reachable member's copy is verified, and a warning names the others.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite verify
  kimberlite verify visits --local
  kimberlite verify --signed-checkpoint march.checkpoint --public-key sign.pub
  kimberlite verify --proof FILE --public-key sign.pub --origin ORIGIN
  kimberlite verify --proof FILE --public-key sign.pub \\
      --signed-checkpoint march.checkpoint --consistency FILE")]
pub(crate) struct Args {
    /// The streams to verify [default: all that your token may verify, including _audit and
    /// _ledger]
    stream: Vec<String>,

    /// Reads every block and verifies the chain locally, without trusting the server. Does not
    /// apply to _audit and _ledger; --signed-checkpoint does
    #[arg(long)]
    local: bool,

    /// Exits with code 5 if a cluster member's copy could not be verified
    #[arg(long, conflicts_with_all = ["local", "proof", "signed_checkpoint"])]
    all_members: bool,

    #[command(flatten)]
    signed: SignedOptions,

    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Verifies the streams, reports on each, and fails at the end if one is bad.
pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    if let Some(file) = args.signed.file() {
        return args.signed.verify(file, &args.connection, signals).await;
    }
    let work = async |client: Client| signals.interruptible(verify(args, &client)).await;
    args.connection.with_client(DatabaseMode::MustExist, signals, work).await
}

async fn verify(args: &Args, client: &Client) -> CliResult<()> {
    let mut streams = Vec::new();
    for name in &args.stream {
        streams.push(match name.as_str() {
            AUDIT_STREAM => client.stream_by_name(name).await.map_err(no_audit)?,
            name => find_stream(client, name).await?,
        });
    }
    if args.stream.is_empty() {
        streams = verifiable_streams(client).await?;
    }
    // A caller may be able to verify a stream without being able to list it.
    let expired = first_offsets(client).await.unwrap_or_default();
    let mut out = Output::stdout();
    let (mut bad, mut removed, mut skipped) = (0, 0, BTreeSet::new());
    for info in &streams {
        let id = StreamId(info.stream_id);
        let is_local = args.local && ![AUDIT_STREAM, LEDGER_STREAM].contains(&&*info.name);
        let (found, tags) = verify_stream(client, id, is_local).await;
        skipped.extend(tags.or_default(tag::SKIPPED_MEMBERS));
        let name = escape::text(&info.name);
        let is_missing = found.as_ref().is_err_and(|error| error.code == ErrorCode::StreamNotFound);
        if is_missing && args.stream.is_empty() {
            note(&format!("warning: skipped {name}, which no longer exists"));
            continue;
        }
        if found.as_ref().is_err_and(|error| error.code == ErrorCode::Removed) {
            removed += 1;
            out.line(&format!("PART {name}: it has erased or expired events"))?;
            out.flush()?;
            continue;
        }
        bad += usize::from(!found.as_ref().is_ok_and(|found| found.valid));
        let expired = expired.get(&info.stream_id).copied();
        out.line(&describe(&name, found, expired, out.is_terminal)?)?;
        if let given_up @ 1.. = tags.or_default(tag::GIVEN_UP) {
            out.line(&format!("     events that were given up after damage: {given_up}"))?;
        }
        // Scripts expect one line for each stream of a database that does not sign.
        if out.is_terminal || tags.or_default(tag::SIGNS) {
            print_unhashed_writers(&mut out, tags.or_default(tag::UNHASHED_WRITERS))?;
        }
        out.flush()?;
    }
    for member in &skipped {
        note(&format!("warning: did not verify the copy at {}", escape::text(member)));
    }
    if bad == 0 && args.all_members && !skipped.is_empty() {
        return Err(Failure::new(exit::UNAVAILABLE, "not every member's copy was verified"));
    }
    if bad == 0 && removed > 0 {
        return Err(Failure::new(
            exit::NOT_VERIFIED,
            "--local cannot verify streams with removals",
        )
        .hint("--signed-checkpoint verifies them and lists the removals"));
    }
    if bad == 0 {
        return Ok(());
    }
    let message = format!("{bad} of {} streams are damaged", streams.len());
    Err(Failure::new(exit::NOT_VERIFIED, message).hint(
        "events before the given offsets are intact; a cluster repairs the others automatically, \
         and otherwise `kimberlite repair DIRECTORY --from BACKUP_OR_ADDRESS` restores them. \
         Without any copy, `kimberlite give-up` repairs a damaged block from its segment's parity \
         file, or else erases it",
    ))
}

/// The streams that the caller may verify. Trying the others would be audited as denied access.
async fn verifiable_streams(client: &Client) -> CliResult<Vec<StreamInfo>> {
    let (allowed, mut internal) = (client.as_core().describe_permissions().await?, Vec::new());
    for (name, is_allowed) in
        [(AUDIT_STREAM, allowed.may_read_audit), (LEDGER_STREAM, allowed.may_read_ledger)]
    {
        if is_allowed {
            internal.extend(internal_stream(client, name).await?);
        }
    }
    let mut streams = match client.list_streams().await {
        // A deleted tenant has no streams, but its auditors may still verify its audit trail.
        Err(error) if is_withheld(error.code) || error.code == ErrorCode::TenantNotFound => {
            return if internal.is_empty() { Err(error.into()) } else { Ok(internal) };
        }
        listed => listed?,
    };
    let listed = streams.len();
    // The head of a stream is withheld from a token without a read grant for it.
    streams.retain(|info| info.head != [0; 32]);
    let skipped = listed - streams.len();
    if listed == 0 {
        note("there are no streams");
    } else if streams.is_empty() && internal.is_empty() {
        return Err(Failure::new(exit::REFUSED, "the token has no read grant for any stream"));
    } else if skipped > 0 {
        note(&format!("warning: skipped {skipped} of {listed} streams, which need a read grant"));
    }
    Ok([streams, internal].concat())
}

fn describe(
    name: &str,
    found: Result<VerifyResponse, kimberlite::Error>,
    expired: Option<u64>,
    is_terminal: bool,
) -> CliResult<String> {
    Ok(match found {
        Ok(found) if found.valid => {
            // In a terminal the head gets a separate line, which fits 80 columns.
            let gap = if is_terminal { "\n     " } else { " " };
            let expired = expired.map(|count| format!(" ({count} expired)"));
            let expired = expired.unwrap_or_default();
            format!("ok   {name}: {} events{expired},{gap}head {}", found.count, hex(&found.head))
        }
        Ok(found) => {
            let offset = found.first_bad_offset;
            format!("BAD  {name}: the block at offset {offset} does not match the hash chain")
        }
        Err(error) if error.code == ErrorCode::Corruption => {
            format!("BAD  {name}: {}", escape::text(&error.detail))
        }
        Err(error) => return Err(error.into()),
    })
}

/// Also returns the tags of the database's verification. Only the database can check its index, so
/// it verifies a stream that has passed locally too.
async fn verify_stream(
    client: &Client,
    id: StreamId,
    is_local: bool,
) -> (Result<VerifyResponse, kimberlite::Error>, Tags) {
    let local = if is_local { Some(client.verify_locally(id).await) } else { None };
    let local = match local {
        Some(Ok(found)) if !found.valid => return (Ok(found), Tags::default()),
        Some(Err(error)) if error.code != ErrorCode::Removed => {
            return (Err(error), Tags::default());
        }
        local => local,
    };
    match client.as_core().verify_tagged(id, &CallOptions::default()).await {
        Ok(Tagged { body, tags }) => (local.filter(|_| body.valid).unwrap_or(Ok(body)), tags),
        Err(error) => {
            // Damage after the last event that was verified here is reported when the database
            // is closed.
            let is_later = |found: &VerifyResponse| {
                error.code == ErrorCode::Corruption && error.value >= found.count
            };
            (local.and_then(Result::ok).filter(is_later).ok_or(error), Tags::default())
        }
    }
}

/// A stream that the database writes, if it exists and the caller may verify it.
async fn internal_stream(client: &Client, name: &str) -> CliResult<Option<StreamInfo>> {
    match client.stream_by_name(name).await {
        Ok(info) => Ok(Some(info)),
        Err(e) if is_withheld(e.code) || e.code == ErrorCode::TenantNotFound => Ok(None),
        Err(e) => Err(e.into()),
    }
}

/// Whether the caller has no access to `_audit`, which only admins and auditors have.
fn is_withheld(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::StreamNotFound | ErrorCode::PermissionDenied)
}

fn no_audit(error: kimberlite::Error) -> Failure {
    let is_withheld = is_withheld(error.code);
    let failure = Failure::from(error);
    match is_withheld {
        true => failure.hint(format!("only an admin or an auditor may verify {AUDIT_STREAM}")),
        false => failure,
    }
}

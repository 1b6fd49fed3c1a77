//! The command `kimberlite verify`: checks that stored data is unchanged.

use std::collections::BTreeSet;

use kimberlite::{CallOptions, Client, ErrorCode, StreamId, StreamInfo, VerifyResponse};
use kimberlite_wire::{Tagged, Tags, tag};

use super::streams::{expired_counts, hex};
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
/// every member's copy is verified, and the exit code is 5 if a member is unavailable.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kimberlite verify
  kimberlite verify visits --local
  kimberlite verify --signed-checkpoint march.checkpoint --public-key sign.pub
  kimberlite verify --proof FILE --public-key sign.pub --origin ORIGIN
  kimberlite verify --proof FILE --public-key sign.pub \\
      --signed-checkpoint march.checkpoint --consistency FILE")]
pub(crate) struct Args {
    /// The streams to verify [default: all that your token can list, and _audit and _ledger if it
    /// may read them]
    stream: Vec<String>,

    /// Reads every block and verifies the chain locally, without trusting the server. Does not
    /// apply to _audit and _ledger; --signed-checkpoint does
    #[arg(long)]
    local: bool,

    /// Selects the default, as scripts for 0.1.1 do
    #[arg(long, hide = true, conflicts_with_all = ["local", "proof", "signed_checkpoint"])]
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
    let mut unreadable = 0;
    if args.stream.is_empty() {
        (streams, unreadable) = verifiable_streams(client).await?;
    }
    // A caller may be able to verify a stream without being able to list it.
    let expired = expired_counts(client).await.unwrap_or_default();
    let mut out = Output::stdout();
    let (mut bad, mut removed, mut skipped) = (0, 0, BTreeSet::new());
    for info in &streams {
        let id = StreamId(info.stream_id);
        let is_local = args.local && ![AUDIT_STREAM, LEDGER_STREAM].contains(&&*info.name);
        let (found, tags) = verify_stream(client, id, is_local).await;
        let members = tags.or_default(tag::SKIPPED_MEMBERS);
        let status = if members.is_empty() { "ok  " } else { "PART" };
        skipped.extend(members);
        let name = escape::text(&info.name);
        let is_missing = found.as_ref().is_err_and(|error| error.code == ErrorCode::StreamNotFound);
        if is_missing && args.stream.is_empty() {
            note(&format!("skipped {name}, which no longer exists"));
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
        out.line(&describe(status, &name, found, expired, out.is_terminal)?)?;
        if let given_up @ 1.. = tags.or_default(tag::GIVEN_UP) {
            out.line(&format!("     events that were given up after damage: {given_up}"))?;
        }
        // These include removed events, unlike the count for a signed checkpoint.
        if let end @ 1.. = tags.or_default(tag::SUPPLIED_TIMES) {
            let last = end - 1;
            out.line(&format!("     a migration supplied the commit times up to offset {last}"))?;
        }
        // Scripts expect one line for each stream of a database that does not sign.
        if out.is_terminal || tags.or_default(tag::SIGNS) {
            print_unhashed_writers(&mut out, tags.or_default(tag::UNHASHED_WRITERS))?;
        }
        out.flush()?;
    }
    if bad == 0 && !skipped.is_empty() {
        let members = Vec::from_iter(skipped.iter().map(|member| escape::text(member).to_string()));
        let message = format!("could not verify the copy at {}", members.join("; nor at "));
        return Err(Failure::new(exit::UNAVAILABLE, message).hint(
            "the copies that were verified are intact; retry when every member is available",
        ));
    }
    if bad == 0 && removed > 0 {
        return Err(Failure::new(
            exit::NOT_VERIFIED,
            "--local cannot verify streams with removals",
        )
        .hint("--signed-checkpoint verifies them and lists the removals"));
    }
    if bad == 0 && unreadable > 0 {
        let message =
            format!("streams that were not verified for lack of a read grant: {unreadable}");
        return Err(Failure::new(exit::REFUSED, message)
            .hint("name the streams to verify, or use a token that may read all of them"));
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

/// The streams that the caller may verify, and the number of other listed streams. Trying those
/// would be audited as denied access.
async fn verifiable_streams(client: &Client) -> CliResult<(Vec<StreamInfo>, usize)> {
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
            return if internal.is_empty() { Err(error.into()) } else { Ok((internal, 0)) };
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
    }
    Ok(([streams, internal].concat(), skipped))
}

fn describe(
    status: &str,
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
            let head = hex(&found.head);
            format!("{status} {name}: {} events{expired},{gap}head {head}", found.count)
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

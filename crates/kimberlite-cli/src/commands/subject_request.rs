//! The command `kimberlite subject-request`: collects what a person may ask for about their data.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::builder::NonEmptyStringValueParser;
use kimberlite::{At, CallOptions, Client, ErrorCode, Row};
use kimberlite_log::os;
use serde_json::{Value, json};

use super::attestations::{MANIFEST_FILE, PROOF_FILE, attest, hash_file};
use super::audit::{confirm_subjects, report_rows, warn_of_gaps, warn_of_omissions};
use super::streams::hex;
use crate::connect::{ConnectionOptions, DatabaseMode};
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, already_exists, private_files};
use crate::reports::{ACCESSES_SQL, EVENTS_SQL, bind_subjects, distinct};
use crate::rows::RowFormat;
use crate::signals::Signals;
use crate::statements::QueryStyle;

const EVENTS_FILE: &str = "events.json";
const ACCESSES_FILE: &str = "accesses.csv";

const UNMATCHED_QUESTION: &str = "Answer the request, although a subject matches nothing?";

/// Exports a person's events and access report, with a signed manifest
///
/// Writes events.json, accesses.csv, manifest.json and manifest.tlog-proof to a new directory. The
/// events and the report show the same moment. Needs the admin role without grants, and a signing
/// key in the database. `kimberlite verify --manifest` checks the directory offline.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  kimberlite subject-request --subject patient/7 --subject lab/1042 \\
    --reference request-79 --output request-79")]
pub(crate) struct Args {
    /// The exact subject; repeat for a person who has several
    #[arg(long, required = true, value_parser = NonEmptyStringValueParser::new())]
    subject: Vec<String>,

    /// Identifies the request in the manifest, such as a ticket number
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    reference: String,

    /// Writes to this directory, which must not exist yet and appears only when complete
    #[arg(short, long, value_name = "DIRECTORY")]
    output: PathBuf,

    /// Omits the signature, for a database without a signing key
    #[arg(long)]
    unsigned: bool,

    /// Confirms that a subject without any event or access is spelled correctly
    #[arg(long)]
    accept_unmatched: bool,

    #[command(flatten)]
    connection: ConnectionOptions,
}

pub(crate) async fn run(args: &Args, signals: &Signals) -> CliResult<()> {
    let path = &args.output;
    if path.symlink_metadata().is_ok() {
        return Err(already_exists(path));
    }
    let parent = path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(".".as_ref());
    let partial = private_files::partial_directory(parent).map_err(|e| Failure::file(path, &e))?;
    let work = async |client: Client| {
        signals.interruptible(write_files(args, &client, partial.path())).await
    };
    let summary = args.connection.with_client(DatabaseMode::MustExist, signals, work).await?;
    os::rename_new(partial.path(), path).map_err(|e| Failure::file(path, &e))?;
    let mut out = Output::stdout();
    out.line(&summary)?;
    out.finish()
}

/// Returns the line that reports the result.
async fn write_files(args: &Args, client: &Client, directory: &Path) -> CliResult<String> {
    check_permissions(client, args.unsigned).await?;
    let subjects = distinct(&args.subject);
    let create = |name: &str| Output::create(&directory.join(name));
    let position = client.query("SELECT 1", ()).await?.position();
    let at = At::Position(position);
    if !args.accept_unmatched {
        confirm_subjects(client, &subjects, at, UNMATCHED_QUESTION).await?;
    }

    let (sql, params) = bind_subjects(ACCESSES_SQL, &subjects);
    let format = RowFormat::Csv;
    let style = QueryStyle { at, format, raw: false, params, named_params: Vec::new() };
    let mut file = create(ACCESSES_FILE)?;
    let report = report_rows(client, &sql, &style, &mut file).await?;
    file.finish()?;
    let counts = write_events(client, &subjects, at, create(EVENTS_FILE)?).await?;

    // The audit trail keeps the manifest's hash, which must not confirm a guess of erased data.
    let mut salt = [0; 16];
    kimberlite_crypto::fill_random(&mut salt)?;
    let describe = |subject: &&str| json!({ "subject": subject, "events": counts[*subject] });
    let manifest = json!({
        "format": "kimberlite-subject-request-1",
        "reference": args.reference,
        "position": position,
        "subjects": Vec::from_iter(subjects.iter().map(describe)),
        "files": {
            ACCESSES_FILE: hash_file(&directory.join(ACCESSES_FILE))?,
            EVENTS_FILE: hash_file(&directory.join(EVENTS_FILE))?,
        },
        "salt": hex(&salt),
    });
    let mut file = create(MANIFEST_FILE)?;
    file.line(&format!("{manifest:#}"))?;
    file.finish()?;
    if !args.unsigned {
        let proof = attest(client, "manifest", &hash_file(&directory.join(MANIFEST_FILE))?).await?;
        let mut file = create(PROOF_FILE)?;
        file.text(&proof)?;
        file.finish()?;
    }
    warn_of_omissions(client, &subjects).await;
    warn_of_gaps(&report);
    let (events, accesses) = (counts.values().sum::<u64>(), report.accesses);
    Ok(format!("events: {events}, accesses: {accesses}; as of position {position}"))
}

/// Fails before anything is read if the result would be partial or could not be signed.
async fn check_permissions(client: &Client, is_unsigned: bool) -> CliResult<()> {
    let allowed = client.as_core().describe_permissions().await?;
    if allowed.has_grants || !allowed.may_read_events || !allowed.may_read_audit {
        let message = "a subject's request needs every stream and the audit trail";
        return Err(Failure::new(exit::REFUSED, message).hint("use an admin token without grants"));
    }
    if is_unsigned {
        return Ok(());
    }
    client.signed_checkpoint(&Default::default()).await.map(drop).map_err(|error| {
        let lacks_key = error.code == ErrorCode::KeyUnavailable;
        let failure = Failure::from(error);
        if lacks_key { failure.hint("add a signing key, or pass --unsigned") } else { failure }
    })
}

/// Writes a JSON array, and returns the number of events of each subject.
async fn write_events<'a>(
    client: &Client,
    subjects: &[&'a str],
    at: At,
    mut out: Output,
) -> CliResult<HashMap<&'a str, u64>> {
    let mut counts: HashMap<&str, u64> = subjects.iter().map(|subject| (*subject, 0)).collect();
    let ((sql, params), options) = (bind_subjects(EVENTS_SQL, subjects), CallOptions::default());
    let mut cursor = client.as_core().query_cursor(&sql, &params, at, &options).await?;
    let mut separator = "\n";
    out.text("[")?;
    while let Some(batch) = cursor.next_batch().await? {
        for row in batch.rows() {
            if let Some(count) = counts.get_mut(row.str(0)?) {
                *count += 1;
            }
            out.text(std::mem::replace(&mut separator, ",\n"))?;
            out.text(&event_json(&row)?)?;
        }
    }
    out.line("\n]")?;
    out.finish()?;
    Ok(counts)
}

/// Adds the data to an event's fields. SQL cannot do that, because escaping may make the largest
/// events exceed its limit on values. JSON is copied as stored, so no number is rounded.
fn event_json(row: &Row<'_>) -> CliResult<String> {
    let (fields, is_json, data) = (row.str(1)?, row.i64(2)? == 1, row.bytes(3)?);
    let (name, value) = match std::str::from_utf8(data) {
        Ok(text) if is_json => ("data", text.to_string()),
        Ok(text) => ("text", Value::from(text).to_string()),
        Err(_) => ("data_base64", Value::from(STANDARD.encode(data)).to_string()),
    };
    Ok(format!("{},\n  \"{name}\": {value}\n}}", fields.strip_suffix("\n}").unwrap_or(fields)))
}

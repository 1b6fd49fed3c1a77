//! Signed statements: the database records a fact in `_audit`, and a proof of that record verifies
//! offline. A manifest extends such a statement to the files of a directory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use kimberlite::{Client, StreamId, verify_proof};
use kimberlite_wire::sha256::Sha256;
use serde_json::Value;

use super::streams::hex;
use crate::connect::AUDIT_STREAM;
use crate::failure::{CliResult, Failure, exit};
use crate::output::{Output, escape};
use crate::proof_files::read_text;
use crate::time;

pub(super) const MANIFEST_FILE: &str = "manifest.json";
pub(super) const PROOF_FILE: &str = "manifest.tlog-proof";

/// Returns the proof of a new record of `_attestations`, which is looked up by the given column.
pub(super) async fn attest(client: &Client, column: &str, value: &str) -> CliResult<String> {
    let sql = format!("SELECT id FROM _attestations WHERE {column} = ?");
    let rows = client.query_as::<(u64,)>(&sql, (value,)).await?;
    let (offset,) = *rows.first().ok_or_else(|| Failure::failed("nothing was attested"))?;
    client.signed_checkpoint(&Default::default()).await?;
    let trail = StreamId(client.stream_by_name(AUDIT_STREAM).await?.stream_id);
    Ok(client.prove(trail, offset).await?)
}

/// Describes the events that no search could cover, if this audit record is the statement of an
/// erasure that has any.
pub(super) fn unsearchable_events(record: &[u8]) -> Option<String> {
    let record: Value = serde_json::from_slice(record).ok()?;
    let count = record["without_subject"].as_u64()?;
    if record["event"] != "erasure_attested" || count == 0 {
        return None;
    }
    Some(format!("PHI events in its scope that have no subject, so no search finds them: {count}"))
}

/// The SHA-256 hash of a file, in hexadecimal.
pub(super) fn hash_file(path: &Path) -> CliResult<String> {
    let mut file = File::open(path).map_err(|e| Failure::file(path, &e))?;
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; 64 << 10]);
    loop {
        match file.read(&mut buffer).map_err(|e| Failure::file(path, &e))? {
            0 => return Ok(hex(&hash.finish())),
            length => hash.update(&buffer[..length]),
        }
    }
}

/// Checks that a directory has exactly the files that its signed manifest lists.
pub(super) fn verify_manifest(directory: &Path, keys: &str, origin: &str) -> CliResult<()> {
    let invalid = |why: &str| Failure::new(exit::NOT_VERIFIED, format!("{directory:?} {why}"));
    let mut found = BTreeMap::new();
    for entry in directory.read_dir().map_err(|e| Failure::file(directory, &e))? {
        let entry = entry.map_err(|e| Failure::file(directory, &e))?;
        // The target of a link could change later, and reading a pipe could block.
        if !entry.file_type().is_ok_and(|kind| kind.is_file()) {
            return Err(invalid(&format!("contains {:?}, which is not a file", entry.file_name())));
        }
        found.insert(entry.file_name().to_string_lossy().into_owned(), entry.path());
    }
    let mut take = |name| found.remove(name).ok_or_else(|| invalid(&format!("lacks {name}")));
    let (manifest_path, proof_path) = (take(MANIFEST_FILE)?, take(PROOF_FILE)?);
    let proven = verify_proof(&read_text(&proof_path)?, keys, origin)?;
    let record: Value = serde_json::from_slice(&proven.data).unwrap_or_default();
    // Any writer could append such a record to an ordinary stream.
    if proven.stream_name != AUDIT_STREAM || record["event"] != "manifest_attested" {
        return Err(invalid(&format!("has a {PROOF_FILE} that proves something else")));
    }
    if record["sha256"] != hash_file(&manifest_path)? {
        return Err(invalid(&format!("has a {MANIFEST_FILE} that differs from the signed one")));
    }
    let manifest: Value = serde_json::from_str(&read_text(&manifest_path)?).unwrap_or_default();
    let files = manifest["files"].as_object().ok_or_else(|| invalid("has an unknown manifest"))?;
    let mut problems = Vec::new();
    for (name, sha256) in files {
        match found.remove(name) {
            None => problems.push(format!("{name:?} is missing")),
            Some(path) if *sha256 != hash_file(&path)? => {
                problems.push(format!("{name:?} was changed"));
            }
            Some(_) => {}
        }
    }
    problems.extend(found.keys().map(|name| format!("{name:?} was added")));
    if !problems.is_empty() {
        return Err(invalid(&format!("does not match its manifest: {}", problems.join(", "))));
    }
    print_manifest(&manifest, &record, proven.timestamp_ns, files.len())
}

fn print_manifest(manifest: &Value, record: &Value, signed_ns: u64, files: usize) -> CliResult<()> {
    let mut out = Output::stdout();
    out.line(&format!("ok   files that match the signed manifest: {files}"))?;
    let signed = Value::from(time::rfc3339(signed_ns));
    let mut fields = vec![
        ("reference", &manifest["reference"]),
        ("signed", &signed),
        ("principal", &record["principal"]),
        ("acting_for", &record["acting_for"]),
    ];
    let subjects = manifest["subjects"].as_array().into_iter().flatten();
    fields.extend(subjects.map(|entry| ("subject", &entry["subject"])));
    for (label, value) in fields {
        if let Some(value) = value.as_str() {
            out.line(&format!("     {label:12}{}", escape::text(value)))?;
        }
    }
    out.finish()
}

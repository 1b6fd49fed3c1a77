//! The request and response bodies of `add-checkpoint` in c2sp.org/tlog-witness.

use kimberlite_wire::Error;
use kimberlite_wire::sha256::Hash;

use crate::keys::PublicKey;
use crate::note::{MAX_NOTE_BYTES, Note, signature_line};
use crate::text::{hash_lines, invalid, normalize, parse_decimal};

/// The largest response body that is accepted.
pub const MAX_RESPONSE_BYTES: usize = MAX_NOTE_BYTES;

/// Asks a witness that has seen `old_size` records to cosign a signed checkpoint.
pub fn request(old_size: u64, consistency: &[Hash], signed: &str) -> String {
    format!("old {old_size}\n{}\n{signed}", hash_lines(consistency))
}

/// The size that the witness has seen, from the body of a response with status 409.
pub fn conflict_size(response: &str) -> Option<u64> {
    parse_decimal(response.trim_ascii_end())
}

/// Verifies the key's cosignature in a response, and returns its line for appending to the signed
/// checkpoint. Signatures by other keys are dropped.
pub fn cosignature(signed: &str, response: &str, key: &PublicKey) -> Result<String, Error> {
    let response = normalize("witness's response", response, MAX_RESPONSE_BYTES)?;
    let text = Note::parse(signed)?.text;
    let cosigned = format!("{text}\n{response}");
    // A blank line in the response would change which text is signed.
    let note = Note::parse(&cosigned).ok().filter(|note| note.text == text);
    let note = note.ok_or_else(|| invalid("the witness's response is not a list of signatures"))?;
    match note.signature_by(key)? {
        Some(signature) => Ok(signature_line(key, signature)),
        None => Err(invalid(format!("the witness did not sign with {}", key.label()))),
    }
}

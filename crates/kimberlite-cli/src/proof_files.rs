//! Reads proofs, signed checkpoints and public keys, however they were saved.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use kimberlite_proof::{MAX_PROOF_BYTES, PublicKey};
use kimberlite_wire::text::decode;

use crate::failure::{CliResult, Failure};

/// UTF-16 doubles a proof's size.
const MAX_FILE_BYTES: u64 = 2 * MAX_PROOF_BYTES as u64;

/// Reads a file, or standard input for `-`.
pub(crate) fn read_text(path: &Path) -> CliResult<String> {
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(path).map_err(|e| Failure::file(path, &e))?),
    };
    let mut bytes = Vec::new();
    source.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(|e| Failure::file(path, &e))?;
    let name = path.display();
    let text = match bytes.len() as u64 {
        0 => Err(format!("{name} is empty")),
        1..=MAX_FILE_BYTES => decode(&bytes).map_err(|why| format!("{name}: {why}")),
        _ => Err(format!("{name} is larger than {MAX_FILE_BYTES} bytes")),
    };
    text.map_err(Failure::usage)
}

/// Parses an option whose value is a public key or the name of a file with public keys.
pub(crate) fn public_keys(option: &str, value: &str) -> CliResult<Vec<PublicKey>> {
    let keys = match PublicKey::parse_list(value) {
        Err(_) if Path::new(value).exists() => PublicKey::parse_list(&read_text(value.as_ref())?),
        Err(_) if !value.contains('+') => {
            return Err(Failure::usage(format!("{option} is neither a key nor an existing file")));
        }
        parsed => parsed,
    };
    keys.map_err(|e| Failure::from(e).during(option))
}

/// Like [`public_keys`], for `--witness-key`. Any other key would be trusted as the database's.
pub(crate) fn witness_keys(value: &str) -> CliResult<Vec<PublicKey>> {
    let keys = public_keys("--witness-key", value)?;
    if keys.iter().all(PublicKey::is_witness) {
        return Ok(keys);
    }
    Err(Failure::usage("--witness-key is not a cosignature key (signature type 4)")
        .hint("ask the witness's operator for its cosignature/v1 verifier key"))
}

//! Signed checkpoints (c2sp.org/tlog-checkpoint): the origin, size and root hash of a ledger.

use kimberlite_wire::Error;
use kimberlite_wire::sha256::Hash;

use crate::keys::PublicKey;
use crate::note::{MAX_NOTE_BYTES, Note};
use crate::record::Restore;
use crate::text::{hex, invalid, normalize, parse_decimal, parse_hash};
use crate::tree;

/// The first line of a proof, without its version.
pub(crate) const PROOF_FORMAT: &str = "c2sp.org/tlog-proof@";
const MAX_ORIGIN_BYTES: usize = 255;

/// The origin of a tenant's ledger: `NAME/LOG_ID/TENANT`.
pub fn origin(key_name: &str, log_id: &[u8; 16], tenant_id: u64) -> String {
    format!("{key_name}/{}/{tenant_id}", hex(log_id))
}

/// What a signed checkpoint states. This type implies nothing about its signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// Identifies the ledger; see [`origin`].
    pub origin: String,
    /// The number of ledger records.
    pub size: u64,
    /// The root hash of their Merkle tree.
    pub root: Hash,
}

/// A signed checkpoint whose signatures and origin were verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedCheckpoint {
    /// Identifies the ledger: `NAME/LOG_ID/TENANT`.
    pub origin: String,
    /// The number of ledger records.
    pub size: u64,
    /// The root hash of their Merkle tree.
    pub root: Hash,
    /// The number of verified cosignatures: one for each witness key that was given.
    pub witnesses: u64,
}

/// Verifies a signed checkpoint offline.
///
/// `public_key` contains one key per line. At least one of the database keys must have signed, and
/// every witness key must have cosigned. The origin is required, because one key signs for all
/// tenants.
pub fn verify_checkpoint(
    checkpoint: &str,
    public_key: &str,
    origin: &str,
) -> Result<VerifiedCheckpoint, Error> {
    let expected = origin.trim_ascii();
    if expected.is_empty() || expected.len() > MAX_ORIGIN_BYTES || expected.contains(['+', '\n']) {
        let detail = "origin must be NAME/LOG_ID/TENANT, the first line of a trusted checkpoint";
        return Err(Error::invalid(detail));
    }
    let (Checkpoint { origin, size, root }, witnesses) = Checkpoint::open(checkpoint, public_key)?;
    if origin != expected {
        return Err(invalid(format!("the signed origin is {origin:?}, not {expected:?}")));
    }
    Ok(VerifiedCheckpoint { origin, size, root, witnesses })
}

impl Checkpoint {
    /// Parses a signed checkpoint without checking its signatures.
    pub fn parse_unverified(signed: &str) -> Result<Checkpoint, Error> {
        let signed = normalize("signed checkpoint", signed, MAX_NOTE_BYTES)?;
        Checkpoint::from_text(Note::parse(&signed)?.text)
    }

    /// The first extension line of a signed checkpoint, or an empty string. It is not verified.
    #[doc(hidden)]
    pub fn extension(signed: &str) -> Result<String, Error> {
        let signed = normalize("signed checkpoint", signed, MAX_NOTE_BYTES)?;
        Ok(Note::parse(&signed)?.text.lines().nth(3).unwrap_or("").to_string())
    }

    /// Checks the signatures and counts the witnesses. The caller must check the origin.
    pub(crate) fn open(signed: &str, public_key: &str) -> Result<(Checkpoint, u64), Error> {
        let keys = PublicKey::parse_list(public_key)?;
        let Some(first) = keys.iter().find(|key| !key.is_witness()) else {
            return Err(Error::invalid("only witness keys were given; add the database's key"));
        };
        let signed = normalize("signed checkpoint", signed, MAX_NOTE_BYTES)?;
        let note = Note::parse(&signed)?;
        let checkpoint = Checkpoint::from_text(note.text)?;
        let unsigned =
            |key: &PublicKey| invalid(format!("the checkpoint is not signed by {}", key.label()));
        let (mut is_signed, mut witnesses) = (false, 0);
        for key in &keys {
            match (key.is_witness(), note.signature_by(key)?.is_some()) {
                (true, true) => witnesses += 1,
                (true, false) => return Err(unsigned(key)),
                (false, found) => is_signed |= found,
            }
        }
        if is_signed { Ok((checkpoint, witnesses)) } else { Err(unsigned(first)) }
    }

    fn from_text(text: &str) -> Result<Checkpoint, Error> {
        if text.starts_with(PROOF_FORMAT) {
            return Err(invalid("expected a signed checkpoint, but this is a proof"));
        }
        if text.lines().any(str::is_empty) {
            return Err(invalid("expected one signed checkpoint; found several, or blank lines"));
        }
        let mut lines = text.lines();
        let mut parse = || {
            let origin = lines.next().filter(|line| line.len() <= MAX_ORIGIN_BYTES)?;
            let (size, root) = (parse_decimal(lines.next()?)?, parse_hash(lines.next()?)?);
            Some(Checkpoint { origin: origin.to_string(), size, root })
        };
        parse().ok_or_else(|| invalid("the signed checkpoint lacks a valid origin, size or hash"))
    }

    /// Whether the origin names this log and tenant.
    pub fn is_from(&self, log_id: &[u8; 16], tenant_id: u64) -> bool {
        self.origin.ends_with(&origin("", log_id, tenant_id))
    }

    /// Whether the restore started from this checkpoint's log and recovered all of its records.
    pub fn survives(&self, restore: &Restore, tenant_id: u64) -> bool {
        self.is_from(&restore.previous_log_id, tenant_id) && self.size <= restore.tree_size
    }

    /// Checks that the origin names this tenant.
    pub fn check_tenant(&self, tenant_id: u64) -> Result<(), Error> {
        if self.origin.ends_with(&format!("/{tenant_id}")) {
            return Ok(());
        }
        Err(invalid(format!("the origin {:?} does not belong to tenant {tenant_id}", self.origin)))
    }

    /// Checks a consistency proof from this checkpoint to a later one, but not their origins.
    pub fn check_extended_by(&self, later: &Checkpoint, proof: &[Hash]) -> Result<(), Error> {
        if tree::is_consistent(self.size, &self.root, later.size, &later.root, proof) {
            return Ok(());
        }
        Err(self.not_extended(later.size))
    }

    /// The error for a ledger of this size that does not begin with the checkpoint's records.
    #[doc(hidden)]
    pub fn not_extended(&self, ledger_size: u64) -> Error {
        let what = if ledger_size < self.size { "rolled back" } else { "rewritten" };
        invalid(format!(
            "the history was {what}: the ledger (size {ledger_size}) does not extend the signed \
             checkpoint (size {})",
            self.size
        ))
    }

    /// The error for a database that neither has this checkpoint's log id nor continues its log.
    pub fn foreign(&self, log_id: &[u8; 16]) -> Error {
        invalid(format!(
            "the checkpoint's origin is {:?}, but the log id is {}: this is another database, or \
             it was restored to an earlier state",
            self.origin,
            hex(log_id)
        ))
    }
}

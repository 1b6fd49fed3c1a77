//! Consistency proofs as files, with which an auditor compares two signed checkpoints offline.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kimberlite::{CallOptions, Client};
use kimberlite_proof::{Checkpoint, Hash, inspect_proof, tree};

use crate::failure::{CliResult, Failure, exit};
use crate::proof_files::read_text;

const FORMAT: &str = "kimberlite-consistency-proof@v1";

/// Two checkpoints of one tenant, ordered by size.
pub(crate) struct CheckpointPair {
    smaller: Checkpoint,
    larger: Checkpoint,
}

/// The checkpoint of a file that is a signed checkpoint or a proof. No signature is checked.
pub(crate) fn checkpoint_of(text: &str) -> CliResult<Checkpoint> {
    let start = text.trim_ascii_start();
    Ok(match start.starts_with("c2sp.org/tlog-proof@") {
        true => Checkpoint::parse_unverified(&inspect_proof(text)?.signed_checkpoint)?,
        false => Checkpoint::parse_unverified(text)?,
    })
}

impl CheckpointPair {
    /// The log ids may differ, because a restored database continues the ledger under a new one.
    pub(crate) fn new(a: Checkpoint, b: Checkpoint) -> CliResult<CheckpointPair> {
        if a.origin.rsplit('/').next() != b.origin.rsplit('/').next() {
            let message = format!(
                "the origins {:?} and {:?} belong to different tenants",
                a.origin, b.origin
            );
            return Err(Failure::new(exit::NOT_VERIFIED, message));
        }
        let (smaller, larger) = if a.size <= b.size { (a, b) } else { (b, a) };
        Ok(CheckpointPair { smaller, larger })
    }

    /// Fetches the hashes that link the checkpoints, and returns the text of their file.
    pub(crate) async fn prove(&self, client: &Client, tenant_id: u64) -> CliResult<String> {
        self.larger.check_tenant(tenant_id)?;
        let (core, call) = (client.as_core(), CallOptions::default());
        let (old_size, size) = (self.smaller.size, self.larger.size);
        let ledger_size = core.ledger_size(&call).await?;
        if ledger_size < size {
            let message = format!(
                "a checkpoint has {size} ledger records, but the database has {ledger_size}; it is \
                 another database, or its history was rolled back"
            );
            return Err(Failure::new(exit::NOT_VERIFIED, message));
        }
        let hashes = core.consistency_proof(old_size, size, &call).await?;
        self.check(&hashes, "or this database has another history")?;
        let lines: String = hashes.iter().map(|hash| STANDARD.encode(hash) + "\n").collect();
        Ok(format!("{FORMAT}\n{old_size} {size}\n{lines}"))
    }

    /// Checks that the larger checkpoint extends the smaller one. Equal sizes need no file.
    pub(crate) fn verify(&self, file: Option<&Path>) -> CliResult<()> {
        let sizes = (self.smaller.size, self.larger.size);
        let has_steps = sizes.0 > 0 && sizes.0 < sizes.1;
        let hint = "ask the database's operator or an auditor to run `kimberlite prove --between \
                    CHECKPOINT PROOF --output FILE`, then add --consistency FILE";
        let unverified = |message: String| Failure::new(exit::NOT_VERIFIED, message).hint(hint);
        let hashes = match file {
            None if has_steps => {
                return Err(unverified(format!(
                    "the proof cannot be compared with your checkpoint without a consistency proof \
                     from size {} to size {}",
                    sizes.0, sizes.1
                )));
            }
            None => Vec::new(),
            Some(file) => {
                let name = file.display();
                let (found, hashes) = parse(&read_text(file)?).ok_or_else(|| {
                    unverified(format!("{name} is not a consistency proof, or is damaged"))
                })?;
                if found != sizes {
                    return Err(unverified(format!(
                        "{name} links the sizes {} and {}, but the checkpoints have {} and {}",
                        found.0, found.1, sizes.0, sizes.1
                    )));
                }
                hashes
            }
        };
        self.check(&hashes, "or the consistency proof is damaged")
    }

    /// `other_cause` is what else could make hashes fail between checkpoints of different sizes.
    fn check(&self, hashes: &[Hash], other_cause: &str) -> CliResult<()> {
        let (old, new) = (&self.smaller, &self.larger);
        if tree::is_consistent(old.size, &old.root, new.size, &new.root, hashes) {
            return Ok(());
        }
        let message = match old.size == new.size {
            true => format!("the histories diverged: two checkpoints of size {} differ", old.size),
            false => format!(
                "the histories diverged, {other_cause}: the checkpoint of size {} does not extend \
                 the one of size {}",
                new.size, old.size
            ),
        };
        Err(Failure::new(exit::NOT_VERIFIED, message).hint("keep both signed files as evidence"))
    }
}

/// The sizes and hashes in a file.
fn parse(text: &str) -> Option<((u64, u64), Vec<Hash>)> {
    let mut lines = text.trim_ascii().lines();
    lines.next().filter(|line| *line == FORMAT)?;
    let (old_size, size) = lines.next()?.split_once(' ')?;
    let hash = |line: &str| Hash::try_from(STANDARD.decode(line).ok()?).ok();
    Some(((old_size.parse().ok()?, size.parse().ok()?), lines.map(hash).collect::<Option<_>>()?))
}

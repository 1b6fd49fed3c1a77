//! Ledger records, signed checkpoints and proofs. docs/reference/proofs.md describes the formats.
//!
//! Nothing here does I/O, reads a clock or uses randomness, so servers, clients and browsers run
//! the same code. Verification failures are PROOF_INVALID; malformed keys are INVALID_ARGUMENT.
#![forbid(unsafe_code)]

mod checkpoint;
mod disclosure;
mod event_proof;
mod history;
mod keys;
mod migration;
mod note;
mod policies;
mod record;
#[cfg(not(target_family = "wasm"))]
mod signer;
mod stream_history;
mod tenant_move;
mod text;
mod tombstone;
pub mod tree;
pub mod witness;

pub use checkpoint::{Checkpoint, VerifiedCheckpoint, origin, verify_checkpoint};
pub use disclosure::check_disclosure;
pub use event_proof::{ChainLink, EventProof, MAX_PROOF_BYTES, ProvenEvent};
pub use event_proof::{ProofSummary, inspect_proof, verify_proof};
pub use history::{EventRange, HistoryInput, HistoryReport, HistoryVerifier};
pub use keys::PublicKey;
pub use kimberlite_wire::sha256::Hash;
pub use migration::MIGRATION_WRITER;
pub use record::{
    Deletion, ExpireRanges, GIVEN_UP_REFERENCE, Migration, REQUESTS_STREAM, reference_hash,
};
pub use record::{Erase, ErasedRange, Expire, Head, LedgerEntry, Policy, Restore, SharedBlock};
#[cfg(not(target_family = "wasm"))]
pub use signer::Signer;
pub use tenant_move::{Move, MoveStep};
#[doc(hidden)]
pub use text::to_base64;

//! The ledger records of a tenant's move from one database, the source, to another, its successor.

use kimberlite_wire::Error;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::sha256::Hash;

use crate::record::{MOVE, fields};
use crate::text::invalid;

/// How far a move has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum MoveStep {
    /// The source, and every copy of it, rejects the tenant's reads and writes.
    #[default]
    Frozen = 1,
    /// The source serves the tenant again.
    Cancelled = 2,
    /// The source has given the tenant to one copy, and will never serve it again.
    Released = 3,
    /// That copy serves the tenant.
    Activated = 4,
}

/// One step of a move. The later steps repeat the fields of the freeze.
///
/// It is not a [`LedgerEntry`](crate::LedgerEntry), because programs match that enum exhaustively.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Move {
    /// The step that this record takes.
    pub step: MoveStep,
    /// The id of the source's log.
    pub source_log_id: [u8; 16],
    /// The position of the freeze in that log.
    pub position: u64,
    /// SHA-256 of the id, next offset and chain hash of each stream, in the order of the ids.
    pub streams_hash: Hash,
    /// The source's public keys, one per line.
    pub source_key: String,
    /// The successor's public keys, one per line.
    pub successor_key: String,
    /// The successor's client addresses, separated by commas.
    pub addresses: String,
    /// From the release on: the successor's signed checkpoint of the frozen ledger.
    pub successor_checkpoint: String,
    /// In an activation: the source's signed checkpoint of the frozen ledger and the release.
    pub source_checkpoint: String,
}

impl Move {
    /// The canonical encoding.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![MOVE];
        self.put(&mut out);
        out
    }

    /// Decodes a ledger record; `None` if it has another type.
    pub fn decode(record: &[u8]) -> Result<Option<Move>, Error> {
        let Some((&MOVE, body)) = record.split_first() else { return Ok(None) };
        let reader = &mut Reader::new(body);
        let decoded = Move::take(reader).ok().filter(|_| reader.is_empty());
        decoded.map(Some).ok_or_else(|| invalid("a ledger record is malformed"))
    }

    /// Whether a database whose ledger has reached this step must not serve the tenant.
    pub fn is_frozen(&self) -> bool {
        matches!(self.step, MoveStep::Frozen | MoveStep::Released)
    }

    /// Whether both records follow from the same freeze.
    pub fn has_freeze_of(&self, other: &Move) -> bool {
        (self.source_log_id, self.position) == (other.source_log_id, other.position)
    }
}

fields!(Move: step, source_log_id, position, streams_hash, source_key, successor_key, addresses,
    successor_checkpoint, source_checkpoint);

impl Field for MoveStep {
    fn put(&self, out: &mut Vec<u8>) {
        (*self as u8).put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<MoveStep, DecodeError> {
        match u8::take(reader)? {
            1 => Ok(MoveStep::Frozen),
            2 => Ok(MoveStep::Cancelled),
            3 => Ok(MoveStep::Released),
            4 => Ok(MoveStep::Activated),
            _ => Err(DecodeError::new("has an unknown step")),
        }
    }
}

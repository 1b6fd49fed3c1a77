//! Names of the released version that have been replaced. Programs that use them keep working.

use bytes::Bytes;

/// The length of the block with which a payload begins; 0 if that is unknown.
#[deprecated(note = "use `CollectedPayload::is_cut`")]
pub fn first_block_bytes(payload: &[Bytes]) -> u64 {
    super::payload::first_block_bytes(payload)
}

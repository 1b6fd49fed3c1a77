//! The file `vote`, which makes a folder that of a cluster's member: two copies of one record.
//!
//! ```text
//! record, 80 bytes at the bytes 0 and 4096
//!   0 magic 4 "KMBV"   4 crc 4 (CRC-32C of 8..80)   8 version 2   10 is_elected 1   11 reserved 5
//!  16 log_id 16       32 member_id 8   40 joined_at 8   48 term 8   56 candidate 8
//!  64 cluster_id 16
//! ```

use super::bytes::{u16_at, u32_at, u64_at};

pub(crate) const VOTE_RECORD_BYTES: usize = 80;
/// The distance between the copies, so that a torn page holds only one of them.
pub(crate) const VOTE_SLOT_BYTES: usize = 4096;

const VOTE_MAGIC: [u8; 4] = *b"KMBV";
const VOTE_VERSION: u16 = 1;

/// Whom a member supports as the leader of a term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vote {
    /// The newest term that the member knows; 0 before its first.
    pub term: u64,
    /// The id of the member that it supports; 0 for nobody.
    pub candidate: u64,
    /// Whether a majority is known to support that candidate.
    pub is_elected: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VoteRecord {
    pub log_id: [u8; 16],
    /// Tells apart clusters that were founded from copies of one single node.
    pub cluster_id: [u8; 16],
    pub member_id: u64,
    /// The last entry when the folder became a member's. Entries up to it are committed, whatever
    /// their frames say.
    pub joined_at: u64,
    pub vote: Vote,
}

impl VoteRecord {
    /// In place of a damaged record: it proves nothing about the log beside it.
    pub(crate) const UNKNOWN: VoteRecord = VoteRecord {
        log_id: [0; 16],
        cluster_id: [0; 16],
        member_id: 0,
        joined_at: 0,
        vote: Vote { term: 0, candidate: 0, is_elected: false },
    };

    pub(crate) fn encode(&self) -> [u8; VOTE_RECORD_BYTES] {
        let mut out = [0; VOTE_RECORD_BYTES];
        out[..4].copy_from_slice(&VOTE_MAGIC);
        out[8..10].copy_from_slice(&VOTE_VERSION.to_le_bytes());
        out[10] = self.vote.is_elected.into();
        out[16..32].copy_from_slice(&self.log_id);
        let words = [self.member_id, self.joined_at, self.vote.term, self.vote.candidate];
        out[32..64].copy_from_slice(words.map(u64::to_le_bytes).as_flattened());
        out[64..].copy_from_slice(&self.cluster_id);
        let crc = crc32c::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// `None` if the record is damaged; the error is the version of one that cannot be read.
    pub(crate) fn decode(bytes: &[u8; VOTE_RECORD_BYTES]) -> Result<Option<VoteRecord>, u16> {
        if bytes[..4] != VOTE_MAGIC || u32_at(bytes, 4) != crc32c::crc32c(&bytes[8..]) {
            return Ok(None);
        }
        if u16_at(bytes, 8) != VOTE_VERSION {
            return Err(u16_at(bytes, 8));
        }
        let [member_id, joined_at, term, candidate] = [32, 40, 48, 56].map(|at| u64_at(bytes, at));
        let vote = Vote { term, candidate, is_elected: bytes[10] != 0 };
        let [log_id, cluster_id] =
            [16, 64].map(|start| std::array::from_fn(|at| bytes[start + at]));
        Ok(Some(VoteRecord { log_id, cluster_id, member_id, joined_at, vote }))
    }
}

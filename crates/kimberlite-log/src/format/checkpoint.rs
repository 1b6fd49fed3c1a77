//! Checkpoints: the state of a database after it has applied the log up to an entry, so that a
//! start reads only what comes after it.
//!
//! ```text
//!   0 magic "KMBT" 4   4 crc 4 (CRC-32C of 8..header_len)   8 version 2   10 reserved 2
//!  12 header_len 4    16 log_id 16    32 salt 4    36 body_crc 4    40 index 8
//!  48 last_timestamp_ns 8    56 epoch 8    64 ordinal 8    72 segment 8    80 position 8
//!  88 body_len 8      96 segments 8     104 indexed_segments 8
//! 112 per complete segment: first_index 8, last_index 8, last_timestamp_ns 8, end 8, epoch 8,
//!     ordinal 8
//! header_len: the body, which the database encodes
//! ```
//! `segment` and `position` locate the first frame after the checkpoint. `indexed_segments` is the
//! last segment that had a footer; the body has the locations of blocks in later segments. A
//! checkpoint is written only after everything in it is durable in the log, so it also proves what
//! the log must contain.
//!
//! A checkpoint that cannot be used is logged, counted and ignored. Recovery then starts from an
//! older one, or replays the whole log.

use super::bytes::{u16_at, u32_at, u64_at};
use super::file_names;
use super::segment::LogIdentity;
use super::segment_summary::{LogCursor, SegmentSummary};
use super::sequencer::SequencerPosition;

const MAGIC: [u8; 4] = *b"KMBT";
const VERSION: u16 = 1;
pub(crate) const FIXED_BYTES: usize = 112;

/// Everything in a checkpoint except the body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CheckpointHeader {
    pub identity: LogIdentity,
    /// The last entry that was applied.
    pub index: u64,
    pub last_timestamp_ns: u64,
    pub sequencer: SequencerPosition,
    /// The segment of the first frame after the checkpoint.
    pub segment: u64,
    /// The position of that frame.
    pub position: u64,
    /// The last segment that had a footer.
    pub indexed_segments: u64,
    /// The complete segments before `segment`.
    pub complete: Vec<SegmentSummary>,
}

impl CheckpointHeader {
    pub(crate) fn file_name(&self) -> String {
        file_names::checkpoint(self.index)
    }

    /// Where reading the log goes on after the checkpoint.
    pub(crate) fn cursor(&self) -> LogCursor {
        LogCursor {
            next_index: self.index + 1,
            last_timestamp_ns: self.last_timestamp_ns,
            sequencer: self.sequencer,
        }
    }

    /// The bytes that precede a body in its file.
    pub(crate) fn encode_for(&self, body: &[u8]) -> Vec<u8> {
        let header_len = FIXED_BYTES + self.complete.len() * SegmentSummary::BYTES;
        let mut out = Vec::with_capacity(header_len);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&[0; 2]);
        out.extend_from_slice(&(header_len as u32).to_le_bytes());
        out.extend_from_slice(&self.identity.log_id);
        out.extend_from_slice(&self.identity.salt.to_le_bytes());
        out.extend_from_slice(&crc32c::crc32c(body).to_le_bytes());
        for word in [
            self.index,
            self.last_timestamp_ns,
            self.sequencer.epoch,
            self.sequencer.ordinal,
            self.segment,
            self.position,
            body.len() as u64,
            self.complete.len() as u64,
            self.indexed_segments,
        ] {
            out.extend_from_slice(&word.to_le_bytes());
        }
        self.complete.iter().for_each(|summary| summary.encode(&mut out));
        let crc = crc32c::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// The length of the whole file according to its first bytes, which no checksum covers yet.
    pub(crate) fn stated_len(fixed: &[u8; FIXED_BYTES]) -> Option<u64> {
        u64_at(fixed, 88).checked_add(u32_at(fixed, 12).into())
    }

    /// Decodes a file's header and body; `None` if it is damaged or of an unknown version.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(CheckpointHeader, &[u8])> {
        let fixed = bytes.get(..FIXED_BYTES)?;
        if fixed[..4] != MAGIC || u16_at(fixed, 8) != VERSION {
            return None;
        }
        let (header, body) = bytes.split_at_checked(u32_at(fixed, 12) as usize)?;
        let table = header.get(FIXED_BYTES..)?;
        let complete = usize::try_from(u64_at(fixed, 96)).ok()?;
        if u32_at(fixed, 4) != crc32c::crc32c(&header[8..])
            || complete.checked_mul(SegmentSummary::BYTES)? != table.len()
            || u64_at(fixed, 88) != body.len() as u64
            || u32_at(fixed, 36) != crc32c::crc32c(body)
        {
            return None;
        }
        let mut log_id = [0; 16];
        log_id.copy_from_slice(&fixed[16..32]);
        let summaries = table.chunks_exact(SegmentSummary::BYTES).map(SegmentSummary::decode);
        let decoded = CheckpointHeader {
            identity: LogIdentity { log_id, salt: u32_at(fixed, 32) },
            index: u64_at(fixed, 40),
            last_timestamp_ns: u64_at(fixed, 48),
            sequencer: SequencerPosition { epoch: u64_at(fixed, 56), ordinal: u64_at(fixed, 64) },
            segment: u64_at(fixed, 72),
            position: u64_at(fixed, 80),
            indexed_segments: u64_at(fixed, 104),
            complete: summaries.collect(),
        };
        let is_consistent =
            decoded.segment == complete as u64 + 1 && decoded.indexed_segments <= complete as u64;
        is_consistent.then_some((decoded, body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A checkpoint survives a round trip, and every flipped bit, truncation and addition is
    /// detected.
    #[test]
    fn checkpoint_round_trip_detects_damage() {
        let sequencer = SequencerPosition { epoch: 3, ordinal: 4 };
        let cursor = LogCursor { next_index: 9, last_timestamp_ns: 5, sequencer };
        let header = CheckpointHeader {
            identity: LogIdentity { log_id: [7; 16], salt: 9 },
            index: 12,
            last_timestamp_ns: 77,
            sequencer,
            segment: 2,
            position: 640,
            indexed_segments: 1,
            complete: vec![cursor.summary(1, 99)],
        };
        let bytes = [&header.encode_for(b"the body")[..], b"the body"].concat();
        assert_eq!(CheckpointHeader::decode(&bytes), Some((header, &b"the body"[..])));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(CheckpointHeader::decode(&flipped), None, "bit {bit}");
        }
        for end in 0..bytes.len() {
            assert_eq!(CheckpointHeader::decode(&bytes[..end]), None, "truncated at {end}");
        }
        assert_eq!(CheckpointHeader::decode(&[&bytes[..], b"x"].concat()), None);
    }
}

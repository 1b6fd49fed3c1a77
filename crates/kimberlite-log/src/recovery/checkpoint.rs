//! Restores the newest usable checkpoint.

use kimberlite_wire::Error;

use super::Recovery;
use crate::damage::SegmentDamage;
use crate::disk::open_files::OpenFiles;
use crate::errors::storage;
use crate::format::checkpoint::CheckpointHeader;
use crate::format::file_names;
use crate::format::segment::{
    FRAME_BYTES, GroupFrame, LogIdentity, SEAL_BYTES, SEGMENT_HEADER_BYTES, Seal, SegmentHeader,
};
use crate::format::segment_summary::SegmentSummary;
use crate::index::checkpoint_files::{self, PrecedingFrame};
use crate::index::state_machine::StateMachine;
use crate::scan::FileWindow;

/// A checkpoint whose file is intact.
#[derive(Debug)]
pub(super) struct StoredCheckpoint {
    pub header: CheckpointHeader,
    bytes: Vec<u8>,
}

/// A checkpoint that the state machine has restored.
#[derive(Debug)]
pub(super) struct RestoredCheckpoint {
    pub header: CheckpointHeader,
    /// Whether a shutdown frame directly precedes its position.
    pub follows_shutdown: bool,
    /// The segment whose file name was durable when the last complete one was sealed; 0 for none.
    pub next_segment: u64,
    /// Complete segments that are missing or too short, or have lost their seal. The checkpoint has
    /// their effects, so only their events are lost.
    pub lost: Vec<SegmentDamage>,
}

/// What a segment has where a checkpoint expects its seal.
enum FoundSeal {
    Matching {
        next_segment: u64,
    },
    /// The segment is intact, but not the one that the checkpoint was made from.
    Other,
    Lost,
}

impl Recovery<'_> {
    /// Reads the checkpoints, the newest first. Without an identity, accepts those of any log.
    pub(super) fn load_checkpoints(&self, identity: Option<LogIdentity>) -> Vec<StoredCheckpoint> {
        let mut found = Vec::new();
        for index in checkpoint_files::indexes(self.listed).into_iter().rev() {
            let bytes = checkpoint_files::read(self.files.disk(), index).unwrap_or_default();
            match CheckpointHeader::decode(&bytes).map(|(header, _)| header) {
                Some(header)
                    if header.index == index && identity.is_none_or(|id| id == header.identity) =>
                {
                    found.push(StoredCheckpoint { header, bytes });
                }
                _ => self.reject(index, "it is damaged, or of another version or log"),
            }
        }
        found
    }

    /// Logs and notes a checkpoint that cannot be used.
    fn reject(&self, index: u64, why: &str) {
        self.rejected_checkpoints.borrow_mut().insert(index);
        let file = file_names::checkpoint(index);
        tracing::warn!(file, why, "ignoring a checkpoint");
    }

    /// Restores the newest checkpoint from which the log can be read on.
    pub(super) fn restore_newest(
        &self,
        checkpoints: Vec<StoredCheckpoint>,
        machine: &mut dyn StateMachine,
    ) -> Result<Option<RestoredCheckpoint>, Error> {
        for StoredCheckpoint { header, bytes } in checkpoints {
            let index = header.index;
            let Some(restored) = self.match_with_log(header)? else {
                // Reading the log from an earlier position reports what is wrong.
                self.reject(index, "it does not match the log");
                continue;
            };
            let body = CheckpointHeader::decode(&bytes).map_or(&[][..], |(_, body)| body);
            match machine.restore(body) {
                Ok(()) => return Ok(Some(restored)),
                Err(error) => self.reject(index, &error.detail),
            }
        }
        Ok(None)
    }

    /// Checks that the log before the checkpoint's position is the one that the checkpoint was made
    /// from, by the frame before that position and the seal of the last complete segment. If that
    /// seal is lost, the header of the next segment must continue it.
    fn match_with_log(
        &self,
        header: CheckpointHeader,
    ) -> Result<Option<RestoredCheckpoint>, Error> {
        let mut follows_shutdown = false;
        if header.position > SEGMENT_HEADER_BYTES {
            if !self.continues(&header)? {
                return Ok(None);
            }
            let frame = checkpoint_files::preceding_frame(self.files, &header)?;
            let Some(frame) = frame else { return Ok(None) };
            follows_shutdown = frame == PrecedingFrame::Shutdown;
        }
        let mut lost = self.missing_or_short(&header)?;
        let mut next_segment = 0;
        if let Some(summary) = header.complete.last() {
            let number = header.segment - 1;
            match self.find_seal(number, summary, header.identity)? {
                FoundSeal::Matching { next_segment: next } => next_segment = next,
                FoundSeal::Lost if self.continues(&header)? => {
                    let at = summary.end.saturating_sub(SEAL_BYTES);
                    lost.push(SegmentDamage::new(number, at, "its seal is damaged"));
                }
                FoundSeal::Lost | FoundSeal::Other => return Ok(None),
            }
        }
        Ok(Some(RestoredCheckpoint { header, follows_shutdown, next_segment, lost }))
    }

    fn missing_or_short(&self, header: &CheckpointHeader) -> Result<Vec<SegmentDamage>, Error> {
        let mut lost = Vec::new();
        for (summary, number) in header.complete.iter().zip(1..) {
            if !self.numbers.contains(&number) {
                lost.push(SegmentDamage::missing(number));
                continue;
            }
            let (len, durable) = (segment_len(self.files, number)?, summary.end);
            if len < durable {
                let file = header.file_name();
                let why = format!(
                    "the file ends there, but {file} proves that {durable} bytes were durable"
                );
                lost.push(SegmentDamage::new(number, len, why));
            }
        }
        Ok(lost)
    }

    /// Whether the segment at the checkpoint's position begins where the complete ones end.
    fn continues(&self, checkpoint: &CheckpointHeader) -> Result<bool, Error> {
        let CheckpointHeader { identity, segment, .. } = *checkpoint;
        if !self.numbers.contains(&segment) {
            return Ok(false);
        }
        let first_index = checkpoint.complete.last().map_or(0, |last| last.last_index) + 1;
        let expected = SegmentHeader { identity, segment, first_index };
        Ok(self.header(segment)?.is_ok_and(|header| header == expected))
    }

    fn find_seal(
        &self,
        number: u64,
        summary: &SegmentSummary,
        identity: LogIdentity,
    ) -> Result<FoundSeal, Error> {
        if !self.numbers.contains(&number) {
            return Ok(FoundSeal::Lost);
        }
        let at = summary.end.saturating_sub(SEAL_BYTES);
        let bytes = read_segment(self.files, number, at, SEAL_BYTES as usize)?;
        let frame = GroupFrame::decode(&bytes, at, number, identity.salt);
        let Some(seal) = frame.and(bytes.get(FRAME_BYTES as usize..)).and_then(Seal::decode) else {
            let is_other = self.is_sealed(number, identity)?;
            return Ok(if is_other { FoundSeal::Other } else { FoundSeal::Lost });
        };
        let matches = (seal.segment, seal.first_index, seal.last_index, seal.last_timestamp_ns)
            == (number, summary.first_index, summary.last_index, summary.last_timestamp_ns);
        let next_segment = seal.next_segment;
        Ok(if matches { FoundSeal::Matching { next_segment } } else { FoundSeal::Other })
    }

    /// Whether the frames of a segment lead to a seal, wherever it is.
    fn is_sealed(&self, number: u64, identity: LogIdentity) -> Result<bool, Error> {
        let mut window = FileWindow::new(number, self.open(number)?)?;
        let mut position = SEGMENT_HEADER_BYTES;
        while let Some((start, frame)) = window.next_frame(position, identity)? {
            let (content, length) = (start + FRAME_BYTES, u64::from(frame.length));
            if length == SEAL_BYTES - FRAME_BYTES
                && window.bytes(content, length)?.and_then(Seal::decode).is_some()
            {
                return Ok(true);
            }
            position = content + length;
        }
        Ok(false)
    }
}

fn segment_len(files: &OpenFiles, segment: u64) -> Result<u64, Error> {
    let len = files.disk().open(&file_names::segment(segment)).and_then(|file| file.len());
    len.map_err(|e| storage(format_args!("get the length of segment {segment}"), &e))
}

fn read_segment(files: &OpenFiles, segment: u64, at: u64, len: usize) -> Result<Vec<u8>, Error> {
    let mut bytes = vec![0; len];
    let read = files.segment(segment).and_then(|file| file.read_at(at, &mut bytes));
    let read = read.map_err(|e| storage(format_args!("read segment {segment} at {at}"), &e))?;
    bytes.truncate(read);
    Ok(bytes)
}
